//! Starts background work, and shows its progress and its result.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::header;
use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::access::approvals::{self, RequestLine};
use strongroom_operations::govern::access::pending::{self, JobForm};

use super::widgets::{Tone, badge, warnings};
use super::{Context, layout};
use crate::http::{Response, link};
use crate::jobs::{Job, JobKind, Monitor, Outcome, Task, is_waiting};
use crate::{locked, new_secret};

/// Runs some work as the person, and redirects to its page.
pub(crate) fn start(
    context: &Context<'_>,
    title: &str,
    source: &str,
    work: impl Fn(&Client) -> Result<Outcome, Failure> + Send + Sync + 'static,
) -> Result<Response, Failure> {
    let task = Task { title: title.to_owned(), source: source.to_owned(), kind: JobKind::Other, work: Box::new(work) };
    Ok(Response::redirect(&format!("/jobs/{}", start_task(context, task)?)))
}

/// Starts the job of the request's form, and returns its id.
pub(super) fn start_task(context: &Context<'_>, task: Task) -> Result<String, Failure> {
    let (Task { title, source, kind, work }, client, request) = (task, context.client(), context.request);
    let id: String = match &request.continues {
        Some(id) => id.clone(),
        None => new_secret(client)?.chars().take(16).collect(),
    };
    // A stored form must not refer to anything in memory.
    let kept = request.fields().filter(|(name, _)| !["csrf", "ticks"].contains(name));
    let ticked = context.ticked_earlier().unwrap_or_default().into_iter().map(|it| ("record".to_owned(), it));
    let fields = kept.map(|(name, value)| (name.to_owned(), value.to_owned())).chain(ticked).collect();
    let (operator, started, path) = (context.person().name.clone(), client.clock.wall(), request.path.clone());
    let form = JobForm { id: id.clone(), operator, started, title, source, path, fields };
    context.console.jobs.start(client, Job::new(form, kind, request.continues.is_some()), work);
    Ok(id)
}

/// The person's jobs since the console started.
pub(super) fn recent(context: &Context<'_>) -> Vec<Arc<Job>> {
    context.console.jobs.all().into_iter().filter(|job| job.form.operator == context.person().name).collect()
}

/// The person's earlier jobs that still wait.
pub(super) fn recovered(context: &Context<'_>) -> Result<Vec<Arc<Job>>, Failure> {
    let (mut stored, known) = (pending::list(context.client(), &context.person().name)?, recent(context));
    stored.retain(|job| known.iter().all(|it| it.form.id != job.form.id));
    Ok(stored.into_iter().map(Job::recovered).map(Arc::new).collect())
}

pub(crate) fn own(context: &Context<'_>, id: &str) -> Result<Arc<Job>, Failure> {
    let find = |jobs: Vec<Arc<Job>>| jobs.into_iter().find(|job| job.form.id == id);
    if let Some(job) = find(recent(context)) {
        return Ok(job);
    }
    find(recovered(context)?).ok_or_else(|| {
        Failure::new(Code::NotFound, "there is no such job of yours").advise(
            "It may have ended, or its request was rejected or has expired. Restores lists what has ended and what still waits.",
        )
    })
}

/// What has become of a job's request for approval.
enum Decision {
    Approved(String),
    /// It was rejected or withdrawn, or has expired.
    Closed,
}

/// `None` if the job has no request, nobody has decided, or the coordinator does not answer.
fn decision(context: &Context<'_>, job: &Job) -> Option<Decision> {
    let id = locked(&job.ended).as_ref()?.as_ref().err()?.request()?.to_owned();
    match approvals::list(context.client()).ok()?.into_iter().find(|it| it.request == id) {
        Some(RequestLine { approver, .. }) => approver.map(Decision::Approved),
        None => Some(Decision::Closed),
    }
}

impl Decision {
    fn badge(&self) -> Markup {
        match self {
            Self::Approved(_) => badge(Tone::Warn, "approved, waiting for you"),
            Self::Closed => badge(Tone::Bad, "not approved"),
        }
    }
}

/// The state of a job, including that of its request.
pub(super) fn current_badge(context: &Context<'_>, job: &Job) -> Markup {
    decision(context, job).map_or_else(|| state_badge(locked(&job.ended).as_ref()), |it| it.badge())
}

/// The address of the current plan for the same choices, if the job had a plan.
fn plan_address(context: &Context<'_>, form: &JobForm) -> Option<String> {
    form.path.rsplit('/').next().filter(|page| ["restore", "revert", "undo", "policy"].contains(page))?;
    let fields = form.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let records: BTreeSet<String> = fields.clone().filter(|it| it.0 == "record").map(|it| it.1.to_owned()).collect();
    let ticks = context.console.ticks.keep(context.client(), records).ok()?;
    let kept = fields.filter(|(name, _)| !["record", "plan", "seen", "reason", "confirm"].contains(name));
    Some(link(&form.path, kept.chain([("ticks", ticks.as_str()), ("plan", "1")])))
}

/// Whether a job's result may show a record that was erased after the job had read it.
pub(super) fn is_outdated(context: &Context<'_>, job: &Job) -> bool {
    let has_result = locked(&job.ended).is_some() && !job.is_waiting();
    has_result
        && strongroom_operations::govern::erasure::has_changed_since(
            &context.console.client,
            &job.form.source,
            job.form.started,
        )
}

/// What is shown in place of such a result.
pub(super) fn withheld() -> Markup {
    html! { div.notice { "The details are no longer shown, because they may include a record that was erased since." } }
}

pub(crate) fn show(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let job = own(context, id)?;
    let (decided, is_outdated) = (decision(context, &job), is_outdated(context, &job));
    let (JobForm { title, source, operator, started, .. }, ended) = (&job.form, locked(&job.ended));
    // That address outlasts the job.
    if let Some(Ok(Outcome { restore: Some(restore), .. })) = &*ended {
        return Ok(Response::redirect(&format!("/restores/{restore}")));
    }
    let markup = html! {
        p.crumbs { a href="/" { "Overview" } " / " a href={ "/sources/" (source) } { (source) } }
        h1 { (title) " " (decided.as_ref().map_or_else(|| state_badge(ended.as_ref()), Decision::badge)) }
        p.lead { "Started by " (operator) " at " (text::time(*started)) "." }
        @if !is_outdated { (warnings(&job.monitor.warnings())) }
        @match &*ended {
            Some(_) if is_outdated => (withheld()),
            None => section.card role="status" {
                (progress(&job.monitor))
                p.hint { "This page reloads by itself. The work goes on if you leave it, and is listed under Restores." }
            },
            Some(Ok(done)) => {
                (outcome(done, &html! { a.button href={ "/sources/" (source) } { "Back to " (source) } }))
                (done.notes)
            },
            Some(Err(failure)) => (failed(context, &job.form, failure, decided.as_ref())),
        }
    };
    let response = layout::frame(context, title, &markup);
    Ok(if ended.is_none() { response.with(header::REFRESH, "1") } else { response })
}

pub(super) fn state_badge(ended: Option<&Result<Outcome, Failure>>) -> Markup {
    match ended {
        None => badge(Tone::Neutral, "running"),
        Some(Ok(done)) if done.is_incomplete => badge(Tone::Warn, "needs attention"),
        Some(Ok(_)) => badge(Tone::Good, "done"),
        Some(Err(failure)) if failure.request().is_some() => badge(Tone::Warn, "waiting for approval"),
        Some(Err(failure)) if is_waiting(failure) => badge(Tone::Warn, "waiting for your code"),
        Some(Err(_)) => badge(Tone::Bad, "failed"),
    }
}

pub(super) fn outcome(done: &Outcome, action: &Markup) -> Markup {
    html! {
        div.notice.confirm.warn[done.is_incomplete].good[!done.is_incomplete] role="status" { p.sentence { strong { (done.summary) } } (action) }
        (done.details)
    }
}

fn progress(monitor: &Monitor) -> Markup {
    let (doing, [done, all]) = monitor.step().unwrap_or_else(|| ("working".to_owned(), [0, 0]));
    html! {
        p.sentence { (doing) "… " @if all > 0 { span.muted { (done.min(all) * 100 / all) " %" } } }
        progress aria-label="Progress" value=[(all > 0).then_some(done)] max=[(all > 0).then_some(all)] {}
    }
}

/// The progress of the page that the session is waiting for, which the script shows meanwhile.
pub(crate) fn page_progress(context: &Context<'_>) -> Response {
    Response::html(progress(&context.console.jobs.page(&context.session.csrf).unwrap_or_default()))
}

fn failed(context: &Context<'_>, job: &JobForm, failure: &Failure, decided: Option<&Decision>) -> Markup {
    if !is_waiting(failure) {
        return html! {
            (layout::failure(failure))
            @if let Some(address) = plan_address(context, job) { div.actions { a.button href=(address) { "Show the new plan" } } }
        };
    }
    let path = &context.request.path;
    let needs_code = failure.request().is_none() && context.field("confirmed").is_none();
    html! {
        @if needs_code { div.card { h2 { "Confirm that it is you" } (crate::login::code_form(context, &format!("{path}?confirmed=1"))) } }
        @else { form.notice.confirm method="post" action={ "/restores/" (job.id) "/continue" } {
            (context.csrf())
            @match (failure.request(), decided) {
                (_, Some(Decision::Approved(by))) => p { strong { "Approved by " (by) "." } " Nothing is changed until you continue." },
                (_, Some(Decision::Closed)) => p { strong { "The request was rejected or withdrawn, or has expired." } " If you continue, a new one is made." },
                (Some(request), None) => p { strong { "A second person must approve this." } " They see the plan and your reason in " a href={ "/approvals/" (request) } { "request " (request) } ". Once it is approved, continue here." },
                (None, None) => p { "Nothing has been changed yet." },
            }
            button.primary { "Continue" }
        } }
    }
}
