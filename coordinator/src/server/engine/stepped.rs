//! An engine without threads, which a simulation advances one iteration at a time.

use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::Clock;
use tokio::sync::mpsc;

use super::{Engine, EventLoop, INPUTS_MAX, Input, JOBS_MAX, Network};
use crate::member::{Job, Member, MemberError};

/// Runs the member behind an [`Engine`], and does the work of its threads on the caller's thread.
pub struct Stepped {
    event_loop: EventLoop,
    member: Member,
    queue: mpsc::Receiver<Input>,
    jobs: crossbeam_channel::Receiver<Job>,
}

impl Stepped {
    /// Creates an engine whose inputs stay queued until [`Self::step`] is called.
    pub fn new(member: Member, network: Arc<dyn Network>, clock: Arc<dyn Clock>, tick: Duration) -> (Engine, Self) {
        let (inputs, queue) = mpsc::channel(INPUTS_MAX);
        let (work, jobs) = crossbeam_channel::bounded(2 * JOBS_MAX);
        let (engine, event_loop) =
            Engine::with_event_loop(&member, inputs, [work.clone(), work], network, (clock, tick));
        (engine, Self { event_loop, member, queue, jobs })
    }

    /// Runs the queued jobs and inputs. Returns whether there were any.
    pub fn step(&mut self) -> Result<bool, MemberError> {
        let mut inputs: Vec<Input> = self.jobs.try_iter().map(|job| Input::Event(job.run())).collect();
        inputs.extend(std::iter::from_fn(|| self.queue.try_recv().ok()));
        if inputs.is_empty() {
            return Ok(false);
        }
        for input in inputs {
            self.event_loop.take(input, &mut self.member)?;
        }
        self.event_loop.turn(&mut self.member).map(|()| true)
    }

    /// The member.
    pub const fn member(&self) -> &Member {
        &self.member
    }
}
