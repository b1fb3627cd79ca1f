//! Simulates Raft snapshot transfers between members.
//!
//! A transfer may be lost, corrupted in transit, or contain state rows other than those that the sender announced. A
//! snapshot that arrives goes through the real receiving code, which writes to the disk of the receiving host's current
//! process.

use prost::Message as _;
use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, Incoming, SnapshotJob, StageError, Staged};
use strongroom_coordinator::portable::{PortableError, RowsReader, RowsWriter};
use strongroom_platform::disk::Disk as _;
use strongroom_proto::peers::v1::Envelope;

use super::host::Host;
use super::{HostNumber, MS, SimEvent, World};
use crate::invariants::InvariantViolation;

/// The number of Raft snapshot bytes in each message of a transfer.
const PART_BYTES: usize = 16 * 1024;
/// The size of the header that precedes the state rows in a Raft snapshot.
const START_BYTES: usize = 17;

impl World {
    pub(super) fn send_snapshot(&mut self, from: HostNumber, life: u64, job: &SnapshotJob) {
        let to = self.host_of(job.to);
        let bytes = self.hosts.get(from).and_then(|host| host.disk.read(&job.path, u64::MAX).ok());
        let is_lost = self.network.loses(from, to.unwrap_or(usize::MAX));
        let delay = self.network.transfer_delay();
        if let (Some(host), Some(bytes), false) = (to, bytes, is_lost) {
            let bytes = self.corrupted(bytes);
            let envelope = job.envelope.encode_to_vec();
            self.schedule_in(delay, SimEvent::DeliverSnapshot { from, host, envelope, bytes });
        } else {
            let event = Box::new(Event::SnapshotSent { to: job.to, is_done: false });
            self.schedule_in(delay, SimEvent::Work { host: from, life, event });
        }
    }

    /// Randomly decides whether to corrupt a Raft snapshot in transit, by flipping a bit or by altering state rows.
    fn corrupted(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let Some(place) = self.network.corrupts_transfer() else { return bytes };
        if place.is_multiple_of(2) {
            let len = bytes.len().max(1);
            if let Some(byte) = bytes.get_mut(usize::try_from(place).unwrap_or_default() % len) {
                *byte ^= 1;
            }
            return bytes;
        }
        with_altered_rows(&bytes, place).unwrap_or(bytes)
    }

    pub(super) fn deliver_snapshot(
        &mut self,
        from: HostNumber,
        host: HostNumber,
        envelope: &[u8],
        bytes: &[u8],
    ) -> Result<(), InvariantViolation> {
        self.note(2, host, &(bytes.len() as u64).to_le_bytes());
        let Ok(envelope) = Envelope::decode(envelope) else { return Ok(()) };
        let to = MemberId::from_number(envelope.to);
        let is_there = |it: &&mut Host| it.member.is_some() && it.paused_until <= self.now && it.id == to;
        let received = self.hosts.get_mut(host).filter(is_there).and_then(|target| received(target, envelope, bytes));
        let is_done = matches!(received, Some(Ok(_)));
        match received {
            Some(Ok(staged)) => self.feed(host, Event::Staged(Box::new(staged)))?,
            Some(Err(error)) => self.feed(host, Event::Unstaged(error))?,
            None => {}
        }
        let life = self.hosts.get(from).map_or(0, |host| host.life);
        if let Some(to) = to {
            let event = Box::new(Event::SnapshotSent { to, is_done });
            self.schedule_in(MS, SimEvent::Work { host: from, life, event });
        }
        Ok(())
    }
}

/// Receives and stages a Raft snapshot on a host.
fn received(host: &mut Host, envelope: Envelope, bytes: &[u8]) -> Option<Result<Staged, StageError>> {
    host.snapshots_received += 1;
    let lock = host.member.as_ref()?.folder().take()?;
    let incoming = Incoming::begin(host.volume.as_ref()?, lock, envelope, host.snapshots_received);
    Some(incoming.and_then(|mut incoming| {
        bytes.chunks(PART_BYTES).try_for_each(|part| incoming.take(part))?;
        incoming.stage()
    }))
}

/// Returns a well-formed copy of a Raft snapshot, with one state row altered in each page of rows.
fn with_altered_rows(bytes: &[u8], place: u64) -> Option<Vec<u8>> {
    let (start, packed) = bytes.split_at_checked(START_BYTES)?;
    let mut corrupted = start.to_vec();
    let rewrite = |corrupted: &mut Vec<u8>| -> Result<(), PortableError> {
        let (mut from, mut to) = (RowsReader::new(packed)?, RowsWriter::new(corrupted)?);
        while !from.is_over() {
            let mut page = from.page()?;
            let rows = page.len().max(1);
            if let Some(byte) =
                page.get_mut(usize::try_from(place).unwrap_or_default() % rows).and_then(|it| it.1.last_mut())
            {
                *byte ^= 1;
            }
            to.write(&page)?;
        }
        to.finish()
    };
    rewrite(&mut corrupted).ok().map(|()| corrupted)
}
