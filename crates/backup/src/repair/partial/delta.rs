//! A delta restore: makes a whole database equal to a snapshot, by writing only the records that differ.
//!
//! ```text
//!  target's rows ─► sorted keys and digests ─► leaf ids ─► leaves that differ ─┬─► wanted ─┬─► triples by key
//!                                                                              └─► live ───┘
//! ```
//!
//! The comparison that decides runs while the tables are locked against other writers, and every written record is read
//! back. So one pass over the target both plans the restore and verifies it. Only if triggers fire, which may write
//! anywhere, is everything compared again before the commit.

mod budget;
mod leaves;
mod scan;
mod tracking;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::Difference;
use strongroom_connector::delta::{DeltaTarget, Outline};
use strongroom_connector::live::{Intent, LiveClass, LiveReference, LiveTarget};
use strongroom_connector::row::{Row, Value};
use strongroom_connector::source::{CaptureOptions, Finding};
use strongroom_core::profile::{Profile, RebuildStep};
use strongroom_core::record::{ClassSchema, KeyPlan, KeySpec};

use self::budget::Budget;
use self::leaves::{Mismatch, Surplus, compare_class, spill_failure};
use self::scan::{Scan, StoredClass};
pub use self::tracking::{TargetState, Tracker};
use super::error::PartialError;
use super::keyless::{content, copy_key, label, lacks_key};
use super::plan::{Base, OnConflict, Origin, Plan, PlannedClass, Policy, Triple};
use super::request::{Gathered, Known, RestoreContext, RestoreRequest};
use super::session::{CachedSession, LOOKUPS_AT_ONCE, RECORDS_MAX, ROW_BYTES_MAX};
use crate::snapshot::caveats;
use crate::snapshot::profile::{OmittedColumns, rebuild_steps_of};
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView, compare};

/// Starts each refusal that a full restore would not meet.
const NEEDS_FULL: &str = "a full restore is needed";

/// Definitions that a refusal names.
const DIFFERENCES_SHOWN_MAX: usize = 5;

/// The number under which a plan counts the records of all classes that are equal, and therefore not in the plan.
const EQUAL_CLASSES: usize = usize::MAX;

/// The snapshot wins everywhere. A reference that the engine does not check may be broken, because it is so in the snapshot.
const POLICY: Policy =
    Policy { changed: OnConflict::Overwrite, blocked: OnConflict::Stop, remake: false, overwrite_needed: true };

/// Why a delta restore must be replaced by a full one, if a plan says so.
pub fn why_full_restore(plan: &Plan) -> Option<&str> {
    plan.refusals.iter().map(String::as_str).find(|refusal| refusal.starts_with(NEEDS_FULL))
}

fn needs_full(reason: impl std::fmt::Display) -> String {
    format!("{NEEDS_FULL}: {reason}")
}

/// The inputs of a delta restore.
pub struct DeltaJob<'a, S> {
    /// The snapshot.
    pub view: &'a SnapshotView<'a, S>,
    /// The same without its records.
    pub outline: &'a Outline,
    /// The database.
    pub target: &'a dyn DeltaTarget,
    /// The snapshot's profile. Its undo needs the secret columns.
    pub profile: Option<&'a Profile>,
    /// What the plan must say about the snapshot.
    pub findings: Vec<Finding>,
    /// Connections that read in parallel.
    pub readers: usize,
    /// Where the target's keys are sorted.
    pub spool: &'a Arc<SpillArea>,
    /// Counts the rows that are read.
    pub progress: &'a Progress,
    /// For a target that gets one delta restore after another.
    pub tracker: Option<&'a Tracker<'a, S>>,
}

/// The rows in which one class differs: those that only the snapshot has, and those that only the target has.
struct ClassDelta<'a> {
    class: &'a StoredClass,
    records: u64,
    wanted: Vec<Row>,
    live: Vec<Row>,
}

/// The records in which a database differs from a snapshot.
pub struct FromDelta<'a, S> {
    job: DeltaJob<'a, S>,
    classes: Vec<StoredClass>,
    /// The classes that the login can lock.
    writable: Vec<String>,
    context: RestoreContext,
}

impl<'a, S: ObjectStore> FromDelta<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// `live` is the database of the job.
    pub fn new(job: DeltaJob<'a, S>, live: &dyn LiveTarget) -> Result<Self, PartialError> {
        let mut session = live.connect()?;
        session.begin(Intent::Look, &[])?;
        let schemas = job.outline.classes.iter().filter(|it| session.refusal(it).is_none());
        let names: Vec<_> = schemas.map(|it| (it.name.as_str(), Some(it))).collect();
        let described = session.describe(&names)?.into_iter().flatten();
        let writable = described.filter(|it| it.unwritable.is_none()).map(|it| it.schema.name).collect();
        session.roll_back()?;
        let omitted = OmittedColumns::of(job.view.body());
        let stored = |schema: &ClassSchema| StoredClass { omitted: omitted.ids(schema), schema: schema.clone() };
        let classes = job.view.classes().map(|class| stored(class.schema())).collect();
        let rules = job.profile.iter().flat_map(|profile| &profile.classes);
        let secrets = rules.filter_map(|(name, it)| Some((name.clone(), it.secret.clone()?))).collect();
        let why = "the delta restore has refreshed it, and an undo does not";
        let refresh = |step| RebuildStep { classes: vec!["*".to_owned()], step, why: why.to_owned() };
        let mut rebuild_steps = rebuild_steps_of(job.view)?;
        rebuild_steps.extend(job.target.refreshes(job.outline)?.into_iter().map(refresh));
        let context = RestoreContext { rebuild_steps, secrets, ..RestoreContext::default() };
        Ok(Self { job, classes, writable, context })
    }

    /// Whether the records of an earlier snapshot are the rows that a target with its contents returns.
    fn is_comparable(&self, base: &SnapshotView<'_, S>) -> bool {
        let (view, omitted) = (self.job.view, OmittedColumns::of(base.body()));
        base.classes().count() == self.classes.len()
            && base.classes().zip(view.classes()).zip(&self.classes).all(|((old, new), class)| {
                let is_whole = class.omitted.is_empty() && omitted.ids(old.schema()).is_empty();
                old.schema() == new.schema() && (is_whole || old.entry().root == new.entry().root)
            })
    }

    /// The same as [`Self::compare_rows`], for a target that equals an earlier snapshot.
    fn compare_snapshots(&self, base: &SnapshotView<'_, S>) -> Result<Option<Vec<ClassDelta<'_>>>, PartialError> {
        let (view, budget, mut count, mut deltas) = (self.job.view, Budget::default(), 0, Vec::new());
        for ((old, new), class) in base.classes().zip(view.classes()).zip(&self.classes) {
            let (mut live, mut wanted) = (Vec::new(), Vec::new());
            let mut keep = |_: &str, _, before: Option<&[u8]>, after: Option<&[u8]>| {
                count += 1;
                for (side, record, rows) in [(&old, before, &mut live), (&new, after, &mut wanted)] {
                    let row = record.filter(|_| count <= RECORDS_MAX && !budget.is_exceeded()).map(|it| side.row(it));
                    rows.extend(row.filter(|row| budget.admit(row.as_ref().map_or(0, |it| it.as_bytes().len()))));
                }
            };
            compare(base, view, Some(new.name()), &Progress::default(), Some(&mut keep))?;
            if !wanted.is_empty() || !live.is_empty() {
                let (wanted, live) =
                    (wanted.into_iter().collect::<Result<_, _>>()?, live.into_iter().collect::<Result<_, _>>()?);
                deltas.push(ClassDelta { class, records: new.entry().records, wanted, live });
            }
        }
        Ok((count <= RECORDS_MAX && !budget.is_exceeded()).then_some(deltas))
    }

    /// Compares all rows again in the transaction, because triggers may have written anywhere.
    fn check_side_effects(&self, session: &mut CachedSession<'_>) -> Result<(), PartialError> {
        let DeltaJob { view, spool, .. } = self.job;
        for (class, stored) in self.classes.iter().zip(view.classes()) {
            let schema = &class.schema;
            if session.session.refusal(schema).is_some() {
                continue;
            }
            let altered = || PartialError::NotAsWritten { record: schema.name.clone() };
            let mut live = (*session.class(&schema.name, Some(schema))?.ok_or_else(altered)?).clone();
            live.schema.key = KeySpec::Keyless;
            let (sorted, budget) = (class.sort(view.ids(), spool, |it| session.scan(&live, it))?, Budget::default());
            let found = compare_class(&stored, sorted.merge(spool).map_err(spill_failure)?, &budget)?;
            if budget.is_exceeded() || !found.wanted.is_empty() || !found.surplus.is_empty() {
                return Err(altered());
            }
        }
        Ok(())
    }

    /// The classes that differ; `None` if that is more than one transaction may write.
    fn compare_rows(&self, session: &mut CachedSession<'_>) -> Result<Option<Vec<ClassDelta<'_>>>, PartialError> {
        let DeltaJob { view, outline, target, readers, spool, progress, .. } = self.job;
        let earlier = outline.classes.iter().map(|it| (it.name.clone(), it.clone())).collect();
        let options = CaptureOptions { earlier, readers, records_only: false, is_comparison: true };
        let (budget, found, classes) = (&Budget::default(), target.as_source(outline)?.open(&options)?, &self.classes);
        let scan = Scan { view: found.as_ref(), classes, ids: view.ids(), spool, readers, budget, progress };
        let stored: Vec<_> = view.classes().collect();
        let mut differing: Vec<_> = classes.iter().zip(&stored).zip(scan.compare(&stored)?).enumerate().collect();
        differing.retain(|(_, (_, it))| !(budget.is_exceeded() || it.wanted.is_empty() && it.surplus.is_empty()));
        let names = differing.iter().map(|(_, ((it, _), _))| (it.schema.name.as_str(), Some(&it.schema)));
        session.describe(&names.collect::<Vec<_>>())?;
        let mut deltas = Vec::new();
        for (at, ((class, stored), Mismatch { wanted, surplus })) in differing {
            let live = match look_up(session, &class.schema, &surplus, budget)? {
                Some(rows) => rows,
                None => scan.rows(at, &surplus)?,
            };
            deltas.push(ClassDelta { class, records: stored.entry().records, wanted, live });
        }
        found.close()?;
        Ok((!budget.is_exceeded()).then_some(deltas))
    }

    /// What the snapshot lacks, and the target therefore keeps.
    fn left_alone(&self) -> Vec<Finding> {
        let (body, mut findings) = (self.job.view.body(), Vec::new());
        for class in body.classes.iter().filter(|class| !class.captured) {
            let message = "the snapshot does not have its records, so the target keeps its own";
            let is_unreadable = caveats::unreadable(body).any(|name| name == class.name);
            let name = &class.name;
            findings.push(if is_unreadable {
                Finding::incomplete(name, message)
            } else {
                Caveat::LeftAlone.note(name, message)
            });
        }
        for (class, column) in OmittedColumns::of(body).columns() {
            let message = "the profile omits it, so the target's records keep their values";
            findings.push(Caveat::LeftAlone.note(format!("{class}.{column}"), message));
        }
        findings
    }
}

/// Whether the target's rows of a class can be compared with the snapshot's, and written as they are.
fn has_same_columns(snapshot: &ClassSchema, live: &LiveClass) -> bool {
    let columns = |schema: &ClassSchema| -> BTreeMap<_, _> {
        schema.columns.iter().map(|it| (it.id, (it.name.clone(), it.codec))).collect()
    };
    columns(snapshot) == columns(&live.schema)
}

/// Reads rows by their keys. Returns `None` if that does not find all of them.
fn look_up(
    session: &mut CachedSession<'_>,
    schema: &ClassSchema,
    surplus: &[Surplus],
    budget: &Budget,
) -> Result<Option<Vec<Row>>, PartialError> {
    let is_usable =
        |it: &LiveClass| it.unwritable.is_none() && it.schema.key == schema.key && has_same_columns(schema, it);
    let live = session.class(&schema.name, Some(schema))?.filter(|it| is_usable(it));
    let (live, plan) = (live.filter(|_| session.session.refusal(schema).is_none()), KeyPlan::new(schema));
    let mut rows = Vec::new();
    for chunk in surplus.chunks(LOOKUPS_AT_ONCE).take_while(|_| !budget.is_exceeded()) {
        let values = |row: &Surplus| {
            let cells = plan.as_ref()?.decode(row.key.as_ref()?)?;
            Some(cells.into_iter().map(|(kind, bytes)| Value { kind, bytes }).collect())
        };
        let Some((live, keys)) = live.as_ref().zip(chunk.iter().map(values).collect::<Option<Vec<_>>>()) else {
            return Ok(None);
        };
        let mut found = session.by_keys(live, &keys)?;
        let Some(found) = chunk.iter().map(|it| found.remove(&**it.key.as_ref()?)).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        rows.extend(found.into_iter().filter(|row| budget.admit(row.as_bytes().len())));
    }
    Ok(Some(rows))
}

/// Adds the records of a class that differs, or the reason why they can't be written.
fn add_class(
    session: &mut CachedSession<'_>,
    gathered: &mut Gathered,
    delta: ClassDelta<'_>,
) -> Result<(), PartialError> {
    let (schema, name) = (&delta.class.schema, &delta.class.schema.name);
    let live = session.class(name, Some(schema))?.filter(|live| has_same_columns(schema, live));
    let undeletable = session.session.undeletable(name).filter(|_| !delta.live.is_empty()).map(str::to_owned);
    let obstacle = session.session.refusal(schema).or(undeletable);
    let (Some(live), None) = (live, &obstacle) else {
        let reason = obstacle.unwrap_or_else(|| "its table has other columns".to_owned());
        gathered.refusals.push(needs_full(format!("{name} differs, and {reason}")));
        return Ok(());
    };
    gathered.refusals.extend(live.unwritable.iter().map(|reason| format!("{name}: {reason}")));
    let mut live = (*live).clone();
    live.schema.key = match (&schema.key, live.uniques.first()) {
        // A unique key that allows NULL identifies the records that have none in it.
        (KeySpec::Keyless, Some(unique)) => KeySpec::Columns(unique.columns.clone()),
        (key, _) => key.clone(),
    };
    let common = schema.columns.iter().map(|it| it.id).filter(|id| !delta.class.omitted.contains(id)).collect();
    let (class, number) = (PlannedClass { live, common, is_whole: true }, gathered.classes.len());
    gathered.unchanged.insert(number, delta.records.saturating_sub(delta.wanted.len() as u64));
    gathered.triples.extend(triples(&class, number, delta)?);
    gathered.classes.push(class);
    Ok(())
}

/// Pairs the rows of both sides by their keys. The result does not depend on the order in which they were read.
fn triples(class: &PlannedClass, number: usize, delta: ClassDelta<'_>) -> Result<Vec<Triple>, PartialError> {
    let (schema, plan) = (&class.live.schema, KeyPlan::new(&class.live.schema));
    let mut by_key: BTreeMap<Vec<u8>, Triple> = BTreeMap::new();
    let mut copies: HashMap<Vec<u8>, usize> = HashMap::new();
    for (mut rows, is_wanted) in [(delta.wanted, true), (delta.live, false)] {
        rows.sort_unstable_by(|one, other| one.as_bytes().cmp(other.as_bytes()));
        for row in rows {
            let key = if let Some(plan) = plan.as_ref().filter(|_| !lacks_key(schema, &row)) {
                row.key(plan)?
            } else {
                let values = content(&row, &class.common);
                copy_key(&values, *copies.entry(values.clone()).and_modify(|count| *count += 1).or_default())
            };
            let triple = by_key.entry(key.clone()).or_insert_with(|| {
                let (key_text, origin, base) = (label(schema, &row), Origin::Asked, Base::Known(None));
                Triple { class: number, key, key_text, origin, wanted: None, base, live: None }
            });
            if is_wanted {
                triple.wanted = Some(row);
            } else {
                (triple.base, triple.live) = (Base::Known(Some(row.clone())), Some(row));
            }
        }
    }
    Ok(by_key.into_values().collect())
}

fn definitions_refusal(differences: &[Difference]) -> String {
    let mut named: Vec<String> = differences.iter().take(DIFFERENCES_SHOWN_MAX).map(Difference::summary).collect();
    named.extend(differences.len().checked_sub(DIFFERENCES_SHOWN_MAX + 1).map(|more| format!("and {} more", more + 1)));
    needs_full(format!("the target has other definitions: {}", named.join("; ")))
}

/// Once everything is written, the target is the snapshot, so the snapshot has no parent that the plan lacks.
impl<S> Known for FromDelta<'_, S> {
    fn schema(&self, class: &str) -> Option<&ClassSchema> {
        self.job.outline.classes.iter().find(|schema| schema.name == class)
    }

    fn find(
        &self,
        _: &ClassSchema,
        _: &LiveReference,
        values: &[Vec<Value>],
    ) -> Result<Vec<Option<Row>>, PartialError> {
        Ok(vec![None; values.len()])
    }
}

impl<S: ObjectStore> RestoreRequest for FromDelta<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn whole(&self) -> Vec<&str> {
        self.writable.iter().map(String::as_str).collect()
    }

    fn policy(&self) -> Policy {
        POLICY
    }

    fn context(&self) -> RestoreContext {
        self.context.clone()
    }

    fn gather(&self, session: &mut CachedSession<'_>) -> Result<Gathered, PartialError> {
        let refused = |refusal: String| Ok(Gathered { refusals: vec![refusal], ..Gathered::default() });
        let too_many = || needs_full(format!("more than {RECORDS_MAX} records or {} MiB differ", ROW_BYTES_MAX >> 20));
        let definitions = self.job.target.compare(self.job.outline)?;
        if !definitions.differences.is_empty() {
            return refused(definitions_refusal(&definitions.differences));
        }
        let base = self.job.tracker.map(|it| it.read(session, &self.job, &self.writable)).transpose()?.flatten();
        let base = base.filter(|base| self.is_comparable(base));
        let Some(deltas) = base.map_or_else(|| self.compare_rows(session), |base| self.compare_snapshots(base))? else {
            return refused(too_many());
        };
        let findings = [self.job.findings.clone(), definitions.notes, self.left_alone()].concat();
        let mut gathered = Gathered { findings, ..Gathered::default() };
        let stored = self.job.view.classes().map(|class| class.entry().records).fold(0, u64::saturating_add);
        let equal = stored.saturating_sub(deltas.iter().map(|it| it.wanted.len() as u64).sum());
        let in_equal_classes = stored.saturating_sub(deltas.iter().map(|it| it.records).fold(0, u64::saturating_add));
        let names: Vec<_> = deltas.iter().map(|it| (it.class.schema.name.as_str(), Some(&it.class.schema))).collect();
        session.describe(&names)?;
        deltas.into_iter().try_for_each(|delta| add_class(session, &mut gathered, delta))?;
        let differing = gathered.triples.len() as u64;
        if differing > RECORDS_MAX as u64 {
            return refused(too_many());
        }
        if differing > equal {
            return refused(needs_full(format!("most records differ ({differing} of {})", differing + equal)));
        }
        gathered.unchanged.extend(gathered.refusals.is_empty().then_some((EQUAL_CLASSES, in_equal_classes)));
        Ok(gathered)
    }

    fn conclude(&self, plan: &mut Plan) {
        let blocked = plan.records.iter().find_map(|it| Some((it, it.conflicts.iter().find(|it| it.is_blocking())?)));
        let reason = blocked.map(|(it, conflict)| format!("{}: {}", plan.name_of(&it.triple), conflict.sentence()));
        plan.refusals.extend(reason.map(needs_full));
    }

    fn before_commit(
        &self,
        session: &mut CachedSession<'_>,
        plan: &Plan,
        have_triggers_fired: bool,
    ) -> Result<(), PartialError> {
        if have_triggers_fired {
            self.check_side_effects(session)?;
        }
        let is_written = |name: &str| have_triggers_fired || plan.classes.iter().any(|it| it.live.schema.name == name);
        self.job.tracker.map_or(Ok(()), |tracker| tracker.reread(session, &is_written))
    }
}
