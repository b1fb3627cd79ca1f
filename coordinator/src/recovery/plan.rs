//! Chooses the surviving member whose Raft log a recovered cluster starts from, and reports what may be lost.
//!
//! The choice depends only on the *surveys*, which summarise the survivors' directories:
//!
//! - Among intact survivors, the plan chooses as a Raft election would. The log whose last entry has the highest term
//!   wins, and length breaks a tie (Ongaro, "Consensus: Bridging Theory and Practice", 2014, §3.6.1).
//! - If all survivors are corrupt or quarantined (barred from restarting), the one with the most advanced state wins.
//!
//! The plan lists the missing voters, because entries that only they held are lost. It considers every membership that
//! may be in force: the newest one known to be committed, and each later one in any survivor's log.
//!
//! Recovery is refused if the survivors could elect a leader on their own (see `plan/guard.rs`), because simply
//! starting them loses nothing. If starting them does not help, the operator can explicitly abandon them. That decision
//! is recorded in the plan and in the new cluster, and changes the digest with which the operator confirms the plan.

mod guard;
mod refused;

use std::collections::{BTreeMap, BTreeSet};

use guard::Majority;
pub use refused::PlanRefused;
use serde::Serialize;

use super::backup::Header;
use super::survey::{FoundConfiguration, Survey};
use crate::id::{ClusterEpoch, LogIndex, MemberId, Position};
use crate::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;

/// A plan to recover the cluster after the loss of its quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Plan {
    /// The cluster's id.
    pub cluster: String,
    /// The epoch that would begin.
    pub epoch: u64,
    /// The origin of the recovered state.
    pub from: ForcedBootstrapOrigin,
    /// The log position of the recovered state. Any later entries are lost.
    pub stands: Position,
    /// The state's digest at that position.
    pub state_digest: String,
    /// The last entry known to be committed.
    pub agreed: Position,
    /// The number of later entries of each kind, which are kept although they are not known to be committed.
    pub unsettled: BTreeMap<String, u64>,
    /// What other survivors hold and the chosen one lacks.
    pub dropped: Vec<Dropped>,
    /// Voters that were not inspected or are unreliable. Entries that only they held are lost.
    pub absent: BTreeSet<MemberId>,
    /// Healthy members that could elect a leader by themselves, and that the operator explicitly abandons.
    pub forsaken: BTreeSet<MemberId>,
    /// The number of audit events that are kept. Compare it with a later checkpoint to find how many are lost.
    pub audit_events: u64,
    /// The number of snapshots that are kept in the catalog. Depots may hold manifests of later ones.
    pub snapshots: u64,
    /// Warnings to read before confirming the plan.
    pub warnings: Vec<String>,
}

/// Entries of a survivor that are lost with the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Dropped {
    /// The member that holds them.
    pub member: MemberId,
    /// The first of them.
    pub first: LogIndex,
    /// The last of them.
    pub last: LogIndex,
    /// The number of commands of each kind in the survivor's entries that it does not know to be committed. They
    /// include the lost entries.
    pub unsettled: BTreeMap<String, u64>,
}

impl Plan {
    /// Returns the plan for these survivors. Fails if they could elect a leader on their own.
    pub fn of(surveys: &[Survey]) -> Result<Self, PlanRefused> {
        let members = by_member(surveys)?;
        match guard::majority_of(&members) {
            Some(Majority { sound, voters }) => Err(PlanRefused::QuorumIsThere { sound: sound.len(), voters }),
            None => Self::build(surveys, &members, BTreeSet::new()),
        }
    }

    /// Returns the plan for these survivors, explicitly abandoning any that could elect a leader on their own.
    pub fn forsaking(surveys: &[Survey]) -> Result<Self, PlanRefused> {
        let members = by_member(surveys)?;
        let forsaken = guard::majority_of(&members).map_or_default(|majority| majority.sound);
        Self::build(surveys, &members, forsaken)
    }

    fn build(
        surveys: &[Survey],
        members: &BTreeMap<MemberId, &Survey>,
        forsaken: BTreeSet<MemberId>,
    ) -> Result<Self, PlanRefused> {
        let chosen = members.values().max_by_key(|survey| rank(survey)).ok_or(PlanRefused::NoSurvivor)?;
        let sound: BTreeSet<MemberId> =
            members.values().filter(|survey| survey.is_sound()).map(|survey| survey.member).collect();
        let in_force = in_force(members);
        let voters: BTreeSet<MemberId> = in_force.iter().flat_map(FoundConfiguration::voters).collect();
        let warnings = warnings(surveys, members, chosen, in_force.len() > 1, &forsaken);
        let is_whole = chosen.stands.index >= chosen.last().index;
        Ok(Self {
            cluster: chosen.cluster.clone(),
            epoch: chosen.epoch.saturating_add(1),
            from: ForcedBootstrapOrigin::Survivor(chosen.member),
            stands: chosen.stands,
            state_digest: chosen.state_digest.clone(),
            agreed: chosen.agreed,
            unsettled: if is_whole { chosen.unsettled.clone() } else { BTreeMap::new() },
            dropped: members.values().filter_map(|survey| dropped(survey, chosen)).collect(),
            absent: voters.difference(&sound).copied().collect(),
            forsaken,
            audit_events: chosen.audit_events,
            snapshots: chosen.snapshots,
            warnings,
        })
    }

    /// The plan for a backup of the state, when no survivor is left.
    pub fn of_backup(header: &Header, audit_events: u64, snapshots: u64) -> Self {
        let ClusterEpoch(epoch) = header.epoch.next();
        let warning = format!(
            "changes committed after the backup was written, at {}, are lost: make sure that no member of \
             the old cluster is running",
            header.taken
        );
        Self {
            cluster: header.cluster.clone(),
            epoch,
            from: ForcedBootstrapOrigin::Backup(header.member),
            stands: header.position,
            state_digest: header.digest.clone(),
            agreed: header.position,
            unsettled: BTreeMap::new(),
            dropped: Vec::new(),
            absent: BTreeSet::new(),
            forsaken: BTreeSet::new(),
            audit_events,
            snapshots,
            warnings: vec![warning],
        }
    }

    /// The digest with which the operator confirms the plan: 32 hexadecimal digits that depend on all of its content.
    pub fn digest(&self) -> String {
        // Serialising a plan of numbers and strings can't fail.
        let text = serde_json::to_vec(self).unwrap_or_default();
        let digest = blake3::hash(&text).to_hex();
        digest.chars().take(32).collect()
    }
}

/// Returns the summaries of the survivors' directories by member, leaving out those from older cluster epochs.
fn by_member(surveys: &[Survey]) -> Result<BTreeMap<MemberId, &Survey>, PlanRefused> {
    let newest = surveys.iter().max_by_key(|survey| survey.epoch).ok_or(PlanRefused::NoSurvivor)?;
    let mut by_member = BTreeMap::new();
    for survey in surveys {
        if survey.cluster != newest.cluster {
            return Err(PlanRefused::OtherGroup { one: newest.cluster.clone(), other: survey.cluster.clone() });
        }
        if survey.epoch < newest.epoch {
            continue;
        }
        if survey.founder != newest.founder {
            return Err(PlanRefused::OtherFounding { one: newest.founder, other: survey.founder });
        }
        let before = by_member.insert(survey.member, survey);
        if before.is_some_and(|before| before != survey) {
            return Err(PlanRefused::Twice { member: survey.member });
        }
    }
    Ok(by_member)
}

/// Ranks a surviving member for recovery: intact members first, then by term and index, as Raft compares logs. The
/// position of the member's state is used, because only entries applied to the state can be kept. For an intact member,
/// that position is the end of its log.
fn rank(survey: &Survey) -> (bool, u64, LogIndex, std::cmp::Reverse<MemberId>) {
    let stands = survey.stands;
    (survey.is_sound(), stands.term.0, stands.index, std::cmp::Reverse(survey.member))
}

/// Returns the cluster memberships that may be in effect: the membership at the highest commit index that a survivor
/// knows, and all later ones. A corrupt or quarantined survivor's commit index may be the true highest or may be false.
/// So the highest index is computed both with and without such survivors.
fn in_force(members: &BTreeMap<MemberId, &Survey>) -> Vec<FoundConfiguration> {
    let newest = |is_asked: fn(&Survey) -> bool| {
        members.values().filter(|survey| is_asked(survey)).map(|survey| survey.agreed.index).max()
    };
    let (of_sound, of_all) = (newest(Survey::is_sound), newest(|_| true));
    let since = of_sound.or(of_all).unwrap_or_default();
    let mut found: Vec<FoundConfiguration> = Vec::new();
    for survey in members.values() {
        let knows_most = [of_sound, of_all].contains(&Some(survey.agreed.index));
        let configurations = survey.configurations.iter().enumerate();
        let asked = configurations.filter(|(number, it)| if *number == 0 { knows_most } else { it.at > since });
        for (_, configuration) in asked {
            if found.iter().all(|known| known.members != configuration.members) {
                found.push(configuration.clone());
            }
        }
    }
    found
}

/// Returns the log entries of `survey` that are lost if the cluster is recovered from `chosen`. These are the entries
/// that the chosen log lacks. For `chosen` itself, they are the entries that could not be applied to its state.
fn dropped(survey: &Survey, chosen: &Survey) -> Option<Dropped> {
    let (kept, last) = (kept(survey, chosen), survey.last().index);
    let unsettled = survey.unsettled.clone();
    (last > kept).then(|| Dropped { member: survey.member, first: kept.next(), last, unsettled })
}

/// Returns the index of the last log entry of `survey` that is kept if the cluster is recovered from `chosen`.
fn kept(survey: &Survey, chosen: &Survey) -> LogIndex {
    if survey.member == chosen.member { chosen.stands.index } else { survey.common(chosen).min(chosen.stands.index) }
}

/// Warnings to read before confirming the plan.
fn warnings(
    surveys: &[Survey],
    members: &BTreeMap<MemberId, &Survey>,
    chosen: &Survey,
    is_changing: bool,
    forsaken: &BTreeSet<MemberId>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if !forsaken.is_empty() {
        let names = forsaken.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        warnings.push(format!(
            "members {names} can elect a leader by themselves and are abandoned: changes that they commit \
             without the new cluster are lost, as are changes that they committed with members that were \
             not found; make sure that none of them is ever started again"
        ));
    }
    if !chosen.is_sound() {
        let why = reason(chosen);
        warnings.push(format!(
            "no surviving member is intact; the data of member {} may be incomplete: {why}",
            chosen.member
        ));
    }
    if is_changing {
        warnings.push(
            "the logs contain membership changes that may or may not have been committed: make sure that \
             no other member is running"
                .to_owned(),
        );
    }
    let others = members.values().filter(|survey| survey.member != chosen.member);
    warnings.extend(others.flat_map(|survey| warnings_of(survey, chosen)));
    warnings.extend(surveys.iter().filter(|survey| survey.epoch < chosen.epoch).map(earlier_epoch_warning));
    warnings
}

fn warnings_of(survey: &Survey, chosen: &Survey) -> Vec<String> {
    let mut warnings = Vec::new();
    let member = survey.member;
    if survey.stands == chosen.stands && survey.state_digest != chosen.state_digest {
        warnings.push(format!("member {member} has a different state at the same entry"));
    }
    if !survey.is_sound() {
        warnings.push(format!("member {member} is unreliable and is excluded: {}", reason(survey)));
    }
    let kept = kept(survey, chosen);
    if survey.agreed.index > kept {
        let agreed = survey.agreed.index;
        warnings.push(format!(
            "member {member} reports entries up to {agreed} as committed, but only those up to {kept} are kept"
        ));
    }
    warnings
}

fn earlier_epoch_warning(survey: &Survey) -> String {
    format!("member {} belongs to the earlier epoch {}", survey.member, survey.epoch)
}

fn reason(survey: &Survey) -> &str {
    survey.quarantine.as_deref().or(survey.damage.as_deref()).unwrap_or("its log is unreliable")
}

#[cfg(test)]
mod tests;
