//! Checks the declared and undeclared references of a snapshot or a live source.
//!
//! The check changes nothing. Violations are results, not errors, because real systems have old ones. A baseline, the
//! same check of another state, shows which are new.
//!
//! ```text
//!  schemas, rules, registry ──► ReferenceGraph
//!                                  │
//!  records ── first pass ──► marks (sorted, spilled) ──► suspects ──┐
//!     │           └─ single-record violations ──► counters ◄────────┤
//!     └────────── second pass, classes with suspects only ◄─────────┘
//! ```
//!
//! Memory is bounded for any number of records and violations: marks spill to disk, and suspects are examined in
//! rounds.

mod rule;
mod report;
mod marks;
mod rows;
mod snapshot;
mod live;
mod display;
mod gather;
mod confirm;
mod context;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use confirm::{Confirm, Suspects, Twins, count_twins};
pub use context::ProductRules;
use display::Shown;
use gather::Gather;
use live::SourceRows;
use marks::{Groups, MarkLimits, Marks};
pub use report::{Baseline, Broken, Example, Naming, Report};
use report::{Counters, Counting, Place};
pub use rows::IntegrityError;
use rows::{Purpose, Row, Rows, Worker};
pub use rule::Rule;
pub use snapshot::Read;
use snapshot::SnapshotRows;
use strongroom_connector::Registry;
use strongroom_connector::caveat::PARTLY_CAPTURED;
use strongroom_connector::sequence::Sequence;
use strongroom_connector::source::ConsistentView;
use strongroom_core::digest::IdFunctions;
use strongroom_core::graph::rules::ReferenceRules;
use strongroom_core::graph::{GraphBuilder, ReferenceGraph, TupleKey};

use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// Suspects that are looked into in one round.
const SUSPECTS_AT_ONCE: usize = 1 << 18;

/// What a check is asked for.
pub struct CheckJob<'a> {
    /// The connectors, one of which can read the source's sequences.
    pub connectors: &'a Registry,
    /// What is known of references beside those that the source declares.
    pub rules: &'a ReferenceRules,
    /// What people call records, by class.
    pub naming: &'a BTreeMap<String, Naming>,
    /// What to compare with; it must come from a check with the same key.
    pub baseline: Option<&'a Baseline>,
    /// A random key, for this check and those that it is compared with.
    pub key: TupleKey,
    /// Examples of each kind of violation.
    pub examples_max: usize,
    /// Where spills go.
    pub spool: &'a Arc<SpillArea>,
    /// Counters to keep.
    pub progress: &'a Progress,
}

/// Checks the references of a snapshot.
pub fn check_snapshot<S: ObjectStore>(view: &SnapshotView<'_, S>, job: &CheckJob<'_>) -> Result<Report, IntegrityError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    check(&SnapshotRows::new(view, job.progress), job)
}

/// The same, reading all of the snapshot's records on the way, references or not, and the large values that they refer
/// to. What was read has the ids under which it is known.
pub fn read_snapshot<S: ObjectStore>(
    view: &SnapshotView<'_, S>,
    job: &CheckJob<'_>,
) -> Result<(Report, Read), IntegrityError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let rows = SnapshotRows::whole(view, job.progress);
    let report = check(&rows, job)?;
    Ok((report, rows.read()))
}

/// Checks the references of a live source through a cut of it, reading in so many lanes.
pub fn check_cut(
    cut: &dyn ConsistentView,
    ids: &IdFunctions,
    lanes: usize,
    job: &CheckJob<'_>,
) -> Result<Report, IntegrityError> {
    Ok(check(&SourceRows::new(cut, ids, lanes, job.progress), job)?.with_owners(cut.profile().map(|it| it.profile())))
}

/// The reference graph of a snapshot's classes.
pub fn snapshot_graph<S: ObjectStore>(
    view: &SnapshotView<'_, S>,
    rules: &ReferenceRules,
) -> Result<ReferenceGraph, IntegrityError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    plan(&SnapshotRows::new(view, &Progress::default()), rules, &[], |_| true)
}

fn check(rows: &impl Rows, job: &CheckJob<'_>) -> Result<Report, IntegrityError> {
    let connector = job.connectors.for_engine(rows.engine());
    let sequences =
        connector.map_or(Ok(Vec::new()), |connector| Ok::<_, IntegrityError>(connector.sequences(&rows.blobs()?)?))?;
    let graph = plan(rows, job.rules, &sequences, |name| !name.ends_with(PARTLY_CAPTURED))?;
    let counting = Counting { key: job.key, baseline: job.baseline, examples_max: job.examples_max };
    let shown = Shown { naming: job.naming };
    let mut found = Found::default();
    let groups = gather(rows, &graph, &shown, counting, job, &mut found)?;
    confirm(rows, &graph, &shown, counting, groups, &mut found.tally)?;
    compare_sequences(&graph, &sequences, &counting, &mut found)?;
    let (broken, baseline) = found.tally.finish(&graph, &counting);
    let unjudged = graph.unjudged().to_vec();
    let idle_rules = graph.idle_rules().to_vec();
    Ok(Report {
        records: found.records,
        references: found.references,
        broken,
        unjudged,
        idle_rules,
        baseline,
        ..Report::default()
    })
}

/// What the first pass counted.
#[derive(Default)]
struct Found {
    tally: Counters,
    records: u64,
    references: u64,
    /// The greatest values of tracked columns, by class and position among these.
    greatest: BTreeMap<(usize, usize), i64>,
}

/// Keeps the records of classes that the graph is made from.
struct Kept(usize, Vec<Vec<u8>>);

impl Worker for Kept {
    fn row(&mut self, row: Row<'_, '_>) -> Result<(), IntegrityError> {
        self.1.push(row.record.to_vec());
        Ok(())
    }
}

/// `is_followed` selects declared references by their names.
fn plan(
    rows: &impl Rows,
    rules: &ReferenceRules,
    sequences: &[Sequence],
    is_followed: fn(&str) -> bool,
) -> Result<ReferenceGraph, IntegrityError> {
    let mut schemas = rows.schemas();
    for schema in &mut schemas {
        schema.references.retain(|reference| is_followed(&reference.name));
    }
    let mut builder = GraphBuilder::new(&schemas, rules)?;
    builder.elsewhere(rows.elsewhere());
    for sequence in sequences {
        builder.track(&sequence.class, &sequence.column);
    }
    let wanted = builder.wants();
    let places: Vec<usize> =
        wanted.iter().filter_map(|name| schemas.iter().position(|schema| schema.name == *name)).collect();
    let mut kept = Vec::new();
    rows.pass(&places, Purpose::Look, &|class| Kept(class, Vec::new()), &mut |records| kept.push(records))?;
    for Kept(class, records) in kept {
        let Some(schema) = schemas.get(class) else { continue };
        for record in records {
            builder.take(&schema.name, &record)?;
        }
    }
    Ok(builder.build()?)
}

fn gather(
    rows: &impl Rows,
    graph: &ReferenceGraph,
    shown: &Shown<'_>,
    counting: Counting<'_>,
    job: &CheckJob<'_>,
    found: &mut Found,
) -> Result<Groups, IntegrityError> {
    let marks = Marks::new(Arc::clone(job.spool), MarkLimits::USUAL);
    let matters = |class: &usize| rows.reads_all() || graph.plans().get(*class).is_some_and(|plan| !plan.is_idle());
    let classes: Vec<usize> = (0..graph.plans().len()).filter(matters).collect();
    let plans = graph.plans();
    rows.pass(
        &classes,
        Purpose::Gather,
        &|class| plans.get(class).map(|plan| Gather::new(graph, class, plan, shown, counting, &marks)),
        &mut |gathered| {
            let Some(gathered) = gathered else { return };
            found.records += gathered.records;
            found.references += gathered.references;
            for (at, value) in gathered.greatest.iter().enumerate() {
                let Some(value) = *value else { continue };
                let known = found.greatest.entry((gathered.class, at)).or_insert(value);
                *known = value.max(*known);
            }
            found.tally.merge(gathered.tally, counting.examples_max);
        },
    )?;
    Ok(marks.groups()?)
}

fn confirm(
    rows: &impl Rows,
    graph: &ReferenceGraph,
    shown: &Shown<'_>,
    counting: Counting<'_>,
    mut groups: Groups,
    tally: &mut Counters,
) -> Result<(), IntegrityError> {
    loop {
        let mut suspects = Suspects::default();
        let mut classes = BTreeSet::new();
        while suspects.digests.len() < SUSPECTS_AT_ONCE
            && let Some(suspect) = groups.next_suspect()?
        {
            suspects.digests.push((suspect.digest, suspect.suspicion));
            classes.extend(suspect.classes);
        }
        if suspects.digests.is_empty() {
            return Ok(());
        }
        let classes: Vec<usize> = classes.into_iter().collect();
        let (plans, mut twins) = (graph.plans(), Twins::new());
        rows.pass(
            &classes,
            Purpose::Look,
            &|class| plans.get(class).map(|plan| Confirm::new(graph, class, plan, shown, counting, &suspects)),
            &mut |confirmed| {
                let Some(confirmed) = confirmed else { return };
                tally.merge(confirmed.tally, counting.examples_max);
                for (edge, twin) in confirmed.twins {
                    twins.entry(edge).or_default().merge(twin);
                }
            },
        )?;
        count_twins(graph, twins, &counting, tally)?;
    }
}

/// A class without a plan has no worker.
impl<W: Worker> Worker for Option<W> {
    fn row(&mut self, row: Row<'_, '_>) -> Result<(), IntegrityError> {
        self.as_mut().map_or(Ok(()), |worker| worker.row(row))
    }

    fn finish(&mut self) -> Result<(), IntegrityError> {
        self.as_mut().map_or(Ok(()), Worker::finish)
    }
}

fn compare_sequences(
    graph: &ReferenceGraph,
    sequences: &[Sequence],
    counting: &Counting<'_>,
    found: &mut Found,
) -> Result<(), IntegrityError> {
    for sequence in sequences {
        let Some((class, at)) = graph.tracked(&sequence.class, &sequence.column) else { continue };
        let Some(greatest) = found.greatest.get(&(class, at)).copied() else { continue };
        if sequence.is_behind(greatest) {
            let reference = sequence.column.clone();
            let place = Place { rule: Rule::Sequence, class, reference, target: None };
            let leads_to = Some(sequence.conflict(greatest));
            let example = Example { key: None, name: None, leads_to, new: None };
            found.tally.add(counting, &sequence.class, place, &[], || Ok(example))?;
        }
    }
    Ok(())
}
