//! Shows and changes the settings for approvals and one-time passwords.

pub mod approvals;
pub(crate) mod write_limit;
pub mod pending;
pub mod people;
pub mod requests;
pub mod totp;

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_access::messages::{AccessDocument, AccessState, Change};
use strongroom_access::{APPROVAL_MS_MAX, Settings};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::registry::OperatorRole;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{ChangeAccess, GetAccessRequest, Listing};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::operators::operators;

impl Coordinator {
    /// The state of access control. Under a leader that is too old, everything is off.
    pub(crate) fn access(&mut self) -> Result<AccessState, Failure> {
        Ok(self.access_document()?.state)
    }

    /// The same, with the explanations of requests and the operators' logins.
    pub(crate) fn access_document(&mut self) -> Result<AccessDocument, Failure> {
        let what = "can't read the access settings";
        Ok(self.document(what, |mut rpc| async move { rpc.get_access(GetAccessRequest {}).await })?.unwrap_or_default())
    }

    pub(crate) fn change_access(&mut self, change: &Change, what: &str) -> Result<(), Failure> {
        self.execute(Command::ChangeAccess(ChangeAccess { change: serde_json::to_vec(change).attempt(|| what)? }), what)
    }
}

/// The settings of access control.
#[derive(Serialize, schemars::JsonSchema)]
pub struct AccessSettings {
    /// Whether sensitive requests need a second person.
    pub approvals: bool,
    /// How long a request waits for its approval, and how long an approval then lasts.
    pub approval_expiry_ms: u64,
    /// The roles whose holders need a one-time password.
    pub totp_roles: BTreeSet<String>,
    /// Whether a change was made.
    pub done: bool,
}

/// New settings. What is not given stays as it is.
#[derive(Clone, Copy, Debug, Default)]
pub struct AccessUpdate<'a> {
    /// Whether sensitive requests need a second person.
    pub approvals: Option<bool>,
    /// The lifetime of requests and approvals, in seconds.
    pub approval_expiry_s: Option<u64>,
    /// The roles that need a one-time password, or `none`.
    pub totp_roles: Option<&'a [String]>,
}

fn roles(names: &[String]) -> Result<BTreeSet<String>, Failure> {
    let role = |name: &str| {
        OperatorRole::named(name).map(|role| role.name().to_owned()).ok_or_else(|| {
            let known = OperatorRole::ALL.map(OperatorRole::name).join(", ");
            Failure::new(Code::Usage, format!("{name} is not a role"))
                .advise(format!("Give `none`, or some of: {known}."))
        })
    };
    names.iter().map(|name| name.trim()).filter(|name| *name != "none").map(role).collect()
}

/// Enrolling an operator needs an approval too, so the first approver must be enrolled before approvals are on.
fn require_enrolled_approver(coordinator: &mut Coordinator) -> Result<(), Failure> {
    let (own, mut others) = (coordinator.own().to_string(), operators(coordinator)?);
    let approves = |role: &String| OperatorRole::named(role).is_some_and(OperatorRole::approves);
    let people = people::grouped(&others, &coordinator.access_document()?);
    let name = others.iter().find(|it| it.identity == own).map_or_default(|it| it.name.clone());
    others.retain(|it| !people.is_same(&name, &it.name) && it.roles.iter().any(approves));
    let certificates = coordinator.list(Listing::Certificates, "can't list the certificates")?;
    let is_theirs =
        |row: &Row| matches!(row, Row::Certificate(it) if others.iter().any(|other| other.identity == it.identity));
    match others.first().filter(|_| !certificates.iter().any(is_theirs)) {
        None => Ok(()),
        Some(other) => {
            Err(Failure::new(Code::GroupRefused, "nobody could approve your requests: no other approver has enrolled")
                .advise(format!(
                    "Run `strongroom operator token {}`, and have them run `strongroom operator enrol`.",
                    other.name
                )))
        }
    }
}

/// Returns the settings after an update, which is only validated unless `applies` is set.
pub fn set(client: &Client, update: AccessUpdate<'_>, applies: bool) -> Result<AccessSettings, Failure> {
    let expiry_ms = update.approval_expiry_s.map(|seconds| seconds.saturating_mul(1_000));
    if expiry_ms.is_some_and(|ms| !(1..=APPROVAL_MS_MAX).contains(&ms)) {
        return Err(Failure::new(Code::Usage, "the expiry of approvals is out of range")
            .advise("Give a duration from 1s to 30d."));
    }
    let totp_roles = update.totp_roles.map(roles).transpose()?;
    let mut coordinator = if applies { Coordinator::open(client) } else { Coordinator::look(client) }?;
    let before = coordinator.access()?.settings;
    let after = Settings {
        needs_approvals: update.approvals.unwrap_or(before.needs_approvals),
        approval_ms: expiry_ms.unwrap_or(before.approval_ms),
        totp_roles: totp_roles.unwrap_or_else(|| before.totp_roles.clone()),
    };
    if after.needs_approvals && !before.needs_approvals {
        require_enrolled_approver(&mut coordinator)?;
    }
    let done = applies && after != before;
    if done {
        coordinator.change_access(&Change::Configure(after.clone()), "the access settings were not changed")?;
    }
    Ok(AccessSettings {
        approvals: after.needs_approvals,
        approval_expiry_ms: after.approval_ms,
        totp_roles: after.totp_roles,
        done,
    })
}

/// Whether restores of records need a second person's approval.
pub fn needs_approvals(client: &Client) -> Result<bool, Failure> {
    Ok(Coordinator::look(client)?.access()?.settings.needs_approvals)
}
