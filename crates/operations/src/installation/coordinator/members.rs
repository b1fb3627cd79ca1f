//! Lists and changes the members of the coordinator cluster, and its rules.
//!
//! A rule change names the version that was read, so nobody overrides a change that they have not seen. It needs no session,
//! because a cluster that commits across regions can't open one while a region is down.

use std::time::Duration;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_proto::client::{AskError, Said};
use strongroom_proto::common::v1::{self, Class};
use strongroom_proto::operators::v1::change_members_request::Change;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    GroupRules, MemberStatus, PreferRegions, RemoveMember, SetCommitRule, StatusReply, StatusRequest,
};
use tonic::transport::Channel;

use super::Coordinator;
use crate::installation::connection::{Connection, unanswered};
use crate::installation::coordinator_access::Purpose;

/// How long to wait for a change of membership or leadership.
const WATCHED: Duration = Duration::from_secs(10);

/// The polling interval.
const LOOK: Duration = Duration::from_millis(100);

/// The cluster as its leader sees it.
pub struct Membership {
    /// The leader's id.
    pub leader: String,
    /// The leader's full status.
    pub status: StatusReply,
}

/// A member in a listing.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct MemberRow<'a> {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub member: &'a str,
    pub name: &'a str,
    pub region: &'a str,
    #[schemars(extend("enum" = ["voter", "learner", "leaving"]))]
    pub part: &'a str,
    pub address: &'a str,
    pub leads: bool,
    /// Log entries of the leader that the member has not acknowledged.
    pub behind: u64,
}

impl Membership {
    /// Asks the leader.
    pub fn read(Coordinator(endpoint): &mut Coordinator) -> Result<Self, Failure> {
        let what = "can't list the members";
        endpoint.request(Purpose::Read, what, async |rpc, timeout| rpc.read(timeout, ask_leader).await).map(Self::of)
    }

    /// Polls until a condition holds. Returns false on timeout.
    fn wait_for(endpoint: &mut Connection, holds: impl Fn(&Self) -> bool) -> Result<bool, Failure> {
        endpoint.ask(async |rpc, _| {
            let waiting = async {
                loop {
                    match rpc.read(WATCHED, ask_leader).await.map(Self::of) {
                        Ok(coordinator) if holds(&coordinator) => return Ok(()),
                        Ok(_) | Err(AskError::NotDone { .. }) => {}
                        Err(error) => return Err(unanswered(error, "can't list the members")),
                    }
                    drop(tokio::time::timeout(LOOK, std::future::pending::<()>()).await);
                }
            };
            tokio::time::timeout(WATCHED, waiting).await.map_or(Ok(false), |waited| waited.map(|()| true))
        })
    }

    fn of(status: StatusReply) -> Self {
        Self { leader: status.member.clone(), status }
    }

    /// The rules, as the leader knows them.
    pub fn rules(&self) -> Result<GroupRules, Failure> {
        let rules = self.status.rules.clone();
        let unread = || Failure::new(Code::GroupRefused, "the leader can't read the rules of the cluster");
        rules.ok_or_else(|| unread().advise("Check the leader's log, and transfer leadership to another member."))
    }

    /// The member of an id or a name.
    pub fn find(&self, wanted: &str) -> Result<&MemberStatus, Failure> {
        let by_id = self.status.members.iter().find(|member| member.member == wanted);
        if let Some(member) = by_id {
            return Ok(member);
        }
        let mut named = self.status.members.iter().filter(|member| member.name == wanted);
        match (named.next(), named.next()) {
            (Some(member), None) => Ok(member),
            (Some(_), Some(_)) => {
                let what = format!("more than one member is called {wanted}");
                Err(Failure::new(Code::Ambiguous, what).advise("Give the member's id."))
            }
            (None, _) => {
                let what = format!("no member is called {wanted}");
                Err(Failure::new(Code::NotFound, what).advise("List them with `strongroom coordinator members`."))
            }
        }
    }

    /// Describes the cluster after the removal of a member.
    pub fn without(&self, gone: &MemberStatus) -> String {
        let voters = self.status.members.iter().filter(|it| it.part == "voter" && it.member != gone.member).count();
        let spare = voters.saturating_sub(1) / 2;
        match voters {
            0 => "It is the last voter, and the cluster will refuse.".to_owned(),
            1 => "One voter will remain; the cluster is unavailable whenever it is down.".to_owned(),
            _ => format!("{voters} voters will remain, of which {spare} may fail at the same time."),
        }
    }

    /// One row for each member.
    pub fn rows(&self) -> Vec<MemberRow<'_>> {
        let committed = self.status.standing.as_ref().map_or(0, |standing| standing.committed);
        let members = self.status.members.iter();
        members
            .map(|it| {
                let leads = it.member == self.leader;
                MemberRow {
                    member: &it.member,
                    name: &it.name,
                    region: &it.region,
                    part: &it.part,
                    address: &it.api_address,
                    leads,
                    behind: if leads { 0 } else { committed.saturating_sub(it.matched) },
                }
            })
            .collect()
    }
}

/// The leader's status. Other members redirect to it.
pub async fn ask_leader(mut client: OperatorsClient<Channel>) -> Said<StatusReply> {
    let status = client.status(StatusRequest {}).await?.into_inner();
    let leader = status.standing.as_ref().map_or_default(|standing| standing.leader.clone());
    if leader == status.member {
        return Ok(Ok(status));
    }
    let known = status.members.iter().find(|member| member.member == leader);
    let address = known.map_or_default(|member| member.api_address.clone());
    Ok(Err(v1::Failure {
        code: "not-leader".to_owned(),
        class: Class::Retry.into(),
        message: "this member is not the leader".to_owned(),
        leader: address,
        leader_id: leader,
        ..v1::Failure::default()
    }))
}

/// A member's name and id.
pub fn described(member: &MemberStatus) -> String {
    if member.name.is_empty() { member.member.clone() } else { format!("{} ({})", member.name, member.member) }
}

/// Transfers leadership to a voter, and waits until it leads.
pub fn transfer(Coordinator(endpoint): &mut Coordinator, member: &MemberStatus) -> Result<(), Failure> {
    if member.part != "voter" {
        let what = format!("{} is not a voter and can't become the leader", described(member));
        return Err(Failure::new(Code::GroupRefused, what));
    }
    let id = member.member.clone();
    let asked = endpoint.ask(async |rpc, timeout| rpc.transfer(&id, timeout).await);
    match asked {
        Ok(_) => {}
        Err(error @ AskError::Unknown { .. }) => {
            return Err(unanswered(
                error,
                format!("requested a leadership transfer to {}, but the current leader is unknown", described(member)),
            ));
        }
        Err(error) => return Err(unanswered(error, "failed to transfer leadership")),
    }
    // The new leader must confirm the transfer too.
    if !Membership::wait_for(endpoint, |coordinator| coordinator.leader == id)? {
        let what = format!("requested a leadership transfer to {}, but it is not the leader yet", described(member));
        return Err(Failure::new(Code::GroupUnknown, what));
    }
    Ok(())
}

/// Removes a member permanently.
pub fn remove(Coordinator(endpoint): &mut Coordinator, member: &MemberStatus) -> Result<(), Failure> {
    let (id, name) = (member.member.clone(), described(member));
    let change = Change::Remove(RemoveMember { member: id.clone() });
    let asked = endpoint.ask(async |rpc, timeout| rpc.change(change, timeout).await);
    match asked {
        Ok(_) => {}
        // The removal may have succeeded; the member list will show it.
        Err(error @ AskError::Unknown { .. }) => {
            if !Membership::wait_for(endpoint, |coordinator| coordinator.find(&id).is_err())? {
                return Err(unanswered(error, format!("the removal of {name} may have been applied, or may still be")));
            }
        }
        Err(error) => return Err(unanswered(error, format!("{name} was not removed"))),
    }
    Ok(())
}

/// Sets the regions in which the leader should be, the most preferred first.
pub fn prefer(coordinator: &mut Coordinator, known: &GroupRules, regions: &[String]) -> Result<(), Failure> {
    set_rule(
        coordinator,
        Command::PreferRegions(PreferRegions { seen: known.preferred_version, regions: regions.to_vec() }),
    )
}

/// Sets when a write counts as committed.
pub fn set_commit_rule(coordinator: &mut Coordinator, known: &GroupRules, rule: &str) -> Result<(), Failure> {
    set_rule(coordinator, Command::SetCommitRule(SetCommitRule { seen: known.commit_version, rule: rule.to_owned() }))
}

fn set_rule(Coordinator(endpoint): &mut Coordinator, command: Command) -> Result<(), Failure> {
    let what = "the rules were not changed";
    endpoint.require_writable(what)?;
    endpoint.request(Purpose::Change, what, async |rpc, timeout| rpc.execute_alone(command, timeout).await).map(drop)
}
