//! Incidents: what one part of an installation saw an agent or a depot do that it must not.
//!
//! Owns the words for it. An incident is its witness's word and no proof: it is written into the audit log, and nothing is
//! decided by it. The order of variants is part of the coordinator's log.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::Code;
use crate::id::{AgentId, DepotId, SourceId};

/// What was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IncidentKind {
    /// It asked a member for what is not its to ask for.
    RefusedCall,
    /// A depot ended its upload, or let none begin.
    RefusedUpload,
    /// A depot did not let it read.
    RefusedReading,
    /// Its snapshot claims to be from the future, or older than the one that it follows.
    FalseTime,
    /// Its receipt is not over the packs that it was given.
    FalseReceipt,
    /// It gave something else than the group has committed.
    FalseCopy,
    /// It does not give the bytes that it has signed for.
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

    /// The word for it, on the wire and in the audit log.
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

    /// What a word means, if this release knows it.
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }
}

/// Who was seen.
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

/// What an agent or a depot has seen another one do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incident {
    /// What was seen.
    pub kind: IncidentKind,
    /// Who did it.
    pub suspect: Suspect,
    /// The source that it was about, if one was named.
    pub source: Option<SourceId>,
    /// The error that it came to.
    pub code: Code,
}

impl Incident {
    /// A depot has not kept its word about a source.
    pub const fn of_depot(kind: IncidentKind, depot: DepotId, source: SourceId) -> Self {
        Self { kind, suspect: Suspect::Depot(depot), source: Some(source), code: Code::Damaged }
    }
}
