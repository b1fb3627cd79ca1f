//! Restores that were started in the console: their progress, their verification, and the owner's review.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::http::header;
use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::{dashboard, restore};

use super::widgets::{Tone, badge, empty, table};
use super::{Context, layout, plan};
use crate::http::Response;
use crate::jobs::{Done, Job, State, Work};
use crate::locked;

/// Whether the person owns a source. With a one-time link, the one user stands in for every owner.
fn is_owner(context: &Context<'_>, source: &str) -> bool {
    let owner = || dashboard::source(context.client(), source).ok()?.owner;
    !context.console.settings.has_login()
        || owner().is_some_and(|owner| context.person().contacts.iter().any(|it| it.eq_ignore_ascii_case(&owner)))
}

fn is_visible(context: &Context<'_>, job: &Job) -> bool {
    job.operator == context.person().name || (job.restore().is_some() && is_owner(context, &job.order.source))
}

fn find(context: &Context<'_>, id: &str, is_allowed: impl Fn(&Job) -> bool) -> Result<Arc<Job>, Failure> {
    context.console.jobs.all().into_iter().find(|job| job.id == id && is_allowed(job)).ok_or_else(|| {
        Failure::new(Code::NotFound, "there is no such restore of yours")
            .advise("The console forgets restores when it restarts. `strongroom restore --undo` still works for them.")
    })
}

/// A job that the person has started.
pub(super) fn own_job(context: &Context<'_>, id: &str) -> Result<Arc<Job>, Failure> {
    find(context, id, |job| job.operator == context.person().name)
}

const fn kind(job: &Job) -> &'static str {
    if matches!(job.order.work, Work::Undo(_)) { "Undo" } else { "Restore" }
}

fn state_badge(state: &State) -> Markup {
    match &state.ended {
        None => badge(Tone::Neutral, "running"),
        Some(Ok(_)) if state.is_undone => badge(Tone::Neutral, "undone"),
        Some(Ok(_)) => badge(Tone::Good, "verified"),
        Some(Err(failure)) if failure.request().is_some() => badge(Tone::Warn, "waiting for approval"),
        Some(Err(_)) => badge(Tone::Bad, "failed"),
    }
}

fn review_badge(state: &State) -> Markup {
    html! { @match &state.review {
        Some((by, true)) => (badge(Tone::Good, &format!("signed off by {by}"))),
        Some((by, false)) => (badge(Tone::Bad, &format!("flagged by {by}"))),
        None => {},
    } }
}

pub(crate) fn list(context: &Context<'_>) -> Response {
    let mut jobs = context.console.jobs.all();
    jobs.retain(|job| is_visible(context, job));
    let rows = html! { @for job in &jobs {
        @let state = locked(&job.state);
        tr {
            th scope="row" { a href={ "/restores/" (job.id) } { (kind(job)) " in " (job.order.source) } }
            td { (text::time(job.started)) } td { (job.operator) } td { (state_badge(&state)) } td { (review_badge(&state)) }
        }
    } };
    let markup = html! {
        @if jobs.is_empty() { (empty("No restore yet", "To get a record back, open its source in the overview and find the record by its name.")) }
        @else { section.card { (table(&["Restore", "Started", "By", "State", "Review"], &rows)) } }
    };
    layout::page(
        context,
        "Restores",
        "Your restores since the console started, and those of sources that you own.",
        &markup,
    )
}

pub(crate) fn show(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let job = find(context, id, |job| is_visible(context, job))?;
    let (may_review, state) = (is_owner(context, &job.order.source), locked(&job.state));
    let markup = html! {
        p.crumbs { a href="/restores" { "Restores" } " / " a href={ "/sources/" (job.order.source) } { (job.order.source) } }
        h1 { (kind(&job)) " in " (job.order.source) " " (state_badge(&state)) " " (review_badge(&state)) }
        p.lead { "Started by " (job.operator) " at " (text::time(job.started)) "." }
        @for warning in &state.warnings { div.notice.warn { (warning) } }
        @match &state.ended {
            None => (progress(&state)),
            Some(Ok(done)) => (result(context, &job, &state, done, may_review)),
            Some(Err(failure)) => (failed(context, &job, failure)),
        }
    };
    let response = layout::frame(context, kind(&job), &markup);
    Ok(if state.ended.is_none() { response.with(header::REFRESH, "1") } else { response })
}

fn progress(state: &State) -> Markup {
    let counts = state
        .activity
        .as_ref()
        .map(|(_, it)| (it.records.load(Ordering::Relaxed), it.expected.load(Ordering::Relaxed)));
    let counts = counts.filter(|(_, expected)| *expected > 0);
    html! { section.card role="status" {
        p.sentence { (state.activity.as_ref().map_or("opening the snapshot", |(doing, _)| doing)) "…" }
        progress value=[counts.map(|(done, _)| done)] max=[counts.map(|(_, all)| all)] {}
        p.hint { "This page reloads by itself. The restore goes on if you leave it." }
    } }
}

fn failed(context: &Context<'_>, job: &Job, failure: &Failure) -> Markup {
    html! { @match failure.request() {
        Some(request) => form.notice.confirm method="post" action={ "/restores/" (job.id) "/continue" } {
            (context.csrf())
            p { strong { "A second person must approve this restore." } " Ask them to open " a href={ "/approvals/" (request) } { "request " (request) } ", then continue here." }
            button.primary { "Continue" }
        },
        None => {
            (layout::failure(failure))
            p { a.button href={ "/sources/" (job.order.source) "/records" } { "Choose records again" } }
        },
    } }
}

fn result(context: &Context<'_>, job: &Job, state: &State, done: &Done, may_review: bool) -> Markup {
    let is_open = matches!(job.order.work, Work::Restore { .. }) && !state.is_undone && done.records > 0;
    html! {
        div.notice.good.confirm role="status" {
            p {
                strong { (text::plural(done.records, "record was", "records were")) " written, read back and verified" }
                " in " (text::span(done.took)) ". " span.muted { "Restore " (text::short(done.restore)) }
            }
            @if is_open && job.operator == context.person().name { a.button href={ "/restores/" (job.id) "/undo" } { "Undo…" } }
        }
        @if let Some(Err(failure)) = &done.hook { (layout::failure(failure)) }
        @if matches!(done.hook, Some(Ok(()))) { div.notice.good { "The after_restore hook ran successfully." } }
        @else if !done.plan.steps.is_empty() { section.card { h2 { "Next, in the application" } ol { @for step in &done.plan.steps { li { (step) } } } } }
        section.card { h2 { "Records" } (plan::lines(&done.plan)) }
        @if is_open && may_review { form.card method="post" action={ "/restores/" (job.id) "/review" } {
            (context.csrf())
            h2 { "Owner's review" }
            p.hint { "Check the records in the application. Your decision goes into the audit log and the compliance report." }
            div.actions { button.primary name="verdict" value="accept" { "Sign off" } button name="verdict" value="flag" { "Flag as wrong" } }
        } }
    }
}

pub(crate) fn review(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let job = find(context, id, |job| is_visible(context, job))?;
    let restore = job.restore().filter(|_| is_owner(context, &job.order.source)).ok_or_else(|| {
        Failure::new(Code::GroupRefused, "only the source's owner can review a finished restore")
            .advise("The source's page names its owner.")
    })?;
    let is_accepted = context.field("verdict") == Some("accept");
    restore::review(context.client(), &job.order.source, restore, is_accepted)?;
    locked(&job.state).review = Some((context.person().name.clone(), is_accepted));
    Ok(Response::redirect(&format!("/restores/{}", job.id)))
}
