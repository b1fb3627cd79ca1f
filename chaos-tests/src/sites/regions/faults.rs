//! Injects outages chosen from the seed.

use std::time::Duration;

use strongroom_platform::clock::pause;
use strongroom_platform::disk::Unsynced;

use super::Installation;
use super::network::Region;
use super::operator::Assignment;
use crate::invariants::InvariantViolation;

/// Wall-clock errors: seven minutes, three hours and a month.
const SKEWS_S: [i64; 6] = [420, -420, 10_800, -10_800, 2_592_000, -2_592_000];
/// Wall-clock errors of ten years in either direction.
const LARGE_SKEWS_S: [i64; 2] = [315_576_000, -315_576_000];
/// The time within which a cluster that has lost one region must protect a new snapshot.
const FAILOVER_TIME: Duration = Duration::from_mins(10);

impl Installation {
    /// Injects one or two faults and later ends them. The source may be moved to the other agent in between.
    pub(super) async fn outage(&mut self) -> Result<(), InvariantViolation> {
        if self.rng.in_a_thousand(400) {
            let errors = if self.plan.has_retention { &LARGE_SKEWS_S[..] } else { &SKEWS_S };
            let (region, skew_s) = (self.region(), self.rng.one_of(errors).copied().unwrap_or_default());
            self.network.set_clock(region, skew_s, self.rng.one_of(&[50, 100, 200]).copied().unwrap_or(100));
            self.checker.count("wrong clock");
        }
        let (region, is_single) = (self.region(), self.rng.in_a_thousand(600));
        let is_lost = self.inject(region);
        if !is_single {
            self.wait_between(0, 60).await?;
            let second = self.region();
            self.inject(second);
        }
        self.wait_between(0, 90).await?;
        if self.rng.in_a_thousand(400) {
            self.begin_move();
            self.wait_between(0, 20).await?;
        }
        self.continue_move();
        self.check()?;
        if is_single && is_lost && !self.plan.has_retention && !self.checker.has_lost_a_disk() {
            self.require_failover(region).await?;
        }
        self.wait_between(0, 90).await?;
        if is_lost && self.rng.in_a_thousand(250) {
            self.lose_disk(region)?;
        }
        self.network.reconnect_all();
        self.update_links();
        Region::ALL.into_iter().try_for_each(|region| self.start(region))
    }

    pub(super) fn region(&mut self) -> Region {
        self.rng.one_of(&Region::ALL).copied().unwrap_or(Region::Berlin)
    }

    /// Injects a random fault into a region. Returns whether the region's depot has stopped.
    fn inject(&mut self, region: Region) -> bool {
        let kind = self.rng.below(10);
        match kind {
            0..=3 => {
                self.checker.count("lost region");
                self.stop(region, Unsynced::BySeed);
            }
            4 => {
                self.checker.count("lost depot");
                self.stop_depot(region, Unsynced::BySeed);
            }
            5..=7 => {
                self.checker.count("isolated region");
                for other in Region::ALL {
                    self.network.cut(region, other);
                }
            }
            _ => {
                self.checker.count("cut link");
                let other = self.region();
                self.network.cut(region, other);
            }
        }
        self.update_links();
        kind <= 4
    }

    fn update_links(&self) {
        for agent in &self.agents {
            for (region, host) in self.depots() {
                agent.links.set_silent(host.id, !self.network.connects(agent.region, region));
            }
        }
    }

    /// If the source's agent is running, requires a new snapshot to get all its copies outside the lost region, with no
    /// operator action.
    async fn require_failover(&self, lost: Region) -> Result<(), InvariantViolation> {
        let assignment = self.cluster.inspect(|member| Assignment::read(member.machine().rows())).flatten();
        let assignment = assignment.filter(|it| it.moves.current.is_none_or(|it| it.is_adopted));
        if !assignment.is_some_and(|it| self.agents.iter().any(|agent| agent.id == it.agent && agent.is_up())) {
            return Ok(());
        }
        let (began, before) = (self.log.elapsed(), self.checker.newest());
        let is_protected =
            |sequence| self.holders(sequence).filter(|it| *it != lost).count() >= self.plan.copies.into();
        while !(before + 1..=self.checker.newest()).any(is_protected) {
            if self.log.elapsed() > began + FAILOVER_TIME {
                return Err(InvariantViolation::new(
                    "storage fails over",
                    format!("no snapshot after {before} without {lost:?}"),
                ));
            }
            pause(Duration::from_secs(10)).await;
        }
        self.checker.count("protected during an outage");
        Ok(())
    }
}
