//! Recovery sets: groups of sources that are captured together and restored in order.
//!
//! A set has no state of its own. Membership is a field of each source's backup policy, and a snapshot of the set is the
//! members' snapshots with the same id.

pub mod backup;
mod point;
pub mod snapshots;

use std::collections::BTreeMap;

pub use backup::{SetBackup, backup};
pub use point::{SetPoint, select_point};
use serde::Serialize;
pub use snapshots::{SetSnapshot, SetSnapshotMember, select, snapshots};
use strongroom_core::contract::{BackupPolicy, Label, SetMembership};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::SourceRow;

use crate::Client;
use crate::govern::approval_batch::Batch;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::{self, id_of};
use crate::installation::schedule::Schedule;

/// The most members of a set.
const MEMBERS_MAX: usize = 16;

/// A recovery set.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct RecoverySet {
    /// Its name.
    pub set: String,
    /// Its members, in restore order.
    pub members: Vec<String>,
    /// Their ids.
    #[serde(skip)]
    ids: Vec<SourceId>,
    /// Its snapshots, the oldest first; only listed for a single set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<Vec<SetSnapshot>>,
}

/// A change of a set's members.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct SetChange {
    /// The set's name.
    pub set: String,
    /// Its members before, in restore order.
    pub before: Vec<String>,
    /// Its members afterwards; empty if it is removed.
    pub after: Vec<String>,
    /// Whether nothing was changed because only the plan was requested.
    pub plan: bool,
}

/// All sets, by name.
pub fn list(client: &Client) -> Result<Vec<RecoverySet>, Failure> {
    of_sources(&Coordinator::look(client)?.sources()?)
}

/// The set with a name.
pub fn find(client: &Client, name: &str) -> Result<RecoverySet, Failure> {
    let all = list(client)?;
    all.iter().find(|it| it.set == name).cloned().ok_or_else(|| {
        let known: Vec<&str> = all.iter().map(|it| it.set.as_str()).collect();
        let next = if known.is_empty() {
            format!("Create it: strongroom set add {} SOURCE SOURCE", text::quoted(name))
        } else {
            format!("Give one of {}.", known.join(", "))
        };
        Failure::new(Code::NotFound, format!("there is no recovery set {name}")).advise(next)
    })
}

fn of_sources(sources: &BTreeMap<String, SourceRow>) -> Result<Vec<RecoverySet>, Failure> {
    let mut members: Vec<&SourceRow> = sources.values().filter(|row| !row.set.is_empty()).collect();
    members.sort_by_key(|row| (&row.set, row.set_order, &row.source));
    let set = |rows: &[&SourceRow]| {
        Ok(RecoverySet {
            set: rows.first().map_or_default(|row| row.set.clone()),
            members: rows.iter().map(|row| rows::name(row).to_owned()).collect(),
            ids: rows.iter().map(|row| id_of(row)).collect::<Result<_, Failure>>()?,
            snapshots: None,
        })
    };
    members.chunk_by(|a, b| a.set == b.set).map(set).collect()
}

/// Makes these sources the members of a set, in this restore order.
pub fn add(client: &Client, name: &str, members: &[String], is_plan: bool) -> Result<SetChange, Failure> {
    let usage = |what: String, next: &str| Err(Failure::new(Code::Usage, what).advise(next));
    if !(2..=MEMBERS_MAX).contains(&members.len()) {
        let what = format!("a recovery set has 2 to {MEMBERS_MAX} members, and {} were given", members.len());
        return usage(what, "Name all members in the order in which they are restored.");
    }
    if let Some(twice) = members.iter().find(|name| members.iter().filter(|other| other == name).count() > 1) {
        return usage(format!("{twice} is named twice"), "Name each member once.");
    }
    change(client, name, members, is_plan)
}

/// Removes a set. Its members keep their snapshots and their own schedules.
pub fn remove(client: &Client, name: &str, is_plan: bool) -> Result<SetChange, Failure> {
    find(client, name)?;
    change(client, name, &[], is_plan)
}

fn change(client: &Client, name: &str, after: &[String], is_plan: bool) -> Result<SetChange, Failure> {
    let label = Label::try_from(name.to_owned()).ok().filter(|_| name != "none").ok_or_else(|| {
        Failure::new(Code::Usage, format!("{name:?} is not a valid name for a recovery set"))
            .advise("Use 1 to 64 letters, digits, `-` and `_`, but not the word `none`.")
    })?;
    let mut coordinator = Coordinator::open(client)?;
    let sources = coordinator.sources()?;
    for member in after {
        let unknown = || rows::unknown(member, &sources.keys().cloned().collect::<Vec<_>>());
        let other = &sources.get(member).ok_or_else(unknown)?.set;
        if !other.is_empty() && other != name {
            let next =
                format!("A source belongs to one set. Redefine {other} without it, or run: strongroom set rm {other}");
            return Err(
                Failure::new(Code::Usage, format!("{member} is a member of the recovery set {other}")).advise(next)
            );
        }
    }
    let before = of_sources(&sources)?.into_iter().find(|it| it.set == name).map_or_default(|it| it.members);
    let joining = (1..).zip(after).map(|(order, member)| (member, Some(SetMembership { name: label.clone(), order })));
    let leaving = before.iter().filter(|member| !after.contains(member)).map(|member| (member, None));
    let (mut batch, mut policies) = (Batch::default(), Vec::new());
    for (member, set) in joining.chain(leaving).filter(|_| !is_plan) {
        let source = Schedule::read(coordinator, member)?;
        let policy = source.policy()?;
        if policy.set != set {
            let policy = BackupPolicy { set, ..policy };
            batch.policy(id_of(&source.row)?, &policy, None)?;
            policies.push((member, policy));
        }
        coordinator = source.coordinator;
    }
    batch.require_approval(&mut coordinator)?;
    for (member, policy) in policies {
        let mut source = Schedule::read(coordinator, member)?;
        source.replace_policy(&policy)?;
        coordinator = source.coordinator;
    }
    Ok(SetChange { set: name.to_owned(), before, after: after.to_vec(), plan: is_plan })
}

/// The target of each member of a set's snapshot. `given` are texts of the form `SOURCE=URL`; any other member is restored
/// into its own source.
pub fn targets(snapshot: &SetSnapshot, given: &[String]) -> Result<Vec<String>, Failure> {
    let names: Vec<&str> = snapshot.members.iter().map(|member| member.source.as_str()).collect();
    targets_of(&names, given)
}

/// The same for members that are given by name.
pub fn targets_of(names: &[&str], given: &[String]) -> Result<Vec<String>, Failure> {
    let mut targets: BTreeMap<&str, &str> = BTreeMap::new();
    for text in given {
        let known = text.split_once('=').filter(|(name, _)| names.contains(name));
        if known.is_none_or(|(name, url)| targets.insert(name, url).is_some()) {
            // The rest may be a URL with a password.
            let name = text.split(['=', ':']).next().unwrap_or_default();
            let what = format!("--to {name}… does not name a member of the set, or names one twice");
            let failure = Failure::new(Code::Usage, what);
            return Err(failure.advise(format!("Write --to SOURCE=URL, where SOURCE is one of {}.", names.join(", "))));
        }
    }
    Ok(names.iter().map(|name| (*targets.get(name).unwrap_or(name)).to_owned()).collect())
}
