//! The plan of a restore, a revert or an undo, and its confirmation.

use maud::{Markup, html};
use strongroom_backup::repair::partial::Plan;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::access::{self, people};
use strongroom_operations::installation::observer::{Activity, Operation};
use strongroom_operations::read::browse::listing::record_download;
use strongroom_operations::read::incident::selection::Groups;
use strongroom_operations::read::vocabulary::Labels;
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::{ConflictRule, PartialReport, conflicts, preview, require_possible};

use super::widgets::{PAGE_ROWS, empty, page_range, pager, warnings, with_commands};
use super::{Context, advice, changes, events, job, layout, plan_table, restores};
use crate::http::Response;
use crate::jobs::{JobKind, Outcome, Task};
use crate::orders::{Order, Proposal, Work};

/// The choices for records with conflicts: the field's value, the rule and its label.
const RULES: [(&str, Option<ConflictRule>, &str); 4] = [
    ("", None, "Default"),
    ("overwrite", Some(ConflictRule::Overwrite), "Overwrite the later edits"),
    ("skip", Some(ConflictRule::Skip), "Keep the later edits"),
    ("stop", Some(ConflictRule::Stop), "Write nothing"),
];

fn ticked(context: &Context<'_>) -> Result<Vec<String>, Failure> {
    let records = context.request.all("record").map(str::to_owned).chain(context.ticked_earlier()?);
    Some(records.collect::<Vec<_>>()).filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::new(Code::Usage, "no record was chosen")
            .advise("Go back, and tick the records that you want to restore.")
    })
}

pub(crate) fn restore(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let is_on = |name| context.field("options").is_none() || context.field(name).is_some();
    let work = Work::Restore {
        records: ticked(context)?,
        snapshot: context.required("snapshot")?.to_owned(),
        with_references: is_on("references"),
        with_owned: is_on("owned"),
        delete_extra: context.field("extra").is_some(),
    };
    respond(context, source, work)
}

pub(crate) fn revert(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let [included, excluded] = [events::INCLUDED, events::EXCLUDED]
        .map(|field| context.request.all(field).map(str::to_owned).collect::<Vec<_>>());
    let suspect = context.field("events") == Some("suspect");
    if suspect || !included.is_empty() || !excluded.is_empty() {
        let range = format!("{}..{}", context.required("before")?, context.required("after")?);
        return respond(context, source, Work::RevertEvents { range, suspect, included, excluded });
    }
    let mut selection = changes::selection(context, changes::span(context, source)?);
    if matches!(&selection.groups, Groups::Listed(ids) if ids.is_empty()) {
        return Err(Failure::new(Code::Usage, "no class or field was chosen")
            .advise("Go back, and tick what you want to revert under “What changed”."));
    }
    if context.field("ticked").is_some() {
        selection.records.extend(ticked(context)?);
    }
    respond(context, source, Work::Revert(selection))
}

pub(crate) fn undo(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let restore = restores::find(context, id)?;
    // An undo asks neither the coordinator nor a depot, so the person's present roles are checked here.
    let (_, roles) = people::whoami(context.client())?;
    let person = crate::sessions::Person { roles, ..context.person().clone() };
    if !person.may_restore() || !restore.is_own(context) {
        return Err(Failure::new(Code::GroupRefused, "you can't undo this restore")
            .advise("Only the person who ran it can, with the role restore-operator or operator."));
    }
    respond(context, &restore.source, Work::Undo(restore.id))
}

/// Shows the plan or, once it is confirmed, starts the job.
fn respond(context: &Context<'_>, source: &str, work: Work) -> Result<Response, Failure> {
    let on_conflict = RULES.iter().find(|(value, ..)| context.field("conflicts") == Some(value)).and_then(|it| it.1);
    let order = Order { source: source.to_owned(), target: context.target(source)?, on_conflict, work };
    if !context.request.is_post {
        let form = super::unlock::missing_login(context, source);
        return form.map_or_else(|| show(context, &order), |form| Ok(layout::source_page(context, source, &form)));
    }
    let confirmed = context.field("plan").unwrap_or_default().to_owned();
    let reason = context.typed("reason");
    let task = Task {
        title: format!("{} in {source}", order.work.verb()),
        source: source.to_owned(),
        kind: if let Work::Undo(restore) = order.work { JobKind::Undo(restore) } else { JobKind::RecordRestore },
        work: Box::new(move |client| {
            Ok(finish(client, &order, &order.carry_out(&client.with_reason(reason.as_deref()), &confirmed)?))
        }),
    };
    let id = job::start_task(context, task)?;
    Ok(Response::redirect(&format!("/restores/{id}")))
}

/// Runs the source's hook, and describes the result.
fn finish(client: &Client, order: &Order, report: &PartialReport) -> Outcome {
    let hook = AfterRestore::of_partial(client, &order.target.destination(), report).map(|hook| {
        let description = "updating the application's caches".to_owned();
        let _tracker = client.observer.begin(Activity {
            operation: Operation::Restore,
            description,
            progress: std::sync::Arc::default(),
        });
        hook.run()
    });
    let (plan, written) = (&report.carried.plan, report.carried.records_written);
    let has_omissions = plan.findings.iter().any(|it| it.severity == Severity::Incomplete);
    for it in report.carried.findings.iter().chain(plan.findings.iter().filter(|it| it.severity != Severity::Info)) {
        client.warn(format!("{}: {}", it.subject, it.message));
    }
    let names = super::open(client, &order.source, &report.subject.snapshot.to_string()).ok();
    let steps = report.subject.recovery(plan).after_restore;
    let listed = preview::lines(names.as_ref(), plan, 0..PAGE_ROWS);
    let notes = html! { @if let Ok((labels, _)) = &listed { (note_cards(labels, plan)) } };
    let details = html! {
        @match &hook {
            Some(Ok(())) => div.notice.good { "The application's after_restore hook ran successfully." },
            Some(Err(failure)) => (layout::failure(failure)),
            None => {},
        }
        @if !matches!(hook, Some(Ok(()))) && !steps.is_empty() { details.notice {
            summary { "Ask the application's administrator to finish " (text::plural(steps.len() as u64, "step", "steps")) }
            ol { @for it in &steps { li { (it.step) " " span.muted { "(" (it.why) ")" } } } }
            p { "An after_restore hook can do this automatically." }
        } }
        (conflict_notice(plan))
        @match listed {
            Ok((labels, lines)) => section.card {
                (plan_table::totals(&labels, plan))
                details open[lines.len() < PAGE_ROWS] {
                    summary { @if plan.records.len() > lines.len() { "The first " (lines.len()) " of " (text::count(plan.records.len() as u64)) " records" } @else { "Records" } }
                    (plan_table::lines(&labels, &lines))
                }
            },
            Err(failure) => (layout::failure(&failure)),
        }
    };
    let (records, took) = (text::plural(written, "record was", "records were"), text::span(report.took));
    let is_blocked =
        plan.records.iter().flat_map(|it| &it.conflicts).any(strongroom_backup::repair::partial::Conflict::is_blocking);
    Outcome {
        summary: format!("{records} written, read back and verified in {took}."),
        details,
        notes,
        is_incomplete: is_blocked || has_omissions || matches!(hook, Some(Err(_))),
        restore: (written > 0).then_some(report.restore),
    }
}

fn subject_of(labels: &Labels, plan: &Plan, finding: &Finding) -> String {
    let is_class = plan.classes.iter().any(|class| class.live.schema.name == finding.subject);
    if is_class { labels.many(&finding.subject) } else { finding.subject.clone() }
}

/// All that a plan leaves alone, and its other findings that are not warnings, such as inferred references.
fn note_cards(labels: &Labels, plan: &Plan) -> Markup {
    let (mut left, mut notes) = (Vec::new(), Vec::new());
    for it in &plan.findings {
        if let Some(message) = it.message.strip_prefix(Caveat::LeftAlone.label()).and_then(|it| it.strip_prefix(": ")) {
            left.push((it, message));
        } else if it.severity == Severity::Info {
            notes.push((it, it.message.as_str()));
        }
    }
    html! { @for (heading, list) in [("Left alone", left), ("Notes", notes)] { @if !list.is_empty() { section.card {
        h2 { (heading) }
        ul { @for (it, message) in list { li.value {
            (subject_of(labels, plan, it)) ": " (with_commands(&advice::reworded(message)))
        } } }
    } } } }
}

fn conflict_notice(plan: &Plan) -> Markup {
    html! { @if conflicts(plan) > 0 { div.notice.warn {
        strong { (text::plural(conflicts(plan), "record has a conflict.", "records have conflicts.")) }
        " Such records are listed first, with what is written and what is kept."
    } } }
}

fn show(context: &Context<'_>, order: &Order) -> Result<Response, Failure> {
    let (client, monitor) = context.watched();
    let Proposal { snapshot, taken, target, plan, digest } = order.plan(&client)?;
    let names = match super::open(&client, &order.source, &snapshot.to_string()) {
        Err(_) if matches!(order.work, Work::Undo(_)) => None,
        opened => Some(opened?),
    };
    if context.wants_csv() {
        if let Some(selected) = &names {
            record_download(&client, selected, "a plan")?;
        }
        return plan_table::download("plan.csv", preview::lines(names.as_ref(), &plan, 0..usize::MAX)?.1);
    }
    let (labels, lines) = preview::lines(names.as_ref(), &plan, page_range(context, plan.records.len()))?;
    let written = plan.records.iter().filter(|it| it.action.is_change()).count() as u64;
    let needs_approval = !matches!(order.work, Work::Undo(_)) && access::needs_approvals(&client)?;
    let mut notes = monitor.warnings();
    let serious = plan.findings.iter().filter(|it| it.severity != Severity::Info);
    notes.extend(serious.map(|it| format!("{}: {}", subject_of(&labels, &plan, it), it.message)));
    let markup = html! {
        div.title { div {
            h2 { (order.work.verb()) " plan" }
            p.hint { @if let Some(taken) = taken { "From the snapshot of " (text::time(taken)) ", into " } @else { "In " } code { (target) } }
        } }
        (warnings(&notes))
        (conflict_notice(&plan))
        @if let Err(obstacle) = require_possible(&plan) { div.notice.bad role="alert" {
            p.sentence { strong { @if obstacle.code() == Code::RestoreConflict { "The conflicts below stop this plan." } @else { (obstacle) } } }
            p { "Change the options below, or choose other records." }
        } }
        @else if written == 0 && matches!(order.work, Work::Revert(_) | Work::RevertEvents { .. }) && plan.records.is_empty() {
            (empty("Nothing to write", "No change matches your choice, or those that match have been reverted already."))
        }
        @else if written == 0 { (empty("Nothing to write", "The records are as they should be, or are left as they are.")) }
        @else { form.notice.confirm method="post" action=(context.request.path) {
            (context.csrf()) (context.hidden_fields(&["csrf", "plan", "page"]))
            input type="hidden" name="plan" value=(digest);
            p { strong { "Nothing has been written yet." } " A safety copy is kept of everything that is overwritten." }
            @if needs_approval { div.filters { (super::operations::reason_field()) } }
            button.primary { @if needs_approval { "Request approval for" } @else { (order.work.verb()) } " " (text::plural(written, "record", "records")) }
        } }
        div.columns { section.card { h2 { "Summary" } (plan_table::totals(&labels, &plan)) } (options(context, order)) }
        (note_cards(&labels, &plan))
        @if !lines.is_empty() { section.card #records {
            div.title { h2 { "Records" } (context.csv_link()) }
            (plan_table::lines(&labels, &lines))
            (pager(context, plan.records.len()))
        } }
    };
    Ok(layout::source_page(context, &order.source, &markup))
}

fn options(context: &Context<'_>, order: &Order) -> Markup {
    let switches = match order.work {
        Work::Restore { with_references, with_owned, delete_extra, .. } => vec![
            ("references", with_references, "Also restore missing records that these refer to"),
            ("owned", with_owned, "Also restore missing records that belong to these"),
            ("extra", delete_extra, "Delete the parts that were added since the snapshot"),
        ],
        Work::Revert(_) | Work::RevertEvents { .. } | Work::Undo(_) => Vec::new(),
    };
    html! { form.card {
        h2 { "Options" }
        (context.hidden_fields(&["options", "references", "owned", "extra", "conflicts", "page"]))
        input type="hidden" name="options" value="1";
        @for (name, is_on, label) in &switches { label.check { input type="checkbox" name=(name) checked[*is_on]; (label) } }
        div.filters {
            label { "Records that were changed since" select name="conflicts" { @for (value, rule, label) in RULES {
                option value=(value) selected[rule == order.on_conflict] { (label) @if rule.is_none() { @if switches.is_empty() { ": keep the later edits" } @else { ": overwrite them" } } }
            } } }
            button { "Update the plan" }
        }
    } }
}
