//! Fault plans: sequences of faults that are generated from a seed, and injected into a cluster under load.
//!
//! Each fault is undone before the next, and all network links are restored at the end. All members must then reach the
//! same state, and the clients' recorded operations must be linearizable.
//!
//! A `FaultTarget::Number` is an index into the members that exist when the fault is injected. A plan of the category
//! [`FaultCategory::All`] also pauses the first leader for a minute. Injected faults are counted, so that a test can
//! require that some hit the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_platform::clock::{Clock as _, MonotonicTime, SystemClock};

use super::clients::{Load, LoadError, OperationCounters};
use super::cluster::{Cluster, ClusterError, PATIENCE};
use super::wait::{WaitTimeout, pass, until};
use crate::random::SeededRng;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{FaultCategory as Theme, FaultTarget as Whom, InjectionCounts as Hits, RunReport as Played};

/// The category of faults in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultCategory {
    /// Members are killed and restarted, or paused.
    Processes,
    /// Network links are cut: all links of one member, a member's links in one direction, or the links between two
    /// members.
    Links,
    /// A short run: the leader is killed, the next leader is partitioned off, and another member is killed.
    KillsAndPartition,
    /// Members are added, removed, and lose their disks.
    Members,
    /// All kinds of faults in one run, each at least once.
    All,
}

/// How long the first leader is paused in [`FaultCategory::All`].
const LONG_PAUSE: Duration = Duration::from_mins(1);

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// The current leader.
    Leader,
    /// The member at this index, modulo the number of members that are not paused.
    Number(u64),
}

/// A fault or membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A member is killed and restarted after a while.
    Kill(FaultTarget),
    /// A member is paused for a while.
    Pause(FaultTarget),
    /// A member is partitioned from all other members for a while.
    Isolate(FaultTarget),
    /// A member's outgoing links (`true`) or incoming links (`false`) are cut.
    OneWay(FaultTarget, bool),
    /// Two members can't reach each other, but the others reach both.
    Bridge(FaultTarget, FaultTarget),
    /// Clients can't reach a member, but other members can.
    Unreachable(FaultTarget),
    /// A member joins.
    Add,
    /// A member is removed.
    Remove(FaultTarget),
    /// A member loses its disk, refuses to restart without it, and is removed and replaced by a new member.
    Replace(FaultTarget),
}

impl Fault {
    /// The name under which the fault is counted.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Pause(_) => "pause",
            Self::Isolate(_) => "isolate",
            Self::OneWay(_, true) => "mute",
            Self::OneWay(_, false) => "deaf",
            Self::Bridge(..) => "bridge",
            Self::Unreachable(_) => "unreachable",
            Self::Add => "add",
            Self::Remove(_) => "remove",
            Self::Replace(_) => "replace",
        }
    }
}

/// Injection counts for one kind of fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectionCounts {
    /// How many times this kind of fault was injected.
    pub all: u64,
    /// Injections that hit the current leader.
    pub leader: u64,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// The clients' operation counters.
    pub tally: OperationCounters,
    /// The injected faults, by kind.
    pub struck: BTreeMap<&'static str, InjectionCounts>,
}

/// A fault and its duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The fault to inject.
    pub fault: Fault,
    /// The duration of the fault.
    pub lasts: Duration,
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// A cluster operation failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The workload failed, or its history is not linearizable.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// A wait timed out.
    #[error(transparent)]
    TooLate(#[from] WaitTimeout),
}

/// Generates the plan for a category of faults and a seed.
pub fn draw(theme: FaultCategory, seed: u64) -> Vec<Step> {
    let mut rng = SeededRng::new(seed, "processes");
    let step = |fault, lasts_ms| Step { fault, lasts: Duration::from_millis(lasts_ms) };
    match theme {
        FaultCategory::Processes => (0..6)
            .map(|number| {
                // Each kind of fault hits the leader at least once.
                let whom = if number < 2 { FaultTarget::Leader } else { whom(&mut rng) };
                let fault = if number % 2 == 0 { Fault::Kill(whom) } else { Fault::Pause(whom) };
                step(fault, rng.between(100, 2_500))
            })
            .collect(),
        FaultCategory::Links => (0..8)
            .map(|number| {
                let whom = if number < 4 { FaultTarget::Leader } else { whom(&mut rng) };
                let fault = match number % 4 {
                    0 => Fault::Isolate(whom),
                    1 => Fault::OneWay(whom, rng.in_a_thousand(500)),
                    2 => Fault::Bridge(whom, FaultTarget::Number(rng.below(8))),
                    _ => Fault::Unreachable(whom),
                };
                step(fault, rng.between(500, 3_000))
            })
            .collect(),
        FaultCategory::KillsAndPartition => {
            let faults =
                [Fault::Kill(FaultTarget::Leader), Fault::Isolate(FaultTarget::Leader), Fault::Kill(whom(&mut rng))];
            faults.into_iter().map(|fault| step(fault, rng.between(1_500, 3_000))).collect()
        }
        // A fixed sequence: the cluster grows to five members, then loses its leader and another member's disk.
        FaultCategory::Members => {
            let replaced = Fault::Replace(whom(&mut rng));
            let faults = [Fault::Add, Fault::Add, Fault::Remove(FaultTarget::Leader), replaced];
            faults.into_iter().map(|fault| step(fault, rng.between(100, 1_000))).collect()
        }
        // Add a member first. One of the five members stays paused, so losing two more would leave no quorum.
        FaultCategory::All => {
            let mut left = all_kinds(&mut rng);
            let mut steps = vec![step(Fault::Add, rng.between(100, 2_500))];
            while !left.is_empty() {
                let at = usize::try_from(rng.below(left.len() as u64)).unwrap_or_default();
                steps.push(step(left.remove(at), rng.between(100, 2_500)));
            }
            steps
        }
    }
}

fn whom(rng: &mut SeededRng) -> FaultTarget {
    if rng.in_a_thousand(500) { FaultTarget::Leader } else { FaultTarget::Number(rng.below(8)) }
}

/// Returns every kind of fault except `Add`, most aimed at the leader and some at a random member.
fn all_kinds(rng: &mut SeededRng) -> Vec<Fault> {
    let mut other = || FaultTarget::Number(rng.below(8));
    vec![
        Fault::Kill(FaultTarget::Leader),
        Fault::Kill(other()),
        Fault::Pause(FaultTarget::Leader),
        Fault::Isolate(FaultTarget::Leader),
        Fault::OneWay(FaultTarget::Leader, true),
        Fault::OneWay(FaultTarget::Leader, false),
        Fault::Bridge(FaultTarget::Leader, other()),
        Fault::Unreachable(FaultTarget::Leader),
        Fault::Remove(FaultTarget::Leader),
        Fault::Replace(other()),
    ]
}

/// Runs a fault plan while clients send requests. The cluster starts with three members. In [`FaultCategory::All`] it
/// starts with five, and the first leader is paused.
pub async fn carry_out(cluster: &mut Cluster, theme: FaultCategory, seed: u64) -> Result<RunReport, PlanError> {
    let (members, is_mixed) = if theme == FaultCategory::All { (5, true) } else { (3, false) };
    while cluster.members().len() < members {
        cluster.join().await?;
    }
    let load = Load::start(cluster, seed)?;
    let mut struck = BTreeMap::new();
    let still = if is_mixed { Some(pause_leader(cluster, &mut struck).await?) } else { None };
    for step in draw(theme, seed) {
        pass(Duration::from_millis(300)).await;
        inject(cluster, step, &mut struck).await?;
        cluster.require_alive()?;
    }
    if let Some((number, end)) = still {
        pass(end.since(SystemClock.monotonic())).await;
        // Make the paused member resume under a leader that joined during its pause.
        cluster.hand_over_to_newest().await?;
        cluster.set_paused(number, false)?;
    }
    cluster.mend();
    until(PATIENCE, async || cluster.leader().await.ok_or_else(|| "nobody leads".to_owned())).await?;
    let tally = load.finish().await?;
    cluster.require_equal().await?;
    cluster.require_alive()?;
    Ok(RunReport { tally, struck })
}

/// Pauses the leader's process. Returns the leader's slot number and the time at which to resume the process.
async fn pause_leader(
    cluster: &mut Cluster,
    struck: &mut BTreeMap<&'static str, InjectionCounts>,
) -> Result<(usize, MonotonicTime), PlanError> {
    let number = find(cluster, FaultTarget::Leader, "standstill", struck).await?;
    cluster.set_paused(number, true)?;
    Ok((number, SystemClock.monotonic().plus(LONG_PAUSE)))
}

async fn inject(
    cluster: &mut Cluster,
    Step { fault, lasts }: Step,
    struck: &mut BTreeMap<&'static str, InjectionCounts>,
) -> Result<(), PlanError> {
    let kind = fault.kind();
    match fault {
        Fault::Kill(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            cluster.kill(number)?;
            pass(lasts).await;
            cluster.start(number)?;
        }
        Fault::Pause(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            cluster.set_paused(number, true)?;
            pass(lasts).await;
            cluster.set_paused(number, false)?;
        }
        Fault::Isolate(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            for other in cluster.members() {
                cluster.set_link(number, other, false);
                cluster.set_link(other, number, false);
            }
            pass(lasts).await;
            cluster.mend();
        }
        Fault::OneWay(whom, is_mute) => {
            let number = find(cluster, whom, kind, struck).await?;
            for other in cluster.members() {
                let (from, to) = if is_mute { (number, other) } else { (other, number) };
                cluster.set_link(from, to, false);
            }
            pass(lasts).await;
            cluster.mend();
        }
        Fault::Bridge(one, other) => {
            let one = find(cluster, one, kind, struck).await?;
            let other = pick(&cluster.moving().into_iter().filter(|it| *it != one).collect::<Vec<_>>(), other);
            cluster.set_link(one, other, false);
            cluster.set_link(other, one, false);
            pass(lasts).await;
            cluster.mend();
        }
        Fault::Unreachable(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            cluster.set_door(number, false);
            pass(lasts).await;
            cluster.mend();
        }
        Fault::Add => {
            cluster.join().await?;
            struck.entry(kind).or_default().all += 1;
            pass(lasts).await;
        }
        Fault::Remove(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            cluster.remove(number).await?;
            pass(lasts).await;
        }
        Fault::Replace(whom) => {
            let number = find(cluster, whom, kind, struck).await?;
            cluster.wipe(number)?;
            cluster.require_refused(number).await?;
            cluster.remove(number).await?;
            cluster.join().await?;
            pass(lasts).await;
        }
    }
    Ok(())
}

/// Chooses the unpaused member that a fault will hit, and returns that member's slot number. Counts the fault in
/// `struck`.
async fn find(
    cluster: &Cluster,
    whom: FaultTarget,
    kind: &'static str,
    struck: &mut BTreeMap<&'static str, InjectionCounts>,
) -> Result<usize, PlanError> {
    let leader = match whom {
        FaultTarget::Leader => {
            until(PATIENCE, async || cluster.leader().await.ok_or_else(|| "nobody leads".to_owned())).await?
        }
        FaultTarget::Number(_) => cluster.leader().await.unwrap_or(usize::MAX),
    };
    let number = if whom == FaultTarget::Leader { leader } else { pick(&cluster.moving(), whom) };
    let hits = struck.entry(kind).or_default();
    hits.all += 1;
    hits.leader += u64::from(number == leader);
    Ok(number)
}

/// Selects a member from `places`, using the number in `whom` as an index modulo the length.
fn pick(places: &[usize], whom: FaultTarget) -> usize {
    let FaultTarget::Number(number) = whom else { return places.first().copied().unwrap_or_default() };
    let at = usize::try_from(number).unwrap_or_default() % places.len().max(1);
    places.get(at).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of the five members is paused throughout, and adding a member needs a quorum of running voters.
    #[test]
    fn slow_a_quorum_is_running_whenever_a_member_joins() {
        for seed in 0..1_000 {
            let (mut voters, mut moving) = (5, 4);
            for Step { fault, .. } in draw(FaultCategory::All, seed) {
                match fault {
                    Fault::Add => (voters, moving) = (voters + 1, moving + 1),
                    Fault::Remove(_) => (voters, moving) = (voters - 1, moving - 1),
                    Fault::Replace(_) => moving -= 1,
                    _ => {}
                }
                assert!(2 * moving > voters, "seed {seed}: {moving} of {voters} move at {fault:?}");
                if let Fault::Replace(_) = fault {
                    moving += 1;
                }
            }
        }
    }
}
