//! An engine without threads, which a simulation advances one turn at a time.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::Clock;
use tokio::sync::mpsc;

use super::{Desk, Engine, JOBS_MAX, Network, ORDERS_MAX, Order};
use crate::member::{Job, Member, MemberError};

/// The member behind an [`Engine`], with the work of its threads.
pub struct Stepped {
    desk: Desk,
    member: Member,
    queue: mpsc::Receiver<Order>,
    jobs: crossbeam_channel::Receiver<Job>,
}

impl Stepped {
    /// An engine whose orders wait until [`Self::step`] is called.
    pub fn new(member: Member, network: Arc<dyn Network>, clock: Arc<dyn Clock>, tick: Duration) -> (Engine, Self) {
        let (orders, queue) = mpsc::channel(ORDERS_MAX);
        let (work, jobs) = crossbeam_channel::bounded(2 * JOBS_MAX);
        let (engine, desk) = Engine::with_desk(&member, orders, [work.clone(), work], network, (clock, tick));
        (engine, Self { desk, member, queue, jobs })
    }

    /// Runs the waiting jobs and orders. Returns whether there were any.
    pub fn step(&mut self) -> Result<bool, MemberError> {
        let mut orders: Vec<Order> = self.jobs.try_iter().map(|job| Order::Event(job.run())).collect();
        orders.extend(std::iter::from_fn(|| self.queue.try_recv().ok()));
        if orders.is_empty() {
            return Ok(false);
        }
        for order in orders {
            self.desk.take(order, &mut self.member)?;
        }
        self.desk.turn(&mut self.member).map(|()| true)
    }

    /// The member.
    pub const fn member(&self) -> &Member {
        &self.member
    }
}
