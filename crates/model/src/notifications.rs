//! What coordinator hosts report to each other about notifications. The leader keeps it in memory only.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The largest report, in JSON. Those of seven members fit into one reply.
pub const REPORT_BYTES_MAX: usize = 512 << 10;

/// The report of one member's host.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// Equal on hosts that have received the same changes to the settings.
    pub version: u64,
    /// Whether the host has a destination.
    pub is_configured: bool,
    /// Why it can't notify, without secrets.
    pub problem: Option<String>,
    /// Its settings, with their secrets. Only members can read them.
    pub settings: Option<String>,
    /// Its open alerts and queues, if it is the sender. Only members can read them.
    pub delivery: Option<String>,
}

/// The recent reports.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReports {
    /// The reports, by member id.
    pub members: BTreeMap<String, MemberReport>,
    /// Whether the caller is a member, and so may report.
    pub is_member: bool,
    /// Whether every running host has had time to report to this leader.
    pub is_complete: bool,
    /// The cluster time.
    pub now_ms: u64,
}
