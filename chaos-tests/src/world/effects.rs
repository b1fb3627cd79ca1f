//! Collects a member's outputs during one event loop iteration, and executes them afterwards.

use strongroom_coordinator::id::{MemberId, Position};
use strongroom_coordinator::member::{Answer, Event, Job, Outbox, SnapshotJob, TemporaryFile, Ticket};
use strongroom_coordinator::raft::RaftStatus;
use strongroom_coordinator::state::{Outcome, Rows};
use strongroom_proto::peers::v1::Envelope;

use super::aborts::run_abortable;
use super::clients::{Reply, read_object};
use super::host::DiskHistory;
use super::{HostNumber, MS, SimEvent, World};
use crate::invariants::InvariantViolation;

/// A member's outputs from one event loop iteration. Each list is in the order in which the member produced the
/// outputs.
#[derive(Default)]
pub(super) struct Effects {
    sent: Vec<Envelope>,
    answers: Vec<(Ticket, Answer)>,
    reads: Vec<(Ticket, Vec<Option<u64>>)>,
    jobs: Vec<Job>,
    snapshots: Vec<SnapshotJob>,
    standings: Vec<RaftStatus>,
    applied: Vec<(Position, u64)>,
}

impl Effects {
    /// The log positions of the entries acknowledged to clients.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = Position> {
        self.answers.iter().filter_map(|(_, answer)| match answer {
            Answer::Applied { at, .. } => Some(*at),
            _ => None,
        })
    }
}

impl Outbox for Effects {
    fn send(&mut self, envelope: Envelope) {
        self.sent.push(envelope);
    }

    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.answers.push((ticket, answer));
    }

    fn read_ready(&mut self, ticket: Ticket, rows: &Rows) {
        // Return the values of all test registers. The client picks out the register that it asked for.
        let objects = (0..super::clients::OBJECTS_MAX).map(|object| read_object(rows, object));
        self.reads.push((ticket, objects.collect()));
    }

    fn work(&mut self, job: Job) {
        self.jobs.push(job);
    }

    fn copy_ready(&mut self, _ticket: Ticket, _copy: TemporaryFile) {}

    fn send_snapshot(&mut self, job: SnapshotJob) {
        self.snapshots.push(job);
    }

    fn standing(&mut self, standing: RaftStatus) {
        self.standings.push(standing);
    }

    fn applied(&mut self, at: Position, outcome: &Outcome) {
        let code = outcome.code().bytes().fold(0_u64, |sum, byte| sum.wrapping_mul(31).wrapping_add(u64::from(byte)));
        self.applied.push((at, code));
    }
}

impl World {
    /// Executes a member's outputs.
    pub(super) fn execute_effects(&mut self, host: HostNumber, effects: Effects) -> Result<(), InvariantViolation> {
        let Effects { sent, answers, reads, jobs, snapshots, standings, applied } = effects;
        for standing in standings {
            let id = self.hosts.get(host).and_then(|host| host.id);
            tracing::debug!(ms = self.now / MS, host, ?id, ?standing, "a member's standing");
            self.invariants.standing(id, standing)?;
        }
        for (at, code) in applied {
            self.note(1, host, &at.index.0.to_le_bytes());
            self.invariants.applied(host, at, code)?;
        }
        for envelope in sent {
            self.transmit(host, &envelope)?;
        }
        for (ticket, answer) in answers {
            self.reply(host, ticket, Reply::of(answer));
        }
        for (ticket, objects) in reads {
            self.reply(host, ticket, Reply::Read(objects));
        }
        let life = self.hosts.get(host).map_or(0, |host| host.life);
        for job in jobs {
            let delay = self.network.work_delay() + 10 * self.lag_of(host);
            self.schedule_in(delay, SimEvent::Job { host, life, job });
        }
        for job in snapshots {
            self.send_snapshot(host, life, &job);
        }
        Ok(())
    }

    /// Runs a member's background job, unless the member's process has died since the job was scheduled.
    pub(super) fn job(&mut self, host: HostNumber, life: u64, job: Job) -> Result<(), InvariantViolation> {
        let Some(disk_history) = self.hosts.get(host).filter(|host| host.life == life).map(|host| host.disk_history)
        else {
            return Ok(());
        };
        let done = if disk_history == DiskHistory::Corrupt { run_abortable(|| job.run()) } else { Some(job.run()) };
        if let Some(event) = done {
            return self.work(host, life, event);
        }
        self.count("end over a rotten state", host);
        self.kill(host);
        Ok(())
    }

    /// Delivers a process's internal event, unless the process has died since the event was scheduled.
    pub(super) fn work(&mut self, host: HostNumber, life: u64, event: Event) -> Result<(), InvariantViolation> {
        let Some(target) = self.hosts.get(host).filter(|host| host.life == life) else { return Ok(()) };
        if target.paused_until > self.now {
            let delay = target.paused_until - self.now;
            self.schedule_in(delay, SimEvent::Work { host, life, event: Box::new(event) });
            return Ok(());
        }
        self.feed(host, event)
    }

    /// Returns the host that runs a member.
    pub(super) fn host_of(&self, member: MemberId) -> Option<HostNumber> {
        self.hosts.iter().position(|host| host.id == Some(member))
    }
}
