//! What the loss of a region would mean, and who would have to act.

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::protect::dashboard;
use strongroom_operations::protect::failover::plan::{self, RegionPlan};
use strongroom_operations::protect::failover::{Outcome, SourcePlan};

use super::widgets::{Tone, badge, empty, table, with_commands};
use super::{Context, layout};
use crate::http::{Response, link};

pub(super) fn address(region: &str) -> String {
    link("/failover", [("region", region)])
}

pub(crate) fn show(context: &Context<'_>) -> Result<Response, Failure> {
    let regions = dashboard::regions(context.client())?;
    let chosen = context.field("region").or(regions.first().map(String::as_str));
    let plan = chosen.map(|region| plan::plan(context.client(), region)).transpose()?;
    let markup = html! {
        nav.tabs aria-label="Regions" { @for it in &regions { a href=(address(it)) aria-current=[(chosen == Some(it)).then_some("page")] { (it) } } }
        @match plan.filter(|it| !it.sources.is_empty()) {
            Some(plan) => (consequences(&plan)),
            None => (empty("No source is affected", "This region has neither the database nor a copy of any source.")),
        }
    };
    Ok(layout::page(
        context,
        "Failover plan",
        "What the loss of a region would mean. This page changes nothing.",
        &markup,
    ))
}

fn consequences(plan: &RegionPlan) -> Markup {
    html! {
        section.card {
            h2 { "Without " (plan.region) " " (super::overview::liveness(plan.liveness)) }
            (table(&["Source", "Database", "Data loss", "Expected recovery", "Copies"], &html! { @for it in &plan.sources { (row(it)) } }))
            @if plan.sources.iter().any(|it| it.outcome == Outcome::FailsOver) {
                p.hint { (with_commands("The standbys' databases were not checked. `strongroom failover run --plan` does that on their hosts.")) }
            }
        }
        section.card {
            h2 { "Who must act" }
            @if plan.actions.is_empty() { p { "Nobody." } }
            @else { ol { @for it in &plan.actions { li { p.sentence { strong { (it.who) } ": " (instruction(&it.what)) } } } } }
        }
    }
}

/// An action may end with a command.
pub(super) fn instruction(what: &str) -> Markup {
    match what.split_once("strongroom ").filter(|_| !what.contains('`')) {
        Some((before, arguments)) => html! { (before) code { "strongroom " (arguments) } },
        None => with_commands(what),
    }
}

fn against(ms: Option<u64>, limit_ms: u64, objective: &str) -> Markup {
    html! { @match ms {
        None => "-",
        Some(ms) if ms > limit_ms => (badge(Tone::Bad, &format!("{}, over the {objective} of {}", text::rough(ms), text::rough(limit_ms)))),
        Some(ms) => { (text::rough(ms)) span.muted { " (" (objective) " " (text::rough(limit_ms)) ")" } },
    } }
}

fn row(it: &SourcePlan) -> Markup {
    html! { tr {
        th scope="row" { a href={ "/sources/" (it.source) } { (it.source) } }
        td.prose { @match (it.outcome.obstacle(), &it.standby) {
            (Some(obstacle), _) => { (badge(Tone::Bad, "blocked")) " " (obstacle) },
            (None, Some(standby)) if it.outcome == Outcome::FailsOver => { "moves from " (it.agent) " to " (standby) },
            (None, _) => { "stays with " (it.agent) },
        } }
        td.prose { (against(it.data_loss_ms, it.rpo_ms, "RPO")) }
        td.prose { (against(it.recovery_ms, it.rto_ms, "RTO")) }
        td.prose {
            @if it.lost_depots.is_empty() { "none lost" } @else { "lost in " (it.lost_depots.join(", ")) }
            @if !it.new_depots.is_empty() { ", rebuilt in " (it.new_depots.join(", ")) }
            @if !it.has_compliant_home { " " (badge(Tone::Bad, "too few compliant depots")) }
        }
    } }
}
