//! Tests a single in-process member on simulated disks.

use std::collections::BTreeSet;

use strongroom_core::audit::{TreeSize, TrustedKeys};
use strongroom_platform::clock::SimClock;
use strongroom_platform::disk::{DiskOp, FailpointDisk, Fault, SimDisk, Unsynced, durable_replace};
use strongroom_platform::rng::SimEntropy;

use super::view::LocalView;
use super::*;
use crate::id::{ClusterEpoch, ClusterId, GroupIdentity, MemberId};
use crate::state::audit::signing::{audit_keys, newest_checkpoint};
use crate::state::base::text::{CountryCode, JurisdictionName};
use crate::state::registry::places::{PutJurisdiction, RemoveJurisdiction};
use crate::state::{ResourceKind, audit, query};

fn create(disk: &Arc<dyn Disk>) -> Result<(), LocalError> {
    LocalMember::create(disk, &SimEntropy::from_seed(2))
}

fn open(disk: &Arc<dyn Disk>) -> Result<LocalMember, LocalError> {
    let clock = Arc::new(SimClock::starting_at(WallTime(1)));
    LocalMember::open(disk, clock, &SimEntropy::from_seed(1), Actor::System)
}

fn created() -> Arc<dyn Disk> {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    create(&disk).unwrap();
    disk
}

fn zone(number: usize) -> JurisdictionName {
    JurisdictionName::new(&format!("zone-{number}")).unwrap()
}

fn put(number: usize) -> PutJurisdiction {
    PutJurisdiction { name: zone(number), codes: [CountryCode::new("DE").unwrap()].into() }
}

fn names(local: &LocalMember) -> BTreeSet<JurisdictionName> {
    let page = query::jurisdictions(local.rows(), None, 1_000).unwrap();
    page.rows.into_iter().map(|(name, _)| name).collect()
}

#[test]
fn the_member_leads_immediately_and_keeps_acknowledged_changes() {
    let disk = created();
    let mut local = open(&disk).unwrap();
    local.submit(put(1)).unwrap();
    assert_eq!(names(&local), [zone(1)].into());
    drop(local);
    let mut local = open(&disk).unwrap();
    assert_eq!((names(&local), local.boot()), ([zone(1)].into(), 2));
    assert!(local.is_digest_right().unwrap());
    local.submit(RemoveJurisdiction { name: zone(1) }).unwrap();
    drop(local);
    assert_eq!(names(&open(&disk).unwrap()), BTreeSet::new());
}

#[test]
fn a_rejection_is_returned_and_the_rest_of_the_batch_is_applied() {
    let mut local = open(&created()).unwrap();
    let commands = vec![put(1).into(), RemoveJurisdiction { name: zone(9) }.into(), put(2).into()];
    let refused = local.submit_all(commands);
    assert!(matches!(refused, Err(LocalError::Rejected(Refusal::Missing(ResourceKind::Jurisdiction)))), "{refused:?}");
    assert_eq!(names(&local), [zone(1), zone(2)].into());
    // Answers to the previous call are not mistaken for answers to the next.
    let refused = local.submit_all(vec![put(3).into(), put(4).into(), RemoveJurisdiction { name: zone(9) }.into()]);
    assert!(matches!(refused, Err(LocalError::Rejected(_))), "{refused:?}");
    local.submit_all(vec![put(5).into(), put(6).into(), put(7).into()]).unwrap();
}

#[test]
fn more_requests_than_a_session_remembers_are_committed_in_batches() {
    let mut local = open(&created()).unwrap();
    let commands = (0..2_500).map(|number| put(number % 600).into()).collect();
    assert_eq!(local.submit_all(commands).unwrap().len(), 2_500);
    assert_eq!(names(&local).len(), 600);
}

#[test]
fn slow_reopening_without_writes_does_not_grow_the_log() {
    let disk = created();
    let bytes = || disk.list("log").unwrap().iter().map(|entry| entry.len).sum::<u64>();
    for number in 0..2_000 {
        let mut local = open(&disk).unwrap();
        if number % 500 == 0 {
            local.submit(put(number)).unwrap();
        }
        assert!(local.member.unflushed() < 2 * UNFLUSHED_MAX, "opening {number}");
    }
    assert_eq!(names(&open(&disk).unwrap()).len(), 4);
    assert!(bytes() < 4 * MemberConfig::ALONE.segment_bytes, "{}", bytes());
}

#[test]
fn a_member_that_is_joining_a_cluster_is_refused() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    let founder = MemberId::from_number(1).unwrap();
    let group = GroupIdentity { cluster: ClusterId([1; 16]), epoch: ClusterEpoch(1), founder };
    Member::create(&disk, MemberOrigin::Joining(group), &MemberConfig::ALONE, &SimEntropy::from_seed(2)).unwrap();
    assert!(matches!(open(&disk), Err(LocalError::NotAlone)));
}

/// Runs a workload that opens the member twice. Returns the jurisdictions whose creation was acknowledged.
fn run_workload(disk: &Arc<dyn Disk>) -> BTreeSet<JurisdictionName> {
    let mut acknowledged = BTreeSet::new();
    let mut life = || -> Result<(), LocalError> {
        create(disk)?;
        for opening in 0..2 {
            let mut local = open(disk)?;
            for number in 0..64 {
                let number = opening * 1_000 + number;
                if number % 16 < 14 {
                    local.submit(put(number))?;
                    acknowledged.insert(zone(number));
                }
            }
            local.submit_all(vec![put(opening * 1_000 + 500).into(), put(opening * 1_000 + 501).into()])?;
            acknowledged.extend([zone(opening * 1_000 + 500), zone(opening * 1_000 + 501)]);
        }
        Ok(())
    };
    drop(life());
    acknowledged
}

#[test]
fn slow_acknowledged_changes_survive_any_disk_fault_and_the_member_reopens() {
    let counting = Arc::new(FailpointDisk::counting(Arc::new(SimDisk::from_seed(0))));
    let disk: Arc<dyn Disk> = Arc::<FailpointDisk>::clone(&counting);
    assert_eq!(run_workload(&disk).len(), 2 * (56 + 2));
    let operations = counting.log().len();
    let faults = [Fault::Kill, Fault::Eio, Fault::NoSpace, Fault::TornWrite, Fault::SyncFails];
    for (at, fault) in (0..operations).flat_map(|at| faults.map(|fault| (at, fault))) {
        // After the first 120 disk operations, inject the fault at only every seventh: the rest are mostly identical
        // writes.
        if at > 120 && at % 7 != 0 {
            continue;
        }
        let sim = SimDisk::from_seed(at as u64);
        let failing: Arc<dyn Disk> = Arc::new(FailpointDisk::failing(Arc::new(sim.clone()), at, fault));
        let acknowledged = run_workload(&failing);
        sim.crash_with(if at.is_multiple_of(2) { Unsynced::BySeed } else { Unsynced::Kept });
        let disk: Arc<dyn Disk> = Arc::new(sim);
        if !LocalMember::exists(disk.as_ref()).unwrap() {
            assert!(acknowledged.is_empty(), "{fault:?} at {at}");
            create(&disk).unwrap();
        }
        let mut local = open(&disk).unwrap_or_else(|error| panic!("{fault:?} at {at}: {error:?}"));
        assert!(names(&local).is_superset(&acknowledged), "{fault:?} at {at}");
        local.submit(put(9_999)).unwrap_or_else(|error| panic!("{fault:?} at {at}: {error:?}"));
    }
}

#[test]
fn a_view_shows_all_acknowledged_changes_and_never_writes() {
    let counting = Arc::new(FailpointDisk::counting(created()));
    let disk: Arc<dyn Disk> = Arc::<FailpointDisk>::clone(&counting);
    let mut local = open(&disk).unwrap();
    local.submit(put(1)).unwrap();
    drop(local);
    open(&disk).unwrap().submit(put(2)).unwrap();
    let before = counting.log().len();
    // Several views can be open at once, regardless of the lock on the underlying disk.
    let look =
        || LocalView::look(Arc::clone(&disk), Arc::new(SimClock::starting_at(WallTime(1))), &SimEntropy::from_seed(1));
    let views = [look().unwrap(), look().unwrap()];
    for view in &views {
        let page = query::jurisdictions(view.rows(), None, 1_000).unwrap();
        let shown: BTreeSet<_> = page.rows.into_iter().map(|(name, _)| name).collect();
        assert_eq!((shown, view.boot()), ([zone(1), zone(2)].into(), 2));
        assert!(view.is_digest_right().unwrap());
    }
    let reads = [DiskOp::OpenRead, DiskOp::Len, DiskOp::ReadAt, DiskOp::List, DiskOp::Exists, DiskOp::FreeSpace];
    let others: Vec<_> = counting.log().into_iter().skip(before).filter(|op| !reads.contains(&op.op)).collect();
    assert!(others.is_empty(), "{others:?}");
    drop(views);
    assert_eq!(names(&open(&disk).unwrap()), [zone(1), zone(2)].into());
}

#[test]
fn each_open_signs_the_events_of_earlier_ones() {
    let disk = created();
    for number in 0..3 {
        open(&disk).unwrap().submit(put(number)).unwrap();
    }
    let local = open(&disk).unwrap();
    let checkpoint = newest_checkpoint(local.rows()).unwrap().unwrap();
    let trusted = TrustedKeys::new(audit_keys(local.rows()).unwrap().into_iter().map(|row| row.key)).unwrap();
    let covered = checkpoint.verify(&trusted).unwrap().checkpoint().head().size;
    // The audit checkpoint covers the signing key's registration and two changes. The third change was submitted
    // together with the checkpoint, so it is not covered.
    assert_eq!((covered, audit::head(local.rows()).unwrap().size), (TreeSize(3), TreeSize(4)));
}

#[test]
fn an_unusable_audit_key_does_not_block_requests() {
    let disk = created();
    open(&disk).unwrap().submit(put(1)).unwrap();
    durable_replace(&disk, "audit.key", b"no key").unwrap();
    let mut local = open(&disk).unwrap();
    local.submit(put(2)).unwrap();
    assert_eq!(names(&local), [zone(1), zone(2)].into());
}
