//! Converts membership changes, and builds a member's status reply.
//!
//! A change is authorised just before it is submitted. A new member's registry entry is validated again when it is
//! applied.

use strongroom_core::features::FeatureLevel;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::operators::v1::change_members_request::Change as Wire;
use strongroom_proto::operators::v1::{
    ChangeMembersRequest, FailoverSettings, GroupRules, MemberStatus, Standing as StandingMessage, StatusReply,
};

use super::commands::{Malformed, idempotent_request, member, name};
use crate::member::Member;
use crate::raft::{Change, RaftStatus, Role};
use crate::server::failure::member_row;
use crate::state::Request;
use crate::state::base::text::Address;
use crate::state::cluster::membership::{AskChange, MemberStep};
use crate::state::registry::members::{MemberDetails, PutMember};

/// Maximum members in a status reply. No cluster has more.
const MEMBERS_MAX: usize = 256;

/// Converts a message into a membership change, and the request that records it in the registry and the audit log.
pub(super) fn change(message: ChangeMembersRequest, peer: &PeerIdentity) -> Result<(Change, Request), Malformed> {
    Ok(match message.change.ok_or("the membership change is missing")? {
        Wire::Add(it) => {
            let id = member(&it.member)?;
            let address = |text: &str| Address::new(text).map_err(|_| "an address must have the form HOST:PORT");
            let details = MemberDetails {
                name: name(&it.name)?,
                region: name(&it.region)?,
                peer_address: address(&it.peer_address)?,
                api_address: address(&it.api_address)?,
            };
            (Change::AddLearner(id), idempotent_request(PutMember { member: id, details }.into(), peer)?)
        }
        Wire::Promote(it) => {
            let removes = if it.replaces.is_empty() { None } else { Some(member(&it.replaces)?) };
            let learner = member(&it.member)?;
            let ask = AskChange { step: MemberStep::Promote { learner, removes } };
            (Change::Promote { learner, removes }, idempotent_request(ask.into(), peer)?)
        }
        Wire::Remove(it) => {
            let member = member(&it.member)?;
            (Change::Remove(member), idempotent_request(AskChange { step: MemberStep::Remove(member) }.into(), peer)?)
        }
    })
}

/// This member's status.
pub(super) fn status(member: &Member) -> StatusReply {
    let (identity, machine) = (member.identity(), member.machine());
    let configuration = machine.configuration();
    let progress = member.group().progress();
    let members = configuration.members().into_iter().take(MEMBERS_MAX).map(|id| {
        let details = member_row(machine.rows(), id).and_then(|row| row.details);
        let part = match () {
            () if configuration.voters.contains(&id) => "voter",
            () if configuration.learners.contains(&id) => "learner",
            () => "leaving",
        };
        let details = details.as_ref();
        MemberStatus {
            member: id.to_string(),
            part: part.to_owned(),
            name: details.map_or_default(|it| it.name.to_string()),
            region: details.map_or_default(|it| it.region.to_string()),
            peer_address: details.map_or_default(|it| it.peer_address.to_string()),
            api_address: details.map_or_default(|it| it.api_address.to_string()),
            matched: progress.iter().find(|it| it.member == id).map_or(0, |it| it.matched.0),
        }
    });
    // If the cluster's consensus rules can't be read, omit them. Default values would be mistaken for the real rules.
    let rules = crate::state::cluster::rules::rules(machine.rows()).ok();
    StatusReply {
        rules: rules.map(|rules| GroupRules {
            commit_version: rules.commit.version,
            commit: rules.commit.rule.as_str().to_owned(),
            preferred_version: rules.preferred_version,
            preferred: rules.preferred.iter().map(ToString::to_string).collect(),
            is_in_force: member.agrees_across_regions(),
        }),
        cluster: identity.cluster.to_string(),
        epoch: identity.epoch.0,
        member: identity.member.to_string(),
        standing: Some(standing(member.standing())),
        applied: machine.position().index.0,
        state_digest: machine.digest().to_string(),
        members: members.collect(),
        problems: Vec::new(),
        feature_level_supported: FeatureLevel::SUPPORTED.0,
        feature_level: crate::state::cluster::features::enabled(machine.rows()).unwrap_or_default().0,
        guards: machine.rows().get::<crate::state::cluster::guards::Guards>(&()).unwrap_or(Some(true)),
        trash_ms: crate::state::retention::settings(machine.rows()).ok().map(|it| it.trash_ms),
        failover: crate::state::cluster::failover::settings(machine.rows()).ok().map(|it| FailoverSettings {
            is_automatic: it.is_automatic,
            repair_delay_s: it.repair_delay_s,
            repair_bytes_per_s: it.repair_bytes_per_s,
        }),
        version: strongroom_host::version::with_commit(),
    }
}

/// Converts the role, term and leader into a message.
pub(super) fn standing(standing: RaftStatus) -> StandingMessage {
    let role = match standing.role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
    };
    StandingMessage {
        role: role.to_owned(),
        term: standing.term.0,
        leader: standing.leader.map_or_default(|id| id.to_string()),
        committed: standing.committed.0,
        last: standing.last.0,
    }
}
