//! The command that changes the settings of access control, approves or rejects approval requests, and verifies
//! one-time passwords.

use serde::{Deserialize, Serialize};
use strongroom_access::approval::Confidential;
use strongroom_access::messages::Change;
use strongroom_access::totp::{self, Secret};
use strongroom_access::{APPROVAL_MS_MAX, Settings};

use super::approvals::{self, APPROVALS_MAX};
use super::people;
use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::text::{Name, Subject};
use crate::state::registry::access::{AccessSettings, Authenticator, Authenticators};
use crate::state::registry::operators::{OperatorRole, Operators, registered};

/// Maximum size of the confidential part of an approval request.
const CONFIDENTIAL_BYTES_MAX: usize = 32 << 10;

/// An operator's access control command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAccess(pub Change);

impl Effect for ChangeAccess {
    fn audited(&self) -> Option<Audited> {
        let (action, object) = match &self.0 {
            Change::Configure(settings) => ("access.set", settings.to_string()),
            Change::Approve(id) => ("approval.grant", format!("{id:016x}")),
            Change::Reject(id) => ("approval.reject", format!("{id:016x}")),
            Change::Restore { source, snapshot, .. } => ("restore.authorise", format!("{source} {snapshot}")),
            Change::EnrolTotp { .. } => ("totp.enrol", "self".to_owned()),
            Change::VerifyTotp(_) => ("totp.verify", "self".to_owned()),
            Change::ResetTotp(name) => ("totp.reset", format!("of {name}")),
            Change::Link { operator, login, is_linked } => {
                (if *is_linked { "operator.link" } else { "operator.unlink" }, format!("{operator} {login}"))
            }
            Change::Expire | Change::Request(_) | Change::Explain(..) => return None,
        };
        Some(Audited { action, object: printable(&object) })
    }

    fn retry(&self) -> Retry {
        if self.0 == Change::Expire { Retry::Idempotent } else { Retry::NeedsSession }
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + 3 * APPROVALS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        match &self.0 {
            Change::Configure(settings) => configure(cx, settings)?,
            Change::Approve(id) => approvals::approve(cx, *id)?,
            Change::Reject(id) => approvals::reject(cx, *id)?,
            Change::Restore { details, .. } => require(fits(details), Refusal::TooLong)?,
            Change::Request(parts) => approvals::file_combined(cx, parts)?,
            Change::Explain(id, explanation) => {
                require(explanation.plan.as_ref().is_none_or(fits), Refusal::TooLong)?;
                approvals::explain(cx, *id, explanation)?;
            }
            Change::Link { operator, login, is_linked } => people::link(cx, operator, login, *is_linked)?,
            Change::EnrolTotp { secret, code } => {
                let subject = caller(cx)?;
                cx.need_none::<Authenticators>(&subject, ResourceKind::Authenticator)?;
                accept(cx, &subject, secret, *code, None)?;
            }
            Change::VerifyTotp(code) => {
                let subject = caller(cx)?;
                let known = cx.change.get::<Authenticators>(&subject)?.ok_or(Refusal::NotEnrolled)?;
                accept(cx, &subject, &known.secret, *code, Some(known.step))?;
            }
            Change::ResetTotp(name) => {
                let name = Name::new(name).map_err(|_| Refusal::Missing(ResourceKind::Operator))?;
                let subject = cx.need::<Operators>(&name, ResourceKind::Operator)?.subject;
                cx.need::<Authenticators>(&subject, ResourceKind::Authenticator)?;
                cx.change.remove::<Authenticators>(&subject);
            }
            Change::Expire => approvals::expire_by_wall_clock(cx)?,
        }
        Ok(Answer::Applied)
    }
}

fn fits(text: &Confidential) -> bool {
    text.keyring.len() + text.ciphertext.len() <= CONFIDENTIAL_BYTES_MAX
}

fn caller(cx: &Context<'_>) -> Result<Subject, Fault> {
    Ok(registered(cx, cx.actor)?.ok_or(Refusal::Forbidden)?.1.subject)
}

/// Verifies and records a one-time password. To prevent replay, its TOTP time step must be later than `used`, the step
/// of the last accepted password.
fn accept(cx: &mut Context<'_>, subject: &Subject, secret: &Secret, code: u32, used: Option<u64>) -> Result<(), Fault> {
    let step = totp::step_of(secret, code, cx.wall).ok_or(Refusal::WrongCode)?;
    require(Some(step) > used, Refusal::UsedCode)?;
    cx.put::<Authenticators>(
        subject,
        &Authenticator { secret: *secret, step, verified_ms: cx.now_ms, verified: cx.wall },
    )
}

fn configure(cx: &mut Context<'_>, settings: &Settings) -> Result<(), Fault> {
    require(settings.approval_ms <= APPROVAL_MS_MAX, Refusal::TooLong)?;
    let are_roles = settings.totp_roles.iter().all(|name| OperatorRole::named(name).is_some());
    require(settings.approval_ms > 0 && are_roles, Refusal::Malformed)?;
    if let Some((_, own)) = registered(cx, cx.actor)?
        && own.roles.iter().any(|role| settings.totp_roles.contains(role.name()))
    {
        require(cx.change.get::<Authenticators>(&own.subject)?.is_some(), Refusal::NotEnrolled)?;
    }
    let before = cx.change.get::<AccessSettings>(&())?.unwrap_or_default();
    if settings.needs_approvals {
        people::require_approvers(cx, None)?;
    }
    // Discard all approval requests when approvals are turned off or their lifetime is raised. A longer lifetime would
    // otherwise revive expired approvals.
    if !settings.needs_approvals || settings.approval_ms > before.approval_ms {
        approvals::remove_all(cx)?;
    }
    cx.put::<AccessSettings>(&(), settings)
}
