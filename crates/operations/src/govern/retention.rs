//! Forgets, holds and accepts snapshots, collects garbage and erases sources. None of it needs a key.
//!
//! Each operation returns a plan, which `apply` carries out. The coordinator orders every deletion. Depot daemons delete in
//! the background; in a room that is not `up`, the command does.

pub mod accept;
pub mod erase;
pub mod forget;
pub mod gc;
pub mod holds;
#[doc(hidden)]
pub mod impact;
mod safety_copies;
pub mod undo;

use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::common::v1::JobKind;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{
    AcceptSnapshot, ChangeRetention, GetRetentionRequest, SourceRow, get_retention_reply,
};
use strongroom_repository::manifests::selector::{LAST_GOOD, refuse_url, require_source, steps_back};
use strongroom_repository::manifests::tags::{TAG_PREFIX, first_tagged, split_source};
use strongroom_retention::change::Change;
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::forecast::{Unbounded, recoverable_until};
pub use strongroom_retention::presets::PRESETS;
use strongroom_retention::rules::Entry;
use strongroom_retention::state::{SourceState, StateDocument};
use strongroom_retention::suspects::SuspectSummary;
use strongroom_retention::tags::KnownTags;

use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{self, is_named};

/// The shortest id prefix that selects a snapshot.
const ID_DIGITS_MIN: usize = 4;

/// A registered or removed source, with its retention.
pub struct Subject {
    /// The source's name.
    pub name: String,
    /// The source's retention state.
    pub state: SourceState,
    /// Its snapshots that are not collected, ascending.
    pub history: Vec<Entry>,
    /// Its suspect snapshots.
    pub suspects: SuspectSummary,
    /// Its snapshots' tags. They are read only if a rule or a selector needs them.
    pub tags: KnownTags,
}

impl Subject {
    /// When the values of a record that is deleted now leave depots that delay deletions by `delay_ms`, or why no date
    /// can be given.
    pub(crate) fn recoverable_until(&self, delay_ms: u64) -> Result<WallTime, &'static str> {
        let until = recoverable_until(&self.state, &self.history).map_err(|why| match why {
            Unbounded::Inactive => "its retention is inactive",
            Unbounded::Held => "it has holds",
            Unbounded::Paused => "its deletions are paused",
            Unbounded::NoPeriod if !self.state.expiry.is_removed => "no backup displaces imported dumps",
            Unbounded::NoPeriod => "it was removed, and `last` keeps its snapshots",
        })?;
        if !self.suspects.state.open().is_empty() {
            return Err("an open suspect finding keeps its snapshots");
        }
        Ok(strongroom_retention::later(until, delay_ms))
    }

    /// A text with which commands find it. Another source may have taken the name of a removed one.
    fn handle(&self) -> String {
        if self.state.expiry.is_removed { self.state.source.to_string() } else { self.name.clone() }
    }

    fn label(&self) -> String {
        if self.state.expiry.is_removed { format!("{} (removed)", self.name) } else { self.name.clone() }
    }

    /// The snapshot that an id prefix, `latest`, `latest~N`, `last-good` or `tag:TAG` selects.
    fn snapshot(&self, selector: &str) -> Result<Option<Entry>, Failure> {
        let forgotten = self.state.deletions.tombstones().forgotten;
        let mut retained = self.history.iter().copied().filter(|it| !forgotten.contains(it.sequence));
        if let Some(back) = steps_back(selector) {
            return Ok(retained.nth_back(back));
        }
        if selector == LAST_GOOD {
            return Ok(retained.rfind(|it| it.is_complete && self.suspects.may_be_last_good(it.snapshot, it.sequence)));
        }
        if let Some(tag) = selector.strip_prefix(TAG_PREFIX) {
            let newest_first = retained.rev().map(|it| Ok((it, self.tags.get(&it.sequence).cloned())));
            return first_tagged(&self.name, tag, newest_first).map(Some);
        }
        let prefix = selector.to_ascii_lowercase();
        let mut found = self.history.iter().filter(|it| it.snapshot.to_string().starts_with(&prefix));
        match (found.next().filter(|_| prefix.len() >= ID_DIGITS_MIN), found.next()) {
            (Some(_), Some(_)) => Err(ambiguous(selector)),
            (only, _) => Ok(only.copied()),
        }
    }
}

fn ambiguous(selector: &str) -> Failure {
    Failure::new(Code::Ambiguous, format!("{selector} selects more than one snapshot"))
        .advise("Give more digits of the id, or write SOURCE@latest.")
}

impl Coordinator {
    fn retention_document<T: serde::de::DeserializeOwned>(
        &mut self,
        request: &GetRetentionRequest,
    ) -> Result<T, Failure> {
        let what = "can't read the source's retention";
        let document = self.read(what, |mut rpc| async move {
            let reply = match rpc.get_retention(request.clone()).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(None)),
                reply => reply?.into_inner(),
            };
            Ok(match reply.result {
                Some(get_retention_reply::Result::Document(document)) => Ok(Some(document)),
                Some(get_retention_reply::Result::Failure(failure)) => Err(failure),
                None => Err(strongroom_proto::common::v1::Failure::default()),
            })
        })?;
        let too_old = || {
            Failure::new(Code::GroupRefused, "the coordinator's leader does not support retention")
                .advise("Upgrade all coordinator members; `strongroom status` shows their versions.")
        };
        serde_json::from_slice(&document.ok_or_else(too_old)?).attempt(|| what)
    }

    /// The state of a source's retention, by the source's id.
    pub(crate) fn retention(&mut self, source: &str) -> Result<SourceState, Failure> {
        self.retention_document(&GetRetentionRequest { source: source.to_owned(), after: None, erasures: false })
    }

    /// A source's list of erased records.
    pub(crate) fn erasures(&mut self, row: &SourceRow) -> Result<ErasureList, Failure> {
        if !row.retention.as_ref().is_some_and(|it| it.has_erasures) {
            return Ok(ErasureList::default());
        }
        self.retention_document(&GetRetentionRequest { source: row.source.clone(), after: None, erasures: true })
    }

    /// The undamaged snapshots of a source that store the journal before them.
    pub(crate) fn absorbing(&mut self, source: &str) -> Result<strongroom_retention::Sequences, Failure> {
        let request = GetRetentionRequest { source: source.to_owned(), after: None, erasures: false };
        Ok(self.retention_document::<StateDocument<()>>(&request)?.absorbing)
    }

    /// Reads a source's retention state and snapshot history.
    pub fn subject(&mut self, row: &SourceRow) -> Result<Subject, Failure> {
        let (state, mut history) = (self.retention(&row.source)?, Vec::<Entry>::new());
        loop {
            let after = history.last().map_or(0, |entry| entry.sequence);
            let request = GetRetentionRequest { source: row.source.clone(), after: Some(after), erasures: false };
            let page: Vec<Entry> = self.retention_document(&request)?;
            if page.is_empty() {
                return Ok(Subject {
                    tags: if state.needs_tags() { self.known_tags(row)? } else { KnownTags::new() },
                    name: rows::name(row).to_owned(),
                    state,
                    history,
                    suspects: rows::suspects(row)?,
                });
            }
            history.extend(page);
        }
    }

    fn known_tags(&mut self, row: &SourceRow) -> Result<KnownTags, Failure> {
        Ok(self
            .snapshots(&row.source)?
            .into_iter()
            .filter(|it| it.are_tags_known)
            .map(|it| (it.sequence, it.tags))
            .collect())
    }

    /// The source with a name or an id, or all of them, the registered ones first.
    pub fn source_rows(&mut self, name: Option<&str>) -> Result<Vec<SourceRow>, Failure> {
        let rows: Vec<SourceRow> = self.sources()?.into_values().chain(self.removed_sources()?).collect();
        let Some(name) = name else { return Ok(rows) };
        let missing = || {
            Failure::new(Code::NotFound, format!("there is no source {}", text::shown(name)))
                .advise("List the sources with `strongroom source ls`.")
        };
        Ok(vec![rows.into_iter().find(|row| is_named(row, name)).ok_or_else(missing)?])
    }

    /// The source of a safety copy, and whether it is erased. If several have had the name, the snapshot decides; if
    /// none of them has it any more, an erased one is assumed.
    pub(crate) fn source_of_copy(&mut self, name: &str, snapshot: SnapshotId) -> Result<(SourceRow, bool), Failure> {
        let newest = self.source_rows(Some(name))?.swap_remove(0);
        let mut candidates = self.removed_sources()?;
        candidates.retain(|row| is_named(row, name));
        if !candidates.is_empty() && candidates.iter().all(|row| row.source != newest.source) {
            candidates.push(newest.clone());
        }
        let mut erased = None;
        for row in candidates {
            let subject = self.subject(&row)?;
            if subject.state.deletions.erased.is_some() {
                erased = Some(row);
            } else if subject.history.iter().any(|it| it.snapshot == snapshot) {
                return Ok((row, false));
            }
        }
        Ok(erased.map_or((newest, false), |row| (row, true)))
    }

    /// Like [`Self::source_rows`], with their retention. Unless one is named, removed sources without snapshots are left out.
    fn subjects(&mut self, name: Option<&str>) -> Result<Vec<Subject>, Failure> {
        let mut all: Vec<Subject> =
            self.source_rows(name)?.iter().map(|row| self.subject(row)).collect::<Result<_, _>>()?;
        all.retain(|it| name.is_some() || !it.state.expiry.is_removed || !it.history.is_empty());
        Ok(all)
    }

    /// The source that a text names, or the snapshot that it selects. Times select nothing here: a deletion must not depend
    /// on how a time is rounded.
    fn target(&mut self, target: &str) -> Result<(Subject, Option<Entry>), Failure> {
        let next = "Give a source's name, a snapshot's id from `strongroom snapshots`, or SOURCE@latest~N.";
        refuse_url(target).map_err(|failure| failure.advise(next))?;
        let (name, selector) = split_source(target).map_or((None, target), |(name, rest)| (Some(name), rest));
        let rows = self.source_rows(name)?;
        if let Some(row) = rows.iter().find(|row| name.is_none() && is_named(row, target)) {
            return Ok((self.subject(row)?, None));
        }
        let mut found = None;
        for row in &rows {
            let mut subject = self.subject(row)?;
            if selector.starts_with(TAG_PREFIX) {
                require_source(target)?;
                subject.tags = self.known_tags(row)?;
            }
            if let Some(entry) = subject.snapshot(selector)?
                && found.replace((subject, Some(entry))).is_some()
            {
                return Err(ambiguous(selector));
            }
        }
        found.ok_or_else(|| {
            Failure::new(Code::NotFound, format!("there is no source or snapshot {}", text::shown(target))).advise(next)
        })
    }

    /// Whether a selector names a forgotten snapshot whose packs are still there.
    pub(crate) fn is_forgotten(&mut self, selector: &str) -> bool {
        let Ok((subject, Some(entry))) = self.target(selector) else { return false };
        subject.state.deletions.tombstones().forgotten.contains(entry.sequence)
    }

    fn accept(&mut self, source: SourceId, sequence: u64) -> Result<(), Failure> {
        let accept = AcceptSnapshot { source: source.0.to_vec(), sequence };
        self.execute(Command::AcceptSnapshot(accept), &format!("snapshot number {sequence} was not accepted"))
    }

    pub(crate) fn change_retention(&mut self, source: SourceId, change: &Change, what: &str) -> Result<(), Failure> {
        let change = serde_json::to_vec(change).attempt(|| what)?;
        self.execute(Command::ChangeRetention(ChangeRetention { source: source.0.to_vec(), change }), what)
    }
}

/// Updates the agent's copy of a source's erasures now. A running agent also polls for it, so a failure is a warning.
pub(crate) fn send_erasures_to_agent(client: &Client, source: SourceId) {
    let what = "the source's agent has not stored the list of erasures yet, which matters for --from-agent";
    let send = || -> Result<(), Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let row = coordinator.source_rows(Some(&source.to_string()))?.swap_remove(0);
        let list = coordinator.erasures(&row)?;
        drop(coordinator);
        crate::read::erasure_cache::remember(client, rows::name(&row), &list);
        if list.is_empty() {
            return Ok(());
        }
        if client.has_scheduler() && row.removed_ms == 0 {
            let client = &client.clone().without_totp();
            let mut job = RemoteJob::new(client, rows::name(&row), JobKind::Policy)?;
            return job.run::<(), ()>("the agent failed", Need::Optional).map(drop);
        }
        client.local_agent()?.map_or(Ok(()), |agent| agent.update_erasures(source, &list).attempt(|| "can't write it"))
    };
    if let Err(failure) = send() {
        client.warn(format!("{what}: {}", failure.chain().join(": ")));
    }
}

/// Sends changes, and then has the depot of a stopped room follow them.
fn submit(client: &Client, changes: &[(SourceId, Change)], what: &str) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    let mut coordinator = Coordinator::open(client)?;
    changes.iter().try_for_each(|(source, change)| coordinator.change_retention(*source, change, what))?;
    drop(coordinator);
    let mut sources: Vec<SourceId> = changes.iter().map(|(source, _)| *source).collect();
    sources.dedup();
    client.installation().depots.collect(client, &sources, false).map(drop)
}
