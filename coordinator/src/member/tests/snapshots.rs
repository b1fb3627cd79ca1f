//! Tests of Raft snapshots, which a leader sends to members that need log entries that it has already compacted.

use strongroom_platform::disk::{Disk, SimDisk, durable_write};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage};

use super::world::{TestOutbox, id, leader, open, reply, shared, used};
use crate::member::{CopyJob, Event, FlushJob, Member, OpenError, Ticket};
use crate::raft::Change;

/// Returns the response with which a new member, whose log is empty, rejects the leader's first append.
pub(super) fn refusal(probe: &Envelope) -> Option<Envelope> {
    let Some(Content::Log(append)) = &probe.content else { return None };
    let refused = LogMessage { kind: 2, term: append.term, index: append.index, reject: true, ..LogMessage::default() };
    (append.kind == 1).then(|| reply(probe, Content::Log(refused)))
}

/// Adds a learner with an empty log, so that it needs a snapshot.
fn add_empty_learner(member: &mut Member, outbox: &mut TestOutbox) {
    let change = Event::Change { ticket: Ticket(0), change: Change::AddLearner(id(2)), request: None };
    member.handle(change, outbox).unwrap();
    outbox.ticks(member, 5);
    let refused = outbox.sent.iter().find_map(refusal).unwrap();
    member.handle(Event::Envelope(refused), outbox).unwrap();
    assert!(member.group().is_snapshot_wanted());
}

#[test]
fn needed_copy_takes_priority_over_the_next_flush() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    add_empty_learner(&mut member, &mut outbox);
    let mut number = 0;
    for _ in 0..20 {
        if !outbox.copies.is_empty() {
            break;
        }
        // Submit enough requests that the next state flush is due as soon as the previous one finishes.
        for _ in 0..50 {
            number += 1;
            outbox.submit(&mut member, number);
        }
        outbox.ticks(&mut member, 1);
        for job in outbox.flushes.split_off(0) {
            member.handle(job.run(), &mut outbox).unwrap();
        }
    }
    let copy = outbox.copies.pop().expect("a copy has started");
    outbox.ticks(&mut member, 5);
    assert!(outbox.flushes.is_empty(), "nothing is flushed while the file is copied");
    member.handle(copy.run(), &mut outbox).unwrap();
    outbox.ticks(&mut member, 2);
    assert!(!outbox.flushes.is_empty(), "flushes resume");
}

#[test]
fn failing_copy_does_not_starve_flushes() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    add_empty_learner(&mut member, &mut outbox);
    let (mut copies, mut flushes) = (0, 0);
    for number in 1..200 {
        disk.set_capacity(u64::MAX);
        outbox.submit(&mut member, number);
        outbox.ticks(&mut member, 1);
        for job in outbox.flushes.split_off(0) {
            flushes += 1;
            member.handle(job.run(), &mut outbox).unwrap();
        }
        disk.set_capacity(used(&disk));
        for job in outbox.copies.split_off(0) {
            copies += 1;
            member.handle(job.run(), &mut outbox).unwrap();
        }
    }
    assert!(copies > 2 && flushes > 50, "{copies} copies were tried, and {flushes} flushes");
}

#[test]
fn requested_copy_is_removed_on_drop_or_at_the_next_start() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    member.handle(Event::Copy { ticket: Ticket(3) }, &mut outbox).unwrap();
    for _ in 0..20 {
        outbox.ticks(&mut member, 1);
        let (flushes, copies) = (outbox.flushes.split_off(0), outbox.copies.split_off(0));
        for event in flushes.into_iter().map(FlushJob::run).chain(copies.into_iter().map(CopyJob::run)) {
            member.handle(event, &mut outbox).unwrap();
        }
    }
    let copy = outbox.copied.pop().expect("a copy was requested");
    let path = copy.path().to_owned();
    let bytes = disk.read(&path, u64::MAX).unwrap();
    drop((member, outbox));
    assert!(matches!(open(&disk), Err(OpenError::InUse)), "the copy keeps the directory locked");
    drop(copy);
    assert!(!disk.exists(&path).unwrap());
    // A killed process leaves the file behind.
    durable_write(&shared(&disk), &path, &bytes).unwrap();
    drop(open(&disk).unwrap());
    assert!(!disk.exists(&path).unwrap());
}
