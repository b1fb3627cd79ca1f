//! Incidents: misbehaviour of an agent or a depot that another component of the cluster observed.
//!
//! An incident is an unverified report. It is written to the audit log, and no decision depends on it. The order of the
//! variants is part of the coordinator's Raft log format.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::Code;
use crate::id::{AgentId, DepotId, SourceId};

/// The kind of misbehaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IncidentKind {
    /// An agent or depot sent a coordinator member a request that the sender is not authorised to make.
    RefusedCall,
    /// A depot aborted or rejected an upload from the reported host.
    RefusedUpload,
    /// A depot rejected a read request from the reported host.
    RefusedReading,
    /// The reported host's snapshot is dated in the future, or before the preceding snapshot.
    FalseTime,
    /// A depot's receipt does not match the packs that were sent to the depot.
    FalseReceipt,
    /// A depot returned data that differs from what the cluster committed.
    FalseCopy,
    /// A depot does not return bytes that it signed a receipt for.
    MissingCopy,
}

impl IncidentKind {
    const ALL: [Self; 7] = [
        Self::RefusedCall,
        Self::RefusedUpload,
        Self::RefusedReading,
        Self::FalseTime,
        Self::FalseReceipt,
        Self::FalseCopy,
        Self::MissingCopy,
    ];

    /// The kind's name on the wire and in the audit log.
    pub const fn word(self) -> &'static str {
        match self {
            Self::RefusedCall => "refused-call",
            Self::RefusedUpload => "refused-upload",
            Self::RefusedReading => "refused-reading",
            Self::FalseTime => "false-time",
            Self::FalseReceipt => "false-receipt",
            Self::FalseCopy => "false-copy",
            Self::MissingCopy => "missing-copy",
        }
    }

    /// Parses a kind's name; `None` if this release does not know it.
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }
}

/// The agent or depot that misbehaved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Suspect {
    /// An agent.
    Agent(AgentId),
    /// A depot.
    Depot(DepotId),
}

impl fmt::Display for Suspect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(agent) => write!(out, "agent {agent}"),
            Self::Depot(depot) => write!(out, "depot {depot}"),
        }
    }
}

/// An agent's or depot's report that another one misbehaved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The kind of misbehaviour.
    pub kind: IncidentKind,
    /// The agent or depot that misbehaved.
    pub suspect: Suspect,
    /// The affected source, if one was named.
    pub source: Option<SourceId>,
    /// The resulting error code.
    pub code: Code,
}

impl Incident {
    /// An incident in which a depot failed to store or return a source's data correctly.
    pub const fn of_depot(kind: IncidentKind, depot: DepotId, source: SourceId) -> Self {
        Self { kind, suspect: Suspect::Depot(depot), source: Some(source), code: Code::Damaged }
    }
}
