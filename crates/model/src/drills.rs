//! The result of a drill, and its audit event.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{SnapshotId, SourceId};

use crate::names::Name;

/// The audit action of a drill.
pub const DRILL_ACTION: &str = "drill.run";

/// A measured duration, and the policy's limit for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    /// Absent if the drill failed before it could be measured.
    pub ms: Option<u64>,
    /// Absent if there is no limit.
    pub limit_ms: Option<u64>,
}

impl Measured {
    fn encode(self) -> String {
        format!("{}/{}", or_dash(self.ms), or_dash(self.limit_ms))
    }

    fn decode(text: &str) -> Option<Self> {
        let (ms, limit_ms) = text.split_once('/')?;
        Some(Self { ms: ms.parse().ok(), limit_ms: limit_ms.parse().ok() })
    }
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Records the result of a drill, as the client that ran it reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDrill {
    /// The source.
    pub source: SourceId,
    /// The drill's name. A result replaces the previous one with that name.
    pub name: Name,
    /// `full`, `records` or `region-loss`.
    pub kind: Name,
    /// The snapshot, if one was found.
    pub snapshot: Option<SnapshotId>,
    /// The recovery time.
    pub rto: Measured,
    /// The age of the snapshot.
    pub rpo: Measured,
    /// The kinds of check that failed; empty if the drill passed.
    pub failed: Vec<Name>,
}

impl ReportDrill {
    /// The object of its audit event. The failed checks come last, because a long object is truncated.
    pub fn object(&self) -> String {
        let failed: Vec<&str> = self.failed.iter().map(Name::as_str).collect();
        let result = if failed.is_empty() { "passed".to_owned() } else { format!("failed {}", failed.join(",")) };
        let Self { source, name, kind, .. } = self;
        let (snapshot, rto, rpo) = (or_dash(self.snapshot), self.rto.encode(), self.rpo.encode());
        format!("{source} {name} {kind} {snapshot} rto={rto} rpo={rpo} {result}")
    }

    /// Reads the object of its audit event.
    pub fn from_object(object: &str) -> Option<Self> {
        let words: Vec<&str> = object.splitn(7, ' ').collect();
        let [source, name, kind, snapshot, rto, rpo, result] = words[..] else { return None };
        let failed = match result {
            "passed" => Vec::new(),
            _ => result.strip_prefix("failed ")?.split(',').filter_map(|check| Name::new(check).ok()).collect(),
        };
        Some(Self {
            source: source.parse().ok()?,
            name: Name::new(name).ok()?,
            kind: Name::new(kind).ok()?,
            snapshot: snapshot.parse().ok(),
            rto: Measured::decode(rto.strip_prefix("rto=")?)?,
            rpo: Measured::decode(rpo.strip_prefix("rpo=")?)?,
            failed,
        })
    }
}
