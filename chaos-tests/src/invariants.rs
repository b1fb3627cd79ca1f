//! The invariants of a simulation run, each with a reference to its definition.
//!
//! Each checker is notified of events and reports a violation immediately. Some checks run only at the end, when all
//! members have caught up.

mod audit;
mod digests;
mod effects;
mod elections;
mod fences;
mod hand_overs;
mod leaders;
mod logs;
mod durability;
mod protection;
mod cross_region;
mod states;
mod time;
mod tokens;
mod votes;

use std::fmt;

use strongroom_coordinator::id::{GroupIdentity, MemberId, Position};
use strongroom_coordinator::member::Member;
use strongroom_coordinator::raft::RaftStatus;
use strongroom_core::id::SourceId;
use strongroom_proto::peers::v1::Envelope;

use audit::Audit;
use cross_region::CrossRegion;
use digests::Digests;
use durability::Durability;
pub(crate) use effects::Effects;
use elections::Elections;
use fences::Fences;
use hand_overs::HandOvers;
use leaders::Leaders;
use logs::Logs;
use protection::Protection;
use states::States;
use time::Time;
use tokens::Tokens;
use votes::Votes;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::InvariantViolation as Broken;

/// An invariant violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvariantViolation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the observed violation.
    pub seen: String,
}

impl InvariantViolation {
    /// Creates a violation.
    pub fn new(invariant: &'static str, seen: String) -> Self {
        Self { invariant, seen }
    }
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.invariant, self.seen)
    }
}

impl std::error::Error for InvariantViolation {}

/// Checks the responses to the actors: the simulated clients that send administrative, enrolment and backup commands.
#[derive(Default)]
pub(crate) struct ActorChecks {
    /// Checks that each join token admits only one identity.
    pub(crate) tokens: Tokens,
    /// Checks that no manifest head is committed under a superseded upload epoch.
    pub(crate) fences: Fences,
    /// Checks that the snapshots reported as protected stay protected.
    pub(crate) protection: Protection,
}

impl ActorChecks {
    fn check_final(&self, member: &Member) -> Result<(), InvariantViolation> {
        let rows = member.machine().rows();
        self.tokens.check_final(rows)?;
        self.fences.check_final(rows, SourceId([1; 16]))?;
        self.protection.check_final(rows)
    }
}

/// All invariant checkers of a cluster.
#[derive(Default)]
pub(crate) struct Invariants {
    elections: Elections,
    leaders: Leaders,
    logs: Logs,
    states: States,
    digests: Digests,
    durability: Durability,
    votes: Votes,
    time: Time,
    cross_region: CrossRegion,
    hand_overs: HandOvers,
    /// The host whose member's replicated state the simulation has deliberately altered. That state differs from the
    /// other members' until the divergence is detected.
    divergent_host: Option<usize>,
    audit: Audit,
    /// Checks the responses to administrative, enrolment and backup commands.
    pub(crate) checks: ActorChecks,
    /// Tracks the clients' writes and their outcomes.
    pub(crate) effects: Effects,
    /// The identity of the cluster, once it is bootstrapped.
    pub(crate) group: Option<GroupIdentity>,
}

impl Invariants {
    pub(crate) fn standing(&mut self, id: Option<MemberId>, standing: RaftStatus) -> Result<(), InvariantViolation> {
        self.elections.standing(id, standing)
    }

    pub(crate) fn applied(&mut self, host: usize, at: Position, outcome: u64) -> Result<(), InvariantViolation> {
        self.leaders.applied(at);
        if self.is_divergent(host) { Ok(()) } else { self.states.applied(host, at, outcome) }
    }

    /// Sets or clears the host whose member is expected to have a different replicated state from the other members.
    pub(crate) fn set_divergent(&mut self, host: Option<usize>) {
        self.divergent_host = host;
    }

    /// Whether the simulation has deliberately made this host's replicated state differ from the other members'.
    pub(crate) fn is_divergent(&self, host: usize) -> bool {
        self.divergent_host == Some(host)
    }

    pub(crate) fn observe(&mut self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        if !self.is_divergent(host) {
            self.digests.observe(host, member)?;
            // The audit check also skips a member whose state was made to diverge, because that member's audit events
            // have different timestamps.
            self.audit.observe(host, member)?;
        }
        self.logs.observe(host, member)?;
        self.leaders.observe(host, member)?;
        self.durability.observe(host, member)?;
        self.cross_region.observe(member);
        self.time.observe(host, member)
    }

    /// Checks a member's leadership transfers. A leader term must last at least `least` before a transfer.
    pub(crate) fn check_transfers(
        &mut self,
        member: &Member,
        now: u64,
        least: u64,
        is_healing: bool,
    ) -> Result<(), InvariantViolation> {
        self.hand_overs.observe(member, now, least, is_healing)
    }

    /// Records the region of a member of a multi-region cluster.
    pub(crate) fn place(&mut self, id: MemberId, region: usize) {
        self.cross_region.place(id, region);
    }

    /// Checks a Raft log entry that a member has acknowledged as applied.
    pub(crate) fn acknowledged(&self, member: &Member, at: Position) -> Result<(), InvariantViolation> {
        self.cross_region.acknowledged(member, at)
    }

    pub(crate) fn check_message(&mut self, envelope: &Envelope) -> Result<(), InvariantViolation> {
        self.votes.check_message(envelope)
    }

    /// Records that a member must not send any more messages.
    pub(crate) fn expect_silence(&mut self, id: MemberId) {
        self.votes.expect_silence(id);
    }

    /// Exempts a member from the durability checks, because its disk acknowledges writes that it does not persist.
    pub(crate) fn exempt(&mut self, id: MemberId) {
        self.durability.exempt(id);
        self.votes.exempt(id);
    }

    /// Runs the checks that require all members to have caught up.
    pub(crate) fn check_final(&self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        Digests::check_final(host, member)?;
        self.effects.check_final(member)?;
        if host > 0 {
            // All members have the same replicated state by now, so the remaining checks run only on host 0.
            return Ok(());
        }
        self.audit.check_final(member.machine().rows())?;
        self.checks.check_final(member)
    }
}
