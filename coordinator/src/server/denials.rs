//! The deny-list of the state, as handshakes and open connections consult it.
//!
//! ```text
//!   rows ──(each second: what is new)───────► entries in memory ──► DenyWatch ──► handshakes
//!     │                                            ▲                    └───────► connections that are open: closed
//!     └──(entries have left: a few pages a look)───┘ what has left is dropped
//!   not followed for half a minute ──► the watch is closed: nobody comes in, nobody stays
//! ```
//!
//! Owns the way from the rows of this member to its [`DenyWatch`]. A member follows its own state; whether that is as new
//! as the group's is for `contact` to tell, and one that is cut off lets nobody in but members. Nothing is kept besides the
//! rows, so that a member which starts fetches the whole list before it listens. A member that can't follow the list
//! closes: who would be let in by mistake is not known.
//!
//! What is new comes first and is handed out at once. What has left the list shuts out nobody who could come in, so it
//! is looked for afterwards, a few pages at a time. Whatever was read stays read: a sweep that takes entries off between
//! two pages costs another round later, and delays nothing. A look that stands still is given up, and goes on from where
//! it was.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::{MonotonicTime, pause};
use strongroom_platform::tls::denylist::DENIED_MAX;
use strongroom_platform::tls::{DenyList, DenyVersion, DenyWatch, Serial, SpiffeId};

use super::contact::{Contact, Heard, Leader};
use super::engine::{Engine, EngineError};
use super::open::{OpenConnections, SWEEP};
use crate::state::base::counters::{Counter, count};
use crate::state::identity::denials::Denial;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::{Rows, Unreadable, query};

/// For how long a member may fail to follow the list because it has too much to do; then the list is as good as lost.
/// With the rest of the way that leaves nearly half of the minute within which a revocation is to hold.
const STALE_MAX: Duration = Duration::from_secs(30);
/// How often all is looked at while nobody is let in: whoever starts or is found again waits no longer than that.
const SWEEP_UNTIL_CONTACT: Duration = Duration::from_millis(100);
/// How long one look may take.
const LOOK_TIME_MAX: Duration = Duration::from_secs(5);
/// Pages that one look reads at most: the whole list, and what is denied meanwhile.
const PAGES_MAX: usize = DENIED_MAX / PAGE_ROWS_MAX + 8;
/// Pages that one look is held against for what has left the list: a round takes some ten seconds, and nobody waits.
const PAGES_AGAIN: usize = 8;

/// Why the list can't be followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotFollowed {
    /// The member has too much to do.
    #[error("the member is overloaded")]
    Busy,
    /// The rows can't be read, or are no list.
    #[error("the deny-list can't be read")]
    Unreadable,
    /// The member has ended.
    #[error("the member has stopped")]
    Ended,
}

impl From<EngineError> for NotFollowed {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Overloaded => Self::Busy,
            EngineError::Ended => Self::Ended,
        }
    }
}

impl From<Unreadable> for NotFollowed {
    fn from(_: Unreadable) -> Self {
        Self::Unreadable
    }
}

/// Where the list is read, a page at a time.
pub(super) trait Listing {
    /// What the list has behind a version, at most [`PAGE_ROWS_MAX`] entries in their order.
    async fn page(&self, after: u64) -> Result<Page, NotFollowed>;
}

impl Listing for Engine {
    async fn page(&self, after: u64) -> Result<Page, NotFollowed> {
        Ok(self.inspect(move |member| page(member.machine().rows(), after)).await??)
    }
}

/// A page of the list, and what is known of the whole.
pub(super) struct Page {
    entries: Vec<(u64, Denial)>,
    version: u64,
    /// Entries that have ever left the list.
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

/// An entry as handshakes look for it.
enum Held {
    Id(SpiffeId),
    Serial(Serial),
}

impl Held {
    fn of(denial: &Denial) -> Result<Self, NotFollowed> {
        let held = match denial {
            Denial::Serial(serial) => Serial::from_bytes(serial.as_bytes()).map(Self::Serial),
            Denial::Identity(subject) => subject.as_str().parse().ok().map(Self::Id),
        };
        held.ok_or(NotFollowed::Unreadable)
    }
}

/// A round through the list, for what has left it.
#[derive(Clone, Copy)]
struct Round {
    /// Entries that had left the list when it began.
    ended: u64,
    /// The version up to which it has come.
    after: u64,
}

/// What was denied up to some version.
pub(super) struct Denials {
    watch: Arc<DenyWatch>,
    /// What is held, by version.
    held: BTreeMap<u64, Held>,
    /// The last entry that was taken over.
    after: u64,
    version: u64,
    /// Entries that had left the list and are not held; none before the first page.
    ended: Option<u64>,
    round: Option<Round>,
    is_told: bool,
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
            is_told: false,
            is_closed: false,
        }
    }

    /// Takes over what the state denies by now. What was read until an error is kept.
    pub(super) async fn follow(&mut self, listing: &impl Listing) -> Result<(), NotFollowed> {
        let ended = self.catch_up(listing).await?;
        if self.held.len() <= DENIED_MAX {
            self.tell()?;
        }
        match self.drop_ended(listing, ended).await {
            // What has left the list may wait, if it takes no room that is needed.
            Err(NotFollowed::Busy) if self.held.len() <= DENIED_MAX => Ok(()),
            dropped => dropped,
        }?;
        // With more than a process holds, some of it is stale: the next look goes on.
        if self.held.len() > DENIED_MAX { Err(NotFollowed::Busy) } else { self.tell() }
    }

    /// Reads to the end of the list; gives how many entries have left it.
    async fn catch_up(&mut self, listing: &impl Listing) -> Result<u64, NotFollowed> {
        for _ in 0..PAGES_MAX {
            let page = listing.page(self.after).await?;
            // What is read from here on lacks what had left by now.
            self.ended.get_or_insert(page.ended);
            self.note(&page.entries)?;
            if page.is_last() {
                self.version = page.version;
                return Ok(page.ended);
            }
        }
        Err(NotFollowed::Busy)
    }

    fn note(&mut self, entries: &[(u64, Denial)]) -> Result<(), NotFollowed> {
        for (version, denial) in entries {
            self.held.insert(*version, Held::of(denial)?);
            self.after = *version;
            self.is_told = false;
        }
        Ok(())
    }

    /// Goes on with the round through the list for what has left it, if anything has.
    async fn drop_ended(&mut self, listing: &impl Listing, ended: u64) -> Result<(), NotFollowed> {
        let pages = if self.held.len() > DENIED_MAX { PAGES_MAX } else { PAGES_AGAIN };
        for _ in 0..pages {
            if self.round.is_none() && self.ended == Some(ended) {
                return Ok(());
            }
            let round = *self.round.get_or_insert(Round { ended, after: 0 });
            let page = listing.page(round.after).await?;
            self.compare(round, &page);
        }
        Ok(())
    }

    /// Drops what is held and not on a page of the list.
    fn compare(&mut self, round: Round, page: &Page) {
        let listed: BTreeSet<u64> = page.entries.iter().map(|(version, _)| *version).collect();
        let end = listed.last().copied().filter(|_| !page.is_last()).unwrap_or(u64::MAX).min(self.after);
        let range = (Bound::Excluded(round.after), Bound::Included(end.max(round.after)));
        let held = self.held.range(range).map(|(version, _)| *version);
        let gone: Vec<u64> = held.filter(|version| !listed.contains(version)).collect();
        for version in gone {
            self.held.remove(&version);
            self.is_told = false;
        }
        if end >= self.after {
            (self.round, self.ended) = (None, Some(round.ended));
        } else {
            self.round = Some(Round { after: end, ..round });
        }
    }

    /// Hands the list out, if it is another one than before.
    fn tell(&mut self) -> Result<(), NotFollowed> {
        if self.is_told {
            return Ok(());
        }
        let (mut ids, mut serials) = (BTreeSet::new(), BTreeSet::new());
        for held in self.held.values() {
            match held {
                Held::Id(id) => drop(ids.insert(id.clone())),
                Held::Serial(serial) => drop(serials.insert(serial.clone())),
            }
        }
        let list = DenyList::new(DenyVersion(self.version), ids, serials);
        let taken = list.and_then(|list| self.watch.replace(list));
        taken.map_err(|error| {
            tracing::error!(%error, "failed to apply the deny-list");
            NotFollowed::Unreadable
        })?;
        tracing::info!(version = self.version, entries = self.held.len(), "deny list loaded");
        (self.is_told, self.is_closed) = (true, false);
        Ok(())
    }

    /// Shuts everybody out until the list can be followed again.
    fn close(&mut self, why: NotFollowed) {
        if !std::mem::replace(&mut self.is_closed, true) {
            tracing::error!(
                %why,
                finding = "member_down",
                "the deny-list is no longer available: closing all connections and rejecting new ones"
            );
            self.watch.close();
            self.is_told = false;
        }
    }

    /// Takes a look that is given up when it takes too long.
    async fn look(&mut self, listing: &impl Listing, time_max: Duration) -> Result<(), NotFollowed> {
        let looked = tokio::time::timeout(time_max, self.follow(listing)).await;
        looked.unwrap_or(Err(NotFollowed::Busy))
    }

    /// Judges a look that ended now: gives when the list was last followed, unless the member has ended.
    fn judge(
        &mut self,
        looked: Result<(), NotFollowed>,
        begun: MonotonicTime,
        last: MonotonicTime,
        now: MonotonicTime,
    ) -> Option<MonotonicTime> {
        match looked {
            Ok(()) => return Some(begun),
            Err(NotFollowed::Ended) => return None,
            Err(NotFollowed::Busy) if now.since(last) < STALE_MAX => {}
            Err(why) => self.close(why),
        }
        Some(last)
    }
}

/// Takes the list over for the first time, before anybody is let in. Says whether the member is still there.
pub(super) async fn begin(engine: &Engine, denials: &mut Denials) -> bool {
    let mut is_told = false;
    loop {
        match denials.look(engine, LOOK_TIME_MAX).await {
            Ok(()) => return true,
            Err(NotFollowed::Ended) => return false,
            Err(why) if !is_told => {
                tracing::error!(
                    %why,
                    finding = "member_down",
                    "this member is not listening yet: the deny-list is unavailable"
                );
                is_told = true;
            }
            Err(_) => {}
        }
        pause(SWEEP).await;
    }
}

/// Follows the deny-list and the leader, and closes the connections of those who may not stay, until the member ends.
pub(super) async fn keep(
    engine: Engine,
    mut denials: Denials,
    (mut contact, mut leader): (Contact, Leader),
    open: Arc<OpenConnections>,
) {
    let clock = Arc::clone(open.clock());
    let mut last = clock.monotonic();
    loop {
        let asked = clock.monotonic();
        // A member whose thread stands still hears nothing, and its list is to be closed all the same.
        let heard = match tokio::time::timeout(LOOK_TIME_MAX, leader.hear()).await {
            Ok(Ok(heard)) => Some(heard),
            Ok(Err(EngineError::Overloaded)) | Err(_) => None,
            Ok(Err(EngineError::Ended)) => return,
        };
        let begun = clock.monotonic();
        let looked = denials.look(&engine, LOOK_TIME_MAX).await;
        if let Some(Heard { applied, agreed }) = heard {
            if let Some(agreed) = agreed {
                contact.told(asked, agreed);
            }
            if looked.is_ok() {
                contact.followed(applied);
            }
        }
        match denials.judge(looked, begun, last, clock.monotonic()) {
            Some(followed) => last = followed,
            None => return,
        }
        // By the time at which the leader was asked: a slow look is no loss of contact.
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
