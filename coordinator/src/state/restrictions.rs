//! Lists the restrictions that depots keep for a recovery, and plans the commands that bring lost ones back.
//!
//! A returned item can only tighten: it adds holds, closes countries, lengthens retention, or is a later signed revision of
//! a keyring or a policy lock. So it needs no more trust than a depot has.

use serde::{Deserialize, Serialize};
use strongroom_access::messages::KeyChange;
use strongroom_core::contract::{BackupPolicy, Jurisdiction, Retention};
use strongroom_core::id::SourceId;
use strongroom_core::seal::Keyring;
use strongroom_model::restrictions::{Reply, ReturnedItem};
use strongroom_residency::lock::SignedLock;
use strongroom_residency::messages::Change as Residency;
use strongroom_residency::rules::Policy;
use strongroom_retention::change::Change;
use strongroom_retention::holds::{Hold, Scope};

use super::agent_tasks::all;
use super::base::rows::{Rows, Unreadable};
use super::catalog::retention::{ChangeRetention, Holds, holds, newest};
use super::cluster::forced_bootstrap::{ForcedBootstrapRow, Refoundings};
use super::command::Command;
use super::keys::{ChangeKeys, KeySets};
use super::query::{self, PAGE_ROWS_MAX};
use super::registry::contracts::{BackupPolicyDocument, Contracts};
use super::registry::policies::{ChangeResidency, Locks};
use super::registry::residency::rules;
use super::registry::sources::SetContract;

/// A page ends once its items have this size.
const PAGE_BYTES: usize = 1 << 20;

/// The restrictions in a source's policy.
#[derive(Serialize, Deserialize)]
struct Rules {
    residency: Policy,
    lock: Option<SignedLock>,
    retention: Retention,
    copies: u8,
    regions: u8,
}

/// The commands that apply a returned item.
#[derive(Default)]
pub(crate) struct Tightening {
    pub(crate) commands: Vec<Command>,
    /// Whether a part needs a source or a snapshot that the cluster does not have yet.
    pub(crate) waits: bool,
}

fn lineage_of(recovery: &ForcedBootstrapRow) -> String {
    format!("{}-{}-{}", recovery.member, recovery.last.index.0, recovery.at_ms)
}

/// Identifies the latest recovery.
pub(crate) fn lineage(rows: &Rows) -> Result<String, Unreadable> {
    Ok(all::<Refoundings>(rows)?.last().map_or_default(|(_, it)| lineage_of(it)))
}

/// A page of the restrictions. The first one has the keyrings and the holds too.
pub(crate) fn page(rows: &Rows, after: Option<SourceId>) -> Result<Reply, Unreadable> {
    let mut reply = Reply::default();
    if after.is_none() {
        reply
            .items
            .extend(all::<KeySets>(rows)?.into_iter().map(|(domain, it)| (format!("keys/{domain}"), it.keyring)));
        for (source, holds) in all::<Holds>(rows)?.into_iter().filter(|(_, holds)| !holds.is_empty()) {
            reply.items.insert(format!("holds/{source}"), serde_json::to_string(&holds).unwrap_or_default());
        }
    }
    let (policies, mut bytes) = (rows.list::<Contracts>(&[], after.as_ref(), PAGE_ROWS_MAX)?, 0);
    reply.next = policies.last().filter(|_| policies.len() == PAGE_ROWS_MAX).map(|(source, _)| source.to_string());
    for (source, document) in policies {
        let policy @ &BackupPolicy { retention, copies, regions, .. } = document.contract();
        let item =
            Rules { residency: rules(rows, policy)?, lock: rows.get::<Locks>(&source)?, retention, copies, regions };
        let content = serde_json::to_string(&item).unwrap_or_default();
        bytes += content.len();
        reply.items.insert(format!("rules/{source}"), content);
        if bytes >= PAGE_BYTES {
            reply.next = Some(source.to_string());
            break;
        }
    }
    Ok(reply)
}

/// Whether a recovery has lost the state that an item comes from. An older item may have been lifted on purpose.
fn was_lost(rows: &Rows, item: &ReturnedItem) -> Result<bool, Unreadable> {
    let mut lineage = String::new();
    for (_, recovery) in all::<Refoundings>(rows)? {
        if lineage == item.lineage {
            return Ok(item.index > recovery.last.index.0);
        }
        lineage = lineage_of(&recovery);
    }
    // Unless it is current, it comes from an earlier recovery that this state does not know.
    Ok(!lineage.is_empty() && lineage != item.lineage)
}

/// Plans to apply what is stricter in a returned item. One that can't be read changes nothing.
pub(crate) fn tighten(rows: &Rows, item: &ReturnedItem) -> Result<Tightening, Unreadable> {
    let Some((kind, subject)) = item.key.split_once('/') else { return Ok(Tightening::default()) };
    if !was_lost(rows, item)? {
        return Ok(Tightening::default());
    }
    match (kind, subject.parse::<SourceId>()) {
        ("keys", _) => keyring(rows, &item.content),
        ("holds", Ok(source)) => missing_holds(rows, source, serde_json::from_str(&item.content).unwrap_or_default()),
        ("rules", Ok(source)) => serde_json::from_str(&item.content)
            .map_or_else(|_| Ok(Tightening::default()), |it| policy(rows, source, &it)),
        _ => Ok(Tightening::default()),
    }
}

fn keyring(rows: &Rows, document: &str) -> Result<Tightening, Unreadable> {
    let Ok(returned) = Keyring::from_json(document.as_bytes()) else { return Ok(Tightening::default()) };
    let is_newer = rows.get::<KeySets>(&returned.domain())?.is_none_or(|it| it.revision < returned.revision());
    let publish = is_newer.then(|| ChangeKeys(KeyChange::Publish(document.to_owned())).into());
    Ok(Tightening { commands: publish.into_iter().collect(), waits: false })
}

fn missing_holds(rows: &Rows, source: SourceId, returned: Vec<Hold>) -> Result<Tightening, Unreadable> {
    if query::source(rows, &source)?.is_none() && query::retired_source(rows, &source)?.is_none() {
        return Ok(Tightening { commands: Vec::new(), waits: true });
    }
    let (known, newest, mut tightening) = (holds(rows, source)?, newest(rows, source)?, Tightening::default());
    for Hold { id, scope, reason, .. } in returned.into_iter().filter(|hold| known.iter().all(|it| it.id != hold.id)) {
        if matches!(scope, Scope::Snapshot(sequence) if sequence > newest) {
            tightening.waits = true;
        } else {
            let change = Change::AddHold { id, scope, reason };
            tightening.commands.push(ChangeRetention { source, change, is_stopped_room: false }.into());
        }
    }
    Ok(tightening)
}

fn policy(rows: &Rows, source: SourceId, returned: &Rules) -> Result<Tightening, Unreadable> {
    let Some(document) = rows.get::<Contracts>(&source)? else {
        return Ok(Tightening { commands: Vec::new(), waits: true });
    };
    let (before, lock, mut commands) = (document.contract(), rows.get::<Locks>(&source)?, Vec::<Command>::new());
    let version = |lock: Option<&SignedLock>| lock.and_then(|it| it.contents().ok()).map(|it| it.version);
    if let Some(newer) = returned.lock.clone().filter(|it| version(Some(it)) > version(lock.as_ref())) {
        commands.push(ChangeResidency(Residency::Lock { source, lock: newer, replaces_key: false }).into());
    }
    let mut after = BackupPolicy { retention: longer(before.retention, returned.retention), ..before.clone() };
    // The rules of a locked source can't change, and the lock applies in addition to them.
    if lock.is_none() && returned.lock.is_none() {
        narrow(&mut after, &rules(rows, before)?, returned);
    }
    if after != *before {
        commands.extend(BackupPolicyDocument::new(after).map(|contract| SetContract { source, contract }.into()));
    }
    Ok(Tightening { commands, waits: false })
}

/// Closes the countries that the returned rules close, for copies and for reading.
fn narrow(policy: &mut BackupPolicy, current: &Policy, returned: &Rules) {
    let named = |code: &String| code.parse::<Jurisdiction>().ok();
    let closed = current.difference(&returned.residency).closed;
    if !closed.is_empty() {
        policy.forbidden.extend(closed.iter().filter_map(named));
        // The remaining countries may be too few for the earlier number of copies.
        (policy.copies, policy.regions) = (returned.copies, returned.regions);
    }
    let Some(readers) = returned.residency.reading_countries() else { return };
    let common = current.reading_countries().map_or_else(|| readers.clone(), |it| &it & &readers);
    // An empty list would allow every country.
    if !common.is_empty() && Some(&common) != current.reading_countries().as_ref() {
        policy.restore_in = common.iter().filter_map(named).collect();
    }
}

/// The retention that keeps what either keeps.
fn longer(one: Retention, other: Retention) -> Retention {
    Retention {
        last: one.last.max(other.last),
        hourly: one.hourly.max(other.hourly),
        daily: one.daily.max(other.daily),
        weekly: one.weekly.max(other.weekly),
        monthly: one.monthly.max(other.monthly),
        yearly: one.yearly.max(other.yearly),
        days_min: one.days_min.max(other.days_min),
        days_max: if one.days_max.min(other.days_max) == 0 { 0 } else { one.days_max.max(other.days_max) },
    }
}
