//! Injects a fault at each depot and spool operation of a full restore over an existing database.
//!
//! SQLite's own I/O does not use the injectable `Disk` interface, so another sweep covers that I/O by killing
//! processes.

use std::path::Path;
use std::sync::Arc;

use strongroom_backup::restore::restore;
use strongroom_backup::snapshot::masking::{MaskCheck, Masker, Options};
use strongroom_backup::snapshot::profile::parse_profile;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::restore::RestoreJob;
use strongroom_backup::snapshot::spill::{SpillArea, SpillMemory};
use strongroom_backup::snapshot::view::ClassView;
use strongroom_connector::target::RestoreOptions;
use strongroom_connector_sqlite::{SqliteLocation, SqliteTarget};
use strongroom_core::id::SnapshotId;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, LoggedOp, SimDisk};
use strongroom_platform::rng::SystemEntropy;
use strongroom_testkit::installation::{Installation, handle, volume};
use strongroom_testkit::sweep::{Outcomes, sample, side_by_side};

use crate::sweeps::read_back::Opened;

const FAULTS: [Fault; 5] = [Fault::Eio, Fault::NoSpace, Fault::TornWrite, Fault::SyncFails, Fault::Kill];

/// A memory limit so low that any sort spills to disk.
const MEMORY: SpillMemory = SpillMemory { buffer_bytes: 2 << 10, kept_bytes: 0 };

/// A profile that masks primary key columns. Masking changes the order of the keys, so verifying the restored data
/// requires a sort.
const MASKING: &str = "name = 'own'\nproduct = 'Own'\n[classes.device]\npersonal = ['id', 'name']";

/// Builds an installation with one snapshot, whose classes are far larger than the restore's memory limit.
fn scenario() -> (Installation, SnapshotId) {
    let installation = Installation::new(400);
    let world = installation.start(1);
    let snapshot = world.backup_in_peace().unwrap().snapshot;
    (world.stop(&installation.keys), snapshot)
}

/// Restores over the database at `target`. Any failure to complete the restore is an error.
fn attempt(
    installation: &Installation,
    snapshot: SnapshotId,
    depot: &Arc<dyn Disk>,
    spool: Arc<dyn Disk>,
    target: &Path,
    is_masked: bool,
) -> Result<bool, Box<dyn std::error::Error>> {
    let opened = Opened::new(depot, &installation.keys())?;
    let spool = Arc::new(SpillArea::new(spool, "spool", &SystemEntropy)?.with_memory(MEMORY));
    opened.with_view(snapshot, |view| {
        let (profile, classes) = (parse_profile(MASKING, "own")?, view.classes().collect::<Vec<_>>());
        let schemas: Vec<_> = classes.iter().map(ClassView::schema).collect();
        let mut check = MaskCheck::new(Masker::new(&profile, &schemas, Options::default())?, &profile);
        if is_masked {
            check.collect_values(view, None)?;
        }
        let outcome = restore(&RestoreJob {
            masker: is_masked.then_some(check.masker()),
            view,
            target: &SqliteTarget::new(SqliteLocation::new(target), Arc::new(SystemClock)),
            over: true,
            token: "sweep",
            loaders: 1,
            options: RestoreOptions::default(),
            spool: &spool,
            progress: &Progress::default(),
        })?;
        Ok(outcome.published)
    })
}

/// Returns whether `target` is the database from before the restore or the restored database, and panics if it is
/// neither.
fn state(target: &Path) -> &'static str {
    let database = rusqlite::Connection::open(target).unwrap();
    let count = |sql: &str| database.query_row(sql, [], |row| row.get::<_, i64>(0));
    match (
        count("SELECT count(*) FROM before_restore"),
        count("SELECT count(*) FROM device"),
        count("SELECT count(*) FROM link"),
    ) {
        (Ok(1), Err(_), Err(_)) => "old",
        (Err(_), Ok(400), Ok(400)) => "new",
        other => panic!("the target is neither old nor new: {other:?}"),
    }
}

#[test]
fn a_restore_that_fails_anywhere_leaves_the_target_old_or_new() {
    // Without masking, verification spills nothing to disk, so only read faults have many injection points.
    sweep("restore", false, &[Fault::Eio, Fault::Kill]);
}

#[test]
fn a_masked_restore_that_fails_while_it_spills_leaves_the_target_old_or_new() {
    sweep("masked restore", true, &[Fault::Eio, Fault::Kill, Fault::NoSpace]);
}

fn sweep(name: &str, is_masked: bool, frequent: &[Fault]) {
    let (installation, snapshot) = scenario();
    let old = tempfile::tempdir().unwrap();
    let make_old = |dir: &Path| {
        let path = dir.join("target.db");
        let database = rusqlite::Connection::open(&path).unwrap();
        database.execute_batch("CREATE TABLE before_restore (x); INSERT INTO before_restore VALUES (1)").unwrap();
        path
    };
    let counted = |disk: SimDisk| Arc::new(FailpointDisk::counting(handle(&disk)));
    let (depot, spool) = (counted(volume(&installation.depot, 0)), counted(SimDisk::from_seed(0)));
    let target = make_old(old.path());
    assert!(
        attempt(&installation, snapshot, &(Arc::clone(&depot) as _), Arc::clone(&spool) as _, &target, is_masked)
            .unwrap()
    );
    assert_eq!(state(&target), "new");
    let of = |in_depot: bool, log: Vec<LoggedOp>| {
        let can_strike = move |(at, logged): (usize, LoggedOp)| {
            let faults = FAULTS.into_iter().filter(move |fault| fault.strikes(logged.op));
            faults.map(move |fault| (in_depot, at, fault))
        };
        log.into_iter().enumerate().flat_map(can_strike)
    };
    let points: Vec<(bool, usize, Fault)> = of(true, depot.log()).chain(of(false, spool.log())).collect();
    let (points, strikes_min) = if is_masked { (sample(points, 5), 2) } else { (points, 10) };
    let (outcomes, struck) = (Outcomes::default(), Outcomes::default());
    side_by_side(&points, |(in_depot, at, fault)| {
        let dir = tempfile::tempdir().unwrap();
        let target = make_old(dir.path());
        let (depot, spool) = (handle(&volume(&installation.depot, 0)), handle(&SimDisk::from_seed(0)));
        let failing = |inner: &Arc<dyn Disk>| Arc::new(FailpointDisk::failing(Arc::clone(inner), *at, *fault));
        let spoilt = failing(if *in_depot { &depot } else { &spool });
        let (depot, spool): (Arc<dyn Disk>, Arc<dyn Disk>) =
            if *in_depot { (Arc::clone(&spoilt) as _, spool) } else { (depot, Arc::clone(&spoilt) as _) };
        let published = attempt(&installation, snapshot, &depot, spool, &target, is_masked).unwrap_or(false);
        assert_eq!(state(&target), if published { "new" } else { "old" }, "{fault:?} at {at}");
        if spoilt.has_struck() {
            struck.add(format!("{fault:?}"));
        }
        outcomes.add(match (published, spoilt.has_struck()) {
            (_, false) => "not reached",
            (true, true) => "tolerated",
            (false, true) => "failed cleanly",
        });
    });
    outcomes.report(name);
    for fault in frequent {
        let found = struck.of(&format!("{fault:?}"));
        assert!(found >= strikes_min, "{fault:?} struck {found} times");
    }
    assert!(outcomes.of("failed cleanly") > 0);
}
