//! Moves snapshots into the trash: one that an operator selects, or those that a source's retention does not keep.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_retention::change::{BATCH_MAX, Change};
use strongroom_retention::rules::{Entry, Reason};
use strongroom_retention::{HOUR_MS, Sequences, elapsed_ms};

use super::Subject;
use crate::Client;
use crate::govern::policy::format::keep;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{id_of, is_damaged, is_named};

/// What `forget` does, or would do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ForgetPlan {
    /// The sources.
    pub sources: Vec<SourcePlan>,
    /// How long forgotten snapshots stay in the trash.
    pub trash_ms: u64,
    /// Whether the changes were made.
    pub done: bool,
    #[serde(skip)]
    changes: Vec<(SourceId, Change)>,
    #[serde(skip)]
    accepted: Vec<(SourceId, u64)>,
}

/// The decisions about one source.
#[derive(Serialize, schemars::JsonSchema)]
pub struct SourcePlan {
    /// Its name.
    pub source: String,
    /// Its id.
    pub source_id: SourceId,
    /// Its retention, as for `--keep`; null for a removed source whose policy is not known, which keeps everything.
    pub keep: Option<String>,
    /// Whether its retention was inactive, and is applied on a schedule from now on.
    pub activates: bool,
    /// Why its deletions are paused. Nothing of it is forgotten by rule then.
    pub paused: Option<String>,
    /// The suspect snapshot that had paused its deletions, and that resuming them accepts.
    pub accepts: Option<SnapshotId>,
    /// Its snapshots, the oldest first; only the selected one, if there is one.
    pub snapshots: Vec<Decision>,
    /// Its snapshots that are in the trash already.
    pub trash: Vec<Trashed>,
}

/// The decision about one snapshot.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Decision {
    /// Its id.
    pub snapshot: SnapshotId,
    /// When it was taken.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub taken: WallTime,
    /// Whether everything was captured.
    pub complete: bool,
    /// Whether it is kept.
    pub keep: bool,
    /// The rule that decides; null for a snapshot that the operator selected.
    pub reason: Option<Reason>,
    /// Whether it is kept today, and would be forgotten after tomorrow's backup.
    pub goes_tomorrow: bool,
}

/// A snapshot in the trash.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Trashed {
    /// Its id.
    pub snapshot: SnapshotId,
    /// When it was taken.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub taken: WallTime,
    /// The time that must pass before it expires.
    pub remaining_ms: u64,
    /// The backups that must follow too, in a room that is not `up`.
    pub remaining_backups: u64,
}

impl Decision {
    const fn new(entry: &Entry, reason: Option<Reason>, goes_tomorrow: bool) -> Self {
        let keep = matches!(reason, Some(reason) if reason.keeps());
        let Entry { snapshot, taken, is_complete, .. } = *entry;
        Self { snapshot, taken, complete: is_complete, keep, reason, goes_tomorrow: keep && goes_tomorrow }
    }
}

impl SourcePlan {
    fn new(subject: &Subject) -> Self {
        let Subject { state, history, .. } = subject;
        let trashed = |entry: &Entry| {
            let batch = state.deletions.trash.iter().find(|batch| batch.sequences.contains(entry.sequence))?;
            let (remaining_ms, remaining_backups) = batch.remaining(state.expiry);
            Some(Trashed { snapshot: entry.snapshot, taken: entry.taken, remaining_ms, remaining_backups })
        };
        Self {
            source: subject.label(),
            source_id: state.source,
            keep: state.policy.as_ref().map(keep),
            activates: false,
            paused: state.pause.map(|pause| pause.to_string()),
            accepts: None,
            snapshots: Vec::new(),
            trash: history.iter().filter_map(trashed).collect(),
        }
    }
}

impl ForgetPlan {
    /// Plans for a source, a snapshot, or all sources. With `resumes`, a pause of their deletions ends first, and "all"
    /// means the paused ones.
    pub fn new(client: &Client, target: Option<&str>, resumes: bool) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let targets = match target {
            Some(target) => vec![coordinator.target(target)?],
            None => coordinator.subjects(None)?.into_iter().map(|subject| (subject, None)).collect(),
        };
        drop(coordinator);
        let mut plan =
            Self { sources: Vec::new(), trash_ms: 0, done: false, changes: Vec::new(), accepted: Vec::new() };
        for (mut subject, selected) in targets {
            if resumes && target.is_none() && subject.state.pause.is_none() {
                continue;
            }
            let mut changes = correct_times(client, &mut subject)?;
            let accepted = resumes.then(|| accept_cause(&mut subject)).flatten();
            plan.accepted.extend(accepted.map(|it| (subject.state.source, it.sequence)));
            let is_resumed = resumes && subject.state.pause.take().is_some();
            changes.extend(is_resumed.then_some(Change::Resume));
            let planned = match selected {
                Some(entry) => one(&subject, entry.sequence, &mut changes)?,
                // Resuming is no consent to a retention that was never applied.
                None if is_resumed && !subject.state.is_active => SourcePlan::new(&subject),
                None => by_rules(&subject, &mut changes),
            };
            plan.trash_ms = subject.state.expiry.trash_ms;
            plan.sources.push(SourcePlan { accepts: accepted.map(|it| it.snapshot), ..planned });
            plan.changes.extend(changes.into_iter().map(|change| (subject.state.source, change)));
        }
        Ok(plan)
    }

    /// Plans to forget the snapshots that have no intact copy, of one source or of all. Their copies are checked again
    /// first, because files may have come back.
    pub fn damaged(client: &Client, source: Option<&str>) -> Result<Self, Failure> {
        let sources = Coordinator::look(client)?.sources()?;
        for row in sources.values().filter(|row| source.is_none_or(|name| is_named(row, name))) {
            if row.damage.as_ref().is_some_and(|it| it.unrestorable > 0) {
                crate::installation::damage::check(client, id_of(row)?);
            }
        }
        let mut coordinator = Coordinator::look(client)?;
        let mut plan =
            Self { sources: Vec::new(), trash_ms: 0, done: false, changes: Vec::new(), accepted: Vec::new() };
        for subject in coordinator.subjects(source)? {
            let (id, mut planned) = (subject.state.source, SourcePlan::new(&subject));
            let rows = coordinator.snapshots(&id.to_string())?;
            let damaged: Vec<u64> =
                rows.iter().rev().filter(|it| is_damaged(it) || it.is_lost).map(|it| it.sequence).collect();
            for sequence in &damaged {
                planned.snapshots.extend(one(&subject, *sequence, &mut Vec::new())?.snapshots);
            }
            plan.trash_ms = subject.state.expiry.trash_ms;
            plan.sources.extend((!damaged.is_empty()).then_some(planned));
            plan.changes.extend(Change::forgetting(&damaged, None).map(|change| (id, change)));
        }
        Ok(plan)
    }

    /// Plans to forget these snapshots of one source.
    pub(crate) fn of_sequences(subject: &Subject, sequences: &[u64]) -> Result<Self, Failure> {
        sequences.iter().try_for_each(|sequence| one(subject, *sequence, &mut Vec::new()).map(drop))?;
        let changes = Change::forgetting(sequences, None).map(|change| (subject.state.source, change)).collect();
        Ok(Self {
            sources: Vec::new(),
            trash_ms: subject.state.expiry.trash_ms,
            done: false,
            changes,
            accepted: Vec::new(),
        })
    }

    /// The number of snapshots that it forgets.
    pub fn forgotten(&self) -> u64 {
        let count = |change: &Change| if let Change::Forget { sequences, .. } = change { sequences.count() } else { 0 };
        self.changes.iter().map(|(_, change)| count(change)).sum()
    }

    /// Whether it changes anything.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(|(_, change)| !matches!(change, Change::CorrectTimes(_)))
    }

    /// The failure for a source that is left out because its deletions are paused.
    pub fn paused(&self) -> Option<Failure> {
        let is_by_rules = |it: &&SourcePlan| it.snapshots.iter().all(|decision| decision.reason.is_some());
        let (source, why) = self.sources.iter().filter(is_by_rules).find_map(|it| Some((it, it.paused.as_ref()?)))?;
        let failure = Failure::new(Code::DeletionRefused, format!("deletion is paused for {}: {why}", source.source));
        Some(
            failure.advise(
                "Check the clock and the source's data. If both are right, run the command again with --resume.",
            ),
        )
    }

    /// Makes the changes.
    pub fn apply(&mut self, client: &Client) -> Result<(), Failure> {
        for (source, sequence) in &self.accepted {
            Coordinator::open(client)?.accept(*source, *sequence)?;
        }
        super::submit(client, &self.changes, "not all snapshots were forgotten")?;
        self.done = true;
        Ok(())
    }
}

/// Resuming confirms the mass change that caused the pause, so the plan continues as if its snapshot were accepted.
fn accept_cause(Subject { state, history, suspects, .. }: &mut Subject) -> Option<Entry> {
    let sequence = state.pause?.sequence().filter(|it| suspects.state.open().contains(*it))?;
    let before = suspects.state.kept();
    suspects.state.accept(sequence);
    let newest = Sequences::range(state.expiry.newest, state.expiry.newest);
    state.indispensable = state.indispensable.without(&before.without(&suspects.state.kept()).without(&newest));
    history.iter().find(|it| it.sequence == sequence).copied()
}

fn by_rules(subject: &Subject, changes: &mut Vec<Change>) -> SourcePlan {
    let (Subject { state, history, tags, .. }, zones) = (subject, jiff::tz::db());
    let (decided, tomorrow) = (
        state.decide_with_tags(history, tags, zones, state.expiry.now.wall),
        state.forgotten_tomorrow_with_tags(history, tags, zones),
    );
    let may_change = state.pause.is_none() && state.policy.is_some();
    let activates = may_change && !state.is_active;
    changes.extend(activates.then_some(Change::Activate { is_new: false }));
    let due = decided.iter().filter(|(_, reason)| may_change && !reason.keeps()).map(|(entry, _)| entry.sequence);
    changes.extend(Change::forgetting(&due.collect::<Vec<_>>(), Some(state.policy_version)));
    let kept = subject.suspects.state.kept();
    let decision = |(entry, reason): &(Entry, Reason)| {
        if *reason == Reason::Hold || !kept.contains(entry.sequence) {
            return Decision::new(entry, Some(*reason), tomorrow.contains(entry.sequence));
        }
        let is_suspect = subject.suspects.state.open().contains(entry.sequence);
        Decision::new(entry, Some(if is_suspect { Reason::Suspect } else { Reason::BeforeSuspect }), false)
    };
    SourcePlan { activates, snapshots: decided.iter().map(decision).collect(), ..SourcePlan::new(subject) }
}

fn one(subject: &Subject, sequence: u64, changes: &mut Vec<Change>) -> Result<SourcePlan, Failure> {
    let (state, mut plan) = (&subject.state, SourcePlan::new(subject));
    for entry in subject.history.iter().filter(|entry| entry.sequence == sequence) {
        let refused = |code, why: &str| Failure::new(code, format!("snapshot {} {why}", text::short(entry.snapshot)));
        if state.deletions.tombstones().forgotten.contains(sequence) {
            return Err(refused(Code::Forgotten, "is forgotten already"));
        }
        if let Some(hold) = state.holds.iter().find(|hold| state.held(hold.scope, &subject.history).contains(sequence))
        {
            let how = if hold.scope.covers(sequence, entry.taken) { "is" } else { "is needed to recover the period" };
            let why = format!("{how} under hold {:08x}: {}", hold.id, hold.reason.as_str());
            let next = format!("If the hold no longer applies: strongroom hold release {:08x} --reason TEXT", hold.id);
            return Err(refused(Code::DeletionRefused, &why).advise(next));
        }
        let is_cause = |it: &&Entry| it.sequence >= sequence && subject.suspects.state.open().contains(it.sequence);
        if let Some(cause) =
            subject.history.iter().find(is_cause).filter(|_| subject.suspects.state.kept().contains(sequence))
        {
            let id = text::short(cause.snapshot);
            let why = format!("is needed to revert the suspect change in {id}");
            let next = format!("Revert that change and take a backup. If it was intended: strongroom accept {id}");
            return Err(refused(Code::DeletionRefused, &why).advise(next));
        }
        if state.indispensable.contains(sequence) {
            let why = format!("is the newest, or the newest protected one, of {}", subject.name);
            let next = format!("Take a newer one first: strongroom backup {} --full", subject.name);
            return Err(refused(Code::DeletionRefused, &why).advise(next));
        }
        plan.snapshots.push(Decision::new(entry, None, false));
    }
    changes.push(Change::Forget { sequences: Sequences::range(sequence, sequence), policy_version: None });
    Ok(plan)
}

/// Takes the times of a source's snapshots from their manifests, before its retention is first applied. A rebuilt
/// coordinator knows only when it was rebuilt.
fn correct_times(client: &Client, subject: &mut Subject) -> Result<Vec<Change>, Failure> {
    if subject.state.is_active {
        return Ok(Vec::new());
    }
    let Some(manifests) = client.installation().host.manifests(client)? else { return Ok(Vec::new()) };
    let mut times = Vec::new();
    for head in manifests.heads().of_source(subject.state.source).map(VerifiedManifest::head) {
        let at = subject.history.binary_search_by_key(&head.sequence, |entry| entry.sequence);
        let entry = at.ok().and_then(|at| subject.history.get_mut(at));
        if let Some(entry) = entry.filter(|entry| elapsed_ms(head.started, entry.taken) > HOUR_MS) {
            entry.taken = head.started;
            times.push((head.sequence, head.started));
        }
    }
    Ok(times.chunks(BATCH_MAX).map(|times| Change::CorrectTimes(times.to_vec())).collect())
}

/// Ends the pause of deletions that a takeover causes, as any recovery does. A pause with another cause stays.
#[doc(hidden)]
pub fn resume_after_takeover(client: &Client) -> Result<(), Failure> {
    let subjects = Coordinator::look(client)?.subjects(None)?;
    let paused = subjects.iter().filter(|it| it.state.pause == Some(strongroom_retention::guard::Pause::Recovered));
    let changes: Vec<_> = paused.map(|it| (it.state.source, Change::Resume)).collect();
    super::submit(client, &changes, "deletion stays paused; `strongroom forget --resume` resumes it")
}
