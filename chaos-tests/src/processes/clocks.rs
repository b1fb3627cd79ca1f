//! A scenario in which the members' wall clocks are wrong by years.
//!
//! The leader's clock jumps while it leads. The other two members restart with wrong clocks, one behind and one ahead.
//! A new member joins while no two of the clocks agree. The original members are killed and restart with their wrong
//! clocks. Finally, all clocks are corrected. Clients run throughout and must be served after each step.

use std::time::Duration;

use super::clients::{Load, OperationCounters};
use super::cluster::{Cluster, PATIENCE};
use super::plan::PlanError;
use super::wait::{pass, until};

/// The messages that a member logs when it detects a wrong wall clock and when the clock is correct again.
const WRONG: &str = "this machine's clock is wrong";
const RIGHT: &str = "this machine's clock is right again";
/// The number of client writes that must be acknowledged after each step of the scenario.
const WRITTEN_MIN: u64 = 20;
/// A delay long enough for a member to stop waiting for its peers' clock readings, and to fall back to its own wall
/// clock.
const LONGER_THAN_CLOCK_FALLBACK: Duration = Duration::from_secs(12);

/// Runs the scenario on a bootstrapped cluster.
pub async fn play(cluster: &mut Cluster, seed: u64) -> Result<OperationCounters, PlanError> {
    cluster.give_wall_clocks()?;
    for number in cluster.members() {
        cluster.kill(number)?;
        cluster.start(number)?;
    }
    while cluster.members().len() < 3 {
        cluster.join().await?;
    }
    let load = Load::start(cluster, seed)?;
    wait_for_writes(&load).await?;

    let leader = until(PATIENCE, async || cluster.leader().await.ok_or_else(|| "nobody leads".to_owned())).await?;
    cluster.set_wall_clock(leader, 30)?;
    wait_for_log(cluster, leader, WRONG, 1).await?;
    pass(LONGER_THAN_CLOCK_FALLBACK).await;
    wait_for_writes(&load).await?;
    let mut wrong = cluster.members();
    for (number, years) in wrong.iter().filter(|number| **number != leader).zip([-10, 10]) {
        cluster.kill(*number)?;
        cluster.set_wall_clock(*number, years)?;
        cluster.start(*number)?;
        wait_for_log(cluster, *number, WRONG, 1).await?;
        wait_for_writes(&load).await?;
    }
    // The new member gets its token, certificate and promotion to voter from members with wrong clocks.
    cluster.join().await?;
    wrong.sort_unstable_by_key(|number| *number == leader);
    for number in &wrong {
        cluster.kill(*number)?;
        cluster.start(*number)?;
        wait_for_log(cluster, *number, WRONG, 2).await?;
        wait_for_writes(&load).await?;
    }
    for number in &wrong {
        cluster.set_wall_clock(*number, 0)?;
    }
    for number in &wrong {
        wait_for_log(cluster, *number, RIGHT, 1).await?;
    }
    wait_for_writes(&load).await?;
    let counters = load.finish().await?;
    cluster.require_equal().await?;
    cluster.require_alive()?;
    Ok(counters)
}

/// Waits until a member has logged `sentence` at least `times` times.
async fn wait_for_log(cluster: &Cluster, number: usize, sentence: &str, times: usize) -> Result<(), PlanError> {
    until(PATIENCE, async || match cluster.has_said(number, sentence) {
        Ok(count) if count >= times => Ok(()),
        count => Err(format!("m{number} has logged \"{sentence}\" {count:?} times instead of {times}")),
    })
    .await?;
    Ok(())
}

/// Waits until `WRITTEN_MIN` more writes have been acknowledged.
async fn wait_for_writes(load: &Load) -> Result<(), PlanError> {
    let before = load.tally().written;
    until(PATIENCE, async || match load.tally().written - before {
        WRITTEN_MIN.. => Ok(()),
        written => Err(format!("clients were answered {written} writes")),
    })
    .await?;
    Ok(())
}
