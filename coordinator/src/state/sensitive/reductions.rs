//! Describes the changes that reduce protection. They need an approval only while the cluster's guards setting
//! (`SetGuards`) is on.

use strongroom_access::protection::reductions;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::SourceId;
use strongroom_residency::Residency;
use strongroom_residency::lock::Lock;
use strongroom_retention::state::QUOTA_BYTES_DEFAULT;

use super::{Summary, name_of};
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::catalog::holdings::Holdings;
use crate::state::catalog::residency::read;
use crate::state::catalog::retention::{Holds, Tracked};
use crate::state::cluster::failover::{FailoverSettings, SetFailover};
use crate::state::command::Command;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::agents::Agents;
use crate::state::registry::depots::{DepotState, Depots};
use crate::state::registry::residency::{allows, location, rules};
use crate::state::registry::sources::Sources;

/// Describes how a command reduces protection, if it does. Changes to backup policies and policy locks are described
/// separately.
pub(super) fn of_command(cx: &Context<'_>, command: &Command) -> Summary {
    Ok(match command {
        Command::PauseSource(it) if it.is_paused => {
            let running = cx.change.get::<Sources>(&it.source)?.filter(|row| !row.is_paused);
            running.map(|row| format!("pause the backups of {} until they are resumed", row.facts.name))
        }
        Command::RetireSource(it) => {
            let (name, hold) = (name_of(cx, it.source)?, hold_note(cx, it.source)?);
            Some(format!("remove the source {name}{hold}: its backups end, and its snapshots stay"))
        }
        Command::SetDepotState(it) => {
            cx.change.get::<Depots>(&it.depot)?.filter(|row| row.state != it.to).and_then(|row| match it.to {
                DepotState::Active => None,
                DepotState::Draining => Some(format!("drain the depot {}: it gets no new copies", row.name)),
                DepotState::Lost => Some(format!("declare the depot {} lost: its copies no longer count", row.name)),
            })
        }
        Command::SetFailover(it) => failover(cx, it)?,
        _ => None,
    })
}

fn failover(cx: &Context<'_>, SetFailover { settings: after }: &SetFailover) -> Summary {
    let before = cx.change.get::<FailoverSettings>(&())?.unwrap_or_default();
    let limit = |rate| if rate == 0 { u64::MAX } else { rate };
    let is_weaker = (before.is_automatic && !after.is_automatic)
        || after.repair_delay_s > before.repair_delay_s
        || limit(after.repair_bytes_per_s) < limit(before.repair_bytes_per_s);
    let [from, to] = [&before, after].map(|it| {
        let (mode, rate) = (if it.is_automatic { "automatic" } else { "manual" }, it.repair_bytes_per_s);
        let rate = if rate == 0 { "full speed".to_owned() } else { format!("{rate} B/s") };
        format!("{mode} (repair after {} s, at {rate})", it.repair_delay_s)
    });
    Ok(is_weaker.then(|| format!("change storage failover from {from} to {to}")))
}

fn hold_note(cx: &Context<'_>, source: SourceId) -> Result<&'static str, Fault> {
    Ok(if cx.change.get::<Holds>(&source)?.is_some_and(|holds| !holds.is_empty()) { ", despite a hold" } else { "" })
}

/// Describes the ways in which a new backup policy reduces protection.
pub(super) fn of_policy(
    cx: &Context<'_>,
    source: SourceId,
    before: &BackupPolicy,
    after: &BackupPolicy,
) -> Result<Vec<String>, Fault> {
    let mut effects =
        of_rules(cx, source, &Residency { policy: rules(&cx.change, after)?, ..read(&cx.change, source)? })?;
    let has_default = cx.change.get::<Tracked>(&source)?.is_some_and(|it| it.has_default_quota);
    let default_quota = if has_default { QUOTA_BYTES_DEFAULT } else { 0 };
    effects.extend(reductions(before, after, default_quota).into_iter().map(str::to_owned));
    Ok(effects)
}

/// Describes the ways in which a new policy lock reduces protection.
pub(super) fn of_lock(cx: &Context<'_>, source: SourceId, lock: Lock) -> Result<Vec<String>, Fault> {
    of_rules(cx, source, &Residency { lock: Some(lock), ..read(&cx.change, source)? })
}

/// Describes the copies that new residency rules would delete, and whether the rules would exclude the source's agent.
fn of_rules(cx: &Context<'_>, source: SourceId, after: &Residency) -> Result<Vec<String>, Fault> {
    let (rows, before, mut effects) = (&cx.change, read(&cx.change, source)?, Vec::new());
    for ((_, depot), holding) in rows.list_before::<Holdings>(source.as_bytes(), None, PAGE_ROWS_MAX)? {
        let Some(row) = rows.get::<Depots>(&depot)?.filter(|_| holding.removed.is_none()) else { continue };
        if allows(rows, &before, depot, &row)? && !allows(rows, after, depot, &row)? {
            let hold = hold_note(cx, source)?;
            effects.push(format!("the copy in depot {} is deleted without a trash period{hold}", row.name));
        }
    }
    if let Some(row) = rows.get::<Sources>(&source)?
        && let Some(agent) = rows.get::<Agents>(&row.facts.agent)?
        && location(rows, &agent.site)?.is_some_and(|at| before.site(&at).is_allowed() && !after.site(&at).is_allowed())
    {
        effects.push(format!("its agent {} may no longer back it up", agent.name));
    }
    Ok(effects)
}
