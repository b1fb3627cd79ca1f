//! The lifecycle of an approval request: it is filed, approved or rejected, and used once.

use strongroom_access::approval::{Approval, Description, Explanation, Person, is_reason};
use strongroom_core::features::FeatureLevel;

use super::people::Staff;
use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::text::Subject;
use crate::state::registry::access::{AccessSettings, Approvals, Explanations, RequestParts};
use crate::state::registry::operators::{OperatorIdentities, Operators, registered};

/// Maximum number of open approval requests.
pub(crate) const APPROVALS_MAX: usize = 64;

fn lifetime_ms(cx: &Context<'_>) -> Result<u64, Fault> {
    Ok(cx.change.get::<AccessSettings>(&())?.unwrap_or_default().approval_ms)
}

fn caller(cx: &Context<'_>) -> Result<Person, Fault> {
    let (name, row) = registered(cx, cx.actor)?.ok_or(Refusal::Forbidden)?;
    Ok(Person { name: name.to_string(), identity: row.subject.to_string() })
}

/// The approval request with this id, unless it has expired.
fn open(cx: &Context<'_>, id: u64) -> Result<Option<Approval>, Fault> {
    let lifetime_ms = lifetime_ms(cx)?;
    Ok(cx.change.get::<Approvals>(&id)?.filter(|it| it.left_ms(lifetime_ms, cx.now_ms) > 0))
}

fn record(cx: &mut Context<'_>, action: &'static str, id: u64, text: &str) {
    cx.audit((action, printable(&format!("{id:016x} {text}"))));
}

/// Whether a person is still registered with a role that may approve requests.
fn may_approve(cx: &Context<'_>, person: &Person) -> Result<bool, Fault> {
    let Ok(subject) = Subject::new(&person.identity) else { return Ok(false) };
    let Some(name) = cx.change.get::<OperatorIdentities>(&subject)? else { return Ok(false) };
    Ok(cx.change.get::<Operators>(&name)?.is_some_and(|row| row.roles.iter().any(|role| role.approves())))
}

/// Whether `operator` is the person who filed an approval request. One person may be registered as several operators.
fn is_requester(cx: &Context<'_>, request: &Approval, operator: &Person) -> Result<bool, Fault> {
    Ok(operator.identity == request.requester.identity
        || (cx.has_level(FeatureLevel::GOVERNANCE)?
            && Staff::read(cx)?.is_one_person(&operator.name, &request.requester.name)))
}

/// Returns the approval request with this id, if the caller filed it and it has not expired. An approved request is
/// returned only if its approver is still allowed to approve it.
fn own(cx: &Context<'_>, id: u64) -> Result<Option<Approval>, Fault> {
    let Some(approval) = open(cx, id)?.filter(|it| it.requester.identity == cx.actor.as_str()) else { return Ok(None) };
    let is_valid = match &approval.approver {
        Some(person) => may_approve(cx, person)? && !is_requester(cx, &approval, person)?,
        None => true,
    };
    Ok(is_valid.then_some(approval))
}

/// Returns the caller's approval request as [`own`] does, but only if the request has exactly this description.
fn matching(cx: &Context<'_>, id: u64, description: &Description) -> Result<Option<Approval>, Fault> {
    Ok(own(cx, id)?.filter(|it| it.description.is_same(description)))
}

fn remove(cx: &mut Context<'_>, id: u64) {
    cx.change.remove::<Approvals>(&id);
    cx.change.remove::<Explanations>(&id);
    cx.change.remove::<RequestParts>(&id);
}

/// Consumes the approval that the caller has obtained for the described change. Refuses the command if there is no such
/// approval.
pub(crate) fn use_approval(cx: &mut Context<'_>, description: &Description) -> Result<(), Fault> {
    let id = description.id(cx.actor.as_str());
    let (id, approver) = if let Some(approver) = matching(cx, id, description)?.and_then(|it| it.approver) {
        remove(cx, id);
        (id, approver)
    } else {
        use_part(cx, description)?.ok_or(Refusal::ApprovalNeeded(id))?
    };
    record(cx, "approval.use", id, &format!("approved by {}", approver.name));
    Ok(())
}

/// Consumes the approval for one change from a combined request, which covers several changes. The request must be the
/// caller's, and approved. Returns the request's id and approver.
fn use_part(cx: &mut Context<'_>, description: &Description) -> Result<Option<(u64, Person)>, Fault> {
    for (id, mut parts) in cx.change.list_before::<RequestParts>(&[], None, APPROVALS_MAX)? {
        let Some(at) = parts.iter().position(|part| part.is_same(description)) else { continue };
        let Some(approver) = own(cx, id)?.and_then(|it| it.approver) else { continue };
        parts.remove(at);
        if parts.is_empty() {
            remove(cx, id);
        } else {
            cx.put::<RequestParts>(&id, &parts)?;
        }
        return Ok(Some((id, approver)));
    }
    Ok(None)
}

/// Files one approval request for several changes, unless that request is already open.
pub(super) fn file_combined(cx: &mut Context<'_>, parts: &[Description]) -> Result<(), Fault> {
    let is_line = |it: &Description| it.confidential.is_none() && !it.summary.contains('\n');
    require(!parts.is_empty() && parts.iter().all(is_line), Refusal::Malformed)?;
    let description = Description::of_all(parts);
    let id = description.id(cx.actor.as_str());
    if matching(cx, id, &description)?.is_some() {
        return Ok(());
    }
    file_request(cx, description)?;
    cx.put::<RequestParts>(&id, &parts.to_vec())
}

/// Adds a reason or a plan to the caller's approval request. Neither can change once the request is approved.
pub(super) fn explain(cx: &mut Context<'_>, id: u64, added: &Explanation) -> Result<(), Fault> {
    let request = open(cx, id)?.ok_or(Refusal::Missing(ResourceKind::Request))?;
    require(is_requester(cx, &request, &caller(cx)?)?, Refusal::Forbidden)?;
    require(request.approver.is_none(), Refusal::Changed(ResourceKind::Request))?;
    require(added.reason.as_deref().is_none_or(is_reason), Refusal::Malformed)?;
    let (before, added) = (cx.change.get::<Explanations>(&id)?.unwrap_or_default(), added.clone());
    if let Some(reason) = added.reason.as_ref().filter(|_| added.reason != before.reason) {
        record(cx, "approval.reason", id, reason);
    }
    cx.put::<Explanations>(
        &id,
        &Explanation { reason: added.reason.or(before.reason), plan: added.plan.or(before.plan) },
    )
}

/// Files an approval request for the caller, unless the same request is already open.
pub(crate) fn file_request(cx: &mut Context<'_>, description: Description) -> Result<(), Fault> {
    let id = description.id(cx.actor.as_str());
    if matching(cx, id, &description)?.is_some() {
        return Ok(());
    }
    let (requester, lifetime_ms, now_ms) = (caller(cx)?, lifetime_ms(cx)?, cx.now_ms);
    let left = remove_where(cx, |it| it.left_ms(lifetime_ms, now_ms) == 0)?;
    require(left < APPROVALS_MAX, Refusal::TooMany(ResourceKind::Request))?;
    record(cx, "approval.request", id, &description.summary.replace('\n', "; "));
    cx.put::<Approvals>(&id, &Approval { description, requester, approver: None, since_ms: now_ms, since: cx.wall })
}

/// Removes the approval requests for which `is_gone` is true, and returns the number that remain.
fn remove_where(cx: &mut Context<'_>, is_gone: impl Fn(&Approval) -> bool) -> Result<usize, Fault> {
    let mut all = cx.change.list_before::<Approvals>(&[], None, APPROVALS_MAX)?;
    for (id, _) in all.extract_if(.., |(_, approval)| is_gone(approval)) {
        remove(cx, id);
    }
    Ok(all.len())
}

pub(super) fn expire_by_wall_clock(cx: &mut Context<'_>) -> Result<(), Fault> {
    let (lifetime_ms, now) = (lifetime_ms(cx)?, cx.wall);
    remove_where(cx, |it| it.left_by_wall_ms(lifetime_ms, now) == 0).map(drop)
}

pub(super) fn remove_all(cx: &mut Context<'_>) -> Result<(), Fault> {
    remove_where(cx, |_| true).map(drop)
}

pub(super) fn approve(cx: &mut Context<'_>, id: u64) -> Result<(), Fault> {
    let (approval, approver) = (open(cx, id)?.ok_or(Refusal::Missing(ResourceKind::Request))?, caller(cx)?);
    require(!is_requester(cx, &approval, &approver)?, Refusal::OwnRequest)?;
    require(may_approve(cx, &approver)?, Refusal::Forbidden)?;
    cx.put::<Approvals>(&id, &Approval { approver: Some(approver), since_ms: cx.now_ms, since: cx.wall, ..approval })
}

pub(super) fn reject(cx: &mut Context<'_>, id: u64) -> Result<(), Fault> {
    let (approval, caller) = (open(cx, id)?.ok_or(Refusal::Missing(ResourceKind::Request))?, caller(cx)?);
    require(is_requester(cx, &approval, &caller)? || may_approve(cx, &caller)?, Refusal::Forbidden)?;
    remove(cx, id);
    Ok(())
}
