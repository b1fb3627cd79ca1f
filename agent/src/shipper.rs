//! Uploads a source's spooled journal segments to all of its depots.
//!
//! Each depot has its own task, so a slow one delays no other. Each batch uses a new connection: the depot checks the
//! source's assignment and residency for every connection, and an idle source occupies no connection slot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strongroom_backup::snapshot::cache::disk_code;
use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_core::error::Code;
use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::DepotId;
use strongroom_host::chain_of;
use strongroom_host::residency::PolicyStore;
use strongroom_host::segments::{SegmentName, SegmentUpload, StoredSegment, UploadError};
use strongroom_platform::clock::pause;
use strongroom_platform::disk::DiskError;
use strongroom_platform::threads;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{MissedTickBehavior, interval};

use crate::group::Destination;
use crate::spool::SegmentSpool;
use crate::uploader::residency::check_route;
use crate::uploader::{CoordinatorClient, DepotConnector};

/// How often the coordinator is asked which depots the source must upload to.
const ROUTE_INTERVAL: Duration = Duration::from_secs(5);
/// How often the next page of a depot's listing is compared with the spool, to find segments that the depot has lost.
const LISTING_INTERVAL: Duration = Duration::from_mins(1);
/// The minimum and maximum delay before a retry.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// Uploads the journal of one source.
pub struct Shipper<O> {
    /// The spool of journal segments to upload. It also records the depots' receipts.
    pub spool: SegmentSpool,
    /// The coordinator client.
    pub office: O,
    /// Connects to depots.
    pub reach: Arc<dyn DepotConnector>,
    /// The agent's copies of residency policies.
    pub policies: Arc<PolicyStore>,
    /// The bandwidth limit, which journal uploads share with pack uploads.
    pub rate_limit: Option<Arc<RateLimiter>>,
}

impl<O: CoordinatorClient> Shipper<O> {
    /// Runs until the future is dropped.
    pub async fn run(mut self) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<(DepotId, String), AbortHandle> = BTreeMap::new();
        let mut depots = Vec::new();
        loop {
            let failure = self.update_route(&mut depots).await.err();
            self.spool.set_route(depots.iter().map(|it| it.depot), failure);
            let mut previous = std::mem::take(&mut running);
            for depot in &depots {
                let key = (depot.depot, depot.address.clone());
                let task = previous.remove(&key).filter(|task| !task.is_finished());
                running.insert(key, task.unwrap_or_else(|| tasks.spawn(self.uploader(depot).run())));
            }
            previous.values().for_each(AbortHandle::abort);
            while tasks.try_join_next().is_some() {}
            pause(ROUTE_INTERVAL).await;
        }
    }

    /// Refreshes `depots` from the coordinator. If this agent can't reach the coordinator, the list is kept: the depots
    /// might still reach the coordinator, and so still accept uploads.
    async fn update_route(&mut self, depots: &mut Vec<Destination>) -> Result<(), (Code, String)> {
        let route = self.office.route(0).await;
        if route.as_ref().err().is_none_or(|error| error.code() == Code::GroupRefused) {
            depots.clear();
        }
        let mut route = route.map_err(|error| (error.code(), chain_of(&error)))?;
        let checked = check_route(&self.policies, &mut self.office, self.spool.source(), &mut route).await;
        checked.map_err(|error| (error.code(), chain_of(&error)))?;
        *depots = route.depots;
        if depots.is_empty() {
            return Err((Code::NotProtected, "no depot that the source's policy allows is up".to_owned()));
        }
        Ok(())
    }

    fn uploader(&self, destination: &Destination) -> DepotUploader {
        DepotUploader {
            spool: self.spool.clone(),
            reach: Arc::clone(&self.reach),
            rate_limit: self.rate_limit.clone(),
            destination: destination.clone(),
            needs_listing: true,
            has_compared: false,
            is_check_due: false,
            checked: SegmentName::before(0),
            rejected: BTreeSet::new(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ShipError {
    #[error(transparent)]
    Upload(#[from] UploadError),
    #[error("failed to read a journal segment from the spool")]
    Spool(#[source] DiskError),
    #[error("a worker thread failed")]
    Thread(#[source] JoinError),
}

impl ShipError {
    fn code(&self) -> Code {
        match self {
            Self::Upload(error) => error.code(),
            Self::Spool(error) => disk_code(error),
            Self::Thread(_) => Code::Internal,
        }
    }
}

/// Uploads to one depot.
struct DepotUploader {
    spool: SegmentSpool,
    reach: Arc<dyn DepotConnector>,
    rate_limit: Option<Arc<RateLimiter>>,
    destination: Destination,
    needs_listing: bool,
    /// Whether the depot's listing has been compared with the follower's interval since this task started.
    has_compared: bool,
    is_check_due: bool,
    /// The segment after which the next periodic check continues.
    checked: SegmentName,
    /// Corrupt or conflicting segments. They are skipped, so that they don't block the journal that follows the next
    /// snapshot.
    rejected: BTreeSet<SegmentName>,
}

impl DepotUploader {
    async fn run(mut self) {
        let (source, depot) = (self.spool.source(), self.destination.depot);
        let (mut listings, mut delay) = (interval(LISTING_INTERVAL), RETRY_MIN);
        listings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        listings.reset();
        loop {
            let mut changes = self.spool.changes();
            if let Err(error) = self.upload_batch().await {
                let reason = format!("depot {}: {}", self.destination.name, chain_of(&error));
                if delay == RETRY_MIN {
                    tracing::warn!(%source, reason, "journal segments remain in the spool");
                }
                self.spool.set_failure(depot, Some((error.code(), reason)));
                self.needs_listing = true;
                pause(delay).await;
                delay = (delay * 2).min(RETRY_MAX);
                continue;
            }
            delay = RETRY_MIN;
            let lost = self.spool.unsigned(depot).into_iter().find(|it| !self.can_send(it));
            let name = &self.destination.name;
            let reason = lost.map(|it| format!("depot {name} lacks {}, and the spool has no valid copy", it.name));
            self.spool.set_failure(depot, reason.map(|reason| (Code::Damaged, reason)));
            tokio::select! {
                biased;
                _ = listings.tick() => self.is_check_due = true,
                woken = changes.changed() => if woken.is_err() {
                    // Closing the spool discarded its record of the depot's receipts, so request the depot's listing
                    // again.
                    self.needs_listing = true;
                    pause(RETRY_MIN).await;
                },
            }
        }
    }

    fn can_send(&self, segment: &StoredSegment) -> bool {
        segment.bytes > 0 && !self.rejected.contains(&segment.name)
    }

    fn pending(&self) -> Vec<StoredSegment> {
        self.spool.unsigned(self.destination.depot).into_iter().filter(|it| self.can_send(it)).collect()
    }

    async fn upload_batch(&mut self) -> Result<(), ShipError> {
        let uncompared = self.spool.current().filter(|_| !self.has_compared);
        self.needs_listing |= uncompared.is_some();
        let has_work = self.needs_listing || self.is_check_due || !self.pending().is_empty();
        let bounds = self.spool.bounds().or(uncompared.map(|it| (it, it)));
        let Some((first, last)) = bounds.filter(|_| has_work) else { return Ok(()) };
        let (depot, key) = (self.destination.depot, self.destination.key.clone());
        let connection = self.reach.dial(&self.destination).await.map_err(UploadError::Connection)?;
        let mut upload = SegmentUpload::open(connection, self.spool.source(), depot, key).await?;
        if std::mem::take(&mut self.is_check_due) && !self.needs_listing {
            self.needs_listing = self.finds_difference(&mut upload, first).await?;
        }
        if std::mem::take(&mut self.needs_listing) {
            let mut listed = upload.list(first.base_sequence, SegmentName { number: u64::MAX, ..last }).await?;
            self.spool.detect_fork(&listed, &self.rejected);
            self.has_compared |= uncompared.is_some();
            listed.retain(|it| !self.rejected.contains(&it.name));
            self.spool.note_listed(depot, &listed);
        }
        for segment in self.pending() {
            match self.send(&mut upload, segment).await {
                Ok(()) => self.spool.note_signed(depot, segment.name),
                // The segment's file is gone, usually because a snapshot has absorbed the segment. Otherwise the
                // segment stays without a receipt, and is reported as unconfirmed.
                Err(ShipError::Spool(DiskError::NotFound { .. })) => self.rejected.extend([segment.name]),
                Err(error) => {
                    self.rejected.extend((error.code() == Code::Damaged).then_some(segment.name));
                    return Err(error);
                }
            }
        }
        self.rejected.retain(|name| *name >= first);
        upload.close().await;
        Ok(())
    }

    /// Compares one page of the depot's listing, so that the cost does not grow with the journal.
    async fn finds_difference(&mut self, upload: &mut SegmentUpload, first: SegmentName) -> Result<bool, ShipError> {
        let after = self.checked.max(SegmentName::before(first.base_sequence));
        let page = upload.list_page(after).await?;
        let end = page.get(LISTED_MAX - 1).map(|it| it.name).filter(|end| *end > after);
        self.checked = end.unwrap_or(SegmentName::before(0));
        self.spool.detect_fork(&page, &self.rejected);
        Ok(!self.spool.matches_receipts(self.destination.depot, after, end, &page))
    }

    async fn send(&self, upload: &mut SegmentUpload, segment: StoredSegment) -> Result<(), ShipError> {
        let spool = self.spool.clone();
        let bytes = threads::beside(move || spool.read(segment.name)).await.map_err(ShipError::Thread)?;
        let bytes = bytes.map_err(ShipError::Spool)?;
        let step = self.rate_limit.as_ref().and_then(|limit| usize::try_from(limit.step()).ok());
        upload.begin(bytes.len()).await?;
        for piece in bytes.chunks(step.unwrap_or(usize::MAX)) {
            if let Some(limit) = self.rate_limit.clone() {
                let len = piece.len() as u64;
                threads::beside(move || limit.wait_for(len)).await.map_err(ShipError::Thread)?;
            }
            upload.write(piece).await?;
        }
        Ok(upload.receipt(&[segment]).await?)
    }
}
