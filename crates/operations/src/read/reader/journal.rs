//! Finds each interval of a source's journal: in the snapshot that absorbed it, in segments, or in an agent's cache.
//!
//! Nothing is read until an interval is requested, so the cost does not depend on the length of the history.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strongroom_backup::snapshot::key_changes::KeyChanges;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::replay::{
    Base, History, Parts, Point, StoredInterval, Target, advance_sequences, key_changes, locate, replay,
};
use strongroom_connector::view_time;
use strongroom_core::blob::BlobLength;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::{AbsorbedJournal, JournalCheck, ManifestHead, VerifiedManifest};
use strongroom_core::objects::ObjectStore as _;
use strongroom_core::time::WallTime;
use strongroom_journal::{Entry, Gap};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::segments::Segments;

use super::{SnapshotReader, agent_cache};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::damage;

/// An interval's segments are fetched only once if they decrypt to at most this size.
const CACHED_BYTES_MAX: usize = 32 << 20;

/// The snapshots and the journal of one source.
pub struct SourceJournal<'a> {
    client: &'a Client,
    reader: &'a SnapshotReader,
    source: SourceId,
    sequences: Vec<u64>,
    /// See [`rows::journal_tip`]. An idle source stores nothing, so only this shows that nothing has happened.
    tip: Option<(u64, u64, WallTime)>,
    /// The listing of the last two intervals, and that of all.
    recent_segments: OnceCell<Segments>,
    all_segments: OnceCell<Segments>,
    last_chain: RefCell<Option<Rc<Chain>>>,
    has_reported: Cell<bool>,
    progress: Arc<Progress>,
}

/// The segments of an interval, up to the first that is missing or corrupt.
struct Chain {
    base: u64,
    intact: usize,
    damage: Option<String>,
    /// Their contents, unless they are too large.
    parts: Option<Vec<Vec<u8>>>,
}

impl<'a> SourceJournal<'a> {
    /// Opens the journal of a source in a repository.
    pub fn open(client: &'a Client, reader: &'a SnapshotReader, source: SourceId) -> Result<Self, Failure> {
        // Without the coordinator, the journal ends at its last stored mark.
        let sources =
            reader.is_managed().then(|| Coordinator::look(client).ok()?.sources().ok()).flatten().unwrap_or_default();
        let tip = sources.values().find(|row| row.source == source.to_string()).and_then(rows::journal_tip);
        // A stopped room has no heartbeats, but its agent has saved the same information.
        let tip = tip.or_else(|| reader.is_managed().then(|| client.local_agent().ok()??.journal_tip(source))?);
        // Reading the newest manifest removes it from the sequences if it is invalid.
        reader.manifests().newest(source)?;
        Ok(Self {
            client,
            reader,
            source,
            sequences: reader.manifests().sequences(source),
            tip,
            recent_segments: OnceCell::new(),
            all_segments: OnceCell::new(),
            last_chain: RefCell::default(),
            has_reported: Cell::new(false),
            progress: Arc::default(),
        })
    }

    /// Makes reads fail once the run is cancelled.
    #[must_use]
    pub fn heeding(self, progress: Arc<Progress>) -> Self {
        Self { progress, ..self }
    }

    /// Uses no later snapshot as a base.
    pub(crate) fn up_to(mut self, sequence: u64) -> Self {
        self.sequences.retain(|it| *it <= sequence);
        self
    }

    /// The newest point; `None` if the newest snapshot has no journal.
    pub(crate) fn newest_point(&self) -> Result<Option<Point>, Failure> {
        let base = self.sequences.last().map(|newest| self.base(*newest)).transpose()?;
        let Some(base) = base.filter(|base| base.visibility.is_some()) else { return Ok(None) };
        Ok(Some(locate(self, Target::Latest)?)
            .filter(|it| it.transactions > 0 || it.gap.is_some() || it.time > base.taken))
    }

    /// Opens the source at a point.
    pub fn replay(&self, point: Point) -> Result<OpenSnapshot, Failure> {
        let mut snapshot = self.snapshot(self.manifest(point.base)?)?;
        // The overlay keeps its file open, so the directory need not outlive this call.
        let scratch = self.reader.spool(self.client)?;
        let view = snapshot.view()?;
        let mut replayed = replay(&view, self.interval(point.base)?.parts, &point, &scratch.spill_area(self.client)?)?;
        if let Some(connector) = self.client.connectors.for_engine(&snapshot.body.engine) {
            advance_sequences(&view, &mut replayed, connector)?;
        }
        drop(view);
        snapshot.advance(point, replayed);
        self.reader.decryptor().erase(self.reader.manifests(), snapshot, None)
    }

    /// The key changes of a point's last transaction.
    pub(crate) fn key_changes(&self, point: &Point) -> Result<KeyChanges, Failure> {
        let (base, scratch) = (self.snapshot(self.manifest(point.base)?)?, self.reader.spool(self.client)?);
        key_changes(&base.view()?, self.interval(point.base)?.parts, point, &scratch.spill_area(self.client)?)
    }

    fn manifest(&self, sequence: u64) -> Result<&'a VerifiedManifest, Failure> {
        self.reader.manifests().range(self.source, sequence..=sequence)?.pop().ok_or_else(|| {
            Failure::new(Code::Damaged, format!("manifest {sequence} of {} is corrupt or missing", self.name()))
                .advise("Run `strongroom verify`, then try again, or select a snapshot by its id.")
        })
    }

    fn snapshot(&self, manifest: &VerifiedManifest) -> Result<OpenSnapshot, Failure> {
        let mut snapshot = self.reader.decryptor().stored_snapshot(self.reader.manifests(), manifest)?;
        snapshot.heed(Arc::clone(&self.progress));
        Ok(snapshot)
    }

    /// What a manifest records of the interval after `base`.
    fn record(&self, manifest: &VerifiedManifest, base: &ManifestHead) -> Result<Option<AbsorbedJournal>, Failure> {
        Ok(self.reader.decryptor().body(manifest)?.journal().filter(|it| it.base == base.snapshot))
    }

    /// Each part of an absorbed interval was also a segment, which stands in for it if the snapshot's pack is damaged.
    fn absorbed(
        &self,
        base: &'a ManifestHead,
        next: &VerifiedManifest,
        record: AbsorbedJournal,
    ) -> Result<StoredInterval<'_>, Failure> {
        if self.reader.is_partial() {
            let gap =
                Some("an agent keeps only the journal after its newest snapshot; leave out --from-agent".to_owned());
            return Ok(StoredInterval { parts: Box::new(std::iter::empty()), check: None, complete_until: None, gap });
        }
        let (snapshot, id) = (self.snapshot(next)?, text::short(next.head().snapshot));
        let mut segments = None;
        let parts = record.parts.into_iter().enumerate().map(move |(at, part)| {
            let content = snapshot.store.blob(&snapshot.ids, part.id, BlobLength::Exactly(part.bytes));
            let failure = match content {
                Ok(content) => return Ok(content),
                Err(error) => Failure::because(error.code(), format!("can't read the journal in snapshot {id}"), error),
            };
            if failure.code() != Code::Damaged {
                return Err(failure);
            }
            self.report_damage();
            let segments = segments.get_or_insert_with(|| self.read_segments(base).into_iter().flatten().enumerate());
            let segment = segments.find(|(number, _)| *number == at).and_then(|(_, segment)| segment.ok());
            segment.filter(|it| snapshot.ids.blob(it) == part.id).map_or_else(|| gap_part(&failure), Ok)
        });
        Ok(StoredInterval {
            parts: Box::new(parts),
            check: Some(record.check),
            complete_until: record.until,
            gap: record.gap,
        })
    }

    fn loose(&self, base: &ManifestHead) -> Result<StoredInterval<'_>, Failure> {
        let chain = self.chain(base)?;
        let (gap, intact) = (chain.damage.clone(), chain.intact);
        let tip = self.tip.filter(|(sequence, number, _)| *sequence == base.sequence && *number == intact as u64);
        let parts: Parts<'_> = if chain.parts.is_some() {
            Box::new((0..intact).filter_map(move |at| chain.parts.as_ref()?.get(at).cloned().map(Ok)))
        } else {
            Box::new(self.read_segments(base)?.take(intact))
        };
        let check = if intact > 0 { self.forgotten_check(base) } else { None };
        Ok(StoredInterval { parts, check, complete_until: tip.map(|(.., time)| time), gap })
    }

    /// A failed check still applies to the segments after the snapshot that made it was forgotten.
    fn forgotten_check(&self, base: &ManifestHead) -> Option<JournalCheck> {
        let (manifests, next) = (self.reader.manifests(), base.sequence + 1);
        if manifests.last_stored(self.source)? < next || manifests.sequences(self.source).contains(&next) {
            return None;
        }
        let next = manifests
            .heads()
            .verified
            .iter()
            .find(|it| (it.head().source, it.head().sequence) == (self.source, next))?;
        Some(self.record(next, base).ok()??.check).filter(|check| matches!(check, JournalCheck::Failed(_)))
    }

    fn chain(&self, base: &ManifestHead) -> Result<Rc<Chain>, Failure> {
        if let Some(chain) = self.last_chain.borrow().as_ref().filter(|chain| chain.base == base.sequence) {
            return Ok(Rc::clone(chain));
        }
        let (mut chain, mut bytes) =
            (Chain { base: base.sequence, intact: 0, damage: None, parts: Some(Vec::new()) }, 0);
        for part in self.read_segments(base)? {
            let part = match part {
                Err(failure) if failure.code() == Code::Damaged => {
                    chain.damage = Some(failure.chain().join(": "));
                    self.report_damage();
                    break;
                }
                part => part?,
            };
            chain.intact += 1;
            bytes += part.len();
            match &mut chain.parts {
                Some(parts) if bytes <= CACHED_BYTES_MAX => parts.push(part),
                parts => *parts = None,
            }
        }
        Ok(Rc::clone(self.last_chain.borrow_mut().insert(Rc::new(chain))))
    }

    /// Has the depots check and repair their copies, once.
    fn report_damage(&self) {
        if self.reader.is_managed() && !self.reader.is_partial() && !self.has_reported.replace(true) {
            damage::check(self.client, self.source);
        }
    }

    fn read_segments(&self, base: &ManifestHead) -> Result<Parts<'_>, Failure> {
        let keys = self.reader.decryptor().keys();
        let parts = match self.client.location.from_agent.as_deref().filter(|_| self.reader.is_partial()) {
            Some(directory) => agent_cache::open_interval(self.client, directory, base, keys)?,
            None => Box::new(self.segments(base.sequence)?.parts(base.snapshot, keys)),
        };
        let interrupted = || Failure::new(Code::Interrupted, "reading the journal was interrupted");
        Ok(Box::new(
            parts.map(move |part| if self.progress.stop.load(Ordering::Relaxed) { Err(interrupted()) } else { part }),
        ))
    }

    fn segments(&self, base: u64) -> Result<&Segments, Failure> {
        let recent = self.sequences.last().map_or(0, |newest| newest.saturating_sub(1));
        let (listing, from) = if base >= recent { (&self.recent_segments, recent) } else { (&self.all_segments, 0) };
        if let Some(listed) = listing.get() {
            return Ok(listed);
        }
        self.reader.segments(self.client, self.source, from).map(|listed| listing.get_or_init(|| listed))
    }
}

/// A part that ends its interval, so that the points before an unreadable one stay recoverable.
fn gap_part(failure: &Failure) -> Result<Vec<u8>, Failure> {
    let mut part = Vec::new();
    Entry::Gap(Gap::new(failure.chain().join(": ")))
        .encode(&mut part)
        .map_err(|error| Failure::because(Code::Internal, "can't describe a gap", error))?;
    Ok(part)
}

impl History for SourceJournal<'_> {
    fn name(&self) -> String {
        self.reader.manifests().name(self.source)
    }

    fn sequences(&self) -> Vec<u64> {
        self.sequences.clone()
    }

    fn base(&self, sequence: u64) -> Result<Base, Failure> {
        let manifest = self.manifest(sequence)?;
        Ok(Base::of(manifest.head(), &self.reader.decryptor().body(manifest)?))
    }

    fn interval(&self, sequence: u64) -> Result<StoredInterval<'_>, Failure> {
        let (base, next) = (self.manifest(sequence)?.head(), sequence + 1);
        if let Some(next) = self.reader.manifests().range(self.source, next..=next)?.pop()
            && let Some(record) = self.record(next, base)?
        {
            return self.absorbed(base, next, record);
        }
        self.loose(base)
    }

    fn is_behind(&self, sequence: u64) -> Result<bool, Failure> {
        Ok(view_time::is_behind(&self.reader.decryptor().body(self.manifest(sequence)?)?.source_position))
    }
}
