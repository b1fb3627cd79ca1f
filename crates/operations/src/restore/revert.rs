//! Takes back one transaction or the changes between two snapshots or points, or makes them again, in a database that
//! has been edited since.

mod compat;
mod write;

use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::repair::changeset::ChangeFilter;
use strongroom_backup::repair::events::{Choice, Events};
use strongroom_backup::repair::partial::{Action, Conflict, Plan};
use strongroom_backup::snapshot::key_changes::KeyChanges;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::time::WallTime;
use strongroom_journal::TransactionId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::selector::split_point;

use self::write::{Selected, Writer};
use super::Destination;
use super::adaptation::AdaptationRequest;
use super::diagnosis::Diagnosis;
use super::series::SeriesObserver;
use super::session::{Approve, ConflictRule, PartialReport, Subject};
use super::snapshot_run::SnapshotRun;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::change_filter::{FilterRequest, split_range};
use crate::read::events::{self, EventRequest};
use crate::read::incident::selection::{Selection, Span};
use crate::read::reader::journal::SourceJournal;
use crate::read::reader::{SnapshotReader, locate};
use crate::read::upload_route::UploadRoute;
#[doc(hidden)]
pub use compat::{require_complete, revert};

/// The changes to revert.
pub struct RevertRequest<'a> {
    /// `EARLIER..LATER`, or one snapshot for the changes since the one before it. With a transaction, the source.
    pub range: &'a str,
    /// The id of a transaction in the source's journal.
    pub transaction: Option<&'a str>,
    /// Which of the changes.
    pub filter: FilterRequest<'a>,
    /// Whether the changes are made again instead.
    pub reapply: bool,
    /// Values for columns, each as `CLASS.COLUMN=VALUE`.
    pub values: &'a [String],
    /// Columns that are not written, each as `CLASS.COLUMN`.
    pub ignored_columns: &'a [String],
    /// The database.
    pub to: Destination<'a>,
    /// What happens at conflicts. By default they are skipped, and the revert counts as incomplete.
    pub on_conflict: Option<ConflictRule>,
    /// Whether the caller only wants the plan.
    pub is_plan_only: bool,
}

/// The two snapshots of a revert. For a transaction, both are the snapshot over which the journal was replayed.
#[derive(Clone, Copy, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct RevertRange {
    /// The snapshot before the changes.
    pub before: SnapshotId,
    /// The snapshot with the changes.
    pub after: SnapshotId,
    /// Whether the changes are made again instead of taken back.
    pub reapply: bool,
    /// The transaction, if a single one is taken back or made again.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "transaction_text")]
    #[schemars(with = "Option<String>")]
    pub transaction: Option<TransactionId>,
    /// When the two were taken, or when the transaction was committed.
    #[serde(skip)]
    pub taken: [WallTime; 2],
}

impl RevertRange {
    fn new(ends: &[OpenSnapshot; 2], request: &RevertRequest<'_>) -> Self {
        let ends @ [_, last] = ends.each_ref();
        let [before, after] = ends.map(|it| it.manifest.head().snapshot);
        let transaction = request.transaction.and(last.point.as_ref()).and_then(|point| point.last);
        let taken = ends.map(|end| transaction.map_or_else(|| time_of(end), |it| it.time));
        Self { before, after, reapply: request.reapply, transaction: transaction.map(|it| it.id), taken }
    }

    /// The command for all changes of the range. `typed` is the request's range, and `to` is quoted already.
    fn command(&self, typed: &str, to: &str) -> String {
        let range = match self.transaction {
            Some(id) => format!("{} --transaction {}", text::quoted(typed), text::quoted(&id.to_string())),
            None if has_point(typed) => text::quoted(typed),
            None => [self.before, self.after].map(text::short).join(".."),
        };
        format!("strongroom revert {range}{} --to {to}", if self.reapply { " --reapply" } else { "" })
    }
}

fn time_of(end: &OpenSnapshot) -> WallTime {
    end.point.as_ref().map_or(end.manifest.head().started, |point| point.time)
}

/// Whether either end of a range is a point in the journal.
fn has_point(range: &str) -> bool {
    let is_point = |end: &str| split_point(end).is_some();
    split_range(range)
        .is_ok_and(|(earlier, later)| earlier.is_some_and(|earlier| is_point(earlier) || is_point(&later)))
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn transaction_text<S: serde::Serializer>(id: &Option<TransactionId>, serializer: S) -> Result<S::Ok, S::Error> {
    id.map(|id| id.to_string()).serialize(serializer)
}

/// Receives the plan, and decides whether it is carried out.
pub type ApproveRevert<'a> = &'a dyn Fn(RevertRange, &Subject, &Plan) -> Result<bool, Failure>;

/// What chooses the changes of a revert.
#[doc(hidden)]
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Scope<'a> {
    /// The request's filter or, if any of these options is given, whole events.
    Options(EventRequest<'a>),
    /// The same, if nobody is asked about the plan. It is then made and tried in the transaction that commits it.
    Consented(EventRequest<'a>),
    /// A person's selection in a list, instead of the request's filter.
    Listed(&'a Selection),
}

/// Changes that a person has selected in a list.
pub struct SelectedRevert<'a> {
    /// The changes.
    pub selection: &'a Selection,
    /// The database.
    pub to: Destination<'a>,
    /// What happens at conflicts. By default they are skipped.
    pub on_conflict: Option<ConflictRule>,
    /// Whether the caller only wants the plan.
    pub is_plan_only: bool,
}

/// Reverts selected changes. Returns `None` if the plan was not approved.
pub fn revert_selected(
    client: &Client,
    request: &SelectedRevert<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let SelectedRevert { selection, to, on_conflict, is_plan_only } = *request;
    let (range, transaction) = match &selection.span {
        Span::Snapshots(ends) => (ends.join(".."), None),
        Span::Transaction { source, id } => (source.clone(), Some(id.as_str())),
    };
    let request = RevertRequest {
        range: &range,
        transaction,
        filter: FilterRequest::default(),
        reapply: false,
        values: &[],
        ignored_columns: &[],
        to,
        on_conflict,
        is_plan_only,
    };
    revert_changes(client, &request, Scope::Listed(selection), &|_, subject, plan| approve(subject, plan), None)
}

/// Reverts or reapplies changes. Returns `None` if the plan was not approved, or if they need several transactions: those
/// are reported to `series`, and refused without one.
#[doc(hidden)]
pub fn revert_changes(
    client: &Client,
    request: &RevertRequest<'_>,
    scope: Scope<'_>,
    approve: ApproveRevert<'_>,
    series: Option<&dyn SeriesObserver>,
) -> Result<Option<PartialReport>, Failure> {
    let call = Call { request, scope, approve, series };
    if let Some(id) = request.transaction {
        let [before, after] = points_around(request.range, id)?;
        let reader = SnapshotReader::open(&after, client)?;
        let ends = [reader.snapshot(client, &before)?, reader.snapshot(client, &after)?];
        return run(client, &reader, ends, call);
    }
    let (earlier, later) = split_range(request.range)?;
    let reader = SnapshotReader::open(&later, client)?;
    if let Some(earlier) = earlier.filter(|_| has_point(request.range)) {
        let ends = [reader.snapshot(client, earlier)?, reader.snapshot(client, &later)?];
        require_order(&ends, request.range)?;
        return run(client, &reader, ends, call);
    }
    let last = reader.manifests().select(&later)?;
    let first = match earlier {
        Some(selector) => start(client, &reader, selector, last)?,
        None => predecessor(&reader, last)?,
    };
    let open = |manifest| reader.decryptor().snapshot(reader.manifests(), manifest);
    open(first)
        .and_then(|first| run(client, &reader, [first, open(last)?], call))
        .map_err(|failure| Diagnosis::of(client, &reader, last.head(), &failure).advise(failure))
}

/// Refuses a range with a point unless it leads forwards in one source.
fn require_order(ends: &[OpenSnapshot; 2], range: &str) -> Result<(), Failure> {
    let [first, last] = ends.each_ref().map(|end| {
        let head = end.manifest.head();
        (head.source, (head.sequence, end.point.as_ref().map_or(0, |point| point.transactions)))
    });
    let (what, advice) = if first.0 != last.0 {
        ("has ends in two sources", "Name two points of one source.")
    } else if first.1 > last.1 {
        ("ends before it begins", "Name the earlier point first. To make the changes again, add --reapply.")
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::Usage, format!("the range {range} {what}")).advise(advice))
}

/// The selectors of the points before and after a transaction.
fn points_around(source: &str, id: &str) -> Result<[String; 2], Failure> {
    let source = crate::read::transactions::source_name(source, "--transaction")?;
    let id: TransactionId = id.parse().map_err(|error| {
        Failure::because(Code::Usage, "--transaction is not valid", error)
            .advise(format!("Take an id from `strongroom log {}`.", text::quoted(source)))
    })?;
    Ok(["before", "after"].map(|side| format!("{source}@{side}:{id}")))
}

fn start<'r>(
    client: &Client,
    reader: &'r SnapshotReader,
    selector: &str,
    last: &VerifiedManifest,
) -> Result<&'r VerifiedManifest, Failure> {
    let (first, last) = (reader.manifests().select(selector), last.head());
    // The repository may hold only the source of the later snapshot.
    let source = match &first {
        Ok(first) => first.head().source,
        Err(_) if reader.is_managed() => locate(client, selector)?.source,
        Err(_) => last.source,
    };
    let (name, id) = (reader.manifests().name(last.source), text::short(last.snapshot));
    let refused = |what: String, advice: String| Err(Failure::new(Code::Usage, what).advise(advice));
    if source != last.source {
        return refused(
            format!("{selector} is not a snapshot of {name}"),
            "Name two snapshots of one source.".to_owned(),
        );
    }
    let first = first?;
    match first.head().sequence.cmp(&last.sequence) {
        std::cmp::Ordering::Less => Ok(first),
        std::cmp::Ordering::Equal => refused(
            format!("both ends of the range are snapshot {id}, so it has no changes"),
            format!(
                "Choose an earlier start from `strongroom snapshots {name}`. If no backup has seen the change yet, run `strongroom backup {name}` first."
            ),
        ),
        std::cmp::Ordering::Greater => refused(
            format!("{selector} is later than snapshot {id}"),
            "Name the earlier snapshot first. To make its changes again, add --reapply.".to_owned(),
        ),
    }
}

/// The snapshot right before another. An older one would add changes that the user did not ask for.
fn predecessor<'r>(reader: &'r SnapshotReader, last: &VerifiedManifest) -> Result<&'r VerifiedManifest, Failure> {
    let (manifests, head) = (reader.manifests(), last.head());
    let (name, id) = (manifests.name(head.source), text::short(head.snapshot));
    let Some(previous) = manifests.before(head.source, head.sequence).next().transpose()? else {
        return Err(Failure::new(Code::NotFound, format!("{name} has no snapshot before {id} to compare it with"))
            .advise(format!(
                "If no backup has seen the change yet, run `strongroom backup {name}`, then revert {name}@latest."
            )));
    };
    if previous.head().sequence + 1 == head.sequence {
        return Ok(previous);
    }
    let (earlier, taken) = (text::short(previous.head().snapshot), text::time(previous.head().started));
    Err(Failure::new(Code::NotFound, format!("the snapshot of {name} right before {id} is no longer kept")).advise(
        format!("The nearest one is from {taken}. For all changes since then, give the range {earlier}..{id}."),
    ))
}

/// A revert, and who is asked about it.
#[derive(Clone, Copy)]
struct Call<'a> {
    request: &'a RevertRequest<'a>,
    scope: Scope<'a>,
    approve: ApproveRevert<'a>,
    series: Option<&'a dyn SeriesObserver>,
}

fn run(
    client: &Client,
    reader: &SnapshotReader,
    ends: [OpenSnapshot; 2],
    Call { request, scope, approve, series }: Call<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let began = client.clock.monotonic();
    let RevertRequest { reapply, values, ignored_columns, to, on_conflict, .. } = *request;
    let range @ RevertRange { before, after, transaction, .. } = RevertRange::new(&ends, request);
    let [first, last] = ends;
    let key_changes = transaction.map(|_| key_changes(client, reader, &last)).transpose()?.unwrap_or_default();
    let points = (transaction.is_none() && has_point(request.range)).then(|| exact_range([&first, &last]));
    // A rollback usually goes to the snapshot before the accident, at which the lost work begins.
    let baseline = predecessor(reader, &first.manifest).ok().filter(|_| reapply && first.point.is_none());
    let baseline = baseline.map(|it| reader.decryptor().snapshot(reader.manifests(), it)).transpose()?;
    let (wanted, mut other) = if reapply { (last, first) } else { (first, last) };
    let run = SnapshotRun::of(client, reader, wanted, to)?;
    run.is_consented.set(matches!(scope, Scope::Consented(_)));
    UploadRoute::refuse(client, &run.snapshot, "revert", &["--against", &text::short(other.manifest.head().snapshot)])?;
    let adaptation = AdaptationRequest { values, ignored_columns, new_keys: false };
    adaptation.resolve(&run.snapshot.view()?)?;

    let progress = Arc::default();
    other.heed(Arc::clone(&progress));
    let watch = client.track(Operation::Query, "comparing the snapshots".to_owned(), &progress);
    let ends = if reapply { [&other, &run.snapshot] } else { [&run.snapshot, &other] };
    let is_repair = !reapply && transaction.is_none();
    let events = if is_repair { events::for_repair } else { events::between }(reader, ends, &progress)?;
    let (filter, choice, selected) = resolve(client, reader, ends, &events, request, scope)?;
    drop(watch);

    let what =
        transaction.map(|id| format!("transaction {id}")).or(points).unwrap_or_else(|| format!("{before}..{after}"));
    let mut details = vec![format!("{} {what}", if reapply { "reapply" } else { "revert" })];
    details.extend(selected.into_iter().chain(adaptation.details()));
    details.extend(on_conflict.map(|rule| format!("--on-conflict {rule:?}").to_lowercase()));
    details.extend(to.role.map(|role| format!("--role {role}")));
    let writer = Writer { client, reader, request, range, run: &run, baseline, details, approve };
    let report = writer.write_all(Selected { other, filter, events, choice, key_changes }, series)?;
    Ok(report.map(|report| PartialReport { took: client.clock.monotonic().since(began), ..report }))
}

/// Describes a range with a point for its approver, in terms that don't move as the journal grows.
fn exact_range(ends: [&OpenSnapshot; 2]) -> String {
    let end = |it: &OpenSnapshot| {
        let transactions = it.point.as_ref().map_or(0, |point| point.transactions);
        format!("{} and {}", it.manifest.head().snapshot, text::plural(transactions, "transaction", "transactions"))
    };
    ends.map(end).join(" to ")
}

/// The filter for a scope, the chosen events if it has any, and its description for an approver.
fn resolve(
    client: &Client,
    reader: &SnapshotReader,
    ends @ [before, after]: [&OpenSnapshot; 2],
    events: &Events,
    request: &RevertRequest<'_>,
    scope: Scope<'_>,
) -> Result<(ChangeFilter, Option<Choice>, Vec<String>), Failure> {
    let options = match scope {
        Scope::Options(options) | Scope::Consented(options) => options,
        Scope::Listed(selection) => {
            let (filter, details) = crate::read::incident::changes::filter(client, reader, ends, selection)?;
            return Ok((filter, None, details));
        }
    };
    let [wanted, other] = if request.reapply { [after, before] } else { ends };
    let typed = request.filter.resolve(&[&other.view()?, &wanted.view()?])?;
    if !options.is_given() {
        return Ok((typed, None, request.filter.details()));
    }
    if typed.classes.is_some() || typed.names_authors() {
        return Err(Failure::new(
            Code::Usage,
            "events are reverted whole, so they can't be combined with other filters",
        )
        .advise(
            "Leave events out with --except-event CLASS:KEY, or select only with --class, --field, --where and --by.",
        ));
    }
    let choice = options.choose(events, after)?;
    let mut filter = events.filter(&choice);
    filter.part = typed.part;
    Ok((filter, Some(choice), [options.details(), request.filter.details()].concat()))
}

/// The key changes of the transaction that led to a point. Between snapshots they are not known.
fn key_changes(client: &Client, reader: &SnapshotReader, after: &OpenSnapshot) -> Result<KeyChanges, Failure> {
    let Some(point) = &after.point else { return Ok(KeyChanges::default()) };
    SourceJournal::open(client, reader, after.manifest.head().source)?.key_changes(point)
}

/// Fails if a plan leaves selected changes as they are, unless the user has asked to skip them. The advice has the given
/// shell words after `--to`.
#[doc(hidden)]
pub fn require_complete_with(
    subject: &Subject,
    plan: &Plan,
    on_conflict: Option<ConflictRule>,
    to: &str,
) -> Result<(), Failure> {
    if let Some(Finding { subject, message, .. }) = plan.findings.iter().find(|it| it.severity == Severity::Incomplete)
    {
        let advice = if message.contains("the login may not") {
            "Store a login that may write, and run the command again: strongroom source set NAME --write-url URL --write-password-file FILE"
        } else {
            "Remove the cause and run the command again, or restore the full snapshot into a new database and copy the data from there."
        };
        let what = format!("not all changes are written; {subject}: {message}");
        return Err(Failure::new(Code::RevertIncomplete, what).advise(advice));
    }
    let left =
        plan.records.iter().filter(|it| it.action == Action::Skipped || it.conflicts.iter().any(Conflict::is_avoided));
    let conflicts = left.clone().flat_map(|record| record.conflicts.iter().map(move |it| (record, it)));
    let first = conflicts.min_by_key(|(_, it)| {
        (matches!(it, Conflict::Orphan { .. } | Conflict::MissingParent { .. }), !it.is_blocking())
    });
    let Some((record, conflict)) = first.filter(|_| on_conflict.is_none()) else { return Ok(()) };
    let records = text::plural(left.count() as u64, "record", "records");
    let what = format!(
        "conflicting changes of {records} are left as they are; {}: {}",
        plan.name_of(&record.triple),
        conflict.sentence()
    );
    Err(Failure::new(Code::RevertIncomplete, what).advise(subject.advice_with(plan, record, conflict, to)))
}
