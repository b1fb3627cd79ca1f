//! Increments by binlog: which rows they read, and when they fall back. Each step is compared with a full scan.

use std::sync::Arc;

use strongroom_backup::capture::scan::Scan;
use strongroom_connector_mysql::{MysqlOptions, MysqlSource};
use strongroom_testkit::mysql::{Server, installations};

use strongroom_testkit::engine::differential::Differential;

const TABLES: &str = "CREATE TABLE t (id int PRIMARY KEY, v int, doc json); CREATE TABLE twin LIKE t;
    INSERT INTO t VALUES (1, 0, JSON_OBJECT('a', 1, 'b', REPEAT('x', 900))), (2, 0, NULL);
    INSERT INTO twin VALUES (3, 0, NULL);";
const UPDATE: &str = "UPDATE t SET v = v + 1 WHERE id = 1";

/// A key's type, and two values.
const KEYS: [(&str, &str, &str); 16] = [
    ("tinyint", "-128", "127"),
    ("mediumint", "-8388608", "-1"),
    ("smallint(8) zerofill", "65535", "0"),
    ("bigint", "-9223372036854775808", "9223372036854775807"),
    ("bigint unsigned", "18446744073709551615", "1"),
    ("char(100)", "'🦀 '", "''"),
    ("char(5) CHARACTER SET ascii COLLATE ascii_bin", "'a'", "'A'"),
    ("varchar(99)", "'abc'", "'ABC '"),
    ("varchar(9) CHARACTER SET utf8mb3", "'ü\\\\''\\0'", "'Ü'"),
    (
        "varchar(40) CHARACTER SET latin1",
        "X'808182838485868788898A8B8C8D8E8F'",
        "X'909192939495969798999A9B9C9D9E9FA0FF'",
    ),
    ("binary(4)", "X'FF00'", "X'00202020'"),
    ("varbinary(300)", "X'2700'", "''"),
    ("date", "'2021-02-31'", "'9999-12-31'"),
    ("datetime", "'0001-01-01 00:00:10'", "'2021-02-31 23:59:59'"),
    ("datetime(3)", "'2020-01-01 00:00:00.010'", "'2020-01-01 00:00:00'"),
    (
        "/*M! uuid */ /*!80000 char(36) */",
        "'01020304-0506-1708-890a-0b0c0d0e0000'",
        "'f1020304-0506-7708-890a-0b0c0d0e2020'",
    ),
];

/// Columns of every width, which precede the key in a row image.
const WIDE: &str = "CREATE TABLE wide (a float, b double, c decimal(65, 30), d decimal(5, 2), e bit(1), f bit(16), g year,
        h time, i time(5), j timestamp(1) NULL, k datetime(6), l enum('x'), m set('x'), n tinyblob, o longtext, p json,
        q point, r char(255), s varchar(3) CHARACTER SET utf16, t int AS (id + 1) VIRTUAL, u int INVISIBLE,
        id int PRIMARY KEY);
    INSERT INTO wide VALUES (1, 1, 1, 1, 1, 1, 2000, 1, 1, NOW(), NOW(), 'x', 'x', 'x', 'x', '[1]', POINT(1, 1), 'x', 'x',
        DEFAULT, 1)";

/// The backups of one database.
struct Backups {
    database: &'static str,
    source: MysqlSource,
    differential: Differential,
}

impl Backups {
    fn new(server: &Server, database: &'static str, script: &str) -> Self {
        server.create(database, script);
        let mut backups = Self { database, source: source(&server.url(database)), differential: Differential::new() };
        backups.after(server, "");
        backups
    }

    fn after(&mut self, server: &Server, sql: &str) -> Scan {
        server.query(self.database, format!("SET sql_mode = 'ALLOW_INVALID_DATES'; {sql}"));
        self.differential.step(&self.source)
    }

    #[track_caller]
    fn assert_reads(&mut self, server: &Server, sql: &str, records: u64) {
        let scan = self.after(server, sql);
        assert!(
            scan.method == "binlog" && scan.full_scans.is_empty() && scan.records_read == records,
            "{sql}: {scan:?}"
        );
    }

    /// Returns the classes that were read in full for this reason.
    #[track_caller]
    fn assert_rescans(&mut self, server: &Server, sql: &str, reason: &str) -> Vec<String> {
        let scan = self.after(server, sql);
        let found = scan.full_scans.iter().find(|it| it.reason.contains(reason));
        found.unwrap_or_else(|| panic!("{sql}: no {reason:?} in {scan:?}")).classes.clone()
    }
}

fn source(url: &str) -> MysqlSource {
    MysqlSource::new(url, MysqlOptions::default()).unwrap()
}

#[test]
fn slow_only_touched_rows_are_read_and_doubts_cause_a_full_scan() {
    for installation in installations("only_touched_rows_are_read_and_doubts_cause_a_full_scan") {
        let server = Arc::new(installation.start(&["--binlog-format=ROW"]));
        check_keys(&server);
        check_tables(&server);
        check_events(&server);
        check_privileges(&server);
        check_ddl_before_the_locks(&server);
    }
}

fn check_keys(server: &Server) {
    let for_each_type = |template: &str| {
        let fill = |(at, (of, old, new)): (usize, &(&str, &str, &str))| {
            template.replace('#', &at.to_string()).replace("TYPE", of).replace("OLD", old).replace("NEW", new)
        };
        KEYS.iter().enumerate().map(fill).collect::<String>()
    };
    let tables = "CREATE TABLE one# (k TYPE PRIMARY KEY); CREATE TABLE two# (k TYPE, n int, PRIMARY KEY (n, k));";
    let mut backups = Backups::new(server, "typed", &(for_each_type(tables) + WIDE));
    let rows = 2 * KEYS.len() as u64;
    backups.after(server, &for_each_type("INSERT INTO one# VALUES (OLD); INSERT INTO two# VALUES (OLD, 1);"));
    backups.assert_reads(server, &for_each_type("UPDATE one# SET k = NEW; UPDATE two# SET k = NEW;"), rows);
    let minimal = "SET binlog_row_image = MINIMAL; UPDATE one# SET k = OLD; UPDATE two# SET k = OLD;";
    backups.assert_reads(server, &for_each_type(minimal), rows);
    backups.assert_reads(server, "UPDATE wide SET id = 2", 1);
    // Both spellings of each key select its row, in different queries.
    let many = "INSERT INTO one7 WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 500) \
                SELECT CONCAT('k', n) FROM s";
    backups.assert_reads(server, many, 500);
    backups.assert_reads(server, "UPDATE one7 SET k = UPPER(k)", 501);
    backups.assert_reads(server, &for_each_type("DELETE FROM one#; DELETE FROM two#;"), 0);
}

fn check_tables(server: &Server) {
    let script =
        "CREATE TABLE site (code varchar(9) PRIMARY KEY, v int); INSERT INTO site VALUES ('a', 0), ('b', 0), ('c', 0);
        CREATE TABLE rack (id int PRIMARY KEY, site varchar(9),
            FOREIGN KEY (site) REFERENCES site (code) ON DELETE CASCADE ON UPDATE CASCADE);
        CREATE TABLE device (id int PRIMARY KEY, rack int, FOREIGN KEY (rack) REFERENCES rack (id) ON DELETE SET NULL);
        INSERT INTO rack VALUES (1, 'A'), (2, 'b'), (3, 'c'); INSERT INTO device SELECT id, id FROM rack;
        CREATE TABLE keyless (v int); INSERT INTO keyless VALUES (1);
        CREATE TABLE floating (k double PRIMARY KEY); INSERT INTO floating VALUES (1)";
    let mut backups = Backups::new(server, "linked", script);
    backups.assert_reads(server, "UPDATE site SET v = 1; INSERT INTO site VALUES ('d', 0)", 4);
    for sql in
        ["DELETE FROM site WHERE code = 'a'", "REPLACE INTO site VALUES ('b', 1)", "UPDATE site SET code = UPPER(code)"]
    {
        assert_eq!(backups.assert_rescans(server, sql, "foreign key action"), ["device", "rack"]);
    }
    assert_eq!(backups.assert_rescans(server, "INSERT INTO keyless VALUES (1)", "without a key"), ["keyless"]);
    assert_eq!(backups.assert_rescans(server, "UPDATE floating SET k = 2", "not decoded"), ["floating"]);

    let script = "CREATE TABLE loose (id int PRIMARY KEY) ENGINE = MyISAM; INSERT INTO loose VALUES (1);
        CREATE TABLE cable (id int PRIMARY KEY, rack int, FOREIGN KEY (rack) REFERENCES linked.rack (id) ON DELETE SET NULL);
        INSERT INTO cable VALUES (1, 3);";
    let mut backups = Backups::new(server, "mixed", &format!("{script} {TABLES}"));
    assert_eq!(backups.assert_rescans(server, "DELETE FROM linked.site", "foreign key action"), ["cable"]);
    let undone =
        format!("BEGIN; {UPDATE}; SAVEPOINT s; DELETE FROM t; INSERT INTO loose VALUES (2); ROLLBACK TO s; COMMIT");
    // A server that enforces GTID consistency, as MySQL 9.6 does by default, refuses such a transaction.
    let is_refused = server.query("mixed", "SELECT /*!80000 @@enforce_gtid_consistency = 'ON' OR */ FALSE") == "1";
    let undone = if is_refused { format!("{UPDATE}; INSERT INTO loose VALUES (2)") } else { undone };
    assert_eq!(backups.assert_rescans(server, &undone, "only for InnoDB"), ["loose"]);
}

fn check_events(server: &Server) {
    let mut backups = Backups::new(server, "logged", TABLES);
    backups.assert_reads(server, "", 0);
    let elsewhere = "ANALYZE TABLE t; CREATE USER someone; USE mixed; TRUNCATE twin; DELETE FROM t";
    backups.assert_reads(server, &format!("FLUSH BINARY LOGS; {UPDATE}; FLUSH BINARY LOGS; {elsewhere}"), 1);
    backups.assert_reads(server, &format!("SET GLOBAL binlog_checksum = NONE; {UPDATE}"), 1);
    backups.assert_reads(server, &format!("{UPDATE}; SET GLOBAL binlog_checksum = CRC32; {UPDATE}"), 1);
    let reset =
        if server.try_query("mysql", "SHOW MASTER STATUS").is_ok() { "MASTER" } else { "BINARY LOGS AND GTIDS" };
    let mut cases = vec![
        (format!("SET binlog_format = STATEMENT; {UPDATE}"), "statement instead"),
        ("USE mixed; TRUNCATE logged.twin".to_owned(), "DDL (TRUNCATE)"),
        (format!("{UPDATE}; RESET {reset}"), "was reset"),
    ];
    if server.installation.is_mariadb() {
        cases.push((
            format!("SET GLOBAL log_bin_compress = 1; {UPDATE}; SET GLOBAL log_bin_compress = 0"),
            "compressed",
        ));
    } else {
        cases.push((format!("SET binlog_transaction_compression = 1; {UPDATE}"), "compressed"));
        let partial = "SET binlog_row_value_options = PARTIAL_JSON; UPDATE t SET doc = JSON_SET(doc, '$.a', 2)";
        cases.push((partial.to_owned(), "partial JSON"));
    }
    for (sql, reason) in cases {
        backups.assert_rescans(server, &sql, reason);
        backups.assert_reads(server, UPDATE, 1);
    }
    backups.assert_rescans(server, &format!("XA START 'x'; {UPDATE}; XA END 'x'; XA PREPARE 'x'"), "XA");
    backups.assert_rescans(server, "XA COMMIT 'x'", "XA");
    server.query("logged", format!("{UPDATE}; FLUSH BINARY LOGS"));
    // MariaDB 11 keeps a file until a replica has read it.
    drop(server.try_query("logged", "SET GLOBAL slave_connections_needed_for_purge = 0"));
    strongroom_testkit::wait::until("the purge", || {
        !server.query("logged", "PURGE BINARY LOGS TO 'binlog.000002'; SHOW BINARY LOGS").contains("binlog.000001")
    });
    backups.assert_rescans(server, "", "binlog.000001 was purged");
    backups.assert_rescans(server, "SET GLOBAL server_id = 9", "another server");
    backups.assert_rescans(server, "SET GLOBAL binlog_format = MIXED", "Set binlog_format = ROW");
    backups.assert_rescans(server, "SET GLOBAL binlog_format = ROW", "previous snapshot has no");
    backups.assert_reads(server, UPDATE, 1);
}

/// The statement that a backup suggests must be sufficient.
fn check_privileges(server: &Server) {
    let login = "CREATE USER reader@localhost; GRANT SELECT, TRIGGER, EVENT ON *.* TO reader@localhost";
    let mut backups = Backups::new(server, "guarded", &format!("{TABLES} {login}"));
    backups.source = source(&server.url_as("reader", "guarded"));
    let scan = backups.after(server, UPDATE);
    backups.after(server, scan.full_scans[0].reason.split_once("Run: ").unwrap().1);
    backups.assert_reads(server, UPDATE, 1);
    backups.assert_rescans(server, "ALTER USER reader@localhost WITH MAX_USER_CONNECTIONS 1", "connections");
}

/// The view shows this statement's result, although the log has it after the view's position.
fn check_ddl_before_the_locks(server: &Arc<Server>) {
    let (mut backups, shared) = (Backups::new(server, "swapped", TABLES), Arc::clone(server));
    let swap = move || drop(shared.query("swapped", "RENAME TABLE t TO spare, twin TO t, spare TO twin"));
    let options = MysqlOptions { after_snapshot: Some(Arc::new(swap)), ..MysqlOptions::default() };
    backups.source = MysqlSource::new(&server.url("swapped"), options).unwrap();
    backups.assert_rescans(server, "", "DDL (RENAME)");
}

#[test]
fn slow_restarts_and_startup_options_are_noticed() {
    for installation in installations("restarts_and_startup_options_are_noticed") {
        let mut server = installation.start(&["--binlog-format=ROW"]);
        let mut backups = Backups::new(&server, "cmdb", TABLES);
        server.restart(&["--log-slave-updates=OFF"]);
        backups.assert_rescans(&server, UPDATE, "restarted");
        backups.assert_reads(&server, UPDATE, 1);
        // Replication is configured, and never started.
        let follow = if installation.is_mariadb() {
            "MASTER 'named' TO master_host"
        } else {
            "REPLICATION SOURCE TO source_host"
        };
        backups.assert_rescans(&server, &format!("CHANGE {follow} = '127.0.0.1'"), "does not log its updates");
        server.restart(&["--skip-slave-start", "--binlog-do-db=other"]);
        backups.assert_rescans(&server, UPDATE, "binlog-do-db");
        server.restart(&["--skip-log-bin"]);
        // The first reason on MariaDB is its version, which has lost the suffix `-log`.
        backups.after(&server, UPDATE);
        backups.assert_rescans(&server, UPDATE, "keeps no binlog");
    }
}
