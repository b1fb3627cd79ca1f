//! Requests that wait for a second person.

use maud::html;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::access::approvals::{self, RequestLine};

use super::widgets::{Tone, badge, empty, table};
use super::{Context, layout};
use crate::http::Response;

pub(crate) fn list(context: &Context<'_>) -> Result<Response, Failure> {
    let requests = approvals::list(context.client())?;
    let rows = html! { @for it in &requests { tr {
        th.prose scope="row" { a href={ "/approvals/" (it.request) } { (it.summary) } }
        td { (it.requester) @if it.own { " (you)" } }
        td.prose { (it.reason.as_deref().unwrap_or("none given")) }
        td { @match &it.approver { Some(by) => (badge(Tone::Good, &format!("approved by {by}"))), None => (badge(Tone::Warn, "waiting")) } }
        td.number { (text::rough(it.expires_in_ms)) }
    } } };
    let markup = html! {
        @if requests.is_empty() { (empty("No open request", "Requests appear here while approvals are on: `strongroom access set --approvals on`.")) }
        @else { section.card { (table(&["Request", "By", "Reason", "State", "#Expires in"], &rows)) } }
    };
    Ok(layout::page(context, "Approvals", "Restores and other changes that need a second person.", &markup))
}

pub(crate) fn show(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let (person, request) = (context.person(), RequestLine::find(context.client(), id, false)?);
    let is_own = request.own;
    // The details name records, so only an approver sees them.
    let is_approver = !is_own && person.has_role(&["operator", "security-officer"]);
    let details = is_approver.then(|| RequestLine::find(context.client(), id, true));
    let may_approve = request.approver.is_none() && matches!(details, Some(Ok(_)));
    let shown = details.as_ref().and_then(|it| it.as_ref().ok()).unwrap_or(&request);
    let markup = html! {
        @if let Some(Err(failure)) = &details { (layout::failure(failure)) }
        form.card method="post" {
            (context.csrf())
            dl {
                dt { "Request" } dd { (request.summary) }
                dt { "By" } dd { (request.requester) @if is_own { " (you)" } }
                dt { "Reason" } dd { (request.reason.as_deref().unwrap_or("none given")) }
                dt { "Approved by" } dd { (request.approver.as_deref().unwrap_or("nobody yet")) }
                dt { "Expires in" } dd { (text::rough(request.expires_in_ms)) }
                @if !shown.details.is_empty() { dt { "Details" } dd { @for line in &shown.details { div { code { (line) } } } } }
                @if !shown.plan.is_empty() { dt { "Plan" } dd { ul { @for line in &shown.plan { li { (line) } } } } }
            }
            div.actions {
                @if may_approve { button.primary name="decision" value="approve" { "Approve" } }
                @if is_own || is_approver { button name="decision" value="reject" { @if is_own { "Withdraw" } @else { "Reject" } } }
            }
        }
        @if is_own && request.approver.is_none() && !request.has_encrypted_reason() {
            form.card method="post" {
                (context.csrf())
                label { "Reason, for the approver and the audit log" input type="text" name="reason" required value=[request.reason.as_deref()]; }
                div.actions { button.primary { "Save the reason" } }
            }
        }
    };
    let lead = "An approval is valid once, for this person and this request. Nobody can approve their own.";
    Ok(layout::page(context, &format!("Request {}", request.request), lead, &markup))
}

pub(crate) fn decide(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    if context.field("decision").is_none() {
        let request = RequestLine::find(context.client(), id, false)?;
        request.set_reason(context.client(), context.field("reason").unwrap_or_default())?;
        return Ok(Response::redirect(&format!("/approvals/{}", request.request)));
    }
    let approves = context.field("decision") == Some("approve");
    RequestLine::find(context.client(), id, approves)?.decide(context.client(), approves)?;
    Ok(Response::redirect("/approvals"))
}
