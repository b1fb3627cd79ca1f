//! What the binlog omits, or logs although it did not happen.

use std::sync::Arc;

use strongroom_connector_mysql::{MysqlOptions, MysqlSource};
use strongroom_journal::{Action, Entry, Visibility};
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_testkit::mysql::{Server, installations};
use strongroom_testkit::wait;

use super::{Journal, SOURCE, TIMEOUT, changes, follow, log, options, read_until, view};
use crate::conformance::reading::open;
use strongroom_testkit::engine::differential::Differential;

const TABLES: &str = "CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, v int, doc json); CREATE TABLE twin LIKE t;
    INSERT INTO t VALUES (1, 0, JSON_OBJECT('a', 1, 'b', REPEAT('x', 900)));
    CREATE TABLE loose (id int) ENGINE = MyISAM; /*M! CREATE SEQUENCE serial */";
const UPDATE: &str = "UPDATE t SET v = v + 1 WHERE id = 1";

fn servers(test: &str) -> impl Iterator<Item = Server> + use<> {
    let started = installations(test).into_iter().map(|installation| installation.start(&["--binlog-format=ROW"]));
    started.inspect(|server| server.create("cmdb", TABLES))
}

#[test]
fn transactions_are_read_once_and_nothing_waits_for_the_reader() {
    for server in servers("transactions_are_read_once_and_nothing_waits_for_the_reader") {
        check_positions(&server);
        check_commit_times(&server);
        check_counters(&server);
        check_foreign_keys(&server);
        check_semi_synchronous(&server);
        check_prerequisites(&server);
    }
}

fn check_positions(server: &Server) {
    let mut journal = Journal::new(server, "cmdb");
    assert_eq!(journal.reader.coverage().uncovered["loose"], "MyISAM table");
    let elsewhere =
        "INSERT INTO loose VALUES (1); ANALYZE TABLE t; CREATE USER someone; USE mysql; CREATE DATABASE other;
        USE other; CREATE TABLE t SELECT 1 id; DELETE FROM t; TRUNCATE t; FLUSH BINARY LOGS";
    assert_eq!(journal.read(elsewhere).len(), 1);
    let before = SystemClock.wall();
    let entries = journal.assert_follows(&format!("SET timestamp = 1000; {UPDATE}"));
    let [Entry::Begin(id), _, Entry::Commit(commit), Entry::Mark(mark)] = entries.as_slice() else {
        panic!("{entries:?}")
    };
    assert!(commit.time <= mark.time && commit.time.0 > before.0 - 60_000_000, "{entries:?}");
    let contains = |position| Visibility::of(position).unwrap().contains(*id);
    let later = options(view(&server.url("cmdb")).as_ref());
    assert!(!contains(&journal.options.base) && contains(&later.base));

    journal.options.resume = Some(commit.position);
    server.query(
        "cmdb",
        format!("{UPDATE}; SET GLOBAL binlog_checksum = NONE; {UPDATE}; SET GLOBAL binlog_checksum = CRC32"),
    );
    journal.reconnect();
    let undone =
        format!("BEGIN; {UPDATE}; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; COMMIT; BEGIN; {UPDATE}; ROLLBACK");
    assert_eq!(changes(&journal.assert_follows(&undone)).count(), 3);
    // Only the audit finds this write.
    assert_eq!(journal.read(&format!("SET sql_log_bin = 0; {UPDATE}")).len(), 1);
    journal.options.schemas.remove("t");
    journal.reconnect();
    assert_eq!(journal.read(UPDATE).len(), 1);
}

/// MariaDB logs when a statement began. This one commits at least two seconds later.
fn check_commit_times(server: &Server) {
    let mut journal = Journal::new(server, "cmdb");
    let earliest = SystemClock.wall().0 + 2_000_000;
    server.query("cmdb", "UPDATE t SET v = v + 1 + SLEEP(2) WHERE id = 1");
    let latest = SystemClock.wall().0;
    for was_connected in [true, false] {
        let entries = journal.read("");
        let [.., Entry::Commit(commit), Entry::Mark(mark)] = entries.as_slice() else { panic!("{entries:?}") };
        let (time, error) = (mark.correct(commit.time).0, mark.error_us.cast_signed());
        assert!(time - error <= latest && earliest <= time + error, "{earliest}..{latest}: {commit:?} {mark:?}");
        assert!(!was_connected || earliest <= commit.time.0, "{earliest}: {commit:?}");
        journal.reconnect();
    }
}

fn check_counters(server: &Server) {
    let mut journal = Journal::new(server, "cmdb");
    for sql in ["", "INSERT INTO twin (id) VALUES (41); DELETE FROM twin; /*M! DO NEXTVAL(serial) */"] {
        let Some(Entry::Mark(mark)) = journal.read(sql).pop() else { unreachable!() };
        let blobs = view(&server.url("cmdb")).blobs().unwrap();
        assert_eq!(mark.sequences, blobs.into_iter().find(|blob| blob.role == "sequences").map(|blob| blob.content));
    }
}

fn check_foreign_keys(server: &Server) {
    let script = "CREATE TABLE region (id int PRIMARY KEY);
        CREATE TABLE site (code varchar(9) PRIMARY KEY, region int, v int,
            FOREIGN KEY (region) REFERENCES region (id) ON DELETE CASCADE);
        CREATE TABLE rack (id int PRIMARY KEY, site varchar(9),
            FOREIGN KEY (site) REFERENCES site (code) ON DELETE CASCADE ON UPDATE CASCADE);
        CREATE TABLE device (rack int, FOREIGN KEY (rack) REFERENCES rack (id) ON DELETE SET NULL);
        CREATE TABLE cable (t int, FOREIGN KEY (t) REFERENCES cmdb.t (id) ON DELETE CASCADE);
        INSERT INTO region VALUES (1); INSERT INTO site VALUES ('abc', 1, 0), ('b', 1, 0), ('c', 1, 0);
        INSERT INTO rack VALUES (1, 'ABC'), (2, 'b'), (3, 'c'), (4, 'c'); INSERT INTO device SELECT id FROM rack";
    server.create("linked", script);
    let findings = log(&server.url("linked")).check(SOURCE).unwrap().findings;
    assert_eq!(findings.iter().map(|it| it.subject.as_str()).collect::<Vec<_>>(), ["cable", "region", "site"]);
    let mut journal = Journal::new(server, "linked");
    let keys = journal.reader.coverage().foreign_keys;
    let actions: Vec<_> = keys.iter().map(|key| (key.child.as_str(), key.on_delete, key.on_update)).collect();
    assert_eq!(actions, [("device", Action::SetNull, Action::Restrict), ("site", Action::Cascade, Action::Restrict)]);
    journal.assert_follows("UPDATE site SET v = 1");
    let unchecked = journal.assert_follows("SET foreign_key_checks = 0; DELETE FROM site WHERE code = 'b'");
    if server.query("linked", "SELECT /*!90600 NOT @@innodb_native_foreign_keys OR */ FALSE") == "1" {
        // The server logs the rows of the actions, so the log alone equals a scan, even over collated text.
        for sql in ["REPLACE INTO rack VALUES (3, NULL)", "DELETE FROM site WHERE code = 'abc'"] {
            assert!(changes(&journal.assert_follows(sql)).all(|it| !it.cascades));
        }
        return;
    }
    let replaced = journal.read("REPLACE INTO rack VALUES (3, NULL)");
    assert_eq!(
        changes(&unchecked).chain(changes(&replaced)).map(|it| it.cascades).collect::<Vec<_>>(),
        [false, true, true]
    );

    let mut without_parent = Journal::new(server, "linked");
    without_parent.options.schemas.remove("rack");
    without_parent.reconnect();
    without_parent.assert_gap("DELETE FROM rack WHERE id = 4", "foreign key action");
    for sql in ["DELETE FROM site WHERE code = 'abc'", "UPDATE site SET code = UPPER(code)", "DELETE FROM region"] {
        Journal::new(server, "linked").assert_gap(sql, "foreign key action");
    }
}

fn check_semi_synchronous(server: &Server) {
    let (role, without_replicas) =
        if server.installation.is_mariadb() { ("master", "slave") } else { ("source", "replica") };
    let install = "/*!80000 INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so' */";
    let prefix = format!("SET GLOBAL rpl_semi_sync_{role}");
    server.query("mysql", format!("{install}; {prefix}_wait_no_{without_replicas} = 0; {prefix}_enabled = 1"));
    let mut journal = Journal::new(server, "cmdb");
    for counter in ["clients", "tx_waits", "yes_tx"] {
        journal.assert_follows(UPDATE);
        let status = server.query("mysql", format!("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_{role}_{counter}'"));
        assert!(status.ends_with("\t0"), "{status}");
    }
}

/// All are listed at once, and their remedies suffice.
fn check_prerequisites(server: &Server) {
    let script = "CREATE USER reader@localhost; GRANT SELECT ON cmdb.* TO reader@localhost;
        SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = MINIMAL";
    server.query("mysql", script);
    let url = server.url_as("reader", "cmdb");
    let missing = log(&url).check(SOURCE).unwrap().missing;
    let [format, grant, image] = missing.as_slice() else { panic!("{missing:?}") };
    assert!(format.remedy.contains("binlog_format = ROW") && image.remedy.contains("binlog_row_image = FULL"));
    assert!(follow(&url, &options(view(&url).as_ref())).err().unwrap().reason.contains("MIXED"));
    server.query("mysql", grant.remedy.strip_prefix("Run: ").unwrap());
    server.query("mysql", "SET GLOBAL binlog_format = ROW, GLOBAL binlog_row_image = FULL");
    assert_eq!(log(&url).check(SOURCE).unwrap().missing, []);
    let mut journal = Journal::new(server, "cmdb");
    journal.reader = follow(&url, &options(view(&url).as_ref())).unwrap();
    journal.assert_follows(UPDATE);
}

#[test]
fn what_is_not_understood_is_a_gap_after_the_last_good_transaction() {
    for server in servers("what_is_not_understood_is_a_gap_after_the_last_good_transaction") {
        let mut cases = vec![
            ("SET binlog_format = STATEMENT; #", "statement instead"),
            ("SET binlog_format = MIXED; #", "statement instead"),
            ("SET binlog_row_image = MINIMAL; #", "binlog_row_image"),
            ("TRUNCATE twin", "DDL (TRUNCATE)"),
            ("USE mysql; DROP TABLE cmdb.twin", "DDL (DROP)"),
            ("SET sql_log_bin = 0; ALTER TABLE t ADD w int FIRST; SET sql_log_bin = 1; #", "do not match"),
            ("XA START 'x'; #; XA END 'x'; XA PREPARE 'x'; XA ROLLBACK 'x'", "XA"),
        ];
        if server.installation.is_mariadb() {
            cases.extend([
                ("SET GLOBAL log_bin_compress = 1; #; SET GLOBAL log_bin_compress = 0", "compressed"),
                ("BEGIN; #; SAVEPOINT s; #; INSERT INTO loose VALUES (1); ROLLBACK TO s; COMMIT", "rolled back"),
                ("BEGIN; #; CREATE TEMPORARY TABLE scratch (id int); ROLLBACK", "rolled back"),
            ]);
        } else {
            cases.extend([
                ("SET binlog_transaction_compression = 1; #", "compressed"),
                (
                    "SET binlog_row_value_options = PARTIAL_JSON; UPDATE t SET doc = JSON_SET(doc, '$.a', 2)",
                    "partial JSON",
                ),
            ]);
        }
        for (sql, reason) in cases {
            let entries = Journal::new(&server, "cmdb").assert_gap(&format!("#; {sql}").replace('#', UPDATE), reason);
            let [_, _, Entry::Commit(commit), .., Entry::Mark(mark), _] = entries.as_slice() else {
                panic!("{sql}: {entries:?}")
            };
            assert_eq!(entries.iter().filter(|entry| matches!(entry, Entry::Commit(_))).count(), 1, "{sql}");
            assert!(mark.position >= commit.position && mark.time >= commit.time, "{sql}: {entries:?}");
        }
        server.query("cmdb", format!("XA START 'y'; {UPDATE}; XA END 'y'; XA PREPARE 'y'"));
        Journal::new(&server, "cmdb").assert_gap("XA COMMIT 'y'", "XA");
        check_ddl_before_the_locks(&Arc::new(server));
    }
}

/// Measures its own process, so it relies on nextest's process for each test.
#[test]
fn neither_reader_inflates_a_large_compressed_transaction() {
    const MILLION_ROWS: &str = "SET binlog_transaction_compression = 1; INSERT INTO other.sink
        WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 1000)
        SELECT REPEAT('x', 300) FROM s a, s b";
    let installations = installations("neither_reader_inflates_a_large_compressed_transaction");
    for installation in installations.iter().filter(|it| !it.is_mariadb()) {
        let server = installation.start(&[]);
        server.create("cmdb", TABLES);
        server.create("other", "CREATE TABLE sink (v varchar(300)) ENGINE = BLACKHOLE");
        let source = MysqlSource::new(&server.url("cmdb"), MysqlOptions::default()).unwrap();
        let (mut journal, mut backups) = (Journal::new(&server, "cmdb"), Differential::new());
        backups.step(&source);
        // These are large enough to be looked up, and need several listings.
        let uncompressed = "UPDATE t SET v = v + 1, doc = JSON_ARRAY(REPEAT('x', 9000));".repeat(30);
        journal.assert_follows(&format!("{uncompressed} FLUSH BINARY LOGS; {uncompressed}"));
        assert_eq!(backups.step(&source).method, "binlog");

        let mut late = Journal::new(&server, "cmdb");
        let entries = journal.assert_gap(&format!("{uncompressed} {MILLION_ROWS}"), "compressed");
        assert_eq!(changes(&entries).count(), 30);
        let scan = backups.step(&source);
        assert!(scan.full_scans.iter().any(|it| it.reason.contains("compressed")), "{scan:?}");
        // The server now refuses to list the event.
        server.query("cmdb", "SET GLOBAL max_allowed_packet = 24576");
        late.reconnect();
        assert_eq!(changes(&late.assert_gap("", "compressed")).count(), 30);

        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let peak_kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
        assert!(peak_kib.parse::<u64>().unwrap() < 256 << 10, "{peak_kib} KiB");
    }
}

/// The snapshot shows the swapped tables, so the update before the swap must not become a recovery point.
fn check_ddl_before_the_locks(server: &Arc<Server>) {
    server.create("swapped", TABLES);
    let (url, shared) = (server.url("swapped"), Arc::clone(server));
    let swap =
        move || drop(shared.query("swapped", format!("{UPDATE}; RENAME TABLE t TO spare, twin TO t, spare TO twin")));
    let source =
        MysqlSource::new(&url, MysqlOptions { after_snapshot: Some(Arc::new(swap)), ..MysqlOptions::default() });
    let mut reader = follow(&url, &options(open(&source.unwrap()).as_ref())).unwrap();
    assert!(!read_until(reader.as_mut(), |_| false).iter().any(|entry| matches!(entry, Entry::Mark(_))));
}

#[test]
fn slow_a_purged_reset_or_replaced_log_is_lost() {
    for mut server in servers("a_purged_reset_or_replaced_log_is_lost") {
        let url = server.url("cmdb");
        let assert_gap = |reason: &str, is_lost: bool, change: &dyn Fn()| {
            let base = options(view(&url).as_ref());
            change();
            let gap = follow(&url, &base).err().unwrap();
            assert!(gap.reason.contains(reason) && gap.is_log_lost == is_lost, "{gap:?}");
        };
        let run = |sql: &str| drop(server.query("cmdb", sql));
        assert_gap("another server", true, &|| run("SET GLOBAL server_id = 9"));
        let has_master = server.try_query("mysql", "SHOW MASTER STATUS").is_ok();
        assert_gap("was reset", true, &|| run(if has_master { "RESET MASTER" } else { "RESET BINARY LOGS AND GTIDS" }));
        assert_gap("was purged", true, &|| {
            run("FLUSH BINARY LOGS; /*M!110400 SET GLOBAL slave_connections_needed_for_purge = 0 */");
            let purge = "PURGE BINARY LOGS TO 'binlog.000002'; SHOW BINARY LOGS";
            wait::until("the purge", || !server.query("cmdb", purge).contains("binlog.000001"));
        });

        run("SET GLOBAL server_id = 1");
        // The start time has a resolution of one second.
        wait::until("a later second", || !server.query("cmdb", "SHOW GLOBAL STATUS LIKE 'Uptime'").ends_with("\t0"));
        let base = options(view(&url).as_ref());
        let mut reader = follow(&url, &base).unwrap();
        server.restart(&["--log-slave-updates=OFF"]);
        assert!(matches!(reader.next(TIMEOUT), Err(_) | Ok(Some(Entry::Gap(_)))));
        assert!(follow(&url, &base).err().unwrap().reason.contains("restarted"));
        // Replication is configured, and never started.
        let demote = "CHANGE /*M! MASTER TO master_host */ /*!80000 REPLICATION SOURCE TO source_host */ = '127.0.0.1'";
        Journal::new(&server, "cmdb").assert_gap(demote, "does not log its updates");
    }
}
