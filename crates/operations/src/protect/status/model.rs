//! The observed state of an installation.

mod journal;

pub use journal::{GapSeen, JournalSeen};
use serde::Serialize;
use strongroom_core::time::WallTime;
use strongroom_model::text::time_or_null;
use strongroom_retention::suspects::{OpenFinding, SuspectSummary};

use crate::protect::runs::RunLine;

/// An installation at one moment.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Overview {
    pub cluster: String,
    pub epoch: u64,
    pub term: u64,
    pub leader: String,
    pub members: Vec<MemberSeen>,
    pub sources: Vec<SourceSeen>,
    pub agents: Vec<AgentSeen>,
    pub depots: Vec<DepotSeen>,
    pub regions: Vec<RegionSeen>,
    pub audit: AuditSeen,
    pub certificates: Vec<CertificateSeen>,
    /// Whether a scheduler is running. Without one, runs are started manually.
    pub is_planned: bool,
    /// Whether it is a stopped room, in which cluster time does not advance between commands.
    pub is_room: bool,
    /// This host's clock.
    pub now: WallTime,
}

impl Overview {
    /// Whether one host has the coordinator and the agent.
    #[doc(hidden)]
    pub fn is_single_host(&self) -> bool {
        self.members.len() == 1 && self.agents.len() <= 1
    }
}

/// A member, as the leader sees it and as it sees itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct MemberSeen {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub member: String,
    pub name: String,
    pub region: String,
    /// voter, learner, leaving
    #[schemars(extend("enum" = ["voter", "learner", "leaving"]))]
    pub part: String,
    pub address: String,
    /// Log entries of the leader that the member has not acknowledged.
    pub behind: u64,
    /// The role that the member reports; null if it did not respond.
    pub role: Option<String>,
    pub term: Option<u64>,
    pub version: Option<String>,
}

/// A source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the document are a contract")]
pub struct SourceSeen {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub source: String,
    pub name: String,
    /// Whether there is a snapshot that is complete and protected.
    pub protected: bool,
    /// The age of the newest protected snapshot; null if there is none.
    pub age_ms: Option<u64>,
    pub rpo_ms: u64,
    /// By how much that age, or else the lag of its journal, exceeds the RPO.
    pub debt_ms: u64,
    /// Depots that hold its data although its current policy forbids them.
    pub forbidden_depots: Vec<String>,
    pub paused: bool,
    pub disabled: bool,
    /// Whether it holds imported dumps, to which the RPO does not apply.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(default)]
    pub imported: bool,
    pub running: Option<String>,
    pub queued: Option<String>,
    pub failures: u32,
    /// By how much the current run exceeds its expected maximum duration.
    pub over_ms: u64,
    /// Periods that passed without a run.
    pub missed: u64,
    /// Why it runs or waits, such as `running`, `not-due`, `outside-windows`, `blackout`, `back-off`, `paused`, `disabled`,
    /// `refused`, `unattended`, `unplannable`, `host-group-full`, `cluster-full` or `ready`; null without a scheduler.
    pub because: Option<String>,
    /// When its next run starts.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub next_start: Option<WallTime>,
    /// The contact in its policy.
    pub owner: Option<String>,
    /// Its newest finished run, if that failed.
    pub last_failure: Option<RunLine>,
    /// Why the active depots can't meet its policy.
    pub shortfall: Option<String>,
    /// For how long its newest snapshot has lacked copies.
    pub unprotected_ms: Option<u64>,
    /// The copies that its policy requires.
    pub copies_required: u32,
    /// The reachable depots that hold its newest snapshot.
    pub copies_reachable: u32,
    /// The depots that hold that snapshot and do not count now.
    pub unreachable_depots: Vec<String>,
    /// The copies that a new snapshot can get, if depots that are down or full keep it from meeting its policy.
    pub copies_available: Option<u32>,
    /// The agent that takes over if its region is lost.
    pub standby: Option<String>,
    /// A failover or move that has not finished.
    pub moving: Option<MoveSeen>,
    /// Snapshots that its former agent holds and no depot has.
    pub unsent: Option<UnsentSeen>,
    /// Its retention; null if the leader is too old to have any.
    pub retention: Option<super::retention::RetentionSeen>,
    /// Its residency; null if the leader is too old to report it.
    pub residency: Option<super::residency::ResidencySeen>,
    /// The newest result of each of its drills, the oldest first.
    pub drills: Vec<super::drills::DrillSeen>,
    /// Its newest suspect snapshots that are neither accepted nor repaired: at most five, the newest first.
    #[serde(serialize_with = "listed")]
    #[schemars(with = "Vec<OpenFinding>")]
    pub suspects: SuspectSummary,
    /// Its journal; null unless its policy is continuous.
    pub journal: Option<JournalSeen>,
}

fn listed<S: serde::Serializer>(summary: &SuspectSummary, serializer: S) -> Result<S::Ok, S::Error> {
    summary.listed.serialize(serializer)
}

/// A failover or move that has not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct MoveSeen {
    /// The last step that was completed.
    #[schemars(extend("enum" = ["fenced", "restored", "adopted"]))]
    pub phase: String,
    /// The agent that takes over.
    pub to: String,
    /// The region that failed over; null for a planned move.
    pub region: Option<String>,
}

/// Snapshots that a source's former agent never sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct UnsentSeen {
    /// The agent.
    pub agent: String,
    /// Their number.
    pub snapshots: u64,
}

/// A region that has agents or depots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct RegionSeen {
    /// Its name.
    pub name: String,
    /// The best state of its agents and depots.
    #[schemars(extend("enum" = ["up", "suspect", "down"]))]
    pub liveness: &'static str,
}

/// A registered agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct AgentSeen {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub agent: String,
    pub name: String,
    pub site: String,
    pub sources: u32,
    pub version: Option<String>,
    /// The time since its last message; null if it has no stream to the leader.
    pub heard_ago_ms: Option<u64>,
    /// Whether it responds; null in a stopped room, and while a new leader waits to hear from it.
    #[schemars(extend("enum" = ["up", "suspect", "down", null]))]
    pub liveness: Option<&'static str>,
    #[serde(skip)]
    pub identity: String,
}

/// A depot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct DepotSeen {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub depot: String,
    pub name: String,
    pub site: String,
    /// active, draining, lost
    #[schemars(extend("enum" = ["active", "draining", "lost"]))]
    pub state: String,
    /// Whether it responds; null in a stopped room, and while a new leader waits to hear from it.
    #[schemars(extend("enum" = ["up", "suspect", "down", null]))]
    pub liveness: Option<String>,
    /// The time since the leader last heard from it, or was elected.
    pub silent_ms: Option<u64>,
    /// Whether it has been down twice within an hour, and so is avoided.
    pub flapping: bool,
    /// Whether it has returned and is checking its data.
    pub verifying: bool,
    /// The bytes that it can still accept; null if it has not reported that.
    pub free_bytes: Option<u64>,
    pub capacity_bytes: u64,
    #[serde(skip)]
    pub identity: String,
}

impl DepotSeen {
    /// Whether it should be running, and is suspect or down.
    pub fn is_unresponsive(&self) -> bool {
        self.state != "lost" && matches!(self.liveness.as_deref(), Some("suspect" | "down"))
    }
}

/// The audit log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct AuditSeen {
    pub events: u64,
    /// The number of events that the newest checkpoint covers.
    pub signed: u64,
    /// The age of the oldest event that no checkpoint covers; null if all are covered.
    pub unsigned_ms: Option<u64>,
}

/// The newest certificate of an identity in the cluster, if its renewal is overdue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct CertificateSeen {
    pub identity: String,
    /// The name of its holder.
    pub name: String,
    #[serde(serialize_with = "time")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub ends: WallTime,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
pub(crate) fn time<S: serde::Serializer>(time: &WallTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}
