//! The source that takes imported dumps: its validation, its retention and its registration.

use jiff::tz::TimeZone;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::imports::{DumpEntry, Imports};
use strongroom_connector::Connector;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::Sequences;
use strongroom_retention::rules::{Entry, Rules};

use super::order::Reordering;
use super::sandbox::Dump;
use super::{DUMPS_KEPT_DEFAULT, DumpReport, ImportRequest};
use crate::Client;
use crate::govern::retention::Subject;
use crate::govern::retention::forget::ForgetPlan;
use crate::installation::coordinator::Coordinator;
use crate::installation::schedule::Schedule;
use crate::read::profiles;
use crate::sources::add::Addition;
use crate::sources::{NewSource, continuous, local};

pub(super) struct Destination<'a> {
    client: &'a Client,
    request: &'a ImportRequest<'a>,
    pub(super) folder: AgentFolder,
    pub(super) imports: Imports,
    pub(super) next_sequence: u64,
    /// The source's placeholder URL, which determines its engine; empty until a new source has its first dump.
    url: String,
    id: Option<SourceId>,
    existing: Option<Subject>,
    addition: Option<Addition>,
}

impl<'a> Destination<'a> {
    pub(super) fn find(client: &'a Client, request: &'a ImportRequest<'a>) -> Result<Self, Failure> {
        let name = request.source;
        let refuse = |what: String, next: String| Failure::new(Code::Usage, what).advise(next);
        let elsewhere = || {
            let next = "Run the command on the agent's host, with --agent DIR.";
            refuse(format!("an import into {name} needs the source's agent on this host"), next.to_owned())
        };
        client.require_installation()?;
        let mut found = Self {
            client,
            request,
            folder: client.local_agent()?.ok_or_else(elsewhere)?,
            imports: Imports::default(),
            next_sequence: 1,
            url: String::new(),
            id: None,
            existing: None,
            addition: None,
        };
        let mut coordinator = Coordinator::look(client)?;
        let Some(row) = coordinator.source_named(name)? else { return Ok(found) };
        if !row.is_imported {
            let what = format!("{name} is a live source, and dumps need a source of their own");
            return Err(refuse(what, format!("Give a new name, such as --source {name}-dumps.")));
        }
        let (source, subject) =
            (local::of_row(&found.folder, &row)?.ok_or_else(elsewhere)?, coordinator.subject(&row)?);
        let change = Schedule::read(coordinator, &row.source)?.plan_policy(client, None, &request.terms)?;
        let profile = request.profile.map(profiles::remembered).transpose()?;
        if !change.changes.is_empty() || profile.is_some_and(|it| it != source.facts.profile) {
            let next = format!("Leave these options out, or first give them to `strongroom source set {name}`.");
            return Err(refuse(format!("{name} exists with another backup policy or profile"), next));
        }
        let next_sequence = subject.history.last().map_or(1, |it| it.sequence + 1);
        found.imports =
            found.folder.imports(source.facts.id).attempt(|| format!("can't read the imports of {name}"))?;
        found.imports.dumps.retain(|it| it.sequence < next_sequence);
        let (url, id) = (source.secrets.url.to_string(), Some(source.facts.id));
        Ok(Self { next_sequence, url, id, existing: Some(subject), ..found })
    }

    /// Plans a new source, whose first dump determines its engine.
    pub(super) fn prepare(&mut self, dump: &Dump<'_>) -> Result<(), Failure> {
        if self.url.is_empty() {
            continuous::require_level(self.client, FeatureLevel::GOVERNANCE, "an import")?;
            self.url = dump.loader.placeholder_url();
            let mut terms = self.request.terms.clone();
            terms.keep.get_or_insert_with(|| format!("last={DUMPS_KEPT_DEFAULT}"));
            let (mut addition, _) = Addition::untested(self.client, &self.new_source(), &terms, false)?;
            addition.policy.mark_imported();
            self.addition = Some(addition);
        }
        Ok(())
    }

    /// Checks a dump's engine.
    pub(super) fn admit(&self, dump: &Dump<'_>) -> Result<(), Failure> {
        let (name, engine) = (self.request.source, self.client.connector(&self.url)?.engine());
        if engine == dump.engine {
            return Ok(());
        }
        let what =
            format!("{} is a {} dump, but the first dump for {name} is of {engine}", dump.path.display(), dump.engine);
        Err(Failure::new(Code::Usage, what).advise("Import each database with its own --source."))
    }

    fn new_source(&self) -> NewSource<'_> {
        let ImportRequest { source, profile, keyring, .. } = *self.request;
        let profile = profile.unwrap_or(profiles::AUTO);
        NewSource { name: Some(source), url: &self.url, password_file: None, profile, host_group: None, keyring }
    }

    /// The source's engine, once it has a dump.
    pub(super) fn engine(&self) -> Option<&'static str> {
        self.client.connector(&self.url).ok().map(Connector::engine)
    }

    /// The snapshots that are not forgotten, with the dates of their dumps. The catalog's times are less exact.
    pub(super) fn snapshots(&self) -> Vec<Entry> {
        let Some(Subject { state, history, .. }) = &self.existing else { return Vec::new() };
        let forgotten = state.deletions.tombstones().forgotten;
        let dated = |it: &Entry| Entry { taken: self.dump_of(it).map_or(it.taken, |dump| dump.taken), ..*it };
        history.iter().filter(|it| !forgotten.contains(it.sequence)).map(dated).collect()
    }

    /// The agent's record of a snapshot's dump. An agent that has lost its directory has none.
    pub(super) fn dump_of(&self, entry: &Entry) -> Option<&DumpEntry> {
        self.imports.dumps.get(self.imports.dumps.binary_search_by_key(&entry.sequence, |it| it.sequence).ok()?)
    }

    /// The steps that put the snapshots in order, before a dump of the date `inserted` is added.
    pub(super) fn reordering(&self, inserted: Option<WallTime>) -> Result<Reordering, Failure> {
        let (snapshots, name) = (self.snapshots(), self.request.source);
        if snapshots.iter().all(|it| self.dump_of(it).is_some()) {
            return Ok(Reordering::of(&snapshots, inserted));
        }
        if snapshots.last().zip(inserted).is_none_or(|(newest, inserted)| newest.taken < inserted) {
            return Ok(Reordering::default());
        }
        let what = format!("this host has no record of the dumps in {name}, so it can only add newer ones");
        Err(Failure::new(Code::Usage, what).advise("Import the older dumps with another --source."))
    }

    /// Plans to forget snapshots that have been stored again, or with `is_early` will be.
    pub(super) fn plan_to_forget(&mut self, sequences: &[u64], is_early: bool) -> Result<Option<ForgetPlan>, Failure> {
        let Some(subject) = self.existing.as_mut().filter(|_| !sequences.is_empty()) else { return Ok(None) };
        if is_early {
            subject.state.indispensable = Sequences::default();
        }
        ForgetPlan::of_sequences(subject, sequences).map(Some)
    }

    /// Marks the new dumps that retention would forget, and returns the earlier snapshots that it would. `copies` are
    /// stored again among the new dumps.
    pub(super) fn forecast(&self, dumps: &mut [DumpReport], copies: &[Entry]) -> Vec<SnapshotId> {
        let mut history = self.existing.as_ref().map_or_default(|it| it.history.clone());
        let mut new: Vec<_> = dumps.iter_mut().filter(|it| !it.already_imported).map(|it| (it.taken, Ok(it))).collect();
        new.extend(copies.iter().map(|it| (it.taken, Err(it.snapshot))));
        new.sort_by_key(|(taken, _)| *taken);
        let new: Vec<_> = new.into_iter().zip(self.next_sequence..).collect();
        if new.is_empty() {
            return Vec::new();
        }
        history.extend(new.iter().map(|((taken, _), sequence)| Entry {
            sequence: *sequence,
            snapshot: SnapshotId([0; 16]),
            taken: *taken,
            is_complete: true,
            is_protected: true,
            is_ordered: true,
            is_full: false,
            pack_bytes: 0,
        }));
        let (now, mut decided) = (self.client.clock.wall(), Vec::new());
        if let Some(subject) = &self.existing {
            let mut state = subject.state.clone();
            state.indispensable = Sequences::default();
            decided = state.decide(&history, jiff::tz::db(), now);
        } else if let Some(Addition { policy, .. }) = &self.addition {
            let rules = Rules { retention: policy.retention, zone: &TimeZone::UTC, holds: &[], is_removed: false, now };
            decided = history.iter().copied().zip(rules.decide(&history)).collect();
        }
        decided.retain(|(_, reason)| !reason.keeps());
        let earlier = decided.iter().filter(|(entry, _)| entry.sequence < self.next_sequence);
        let mut earlier: Vec<SnapshotId> = earlier.map(|(entry, _)| entry.snapshot).collect();
        for ((_, dump), _) in new.into_iter().filter(|(_, at)| decided.iter().any(|(entry, _)| entry.sequence == *at)) {
            match dump {
                Ok(dump) => dump.forgotten_by_retention = true,
                Err(snapshot) => earlier.push(snapshot),
            }
        }
        earlier
    }

    /// Registers a new source, and returns the source's id.
    pub(super) fn register(&mut self) -> Result<SourceId, Failure> {
        if let Some(addition) = self.addition.take() {
            self.id = Some(addition.apply(self.client, &self.new_source())?.source.id);
        }
        self.id.ok_or_else(|| Failure::new(Code::Internal, "the source was not registered"))
    }
}
