//! Tests of the lock on a member's directory.

use strongroom_platform::disk::SimDisk;
use strongroom_platform::rng::SimEntropy;

use super::world::{CONFIG, leader, open, shared};
use crate::member::{Member, MemberOrigin, OpenError};

#[test]
fn directory_can_be_opened_only_once_at_a_time() {
    let disk = SimDisk::from_seed(1);
    let (member, _) = leader(&disk);
    let boot = member.identity().boot;
    assert!(matches!(open(&disk), Err(OpenError::InUse)));
    let again = Member::create(&shared(&disk), MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(2));
    assert!(matches!(again, Err(OpenError::InUse)));
    drop(member);
    // The rejected attempts did not increment the boot number.
    assert_eq!(open(&disk).unwrap().identity().boot, boot + 1);
}

#[test]
fn running_flush_keeps_the_directory_locked() {
    let disk = SimDisk::from_seed(1);
    let (mut member, mut outbox) = leader(&disk);
    outbox.submit(&mut member, 1);
    outbox.ticks(&mut member, 2);
    let flush = outbox.flushes.pop().unwrap();
    outbox.others.clear();
    let folder = member.folder();
    drop(member);
    assert!(matches!(open(&disk), Err(OpenError::InUse)));
    assert!(folder.take().is_some());
    drop(flush.run());
    assert!(folder.take().is_none());
    open(&disk).unwrap();
}

#[test]
fn lock_is_released_when_the_process_dies() {
    let disk = SimDisk::from_seed(1);
    let (member, _) = leader(&disk);
    disk.crash();
    drop(open(&disk).unwrap());
    drop(member);
}

#[test]
fn create_fails_if_the_directory_contains_a_member() {
    let disk = SimDisk::from_seed(1);
    drop(leader(&disk));
    let again = Member::create(&shared(&disk), MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(2));
    assert!(matches!(again, Err(OpenError::IsMember)));
    open(&disk).unwrap();
}
