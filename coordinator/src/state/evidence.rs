//! Copies names, policies and catalog state into the audit log, because reports need them after later commands have
//! overwritten their rows.

pub mod catalog;
mod policy;

use std::collections::BTreeSet;

use strongroom_core::features::FeatureLevel;
use strongroom_model::evidence::NAME_ACTION;

use crate::state::audit::printable;
use crate::state::base::actor::Actor;
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::tables::tables;
use crate::state::base::text::{Name, Subject};
use crate::state::command::Command;
use crate::state::identity::subject::{Named, named};
use crate::state::registry::agents::Agents;
use crate::state::registry::contracts::{BackupPolicyDocument, Contracts};
use crate::state::registry::depots::Depots;
use crate::state::registry::operators::{OperatorIdentities, OperatorRole, Operators};

tables! {
    /// The name that the audit log last recorded for each identity.
    AuditedNames = AUDITED_NAMES: Subject => Name;
}

/// Names and a backup policy to copy into the audit log. They are read before a command is applied, because the command
/// may remove them.
pub(crate) struct PendingEvidence {
    names: Vec<(Subject, Name)>,
    policy: Option<BackupPolicyDocument>,
}

impl PendingEvidence {
    /// Reads the names and the backup policy that the audit log must preserve for `command`. Returns `None` until
    /// `FeatureLevel::GOVERNANCE` is enabled.
    pub(crate) fn read(cx: &Context<'_>, command: &Command) -> Result<Option<Self>, Fault> {
        if !cx.has_level(FeatureLevel::GOVERNANCE)? {
            return Ok(None);
        }
        let mut names = Vec::new();
        if let Actor::Identity(subject) = cx.actor
            && command.is_audited()
        {
            names.extend(name_of(cx, subject)?.map(|name| (subject.clone(), name)));
        }
        names.extend(match command {
            Command::AddOperator(it) => Some((it.subject.clone(), it.name.clone())),
            Command::GrantRoles(it) => it.subject.clone().map(|subject| (subject, it.name.clone())),
            Command::RemoveOperator(it) => {
                cx.change.get::<Operators>(&it.name)?.map(|row| (row.subject, it.name.clone()))
            }
            Command::RemoveDepot(it) => cx.change.get::<Depots>(&it.depot)?.map(|row| (row.subject, row.name)),
            _ => None,
        });
        let policy =
            if let Command::SetContract(it) = command { cx.change.get::<Contracts>(&it.source)? } else { None };
        Ok(Some(Self { names, policy }))
    }

    /// After `command` has succeeded, adds the audit events that preserve names, roles, policy changes and catalog
    /// state for reports.
    pub(crate) fn record(self, cx: &mut Context<'_>, command: &Command) -> Result<(), Fault> {
        for (subject, name) in self.names {
            if cx.change.get::<AuditedNames>(&subject)?.as_ref() != Some(&name) {
                let operator = cx.change.get::<Operators>(&name)?.filter(|row| row.subject == subject);
                let roles = operator.map_or_default(|row| format!(" roles={}", listed(&row.roles)));
                cx.audit((NAME_ACTION, printable(&format!("{subject} {name}{roles}"))));
                cx.put::<AuditedNames>(&subject, &name)?;
            }
        }
        let (name, roles) = match command {
            Command::AddOperator(it) => (&it.name, &it.roles),
            Command::SetOperatorRoles(it) => (&it.name, &it.roles),
            Command::SetContract(it) => return self.policy.map_or(Ok(()), |before| policy::record(cx, &before, it)),
            _ => return catalog::record(cx, command),
        };
        cx.audit(("operator.grant", printable(&format!("{name} {}", listed(roles)))));
        Ok(())
    }
}

fn listed(roles: &BTreeSet<OperatorRole>) -> String {
    roles.iter().map(|role| role.name()).collect::<Vec<_>>().join(",")
}

fn name_of(cx: &Context<'_>, subject: &Subject) -> Result<Option<Name>, Fault> {
    Ok(match named(subject) {
        Some(Named::Agent(agent)) => cx.change.get::<Agents>(&agent)?.map(|row| row.name),
        Some(Named::Depot(depot)) => cx.change.get::<Depots>(&depot)?.map(|row| row.name),
        Some(Named::Operator) => cx.change.get::<OperatorIdentities>(subject)?,
        Some(Named::Member(_)) | None => None,
    })
}
