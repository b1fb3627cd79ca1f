//! Tests of when a corrupt state quarantines a member, and when the member keeps running.

use std::sync::Arc;

use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;

use super::world::{CONFIG, TestOutbox, id, leader, open, shared};
use crate::member::{Event, Job, Member, MemberConfig, MemberError, OpenError, PackError};
use crate::raft::{Change, Role};
use crate::recovery::tests::group::Group;
use crate::state::{Base as _, Layer};
use crate::store::{self, Store};

/// A configuration that skips the integrity scan of the state rows at startup.
const NO_STARTUP_SCAN: MemberConfig = MemberConfig { rows_counted_at_start: 0, ..CONFIG };

/// Removes a row from a member's state, as if disk corruption had made it unreachable.
fn lose_row(disk: &dyn Disk) {
    let path = store::path(*store::generations(disk).unwrap().last().unwrap());
    let store = Store::open(disk, &path).unwrap();
    let rows = store.scan(&[], &[], 100).unwrap();
    let mut layer = Layer::default();
    layer.set(rows.last().unwrap().0.clone(), None);
    store.flush(&layer).unwrap();
}

/// Flips a bit in the state row of client session `number`. The member does not normally read that row.
fn corrupt_session(disk: &SimDisk, number: u64) {
    let path = store::path(1);
    let rows = Store::open(disk, &path).unwrap().scan(&[], &[], usize::MAX).unwrap();
    let named = [number.to_be_bytes(), [0; 8]].concat();
    let (key, value) = rows.iter().find(|(key, _)| key.ends_with(&named)).unwrap();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(key), value);
    let written = [value.as_slice(), &checksum.to_be_bytes()].concat();
    let bytes = disk.read(&path, u64::MAX).unwrap();
    for (place, _) in bytes.windows(written.len()).enumerate().filter(|(_, window)| *window == written) {
        disk.flip_bit(&path, place as u64 * 8).unwrap();
    }
}

fn open_with(disk: &Arc<dyn Disk>, config: MemberConfig) -> Result<Member, OpenError> {
    Member::open(disk, config, &SimEntropy::from_seed(7))
}

/// Runs `ticks` ticks and all jobs that the member requests.
fn run_ticks(member: &mut Member, outbox: &mut TestOutbox, ticks: usize) -> Result<(), MemberError> {
    for _ in 0..ticks {
        member.handle(Event::Tick, outbox)?;
        let jobs = outbox.others.split_off(0).into_iter();
        let jobs = jobs.chain(outbox.flushes.split_off(0).into_iter().map(Job::Flush));
        for job in jobs.chain(outbox.copies.split_off(0).into_iter().map(Job::Copy)).collect::<Vec<_>>() {
            member.handle(job.run(), outbox)?;
        }
    }
    Ok(())
}

/// Returns the disk of a sole voter that has applied some requests.
fn disk_of_a_sole_voter() -> SimDisk {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    for number in 1..50 {
        outbox.submit(&mut member, number);
    }
    run_ticks(&mut member, &mut outbox, 5).unwrap();
    drop((member, outbox));
    disk
}

#[test]
fn lost_row_is_detected_at_startup_or_by_the_first_scan() {
    let mut group = Group::of(3);
    group.write("one");
    group.flush(0);
    let disks = group.stop();
    drop(open_with(&disks[1], CONFIG).unwrap());
    lose_row(disks[1].as_ref());
    lose_row(disks[2].as_ref());
    assert!(matches!(open_with(&disks[1], CONFIG), Err(OpenError::Member(MemberError::Rotten))));
    let mut member = open_with(&disks[2], NO_STARTUP_SCAN).unwrap();
    let ended = run_ticks(&mut member, &mut TestOutbox::default(), 100);
    assert!(matches!(ended, Err(MemberError::Rotten)), "{ended:?}");
    drop(member);
    for disk in &disks[1..] {
        assert!(matches!(open_with(disk, NO_STARTUP_SCAN), Err(OpenError::Quarantined { .. })));
    }
}

#[test]
fn corrupt_database_file_quarantines_the_member_on_open() {
    let disk = SimDisk::from_seed(1);
    drop(leader(&disk));
    for sector in 0..8 {
        disk.lose_write(&store::path(1), sector).unwrap();
    }
    assert!(matches!(open(&disk), Err(OpenError::Member(MemberError::Store(_)))));
    assert!(matches!(open(&disk), Err(OpenError::Quarantined { .. })));
}

#[test]
fn sole_voter_with_a_lost_row_keeps_running_and_sends_no_snapshot() {
    let disk = disk_of_a_sole_voter();
    lose_row(&disk);
    let mut member = open_with(&shared(&disk), CONFIG).unwrap();
    let mut outbox = TestOutbox::default();
    run_ticks(&mut member, &mut outbox, 100).unwrap();
    assert_eq!(member.standing().role, Role::Leader);
    let change = Event::Change { ticket: crate::member::Ticket(0), change: Change::AddLearner(id(2)), request: None };
    member.handle(change, &mut outbox).unwrap();
    run_ticks(&mut member, &mut outbox, 5).unwrap();
    let refused = outbox.sent.iter().find_map(super::snapshots::refusal).unwrap();
    member.handle(Event::Envelope(refused), &mut outbox).unwrap();
    run_ticks(&mut member, &mut outbox, 100).unwrap();
    assert!(member.group().is_snapshot_wanted() && outbox.snapshots.is_empty());
    outbox.ticks(&mut member, 100);
    assert!(outbox.copies.is_empty() && outbox.others.is_empty(), "no needless copy or scan runs");
    let answer = outbox.submit(&mut member, 99);
    assert!(matches!(answer, Some(crate::member::Answer::Applied { .. })), "{answer:?}");
}

#[test]
fn sole_voter_tolerates_a_corrupt_row_that_is_not_read() {
    let disk = disk_of_a_sole_voter();
    corrupt_session(&disk, 7);
    let mut member = open_with(&shared(&disk), CONFIG).unwrap();
    let mut outbox = TestOutbox::default();
    run_ticks(&mut member, &mut outbox, 100).unwrap();
    let answer = outbox.submit(&mut member, 99);
    assert!(matches!(answer, Some(crate::member::Answer::Applied { .. })), "{answer:?}");
    outbox.ticks(&mut member, 100);
    assert!(outbox.others.is_empty(), "scanning has stopped");
    assert_eq!(
        outbox.submit(&mut member, 7),
        Some(crate::member::Answer::Damaged),
        "in the log it would end each start"
    );
}

#[test]
fn corrupt_copy_triggers_a_scan_and_a_second_one_quarantines() {
    // No integrity scan runs, unless a copy of the state turns out to be corrupt and triggers one.
    const NO_PERIODIC_SCAN: MemberConfig = MemberConfig { count_ticks: u32::MAX, ..NO_STARTUP_SCAN };
    let mut group = Group::of(3);
    group.write("one");
    group.flush(0);
    let disks = group.stop();
    lose_row(disks[2].as_ref());
    for (disk, is_sound) in [(&disks[1], true), (&disks[2], false)] {
        let (mut member, mut outbox) = (open_with(disk, NO_PERIODIC_SCAN).unwrap(), TestOutbox::default());
        let generation = member.core.generation;
        let damaged = |generation| Event::Packed { generation, result: Err(PackError::OtherRows) };
        member.handle(damaged(generation - 1), &mut outbox).unwrap();
        run_ticks(&mut member, &mut outbox, 20).unwrap();
        member.handle(damaged(generation), &mut outbox).unwrap();
        assert_eq!(run_ticks(&mut member, &mut outbox, 20).is_ok(), is_sound);
        if is_sound {
            // A successful integrity scan does not rule out corruption: it may have read cached pages instead of the
            // state file.
            assert!(matches!(member.handle(damaged(generation), &mut outbox), Err(MemberError::Rotten)));
        }
    }
}
