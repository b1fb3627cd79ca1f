//! A member's folder that many inputs begin with, and a shell that does at once what a member wants done.

use std::sync::Arc;

use strongroom_coordinator::id::Position;
use strongroom_coordinator::member::{
    Answer, Event, Job, Member, MemberConfig, MemberError, Outbox, SnapshotJob, TemporaryFile, Ticket,
};
use strongroom_coordinator::raft::RaftStatus;
use strongroom_coordinator::state::{Outcome, Rows};
use strongroom_platform::disk::{Disk, SimDisk, durable_write};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::peers::v1::Envelope;

/// A log whose segments are small, since each input begins with one, and a member that flushes and compares often.
pub(super) const CONFIG: MemberConfig = MemberConfig {
    segment_bytes: 32 * 1024,
    flush_rows_max: 10,
    flush_ticks_max: 1,
    digest_entries: 10,
    ..MemberConfig::LAN
};
/// No file of a folder that was just made is longer.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The files of a folder, by path.
pub(super) struct Files(Vec<(String, Vec<u8>)>);

impl Files {
    /// What lies in a member's folder.
    pub(super) fn of(disk: &dyn Disk) -> Self {
        let mut files = Vec::new();
        for dir in ["", "log", "state"] {
            for entry in disk.list(dir).expect("a folder of a member").into_iter().filter(|entry| !entry.is_dir) {
                let path = if dir.is_empty() { entry.name } else { format!("{dir}/{}", entry.name) };
                files.push((path.clone(), disk.read(&path, FILE_BYTES_MAX).expect("a file that was listed")));
            }
        }
        Self(files)
    }

    /// The same folder without the files whose path begins like this.
    pub(super) fn without(&self, prefix: &str) -> Self {
        Self(self.0.iter().filter(|(path, _)| !path.starts_with(prefix)).cloned().collect())
    }

    /// A disk with these files, all of them durable.
    pub(super) fn restore(&self) -> Arc<dyn Disk> {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        for dir in ["log", "state"] {
            disk.create_dir_all(dir).expect("an empty disk takes folders");
        }
        for (path, bytes) in &self.0 {
            durable_write(&disk, path, bytes).expect("an empty disk takes files");
        }
        disk
    }
}

/// Opens the member of a folder.
pub(super) fn open(disk: &Arc<dyn Disk>) -> Option<Member> {
    Member::open(disk, CONFIG, &SimEntropy::from_seed(7)).ok()
}

/// What a member wants done.
#[derive(Default)]
pub(super) struct Shell {
    pub(super) sent: Vec<Envelope>,
    jobs: Vec<Job>,
}

impl Shell {
    /// Lets a member take an event, and does what it wants done.
    pub(super) fn handle(&mut self, member: &mut Member, event: Event) -> Result<(), MemberError> {
        member.handle(event, self)?;
        while let Some(done) = self.jobs.pop().map(Job::run) {
            member.handle(done, self)?;
        }
        Ok(())
    }

    /// Lets ticks pass.
    pub(super) fn ticks(&mut self, member: &mut Member, count: usize) -> Result<(), MemberError> {
        (0..count).try_for_each(|_| self.handle(member, Event::Tick))
    }
}

impl Outbox for Shell {
    fn send(&mut self, envelope: Envelope) {
        self.sent.push(envelope);
    }

    fn answer(&mut self, _ticket: Ticket, _answer: Answer) {}

    fn read_ready(&mut self, _ticket: Ticket, _rows: &Rows) {}

    fn work(&mut self, job: Job) {
        self.jobs.push(job);
    }

    fn copy_ready(&mut self, _ticket: Ticket, _copy: TemporaryFile) {}

    fn send_snapshot(&mut self, _job: SnapshotJob) {}

    fn standing(&mut self, _standing: RaftStatus) {}

    fn applied(&mut self, _at: Position, _outcome: &Outcome) {}
}
