//! Increments by row version equal a full scan of the same view, under concurrent writers, DDL and server failures.
//!
//! A seed fixes the order of events and each writer's statements; their interleaving is the server's.

use strongroom_backup::capture::scan::Scan;
use strongroom_connector_postgres::{PostgresOptions, PostgresSource};
use strongroom_testkit::postgres::{Cluster, Holder, clusters};

use strongroom_testkit::engine::differential::Differential;

/// Rows of the table `constant`. An increment that reads fewer has skipped it.
const CONSTANT_ROWS: u64 = 2000;

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A script, in which `#` becomes a new number.
    Sql(&'static str),
    Restart,
    Crash,
    BackendCrash,
    NewTimeline,
}

const ROUTINE: &str =
    "VACUUM (FREEZE, ANALYZE) device, port, keyless, event; REINDEX TABLE device; VACUUM FULL pg_enum;
    CREATE TEMPORARY TABLE scratch AS TABLE device; CREATE INDEX ON port (device); GRANT SELECT ON device TO PUBLIC;
    COMMENT ON TABLE port IS '#'; CHECKPOINT";
const RENAME_LABEL: &str =
    "SELECT enum_first(NULL::status) AS old \\gset\nALTER TYPE status RENAME VALUE :'old' TO 'live#'";
const SWAP_COLUMNS: &str =
    "ALTER TABLE parent RENAME a TO c; ALTER TABLE parent RENAME b TO a; ALTER TABLE parent RENAME c TO b";
const SWAP_TABLES: &str =
    "ALTER TABLE event_0 RENAME TO e; ALTER TABLE event_1 RENAME TO event_0; ALTER TABLE e RENAME TO event_1";

/// Each event, with a part of the reason for the full scan that it must cause. The gate runs the first six.
const EVENTS: [(Event, Option<&str>); 15] = [
    (Event::Sql(ROUTINE), None),
    (Event::Sql(RENAME_LABEL), Some("type changed")),
    (Event::Sql("VACUUM FULL device, keyless"), Some("rewritten")),
    (Event::Sql("ALTER TABLE device DROP size, ADD size int DEFAULT #"), Some("")),
    (Event::Restart, Some("restarted")),
    (Event::BackendCrash, Some("crash")),
    (Event::Crash, Some("restarted")),
    (Event::NewTimeline, Some("the server")),
    (Event::Sql("ALTER TYPE place ADD ATTRIBUTE extra# int"), Some("type changed")),
    (Event::Sql("ALTER TABLE device ALTER size TYPE int USING size + 1"), Some("rewritten")),
    (Event::Sql("CLUSTER port USING port_pkey; TRUNCATE unlogged"), Some("rewritten")),
    (Event::Sql(SWAP_COLUMNS), Some("")),
    (Event::Sql(SWAP_TABLES), Some("replaced")),
    (Event::Sql("DELETE FROM device WHERE id % 5 = # % 5; VACUUM device, port"), None),
    (Event::Sql("DELETE FROM child; VACUUM child; INSERT INTO child SELECT n, # FROM generate_series(1, 99) n"), None),
];

#[test]
fn fast_increments_equal_full_scans() {
    for cluster in clusters("fast_increments_equal_full_scans") {
        run(&cluster.again(), 0, EVENTS[..6].to_vec());
    }
}

#[test]
fn slow_every_seed_gives_increments_that_equal_full_scans() {
    let seeds = std::env::var("STRONGROOM_SEEDS").unwrap_or_else(|_| "1..2".into());
    let (first, end) = seeds.split_once("..").unwrap();
    for cluster in clusters("every_seed_gives_increments_that_equal_full_scans") {
        let cluster = cluster.again();
        for seed in first.parse().unwrap()..end.parse().unwrap() {
            run(&cluster, seed, EVENTS.to_vec());
        }
    }
}

#[expect(clippy::print_stdout, reason = "names the seed and the event of a failure")]
fn run(cluster: &Cluster, seed: u64, mut events: Vec<(Event, Option<&str>)>) {
    let mut state = seed;
    let mut random = || {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        usize::try_from(state >> 40).unwrap()
    };
    let database = cluster.database("churn", include_str!("sql/churn.sql"));
    let options = PostgresOptions { part_bytes: 40_000, ..PostgresOptions::default() };
    let source = PostgresSource::new(&cluster.url(&database), options).unwrap();
    let (mut differential, version) = (Differential::new(), cluster.version());
    differential.step(&source);
    while !events.is_empty() {
        let (event, reason) = events.swap_remove(random() % events.len());
        println!("PostgreSQL {version}, seed {seed}: {event:?}");
        match event {
            Event::Sql(script) => cluster.psql(&database, &script.replace('#', &random().to_string())),
            Event::Restart => cluster.restart("fast"),
            Event::Crash => cluster.restart("immediate"),
            Event::BackendCrash => cluster.crash_backend(),
            Event::NewTimeline => cluster.recover("recovery.signal"),
        }
        // A table that was empty has no versions to compare, and a crash empties this one.
        let prepare = "INSERT INTO unlogged VALUES (0, 0) ON CONFLICT DO NOTHING; UPDATE running SET is_on = true";
        cluster.psql(&database, prepare);
        // Its subtransaction has an id from before the first of two backups, and is visible only to the second.
        let mut slow = cluster.hold(&database, "BEGIN; SAVEPOINT s; UPDATE slow SET n = n + 1; RELEASE s;");
        let mut writers = [cluster.hold(&database, ""), cluster.hold(&database, "")];
        for writer in &mut writers {
            writer.go_on(&format!("CALL churn(0.{});", random()));
        }
        let scan = differential.step(&source);
        match reason {
            Some(reason) => assert!(scan.full_scans.iter().any(|it| it.reason.contains(reason)), "{scan:?}"),
            None => assert_shortcut(&scan),
        }
        slow.go_on("COMMIT;");
        drop(slow);
        assert_shortcut(&differential.step(&source));
        cluster.psql(&database, "UPDATE running SET is_on = false");
        assert!(writers.iter_mut().all(Holder::finish), "a writer failed");
    }
}

fn assert_shortcut(scan: &Scan) {
    assert!(scan.method == "row_versions" && scan.full_scans.is_empty(), "{scan:?}");
    assert!((1..CONSTANT_ROWS).contains(&scan.records_read), "{scan:?}");
}
