//! Read-only queries of access control.

use strongroom_access::Scope;
use strongroom_access::messages::AccessState;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_retention::guard::Now;

use super::APPROVALS_MAX;
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::catalog::retention::Tracked;
use crate::state::query::{self, PAGE_ROWS_MAX};
use crate::state::registry::access::{AccessSettings, Approvals, Authenticators, Scopes};

/// Whether a scope covers a registered or removed source.
pub fn covers(rows: &Rows, scope: &Scope, source: SourceId) -> Result<bool, Unreadable> {
    let document = match query::contract(rows, &source)? {
        None => rows.get::<Tracked>(&source)?.and_then(|it| it.final_policy),
        registered => registered,
    };
    Ok(scope.covers(source, document.as_ref().and_then(|it| it.contract().environment.as_ref())))
}

/// Whether an operator must present a one-time password before the next change or restore.
pub fn needs_totp(rows: &Rows, subject: &Subject, cluster_ms: u64, wall: WallTime) -> Result<bool, Unreadable> {
    let Some(settings) = rows.get::<AccessSettings>(&())? else { return Ok(false) };
    let roles = query::operator_of(rows, subject)?.map(|(_, row)| row.roles).unwrap_or_default();
    Ok(roles.iter().any(|role| settings.totp_roles.contains(role.name()))
        && !rows.get::<Authenticators>(subject)?.is_some_and(|it| it.is_verified(cluster_ms, wall)))
}

/// Whether any request is stored, expired or not.
pub fn has_requests(rows: &Rows) -> Result<bool, Unreadable> {
    Ok(!rows.list::<Approvals>(&[], None, 1)?.is_empty())
}

/// What a caller may know about access.
pub fn describe(rows: &Rows, caller: &Subject, now: Now, is_stopped_room: bool) -> Result<AccessState, Unreadable> {
    let settings = rows.get::<AccessSettings>(&())?.unwrap_or_default();
    let (lifetime_ms, scope) = (settings.approval_ms, rows.get::<Scopes>(caller)?);
    let needs_totp = needs_totp(rows, caller, now.cluster_ms, now.wall)?;
    let mut state = AccessState { settings, needs_totp, ..AccessState::default() };
    for (id, approval) in rows.list::<Approvals>(&[], None, APPROVALS_MAX)? {
        let by_wall = if is_stopped_room { approval.left_by_wall_ms(lifetime_ms, now.wall) } else { u64::MAX };
        let left_ms = approval.left_ms(lifetime_ms, now.cluster_ms).min(by_wall);
        let is_visible = match (&scope, approval.description.source) {
            (Some(scope), Some(source)) => covers(rows, scope, source)?,
            (scope, _) => scope.is_none(),
        };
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
