//! The life of a request for approval: filed, approved or rejected, and used once.

use strongroom_access::approval::{Approval, Description, Person};

use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, Thing, require};
use crate::state::base::text::{Name, Subject};
use crate::state::registry::access::{AccessSettings, Approvals, Scopes};
use crate::state::registry::operators::{OperatorIdentities, Operators, registered};

/// The most open requests.
pub(crate) const APPROVALS_MAX: usize = 64;
/// No fewer than the operators that can be registered.
const OPERATORS_LISTED: usize = 1_024;

fn lifetime_ms(cx: &Context<'_>) -> Result<u64, Fault> {
    Ok(cx.change.get::<AccessSettings>(&())?.unwrap_or_default().approval_ms)
}

fn caller(cx: &Context<'_>) -> Result<Person, Fault> {
    let (name, row) = registered(cx, cx.actor)?.ok_or(Refusal::Forbidden)?;
    Ok(Person { name: name.to_string(), identity: row.subject.to_string() })
}

/// The request with an id, unless it has expired.
fn open(cx: &Context<'_>, id: u64) -> Result<Option<Approval>, Fault> {
    let lifetime_ms = lifetime_ms(cx)?;
    Ok(cx.change.get::<Approvals>(&id)?.filter(|it| it.left_ms(lifetime_ms, cx.now_ms) > 0))
}

fn record(cx: &mut Context<'_>, action: &'static str, id: u64, text: &str) {
    cx.audit((action, printable(&format!("{id:016x} {text}"))));
}

/// Whether a person is still registered with a role that approves.
fn may_approve(cx: &Context<'_>, person: &Person) -> Result<bool, Fault> {
    let Ok(subject) = Subject::new(&person.identity) else { return Ok(false) };
    let Some(name) = cx.change.get::<OperatorIdentities>(&subject)? else { return Ok(false) };
    Ok(cx.change.get::<Operators>(&name)?.is_some_and(|row| row.roles.iter().any(|role| role.approves())))
}

/// The caller's request for exactly this, if it is open and its approver, if any, may still approve.
fn matching(cx: &Context<'_>, id: u64, description: &Description) -> Result<Option<Approval>, Fault> {
    let is_same = |it: &Approval| it.requester.identity == cx.actor.as_str() && it.description.is_same(description);
    let Some(approval) = open(cx, id)?.filter(is_same) else { return Ok(None) };
    let is_valid = approval.approver.as_ref().map_or(Ok(true), |person| may_approve(cx, person))?;
    Ok(is_valid.then_some(approval))
}

/// Removes the approval of the caller's request, or refuses the request if it has none.
pub(crate) fn use_approval(cx: &mut Context<'_>, description: &Description) -> Result<(), Fault> {
    let id = description.id(cx.actor.as_str());
    let approver = matching(cx, id, description)?.and_then(|it| it.approver).ok_or(Refusal::ApprovalNeeded(id))?;
    cx.change.remove::<Approvals>(&id);
    record(cx, "approval.use", id, &format!("approved by {}", approver.name));
    Ok(())
}

/// Files the caller's request, unless it is waiting already.
pub(crate) fn file_request(cx: &mut Context<'_>, description: Description) -> Result<(), Fault> {
    let id = description.id(cx.actor.as_str());
    if matching(cx, id, &description)?.is_some() {
        return Ok(());
    }
    let (requester, lifetime_ms, now_ms) = (caller(cx)?, lifetime_ms(cx)?, cx.now_ms);
    let left = remove_where(cx, |it| it.left_ms(lifetime_ms, now_ms) == 0)?;
    require(left < APPROVALS_MAX, Refusal::TooMany(Thing::Request))?;
    record(cx, "approval.request", id, &description.summary);
    cx.put::<Approvals>(&id, &Approval { description, requester, approver: None, since_ms: now_ms, since: cx.wall })
}

/// Removes requests, and returns how many are left.
fn remove_where(cx: &mut Context<'_>, is_gone: impl Fn(&Approval) -> bool) -> Result<usize, Fault> {
    let mut all = cx.change.list_before::<Approvals>(&[], None, APPROVALS_MAX)?;
    for (id, _) in all.extract_if(.., |(_, approval)| is_gone(approval)) {
        cx.change.remove::<Approvals>(&id);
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
    let (approval, approver) = (open(cx, id)?.ok_or(Refusal::Missing(Thing::Request))?, caller(cx)?);
    require(approver.identity != approval.requester.identity, Refusal::OwnRequest)?;
    require(may_approve(cx, &approver)?, Refusal::Forbidden)?;
    cx.put::<Approvals>(&id, &Approval { approver: Some(approver), since_ms: cx.now_ms, since: cx.wall, ..approval })
}

pub(super) fn reject(cx: &mut Context<'_>, id: u64) -> Result<(), Fault> {
    let (approval, caller) = (open(cx, id)?.ok_or(Refusal::Missing(Thing::Request))?, caller(cx)?);
    require(caller.identity == approval.requester.identity || may_approve(cx, &caller)?, Refusal::Forbidden)?;
    cx.change.remove::<Approvals>(&id);
    Ok(())
}

/// Refuses unless two people, not counting `without`, may approve any request. Otherwise nobody could turn approvals off.
pub(crate) fn require_approvers(cx: &Context<'_>, without: Option<&Name>) -> Result<(), Fault> {
    let mut count = 0;
    for (name, row) in cx.change.list_before::<Operators>(&[], None, OPERATORS_LISTED)? {
        let approves = Some(&name) != without && row.roles.iter().any(|role| role.approves());
        count += usize::from(approves && cx.change.get::<Scopes>(&row.subject)?.is_none());
    }
    Ok(require(count >= 2, Refusal::TooFewApprovers)?)
}
