//! The simulated operator, which sets up the cluster and moves the source between agents.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_coordinator::daemon::growth::next_change;
use strongroom_coordinator::member::{Answer, Member};
use strongroom_coordinator::state::base::bytes::PublicKey;
use strongroom_coordinator::state::base::text::{Address, CountryCode, JurisdictionName, Subject};
use strongroom_coordinator::state::cluster::failover::SetFailover;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::enrolment::tokens::{Enrolment, JoinRole};
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::NewDepot;
use strongroom_coordinator::state::registry::members::{MemberDetails, PutMember};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::schedule::source_move::{MoveRow, MoveSource, MoveStep};
use strongroom_coordinator::state::{Actor, Command, Decision, Outcome, Request, Rows, Sequence, Stamp, query};
use strongroom_core::contract::{BackupPolicy, Retention};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, ClientSession, HeadHash, HostGroup, TokenId};
use strongroom_failover::placement::Settings;
use strongroom_platform::clock::pause;

use super::Installation;
use super::agent::{Agent, Ownership, signing_key};
use super::network::Region;
use super::retention::{KEEP_LAST, activation};
use crate::installation::{self as named, SOURCE, mint, name, spend};
use crate::invariants::InvariantViolation;

const SESSION: ClientSession = ClientSession([7; 16]);

/// The source's current agent, the state of the source's moves between agents, and the source's newest snapshot.
pub(super) struct Assignment {
    pub(super) agent: AgentId,
    pub(super) moves: MoveRow,
    newest: Option<(u64, HeadHash)>,
}

impl Assignment {
    pub(super) fn read(rows: &Rows) -> Option<Self> {
        let newest = query::snapshots(rows, SOURCE, None, 1).ok()?.rows.pop();
        Some(Self {
            agent: query::source(rows, &SOURCE).ok()??.facts.agent,
            moves: query::source_moves(rows, &SOURCE).ok()?.unwrap_or_default(),
            newest: newest.map(|(_, row)| (row.facts.sequence, row.facts.head)),
        })
    }
}

fn subject(region: Region, role: &str, id: [u8; 16]) -> Option<Subject> {
    Subject::new(&region.identity(role, id).ok()?.id.to_string()).ok()
}

impl Installation {
    /// Creates the cluster, its hosts and the source.
    pub(super) async fn install(&mut self) -> Result<(), InvariantViolation> {
        let failed = |what: &str| InvariantViolation::new("simulator", format!("the set-up failed: {what}"));
        Region::OF_MEMBERS.into_iter().try_for_each(|region| self.cluster.start(region))?;
        pause(Duration::from_secs(12)).await;
        let commands = self.places().zip(self.hosts()).ok_or_else(|| failed("an invalid name"))?;
        for command in commands.0.into_iter().chain(commands.1) {
            let action = command.action();
            self.submit(Region::Berlin, command).ok_or_else(|| failed(action))?;
        }
        let is_complete = |member: &Member| {
            let configuration = member.machine().configuration();
            configuration.voters.len() == Region::OF_MEMBERS.len() && !configuration.is_joint()
        };
        for _ in 0..100 {
            if self.cluster.inspect(is_complete) == Some(true) {
                return Ok(());
            }
            if let Some(change) = self.cluster.inspect(next_change).flatten() {
                drop(
                    self.cluster
                        .call(Region::Berlin, async |it| it.engine.change(change.clone(), None).await.ok().map(Ok)),
                );
            }
            pause(Duration::from_secs(1)).await;
        }
        Err(failed("the members did not join"))
    }

    fn places(&self) -> Option<Vec<Command>> {
        // Disable the repair rate limit, because throttled replication would sleep and block the simulation's only
        // thread.
        let settings = Settings { is_automatic: true, repair_delay_s: self.plan.repair_delay_s, repair_bytes_per_s: 0 };
        let mut commands: Vec<Command> =
            vec![EnableFeatures { level: FeatureLevel::DAMAGE }.into(), SetFailover { settings }.into()];
        for country in Region::OF_MEMBERS.map(Region::country) {
            let codes = BTreeSet::from([CountryCode::new(country).ok()?]);
            commands.push(PutJurisdiction { name: JurisdictionName::new(country).ok()?, codes }.into());
        }
        for region in Region::ALL {
            let (own, jurisdiction) = (name(region.name())?, JurisdictionName::new(region.country()).ok()?);
            commands.push(PutRegion { name: own.clone(), jurisdiction }.into());
            commands.push(PutSite { name: name(&format!("{own}-1"))?, region: own.clone() }.into());
            if let Some(member) = self.cluster.member_id(region) {
                let address = Address::new(&format!("{own}:7411")).ok()?;
                let details = MemberDetails {
                    name: own.clone(),
                    region: own,
                    peer_address: address.clone(),
                    api_address: address,
                };
                commands.push(PutMember { member, details }.into());
            }
        }
        Some(commands)
    }

    fn hosts(&self) -> Option<Vec<Command>> {
        let mut joining = Vec::new();
        for Agent { region, id, .. } in &self.agents {
            let agent = NewAgent { subject: subject(*region, "agent", id.0)?, ..named::agent(*id)? };
            joining.push((JoinRole::Agent, *region, Enrolment::Agent(agent)));
        }
        for (region, host) in self.depots() {
            let depot = named::depot(host.id, host.key().as_bytes())?;
            let depot = NewDepot { subject: subject(region, "depot", host.id.0)?, ..depot };
            joining.push((JoinRole::Depot, region, Enrolment::Depot(depot)));
        }
        let mut commands = Vec::new();
        for (number, (role, region, enrolment)) in (1..).zip(joining) {
            let token = TokenId([number; 8]);
            commands.extend([mint(token, role, region.name(), 0)?.into(), spend(token, 1, enrolment).into()]);
        }
        let mut source = named::source(signing_key(0).ok()?.verifying_key().as_bytes(), 2)?;
        let (copies, jurisdictions) = (self.plan.copies, self.plan.countries.iter().map(|it| it.parse().ok()));
        let jurisdictions = jurisdictions.collect::<Option<_>>()?;
        let mut contract =
            BackupPolicy { jurisdictions, copies, regions: copies, ..source.contract.contract().clone() };
        let [enable, trash, activate] = activation();
        if self.plan.has_retention {
            contract.retention = Retention { last: KEEP_LAST, ..Retention::default() };
            commands.extend([enable, trash]);
        }
        (source.facts.agent, source.contract) = (self.agents.first()?.id, BackupPolicyDocument::new(contract).ok()?);
        commands.push(source.into());
        commands.extend(self.plan.has_retention.then_some(activate));
        Some(commands)
    }

    /// Submits a command. Returns `None` if it was rejected or its outcome is unknown.
    pub(super) fn submit(&mut self, from: Region, command: Command) -> Option<()> {
        self.requests += 1;
        let sequence = Sequence(self.requests);
        for (session, command) in
            [(None, OpenSession { session: SESSION }.into()), (Some((SESSION, sequence)), command)]
        {
            let (actor, decision, stamp) = (Actor::System, Decision::default(), Stamp::default());
            let request = Request { session, acknowledged_below: sequence, actor, decision, stamp, command };
            let answer =
                self.cluster.call(from, async |it| it.engine.submit(request.clone()).await.ok().map(Ok)).ok()?;
            tracing::debug!(action = request.command.action(), ?answer, "the operator's request");
            matches!(answer, Answer::Applied { outcome: Outcome::Done(_), .. }).then_some(())?;
        }
        Some(())
    }

    /// Asks the leader which agent owns the source. The request is sent from the host of `agent`.
    fn assignment(&self, agent: &Agent) -> Option<Assignment> {
        let read = async |it: &super::cluster::Services| it.engine.read(Assignment::read).await.ok()?.ok()?.map(Ok);
        agent.is_up().then(|| self.cluster.call(agent.region, read).ok()).flatten()
    }

    /// Starts moving the source to the other agent by fencing the current agent. The command is sent from the new
    /// agent's host, so nothing happens unless that host can reach a leader.
    pub(super) fn begin_move(&mut self) {
        let found = self.agents.iter().find_map(|agent| {
            let from = self.assignment(agent)?.agent;
            (from != agent.id).then_some((agent.region, agent.id, from))
        });
        if let Some((region, to, from)) = found {
            let fence = MoveSource { source: SOURCE, to, step: MoveStep::Fence { from, is_failover: true } };
            self.submit(region, fence.into());
        }
    }

    /// Completes or cancels the move of a fenced source, if the new agent's host can reach a leader.
    pub(super) fn continue_move(&mut self) -> Option<()> {
        let is_cancelled = self.rng.in_a_thousand(150);
        let (agent, assignment) = self.agents.iter().find_map(|agent| {
            let waits = |it: &Assignment| it.agent == agent.id && it.moves.current.is_some_and(|it| !it.is_adopted);
            Some((agent, self.assignment(agent).filter(waits)?))
        })?;
        let (region, to) = (agent.region, agent.id);
        let (event, step) = if is_cancelled {
            ("cancelled move", MoveStep::Cancel)
        } else {
            let moves = u8::try_from(assignment.moves.former_signers.len() + 1).ok()?;
            agent
                .adopt(Ownership { moves, base: assignment.newest }, self)
                .map_err(|it| self.log.record_violation(it))
                .ok()?;
            let signer = PublicKey::new(signing_key(moves).ok()?.verifying_key().as_bytes()).ok()?;
            (if moves > 1 { "move back" } else { "move" }, MoveStep::Adopt { signer, host_group: HostGroup([1; 16]) })
        };
        self.submit(region, MoveSource { source: SOURCE, to, step }.into())?;
        self.checker.count(event);
        Some(())
    }
}
