//! Read-only queries of access control.

use strongroom_access::Scope;
use strongroom_access::approval::Description;
use strongroom_access::messages::{AccessDocument, AccessState};
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_retention::guard::Now;

use super::APPROVALS_MAX;
use super::people::{OPERATORS_LISTED, Staff};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::catalog::retention::Tracked;
use crate::state::query::{self, PAGE_ROWS_MAX};
use crate::state::registry::access::{
    AccessSettings, Approvals, Authenticators, Explanations, Logins, RequestParts, Scopes,
};
use crate::state::registry::operators::Operators;

/// Whether a scope covers a registered or removed source.
pub fn covers(rows: &Rows, scope: &Scope, source: SourceId) -> Result<bool, Unreadable> {
    let document = match query::contract(rows, &source)? {
        None => rows.get::<Tracked>(&source)?.and_then(|it| it.final_policy),
        registered => registered,
    };
    Ok(scope.covers(source, document.as_ref().and_then(|it| it.contract().environment.as_ref())))
}

/// Whether a scope covers the sources of all these changes.
pub(crate) fn covers_all(rows: &Rows, scope: &Scope, changes: &[Description]) -> Result<bool, Unreadable> {
    for change in changes {
        if !change.source.map_or(Ok(false), |source| covers(rows, scope, source))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a scope covers everything that an approval request changes.
pub(crate) fn covers_request(rows: &Rows, scope: &Scope, id: u64) -> Result<bool, Unreadable> {
    let Some(request) = rows.get::<Approvals>(&id)? else { return Ok(false) };
    covers_all(rows, scope, &rows.get::<RequestParts>(&id)?.unwrap_or_else(|| vec![request.description]))
}

/// Adds the approval requests' explanations and the operators' logins to the result of [`describe`].
pub(crate) fn document(rows: &Rows, caller: &Subject, state: AccessState) -> Result<AccessDocument, Unreadable> {
    let (operators, mut document) = (rows.list::<Operators>(&[], None, OPERATORS_LISTED)?, AccessDocument::default());
    for (name, row) in &operators {
        document.logins.extend(rows.get::<Logins>(&row.subject)?.map(|logins| (name.to_string(), logins)));
    }
    let staff = if state.approvals.is_empty() { Staff::default() } else { Staff::new(rows, &operators)? };
    let name = operators.iter().find(|(_, row)| row.subject == *caller).map_or("", |(name, _)| name.as_str());
    let mut own = Vec::new();
    for (id, request, _) in &state.approvals {
        document.explanations.extend(rows.get::<Explanations>(id)?.map(|it| (*id, it)));
        if request.requester.identity == caller.as_str() || staff.is_one_person(name, &request.requester.name) {
            own.push(*id);
        }
    }
    Ok(AccessDocument { state, own_requests: Some(own), ..document })
}

/// Whether an operator must present a one-time password before the next change or restore.
pub fn needs_totp(rows: &Rows, subject: &Subject, cluster_ms: u64, wall: WallTime) -> Result<bool, Unreadable> {
    let Some(settings) = rows.get::<AccessSettings>(&())? else { return Ok(false) };
    let roles = query::operator_of(rows, subject)?.map_or_default(|(_, row)| row.roles);
    Ok(roles.iter().any(|role| settings.totp_roles.contains(role.name()))
        && !rows.get::<Authenticators>(subject)?.is_some_and(|it| it.is_verified(cluster_ms, wall)))
}

/// Whether sensitive changes need a second person's approval.
pub fn needs_approvals(rows: &Rows) -> Result<bool, Unreadable> {
    Ok(rows.get::<AccessSettings>(&())?.is_some_and(|it| it.needs_approvals))
}

/// Whether any approval request is stored, expired or not.
pub fn has_requests(rows: &Rows) -> Result<bool, Unreadable> {
    Ok(!rows.list::<Approvals>(&[], None, 1)?.is_empty())
}

/// The access control state that is visible to a caller.
pub fn describe(rows: &Rows, caller: &Subject, now: Now, is_stopped_room: bool) -> Result<AccessState, Unreadable> {
    let settings = rows.get::<AccessSettings>(&())?.unwrap_or_default();
    let (lifetime_ms, scope) = (settings.approval_ms, rows.get::<Scopes>(caller)?);
    let needs_totp = needs_totp(rows, caller, now.cluster_ms, now.wall)?;
    let mut state = AccessState { settings, needs_totp, ..AccessState::default() };
    for (id, approval) in rows.list::<Approvals>(&[], None, APPROVALS_MAX)? {
        let by_wall = if is_stopped_room { approval.left_by_wall_ms(lifetime_ms, now.wall) } else { u64::MAX };
        let left_ms = approval.left_ms(lifetime_ms, now.cluster_ms).min(by_wall);
        let is_visible = scope.as_ref().map_or(Ok(true), |scope| covers_request(rows, scope, id))?;
        state.approvals.extend((left_ms > 0 && is_visible).then_some((id, approval, left_ms)));
    }
    let mut after = None;
    loop {
        let page = query::operators(rows, after.as_ref(), PAGE_ROWS_MAX)?;
        for (name, row) in page.rows {
            state.scopes.extend(rows.get::<Scopes>(&row.subject)?.map(|scope| (name.to_string(), scope)));
            state.enrolled.extend(rows.get::<Authenticators>(&row.subject)?.map(|_| name.to_string()));
            after = Some(name);
        }
        if !page.has_more {
            return Ok(state);
        }
    }
}
