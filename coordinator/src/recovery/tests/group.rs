//! A single-threaded test cluster with reliable message delivery.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strongroom_core::id::ClientSession;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::peers::v1::Envelope;

use super::CONFIG;
use crate::id::{GroupIdentity, MemberId, Position};
use crate::member::{Answer, Event, Incoming, Job, Member, MemberOrigin, Outbox, SnapshotJob, TemporaryFile, Ticket};
use crate::raft::{Change, RaftStatus, Role};
use crate::state::base::text::{CountryCode, JurisdictionName};
use crate::state::cluster::session;
use crate::state::registry::places::PutJurisdiction;
use crate::state::{Actor, Decision, Outcome, Request, Rows, Sequence, Stamp, query};

/// Limit on the rounds of any wait, far above what these tests need.
const ROUNDS_MAX: usize = 2_000;

pub(crate) struct Group {
    members: Vec<Option<Member>>,
    disks: Vec<Arc<dyn Disk>>,
    session: u8,
    copied: Vec<TemporaryFile>,
    /// The last Raft snapshot that one member sent to another.
    carried: Option<(Envelope, Vec<u8>)>,
}

#[derive(Default)]
struct Effects {
    sent: Vec<Envelope>,
    answers: BTreeMap<Ticket, Answer>,
    jobs: Vec<Job>,
    copied: Vec<TemporaryFile>,
    snapshots: Vec<SnapshotJob>,
}

impl Outbox for Effects {
    fn send(&mut self, envelope: Envelope) {
        self.sent.push(envelope);
    }

    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.answers.insert(ticket, answer);
    }

    fn read_ready(&mut self, _ticket: Ticket, _rows: &Rows) {}

    fn work(&mut self, job: Job) {
        self.jobs.push(job);
    }

    fn copy_ready(&mut self, _ticket: Ticket, copy: TemporaryFile) {
        self.copied.push(copy);
    }

    fn send_snapshot(&mut self, job: SnapshotJob) {
        self.snapshots.push(job);
    }

    fn standing(&mut self, _standing: RaftStatus) {}

    fn applied(&mut self, _at: Position, _outcome: &Outcome) {}
}

impl Group {
    /// Creates a cluster with this many voters.
    pub(crate) fn of(members: u64) -> Self {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        Member::create(&disk, MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(1)).unwrap();
        let mut group = Self::over(vec![disk]);
        for _ in 1..members {
            group.grow();
        }
        group
    }

    /// Opens the cluster whose members are on these disks.
    pub(crate) fn over(disks: Vec<Arc<dyn Disk>>) -> Self {
        let open = |(number, disk)| Some(Member::open(disk, CONFIG, &SimEntropy::from_seed(number)).unwrap());
        let members: Vec<Option<Member>> = (50..).zip(&disks).map(open).collect();
        // A recovered cluster still has the client sessions of earlier cluster epochs, so each epoch uses its own range
        // of session ids.
        let session = members.iter().flatten().map(|it: &Member| it.identity().epoch.0 * 60).max().unwrap();
        let mut group =
            Self { members, disks, session: u8::try_from(session).unwrap(), copied: Vec::new(), carried: None };
        group.run_until(|group| group.leader().is_some());
        group
    }

    pub(crate) fn member(&self, number: usize) -> &Member {
        self.members[number].as_ref().unwrap()
    }

    pub(crate) fn disk(&self, number: usize) -> &Arc<dyn Disk> {
        &self.disks[number]
    }

    fn leader(&self) -> Option<usize> {
        self.members.iter().position(|it| it.as_ref().is_some_and(|it| it.standing().role == Role::Leader))
    }

    /// Adds a member and promotes it to voter.
    pub(crate) fn grow(&mut self) {
        let number = self.disks.len() as u64;
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(100 + number));
        let newcomer = Self::newcomer(&disk, self.member(0).identity().group(), number);
        let id = newcomer.identity().member;
        self.members.push(Some(newcomer));
        self.disks.push(disk);
        self.change(&Change::AddLearner(id));
        self.change(&Change::Promote { learner: id, removes: None });
        self.run_until(|group| {
            group.members.iter().flatten().all(|it| it.machine().configuration().has_voter(id))
                && group.members.iter().flatten().all(|it| !it.machine().configuration().is_joint())
        });
    }

    /// Creates a member that is ready to join a cluster. `number` seeds its id.
    pub(crate) fn newcomer(disk: &Arc<dyn Disk>, group: GroupIdentity, number: u64) -> Member {
        // The id of a removed member can't be added again. Including the cluster epoch in the seed gives new ids after
        // a recovery.
        let entropy = SimEntropy::from_seed(1_000 * group.epoch.0 + 200 + number);
        Member::create(disk, MemberOrigin::Joining(group), &CONFIG, &entropy).unwrap();
        Member::open(disk, CONFIG, &entropy).unwrap()
    }

    /// Creates a jurisdiction called `name` as a test write, and waits until all members have applied it.
    pub(crate) fn write(&mut self, name: &str) {
        self.session += 1;
        let session = ClientSession([self.session; 16]);
        let open = session::OpenSession { session };
        self.submit(&request(None, open.into()));
        let put = PutJurisdiction {
            name: JurisdictionName::new(name).unwrap(),
            codes: [CountryCode::new("DE").unwrap()].into(),
        };
        self.submit(&request(Some((session, Sequence(1))), put.into()));
    }

    fn submit(&mut self, request: &Request) {
        let answer = self.ask(|ticket| Event::Submit { ticket, request: request.clone() });
        let Answer::Applied { at, outcome: Outcome::Done(_) } = answer else { panic!("{answer:?}") };
        self.run_until(|group| group.members.iter().flatten().all(|it| it.machine().position().index >= at.index));
    }

    fn change(&mut self, change: &Change) {
        for _ in 0..ROUNDS_MAX {
            let answer = self.ask(|ticket| Event::Change { ticket, change: change.clone(), request: None });
            if matches!(answer, Answer::Applied { .. }) {
                return;
            }
            self.round();
        }
        panic!("{change:?} takes too long");
    }

    fn ask(&mut self, event: impl Fn(Ticket) -> Event) -> Answer {
        let leader = self.leader().unwrap();
        let mut answers = self.feed(leader, event(Ticket(1)));
        for _ in 0..ROUNDS_MAX {
            if let Some(answer) = answers.remove(&Ticket(1)) {
                return answer;
            }
            answers = self.round();
        }
        panic!("no answer");
    }

    /// Copies a running member's state.
    pub(crate) fn copy(&mut self, number: usize) -> TemporaryFile {
        self.feed(number, Event::Copy { ticket: Ticket(9) });
        self.run_until(|group| !group.copied.is_empty());
        self.copied.pop().unwrap()
    }

    /// Runs until the member's state is flushed.
    pub(crate) fn flush(&mut self, member: usize) {
        self.run_until(|group| group.member(member).unflushed() == 0);
        for _ in 0..CONFIG.flush_ticks_max {
            self.round();
        }
    }

    /// Ticks every member once.
    fn round(&mut self) -> BTreeMap<Ticket, Answer> {
        let mut answers = BTreeMap::new();
        for number in 0..self.members.len() {
            answers.extend(self.feed(number, Event::Tick));
        }
        answers
    }

    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..ROUNDS_MAX {
            if condition(self) {
                return;
            }
            self.round();
        }
        panic!("it takes too long");
    }

    /// Passes an event to a member, and processes all resulting effects.
    fn feed(&mut self, number: usize, event: Event) -> BTreeMap<Ticket, Answer> {
        let mut answers = BTreeMap::new();
        let mut events = VecDeque::from([(number, event)]);
        while let Some((number, event)) = events.pop_front() {
            let Some(member) = self.members.get_mut(number).and_then(Option::as_mut) else { continue };
            let mut effects = Effects::default();
            member.handle(event, &mut effects).unwrap();
            answers.append(&mut effects.answers);
            self.copied.append(&mut effects.copied);
            for envelope in effects.sent {
                if let Some(to) = self.index_of(envelope.to) {
                    events.push_back((to, Event::Envelope(envelope)));
                }
            }
            events.extend(effects.jobs.into_iter().map(|job| (number, job.run())));
            for job in effects.snapshots {
                let is_done = match self.transfer_snapshot(number, &job) {
                    Some((to, event)) => {
                        events.push_back((to, event));
                        true
                    }
                    None => false,
                };
                events.push_back((number, Event::SnapshotSent { to: job.to, is_done }));
            }
        }
        answers
    }

    fn transfer_snapshot(&mut self, from: usize, job: &SnapshotJob) -> Option<(usize, Event)> {
        let to = self.index_of(job.to.number())?;
        let bytes = self.disks[from].read(&job.path, u64::MAX).ok()?;
        self.carried = Some((job.envelope.clone(), bytes.clone()));
        let lock = self.member(to).folder().take()?;
        let mut incoming = Incoming::begin(&self.disks[to], lock, job.envelope.clone(), 0).unwrap();
        incoming.take(&bytes).unwrap();
        Some((to, Event::Staged(Box::new(incoming.stage().unwrap()))))
    }

    fn index_of(&self, member: u64) -> Option<usize> {
        let is_it = |it: &Option<Member>| it.as_ref().is_some_and(|it| it.identity().member.number() == member);
        self.members.iter().position(is_it)
    }

    /// Returns the Raft snapshot that was sent to the last member that joined.
    pub(crate) fn carried(self) -> (Envelope, Vec<u8>) {
        self.carried.unwrap()
    }

    /// Stops all members and returns their disks.
    pub(crate) fn stop(self) -> Vec<Arc<dyn Disk>> {
        self.disks
    }

    /// Isolates the leader, and submits a write and a membership change that are not replicated. Returns the leader's
    /// disk.
    pub(crate) fn cut_off(mut self, name: &str) -> Arc<dyn Disk> {
        let leader = self.leader().unwrap();
        for (_, member) in self.members.iter_mut().enumerate().filter(|(number, _)| *number != leader) {
            *member = None;
        }
        let put = PutJurisdiction {
            name: JurisdictionName::new(name).unwrap(),
            codes: [CountryCode::new("DE").unwrap()].into(),
        };
        let session = Some((ClientSession([self.session; 16]), Sequence(2)));
        self.feed(leader, Event::Submit { ticket: Ticket(1), request: request(session, put.into()) });
        let change = Change::AddLearner(MemberId::from_number(77).unwrap());
        self.feed(leader, Event::Change { ticket: Ticket(2), change, request: None });
        Arc::clone(&self.disks[leader])
    }

    /// Stops all members and discards all disks but one. Returns that disk and the ids of the lost members.
    pub(crate) fn lose_all_but(self, kept: usize) -> (Arc<dyn Disk>, Vec<MemberId>) {
        let ids = self.members.iter().flatten().map(|it| it.identity().member);
        let lost = ids.enumerate().filter(|(number, _)| *number != kept).map(|(_, id)| id).collect();
        (Arc::clone(&self.disks[kept]), lost)
    }
}

fn request(session: Option<(ClientSession, Sequence)>, command: crate::state::Command) -> Request {
    Request {
        session,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp { accrued_ms: 0, wall: WallTime(0) },
        command,
    }
}

/// Returns the names of the jurisdictions in the state, which the tests create with `write`.
pub(crate) fn names(rows: &Rows) -> Vec<String> {
    let found = query::jurisdictions(rows, None, 1_000).unwrap();
    found.rows.into_iter().map(|(name, _)| name.to_string()).collect()
}
