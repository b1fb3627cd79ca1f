//! Opens and queries a room's single coordinator member.
//!
//! ```text
//!   open_coordinator   read-write, exclusive lock   acknowledged commands are durable
//!   read_coordinator   read-only, shared lock       nothing is written, so no sync is needed
//! ```
//!
//! The member is opened only briefly, and never while a source is read. Other processes wait for it, with a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::policy::{Caller, CallerKind};
use strongroom_coordinator::server::{LocalError, LocalMember, LocalView};
use strongroom_coordinator::state::access::query::needs_approvals;
use strongroom_coordinator::state::placement::damage::{damaged_holders, impact};
use strongroom_coordinator::state::placement::is_protected;
use strongroom_coordinator::state::query::{self, PAGE_ROWS_MAX, Page};
use strongroom_coordinator::state::registry::sources::SourceRow;
use strongroom_coordinator::state::{Actor, Answer, Command, Rows, Unreadable, retention};
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::SourceName;
use strongroom_model::registry::OperatorRole;
use strongroom_operations::installation::file_lock::{self, FileLock};
use strongroom_platform::disk::Disk;

use super::locks::COORDINATOR;
use super::{Room, bootstrap};
use crate::layout::paths;

/// Read access to a member's state.
pub(crate) trait Member {
    /// The current state.
    fn rows(&self) -> &Rows;
}

impl Member for LocalMember {
    fn rows(&self) -> &Rows {
        Self::rows(self)
    }
}

impl Member for LocalView {
    fn rows(&self) -> &Rows {
        Self::rows(self)
    }
}

/// The room's coordinator, with the lock that protects it.
pub(crate) struct RoomCoordinator<'r, M = LocalMember> {
    room: &'r Room,
    pub(super) local: M,
    pub(super) held: Option<FileLock>,
}

/// A read-only view of the coordinator, under a shared lock.
pub(crate) type CoordinatorView<'r> = RoomCoordinator<'r, LocalView>;

impl Room {
    /// Opens the coordinator for writing. Other processes wait until it is dropped.
    pub(crate) fn open_coordinator(&self) -> Result<RoomCoordinator<'_>, Failure> {
        if self.daemons().is_some() {
            // One of several members must not be changed without the others.
            self.read_coordinator()?;
        }
        let held = self.lock_member()?;
        RoomCoordinator::open_in(self, self.member_dir(), Some(held))
    }

    /// Opens the coordinator for reading. Writers wait until it is dropped.
    pub(crate) fn read_coordinator(&self) -> Result<CoordinatorView<'_>, Failure> {
        let held = self.share_member()?;
        let what = || format!("can't read the room's coordinator in {}", self.member_dir());
        let local = match LocalView::look(self.member_disk()?, Arc::clone(self.clock()), self.entropy()) {
            Err(LocalError::NotAlone) => return Err(needs_quorum()),
            local => local.attempt(what)?,
        };
        Ok(RoomCoordinator { room: self, local, held })
    }

    /// The member's directory as a disk.
    pub(super) fn member_disk(&self) -> Result<Arc<dyn Disk>, Failure> {
        self.disk_of(self.member_dir())
    }

    /// Takes the exclusive lock for opening or replacing the member.
    pub(super) fn lock_member(&self) -> Result<FileLock, Failure> {
        file_lock::exclusive(&self.root().join(paths::MEMBER_LOCK), &COORDINATOR, self.clock().as_ref())
    }

    /// Takes the shared lock for reading the member; `None` on a read-only volume.
    pub(super) fn share_member(&self) -> Result<Option<FileLock>, Failure> {
        file_lock::shared(&self.root().join(paths::MEMBER_LOCK), &COORDINATOR, self.clock().as_ref())
    }
}

impl<'r> RoomCoordinator<'r> {
    /// Opens the member in a directory of the room, whose lock the caller holds.
    ///
    /// If the owner was removed or demoted, or would need approvals for them, runs and maintenance are recorded as the
    /// system's, as they are under `up`. Requests to the operator API are still authorised as the owner's.
    pub(super) fn open_in(room: &'r Room, folder: &str, held: Option<FileLock>) -> Result<Self, Failure> {
        let what = || format!("can't open the room's coordinator in {folder}");
        let disk = room.disk_of(folder)?;
        let open = |actor| LocalMember::open(&disk, Arc::clone(room.clock()), room.entropy(), actor).attempt(what);
        let mut local = open(bootstrap::operator(room.settings())?)?;
        let Caller { kind, is_founding, .. } =
            Caller::of(local.rows(), &bootstrap::owner(room.settings())?).attempt(what)?;
        let is_operator = matches!(kind, CallerKind::Operator(roles) if roles.contains(&OperatorRole::Operator));
        if !is_founding && (!is_operator || needs_approvals(local.rows()).attempt(what)?) {
            drop(local);
            local = open(Actor::System)?;
        }
        Ok(Self { room, local, held })
    }

    /// Commits commands in order. `what` is the error message if one is rejected.
    pub(crate) fn submit<W: Into<String>>(
        &mut self,
        commands: Vec<Command>,
        what: impl FnOnce() -> W,
    ) -> Result<Vec<Answer>, Failure> {
        self.local.submit_all(commands).attempt(what)
    }
}

impl<'r, M: Member> RoomCoordinator<'r, M> {
    /// The agent's state of a registered source.
    pub(crate) fn stored_source(&self, name: &str, id: SourceId) -> Result<RegisteredSource, Failure> {
        if !self.is_own(id)? {
            let what =
                format!("the source {name} belongs to another agent, which can't connect while the room is stopped");
            return Err(Failure::new(Code::AgentUnavailable, what).advise("Start the room: strongroom up"));
        }
        strongroom_operations::sources::local::read(self.room.agent(), name, id)
    }

    /// The room.
    pub(crate) const fn room(&self) -> &'r Room {
        self.room
    }

    /// The member.
    pub(crate) const fn member(&self) -> &M {
        &self.local
    }

    /// The current state.
    pub(crate) fn rows(&self) -> &Rows {
        self.local.rows()
    }

    /// The sources by their names.
    pub(crate) fn sources(&self) -> Result<BTreeMap<String, (SourceId, SourceRow)>, Failure> {
        let mut sources = BTreeMap::new();
        all(
            |after| query::sources(self.rows(), after, PAGE_ROWS_MAX),
            |id, row| {
                sources.insert(row.facts.name.to_string(), (id, row));
            },
        )?;
        Ok(sources)
    }

    /// The removed sources with the names that they had, the most recently removed first.
    pub(crate) fn removed_sources(&self) -> Result<Vec<(SourceId, String)>, Failure> {
        let mut removed = Vec::new();
        all(|after| query::retired_sources(self.rows(), after, PAGE_ROWS_MAX), |id, row| removed.push((id, row)))?;
        removed.sort_by_key(|(_, row)| std::cmp::Reverse(row.retired_ms));
        Ok(removed.into_iter().map(|(id, row)| (id, row.facts.name.to_string())).collect())
    }

    /// The id of the source with a name.
    pub(crate) fn source_id(&self, name: &str) -> Result<Option<SourceId>, Failure> {
        let Ok(name) = SourceName::new(name) else { return Ok(None) };
        Ok(query::source_named(self.rows(), &name).attempt(state_unreadable)?.map(|(id, _)| id))
    }

    /// Whether a source belongs to the room's own agent, and not to one that has joined.
    pub(crate) fn is_own(&self, id: SourceId) -> Result<bool, Failure> {
        let row = query::source(self.rows(), &id).attempt(state_unreadable)?;
        Ok(row.is_none_or(|row| row.facts.agent == self.room.settings().parts.agent))
    }

    /// The keys that have signed the heads of each source, those of retired sources too.
    pub(crate) fn signers(&self) -> Result<BTreeMap<SourceId, Vec<VerifyingKey>>, Failure> {
        let mut keys = Vec::new();
        all(|after| query::sources(self.rows(), after, PAGE_ROWS_MAX), |id, row| keys.push((id, row.facts.signer)))?;
        all(
            |after| query::retired_sources(self.rows(), after, PAGE_ROWS_MAX),
            |id, row| keys.push((id, row.facts.signer)),
        )?;
        keys.into_iter().map(|(id, current)| Ok((id, self.with_former_signers(id, current.as_bytes())?))).collect()
    }

    /// The same for one source.
    pub(crate) fn signers_of(&self, id: SourceId) -> Result<Vec<VerifyingKey>, Failure> {
        let facts = match query::source(self.rows(), &id).attempt(state_unreadable)? {
            Some(row) => Some(row.facts),
            None => query::retired_source(self.rows(), &id).attempt(state_unreadable)?.map(|row| row.facts),
        };
        facts.map_or_else(|| Ok(Vec::new()), |facts| self.with_former_signers(id, facts.signer.as_bytes()))
    }

    fn with_former_signers(&self, id: SourceId, current: &[u8]) -> Result<Vec<VerifyingKey>, Failure> {
        let profile = self.room.settings().profile;
        let key = |bytes: &[u8]| VerifyingKey::new(profile, bytes.to_vec()).attempt(|| "a source's key can't be used");
        let moves = query::source_moves(self.rows(), &id).attempt(state_unreadable)?.unwrap_or_default();
        moves.former_signers.iter().map(|it| key(it.as_bytes())).chain([key(current)]).collect()
    }

    /// The sources that have a committed snapshot.
    pub(crate) fn sources_with_snapshots(&self) -> Result<BTreeSet<SourceId>, Failure> {
        let mut sources = BTreeSet::new();
        all(|after| query::heads(self.rows(), after, PAGE_ROWS_MAX), |source, _| sources.extend([source]))?;
        Ok(sources)
    }

    /// By source id: when its newest complete, protected snapshot was taken.
    pub(crate) fn protected_at(&self) -> Result<BTreeMap<String, WallTime>, Failure> {
        let mut found = BTreeMap::new();
        for source in self.sources_with_snapshots()? {
            let unrestorable = impact(self.rows(), source).attempt(state_unreadable)?.unwrap_or_default().unrestorable;
            // Usually that is the newest one.
            for limit in [1, PAGE_ROWS_MAX] {
                let rows = query::snapshots(self.rows(), source, None, limit).attempt(state_unreadable)?.rows;
                let mut rows = rows.iter().filter(|(_, row)| !unrestorable.contains(&row.facts.sequence));
                if let Some((_, row)) = rows.find(|(_, row)| row.protected_ms.is_some() && row.facts.is_complete) {
                    found.insert(
                        source.to_string(),
                        retention::taken(self.rows(), row).attempt(state_unreadable)?.min(row.committed_wall),
                    );
                    break;
                }
            }
        }
        Ok(found)
    }

    /// The snapshots that have the copies that their source's current policy requires. A removed source has none, so its
    /// snapshots count if they ever had their copies.
    pub(crate) fn protected(&self) -> Result<BTreeSet<SnapshotId>, Failure> {
        let mut found = BTreeSet::new();
        for source in self.sources_with_snapshots()? {
            let is_removed = query::source(self.rows(), &source).attempt(state_unreadable)?.is_none();
            let mut after = None;
            loop {
                let page = query::snapshots(self.rows(), source, after, PAGE_ROWS_MAX).attempt(state_unreadable)?;
                for (snapshot, row) in &page.rows {
                    let has_copies = if is_removed {
                        row.protected_ms.is_some()
                            && damaged_holders(self.rows(), source, row.facts.sequence)
                                .attempt(state_unreadable)?
                                .is_empty()
                    } else {
                        is_protected(self.rows(), snapshot, row).attempt(state_unreadable)?
                    };
                    found.extend(has_copies.then_some(*snapshot));
                }
                match page.rows.last() {
                    Some((_, last)) if page.has_more => after = Some(last.facts.sequence),
                    _ => break,
                }
            }
        }
        Ok(found)
    }
}

/// Visits all rows of a listing, page by page.
pub(crate) fn all<K: Clone, V>(
    page: impl Fn(Option<&K>) -> Result<Page<K, V>, Unreadable>,
    mut visit: impl FnMut(K, V),
) -> Result<(), Failure> {
    let mut after: Option<K> = None;
    loop {
        let Page { rows, has_more } = page(after.as_ref()).attempt(state_unreadable)?;
        after = rows.last().map(|(key, _)| key.clone());
        for (key, row) in rows {
            visit(key, row);
        }
        if !has_more {
            return Ok(());
        }
    }
}

fn needs_quorum() -> Failure {
    let what = "the room is stopped, and its coordinator is one of several members, which can't answer alone";
    Failure::new(Code::NoLeader, what).advise("Start it with `strongroom up`, or name another member with --endpoint.")
}

/// The error message for an unreadable row.
pub(crate) fn state_unreadable() -> String {
    "the room's coordinator can't read its state".to_owned()
}
