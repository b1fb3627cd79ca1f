//! Compares a snapshot with the live system: all classes by their counts, or one class by its records.

use maud::{Markup, html};
use strongroom_backup::repair::partial::Action;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::browse::listing;
use strongroom_operations::restore::preview;
use strongroom_operations::sources::drift;

use super::records::{field_changes, name, record_link, tick, tick_all};
use super::widgets::{Tone, badge, empty, page_range, pager, table, warnings};
use super::{Context, job, layout, plan_table};
use crate::http::{Response, link};
use crate::jobs::Outcome;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    if context.request.is_post {
        let own = source.to_owned();
        return job::start(context, &format!("Comparison of {source} with the live system"), source, move |client| {
            all_classes(client, &own)
        });
    }
    let snapshot = context.typed("snapshot").unwrap_or_else(|| format!("{source}@latest"));
    if let Some(class) = context.field("class") {
        return one_class(context, source, &snapshot, class);
    }
    let classes = listing::classes(&super::open(context.client(), source, &snapshot)?)?;
    let markup = html! { div.columns {
        form.card method="post" {
            (context.csrf())
            h2 { "What has changed since the last backup?" }
            p.hint { "The source's agent reads all records, as for a backup, and counts the differences." }
            div.actions { button.primary { "Compare all classes" } }
        }
        form.card {
            h2 { "One class, record by record" }
            p.hint { "For an earlier snapshot, open the class under Browse." }
            div.filters {
                label.grow { "Class" select name="class" { @for it in classes.iter().filter(|it| it.exclusion.is_none()) { option value=(it.class) { (it.label) } } } }
                button { "Compare this class" }
            }
        }
    } };
    Ok(layout::source_page(context, source, &markup))
}

fn all_classes(client: &Client, source: &str) -> Result<Outcome, Failure> {
    let report = drift::drift(client, source, None)?;
    let snapshot = report.snapshot.to_string();
    let labels = listing::labels(&super::open(client, source, &snapshot)?)?;
    let rows = html! { @for it in &report.classes { tr {
        th.prose scope="row" {
            a href=(link(&format!("/sources/{source}/live"), [("snapshot", snapshot.as_str()), ("class", &it.class)])) { (labels.many(&it.class)) }
            @if it.schema_changed { " " (badge(Tone::Warn, "schema changed")) }
        }
        @for count in [it.added, it.changed, it.removed] { td.number { (count.map_or_else(|| "unknown".to_owned(), text::count)) } }
    } } };
    let details = html! { @if !report.equal { section.card {
        @if !report.classes.is_empty() { (table(&["Class", "#Added", "#Changed", "#Deleted"], &rows)) }
        @for it in &report.definitions { p { strong { (it.object) } " " (it.change.word()) " " (it.detail()) } }
    } } };
    let summary = format!("The live system {} the last backup.", if report.equal { "equals" } else { "differs from" });
    Ok(Outcome { summary, details, ..Outcome::default() })
}

fn one_class(context: &Context<'_>, source: &str, snapshot: &str, class: &str) -> Result<Response, Failure> {
    let ((client, monitor), target) = (context.watched(), context.target(source)?);
    let selected = super::open(&client, source, snapshot)?;
    let plan = preview::live_differences(&client, &selected, class, target.destination())?;
    if context.wants_csv() {
        listing::record_download(&client, &selected, "differences from the live system")?;
        return plan_table::download("live.csv", preview::lines(Some(&selected), &plan, 0..usize::MAX)?.1);
    }
    let (labels, lines) = preview::lines(Some(&selected), &plan, page_range(context, plan.records.len()))?;
    let is_point = selected.snapshot.point.is_some();
    let snapshot = if is_point { snapshot.to_owned() } else { selected.head().snapshot.to_string() };
    let [added, changed, deleted] =
        [Action::Delete, Action::Overwrite, Action::Create].map(|it| text::count(plan.count(it)));
    let markup = html! {
        div.title {
            div {
                h2 { (labels.many(class)) " in the live system" }
                p.hint { "Compared with " @if is_point { code { (snapshot) } } @else { "the snapshot of " (text::time(selected.head().started)) } }
            }
            (context.csv_link())
        }
        (warnings(&monitor.warnings()))
        @if plan.records.is_empty() { (empty("No record differs", "The fields that both sides have are equal.")) }
        @else { form.card #records action={ "/sources/" (source) "/restore" } {
            input type="hidden" name="snapshot" value=(snapshot);
            div.title {
                strong { (added) " added, " (changed) " changed and " (deleted) " deleted since" }
                div.actions { (tick_all()) button { "Restore chosen records…" } }
            }
            (table(&["Record", "Change"], &html! { @for line in lines { (row(source, &snapshot, line)) } }))
            (pager(context, plan.records.len()))
        } }
    };
    Ok(layout::source_page(context, source, &markup))
}

/// A plan leads from the live record to the snapshot, and this page the other way.
fn row(source: &str, snapshot: &str, mut line: preview::PlanLine) -> Markup {
    for it in &mut line.fields {
        std::mem::swap(&mut it.before, &mut it.after);
    }
    let record = &line.record;
    html! { tr {
        th.prose.pick scope="row" { @if line.action == Action::Delete { (name(record)) } @else {
            (tick(record, record.selector(), false)) (record_link(source, snapshot, record))
        } }
        td.prose.main { @match line.action {
            Action::Delete => (badge(Tone::Good, "added")),
            Action::Create => (badge(Tone::Bad, "deleted")),
            _ => (field_changes(&line.fields)),
        } }
    } }
}
