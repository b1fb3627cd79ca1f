//! Seeded workloads, in which every increment by binlog must equal a full scan of the same view.

use strongroom_backup::capture::scan::Scan;
use strongroom_connector_mysql::{MysqlOptions, MysqlSource};
use strongroom_testkit::mysql::{Server, installations};

use strongroom_testkit::engine::differential::Differential;

/// What happens in the middle of a round, in turn.
const DISRUPTIONS: [&str; 8] = [
    "OPTIMIZE TABLE item",
    "FLUSH BINARY LOGS",
    "ALTER TABLE item ADD extra int DEFAULT 7 FIRST",
    "TRUNCATE tag",
    "ALTER TABLE part TRUNCATE PARTITION p0",
    "ALTER TABLE item DROP extra",
    "SET binlog_format = STATEMENT; UPDATE history SET v = v + 1",
    "CREATE TABLE IF NOT EXISTS fresh LIKE part; RENAME TABLE part TO stale, fresh TO part; DROP TABLE stale",
];

const fn next(state: u64) -> u64 {
    state * 16_807 % 2_147_483_647
}

/// Returns false if the script lost a deadlock.
fn attempt(server: &Server, sql: &str) -> bool {
    server.try_query("cmdb", sql).inspect_err(|error| assert!(error.contains("Deadlock"), "{error}")).is_ok()
}

/// Runs `work` beside two writers.
fn under_load<T: Send>(server: &Server, seed: u64, cascades: bool, work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|outer| {
        let worker = outer.spawn(work);
        let write = |mut state: u64| {
            while !worker.is_finished() {
                state = next(state);
                let image = ["FULL", "MINIMAL", "NOBLOB"][usize::try_from(state % 3).unwrap()];
                attempt(server, &format!("SET binlog_row_image = '{image}'; CALL churn({state}, {cascades})"));
            }
        };
        std::thread::scope(|inner| {
            inner.spawn(|| write(seed));
            write(seed / 2 + 1);
        });
        worker.join().unwrap()
    })
}

fn run(test: &str, mut seed: u64, rounds: usize) {
    for installation in installations(test) {
        let mut server = installation.start(&["--binlog-format=ROW", "--innodb-flush-log-at-trx-commit=2"]);
        server.create("cmdb", include_str!("churn.sql"));
        let options = MysqlOptions { part_bytes: 32 << 10, ..MysqlOptions::default() };
        let source = MysqlSource::new(&server.url("cmdb"), options).unwrap();
        let (mut differential, mut scans) = (Differential::new(), Vec::new());
        for round in 0..rounds {
            seed = next(seed + 1);
            under_load(&server, seed, round % 3 == 1, || {
                scans.extend((0..3).map(|_| differential.step(&source)));
                assert!((0..5).any(|_| attempt(&server, DISRUPTIONS[round % DISRUPTIONS.len()])));
                scans.extend((0..2).map(|_| differential.step(&source)));
            });
            match round % 10 {
                1 => server.restart(&[]),
                6 => server.crash(),
                _ => {}
            }
        }
        let is_fast = |scan: &&Scan| {
            let rescans_items = scan.full_scans.iter().flat_map(|it| &it.classes).any(|class| class == "item");
            scan.method == "binlog" && scan.records_read > 0 && !rescans_items
        };
        assert!(scans.iter().filter(is_fast).count() >= rounds, "{scans:#?}");
    }
}

#[test]
fn increments_equal_full_scans() {
    run("mysql::seeded::increments_equal_full_scans", 1, 4);
}

#[test]
fn slow_increments_equal_full_scans_in_a_long_run() {
    run("mysql::seeded::increments_equal_full_scans_in_a_long_run", 2, 16);
}
