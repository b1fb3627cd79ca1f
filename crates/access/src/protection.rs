//! Finds the ways in which one backup policy protects less than another, apart from residency and retention.
//!
//! Approvals are bound to these texts, so a change to them needs a feature level.

use strongroom_core::contract::{BackupPolicy, Cadence};

/// A measure of the longest interval between scheduled snapshots, for comparisons only.
fn spacing(policy: &BackupPolicy) -> u64 {
    let cadence = Cadence::Continuous(policy.cadence.snapshots());
    BackupPolicy { cadence, rpo_s: 0, windows: Vec::new(), blackouts: Vec::new(), ..policy.clone() }.snapshot_rpo_s()
}

/// Whether runs may be blocked at a time at which they could start before.
fn restricts_runs(before: &BackupPolicy, after: &BackupPolicy) -> bool {
    let keeps_windows = !before.windows.is_empty() && before.windows.iter().all(|it| after.windows.contains(it));
    !(after.windows.is_empty() || keeps_windows) || after.blackouts.iter().any(|it| !before.blackouts.contains(it))
}

/// The effects of a change that reduce protection. `default_quota` applies to a policy without one; 0 is no limit.
pub fn reductions(before: &BackupPolicy, after: &BackupPolicy, default_quota: u64) -> Vec<&'static str> {
    let quota = |it: &BackupPolicy| match it.quota_bytes.unwrap_or(default_quota) {
        0 => u64::MAX,
        bytes => bytes,
    };
    let is_production = |it: &BackupPolicy| it.environment.as_ref().is_none_or(|label| label.as_str() == "production");
    let effects = [
        (after.copies < before.copies, "fewer copies, and depots may delete the surplus"),
        (after.regions < before.regions, "copies in fewer regions"),
        (after.rpo_s > before.rpo_s, "a longer RPO"),
        (after.rto_s > before.rto_s, "a longer RTO"),
        (spacing(after) > spacing(before), "less frequent snapshots"),
        (restricts_runs(before, after), "new times at which no backup starts"),
        (after.retries.attempts_max < before.retries.attempts_max, "fewer attempts after a failure"),
        (quota(after) < quota(before), "a lower quota, at which backups stop"),
        (before.standby.is_some() && after.standby.is_none(), "no standby"),
        (before.set.is_some() && after.set.is_none(), "no recovery set"),
        (is_production(before) && !is_production(after), "it no longer counts as production"),
    ];
    effects.into_iter().filter_map(|(applies, effect)| applies.then_some(effect)).collect()
}
