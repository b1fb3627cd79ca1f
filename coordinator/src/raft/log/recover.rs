//! Opens the Raft log after a clean stop or a crash. Finds the valid *frames* (the checksummed units in which the log
//! is written), and tells a torn last write from corruption of acknowledged data.
//!
//! What is read must be durable before anything relies on it. If a sync failed in the previous process, the page cache
//! may show data that the kernel will never write, even on another sync. Opening therefore repeats three operations:
//!
//! - It rewrites the last frame unchanged, and syncs it. All earlier frames were durable before that one was written.
//! - It then rewrites the `log/register` file, which records the newest durable frame.
//! - It renames the preallocated next log file, to make that file's directory entry durable.
//!
//! A log that has lost acknowledged data is not opened. Recovery tools can still salvage the frames before the
//! corruption, because they only read them and never act as the member.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft::eraftpb::Entry;
use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::disk::{Disk, DiskError, DiskUpdate};
use strongroom_platform::mutant::{self, Mutant};

use super::register::Register;
use super::segment::{self, Spare};
use super::{DIR, Damage, Log, LogError, LogIdentity, Recovered, Segment};
use crate::id::LogIndex;
use crate::raft::frame::{
    Address, CompactionPoint, DurableRaftState, HEADER_BYTES, Header, Link, Payload, SECTOR_BYTES,
};

/// The number of bytes to read at a time when searching a log segment for frames. A preallocated segment is mostly
/// zeros.
const PIECE_BYTES: usize = 64 * 1024;

impl Log {
    /// Opens the log and returns its contents.
    pub(in crate::raft) fn open(
        disk: &Arc<dyn Disk>,
        identity: LogIdentity,
        segment_bytes: u64,
    ) -> Result<(Self, Recovered), LogError> {
        if !disk.exists(DIR)? {
            return Err(LogError::Absent);
        }
        clear_temporaries(disk.as_ref(), DIR)?;
        let numbers = segment::list(disk.as_ref())?;
        let mut register = Register::open(disk.as_ref())?;
        let mut reading = FrameReader::new(disk.as_ref(), identity);
        let mut end = None;
        for number in &numbers {
            match reading.segment(*number)? {
                Some(found) => end = Some(found),
                // There are no more frames, so this segment and any later ones were preallocated but not used.
                None => break,
            }
        }
        // The oldest segment must start with a valid frame, because a new log's first segment gets its final name only
        // after that frame is durable.
        let first = numbers.first().copied().ok_or(LogError::Absent)?;
        let end = end.ok_or(damaged(first, 0, Damage::FirstFrame))?;
        let is_torn = mutant::is_active(Mutant::DamageTakenForTorn);
        if !is_torn {
            reading.check_rest(&numbers, &end)?;
        }
        if !is_torn && register.sequence() > reading.link.sequence {
            return Err(damaged(end.number, end.offset, Damage::Register));
        }
        let FrameReader { link, state, segments, .. } = reading;
        let recovered = state.finish(&end)?;
        end.rewrite_last_frame()?;
        register.renew(link.sequence)?;
        let active_len = end.file.len()?;
        let spare = recover_spare(disk.as_ref(), &numbers, end.number)?;
        let (hard, floor) = (recovered.hard, recovered.floor);
        let log = Self {
            disk: Arc::clone(disk),
            identity,
            segment_bytes,
            segments,
            active: end.file,
            active_len,
            offset: end.offset,
            link,
            spare,
            register,
            hard,
            floor,
        };
        Ok((log, recovered))
    }
}

impl Log {
    /// Reads the frames before the first corruption, without writing anything. Returns `None` if there are no such
    /// frames.
    pub(in crate::raft) fn salvage(disk: &dyn Disk, identity: LogIdentity) -> Result<Option<Recovered>, LogError> {
        let mut reading = FrameReader::new(disk, identity);
        for number in segment::list(disk)? {
            match reading.segment(number) {
                Ok(Some(_)) => {}
                Ok(None) | Err(LogError::Damaged { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(reading.is_begun.then(|| reading.state.salvaged()))
    }
}

/// The segment and offset at which the Raft log's valid frames end.
struct End {
    number: u64,
    offset: u64,
    /// The offset of the last frame.
    last: u64,
    file: Box<dyn DiskUpdate>,
}

impl End {
    /// Rewrites and syncs the last frame, so that it is durable even if an earlier sync failed.
    fn rewrite_last_frame(&self) -> Result<(), LogError> {
        let bytes = usize::try_from(self.offset - self.last).unwrap_or_default();
        let mut frame = vec![0; bytes];
        self.file.read_at(self.last, &mut frame)?;
        self.file.write_at(self.last, &frame)?;
        Ok(self.file.sync_data()?)
    }
}

/// Reads the frames of a log in order.
struct FrameReader<'a> {
    disk: &'a dyn Disk,
    identity: LogIdentity,
    link: Link,
    is_begun: bool,
    state: Contents,
    segments: VecDeque<Segment>,
}

impl<'a> FrameReader<'a> {
    fn new(disk: &'a dyn Disk, identity: LogIdentity) -> Self {
        let (state, segments) = (Contents::default(), VecDeque::new());
        Self { disk, identity, link: Link::default(), is_begun: false, state, segments }
    }

    /// Reads the frames of a log segment. Returns `None` if the segment's first frame is not a valid successor of the
    /// last frame read.
    fn segment(&mut self, number: u64) -> Result<Option<End>, LogError> {
        let file = self.disk.open_update(&segment::path(number))?;
        let len = file.len()?;
        let mut end = End { number, offset: 0, last: 0, file };
        let mut highest = LogIndex::default();
        while let Some((header, payload)) = self.frame(&end, end.offset, len)? {
            if self.is_begun && (header.sequence != self.link.sequence + 1 || header.prev != self.link.crc) {
                break;
            }
            let payload = Payload::decode(&payload).map_err(|_| damaged(number, end.offset, Damage::Meaning))?;
            highest = highest.max(payload.entries.last().map_or(LogIndex::default(), |last| LogIndex(last.index)));
            self.state.take(payload);
            self.link = header.link();
            self.is_begun = true;
            end.last = end.offset;
            end.offset += header.stride();
        }
        if end.offset == 0 {
            return Ok(None);
        }
        if self.segments.back().is_some_and(|before| before.number + 1 != number) {
            return Err(damaged(number, 0, Damage::MissingSegment));
        }
        self.segments.push_back(Segment { number, highest });
        Ok(Some(end))
    }

    /// Returns the frame at an offset, if it is valid.
    fn frame(&self, end: &End, offset: u64, len: u64) -> Result<Option<(Header, Vec<u8>)>, LogError> {
        let mut bytes = [0; HEADER_BYTES];
        if offset + HEADER_BYTES as u64 > len || !read(end.file.as_ref(), offset, &mut bytes)? {
            return Ok(None);
        }
        let Some(header) = Header::parse(&bytes).filter(|header| offset + header.stride() <= len) else {
            return Ok(None);
        };
        let mut payload = vec![0; header.payload_len];
        if !read(end.file.as_ref(), offset + HEADER_BYTES as u64, &mut payload)? {
            return Ok(None);
        }
        let address = Address { segment: end.number, offset };
        Ok(header.verifies(&self.identity, address, &payload).then_some((header, payload)))
    }

    /// Fails if there is a newer valid frame beyond `end`, where sequential reading stopped. That would mean that an
    /// acknowledged frame in between is corrupt.
    fn check_rest(&self, numbers: &[u64], end: &End) -> Result<(), LogError> {
        let later = numbers.iter().filter(|number| **number > end.number);
        let mut places = vec![(end.number, end.offset)];
        places.extend(later.map(|number| (*number, 0)));
        for (number, start) in places {
            let file = self.disk.open_update(&segment::path(number))?;
            let here = End { number, offset: start, last: start, file };
            if self.is_followed(&here)? {
                return Err(damaged(end.number, end.offset, Damage::LaterFrame));
            }
        }
        Ok(())
    }

    /// Whether a valid frame at or after `place` has a higher sequence number than the last frame that was read in
    /// order.
    fn is_followed(&self, place: &End) -> Result<bool, LogError> {
        let len = place.file.len()?;
        let mut piece = vec![0; PIECE_BYTES];
        for start in (place.offset..len).step_by(PIECE_BYTES) {
            piece.truncate(usize::try_from(len - start).unwrap_or(PIECE_BYTES));
            if !read(place.file.as_ref(), start, &mut piece)? {
                break;
            }
            for offset in headers(start, &piece) {
                let found = self.frame(place, offset, len)?;
                if found.is_some_and(|(header, _)| header.sequence > self.link.sequence) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// The log's contents, accumulated from its frames.
#[derive(Default)]
struct Contents {
    hard: DurableRaftState,
    floor: CompactionPoint,
    entries: BTreeMap<u64, Entry>,
}

impl Contents {
    fn take(&mut self, payload: Payload) {
        self.hard = payload.hard.unwrap_or(self.hard);
        self.floor = payload.floor.unwrap_or(self.floor);
        if payload.is_reset {
            self.entries.clear();
        }
        if let Some(first) = payload.entries.first() {
            self.entries.split_off(&first.index);
        }
        self.entries.extend(payload.entries.into_iter().map(|entry| (entry.index, entry)));
    }

    /// Returns the entries after the compaction index, up to the first gap.
    fn salvaged(mut self) -> Recovered {
        let first = self.floor.position.index.next().0;
        let entries = self.entries.split_off(&first).into_values().zip(first..);
        let entries = entries.take_while(|(entry, index)| entry.index == *index).map(|(entry, _)| entry).collect();
        Recovered { hard: self.hard, floor: self.floor, entries }
    }

    fn finish(mut self, end: &End) -> Result<Recovered, LogError> {
        let first = self.floor.position.index.next().0;
        let entries: VecDeque<Entry> = self.entries.split_off(&first).into_values().collect();
        let is_whole = entries.iter().zip(first..).all(|(entry, index)| entry.index == index);
        if !is_whole {
            return Err(damaged(end.number, end.offset, Damage::MissingSegment));
        }
        Ok(Recovered { hard: self.hard, floor: self.floor, entries })
    }
}

/// Returns the offsets of the sectors in `piece` that start with a frame header. `piece` was read at `offset`.
fn headers(offset: u64, piece: &[u8]) -> impl Iterator<Item = u64> {
    let sector_bytes = usize::try_from(SECTOR_BYTES).unwrap_or(512);
    let is_header = |bytes: &[u8; HEADER_BYTES]| Header::parse(bytes).is_some();
    let sectors = (offset..).step_by(sector_bytes).zip(piece.chunks(sector_bytes));
    sectors.filter(move |(_, sector)| sector.first_chunk().is_some_and(is_header)).map(|(at, _)| at)
}

/// Fills `bytes`, or returns `false` if the file is too short. An I/O error does not prove that the stored data is
/// corrupt, so it fails this startup without marking the log as damaged.
fn read(file: &dyn DiskUpdate, offset: u64, bytes: &mut [u8]) -> Result<bool, LogError> {
    match file.read_at(offset, bytes) {
        Ok(()) => Ok(true),
        Err(DiskError::UnexpectedEnd { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the preallocated log segment that follows segment `active`, if the previous process finished preparing it.
fn recover_spare(disk: &dyn Disk, numbers: &[u64], active: u64) -> Result<Spare, LogError> {
    if !numbers.contains(&(active + 1)) {
        return Ok(Spare::default());
    }
    // The preallocated segment's contents were synced before it got its final name, but the rename itself may not be
    // durable.
    segment::make_name_durable(disk, active + 1)?;
    Ok(Spare::ready(disk.open_read(&segment::path(active + 1))?.len()?))
}

const fn damaged(segment: u64, offset: u64, what: Damage) -> LogError {
    LogError::Damaged { segment, offset, what }
}
