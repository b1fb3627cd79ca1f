//! One source: its snapshots on a timeline, its runs, its policy and its placement.

use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::residency::placement::{self, PlacementReport};
use strongroom_operations::protect::dashboard;
use strongroom_operations::protect::runs::{self, RunLine};
use strongroom_operations::read::list::{self, SnapshotFacts};
use strongroom_operations::read::suspect::Assessment;

use super::widgets::{Tone, badge, drill_badge, empty, measured, table, with_commands};
use super::{Context, charts, layout, operations};
use crate::http::{Response, link};

const SNAPSHOTS_SHOWN: usize = 10;
const TIMELINE_MARKS_MAX: usize = 500;
const RUNS_SHOWN: usize = 10;

/// The reason for a failed run may quote records, so it is decrypted only for those who may read them.
pub(super) fn client_for_runs(context: &Context<'_>) -> Client {
    let mut client = context.client().clone();
    if !context.person().may_restore() && context.console.settings.has_login() {
        (client.location.key, client.location.agent, client.location.room) = (None, None, None);
    }
    client
}

/// The coordinator refuses a request for a source that does not exist, which a page reports as not found.
pub(crate) fn or_unknown(context: &Context<'_>, failure: Failure) -> Failure {
    let source = context.request.path.strip_prefix("/sources/").and_then(|rest| rest.split('/').next());
    let lookup =
        source.filter(|_| failure.code() == Code::GroupRefused).map(|it| dashboard::source(context.client(), it));
    lookup.and_then(Result::err).filter(|it| it.code() == Code::NotFound).unwrap_or(failure)
}

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    let client = context.client();
    let snapshots = list::snapshots(client, Some(source))?;
    let summary = dashboard::source(client, source)?;
    let is_paused = dashboard::is_paused(client, source)?;
    let runs = runs::list(&client_for_runs(context), Some(source), false, RUNS_SHOWN)?.runs;
    let shown = if context.field("all").is_some() { snapshots.len() } else { SNAPSHOTS_SHOWN };
    let markup = html! {
        @if snapshots.iter().any(|it| it.comparison == Assessment::Suspect) { div.notice.bad.confirm {
            p { strong { "A backup has found an unusual change." } }
            a.button href={ "/sources/" (source) "/incident" } { "Open the incident" }
        } }
        (operations::actions(context, source, is_paused))
        section.card {
            h2 { "Snapshots" }
            @if snapshots.is_empty() { (empty("No snapshot yet", "The first backup will appear here.")) } @else {
                (charts::timeline(snapshots.get(snapshots.len().saturating_sub(TIMELINE_MARKS_MAX)..).unwrap_or_default(), client.clock.wall()))
                (snapshot_table(source, &snapshots, shown))
                @if snapshots.len() > shown { p { a href="?all=1" { "Show all " (snapshots.len()) } } }
            }
        }
        div.columns {
            section.card {
                h2 { "Policy" }
                dl {
                    dt { "Engine" } dd { (summary.engine) }
                    dt { "Owner" } dd { (summary.owner.as_deref().unwrap_or("none")) }
                    @for (name, value) in &summary.policy { dt { (name) } dd { (value) } }
                }
            }
            section.card {
                h2 { "Placement" }
                @match placement::find(client, source, None, None) { Ok(report) => (copies(&report)), Err(failure) => (layout::failure(&failure)) }
                h2 { "Drills" }
                @if summary.drills.is_empty() { p.hint { "No restore has been tested." } }
                @else { (table(&["Drill", "Time", "Result"], &html! { @for it in summary.drills.iter().rev() {
                    tr { td { (it.drill) } td { (text::time(it.time)) } td.prose { (drill_badge(it)) } }
                } })) }
            }
        }
        section.card { h2 { "Runs" } @if runs.is_empty() { p.hint { "No backup has run yet." } } @else { (run_table(&runs)) } }
    };
    Ok(layout::source_page(context, source, &markup))
}

fn snapshot_table(source: &str, snapshots: &[SnapshotFacts], shown: usize) -> Markup {
    let rows = html! { @for (at, it) in snapshots.iter().enumerate().rev().take(shown) {
        @let id = it.snapshot.to_string();
        tr {
            td { (text::time(it.taken)) }
            td { a href=(link(&format!("/sources/{source}/browse"), [("snapshot", id.as_str())])) { code { (text::short(&id)) } } }
            td { @match (it.complete, it.protected) {
                _ if it.damaged => (badge(Tone::Bad, "damaged")),
                (false, _) => (badge(Tone::Bad, "incomplete")),
                (true, false) => (badge(Tone::Warn, "lacks copies")),
                _ if it.unconfirmed => (badge(Tone::Warn, "unconfirmed")),
                (true, true) => (badge(Tone::Good, "protected")),
            } }
            td { @if it.comparison == Assessment::Suspect {
                a href=(link(&format!("/sources/{source}/incident"), [("snapshot", id.as_str())])) { (comparison(it.comparison)) }
            } @else { (comparison(it.comparison)) } }
            td.number { (text::count(it.records)) }
            td.number { (text::size(it.bytes_stored)) }
            td { (it.places.join(", ")) }
            td { @if let Some(before) = at.checked_sub(1).and_then(|at| snapshots.get(at)) {
                a href=(link(&format!("/sources/{source}/diff"), [("before", before.snapshot.to_string().as_str()), ("after", &id)])) { "What changed" }
            } }
        }
    } };
    table(&["Taken", "Snapshot", "State", "Comparison", "#Records", "#Added", "Stored in", "Changes"], &rows)
}

fn comparison(assessment: Assessment) -> Markup {
    match assessment {
        Assessment::Suspect => badge(Tone::Bad, assessment.text()),
        Assessment::Affected | Assessment::Repaired => badge(Tone::Warn, assessment.text()),
        Assessment::NotCompared | Assessment::Normal | Assessment::Accepted => {
            html! { span.muted { (assessment.text()) } }
        }
    }
}

fn copies(report: &PlacementReport) -> Markup {
    let rows = html! { @for it in report.placement.copies.iter().filter(|it| it.removed.is_none()) { tr {
        td { (it.depot) }
        td { (it.jurisdiction) }
        td { @if report.forbidden_depots.contains(&it.depot) { (badge(Tone::Bad, "forbidden")) } @else { (badge(Tone::Good, "allowed")) } }
        td.number { (text::count(it.snapshots)) }
    } } };
    table(&["Depot", "Jurisdiction", "Policy", "#Snapshots"], &rows)
}

fn run_table(runs: &[RunLine]) -> Markup {
    let tone = |state: &str| match state {
        "failed" => Tone::Bad,
        "succeeded" => Tone::Good,
        "queued" | "running" => Tone::Neutral,
        _ => Tone::Warn,
    };
    let rows = html! { @for it in runs { tr {
        td { (it.ended.map_or_default(text::time)) }
        td { (it.cause_text()) }
        td { (badge(tone(it.state_text()), it.state_text())) }
        td.number { (measured(it.duration_ms, None)) }
        td.prose {
            @if let Some(found) = it.comparison.filter(|it| it.has_suspect_change()) { (comparison(found)) }
            @if let Some(reason) = &it.reason { (reason) " " span.muted { (it.code.as_deref().unwrap_or_default()) } }
            @if let Some(next) = &it.next { p.hint { (with_commands(next)) } }
        }
    } } };
    table(&["Ended", "Cause", "Result", "#Took", "Reason"], &rows)
}
