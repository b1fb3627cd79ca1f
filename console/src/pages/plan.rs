//! The plan of a restore or an undo, and its confirmation.

use maud::{Markup, html};
use strongroom_backup::partial::{Action, Origin};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::access::{self, people};
use strongroom_operations::dashboard;
use strongroom_operations::restore::ConflictRule;

use super::widgets::{Tone, badge, differences, empty, record_label, table};
use super::{Context, layout, restores};
use crate::http::Response;
use crate::jobs::{Line, Order, PlanView, Work};
use crate::locked;
use crate::settings::Target;

const LINES_SHOWN: usize = 300;

/// The choices for records with conflicts: the field's value, the rule and its label.
const RULES: [(&str, Option<ConflictRule>, &str); 4] = [
    ("", None, "Default"),
    ("overwrite", Some(ConflictRule::Overwrite), "Overwrite them"),
    ("skip", Some(ConflictRule::Skip), "Leave them as they are"),
    ("stop", Some(ConflictRule::Stop), "Restore nothing"),
];

fn on_conflict(context: &Context<'_>) -> Option<ConflictRule> {
    RULES.iter().find(|(value, ..)| context.field("conflicts") == Some(value)).and_then(|(_, rule, _)| *rule)
}

/// The restore that a request describes. Its target comes from the settings, and never from the browser.
fn restore_order(context: &Context<'_>, source: &str) -> Result<Order, Failure> {
    context.require_records()?;
    // A text that is no source's name must not be read as a URL.
    dashboard::source(context.client(), source)?;
    let records: Vec<String> = context.request.all("record").map(str::to_owned).collect();
    let snapshot = context.field("snapshot").filter(|_| !records.is_empty()).ok_or_else(|| {
        Failure::new(Code::Usage, "no record was chosen")
            .advise("Go back, and tick the records that you want to restore.")
    })?;
    let is_on = |name| context.field("options").is_none() || context.field(name).is_some();
    let own = || Target { url: source.to_owned(), password_file: None };
    Ok(Order {
        source: source.to_owned(),
        target: context.console.settings.targets.get(source).cloned().unwrap_or_else(own),
        on_conflict: on_conflict(context),
        work: Work::Restore {
            snapshot: snapshot.to_owned(),
            records,
            with_references: is_on("references"),
            with_owned: is_on("owned"),
            delete_extra: context.field("extra").is_some(),
        },
    })
}

fn undo_order(context: &Context<'_>, id: &str) -> Result<Order, Failure> {
    let job = restores::own_job(context, id)?;
    // An undo asks neither the coordinator nor a depot, so the person's present roles are checked here.
    let (_, roles) = people::whoami(context.client())?;
    crate::sessions::Person { roles, ..context.person().clone() }.may_restore().then_some(()).ok_or_else(|| {
        Failure::new(Code::GroupRefused, "your role can't undo restores")
            .advise("That takes the role restore-operator or operator.")
    })?;
    let restore = job.restore().ok_or_else(|| {
        Failure::new(Code::Usage, "the restore has written nothing").advise("There is nothing to undo.")
    })?;
    Ok(Order { on_conflict: on_conflict(context), work: Work::Undo(restore), ..job.order.clone() })
}

pub(crate) fn restore(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    show(context, &restore_order(context, source)?)
}

pub(crate) fn undo(context: &Context<'_>, job: &str) -> Result<Response, Failure> {
    show(context, &undo_order(context, job)?)
}

pub(crate) fn start_restore(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    start(context, restore_order(context, source)?, context.field("plan").unwrap_or_default())
}

pub(crate) fn start_undo(context: &Context<'_>, job: &str) -> Result<Response, Failure> {
    start(context, undo_order(context, job)?, context.field("plan").unwrap_or_default())
}

/// Starts a restore again that has waited for its approval.
pub(crate) fn resume(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let job = restores::own_job(context, id)?;
    if !matches!(&locked(&job.state).ended, Some(Err(failure)) if failure.request().is_some()) {
        return Ok(Response::redirect(&format!("/restores/{}", job.id)));
    }
    context.console.jobs.remove(id);
    start(context, job.order.clone(), &job.confirmed)
}

fn start(context: &Context<'_>, order: Order, confirmed: &str) -> Result<Response, Failure> {
    let id = context.console.jobs.start(context.client(), &context.person().name, order, confirmed)?;
    Ok(Response::redirect(&format!("/restores/{id}")))
}

/// The fields that name the records of a restore.
fn selection(order: &Order) -> Markup {
    html! { @if let Work::Restore { snapshot, records, .. } = &order.work {
        input type="hidden" name="snapshot" value=(snapshot);
        input type="hidden" name="options" value="1";
        @for record in records { input type="hidden" name="record" value=(record); }
    } }
}

fn show(context: &Context<'_>, order: &Order) -> Result<Response, Failure> {
    let plan = order.plan(context.client())?;
    let (switches, title) = match order.work {
        Work::Restore { with_references, with_owned, delete_extra, .. } => (
            vec![
                ("references", with_references, "Also restore missing records that these refer to"),
                ("owned", with_owned, "Also restore missing records that belong to these"),
                ("extra", delete_extra, "Delete the parts that were added since the snapshot"),
            ],
            "Restore plan",
        ),
        Work::Undo(_) => (Vec::new(), "Undo plan"),
    };
    let records = text::plural(plan.changes(), "record", "records");
    let confirmation = match order.work {
        Work::Undo(_) => format!("Undo {records}"),
        Work::Restore { .. } if access::needs_approvals(context.client())? => format!("Request approval for {records}"),
        Work::Restore { .. } => format!("Restore {records}"),
    };
    let markup = html! {
        div.title { div {
            h2 { (title) }
            p.hint { @if let Some(taken) = plan.taken { "From the snapshot of " (text::time(taken)) ", into " } @else { "In " } code { (plan.target) } }
        } }
        @if let Some(obstacle) = &plan.obstacle { div.notice.bad role="alert" { p.sentence { strong { (obstacle) } } p { "Change the options below, or choose other records." } } }
        @for note in &plan.notes { div.notice.warn { (note) } }
        @if plan.obstacle.is_none() && plan.changes() == 0 { (empty("Nothing to write", "The records are as they should be, or are left as they are.")) }
        @else if plan.obstacle.is_none() { form.notice.confirm method="post" action=(context.request.path) {
            (context.csrf()) (selection(order))
            @for (name, is_on, _) in &switches { @if *is_on { input type="hidden" name=(name) value="on"; } }
            input type="hidden" name="conflicts" value=(context.field("conflicts").unwrap_or_default());
            input type="hidden" name="plan" value=(plan.digest());
            p { strong { "Nothing has been written yet." } " A safety copy is kept of everything that is overwritten." }
            button.primary { (confirmation) }
        } }
        section.card { (lines(&plan)) }
        form.card {
            h2 { "Options" } (selection(order))
            @for (name, is_on, label) in &switches { label.check { input type="checkbox" name=(name) checked[*is_on]; (label) } }
            div.filters {
                label { "Records that were changed since" select name="conflicts" { @for (value, rule, label) in RULES {
                    option value=(value) selected[rule == order.on_conflict] { (label) @if rule.is_none() { @if switches.is_empty() { ": leave them" } @else { ": overwrite them" } } }
                } } }
                button { "Update the plan" }
            }
        }
    };
    Ok(layout::source_page(context, &order.source, &markup))
}

/// The records of a plan, those with conflicts first.
pub(super) fn lines(plan: &PlanView) -> Markup {
    let mut lines: Vec<&Line> = plan.lines.iter().collect();
    lines.sort_by_key(|line| (line.conflicts.is_empty(), line.origin != Origin::Asked));
    let rows = html! { @for it in lines.iter().take(LINES_SHOWN) { tr {
        td { @match it.action {
            Action::Create => (badge(Tone::Good, "create")),
            Action::Overwrite => (badge(Tone::Warn, "overwrite")),
            Action::Delete => (badge(Tone::Bad, "delete")),
            other => (badge(Tone::Neutral, other.word())),
        } }
        th.prose scope="row" {
            (record_label(it.name.as_deref(), Some(&it.key)))
            @for conflict in &it.conflicts { p.conflict { "Conflict: " (conflict) } }
            @if !it.fields.is_empty() { (differences(["Replaced", "Restored"], it.fields.iter().map(|(name, live, wanted)| (name.as_str(), live, wanted)))) }
        }
        td { (it.class) }
        td.prose { (it.key) }
        td { @match it.origin { Origin::Asked | Origin::Reverted | Origin::Field => "chosen", Origin::Needed => "referred to", Origin::Owned => "belongs to a chosen record", Origin::Relinked => "was changed by the deletion" } }
    } } };
    html! {
        (table(&["Action", "Record", "Class", "Key", "Why"], &rows))
        @if lines.len() > LINES_SHOWN { p.hint { "And " (lines.len() - LINES_SHOWN) " more records." } }
    }
}
