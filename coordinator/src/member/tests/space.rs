//! Tests with a temporarily full disk.

use strongroom_platform::disk::SimDisk;

use super::world::{CONFIG, TestOutbox, has_session, leader, open, used};
use crate::member::{Answer, Member, OpenError};

/// Runs `ticks` ticks and the flushes that the member requests. Returns the number of flushes.
fn run_ticks(member: &mut Member, outbox: &mut TestOutbox, ticks: u32) -> usize {
    let mut flushes = 0;
    for _ in 0..ticks {
        outbox.ticks(member, 1);
        for job in outbox.flushes.split_off(0) {
            flushes += 1;
            member.handle(job.run(), outbox).unwrap();
        }
    }
    flushes
}

/// Submits requests until the member is busy. Returns the numbers of the applied requests.
fn submit_all(member: &mut Member, outbox: &mut TestOutbox, from: u64) -> Vec<u64> {
    let mut applied = Vec::new();
    for number in from..from + 10_000 {
        match outbox.submit(member, number) {
            Some(Answer::Applied { .. }) => applied.push(number),
            Some(Answer::Busy) => return applied,
            other => panic!("{other:?}"),
        }
    }
    panic!("the member can't flush but never became busy");
}

/// Fills the disk, then submits requests until the state database has no free pages and the member can hold no more
/// unflushed changes. Returns the numbers of the applied requests.
fn fill(disk: &SimDisk, member: &mut Member, outbox: &mut TestOutbox) -> Vec<u64> {
    disk.set_capacity(used(disk));
    let mut applied = Vec::new();
    for round in 1..1_000 {
        let more = submit_all(member, outbox, round * 100_000);
        if more.is_empty() {
            return applied;
        }
        applied.extend(more);
        run_ticks(member, outbox, 50);
    }
    panic!("the database never ran out of free pages");
}

#[test]
fn a_flush_waits_for_space_and_loses_nothing() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    run_ticks(&mut member, &mut outbox, 100);
    let applied = fill(&disk, &mut member, &mut outbox);
    assert!(applied.len() > 2 * CONFIG.flush_rows_max, "{}", applied.len());

    let tried = run_ticks(&mut member, &mut outbox, 200);
    assert!((2..20).contains(&tried), "tried {tried} times in 200 ticks");
    assert!(applied.iter().all(|number| has_session(&member, *number)), "unflushed rows are readable");
    assert_eq!(member.machine().rows().count_digest(100).unwrap(), member.machine().digest());
    assert_eq!(outbox.submit(&mut member, 1), Some(Answer::Busy));

    disk.set_capacity(u64::MAX);
    run_ticks(&mut member, &mut outbox, 200);
    assert!(matches!(outbox.submit(&mut member, 2), Some(Answer::Applied { .. })));
    drop((member, outbox));
    disk.crash();
    let member = open(&disk).unwrap();
    assert!(applied.iter().all(|number| has_session(&member, *number)));
}

#[test]
fn member_that_crashed_on_a_full_disk_opens_once_there_is_space() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    run_ticks(&mut member, &mut outbox, 100);
    let applied = fill(&disk, &mut member, &mut outbox);
    drop((member, outbox));
    disk.crash();
    disk.set_capacity(used(&disk));
    assert!(matches!(open(&disk), Err(OpenError::NoSpace(_))));
    disk.set_capacity(u64::MAX);
    let mut member = open(&disk).unwrap();
    let mut outbox = TestOutbox::default();
    run_ticks(&mut member, &mut outbox, 100);
    assert!(applied.iter().all(|number| has_session(&member, *number)));
}
