//! The consistent view of a MySQL or MariaDB database: parallel readers, its fallback, and concurrent DDL.

mod increments;
mod log;
mod seeded;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use strongroom_connector::source::ConsistentView;
use strongroom_connector_mysql::{MysqlOptions, MysqlSource};
use strongroom_testkit::forwarder::Forwarder;
use strongroom_testkit::mysql::replication::Pair;
use strongroom_testkit::mysql::{Server, installations, servers};

use crate::conformance::reading::{open, place, read_class, read_part};

const ROWS: usize = 200;

/// Two tables, between which `shuffle` moves rows in transactions until `stop` has a row.
fn create(server: &Server) {
    let rows: Vec<String> = (0..ROWS).map(|n| format!("({n})")).collect();
    let script = format!(
        "CREATE TABLE here (n int PRIMARY KEY); CREATE TABLE there LIKE here; CREATE TABLE stop LIKE here;
         INSERT INTO here VALUES {}; ANALYZE TABLE here;
         DELIMITER //
         CREATE PROCEDURE shuffle() WHILE NOT EXISTS (SELECT 1 FROM stop) DO
             START TRANSACTION; SET @n = FLOOR(RAND() * {ROWS});
             DELETE FROM here WHERE n = @n;
             IF ROW_COUNT() = 1 THEN INSERT INTO there VALUES (@n);
             ELSE DELETE FROM there WHERE n = @n; INSERT INTO here VALUES (@n); END IF;
             COMMIT;
         END WHILE//",
        rows.join(",")
    );
    server.create("cmdb", script.replace("         DELIMITER", "DELIMITER"));
}

fn open_view(url: &str, options: MysqlOptions) -> Box<dyn ConsistentView> {
    open(&MysqlSource::new(url, MysqlOptions { part_bytes: 1024, ..options }).unwrap())
}

fn is_single(view: &dyn ConsistentView) -> bool {
    view.facts().findings.iter().any(|finding| finding.message.contains("single connection"))
}

/// Reads each table on another lane, while a writer commits as fast as it can. Returns whether each view fell back.
fn views_under_load(server: &Server, url: &str) -> Vec<bool> {
    let keys = |view: &dyn ConsistentView, lane, name| -> Vec<Vec<u8>> {
        let class = place(view, name);
        let parts = (0..view.classes()[class].parts).flat_map(|part| read_part(view, lane, class, part).unwrap());
        parts.map(|(key, _)| key).collect()
    };
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let check = |_| {
                let view = open_view(url, MysqlOptions::default());
                let all = [keys(view.as_ref(), 0, "here"), keys(view.as_ref(), 1, "there")].concat();
                assert_eq!((all.len(), all.iter().collect::<BTreeSet<_>>().len()), (ROWS, ROWS));
                is_single(view.as_ref())
            };
            (0..20).map(check).collect()
        });
        scope.spawn(|| server.query("cmdb", "CALL shuffle()"));
        let result = reader.join();
        server.query("cmdb", "INSERT INTO stop VALUES (1)");
        result.unwrap()
    })
}

#[test]
fn parallel_readers_see_one_state_and_record_its_binlog_position() {
    for server in servers("parallel_readers_see_one_state_and_record_its_binlog_position") {
        create(&server);
        assert!(views_under_load(&server, &server.url("cmdb")).contains(&false));
        let status = server.try_query("cmdb", "SHOW MASTER STATUS");
        let status = status.unwrap_or_else(|_| server.query("cmdb", "SHOW BINARY LOG STATUS"));
        let view = open_view(&server.url("cmdb"), MysqlOptions::default());
        let position = format!("{:?}", view.facts().position);
        assert!(status.split('\t').take(2).all(|part| position.contains(part)), "{status} in {position}");
    }
}

#[test]
fn a_login_without_lock_privileges_reads_on_one_connection() {
    for server in servers("a_login_without_lock_privileges_reads_on_one_connection") {
        create(&server);
        server.query("cmdb", "CREATE USER reader@localhost; GRANT SELECT ON cmdb.* TO reader@localhost");
        assert!(!views_under_load(&server, &server.url_as("reader", "cmdb")).contains(&false));
    }
}

#[test]
fn ddl_between_the_snapshot_and_its_locks_causes_a_retry() {
    for server in servers("ddl_between_the_snapshot_and_its_locks_causes_a_retry") {
        create(&server);
        let server = Arc::new(server);
        for (ddl, table, rows) in [
            ("ALTER TABLE here ADD COLUMN note text, ALGORITHM = COPY", "here", ROWS),
            ("RENAME TABLE here TO renamed", "renamed", ROWS),
            ("TRUNCATE renamed", "renamed", 0),
        ] {
            let attempts = Arc::new(AtomicU32::new(0));
            let (counter, other) = (Arc::clone(&attempts), Arc::clone(&server));
            let hook = move || {
                if counter.fetch_add(1, Ordering::Relaxed) == 0 {
                    other.query("cmdb", ddl);
                }
            };
            let options = MysqlOptions { after_snapshot: Some(Arc::new(hook)), ..MysqlOptions::default() };
            let view = open_view(&server.url("cmdb"), options);
            assert_eq!(read_class(view.as_ref(), place(view.as_ref(), table)).unwrap().len(), rows, "{ddl}");
            assert_eq!(attempts.load(Ordering::Relaxed), 2, "{ddl}");
        }
    }
}

#[test]
fn waiting_ddl_is_noticed_without_the_process_privilege() {
    for server in servers("waiting_ddl_is_noticed_without_the_process_privilege") {
        create(&server);
        server.query("cmdb", "CREATE USER reader@localhost; GRANT SELECT ON cmdb.* TO reader@localhost");
        let options = MysqlOptions { others_wait_max: std::time::Duration::ZERO, ..MysqlOptions::default() };
        std::thread::scope(|scope| {
            let view = open_view(&server.url_as("reader", "cmdb"), options);
            view.check().unwrap();
            scope.spawn(|| server.query("mysql", "ALTER TABLE cmdb.there ADD note text"));
            strongroom_testkit::wait::until("the capture gives way", || view.check().is_err());
        });
    }
}

#[test]
fn slow_a_replica_that_has_just_reconnected_is_not_taken_for_current() {
    for installation in installations("a_replica_that_has_just_reconnected_is_not_taken_for_current") {
        let mut pair = Pair::start(&installation);
        pair.primary.server.create("cmdb", "CREATE TABLE host (id int PRIMARY KEY)");
        pair.catch_up();
        let link = Forwarder::to(pair.primary.port);
        pair.primary.port = link.port();
        pair.repoint();

        pair.pause();
        pair.primary.server.query("cmdb", "INSERT INTO host VALUES (1)");
        // The replica reports that it runs, and has applied all it has, while its source's first answer is delayed.
        link.delay_answers(1000);
        pair.resume();
        link.delay_answers(0);
        let view = open_view(&pair.replica.server.url("cmdb"), MysqlOptions::default());
        let is_confirmed = !view.facts().findings.iter().any(|it| it.message.contains("that the data is current"));
        let rows = read_part(view.as_ref(), 0, place(view.as_ref(), "host"), 0).unwrap();
        assert!(!is_confirmed || rows.len() == 1, "{:?}", view.facts().findings);
    }
}
