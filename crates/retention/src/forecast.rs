//! Estimates for how long the values of a deleted record stay in the depots.

use strongroom_core::contract::{BackupPolicy, Retention};
use strongroom_core::time::WallTime;

use crate::holds::Scope;
use crate::rules::Entry;
use crate::state::SourceState;
use crate::{DAY_MS, HOUR_MS, later};

/// Why the values of a deleted record stay for an unknown time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unbounded {
    /// The source's retention is not applied.
    Inactive,
    /// The source has holds.
    Held,
    /// Its deletions are paused.
    Paused,
    /// No backup displaces its snapshots: it holds imported dumps, or it was removed and `last` is its only rule.
    NoPeriod,
}

/// The latest time at which the values of a record that is deleted now leave the depots, if backups continue as scheduled.
///
/// They are in the packs of the current chain, which stay until the last snapshot of that chain has left the trash.
pub fn recoverable_until(state: &SourceState, history: &[Entry]) -> Result<WallTime, Unbounded> {
    let policy = state.policy.as_ref().filter(|_| state.is_active).ok_or(Unbounded::Inactive)?;
    // A hold on a past period without snapshots retains nothing.
    let applies = |scope: Scope| match scope {
        Scope::Period { until: Some(until), .. } if until < state.expiry.now.wall => {
            !state.held(scope, history).is_empty()
        }
        _ => true,
    };
    if state.holds.iter().any(|hold| applies(hold.scope)) {
        return Err(Unbounded::Held);
    }
    if state.pause.is_some() {
        return Err(Unbounded::Paused);
    }
    if policy.is_imported() && !state.expiry.is_removed {
        return Err(Unbounded::NoPeriod);
    }
    let (now, rpo_ms) = (state.expiry.now.wall, policy.snapshot_rpo_s().saturating_mul(1_000));
    let chain_end = if state.expiry.is_removed {
        if policy.retention.last > 0 && untagged_horizon_ms(policy, 0) == u64::from(policy.retention.days_min) * DAY_MS
        {
            (policy.retention.days_max > 0).then_some(()).ok_or(Unbounded::NoPeriod)?;
        }
        history.last().map_or(now, |last| last.taken)
    } else {
        // An agent that is upgraded counts the age of its chain from its next backup.
        let start = history.iter().rfind(|it| it.is_full).map_or(now, |full| full.taken);
        let end = later(start, u64::from(policy.chain_days()) * DAY_MS);
        later(if end < now { later(now, u64::from(policy.chain_days()) * DAY_MS) } else { end }, rpo_ms)
    };
    // The recovery window keeps one more snapshot.
    let chain_end = if policy.is_continuous() { later(chain_end, rpo_ms) } else { chain_end };
    Ok(later(chain_end, horizon_ms(policy, rpo_ms).saturating_add(state.expiry.trash_ms)))
}

/// The same for values that are in no snapshot after the one with this sequence number.
pub fn stored_until(state: &SourceState, history: &[Entry], sequence: u64) -> Result<WallTime, Unbounded> {
    let of_current_chain = recoverable_until(state, history)?;
    let next_chain = history.iter().position(|it| it.is_full && it.sequence > sequence);
    let Some((chains, policy)) = next_chain.and_then(|at| history.get(..at)).zip(state.policy.as_ref()) else {
        return Ok(of_current_chain);
    };
    let (forgotten, now) = (state.deletions.tombstones().forgotten, state.expiry.now.wall);
    let rpo_ms = policy.snapshot_rpo_s().saturating_mul(1_000);
    let age_ms = horizon_ms(policy, rpo_ms).saturating_add(rpo_ms);
    let last = chains.iter().rfind(|it| !forgotten.contains(it.sequence));
    Ok(later(last.map_or(now, |it| later(it.taken, age_ms).max(now)), state.expiry.trash_ms))
}

/// The greatest age at which a snapshot is retained, if one is taken every `interval_ms`.
fn horizon_ms(policy: &BackupPolicy, interval_ms: u64) -> u64 {
    let tagged_days = policy.tag_rules().into_values().max().unwrap_or_default();
    untagged_horizon_ms(policy, interval_ms).max(u64::from(tagged_days) * DAY_MS)
}

fn untagged_horizon_ms(policy: &BackupPolicy, interval_ms: u64) -> u64 {
    let Retention { last, hourly, daily, weekly, monthly, yearly, days_min, days_max } = policy.retention;
    let lengths =
        [(last, interval_ms), (hourly, HOUR_MS), (daily, DAY_MS), (weekly, 7 * DAY_MS), (monthly, 31 * DAY_MS)];
    let lengths = lengths.into_iter().chain([(yearly, 366 * DAY_MS), (days_min, DAY_MS)]);
    let longest = lengths.map(|(count, ms)| u64::from(count).saturating_mul(ms)).max().unwrap_or_default();
    match u64::from(days_max) * DAY_MS {
        0 => longest,
        most if longest == 0 => most,
        most => longest.min(most),
    }
}
