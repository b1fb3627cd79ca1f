//! Keeps an in-memory copy of the deny-list: the identities and certificates that may no longer connect.
//!
//! The copy is published through a [`DenyWatch`]. TLS handshakes consult it, and open connections are closed when their
//! peer appears in it. The list is persisted only in the replicated state, so a starting member loads the full list
//! before it listens. After that, the copy is refreshed every second, in two steps:
//!
//! 1. New entries are read, and published at once.
//! 2. A few pages of the stored list are scanned for removals, and the removed entries are dropped from memory. This is
//!    not urgent, because such an entry blocks no peer that could otherwise connect.
//!
//! Progress is never discarded. If more entries are removed during a scan, the scan continues and another follows it. A
//! stalled refresh times out, and the next one resumes where it stopped.
//!
//! If no refresh succeeds for half a minute, the member can't know whom it would wrongly admit. It then closes all
//! connections and refuses new ones.
//!
//! This member's state may itself lag behind the leader's. The `contact` module detects that: a member that has lost
//! contact with the leader admits only other members.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::{MonotonicTime, pause};
use strongroom_platform::tls::denylist::DENIED_MAX;
use strongroom_platform::tls::{DenyList, DenyVersion, DenyWatch, Serial, SpiffeId};

use super::contact::{Contact, Leader, LogProgress};
use super::engine::{Engine, EngineError};
use super::open::{OpenConnections, SWEEP};
use crate::state::base::counters::{Counter, count};
use crate::state::identity::denials::Denial;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::{Rows, Unreadable, query};

/// How long refreshes of the deny-list may fail because of overload before the member rejects all peers. A revocation
/// must take effect within a minute. This timeout and the other delays use just over half of that minute.
const STALE_MAX: Duration = Duration::from_secs(30);
/// The interval between deny-list refreshes while the member has no contact with the leader. It bounds how long clients
/// are still refused after a start or a reconnection.
const SWEEP_UNTIL_CONTACT: Duration = Duration::from_millis(100);
/// Timeout for one refresh of the in-memory deny-list.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of deny-list pages that one refresh reads: enough for a full list, plus entries added during the
/// refresh.
const PAGES_MAX: usize = DENIED_MAX / PAGE_ROWS_MAX + 8;
/// The number of deny-list pages that each refresh checks for removed entries. Checking a full list then takes about
/// ten seconds, which delays nothing else.
const REMOVAL_CHECK_PAGES: usize = 8;

/// Why the deny-list can't be refreshed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RefreshError {
    /// The member is overloaded.
    #[error("the member is overloaded")]
    Busy,
    /// The deny-list's state rows can't be read, or are invalid.
    #[error("the deny-list can't be read")]
    Unreadable,
    /// The member has stopped.
    #[error("the member has stopped")]
    Ended,
}

impl From<EngineError> for RefreshError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Overloaded => Self::Busy,
            EngineError::Ended => Self::Ended,
        }
    }
}

impl From<Unreadable> for RefreshError {
    fn from(_: Unreadable) -> Self {
        Self::Unreadable
    }
}

/// A paginated source of deny-list entries.
pub(super) trait Listing {
    /// Returns up to [`PAGE_ROWS_MAX`] entries that were added after version `after` of the deny-list, oldest first.
    async fn page(&self, after: u64) -> Result<Page, RefreshError>;
}

impl Listing for Engine {
    async fn page(&self, after: u64) -> Result<Page, RefreshError> {
        Ok(self.inspect(move |member| page(member.machine().rows(), after)).await??)
    }
}

/// A page of the deny-list, with the counters of the full list.
pub(super) struct Page {
    entries: Vec<(u64, Denial)>,
    version: u64,
    /// The number of entries ever removed from the list.
    ended: u64,
}

impl Page {
    const fn is_last(&self) -> bool {
        self.entries.len() < PAGE_ROWS_MAX
    }
}

fn page(rows: &Rows, after: u64) -> Result<Page, Unreadable> {
    let entries = query::denials(rows, Some(&after), PAGE_ROWS_MAX)?.rows;
    Ok(Page { entries, version: count(rows, Counter::DenyVersion)?, ended: count(rows, Counter::DenialsEnded)? })
}

/// A deny-list entry, parsed into the form that handshakes check.
enum DeniedPeer {
    Id(SpiffeId),
    Serial(Serial),
}

impl DeniedPeer {
    fn of(denial: &Denial) -> Result<Self, RefreshError> {
        let held = match denial {
            Denial::Serial(serial) => Serial::from_bytes(serial.as_bytes()).map(Self::Serial),
            Denial::Identity(subject) => subject.as_str().parse().ok().map(Self::Id),
        };
        held.ok_or(RefreshError::Unreadable)
    }
}

/// A scan of the stored deny-list, to find entries that were removed from it but are still in memory.
#[derive(Clone, Copy)]
struct RemovalPass {
    /// The total number of entries that had ever been removed from the deny-list when this scan began.
    ended: u64,
    /// The version of the last deny-list entry that this scan has checked.
    after: u64,
}

/// The in-memory copy of the deny-list, up to some version.
pub(super) struct Denials {
    watch: Arc<DenyWatch>,
    /// The loaded entries, keyed by the deny-list version at which each was added.
    held: BTreeMap<u64, DeniedPeer>,
    /// The version of the last entry loaded.
    after: u64,
    version: u64,
    /// How many removals from the stored deny-list are reflected in memory. `None` until the first page has been read.
    ended: Option<u64>,
    round: Option<RemovalPass>,
    is_published: bool,
    is_closed: bool,
}

impl Denials {
    pub(super) const fn new(watch: Arc<DenyWatch>) -> Self {
        Self {
            watch,
            held: BTreeMap::new(),
            after: 0,
            version: 0,
            ended: None,
            round: None,
            is_published: false,
            is_closed: false,
        }
    }

    /// Brings the in-memory deny-list up to date with the state. Entries read before an error are kept.
    pub(super) async fn refresh(&mut self, listing: &impl Listing) -> Result<(), RefreshError> {
        let ended = self.catch_up(listing).await?;
        if self.held.len() <= DENIED_MAX {
            self.publish()?;
        }
        match self.drop_removed(listing, ended).await {
            // Dropping removed entries can wait, as long as the in-memory deny-list is within its size limit.
            Err(RefreshError::Busy) if self.held.len() <= DENIED_MAX => Ok(()),
            dropped => dropped,
        }?;
        // If the in-memory deny-list exceeds the size limit, it still holds entries that were removed from the state.
        // The next refresh continues to drop them.
        if self.held.len() > DENIED_MAX { Err(RefreshError::Busy) } else { self.publish() }
    }

    /// Loads the deny-list entries that are not in memory yet. Returns the total number of entries ever removed from
    /// the stored list.
    async fn catch_up(&mut self, listing: &impl Listing) -> Result<u64, RefreshError> {
        for _ in 0..PAGES_MAX {
            let page = listing.page(self.after).await?;
            // Entries that were removed before the first page was read are never loaded, so those removals count as
            // already handled.
            self.ended.get_or_insert(page.ended);
            self.note(&page.entries)?;
            if page.is_last() {
                self.version = page.version;
                return Ok(page.ended);
            }
        }
        Err(RefreshError::Busy)
    }

    fn note(&mut self, entries: &[(u64, Denial)]) -> Result<(), RefreshError> {
        for (version, denial) in entries {
            self.held.insert(*version, DeniedPeer::of(denial)?);
            self.after = *version;
            self.is_published = false;
        }
        Ok(())
    }

    /// Drops entries from memory that were removed from the stored deny-list, resuming the scan where the previous
    /// refresh stopped. Does nothing if there are no new removals.
    async fn drop_removed(&mut self, listing: &impl Listing, ended: u64) -> Result<(), RefreshError> {
        let pages = if self.held.len() > DENIED_MAX { PAGES_MAX } else { REMOVAL_CHECK_PAGES };
        for _ in 0..pages {
            if self.round.is_none() && self.ended == Some(ended) {
                return Ok(());
            }
            let round = *self.round.get_or_insert(RemovalPass { ended, after: 0 });
            let page = listing.page(round.after).await?;
            self.compare(round, &page);
        }
        Ok(())
    }

    /// Drops each in-memory entry that `page` does not contain although its version is in the page's range.
    fn compare(&mut self, round: RemovalPass, page: &Page) {
        let listed: BTreeSet<u64> = page.entries.iter().map(|(version, _)| *version).collect();
        let end = listed.last().copied().filter(|_| !page.is_last()).unwrap_or(u64::MAX).min(self.after);
        let range = (Bound::Excluded(round.after), Bound::Included(end.max(round.after)));
        let held = self.held.range(range).map(|(version, _)| *version);
        let gone: Vec<u64> = held.filter(|version| !listed.contains(version)).collect();
        for version in gone {
            self.held.remove(&version);
            self.is_published = false;
        }
        if end >= self.after {
            (self.round, self.ended) = (None, Some(round.ended));
        } else {
            self.round = Some(RemovalPass { after: end, ..round });
        }
    }

    /// Publishes the in-memory deny-list, if it has changed, to the `DenyWatch` that handshakes and open connections
    /// consult.
    fn publish(&mut self) -> Result<(), RefreshError> {
        if self.is_published {
            return Ok(());
        }
        let (mut ids, mut serials) = (BTreeSet::new(), BTreeSet::new());
        for held in self.held.values() {
            match held {
                DeniedPeer::Id(id) => drop(ids.insert(id.clone())),
                DeniedPeer::Serial(serial) => drop(serials.insert(serial.clone())),
            }
        }
        let list = DenyList::new(DenyVersion(self.version), ids, serials);
        let taken = list.and_then(|list| self.watch.replace(list));
        taken.map_err(|error| {
            tracing::error!(%error, "failed to apply the deny-list");
            RefreshError::Unreadable
        })?;
        tracing::info!(version = self.version, entries = self.held.len(), "deny list loaded");
        (self.is_published, self.is_closed) = (true, false);
        Ok(())
    }

    /// Denies all peers until the list can be refreshed again.
    fn close(&mut self, why: RefreshError) {
        if !std::mem::replace(&mut self.is_closed, true) {
            tracing::error!(
                %why,
                finding = "member_down",
                "the deny-list is no longer available: closing all connections and rejecting new ones"
            );
            self.watch.close();
            self.is_published = false;
        }
    }

    /// Refreshes the list, with a timeout.
    async fn refresh_with_timeout(&mut self, listing: &impl Listing, time_max: Duration) -> Result<(), RefreshError> {
        let looked = tokio::time::timeout(time_max, self.refresh(listing)).await;
        looked.unwrap_or(Err(RefreshError::Busy))
    }

    /// Handles the result of a deny-list refresh, and denies all peers if the list is stale or unreadable. Returns the
    /// time of the last successful refresh, or `None` if the member has stopped.
    fn handle_refresh(
        &mut self,
        looked: Result<(), RefreshError>,
        begun: MonotonicTime,
        last: MonotonicTime,
        now: MonotonicTime,
    ) -> Option<MonotonicTime> {
        match looked {
            Ok(()) => return Some(begun),
            Err(RefreshError::Ended) => return None,
            Err(RefreshError::Busy) if now.since(last) < STALE_MAX => {}
            Err(why) => self.close(why),
        }
        Some(last)
    }
}

/// Loads the deny-list for the first time, before any peer is admitted. Returns false if the member has stopped.
pub(super) async fn load_initial(engine: &Engine, denials: &mut Denials) -> bool {
    let mut is_logged = false;
    loop {
        match denials.refresh_with_timeout(engine, REFRESH_TIMEOUT).await {
            Ok(()) => return true,
            Err(RefreshError::Ended) => return false,
            Err(why) if !is_logged => {
                tracing::error!(
                    %why,
                    finding = "member_down",
                    "this member is not listening yet: the deny-list is unavailable"
                );
                is_logged = true;
            }
            Err(_) => {}
        }
        pause(SWEEP).await;
    }
}

/// Refreshes the deny-list, tracks contact with the leader, and closes connections that are no longer allowed, until
/// the member stops.
pub(super) async fn keep_refreshing(
    engine: Engine,
    mut denials: Denials,
    (mut contact, mut leader): (Contact, Leader),
    open: Arc<OpenConnections>,
) {
    let clock = Arc::clone(open.clock());
    let mut last = clock.monotonic();
    loop {
        let asked = clock.monotonic();
        // Use a timeout, so that this loop can still deny all peers if the member's thread is stuck.
        let heard = match tokio::time::timeout(REFRESH_TIMEOUT, leader.poll()).await {
            Ok(Ok(heard)) => Some(heard),
            Ok(Err(EngineError::Overloaded)) | Err(_) => None,
            Ok(Err(EngineError::Ended)) => return,
        };
        let begun = clock.monotonic();
        let looked = denials.refresh_with_timeout(&engine, REFRESH_TIMEOUT).await;
        if let Some(LogProgress { applied, commit_index }) = heard {
            if let Some(commit_index) = commit_index {
                contact.record_commit_index(asked, commit_index);
            }
            if looked.is_ok() {
                contact.record_refresh(applied);
            }
        }
        match denials.handle_refresh(looked, begun, last, clock.monotonic()) {
            Some(followed) => last = followed,
            None => return,
        }
        // Check contact as of the time at which the leader was polled, so that a slow deny-list refresh is not mistaken
        // for a loss of contact with the leader.
        open.cut_off(contact.is_lost(asked));
        let closed = open.sweep();
        if closed > 0 {
            tracing::info!(closed, "connections were closed whose peers may not stay");
        }
        pause(if open.is_cut_off() { SWEEP_UNTIL_CONTACT } else { SWEEP }).await;
    }
}

#[cfg(test)]
mod tests;
