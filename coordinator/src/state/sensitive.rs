//! Recognises and describes the commands that need a second person's approval while approvals are on.
//!
//! With the second generation of guards, these are all commands but those that `harmless` lists.
//!
//! An approval is bound to the description, so the description must cover every effect of the command. All members must
//! compute the same description, so a change to its wording needs a new feature level.

mod harmless;
mod keys;
mod others;
mod reductions;

use serde_json::Value;
use strongroom_access::approval::{Description, shortens};
use strongroom_access::messages::{Change as Access, KeyChange};
use strongroom_core::contract::BackupPolicy;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_residency::events::Event;
use strongroom_residency::lock::SignedLock;
use strongroom_residency::messages::Change as Residency;
use strongroom_retention::change::Change as Retention;

use crate::state::access::{ChangeAccess, GrantRoles, joins_others, require_approvers};
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::text::Name;
use crate::state::catalog::retention::{ChangeRetention, Holds, erasures};
use crate::state::cluster::guards::{self, Guards, SECOND_GENERATION};
use crate::state::command::Command;
use crate::state::enrolment::tokens::JoinRole;
use crate::state::keys::ChangeKeys;
use crate::state::registry::access::AccessSettings;
use crate::state::registry::contracts::Contracts;
use crate::state::registry::operators::registered;
use crate::state::registry::places::{Jurisdictions, PutJurisdiction};
use crate::state::registry::policies::{ChangeResidency, Defaults};
use crate::state::registry::residency::{lock_of, rules};
use crate::state::registry::settings::RetentionSettings;
use crate::state::registry::sources::{RetiredSources, Sources};

type Summary = Result<Option<String>, Fault>;

/// Describes what a second person must approve before an operator's command takes effect; `None` if nothing.
pub(crate) fn describe(cx: &Context<'_>, command: &Command) -> Result<Option<Description>, Fault> {
    describe_with_guards(cx, command, false)
}

/// Like [`describe`]. With `assumes_guards`, it behaves as if the guards setting were on, so changes that reduce
/// protection need approval too.
pub(crate) fn describe_with_guards(
    cx: &Context<'_>,
    command: &Command,
    assumes_guards: bool,
) -> Result<Option<Description>, Fault> {
    let Some(settings) = cx.change.get::<AccessSettings>(&())?.filter(|it| it.needs_approvals) else { return Ok(None) };
    if registered(cx, cx.actor)?.is_none() {
        return Ok(None);
    }
    let mut confidential: Option<_> = None;
    let is_guarded =
        assumes_guards || (cx.has_level(FeatureLevel::GOVERNANCE)? && cx.change.get::<Guards>(&())? == Some(true));
    let summary = match command {
        Command::SetContract(it) => policy(cx, it.source, it.contract.contract(), is_guarded)?,
        Command::PauseSource(_) | Command::RetireSource(_) | Command::SetDepotState(_) | Command::SetFailover(_)
            if is_guarded =>
        {
            reductions::of_command(cx, command)?
        }
        Command::ChangeResidency(ChangeResidency(Residency::Lock { source, lock, .. })) => {
            relock(cx, *source, lock, is_guarded)?
        }
        Command::PutJurisdiction(it) => jurisdiction(cx, it)?,
        Command::ChangeResidency(ChangeResidency(change)) => residency(cx, change)?,
        Command::ChangeRetention(it) => retention(cx, it)?,
        Command::ChangeErasure(it) => {
            confidential.clone_from(&it.details);
            let action = match it.encrypted {
                None => format!("withdraw the erasure {:016x}", it.id),
                Some(_) if erasures::read(&cx.change, it.source)?.active().any(|entry| entry.id == it.id) => {
                    format!("replace the erasure {:016x}", it.id)
                }
                // Omit the id: it is random, so it differs when the approved command is repeated.
                Some(_) => "add the erasure".to_owned(),
            };
            Some(format!("{action} of a record of {}", name_of(cx, it.source)?))
        }
        Command::SetGuards(it) => (!it.is_on).then(|| "turn the guards off".to_owned()),
        Command::SetTrashPeriod(it) => {
            let before = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default().trash_ms;
            let (from, to) = (before / 1_000, it.trash_ms / 1_000);
            (it.trash_ms < before).then(|| format!("shorten the trash period from {from} s to {to} s"))
        }
        Command::ChangeKeys(ChangeKeys(KeyChange::Publish(document))) => keys::revocation(cx, document)?,
        Command::ChangeAccess(ChangeAccess(Access::Configure(next))) => {
            settings.is_weakened_by(next).then(|| format!("change the access settings from {settings} to {next}"))
        }
        Command::ChangeAccess(ChangeAccess(Access::ResetTotp(name))) => {
            Some(format!("reset the authenticator of {name}"))
        }
        Command::ChangeAccess(ChangeAccess(Access::Restore { source, snapshot, details })) => {
            confidential = Some(details.clone());
            Some(format!("restore snapshot {snapshot} of {} over a live system", name_of(cx, *source)?))
        }
        command => people(cx, command)?,
    };
    let is_strict = assumes_guards || guards::generation(&cx.change)? >= SECOND_GENERATION;
    let summary = match summary {
        None if is_strict && !harmless::is_harmless(cx, command)? => Some(others::describe(cx, command)?),
        summary => summary,
    };
    Ok(summary.map(|summary| Description { source: command.source(), summary, confidential }))
}

fn name_of(cx: &Context<'_>, source: SourceId) -> Result<String, Fault> {
    let facts = cx.change.get::<Sources>(&source)?.map(|row| row.facts);
    let facts = facts.or(cx.change.get::<RetiredSources>(&source)?.map(|row| row.facts));
    Ok(facts.map_or_else(|| source.to_string(), |facts| facts.name.to_string()))
}

/// Describes changes to operators. These changes need approval, because a requester could otherwise create or
/// impersonate their own approver.
fn people(cx: &Context<'_>, command: &Command) -> Summary {
    let unscoped = |name: &Name, subject, roles| GrantRoles { name: name.clone(), subject, roles, scope: None };
    let grant = match command {
        Command::AddOperator(it) => unscoped(&it.name, Some(it.subject.clone()), it.roles.clone()),
        Command::SetOperatorRoles(it) => unscoped(&it.name, None, it.roles.clone()),
        Command::GrantRoles(it) => it.clone(),
        Command::RemoveOperator(it) => {
            require_approvers(cx, Some(&it.name))?;
            let summary = format!("remove the operator {}, whose logins link two other operators", it.name);
            return Ok(joins_others(cx, &it.name)?.then_some(summary));
        }
        Command::ChangeAccess(ChangeAccess(Access::Link { operator, login, is_linked: false })) => {
            return Ok(Some(format!("unlink the login {login} from the operator {operator}")));
        }
        Command::MintToken(it) if it.terms.role == JoinRole::Operator => {
            let name = it.terms.name_hint.as_ref().map_or("", Name::as_str);
            return Ok(Some(format!("create an enrolment token for the operator {name}")));
        }
        _ => return Ok(None),
    };
    if grant.scope.is_some() || !grant.roles.iter().any(|role| role.approves()) {
        require_approvers(cx, Some(&grant.name))?;
    }
    let verb = if grant.subject.is_some() { "register" } else { "change the roles of" };
    let mut granted = grant.granted();
    if cx.has_level(FeatureLevel::GOVERNANCE)? {
        for source in grant.scope.iter().flat_map(|scope| &scope.sources) {
            granted = granted.replace(&source.to_string(), &name_of(cx, *source)?);
        }
    }
    Ok(Some(format!("{verb} the operator {} as {granted}", grant.name)))
}

fn policy(cx: &Context<'_>, source: SourceId, after: &BackupPolicy, is_guarded: bool) -> Summary {
    let Some(before) = cx.change.get::<Contracts>(&source)? else { return Ok(None) };
    let before = before.contract();
    let widens = rules(&cx.change, before)?.difference(&rules(&cx.change, after)?).widens();
    let mut effects = if is_guarded { reductions::of_policy(cx, source, before, after)? } else { Vec::new() };
    // Ending continuous protection needs approval even with the guards setting off. No earlier release has continuous
    // protection, so there is no earlier behaviour to preserve.
    if before.is_continuous() && !after.is_continuous() && cx.has_level(FeatureLevel::GOVERNANCE)? {
        effects.insert(0, "continuous protection ends".to_owned());
    }
    let verb = match (widens, shortens(&before.retention, &after.retention) || after.shortens_tag_rules(before)) {
        (true, true) => "widen the residency and shorten the retention",
        (true, false) => "widen the residency",
        (false, true) => "shorten the retention",
        (false, false) if effects.is_empty() => return Ok(None),
        (false, false) => "reduce the protection",
    };
    let summary = format!("{verb} of {}: {}", name_of(cx, source)?, differences(before, after).join("; "));
    Ok(Some(with_effects(summary, &effects)))
}

fn with_effects(summary: String, effects: &[String]) -> String {
    if effects.is_empty() { summary } else { format!("{summary}. Effects: {}", effects.join("; ")) }
}

/// The JSON keys in which two backup policies differ, sorted.
fn changed_keys(before: &BackupPolicy, after: &BackupPolicy) -> std::collections::BTreeSet<String> {
    let [before, after] = [before, after].map(|it| serde_json::to_value(it).unwrap_or_default());
    let keys = [&before, &after].into_iter().filter_map(Value::as_object).flat_map(serde_json::Map::keys);
    keys.filter(|key| before.get(key) != after.get(key)).cloned().collect()
}

/// Describes each setting that differs between two backup policies, sorted by JSON key.
fn differences(before: &BackupPolicy, after: &BackupPolicy) -> Vec<String> {
    let keys = changed_keys(before, after);
    let [before, after] = [before, after].map(|it| serde_json::to_value(it).unwrap_or_default());
    let shown = |policy: &Value, key: &str| policy.get(key).map_or_else(|| "unset".to_owned(), Value::to_string);
    keys.iter().map(|key| format!("{key} from {} to {}", shown(&before, key), shown(&after, key))).collect()
}

/// Describes a change to the countries of a jurisdiction that is in use. Policies can allow or forbid a jurisdiction,
/// so both adding and removing a country can widen a policy.
fn jurisdiction(cx: &Context<'_>, put: &PutJurisdiction) -> Summary {
    let before = cx.change.get::<Jurisdictions>(&put.name)?.filter(|row| row.references > 0 && row.codes != put.codes);
    let codes = put.codes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    Ok(before.map(|_| format!("change the countries of {} to {codes}", put.name)))
}

fn residency(cx: &Context<'_>, change: &Residency) -> Summary {
    let defaults = cx.change.get::<Defaults>(&())?.unwrap_or_default();
    Ok(match change {
        Residency::SetDefault(new) if defaults.iter().any(|old| old.scope == new.scope && old != new) => {
            Some(format!("replace the residency default of {} with {}", new.scope, serde_json::json!(new)))
        }
        Residency::RemoveDefault(scope) if defaults.iter().any(|old| old.scope == *scope) => {
            Some(format!("remove the residency default of {scope}"))
        }
        _ => None,
    })
}

fn relock(cx: &Context<'_>, source: SourceId, lock: &SignedLock, is_guarded: bool) -> Summary {
    let Ok(after) = lock.contents() else { return Ok(None) };
    let widens = lock_of(&cx.change, source)?.is_some_and(|before| before.policy.difference(&after.policy).widens());
    let verb = if widens { "widen" } else { "narrow" };
    let summary = format!("{verb} the policy lock of {} to {}", name_of(cx, source)?, Event::rules(&after.policy));
    let effects = if is_guarded { reductions::of_lock(cx, source, after)? } else { Vec::new() };
    Ok((widens || !effects.is_empty()).then(|| with_effects(summary, &effects)))
}

fn retention(cx: &Context<'_>, ChangeRetention { source, change, .. }: &ChangeRetention) -> Summary {
    let name = name_of(cx, *source)?;
    Ok(match change {
        Retention::Erase => Some(format!("erase all snapshots of {name} from every depot")),
        Retention::Forget { sequences, policy_version: None } => {
            let numbers: Vec<String> =
                sequences.ranges().iter().map(|(first, last)| format!("{first}-{last}")).collect();
            Some(format!("forget the snapshots number {} of {name} ahead of their retention", numbers.join(",")))
        }
        Retention::ReleaseHold { id, reason } => {
            let hold = cx.change.get::<Holds>(source)?.unwrap_or_default().into_iter().find(|hold| hold.id == *id);
            let why = reason.as_str();
            hold.map(|hold| format!("release hold {id:08x} on {name} ({}), because: {why}", hold.reason.as_str()))
        }
        _ => None,
    })
}
