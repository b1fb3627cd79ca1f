//! Drives a simulated member's event loop. Each iteration processes a batch of the events received since the last one.
//!
//! Events wait in the simulated host's inbox, which replaces the daemon's event queue. Each simulation chooses how long
//! an iteration takes. It also chooses the maximum batch size: one event, a few, or the daemon's limit.

use strongroom_coordinator::member::Event;
use strongroom_platform::mutant::{Guard, Mutant};

use super::effects::Effects;
use super::{HostNumber, SimEvent, World};
use crate::invariants::InvariantViolation;

impl World {
    /// Queues an event for a host's member. The event is processed immediately if the batch size is one, and otherwise
    /// in the next event loop iteration.
    pub(super) fn feed(&mut self, number: HostNumber, event: Event) -> Result<(), InvariantViolation> {
        let batch_max = self.plan.batch_max;
        let Some(host) = self.hosts.get_mut(number).filter(|host| host.member.is_some()) else { return Ok(()) };
        host.inbox.push_back(event);
        if batch_max <= 1 {
            return self.take(number);
        }
        if host.inbox.len() == 1 {
            self.plan_turn(number);
        }
        Ok(())
    }

    /// Runs a scheduled iteration of a member's event loop, unless the member's process has died since the iteration
    /// was scheduled.
    pub(super) fn turn(&mut self, number: HostNumber, life: u64) -> Result<(), InvariantViolation> {
        let Some(host) = self.hosts.get(number).filter(|host| host.life == life) else { return Ok(()) };
        if host.paused_until > self.now {
            let delay = host.paused_until - self.now;
            self.schedule_in(delay, SimEvent::Turn { host: number, life });
            return Ok(());
        }
        self.take(number)?;
        if self.hosts.get(number).is_some_and(|host| !host.inbox.is_empty()) {
            self.plan_turn(number);
        }
        Ok(())
    }

    fn plan_turn(&mut self, number: HostNumber) {
        let delay = self.network.turn_delay();
        let life = self.hosts.get(number).map_or(0, |host| host.life);
        self.schedule_in(delay, SimEvent::Turn { host: number, life });
    }

    /// Runs one event loop iteration: processes a batch of events, checks the invariants, and executes the member's
    /// outputs.
    fn take(&mut self, number: HostNumber) -> Result<(), InvariantViolation> {
        let mut effects = Effects::default();
        let leader_term_min = self.leader_term_min();
        let is_divergent = self.invariants.is_divergent(number);
        let Some(host) = self.hosts.get_mut(number) else { return Ok(()) };
        let stamp = host.stamp(self.now);
        let _astray = is_divergent.then(|| Guard::of(Mutant::ApplyReadsClock));
        let Some(member) = host.member.as_mut() else { return Ok(()) };
        let batch = host.inbox.len().min(self.plan.batch_max.max(1));
        self.batch_largest = self.batch_largest.max(batch);
        let mut taken = host.inbox.drain(..batch).try_for_each(|mut event| {
            if let Event::Submit { request, .. } = &mut event {
                // Timestamp the request when the member processes it, however long the request has been queued.
                request.stamp = stamp;
            }
            member.take(event, &mut effects)
        });
        if taken.is_ok() {
            taken = member.turn(&mut effects);
        }
        if taken.is_ok() {
            self.invariants.observe(number, member)?;
            self.invariants.check_transfers(member, self.now, leader_term_min, self.is_healing)?;
            for at in effects.acknowledged() {
                self.invariants.acknowledged(member, at)?;
            }
        }
        self.execute_effects(number, effects)?;
        match taken {
            Ok(()) => Ok(()),
            Err(error) => self.handle_exit(number, &error),
        }
    }
}
