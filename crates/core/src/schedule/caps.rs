//! Limits on concurrent runs, and the check of whether another run fits.

use std::collections::BTreeMap;

use super::SourceView;
use crate::id::HostGroup;

/// Limits on concurrent runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caps {
    /// The limit for the whole cluster.
    pub runs_max: u32,
    /// The default limit on concurrent runs for each host group (the sources that share a database host).
    pub host_group_runs_max: u32,
    /// Limits that override the default for specific host groups.
    pub host_groups: BTreeMap<HostGroup, u32>,
}

/// Why a ready source is queued instead of started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueReason {
    /// The cluster has reached its limit of concurrent runs.
    ClusterFull,
    /// The sources that share this source's database host have reached their limit of concurrent runs.
    HostGroupFull,
}

/// Counts the runs in progress, including those that the plan is starting.
pub(super) struct Load<'a> {
    caps: &'a Caps,
    runs: u32,
    groups: BTreeMap<HostGroup, u32>,
}

impl<'a> Load<'a> {
    pub(super) fn new<'v>(caps: &'a Caps, views: impl Iterator<Item = &'v SourceView>) -> Self {
        let mut load = Self { caps, runs: 0, groups: BTreeMap::new() };
        views.filter(|view| view.running().is_some()).for_each(|view| load.add(view.host_group));
        load
    }

    /// Counts one more run, even if it exceeds a limit.
    pub(super) fn add(&mut self, group: HostGroup) {
        self.runs = self.runs.saturating_add(1);
        let runs = self.groups.entry(group).or_default();
        *runs = runs.saturating_add(1);
    }

    /// The limit that another run in this host group would exceed, if any.
    pub(super) fn exceeded_limit(&self, group: HostGroup) -> Option<QueueReason> {
        let cap = self.caps.host_groups.get(&group).copied().unwrap_or(self.caps.host_group_runs_max);
        if self.runs >= self.caps.runs_max {
            return Some(QueueReason::ClusterFull);
        }
        (self.groups.get(&group).copied().unwrap_or(0) >= cap).then_some(QueueReason::HostGroupFull)
    }
}
