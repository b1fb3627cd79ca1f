//! Assigns hosts to regions and registers them with the cluster.
//!
//! The operator's requests here register regions and members, and set the commit rule and the preferred regions. A
//! single-region run registers nothing, like most small deployments.

use std::collections::BTreeSet;

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, Member};
use strongroom_coordinator::state::base::text::{Address, CountryCode, JurisdictionName, Name};
use strongroom_coordinator::state::cluster::rules::{CommitRule, PreferRegions, SetCommitRule, rules};
use strongroom_coordinator::state::cluster::session::{ClientSessions, OpenSession};
use strongroom_coordinator::state::registry::members::{MemberDetails, Members, PutMember};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, Regions};
use strongroom_coordinator::state::{Actor, Command, Decision, Request, Sequence, Stamp};
use strongroom_core::id::ClientSession;

use super::operator::OPERATOR;
use super::{HostNumber, MS, World};
use crate::invariants::InvariantViolation;

/// The client session in which the simulated operator sends its requests.
const SESSION: ClientSession = ClientSession([0xee; 16]);
/// The maximum speed of a host's clock, as a multiple of the correct rate.
const PACE_MAX: u64 = 2;
const TICK: u64 = 50 * MS;
/// The number of ticks subtracted from a leader term's minimum length, because a tick can fall on the term's very first
/// and very last instant.
const BOUNDARY_TICKS: u64 = 2;

/// The simulated operator's client session, which numbers the operator's requests.
#[derive(Default)]
pub(super) struct OperatorSession {
    sequence: u64,
}

/// The member's region is not registered yet.
pub(super) struct RegionNotRegistered;

impl World {
    /// The region of a host.
    pub(super) fn region_of(&self, host: HostNumber) -> usize {
        self.plan.regions.get(host).copied().unwrap_or_default()
    }

    /// Whether any host is outside region 0. Only then does the simulation register regions with the cluster.
    pub(super) fn has_regions(&self) -> bool {
        self.plan.regions.iter().any(|region| *region > 0)
    }

    /// Whether the remaining hosts still span two regions without host `gone`, or the cluster has only one region.
    pub(super) fn spans_regions_without(&self, gone: HostNumber) -> bool {
        let regions = |hosts: &mut dyn Iterator<Item = HostNumber>| -> BTreeSet<usize> {
            hosts.map(|host| self.region_of(host)).collect()
        };
        let all = 0..self.hosts.len();
        regions(&mut all.clone()).len() < 2 || regions(&mut all.filter(|host| *host != gone)).len() > 1
    }

    /// The minimum time that a leader must lead before it transfers leadership to a preferred region, assuming that the
    /// leader has the fastest simulated clock.
    pub(super) fn leader_term_min(&self) -> u64 {
        let term_ticks = 2 * u64::from(self.plan.member.preference_ticks);
        term_ticks.saturating_sub(BOUNDARY_TICKS) * TICK / PACE_MAX
    }

    /// Whether the leader is in the most preferred region. True if no region is preferred.
    pub(super) fn has_preferred_leader(&self) -> bool {
        let Some(preferred) = self.plan.preferred.first() else { return true };
        self.leader().is_some_and(|leader| self.region_of(leader) == *preferred)
    }

    /// Submits whatever is still missing from the leader's state: region registrations, member registrations, and the
    /// regions preferred for the leader.
    pub(super) fn register_regions(&mut self, leader: HostNumber) -> Result<(), InvariantViolation> {
        if !self.has_regions() {
            return Ok(());
        }
        let Some(member) = self.hosts.get(leader).and_then(|host| host.member.as_ref()) else { return Ok(()) };
        for command in self.missing(member) {
            self.submit_as_operator(leader, command)?;
        }
        Ok(())
    }

    /// Sets the commit rule, which decides whether a commit needs members in two regions. The command expects the rule
    /// version that the leader currently has.
    pub(super) fn set_commit_rule(&mut self, leader: HostNumber, rule: CommitRule) -> Result<(), InvariantViolation> {
        let member = self.hosts.get(leader).and_then(|host| host.member.as_ref());
        let Some(known) = member.and_then(|member| rules(member.machine().rows()).ok()) else { return Ok(()) };
        self.submit_commit_rule(leader, known.commit.version, rule)
    }

    /// Submits a commit rule change that takes effect only if the rule's version is `seen`. Callers may deliberately
    /// pass a wrong version.
    pub(super) fn submit_commit_rule(
        &mut self,
        leader: HostNumber,
        seen: u64,
        rule: CommitRule,
    ) -> Result<(), InvariantViolation> {
        self.submit_as_operator(leader, SetCommitRule { seen, rule }.into())
    }

    /// Submits up to three commit rule changes at once. Each change is conditional on a rule version: either the
    /// current version or a later one.
    pub(super) fn submit_rule_changes(&mut self, leader: HostNumber) -> Result<(), InvariantViolation> {
        let member = self.hosts.get(leader).and_then(|host| host.member.as_ref());
        let Some(known) = member.and_then(|member| rules(member.machine().rows()).ok()) else { return Ok(()) };
        self.count("orders about the rule", leader);
        for _ in 0..self.nemesis.between(1, 3) {
            let is_off = self.nemesis.in_a_thousand(600);
            let rule = if is_off { CommitRule::AnyMajority } else { CommitRule::AcrossRegions };
            let seen = known.commit.version + self.nemesis.between(0, 2);
            self.submit_commit_rule(leader, seen, rule)?;
        }
        Ok(())
    }

    /// Returns the request that registers a new member, or `None` in a run without regions.
    pub(super) fn registration(&self, leader: &Member, id: MemberId) -> Result<Option<Request>, RegionNotRegistered> {
        if !self.has_regions() {
            return Ok(None);
        }
        self.registered(leader, id).map(Some).ok_or(RegionNotRegistered)
    }

    fn registered(&self, leader: &Member, id: MemberId) -> Option<Request> {
        let host = self.host_of(id)?;
        let region = region_name(self.region_of(host))?;
        leader.machine().rows().get::<Regions>(&region).ok()??;
        Some(Self::request(None, put_member(id, host, region)?.into()))
    }

    fn missing(&self, leader: &Member) -> Vec<Command> {
        let rows = leader.machine().rows();
        let mut missing: Vec<Command> = Vec::new();
        if rows.get::<ClientSessions>(&SESSION).is_ok_and(|row| row.is_none()) {
            missing.push(OpenSession { session: SESSION }.into());
        }
        let mut regions = self.plan.regions.clone();
        regions.sort_unstable();
        regions.dedup();
        let names: Vec<Name> = regions.into_iter().filter_map(region_name).collect();
        let unknown: Vec<&Name> =
            names.iter().filter(|name| rows.get::<Regions>(name).is_ok_and(|row| row.is_none())).collect();
        if let (false, Some(default_jurisdiction)) = (unknown.is_empty(), default_jurisdiction()) {
            missing.push(default_jurisdiction.clone().into());
            missing.extend(
                unknown.into_iter().map(|name| {
                    PutRegion { name: name.clone(), jurisdiction: default_jurisdiction.name.clone() }.into()
                }),
            );
            return missing;
        }
        let me = leader.identity().member;
        let is_known = rows.get::<Members>(&me).is_ok_and(|row| row.is_some_and(|row| row.details.is_some()));
        if let (false, Some(host)) = (is_known, self.host_of(me)) {
            missing
                .extend(region_name(self.region_of(host)).and_then(|name| put_member(me, host, name)).map(Into::into));
        }
        let known = rules(rows).unwrap_or_default();
        let preferred: Vec<Name> = self.plan.preferred.iter().copied().filter_map(region_name).collect();
        if known.preferred != preferred {
            missing.push(PreferRegions { seen: known.preferred_version, regions: preferred }.into());
        }
        missing
    }

    fn submit_as_operator(&mut self, leader: HostNumber, command: Command) -> Result<(), InvariantViolation> {
        let is_idempotent =
            matches!(command, Command::OpenSession(_) | Command::SetCommitRule(_) | Command::PreferRegions(_));
        self.operator_session.sequence += 1;
        let sequence = (!is_idempotent).then_some(Sequence(self.operator_session.sequence));
        self.feed(leader, Event::Submit { ticket: OPERATOR, request: Self::request(sequence, command) })
    }

    fn request(sequence: Option<Sequence>, command: Command) -> Request {
        Request {
            session: sequence.map(|sequence| (SESSION, sequence)),
            acknowledged_below: sequence.unwrap_or_default(),
            actor: Actor::System,
            decision: Decision::default(),
            stamp: Stamp::default(),
            command,
        }
    }
}

fn region_name(region: usize) -> Option<Name> {
    Name::new(&format!("region-{region}")).ok()
}

fn default_jurisdiction() -> Option<PutJurisdiction> {
    Some(PutJurisdiction { name: JurisdictionName::new("DE").ok()?, codes: [CountryCode::new("DE").ok()?].into() })
}

fn put_member(member: MemberId, host: HostNumber, region: Name) -> Option<PutMember> {
    let address = Address::new(&format!("127.0.0.1:{}", 7_000 + host)).ok()?;
    let name = Name::new(&format!("host-{host}")).ok()?;
    Some(PutMember {
        member,
        details: MemberDetails { name, region, peer_address: address.clone(), api_address: address },
    })
}
