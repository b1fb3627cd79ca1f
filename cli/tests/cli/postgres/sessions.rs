//! What a PostgreSQL connection brings with it: poolers, encodings, timeouts and search paths.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use strongroom_testkit::not_run::not_run;
use strongroom_testkit::port;
use strongroom_testkit::postgres::{Cluster, clusters};
use strongroom_testkit::wait;

use crate::harness::Place;

const PGBOUNCER: &str = "/usr/sbin/pgbouncer";

/// A `PgBouncer` in front of one database, which it offers in transaction mode and in session mode.
struct Pooler {
    process: Child,
    port: u16,
}

impl Pooler {
    fn start(cluster: &Cluster, database: &str) -> Self {
        let port = port::hold().unwrap().local_addr().unwrap().port();
        let server = format!("host={} dbname={database}", cluster.socket_directory().display());
        let settings = format!(
            "[databases]\ntransaction = {server} pool_mode=transaction\nsession = {server} pool_mode=session\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = trust\nauth_file = {}\n",
            cluster.give("pool.users", "\"postgres\" \"\"\n")
        );
        let mut command = Command::new(PGBOUNCER);
        if rustix::process::geteuid().is_root() {
            command.args(["-u", "postgres"]);
        }
        let mut process = command.arg(cluster.give("pool.ini", &settings)).stderr(Stdio::null()).spawn().unwrap();
        wait::until("PgBouncer", || {
            assert!(process.try_wait().unwrap().is_none(), "PgBouncer ended before it listened");
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        Self { process, port }
    }

    fn url(&self, mode: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{mode}", self.port)
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Backs up a URL in a new room, restores the snapshot into a new database, and returns that one's name.
fn round_trip(cluster: &Cluster, url: &str) -> String {
    let (place, copy) = (Place::empty(), cluster.name("copy"));
    place.run(&["init"]).done();
    place.run(&["backup", url]).done();
    place.run(&["restore", "latest", "--to", &cluster.url(&copy), "--yes"]).done();
    copy
}

fn encoded(cluster: &Cluster, encoding: &str, script: &str) -> String {
    let name = cluster.name("encoded");
    cluster.psql("postgres", &format!("CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}' LOCALE 'C'"));
    cluster.psql(&name, script);
    name
}

#[test]
fn a_transaction_pooler_is_refused_and_a_session_pooler_keeps_values_exact() {
    const TEST: &str = "a_transaction_pooler_is_refused_and_a_session_pooler_keeps_values_exact";
    if !Path::new(PGBOUNCER).is_file() {
        return not_run(TEST, "the package pgbouncer");
    }
    for cluster in clusters(TEST) {
        let source = cluster.database("pooled", "CREATE TABLE site AS SELECT point(0.1::float8 + 0.2, 1) AS at");
        cluster.psql(&source, &format!("ALTER DATABASE {source} SET extra_float_digits = 0"));
        let pooler = Pooler::start(&cluster, &source);
        let place = Place::empty();
        place.run(&["init"]).done();
        let refused = place.run(&["backup", &pooler.url("transaction")]);
        assert!(refused.code != Some(0) && refused.err.contains("SR0042"), "{refused:#?}");

        let copy = round_trip(&cluster, &pooler.url("session"));
        assert_eq!(cluster.query(&copy, "SET extra_float_digits = 1; TABLE site"), "(0.30000000000000004,1)");
    }
}

#[test]
fn an_empty_database_is_restored_through_a_session_pooler_under_another_name() {
    const TEST: &str = "an_empty_database_is_restored_through_a_session_pooler_under_another_name";
    if !Path::new(PGBOUNCER).is_file() {
        return not_run(TEST, "the package pgbouncer");
    }
    for cluster in clusters(TEST) {
        let source = cluster.database("source", "CREATE TABLE rack AS SELECT 7 AS id");
        let (place, target) = (Place::empty(), cluster.database("target", ""));
        let pooler = Pooler::start(&cluster, &target);
        place.run(&["init"]).done();
        place.run(&["backup", &cluster.url(&source)]).done();
        place.run(&["restore", "latest", "--to", &pooler.url("session"), "--yes"]).done();
        assert_eq!(cluster.query(&target, "INSERT INTO rack VALUES (8); SELECT sum(id) FROM rack"), "15");
    }
}

#[test]
fn bytes_without_a_unicode_character_round_trip() {
    for cluster in clusters("bytes_without_a_unicode_character_round_trip") {
        for encoding in ["WIN1252", "SQL_ASCII"] {
            let script = r"CREATE TABLE host (name text PRIMARY KEY); INSERT INTO host VALUES (E'\xc3\x81\xff')";
            let copy = round_trip(&cluster, &cluster.url(&encoded(&cluster, encoding, script)));
            assert_eq!(cluster.query(&copy, "SELECT getdatabaseencoding()"), encoding);
            let bytes = format!("SELECT convert_to(name, '{encoding}') FROM host");
            assert_eq!(cluster.query(&copy, &bytes), r"\xc381ff");
        }
    }
}

#[test]
fn a_latin1_snapshot_restores_into_a_utf8_database() {
    for cluster in clusters("a_latin1_snapshot_restores_into_a_utf8_database") {
        let source = encoded(&cluster, "LATIN1", "CREATE TABLE host AS SELECT chr(252) AS name");
        let (place, target) = (Place::empty(), cluster.database("target", ""));
        place.run(&["init"]).done();
        place.run(&["backup", &cluster.url(&source)]).done();
        place.run(&["restore", "latest", "--to", &cluster.url(&target), "--yes"]).done();
        assert_eq!(cluster.query(&target, "SELECT convert_to(name, 'UTF8') FROM host"), r"\xc3bc");
    }
}

#[test]
fn functions_find_their_tables_and_timeouts_end_no_run() {
    const SCRIPT: &str = "
        CREATE TABLE factor AS SELECT 2 AS value;
        CREATE FUNCTION scaled(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_sleep(0.3); RETURN n * (SELECT value FROM factor); END';
        CREATE TABLE rack (id int PRIMARY KEY CHECK (scaled(id) > 0));
        INSERT INTO rack VALUES (21);";
    for shared in clusters("functions_find_their_tables_and_timeouts_end_no_run") {
        let cluster = shared.again();
        let source = cluster.database("source", SCRIPT);
        let role = "CREATE ROLE hasty SUPERUSER LOGIN; ALTER ROLE hasty SET statement_timeout = 250";
        cluster.psql(&source, role);
        let (place, copy) = (Place::empty(), cluster.name("copy"));
        place.run(&["init"]).done();
        place.run(&["backup", &cluster.url_as("hasty", &source)]).done();
        place.run(&["restore", "latest", "--to", &cluster.url_as("hasty", &copy), "--yes"]).done();
        assert_eq!(cluster.query(&copy, "SELECT scaled(id) FROM rack"), "42");
    }
}
