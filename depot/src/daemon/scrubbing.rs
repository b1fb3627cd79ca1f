//! The scrub: reads every stored byte within thirty days to find corruption, and repairs the corrupt files.
//!
//! To spread out the work, the stored files are divided into 256 groups, called *slices*. A *round* reads every slice
//! once. Whenever a slice is due, the depot:
//!
//! 1. reads that slice's files, for all sources;
//! 2. replaces each damaged file with a copy from a peer depot;
//! 3. publishes its progress in the file `scrub.json` and in metrics.
//!
//! If no peer has a copy, the file is counted as damaged but left in place, because most of it can still be read.
//!
//! An operator requests an immediate round through a separate file, `scrub-request`. Each file thus has one writer:
//! only operators write `scrub-request`, and only the depot writes `scrub.json`.

mod journal;
mod round;
pub(crate) mod slice;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use journal::JournalScrub;
pub use round::Round;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_host::{Home, HostError};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::threads::beside;
use strongroom_retention::order::{ExtendedOrder, Role};
use tokio::sync::watch;

use super::repositories::{Repositories, StoredSource};
use super::{DaemonError, Settings};
use crate::server::{Damage, Maintenance};

/// The file that stores the progress of the current scrub round (one pass over all files).
const ROUND_FILE: &str = "scrub.json";
/// The file that stores the number of the latest scrub request.
const REQUEST_FILE: &str = "scrub-request";
/// How often the scrub checks whether its next slice (1/256 of the files) is due, or an operator has requested a full
/// scrub.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The first and the longest delay between repair attempts. The delay doubles after each attempt.
const REPAIR_BACKOFF: (Duration, Duration) = (Duration::from_secs(5), Duration::from_mins(10));

/// A handle with which another process reads a depot's scrub progress and requests a scrub.
pub struct Scrub {
    home: Home,
    asked: u64,
    /// The progress that the depot last saved.
    pub round: Round,
}

impl Scrub {
    /// Opens the scrub state of a depot, which need not be running. `path` is the depot's directory, its host's
    /// directory, or a room's `depot`.
    pub fn of(path: &Path, now: WallTime) -> Result<Self, DaemonError> {
        let beside = path.ends_with("depot").then(|| path.with_file_name("up").join("depot"));
        let mut candidates = [path.to_owned(), path.join("up/depot"), path.join("depot")].into_iter().chain(beside);
        let home = Home::open(candidates.find(|it| it.join(super::RECEIPT_KEY).exists()).as_deref().unwrap_or(path))?;
        home.settings::<Settings>()?.ok_or_else(|| HostError::NoFolder { path: path.to_owned() })?;
        let round = Round::read(home.read_if_there(ROUND_FILE)?.as_deref(), now);
        Ok(Self { asked: request(&home).unwrap_or(round.asked), home, round })
    }

    /// Requests a full scrub at the disk's full speed. A stopped depot begins it at its next start.
    pub fn ask(&mut self) -> Result<(), DaemonError> {
        self.asked = self.asked.max(self.round.asked).wrapping_add(1);
        Ok(self.home.write(REQUEST_FILE, &self.asked.to_string())?)
    }

    /// Whether a scrub has been requested that the depot has not started yet.
    pub const fn is_asked(&self) -> bool {
        self.asked != self.round.asked
    }
}

fn request(home: &Home) -> Option<u64> {
    home.read_if_there(REQUEST_FILE).ok()??.trim().parse().ok()
}

/// Whether other depots are responsible for a source. This depot then can't repair its copy, and need not.
fn is_spare(order: &ExtendedOrder) -> bool {
    order.role == Role::Surplus || (order.role == Role::Existing && !order.replicas.is_empty())
}

/// The scrub's status, for metrics and heartbeats.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub(super) round: Round,
    /// Bytes of packs that this process has found intact.
    pub(super) bytes: u64,
    /// The number of damaged files that the coordinator has not recorded as damage to a snapshot.
    pub(super) unrecorded: u64,
}

/// Scrubs all files in repeated rounds.
pub(super) struct Scrubber<'a> {
    home: &'a Home,
    sources: Arc<Repositories>,
    maintenance: &'a Maintenance,
    round: Round,
    /// The files that need repair, by source.
    damaged: BTreeMap<SourceId, Damage>,
    /// The sources whose damage the coordinator has not recorded.
    unrecorded: BTreeSet<SourceId>,
    /// The sources for which other depots are responsible.
    spare: BTreeSet<SourceId>,
    /// Number of directories that failed to open. Each counts as a damaged file.
    unopened: usize,
    /// The slices (groups of files) that were scrubbed incompletely, because a damaged keyring, manifest or directory
    /// kept the scrub from finding some of their files.
    incomplete_slices: BTreeSet<u8>,
    /// The slices (groups of files) to scrub again before the regular schedule continues.
    rescan: BTreeSet<u8>,
    journal: JournalScrub,
    status: watch::Sender<Progress>,
}

impl<'a> Scrubber<'a> {
    pub(super) fn new(home: &'a Home, sources: Arc<Repositories>, maintenance: &'a Maintenance, now: WallTime) -> Self {
        let round = Round::read(home.read_if_there(ROUND_FILE).ok().flatten().as_deref(), now);
        let status = watch::Sender::new(Progress { round: round.clone(), bytes: 0, unrecorded: 0 });
        let (incomplete_slices, rescan) = (BTreeSet::new(), round.suspects.clone());
        Self {
            home,
            sources,
            maintenance,
            round,
            damaged: BTreeMap::new(),
            unrecorded: BTreeSet::new(),
            spare: BTreeSet::new(),
            unopened: 0,
            incomplete_slices,
            rescan,
            journal: JournalScrub::default(),
            status,
        }
    }

    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.status.subscribe()
    }

    /// Scrubs and repairs for as long as the depot runs.
    pub(super) async fn scrub_forever(mut self, clock: &dyn Clock) {
        let (mut tried, mut retry_delay) = (clock.monotonic(), REPAIR_BACKOFF.0);
        loop {
            if self.maintenance.server.take_journal_scrub_request() {
                self.journal.is_due = true;
                self.scrub_journals().await;
            }
            if self.damaged_files() == 0 && !self.journal.is_pending() {
                (tried, retry_delay) = (clock.monotonic(), REPAIR_BACKOFF.0);
            } else if clock.monotonic().since(tried) >= retry_delay {
                self.repair().await;
                self.scrub_journals().await;
                (tried, retry_delay) = (clock.monotonic(), (retry_delay * 2).min(REPAIR_BACKOFF.1));
            }
            let home = self.home.clone();
            let asked = beside(move || request(&home)).await.unwrap_or_default();
            let due = self.round.due(asked, clock.wall());
            self.publish_status().await;
            if let Some(slice) = self.rescan.pop_first() {
                self.read(slice).await;
            } else if let Some(slice) = due {
                let known = self.damaged_files();
                self.read(slice).await;
                let was_hurried = self.round.is_hurried;
                self.round.advance(clock.wall());
                if was_hurried && !self.round.is_hurried {
                    self.maintenance.server.recheck_damage();
                }
                if self.damaged_files() > known {
                    self.repair().await;
                }
            } else {
                pause(POLL_INTERVAL).await;
            }
        }
    }

    fn damaged_files(&self) -> usize {
        self.unopened + self.damaged.values().map(Damage::files).sum::<usize>()
    }

    /// Counts the damaged files that keep the scrub from reaching other files. The keyring is needed to verify the
    /// manifests, and the manifests are needed to list the packs.
    fn hiding_files(&self) -> usize {
        self.damaged_files() - self.damaged.values().map(|damage| damage.packs.len()).sum::<usize>()
    }

    /// Queues the incompletely scrubbed slices again if `hiding_files` has fallen below `hiding_before`. A repaired
    /// keyring, manifest or directory may reveal files that the scrub could not reach earlier.
    fn requeue_incomplete_slices(&mut self, hiding_before: usize) {
        if self.hiding_files() < hiding_before {
            self.rescan.append(&mut self.incomplete_slices);
        }
    }

    /// Reopens all sources, and returns those that opened successfully.
    async fn open(&mut self) -> Vec<StoredSource> {
        let sources = Arc::clone(&self.sources);
        let (all, unopened) = beside(move || sources.all()).await.unwrap_or_else(|_| (Vec::new(), 1));
        self.unopened = unopened;
        self.damaged.retain(|source, _| unopened > 0 || all.iter().any(|folder| folder.source == *source));
        all
    }

    /// Scrubs one slice (1/256 of the files) of every source.
    async fn read(&mut self, slice: u8) {
        let hiding = self.hiding_files();
        for folder in self.open().await {
            let damage = self.damaged.entry(folder.source).or_default();
            match slice::read(&folder, slice, self.round.is_hurried, damage).await {
                Some(bytes) => self.status.send_modify(|status| status.bytes = status.bytes.saturating_add(bytes)),
                None => self.unopened += 1,
            }
        }
        self.damaged.retain(|_, damage| damage.files() > 0);
        self.requeue_incomplete_slices(hiding);
        if self.hiding_files() > 0 {
            self.incomplete_slices.insert(slice);
        }
        if slice == journal::SLICE {
            self.journal.is_due = true;
            self.scrub_journals().await;
        }
    }

    async fn scrub_journals(&mut self) {
        let repaired = self.journal.run(self.maintenance).await;
        self.round.mended = self.round.mended.saturating_add(repaired);
    }

    /// Reports the damaged files to the coordinator, so that it stops counting this depot's copies of the affected
    /// snapshots before the repair begins.
    async fn record(&mut self) {
        self.unrecorded = self.damaged.keys().copied().collect();
        if let Ok(orders) = self.maintenance.group.extended_orders().await {
            self.spare = orders.iter().filter(|it| is_spare(&it.order)).map(|it| it.source).collect();
        }
        for order in self.maintenance.group.checks().await.unwrap_or_default() {
            if let Some(damage) = self.damaged.get(&order.source)
                && self.maintenance.server.check(&order, damage).await.is_ok()
            {
                self.unrecorded.remove(&order.source);
            }
        }
    }

    fn unrecorded_files(&self) -> usize {
        let files =
            |(source, it): (_, &Damage)| if self.unrecorded.contains(source) { it.files() } else { it.keyring.into() };
        self.unopened + self.damaged.iter().filter(|(it, _)| !self.spare.contains(it)).map(files).sum::<usize>()
    }

    /// Replaces damaged files with intact copies. Sources that are no longer assigned to this depot are not repaired.
    async fn repair(&mut self) {
        let hiding = self.hiding_files();
        if self.unopened > 0 {
            self.open().await;
        }
        self.record().await;
        let Maintenance { group, neighbours, server, .. } = self.maintenance;
        for charge in group.charges().await.unwrap_or_default() {
            let source = charge.source;
            let Some(damage) = self.damaged.get_mut(&source) else { continue };
            let others = neighbours.holders(&charge);
            match server.mend(charge, others, damage.clone()).await {
                Ok(left) => {
                    let repaired = damage.files().saturating_sub(left.files());
                    if repaired > 0 {
                        tracing::warn!(%source, files = repaired, "damaged files were replaced with intact copies");
                        server.recheck_damage();
                    }
                    if left.files() > 0 {
                        tracing::error!(
                            %source,
                            files = left.files(),
                            finding = "snapshots_damaged",
                            "no other depot can supply the files that are damaged here"
                        );
                    }
                    self.round.mended = self.round.mended.saturating_add(repaired as u64);
                    *damage = left;
                }
                Err(refusal) if refusal.may_pass() => {
                    tracing::info!(%source, %refusal, "damaged files can't be replaced yet");
                }
                Err(refusal) => tracing::error!(
                    %source,
                    %refusal,
                    finding = "copy_damaged",
                    "failed to repair damaged files"
                ),
            }
        }
        self.damaged.retain(|_, damage| damage.files() > 0);
        self.requeue_incomplete_slices(hiding);
    }

    /// Publishes the scrub's status, and saves the progress if it has changed.
    async fn publish_status(&mut self) {
        let [found, unrecorded] =
            [self.damaged_files(), self.unrecorded_files()].map(|files| (files + self.journal.damaged_files()) as u64);
        self.status.send_modify(|status| status.unrecorded = unrecorded);
        let Self { round, damaged, incomplete_slices, rescan, .. } = self;
        // While slices are waiting to be scrubbed again, `found` may be too low, so don't lower the count of damaged
        // files yet.
        round.damaged = if rescan.is_empty() { found } else { found.max(round.damaged) };
        round.suspects =
            damaged.values().flat_map(slice::of_damage).chain(incomplete_slices.union(rescan).copied()).collect();
        round.suspects.extend(self.journal.is_pending().then_some(journal::SLICE));
        if self.status.send_if_modified(|status| std::mem::replace(&mut status.round, round.clone()) != *round) {
            let (home, text) = (self.home.clone(), serde_json::to_string(round));
            if !matches!(beside(move || text.map(|text| home.write(ROUND_FILE, &text))).await, Ok(Ok(Ok(())))) {
                tracing::warn!("failed to save the scrub's progress");
            }
        }
    }
}
