//! Builds the coordinator member: empty at `init`, or later from the depot's manifests and the agent's state.
//!
//! ```text
//!   state/coordinator.new ─ create ─ bootstrap ─ register sources ─ upload manifests ─► rename ─► state/coordinator
//! ```
//!
//! The member is renamed into place only when complete, so the next command repeats an interrupted rebuild. Runs,
//! uploads and the audit history are lost with the old member, but restores need none of them. A source without agent
//! state was removed or lost: its manifests are committed under its id, and it is retired. A source with an unusable
//! file stays registered under its id. Both cases are reported, as are manifests that can't be committed; none stops
//! the rebuild.
//!
//! A room that has been `up` starts from its depot's newest state backup instead of an empty state.

mod history;
mod inherited;
mod pause;

use std::collections::BTreeSet;
use std::path::Path;

use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::daemon::rebuild::mark_uncertified;
use strongroom_coordinator::server::LocalMember;
use strongroom_coordinator::state::schedule::source_lifecycle::RetireSource;
use strongroom_coordinator::state::{query, retention};
use strongroom_core::error::Code;
use strongroom_core::id::{HostGroup, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_depot::daemon::states;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::SourceName;
use strongroom_model::registry::Engine;
use strongroom_model::text;
use strongroom_operations::sources::registration::free_name;
use strongroom_repository::backend::StoredManifest;

pub(crate) use self::inherited::InheritedState;
use super::Room;
use super::bootstrap::{self, SourceRegistration};
use super::catalog::Gap;
use super::coordinator::{RoomCoordinator, state_unreadable};
use super::host::UploadPlan;
use super::spool::is_about_stored_data;
use crate::layout::paths;

/// A spool for the rebuild alone: a backup may be using the agent's.
const SCRATCH: &str = "spool/rebuild";

/// A source to register with the new member.
struct KnownSource {
    id: SourceId,
    name: String,
    engine: Engine,
    host_group: Option<HostGroup>,
    signer: VerifyingKey,
    is_retired: bool,
}

impl Room {
    /// Builds the member if it is missing. Returns notices for the operator, unless the room is new.
    pub(super) fn ensure_member(&self) -> Result<Vec<String>, Failure> {
        if self.has_member()? {
            return Ok(Vec::new());
        }
        if self.daemons().is_some_and(|daemons| !daemons.is_only_member()) {
            // A rebuilt member would be a second cluster beside the others.
            let what = format!(
                "the room's coordinator is missing from {}, and its cluster has other members",
                self.member_dir()
            );
            return Err(Failure::new(Code::NoMember, what).advise(
                "Use them with --endpoint, and replace this member: see docs/operations/coordinator.md. If they are lost \
                 too, see docs/runbooks/lost-quorum.md. `strongroom rescue` reads snapshots meanwhile.",
            ));
        }
        let held = self.lock_member()?;
        // Another process may have made it meanwhile.
        if self.has_member()? {
            return Ok(Vec::new());
        }
        let mut notices = self.rebuild()?;
        drop(held);
        // The lost state may have known of damage.
        let sources = self.read_coordinator()?.sources_with_snapshots()?;
        let failures = sources.into_iter().filter_map(|source| self.check_copy(source).err());
        notices.extend(failures.map(|failure| failure.chain().join(": ")));
        Ok(notices)
    }

    fn has_member(&self) -> Result<bool, Failure> {
        let what = || format!("can't list {}", self.member_dir());
        // After the first `up`, this is a link whose target may be gone.
        if !self.root().join(self.member_dir()).try_exists().attempt(what)? {
            return Ok(false);
        }
        let disk = self.disk_of(self.member_dir())?;
        if LocalMember::exists(disk.as_ref()).attempt(what)? {
            return Ok(true);
        }
        if disk.list("").attempt(what)?.is_empty() {
            return Ok(false);
        }
        let path = self.root().join(self.member_target());
        Err(Failure::new(Code::MemberUnusable, format!("{} is an incomplete member directory", path.display())))
    }

    /// The directory that holds the member's files. Release 0.1.0 moved them below `up`.
    fn member_target(&self) -> &'static str {
        if self.root().join(self.member_dir()).is_symlink() { paths::MEMBER } else { self.member_dir() }
    }

    /// Creates the new member from a state backup and returns its time, or else with an empty state.
    fn create_member(&self) -> Result<Option<WallTime>, Failure> {
        let (disk, what) = (self.disk_of(paths::MEMBER_NEW)?, || "can't create the room's coordinator");
        if let Some(state) = &self.inherited_state {
            return self.inherit_member(&disk, state).map(Some);
        }
        if let Some(daemons) = self.daemons() {
            Home::open(&daemons.coordinator()).and_then(|home| mark_uncertified(&home)).attempt(what)?;
            let restored = crate::recovery::restore_member(daemons, &disk, self.machine()).map_err(|failure| {
                let directory = daemons.depot().join(states::FOLDER);
                failure.advise(format!(
                    "To rebuild the coordinator without that state backup, move it out of {}.",
                    directory.display()
                ))
            })?;
            if restored.is_some() {
                return Ok(restored);
            }
        }
        LocalMember::create(&disk, self.entropy()).attempt(what)?;
        let mut coordinator = RoomCoordinator::open_in(self, paths::MEMBER_NEW, None)?;
        let key = self.depot_key()?;
        let (member, now_ms) = (coordinator.member().member(), coordinator.member().accrued_ms());
        let commands = bootstrap::commands(self.settings(), member, key.verifying_key(), now_ms, self.entropy())?;
        coordinator.submit(commands, what).map(|_| None)
    }

    /// The manifests to commit. The restored state needs none of a removed source, and the depot brings those of other agents.
    fn manifests_to_commit(&self) -> Result<Vec<StoredManifest>, Failure> {
        let mut manifests = self.backend().list_manifests().attempt(|| "can't read the depot")?.items;
        let coordinator = RoomCoordinator::open_in(self, paths::MEMBER_NEW, None)?;
        let foreign =
            coordinator.sources()?.into_values().filter(|(_, row)| row.facts.agent != self.settings().parts.agent);
        let removed = coordinator.removed_sources()?.into_iter().map(|(id, _)| id);
        let skipped: BTreeSet<SourceId> = foreign.map(|(id, _)| id).chain(removed).collect();
        manifests.retain(|manifest| !skipped.contains(&manifest.source));
        Ok(manifests)
    }

    /// Builds the member; the caller holds its lock, and there is none.
    pub(super) fn rebuild(&self) -> Result<Vec<String>, Failure> {
        let what = || "can't create the room's coordinator";
        if !self.disk().exists(paths::DEPOT_KEY).attempt(what)? {
            self.make_depot_key()?;
        }
        for folder in [paths::MEMBER_NEW, SCRATCH] {
            remove_folder(&self.root().join(folder))?;
        }
        self.disk().create_dir_all(paths::MEMBER_NEW).attempt(what)?;
        let restored = self.create_member()?;
        let manifests = self.manifests_to_commit()?;
        let mut notices = Vec::new();
        let mut known = self.known_sources(&manifests, &mut notices)?;
        if let Some(taken) = restored {
            notices.push(format!(
                "policies, holds, operators and the audit log are as of the state backup of {}: repeat any later change",
                text::time(taken)
            ));
            // A source that was removed since then may have left its name to a new one.
            known.sort_by_key(|source| !source.is_retired);
        } else if self.daemons().is_some() {
            notices.push("there was no state backup: add operators, holds and other hosts again".to_owned());
        }
        let mut committed = 0;
        for source in &known {
            committed += self.register_source(source, &manifests, &mut notices)?;
        }
        remove_folder(&self.root().join(SCRATCH))?;
        std::fs::rename(self.root().join(paths::MEMBER_NEW), self.root().join(self.member_target())).attempt(what)?;
        self.disk().sync_dir(paths::STATE).attempt(what)?;
        if !known.is_empty() && self.imported_names.is_empty() {
            let counts = [("source", known.len() as u64), ("snapshot", committed)]
                .map(|(word, count)| text::plural(count, word, &format!("{word}s")));
            let built = "the room's coordinator was rebuilt from the depot and this host's files";
            notices.insert(0, format!("{built}: {}", counts.join(", ")));
        }
        Ok(notices)
    }

    /// Registers a source and commits its manifests. Returns the number of snapshots that are not forgotten.
    fn register_source(
        &self,
        source: &KnownSource,
        manifests: &[StoredManifest],
        notices: &mut Vec<String>,
    ) -> Result<u64, Failure> {
        let what = || format!("can't register the source {} with the room's coordinator", source.name);
        let KnownSource { id, engine, host_group, ref signer, .. } = *source;
        let mut coordinator = RoomCoordinator::open_in(self, paths::MEMBER_NEW, None)?;
        if !coordinator.is_own(id)?
            || query::retired_source(coordinator.rows(), &id).attempt(state_unreadable)?.is_some()
        {
            return Ok(0);
        }
        let is_new = query::source(coordinator.rows(), &id).attempt(state_unreadable)?.is_none();
        if is_new {
            let is_taken = coordinator.source_id(&source.name)?.is_some();
            let name = if is_taken {
                free_name(&source.name, &coordinator.sources()?.into_keys().collect())
            } else {
                source.name.clone()
            };
            if !source.is_retired {
                notices.push(format!(
                    "{name} has the default backup policy: set its own again with `strongroom source set`"
                ));
            }
            let name = SourceName::new(&name).map_err(|error| Failure::because(Code::Internal, what(), error))?;
            let new = SourceRegistration { source: id, name, engine, host_group, signer };
            let mut registration = bootstrap::registration(self.settings(), new)?;
            if self.agent().source(id).ok().flatten().is_some_and(|it| it.is_imported())
                && coordinator.enable_compact_history()?
            {
                registration.contract = bootstrap::for_imports(&registration.contract)?;
            }
            coordinator.submit(vec![registration.into()], what)?;
        }
        let known = query::head(coordinator.rows(), &id).attempt(state_unreadable)?.map_or(0, |head| head.sequence);
        let fault = loop {
            let fault = self.deliver_stored(coordinator, id, &what())?;
            coordinator = RoomCoordinator::open_in(self, paths::MEMBER_NEW, None)?;
            match fault.as_ref().map(Failure::code) {
                Some(Code::Forgotten) => coordinator.commit_collected(id)?,
                _ if self.imported_names.is_empty() && coordinator.commit_damaged(id)? => {}
                _ => break fault,
            }
        };
        notices.extend(fault.as_ref().map(|fault| fault.chain().join(": ")));
        let newest =
            query::head(coordinator.rows(), &source.id).attempt(state_unreadable)?.map_or(0, |head| head.sequence);
        coordinator.restore_times(id, known, newest)?;
        let ours = manifests.iter().filter(|manifest| manifest.source == source.id);
        let gap = Gap::from(newest.saturating_add(1), ours.map(|manifest| manifest.sequence));
        if let Some(gap) = gap.filter(|_| fault.is_none()) {
            notices.push(gap.to_failure(&source.name).to_string());
        }
        if coordinator.import_tombstones(id)? && is_new && self.imported_names.is_empty() {
            notices.push(format!(
                "the retention of {} is inactive, and its holds are lost: see `strongroom status`",
                source.name
            ));
        }
        coordinator.restore_findings(id, newest)?;
        if is_new {
            coordinator.restore_pause(id)?;
        }
        if source.is_retired {
            coordinator.submit(vec![RetireSource { source: source.id }.into()], what)?;
        }
        Ok(newest
            .saturating_sub(retention::tombstones(coordinator.rows(), id).attempt(state_unreadable)?.forgotten.count()))
    }

    /// Commits the depot's next manifests of a source. Returns why it stopped before the last one, if it did.
    fn deliver_stored(
        &self,
        coordinator: RoomCoordinator<'_>,
        source: SourceId,
        what: &str,
    ) -> Result<Option<Failure>, Failure> {
        self.disk().create_dir_all(SCRATCH).attempt(|| what)?;
        let spool = (self.disk_of(SCRATCH)?, self.root().join(SCRATCH));
        let fault = coordinator.fill_spool(&spool.0, source)?;
        let plan = UploadPlan { spool, member_dir: paths::MEMBER_NEW, ..coordinator.plan_upload(source)? };
        drop(coordinator);
        match self.host_upload(plan, what, |upload, _| upload.deliver()) {
            Err(failure) if is_about_stored_data(failure.code()) => Ok(Some(failure)),
            delivered => delivered.map(|()| fault),
        }
    }

    /// The sources that the agent keeps, and those that only the depot knows.
    fn known_sources(
        &self,
        manifests: &[StoredManifest],
        notices: &mut Vec<String>,
    ) -> Result<Vec<KnownSource>, Failure> {
        let mut chains: BTreeSet<SourceId> = manifests.iter().map(|manifest| manifest.source).collect();
        let (mut stored, mut broken) = (Vec::new(), Vec::new());
        for id in self.stored_source_ids()? {
            match self.source_with_signer(id) {
                Ok(found) => stored.extend(found),
                Err(failure) => {
                    broken.push(id);
                    notices.push(failure.chain().join(": "));
                }
            }
        }
        // If two sources share a name, the one with snapshots completed its registration.
        stored.sort_by_key(|(source, _)| (!chains.contains(&source.facts.id), source.facts.added));
        let mut known = Vec::new();
        let mut names = BTreeSet::new();
        for (RegisteredSource { name, facts, secrets }, signer) in stored {
            let has_snapshots = chains.remove(&facts.id);
            if names.contains(&name) && !has_snapshots {
                continue;
            }
            let name = free_name(&name, &names);
            names.insert(name.clone());
            let engine = self.connectors.find(&secrets.url).map_or(Engine::Service, |it| Engine::named(it.engine()));
            let host_group = facts.host_group;
            known.push(KnownSource { id: facts.id, name, engine, host_group, signer, is_retired: false });
        }
        let keyring = self.depot().read_keyring().attempt(|| "can't read the room's keyring")?;
        chains.retain(|id| !broken.contains(id));
        for (id, is_retired) in broken.into_iter().map(|id| (id, false)).chain(chains.into_iter().map(|id| (id, true)))
        {
            let imported = self.imported_names.get(&id);
            notices.extend(imported.is_none().then(|| missing_state_notice(id, &self.agent_dir(id), is_retired)));
            let signer = keyring.as_ref().and_then(|keyring| keyring.signers(id).last());
            // Manifests without a known signer can't be verified.
            if let Some(signer) = signer.cloned() {
                let name = imported.map_or_else(|| id.to_string(), |name| free_name(name, &names));
                let (engine, host_group) = (Engine::Service, None);
                known.push(KnownSource { id, name, engine, host_group, signer, is_retired });
            }
        }
        Ok(known)
    }

    /// The agent's state of a source, and the key that verifies its manifests.
    fn source_with_signer(&self, id: SourceId) -> Result<Option<(RegisteredSource, VerifyingKey)>, Failure> {
        let Some(source) = self.stored_source(id)? else { return Ok(None) };
        let signer =
            source.secrets.signer(self.settings().profile).attempt(|| "a source's signing key can't be used")?;
        let signer = signer.verifying_key().clone();
        Ok(Some((source, signer)))
    }
}

/// The notice for a source whose state on this host is missing or unusable.
fn missing_state_notice(id: SourceId, dir: &str, is_retired: bool) -> String {
    if is_retired {
        format!(
            "this host has no state for source {id}, so it is treated as removed. If it was not removed, restore \
             {dir} from a copy, move {} elsewhere and run the command again",
            paths::MEMBER
        )
    } else {
        format!(
            "source {id} is listed by its id: restore {dir} from a copy, or remove the source with `strongroom source \
             rm {id}`"
        )
    }
}

/// Removes a directory that may be gone already.
pub(crate) fn remove_folder(path: &Path) -> Result<(), Failure> {
    match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).attempt(|| format!("can't remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_free_and_fits_is_kept_and_any_other_becomes_like_it() {
        let taken = BTreeSet::from(["cmdb".to_owned(), "it-top".to_owned()]);
        for (wanted, found) in [
            ("netbox", "netbox"),
            ("cmdb", "cmdb-2"),
            ("it top", "it-top-2"),
            ("größe", "gr--e"),
            ("latest", "latest-2"),
            ("", "-2"),
        ] {
            assert_eq!(free_name(wanted, &taken), found);
        }
        assert!(SourceName::new(&free_name(&"é".repeat(300), &taken)).is_ok());
    }
}
