//! Stores the private per-source state of a room's agent.
//!
//! ```text
//!   state/agent/<source>/source    URL, password, id key, signing seed, profile, name; encrypted by the host key
//!   state/agent/<source>/retired   the same, of a source that is being removed
//!   state/agent/<source>/keyring   the public keys that its snapshots are encrypted to
//!   state/agent/<source>/runs      bytes and time of the newest runs
//!   state/agent/<source>/suspects  its suspect snapshots and deletion pause, for a rebuild of the coordinator
//! ```
//!
//! The coordinator knows a source's id and name, but none of these details. Files are replaced atomically. Only backups
//! need them: the depot's keyring has the id keys for restores.
//!
//! A source's file is renamed before the coordinator is asked to remove it, so that a rebuild after a crash does not
//! register it again. An unreadable file affects only its own source.

use serde::{Deserialize, Serialize};
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::state::catalog::retention::{Tracked, suspects};
use strongroom_coordinator::state::{Rows, keys, query};
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::sources::local::RETIRED_FILE;
use strongroom_platform::disk::durable_replace;
use strongroom_repository::manifests::RunFacts;
use strongroom_retention::guard::Guard;
use strongroom_retention::suspects::{StaleMarks, SuspectSummary, Suspects};

use super::Room;

const RESTORE_KEYRING: &str = "Restore the depot's `keys` directory from a copy.";
/// The number of runs whose statistics are kept for listings: several a day for more than a year.
const RUNS_KEPT_MAX: usize = 4_096;
/// Each run takes about 150 bytes.
const RUNS_BYTES_MAX: u64 = 4 << 20;

/// The file with the runs.
#[derive(Default, Serialize, Deserialize)]
struct Runs {
    runs: Vec<(SnapshotId, RunFacts)>,
}

impl Room {
    /// Saves the agent's state of a source.
    pub(crate) fn save_source(&self, source: &RegisteredSource) -> Result<(), Failure> {
        self.agent().keep(source).attempt(|| format!("can't save the source {}", source.name))
    }

    /// The agent's state of a source, if this host has it.
    pub(crate) fn stored_source(&self, id: SourceId) -> Result<Option<RegisteredSource>, Failure> {
        self.agent().source(id).attempt(|| format!("can't read this host's state for source {id}"))
    }

    /// The agent's keyring of a source. In a room of release 0.1.0 it is first copied from the depot's keyring.
    pub(super) fn source_keyring(&self, id: SourceId, name: &str) -> Result<Keyring, Failure> {
        let what = || format!("can't read the keyring of {name}");
        if let Some(keyring) = self.agent().keyring(id).attempt(what)? {
            return Ok(keyring);
        }
        let keyring = self.trusted_keyring()?.part_of(id).ok_or_else(|| {
            Failure::new(Code::Damaged, format!("the depot's keyring lacks the source {name}")).advise(RESTORE_KEYRING)
        })?;
        self.agent().keep_keyring(id, &keyring).attempt(what)?;
        Ok(keyring)
    }

    /// Switches a source to the published epoch, in case a revocation was interrupted before it did.
    pub(super) fn switch_epoch(&self, id: SourceId, rows: &Rows) -> Result<(), Failure> {
        let what = || format!("can't switch source {id} to the new key epoch");
        let Some(update) = keys::update(rows, id, self.settings().domain, None).attempt(what)? else { return Ok(()) };
        let published = Keyring::from_json(update.keyring.as_bytes()).attempt(what)?;
        self.agent().switch_epoch(id, &published, &update.endorsements).attempt(what)
    }

    /// Adds the keys of new sources to the depot's keyring.
    pub(crate) fn add_keyrings(&self, keyrings: &[(SourceId, Keyring)]) -> Result<(), Failure> {
        self.require_own_depot()?;
        let added = self.repositories.add_keyrings(keyrings);
        added.map_err(|refusal| Failure::because(refusal.code, "can't add the source to the keyring", refusal))
    }

    /// Gives a depot that has no keyring those of the agent, as the next uploads would.
    pub(super) fn replace_lost_keyring(&self) -> Result<(), Failure> {
        let what = || "can't replace the room's lost keyring";
        if !matches!(self.depot().read_keyring(), Ok(None)) {
            return Ok(());
        }
        for id in self.stored_source_ids()? {
            let keyring = self.agent().keyring(id).attempt(what)?.filter(|it| it.domain() == self.settings().domain);
            let added = keyring.map(|keyring| self.repositories.add_keyring(id, &keyring)).transpose();
            added.map_err(|refusal| Failure::because(refusal.code, what(), refusal))?;
        }
        Ok(())
    }

    /// The depot's keyring, if it has the public key that the room's settings pin.
    pub(crate) fn trusted_keyring(&self) -> Result<Keyring, Failure> {
        let damaged = |what| Failure::new(Code::Damaged, what).advise(RESTORE_KEYRING);
        match self.depot().read_keyring().attempt(|| "can't read the room's keyring")? {
            Some(keyring)
                if keyring.domain() == self.settings().domain && keyring.continues(&self.settings().epoch) =>
            {
                Ok(keyring)
            }
            Some(_) => Err(damaged("the depot's keyring has another public key than the room's settings")),
            None => Err(damaged("the depot has lost its keyring")),
        }
    }

    /// Marks a source as being removed by renaming its file, if it has one.
    pub(crate) fn mark_removing(&self, id: SourceId) -> Result<(), Failure> {
        self.rename_source_file(id, &self.source_file(id), &self.retired_file(id))
    }

    /// Undoes that renaming.
    pub(crate) fn unmark_removing(&self, id: SourceId) -> Result<(), Failure> {
        self.rename_source_file(id, &self.retired_file(id), &self.source_file(id))
    }

    fn rename_source_file(&self, id: SourceId, from: &str, to: &str) -> Result<(), Failure> {
        let what = || format!("can't move aside this host's state for source {id}");
        if self.disk().exists(from).attempt(what)? {
            self.disk().rename_replace(from, to).attempt(what)?;
            self.disk().sync_dir(&self.agent_dir(id)).attempt(what)?;
        }
        Ok(())
    }

    /// The ids of the sources that have state on this host.
    pub(crate) fn stored_source_ids(&self) -> Result<Vec<SourceId>, Failure> {
        let what = || "can't list this host's source state";
        let sources = self.agent_path(self.agent().sources_dir());
        if !self.disk().exists(&sources).attempt(what)? {
            return Ok(Vec::new());
        }
        let entries = self.disk().list(&sources).attempt(what)?;
        let ids = entries.iter().filter(|entry| entry.is_dir).filter_map(|entry| entry.name.parse().ok());
        let mut kept = Vec::new();
        for id in ids {
            if self.disk().exists(&self.source_file(id)).attempt(what)? {
                kept.push(id);
            }
        }
        Ok(kept)
    }

    /// Remembers a run.
    pub(crate) fn add_run(&self, source: SourceId, snapshot: SnapshotId, facts: RunFacts) -> Result<(), Failure> {
        let mut all = Runs { runs: self.runs_of(source) };
        all.runs.push((snapshot, facts));
        self.put_runs(source, all.runs)
    }

    /// Replaces a source's run statistics, the oldest first.
    pub(crate) fn put_runs(&self, source: SourceId, mut runs: Vec<(SnapshotId, RunFacts)>) -> Result<(), Failure> {
        let what = || "can't record the run";
        runs.drain(..runs.len().saturating_sub(RUNS_KEPT_MAX));
        let json = serde_json::to_vec(&Runs { runs }).attempt(what)?;
        durable_replace(self.disk(), &self.runs_file(source), &json).attempt(what)
    }

    /// A source's run statistics. Read errors are ignored, because listings work without them.
    pub(crate) fn runs_of(&self, source: SourceId) -> Vec<(SnapshotId, RunFacts)> {
        let read = self.disk().read(&self.runs_file(source), RUNS_BYTES_MAX).ok();
        read.and_then(|json| serde_json::from_slice::<Runs>(&json).ok()).unwrap_or_default().runs
    }

    /// Saves a copy of the coordinator's findings and guard, if they have changed. A removed source has no directory for it.
    pub(super) fn save_findings(&self, source: SourceId, rows: &Rows) -> Result<(), Failure> {
        let what = || "can't save a copy of the source's suspect snapshots and deletion pause";
        let SuspectSummary { state, unconfirmed, may_lack_changes, .. } =
            suspects::summary(rows, source, None).attempt(what)?;
        let current = SavedFindings {
            findings: state,
            stale: StaleMarks { unconfirmed, may_lack_changes },
            guard: rows.get::<Tracked>(&source).attempt(what)?.map(|it| it.guard),
            newest: query::head(rows, &source).attempt(what)?.map_or(0, |head| head.sequence),
        };
        if self.saved_findings(source).as_ref() == Some(&current)
            || !self.disk().exists(&self.source_file(source)).attempt(what)?
        {
            return Ok(());
        }
        durable_replace(self.disk(), &self.findings_file(source), &serde_json::to_vec(&current).attempt(what)?)
            .attempt(what)
    }

    /// That copy, if it can be read. Without it, the agent's reports still name the open findings.
    pub(super) fn saved_findings(&self, source: SourceId) -> Option<SavedFindings> {
        serde_json::from_slice(&self.disk().read(&self.findings_file(source), RUNS_BYTES_MAX).ok()?).ok()
    }

    fn findings_file(&self, source: SourceId) -> String {
        format!("{}/suspects", self.agent_dir(source))
    }

    fn source_file(&self, source: SourceId) -> String {
        format!("{}/source", self.agent_dir(source))
    }

    fn retired_file(&self, source: SourceId) -> String {
        format!("{}/{RETIRED_FILE}", self.agent_dir(source))
    }

    fn runs_file(&self, source: SourceId) -> String {
        format!("{}/runs", self.agent_dir(source))
    }
}

/// The room's copy of what the coordinator knows about a source's snapshots.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedFindings {
    #[serde(flatten)]
    pub(super) findings: Suspects,
    #[serde(default)]
    pub(super) stale: StaleMarks,
    pub(super) guard: Option<Guard>,
    /// The newest snapshot that the guard has observed.
    #[serde(default)]
    pub(super) newest: u64,
}
