//! Tests of recovery after a cluster has lost its quorum or all its disks.

pub(crate) mod group;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use group::{Group, names};
use proptest::prelude::*;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, OverlayDisk, SimDisk, durable_replace};
use strongroom_platform::rng::SimEntropy;

use super::backup::{self, BackupError, Header, Reader};
use super::{InspectionError, Plan, PlanRefused, Survivor};
use crate::id::{ClusterEpoch, MemberId, Position};
use crate::member::{ForceNewClusterError, Member, MemberConfig, MemberIdentity, OpenError};
use crate::raft::Role;
use crate::state::base::counters::{Counter, count};
use crate::state::base::transfer::TransferDigests;
use crate::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;
use crate::state::{Configuration, RawRows, Unreadable, audit, query};
use crate::store;

const CONFIG: MemberConfig = MemberConfig::LAN;

fn look(disk: &Arc<dyn Disk>) -> Survivor {
    Survivor::look(disk, &CONFIG).unwrap()
}

/// Returns the contents of all files under a directory, by path.
fn contents(disk: &dyn Disk, dir: &str) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in disk.list(dir).unwrap() {
        let path = if dir.is_empty() { entry.name.clone() } else { format!("{dir}/{}", entry.name) };
        if entry.is_dir {
            found.extend(contents(disk, &path));
        } else {
            found.push((path.clone(), disk.read(&path, u64::MAX).unwrap()));
        }
    }
    found
}

/// Counts the temporary copies of the state in a member's directory.
fn copies(disk: &Arc<dyn Disk>) -> usize {
    disk.list(store::DIR).unwrap().iter().filter(|entry| entry.name.ends_with(".staged")).count()
}

fn refound(from: &Arc<dyn Disk>, to: &Arc<dyn Disk>) -> Result<MemberIdentity, ForceNewClusterError> {
    refound_by(from, to, 99)
}

fn refound_by(from: &Arc<dyn Disk>, to: &Arc<dyn Disk>, seed: u64) -> Result<MemberIdentity, ForceNewClusterError> {
    let mut survivor = look(from);
    let heritage = survivor.heritage().unwrap();
    let entropy = SimEntropy::from_seed(seed);
    Member::refound(to, &heritage, survivor.pages(), None, WallTime(5), &CONFIG, &entropy)
}

#[test]
fn cluster_of_three_recovers_all_data_of_its_only_survivor() {
    let mut group = Group::of(3);
    for number in 0..20 {
        group.write(&format!("place-{number}"));
    }
    group.flush(0);
    // The following writes are not flushed to the state file, so they exist only in the Raft log.
    for number in 20..30 {
        group.write(&format!("place-{number}"));
    }
    let (disk, others) = group.lose_all_but(0);
    let before = contents(disk.as_ref(), "");
    let survey = look(&disk).survey().unwrap();
    let plan = Plan::of(std::slice::from_ref(&survey)).unwrap();
    let from = ForcedBootstrapOrigin::Survivor(survey.member);
    assert_eq!((plan.from, plan.epoch, plan.absent.len()), (from, 2, 2));
    assert!(survey.is_sound() && survey.agreed <= survey.stands, "{survey:?}");
    assert!(others.iter().all(|lost| plan.absent.contains(lost)));

    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    let identity = refound(&disk, &fresh).unwrap();
    assert_eq!(contents(disk.as_ref(), ""), before, "the survivor's directory is unchanged");
    assert_eq!((identity.cluster.to_string(), identity.epoch), (survey.cluster, ClusterEpoch(2)));
    assert_ne!(identity.member, survey.member);

    let mut recovered = Group::over(vec![fresh]);
    recovered.write("place-30");
    let machine = recovered.member(0).machine();
    assert_eq!(names(machine.rows()).len(), 31);
    assert_eq!(machine.configuration(), &Configuration::single(identity.member));
    let row = query::refounding(machine.rows(), &ClusterEpoch(2)).unwrap().unwrap();
    assert_eq!((row.member, row.from), (identity.member, ForcedBootstrapOrigin::Survivor(survey.member)));
    assert_eq!(row.last, survey.stands);
    assert_eq!(machine.rows().count_digest(64).unwrap(), machine.digest());
    // The audit log continues without a gap, and records the recovery.
    let events = query::audit_events(machine.rows(), strongroom_core::audit::LeafIndex(0), 1_000).unwrap().rows;
    assert_eq!(events.iter().filter(|(_, (_, event))| event.action.as_str() == "group.refound").count(), 1);
    assert_eq!(audit::head(machine.rows()).unwrap().size.0, events.len() as u64);
}

#[test]
fn recovered_cluster_can_add_members() {
    let mut group = Group::of(3);
    group.write("one");
    let (disk, _) = group.lose_all_but(1);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    refound(&disk, &fresh).unwrap();
    let mut recovered = Group::over(vec![fresh]);
    recovered.write("two");
    recovered.grow();
    recovered.grow();
    recovered.write("three");
    for member in 0..3 {
        assert_eq!(names(recovered.member(member).machine().rows()), ["one", "three", "two"]);
    }
}

#[test]
fn recovery_is_refused_while_a_quorum_survives() {
    let mut group = Group::of(3);
    group.write("one");
    let disks = group.stop();
    let surveys: Vec<_> = disks[..2].iter().map(|disk| look(disk).survey().unwrap()).collect();
    assert_eq!(Plan::of(&surveys), Err(PlanRefused::QuorumIsThere { sound: 2, voters: 3 }));
}

#[test]
fn directory_with_a_member_is_never_overwritten() {
    let mut group = Group::of(1);
    group.write("one");
    let disks = group.stop();
    assert!(matches!(restored(&written(&disks[0]), &disks[0]), Err(ForceNewClusterError::Occupied)));
    // A directory can't be opened while it is being inspected.
    let survivor = look(&disks[0]);
    let opened = Member::open(&disks[0], CONFIG, &SimEntropy::from_seed(1));
    assert!(matches!(opened.map(drop), Err(OpenError::InUse)));
    drop(survivor);
    let running = Member::open(&disks[0], CONFIG, &SimEntropy::from_seed(1)).unwrap();
    assert!(matches!(Survivor::look(&disks[0], &CONFIG), Err(InspectionError::Running)));
    drop(running);
    let empty: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    assert!(matches!(Survivor::look(&empty, &CONFIG), Err(InspectionError::Absent)));
}

#[test]
fn directory_with_a_corrupt_log_can_be_inspected() {
    let mut group = Group::of(1);
    group.write("one");
    group.flush(0);
    group.write("two");
    let disks = group.stop();
    // Overwrite the start of every log segment. Leave the `register` file, which records the newest durable frame,
    // intact.
    for entry in disks[0].list("log").unwrap().into_iter().filter(|entry| entry.name != "register") {
        let file = disks[0].open_update(&format!("log/{}", entry.name)).unwrap();
        file.write_at(0, &[0x5a; 4_096]).unwrap();
    }
    let survey = look(&disks[0]).survey().unwrap();
    assert!(!survey.is_sound());
    let plan = Plan::of(&[survey]).unwrap();
    assert!(plan.warnings.iter().any(|it| it.contains("no surviving member is intact")), "{:?}", plan.warnings);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    refound(&disks[0], &fresh).unwrap();
    let recovered = Group::over(vec![fresh]);
    assert_eq!(names(recovered.member(0).machine().rows()), ["one"], "what was flushed is kept");
}

/// Returns the path of the log's first segment and the offset of its last non-zero byte.
fn written_bytes(disk: &Arc<dyn Disk>) -> (String, usize) {
    let entry = disk.list("log").unwrap().into_iter().find(|entry| entry.name.ends_with("1.seg")).unwrap();
    let path = format!("log/{}", entry.name);
    let bytes = disk.read(&path, u64::MAX).unwrap();
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    (path, last)
}

#[test]
fn entries_before_log_corruption_are_compared_and_kept() {
    let mut group = Group::of(1);
    group.write("one");
    group.flush(0);
    group.write("two");
    let disk = Arc::clone(group.disk(0));
    let before = look_while_running(&disk).survey().unwrap();
    let (path, sound) = written_bytes(&disk);
    group.write("three");
    group.write("four");
    let disks = group.stop();
    // Corrupt the next frame, and leave the later ones intact.
    let at = sound as u64 / 512 * 512 + 512 + 8;
    disks[0].open_update(&path).unwrap().write_at(at, &[0x5a; 8]).unwrap();
    let survivor = look(&disks[0]);
    let survey = survivor.survey().unwrap();
    let damage = survey.damage.clone().unwrap();
    assert!(damage.contains("is damaged at byte") && !survey.is_sound(), "{damage}");
    let log = survey.log.unwrap();
    assert_eq!((log.last, survey.stands), (before.stands, before.stands), "the log is read up to there");
    assert_eq!((survey.terms.len(), survey.common(&before)), (before.terms.len(), before.stands.index));
    assert_eq!(names(survivor.rows()), ["one", "two"]);
    drop(survivor);
    let plan = Plan::of(&[survey]).unwrap();
    assert!(plan.warnings.iter().any(|it| it.contains("is damaged at byte")), "{:?}", plan.warnings);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    refound(&disks[0], &fresh).unwrap();
    assert_eq!(names(Group::over(vec![fresh]).member(0).machine().rows()), ["one", "two"]);
}

/// Inspects a running member, ignoring its lock.
fn look_while_running(disk: &Arc<dyn Disk>) -> Survivor {
    look(&(Arc::new(OverlayDisk::with_own_locks(Arc::clone(disk))) as Arc<dyn Disk>))
}

/// An I/O error in any operation fails the inspection, and never marks the member as corrupt.
#[test]
fn io_errors_during_inspection_are_not_corruption() {
    let mut group = Group::of(1);
    group.write("one");
    group.flush(0);
    group.write("two");
    let disks = group.stop();
    let counting = Arc::new(FailpointDisk::counting(Arc::clone(&disks[0])));
    let sound = look(&(Arc::clone(&counting) as Arc<dyn Disk>)).survey().unwrap();
    assert!(sound.is_sound(), "{:?}", sound.damage);
    // The log's tail is searched with many reads, so fail each kind of operation on each file only once.
    let mut tried = BTreeSet::new();
    for (at, what) in counting.log().into_iter().enumerate() {
        if !tried.insert((what.op, what.path.clone())) {
            continue;
        }
        let failing = Arc::new(FailpointDisk::failing(Arc::clone(&disks[0]), at, Fault::Eio));
        let looked = Survivor::look(&(Arc::clone(&failing) as Arc<dyn Disk>), &CONFIG);
        assert!(failing.has_struck(), "operation {at}");
        assert!(matches!(looked, Err(InspectionError::Hindered(_))), "{what:?}: {:?}", looked.map(|it| it.survey()));
    }
    assert!(tried.len() > 10);
}

/// A recovery that fails at any operation leaves either no member or a complete one.
#[test]
fn slow_interrupted_recovery_can_be_retried() {
    let mut group = Group::of(1);
    group.write("one");
    let disks = group.stop();
    let counting = Arc::new(FailpointDisk::counting(Arc::new(SimDisk::from_seed(3))));
    let counted: Arc<dyn Disk> = Arc::clone(&counting) as _;
    refound(&disks[0], &counted).unwrap();
    let operations = counting.log().len();
    assert!(operations > 20);
    for at in 0..operations {
        for fault in [Fault::Kill, Fault::NoSpace] {
            let below = SimDisk::from_seed(3);
            let failing: Arc<dyn Disk> = Arc::new(FailpointDisk::failing(Arc::new(below.clone()), at, fault));
            let outcome = refound(&disks[0], &failing);
            drop(failing);
            below.crash();
            let after: Arc<dyn Disk> = Arc::new(below.clone());
            if !Member::exists(after.as_ref()).unwrap() {
                assert!(outcome.is_err(), "{fault:?} at {at}: success without a member");
                refound(&disks[0], &after).unwrap();
            }
            let recovered = Group::over(vec![after]);
            assert_eq!(names(recovered.member(0).machine().rows()), ["one"], "{fault:?} at {at}");
        }
    }
}

fn written(disk: &Arc<dyn Disk>) -> Vec<u8> {
    let mut survivor = look(disk);
    let heritage = survivor.heritage().unwrap();
    let ForcedBootstrapOrigin::Survivor(member) = heritage.from else { unreachable!("it was looked at") };
    let header = Header {
        cluster: heritage.cluster.to_string(),
        epoch: heritage.epoch,
        founder: member,
        member,
        position: heritage.last,
        digest: heritage.digest.to_string(),
        notes: heritage.notes.to_string(),
        taken: WallTime(7),
    };
    let mut bytes = Vec::new();
    backup::write(&mut bytes, &header, survivor.pages()).unwrap();
    bytes
}

fn restored(bytes: &[u8], to: &Arc<dyn Disk>) -> Result<MemberIdentity, ForceNewClusterError> {
    let damaged = |error: BackupError| ForceNewClusterError::Rows(Box::new(error));
    let mut reader = Reader::open(bytes).map_err(damaged)?;
    let heritage = reader.header().heritage().map_err(damaged)?;
    let entropy = SimEntropy::from_seed(98);
    Member::refound(to, &heritage, reader.pages(), None, WallTime(8), &CONFIG, &entropy)
}

#[test]
fn cluster_without_disks_recovers_from_its_backup() {
    let mut group = Group::of(1);
    for number in 0..30 {
        group.write(&format!("place-{number}"));
    }
    let disks = group.stop();
    let bytes = written(&disks[0]);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    let identity = restored(&bytes, &fresh).unwrap();
    let mut recovered = Group::over(vec![fresh]);
    recovered.write("place-30");
    let rows = recovered.member(0).machine().rows();
    assert_eq!(names(rows).len(), 31);
    let row = query::refounding(rows, &identity.epoch).unwrap().unwrap();
    assert!(matches!(row.from, ForcedBootstrapOrigin::Backup(_)));
}

#[test]
fn running_cluster_can_be_backed_up() {
    let mut group = Group::of(3);
    group.write("one");
    // Any member can copy its state for a backup, not only the leader.
    for member in 0..3 {
        group.flush(member);
        let copy = group.copy(member);
        let mut bytes = Vec::new();
        let identity = *group.member(member).identity();
        let header = backup::write_copy(&mut bytes, copy.disk(), copy.path(), &identity, WallTime(9)).unwrap();
        // Count relative to the existing files: the directory may hold another copy of the state, prepared as a Raft
        // snapshot.
        let copied = copies(group.disk(member));
        drop(copy);
        assert_eq!(copies(group.disk(member)) + 1, copied, "dropping a copy removes it");
        assert_eq!(header.member, identity.member);
        let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
        restored(&bytes, &fresh).unwrap();
        let recovered = Group::over(vec![fresh]);
        assert!(names(recovered.member(0).machine().rows()).contains(&"one".to_owned()));
        group.write(&format!("after-{member}"));
    }
}

#[test]
fn cluster_can_be_recovered_repeatedly() {
    let mut group = Group::of(1);
    group.write("one");
    let mut disks = group.stop();
    for epoch in 2..4 {
        let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(epoch));
        let identity = restored(&written(&disks[0]), &fresh).unwrap();
        assert_eq!(identity.epoch, ClusterEpoch(epoch));
        let mut recovered = Group::over(vec![fresh]);
        recovered.write(&format!("epoch-{epoch}"));
        assert_eq!(recovered.member(0).standing().role, Role::Leader);
        disks = recovered.stop();
    }
    assert_eq!(names(look(&disks[0]).rows()), ["epoch-2", "epoch-3", "one"]);
}

#[test]
fn uncommitted_entries_are_kept_and_reported_by_kind() {
    let mut group = Group::of(3);
    group.write("one");
    let agreed = group.member(0).standing().committed;
    let disk = group.cut_off("two");
    let survivor = look(&disk);
    let survey = survivor.survey().unwrap();
    assert!(survey.is_sound(), "{:?}", survey.damage);
    // The commit index reaches the disk lazily, so `unsettled` can also count entries from before the leader was
    // isolated.
    assert_eq!(survey.unsettled["member.change"], 1);
    assert!(survey.unsettled["jurisdiction.put"] >= 1);
    assert!(survey.agreed.index <= agreed && survey.stands.index.0 == agreed.0 + 2, "{survey:?}");
    let heritage = survivor.heritage().unwrap();
    assert_eq!((heritage.committed, heritage.last), (survey.agreed, survey.stands), "both positions match");
    // The membership change might have been committed, so the survey lists the resulting configuration too.
    let (before, after) = (&survey.configurations[0], survey.configurations.last().unwrap());
    assert!(!before.members.is_joint() && after.members.is_joint() && after.members.learners.len() == 1);
    assert_eq!(after.at, survey.stands.index);
    drop(survivor);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    refound(&disk, &fresh).unwrap();
    assert_eq!(names(Group::over(vec![fresh]).member(0).machine().rows()), ["one", "two"]);
}

#[test]
fn member_that_can_not_start_is_reported_as_damaged_with_the_cause() {
    let mut group = Group::of(1);
    group.write("one");
    let early = contents(group.disk(0).as_ref(), "log");
    group.write("two");
    group.flush(0);
    let disks = group.stop();
    // Restore an older log, so that the state is ahead of it.
    for (path, bytes) in early {
        durable_replace(&disks[0], &path, &bytes).unwrap();
    }
    let survey = look(&disks[0]).survey().unwrap();
    let damage = survey.damage.clone().unwrap();
    assert!(damage.contains("which is not in the log"), "{damage}");
    assert!(!survey.is_sound() && survey.log.is_some() && survey.agreed == survey.stands);
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    refound(&disks[0], &fresh).unwrap();
    assert_eq!(names(Group::over(vec![fresh]).member(0).machine().rows()), ["one", "two"]);
}

#[test]
fn two_recoveries_from_one_survivor_are_distinct_clusters() {
    let mut group = Group::of(3);
    group.write("one");
    let (disk, _) = group.lose_all_but(0);
    let fresh = [7, 8].map(|seed| -> Arc<dyn Disk> { Arc::new(SimDisk::from_seed(seed)) });
    let one = refound_by(&disk, &fresh[0], 97).unwrap();
    let other = refound_by(&disk, &fresh[1], 98).unwrap();
    assert_eq!((one.cluster, one.epoch), (other.cluster, other.epoch));
    assert_ne!(one.group(), other.group());
    assert_eq!((one.founder, other.founder), (one.member, other.member));
    let surveys: Vec<_> = fresh.iter().map(|disk| look(disk).survey().unwrap()).collect();
    assert!(matches!(Plan::of(&surveys), Err(PlanRefused::OtherFounding { .. })));
}

#[test]
fn backup_fails_if_rows_do_not_match_the_digest() {
    let mut group = Group::of(1);
    group.write("one");
    let disks = group.stop();
    let (header, rows) = backup::look(written(&disks[0]).as_slice()).unwrap();
    assert!(count(&rows, Counter::AuditEvents).unwrap() > 0, "the required rows are loaded");
    assert!(names(&rows).is_empty(), "no other rows are loaded");
    let tampered = Header { digest: "ab".repeat(32), ..header };
    let mut survivor = look(&disks[0]);
    let refused = backup::write(&mut Vec::new(), &tampered, survivor.pages());
    assert!(matches!(refused, Err(BackupError::OtherRows)), "{refused:?}");
}

#[test]
fn backup_with_changed_metadata_is_refused() {
    let mut group = Group::of(1);
    group.write("one");
    let disks = group.stop();
    let bytes = written(&disks[0]);
    let (header, _) = backup::look(bytes.as_slice()).unwrap();
    let changed = || {
        Reader::open(bytes.as_slice()).unwrap().pages().map(Result::unwrap).collect::<Vec<_>>().into_iter().map(
            |mut page: RawRows| {
                // The state machine's metadata is the first row, and its last byte is part of the time.
                if let Some((_, notes)) = page.first_mut() {
                    *notes.last_mut().unwrap() ^= 1;
                }
                Ok(page)
            },
        )
    };
    let refused = backup::write(&mut Vec::new(), &header, changed());
    assert!(matches!(refused, Err(BackupError::OtherRows)), "{refused:?}");
    // Write a backup of the changed rows, and give it the original header.
    let mut carried = TransferDigests::default();
    changed().for_each(|page: Result<RawRows, Unreadable>| carried.count(&page.unwrap()));
    assert_eq!(carried.digest().to_string(), header.digest, "the state digest excludes the metadata");
    let other = Header { notes: carried.notes().to_string(), ..header.clone() };
    let mut tampered = Vec::new();
    backup::write(&mut tampered, &other, changed()).unwrap();
    let (from, to) = (other.notes.as_bytes(), header.notes.as_bytes());
    let place = tampered.windows(from.len()).position(|window| window == from).unwrap();
    tampered[place..place + to.len()].copy_from_slice(to);
    let looked = backup::look(tampered.as_slice()).map(|(header, _)| header);
    assert!(matches!(looked, Err(BackupError::Damaged { .. })), "{looked:?}");
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    assert!(restored(&tampered, &fresh).is_err());
}

#[test]
fn recovery_from_rows_with_changed_metadata_is_refused() {
    let mut group = Group::of(1);
    group.write("one");
    let disks = group.stop();
    let mut survivor = look(&disks[0]);
    let heritage = survivor.heritage().unwrap();
    let pages = survivor.pages().map(|page| {
        page.map(|mut page| {
            if let Some((_, notes)) = page.first_mut() {
                *notes.last_mut().unwrap() ^= 1;
            }
            page
        })
    });
    let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
    let refounded = Member::refound(&fresh, &heritage, pages, None, WallTime(5), &CONFIG, &SimEntropy::from_seed(3));
    assert!(matches!(refounded, Err(ForceNewClusterError::OtherState)), "{refounded:?}");
}

/// An intact backup.
static INTACT_BACKUP: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut group = Group::of(1);
    group.write("one");
    written(&group.stop()[0])
});

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// A backup with any damage is either rejected or restores the saved state.
    #[test]
    fn corrupt_backup_is_refused_or_restores_the_saved_state(at: prop::sample::Index, to: u8, cut: bool) {
        let mut bytes = INTACT_BACKUP.clone();
        let at = at.index(bytes.len());
        if cut { bytes.truncate(at) } else { bytes[at] = to }
        let fresh: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(7));
        if restored(&bytes, &fresh).is_ok() {
            // The damage hit a field that does not affect the state: the writer, the time or the term.
            let recovered = Group::over(vec![fresh]);
            prop_assert_eq!(names(recovered.member(0).machine().rows()), vec!["one".to_owned()]);
        } else {
            prop_assert!(!Member::exists(fresh.as_ref()).unwrap());
        }
    }

    #[test]
    fn random_bytes_are_not_a_backup(bytes: Vec<u8>) {
        let mut with_magic = b"strongroom-state\x01\x00\x00\x00\x02{}".to_vec();
        with_magic.extend(&bytes);
        for bytes in [bytes, with_magic] {
            let read = Reader::open(bytes.as_slice()).and_then(|mut reader| reader.pages().try_for_each(|page| page.map(drop)));
            proptest::prop_assert!(read.is_err());
        }
    }
}

#[test]
fn member_ids_are_text_in_human_readable_formats() {
    let id = MemberId::from_number(u64::MAX).unwrap();
    assert_eq!(serde_json::to_string(&id).unwrap(), "\"ffffffffffffffff\"");
    assert_eq!(serde_json::from_str::<MemberId>("\"ffffffffffffffff\"").unwrap(), id);
    assert_eq!(postcard::from_bytes::<MemberId>(&postcard::to_vec(&id).unwrap()).unwrap(), id);
    assert_eq!(Position::default().index.0, 0);
}
