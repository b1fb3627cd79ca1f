//! The overview's problems and waiting approvals, each with the page that deals with it.

use maud::{Markup, html};
use strongroom_model::text;
use strongroom_operations::govern::access::approvals::RequestLine;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::dashboard::Dashboard;
use strongroom_operations::protect::dashboard::problems::{Problem, REGION_DOWN, Urgency};
use strongroom_operations::protect::status::damage::NEWEST_DAMAGED;
use strongroom_operations::protect::status::drills::DRILL_FAILED;
use strongroom_operations::protect::status::findings::{RPO_BREACHED, RUN_FAILED};
use strongroom_operations::read::suspect::{SUSPECT_SNAPSHOT, describe_totals};

use crate::pages::widgets::{Tone, badge, with_commands};
use crate::pages::{Context, failover, operations};

/// The items of a list that are shown without a click.
const SHOWN: usize = 5;

/// Describes suspect snapshots without their ids, which only commands need.
pub(super) fn name_incidents(Dashboard { overview, findings, .. }: &mut Dashboard) {
    for finding in findings.iter_mut().filter(|it| it.kind == SUSPECT_SNAPSHOT) {
        let source = overview.sources.iter().find(|it| finding.about.strip_prefix("source ") == Some(&it.name));
        if let Some((newest, earlier)) = source.and_then(|it| it.suspects.listed.split_first()) {
            let more = if earlier.is_empty() { "" } else { " It is not the only open incident." };
            finding.message =
                format!("a backup has found an unusual change: {}.{more}", describe_totals(newest.totals));
        }
    }
}

pub(super) fn worst(context: &Context<'_>, problem: &Problem<'_>) -> Markup {
    html! { section.card.worst.bad[problem.urgency() != Urgency::Warning] {
        h2 { "Most urgent " (urgency(problem)) }
        (described(context, problem))
    } }
}

pub(super) fn others(context: &Context<'_>, problems: &[Problem<'_>]) -> Markup {
    html! { @if !problems.is_empty() { section.card {
        h2 { "Other problems" }
        (list("problems", problems, |it| html! { (urgency(it)) div { (described(context, it)) } }))
    } } }
}

pub(super) fn approvals(waiting: &[RequestLine]) -> Markup {
    let item = |it: &RequestLine| {
        html! {
            (badge(Tone::Warn, "waiting"))
            div {
                a href={ "/approvals/" (it.request) } { (it.summary) }
                p.hint { "Requested by " (it.requester) ", expires in " (text::rough(it.expires_in_ms)) }
            }
        }
    };
    html! { @if !waiting.is_empty() { section.card { h2 { "Waiting for approval" } (list("problems", waiting, item)) } } }
}

fn list<T>(class: &str, all: &[T], item: impl Fn(&T) -> Markup) -> Markup {
    let (first, rest) = all.split_at(all.len().min(SHOWN));
    let items = |part: &[T]| html! { ul class=(class) { @for it in part { li { (item(it)) } } } };
    html! { (items(first)) @if !rest.is_empty() { details { summary { (rest.len()) " more" } (items(rest)) } } }
}

fn urgency(problem: &Problem<'_>) -> Markup {
    match problem.urgency() {
        Urgency::Critical => badge(Tone::Bad, "critical"),
        Urgency::Breach => badge(Tone::Bad, "breach"),
        Urgency::Warning => badge(Tone::Warn, "warning"),
    }
}

fn sentence(finding: &Finding) -> Markup {
    html! {
        @match finding.about.strip_prefix("source ") {
            Some(name) => a href={ "/sources/" (name) } { (name) },
            None => strong { (finding.about) },
        }
        ": " (with_commands(&finding.message))
    }
}

fn described(context: &Context<'_>, problem: &Problem<'_>) -> Markup {
    html! {
        div.cause { (sentence(problem.cause)) }
        @if !problem.effects.is_empty() { p.hint { "As a result:" } (list("effects", &problem.effects, |it| sentence(it))) }
        (remedy(context, problem.cause))
    }
}

/// A button where the console can do the next step, and the command line's advice where it can't.
fn remedy(context: &Context<'_>, finding: &Finding) -> Markup {
    let name = finding.about.split_once(' ').map_or("", |(_, name)| name);
    let button = |address: &str, label: &str| html! { a.button.primary href=(address) { (label) } };
    let action = match finding.kind {
        SUSPECT_SNAPSHOT => button(&format!("/sources/{name}/incident"), "Open the incident"),
        REGION_DOWN => button(&failover::address(name), "View the failover plan"),
        DRILL_FAILED => button("/drills", "View the results"),
        RUN_FAILED | RPO_BREACHED | NEWEST_DAMAGED | "never_protected" => operations::backup_button(context, name),
        _ => Markup::default(),
    };
    let is_replaced =
        !action.0.is_empty() && [SUSPECT_SNAPSHOT, REGION_DOWN, "never_protected"].contains(&finding.kind);
    html! {
        @if !is_replaced { p.hint { (with_commands(&finding.next)) } }
        @if !action.0.is_empty() { div.actions { (action) } }
    }
}
