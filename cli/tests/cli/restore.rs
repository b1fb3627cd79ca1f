//! How whole restores end: equal, incomplete, or refused. The engine's own tools judge the result.

mod delta;
mod large_tables;
mod read_back;
mod sequences;
mod server_updates;
mod versions;
mod round_trips;

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use serde_json::Value;
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, Ran};

/// Definitions that the server prints differently after it has parsed its own output.
const REPRINTED: &str = "
    CREATE TABLE device (
        id int PRIMARY KEY,
        status varchar(20) CHECK (status IN ('active', 'planned')),
        height int CHECK (height BETWEEN 1 AND 60 AND id > 0));
    CREATE INDEX planned ON device (id) WHERE status IN ('planned', 'staged');
    CREATE VIEW running AS SELECT id FROM device WHERE status NOT IN ('planned', 'staged');
    INSERT INTO device VALUES (1, 'active', 2), (2, 'planned', 4);";

/// A row that violates a foreign key, as a load without triggers leaves it.
const ORPHAN: &str = "
    CREATE TABLE site (id int PRIMARY KEY);
    CREATE TABLE rack (id int PRIMARY KEY, site int CONSTRAINT rack_site REFERENCES site);
    SET session_replication_role = replica;
    INSERT INTO rack VALUES (1, 7);";

/// A room with one snapshot of a new database, and the database's name.
fn backed_up(cluster: &Cluster, script: &str) -> (Place, String) {
    let (place, database) = (Place::empty(), cluster.database("source", script));
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", &cluster.url(&database)]).done();
    place.run(&["backup", "cmdb"]).done();
    (place, database)
}

fn restore(place: &Place, url: &str, options: &[&str]) -> Ran {
    place.run(&[&["restore", "cmdb@latest", "--to", url, "--yes"], options].concat())
}

fn databases_like(cluster: &Cluster, name: &str) -> String {
    cluster.query("postgres", &format!("SELECT count(*) FROM pg_database WHERE starts_with(datname, '{name}')"))
}

#[test]
fn definitions_that_are_reprinted_restore_as_equal() {
    for cluster in clusters("definitions_that_are_reprinted_restore_as_equal") {
        let ((place, source), copy) = (backed_up(&cluster, REPRINTED), cluster.name("copy"));
        restore(&place, &cluster.url(&copy), &["--strict"]).done();

        let dump = cluster.client_tool("pg_dump").arg(&source).output().unwrap();
        let reloaded = cluster.database("reloaded", &String::from_utf8(dump.stdout).unwrap());
        cluster.assert_same_dump(&reloaded, &copy);
    }
}

#[test]
fn a_violated_foreign_key_keeps_the_rows_and_gives_the_sql_that_finishes() {
    for cluster in clusters("a_violated_foreign_key_keeps_the_rows_and_gives_the_sql_that_finishes") {
        let ((place, _), copy) = (backed_up(&cluster, ORPHAN), cluster.name("copy"));
        let documents = restore(&place, &cluster.url(&copy), &["--json"]).ended_with(3).documents();
        let outcome = documents.iter().find(|document| document["differences"].is_array()).unwrap();
        let difference = &outcome["differences"][0];
        assert!(difference["object"].as_str().unwrap().contains("rack_site"), "{outcome:#}");

        let is_valid = || cluster.query(&copy, "SELECT convalidated FROM pg_constraint WHERE conname = 'rack_site'");
        assert_eq!((cluster.query(&copy, "TABLE rack"), is_valid()), ("1|7".into(), "f".into()));
        cluster.psql(&copy, &format!("INSERT INTO site VALUES (7); {}", difference["sql"].as_str().unwrap()));
        assert_eq!(is_valid(), "t");
    }
}

#[test]
fn a_strict_restore_leaves_nothing_if_a_definition_fails() {
    for cluster in clusters("a_strict_restore_leaves_nothing_if_a_definition_fails") {
        let ((place, _), copy) = (backed_up(&cluster, ORPHAN), cluster.name("copy"));
        let refused = restore(&place, &cluster.url(&copy), &["--strict"]).ended_with(26);
        assert!(format!("{}{}", refused.out, refused.err).contains("rack_site"), "{}", refused.err);
        assert_eq!(databases_like(&cluster, &copy), "0");
    }
}

#[test]
fn an_incomplete_restore_replaces_a_database_only_if_differences_are_accepted() {
    for cluster in clusters("an_incomplete_restore_replaces_a_database_only_if_differences_are_accepted") {
        let (place, _) = backed_up(&cluster, ORPHAN);
        let live = cluster.database("live", "CREATE TABLE rack (id int); INSERT INTO rack VALUES (99)");
        restore(&place, &cluster.url(&live), &["--over"]).ended_with(3);
        assert_eq!(cluster.query(&live, "TABLE rack"), "99");
        assert_eq!(databases_like(&cluster, &format!("{live}_incomplete_")), "1");

        restore(&place, &cluster.url(&live), &["--over", "--accept-differences"]).ended_with(3);
        assert_eq!(cluster.query(&live, "TABLE rack"), "1|7");
    }
}

#[test]
fn a_login_without_superuser_restores_as_the_owner_of_everything() {
    for cluster in clusters("a_login_without_superuser_restores_as_the_owner_of_everything") {
        let ((place, source), login) = (backed_up(&cluster, REPRINTED), cluster.name("restorer"));
        cluster.psql(&source, &format!("CREATE ROLE {login} LOGIN CREATEDB"));
        let copy = cluster.name("copy");
        restore(&place, &cluster.url_as(&login, &copy), &["--no-owner", "--no-privileges"]).done();
        assert_eq!(cluster.query(&copy, "SELECT tableowner FROM pg_tables WHERE tablename = 'device'"), login);
        assert_eq!(cluster.query(&copy, "SELECT count(*) FROM device"), "2");
    }
}

/// The differences of a restore that ended as incomplete, and all that it printed.
fn incomplete(place: &Place, url: &str, options: &[&str]) -> (Vec<Value>, String) {
    let ran = restore(place, url, &[options, &["--json"]].concat()).ended_with(3);
    let differences = ran.documents().iter().find_map(|document| document["differences"].as_array().cloned());
    (differences.unwrap(), format!("{}{}", ran.out, ran.err))
}

/// Runs the SQL of the differences as the superuser, in their order.
fn finish(cluster: &Cluster, database: &str, differences: &[Value]) {
    let statements: Vec<&str> = differences.iter().filter_map(|difference| difference["sql"].as_str()).collect();
    cluster.psql(database, &statements.join("\n"));
}

#[test]
fn what_only_a_superuser_can_restore_is_predicted_listed_without_secrets_and_finished_by_its_sql() {
    const SCRIPT: &str = "
        CREATE EXTENSION earthdistance CASCADE;
        CREATE TABLE site (id int, at earth) PARTITION BY LIST (id);
        CREATE TABLE berlin PARTITION OF site DEFAULT;
        CREATE INDEX ON berlin USING gist (at);
        INSERT INTO site VALUES (1, ll_to_earth(52.5, 13.4));
        CREATE FOREIGN DATA WRAPPER wrapper;
        CREATE SERVER far FOREIGN DATA WRAPPER wrapper;
        CREATE USER MAPPING FOR PUBLIC SERVER far OPTIONS (password 'planted');
        REVOKE EXECUTE ON FUNCTION pg_catalog.pg_sleep(float8) FROM PUBLIC;
        SELECT format('ALTER DATABASE %I SET log_min_duration_statement = 500', current_database()) \\gexec";
    for cluster in clusters("what_only_a_superuser_can_restore") {
        let ((place, source), login) = (backed_up(&cluster, SCRIPT), cluster.name("restorer"));
        cluster.psql(&source, &format!("CREATE ROLE {login} LOGIN CREATEDB"));
        let copy = cluster.name("copy");
        let url = cluster.url_as(&login, &copy);
        let plan = restore(&place, &url, &["--no-owner", "--plan", "--json"]).done().out;
        for object in ["extension earthdistance", "foreign data wrapper", "database setting log_min_duration_statement"]
        {
            assert!(plan.contains(object), "{object}: {plan}");
        }

        let (differences, printed) = incomplete(&place, &url, &["--no-owner"]);
        assert!(printed.contains("password '***'") && !printed.contains("planted"), "{printed}");
        assert!(printed.contains(r#"no privileges could be revoked for \"pg_sleep\""#), "{printed}");
        finish(&cluster, &copy, &differences);
        let found = "SELECT round(latitude(at)::numeric, 1), current_setting('log_min_duration_statement') FROM site";
        assert_eq!(cluster.query(&copy, found), "52.5|500ms");
    }
}

#[test]
fn a_table_whose_rows_the_server_refuses_costs_no_other_table() {
    // The index does not exist until the rows are in.
    const SCRIPT: &str = "
        CREATE TABLE rack (id int PRIMARY KEY);
        CREATE TABLE maintenance (target regclass);
        INSERT INTO rack VALUES (1);
        INSERT INTO maintenance VALUES ('rack'), ('maintenance');
        CREATE INDEX by_target ON maintenance (target);
        INSERT INTO maintenance VALUES ('by_target');";
    for cluster in clusters("a_table_whose_rows_the_server_refuses_costs_no_other_table") {
        let ((place, _), copy) = (backed_up(&cluster, SCRIPT), cluster.name("copy"));
        restore(&place, &cluster.url(&copy), &["--strict"]).ended_with(26);
        let (differences, printed) = incomplete(&place, &cluster.url(&copy), &[]);
        let objects: Vec<_> = differences.iter().map(|difference| &difference["object"]).collect();
        assert_eq!(objects, ["content of public.maintenance"]);
        assert!(printed.contains(r#""root_equal":false"#) && printed.contains("by_target"), "{printed}");
        assert_eq!(cluster.query(&copy, "TABLE rack"), "1");
    }
}

#[test]
fn a_plan_warns_of_an_extension_that_the_target_has_in_another_schema() {
    for cluster in clusters("a_plan_warns_of_an_extension_that_the_target_has_in_another_schema") {
        let (place, _) = backed_up(&cluster, "CREATE EXTENSION citext; CREATE TABLE host (name citext)");
        let target = cluster.database("target", "CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions");
        let plan = restore(&place, &cluster.url(&target), &["--plan"]).done();
        let printed = format!("{}{}", plan.out, plan.err);
        cluster.psql(&target, printed.split_once("First run: ").unwrap().1.lines().next().unwrap());
        restore(&place, &cluster.url(&target), &[]).done();
    }
}

#[test]
fn a_full_text_index_that_the_application_fills_still_finds_the_right_rows() {
    let place = Place::empty();
    place.run(&["init"]).done();
    let script = "CREATE TABLE note (body TEXT); CREATE TABLE host (id TEXT PRIMARY KEY, name TEXT);
        CREATE VIRTUAL TABLE notes USING fts5 (body, content = '');
        CREATE VIRTUAL TABLE words USING fts5 (word);
        CREATE TRIGGER indexed AFTER INSERT ON host BEGIN INSERT INTO words (rowid, word) VALUES (new.rowid, new.name); END;
        INSERT INTO note VALUES ('zebra'), ('mango'), ('apple');
        INSERT INTO notes (rowid, body) SELECT rowid, body FROM note;
        INSERT INTO host VALUES ('z', 'zebra'), ('m', 'mango'), ('a', 'apple');";
    place.source("cmdb", script);
    place.run(&["backup", "cmdb"]).done();
    restore(&place, &place.url("copy.db"), &[]).done();
    let search = "SELECT note.body || host.name FROM notes ('zebra') AS n JOIN note ON note.rowid = n.rowid,
        words ('apple') AS w JOIN host ON host.rowid = w.rowid";
    let found: String =
        Connection::open(place.path("copy.db")).unwrap().query_row(search, [], |row| row.get(0)).unwrap();
    assert_eq!(found, "zebraapple");
}

#[test]
fn no_password_is_printed_for_a_url_in_the_wrong_place() {
    const URL: &str = "postgres://admin:planted@127.0.0.1:1/cmdb";
    let place = Place::with_sample();
    let swapped = place.run(&["restore", URL, "--to", &place.url("copy.db")]);
    assert!(swapped.err.contains("is a URL, not a snapshot") && !swapped.err.contains("planted"), "{swapped:#?}");
    let help: Ran = place.command(&["restore", "--help"]).env("STRONGROOM_TO", URL).output().unwrap().into();
    assert!(help.out.contains("STRONGROOM_TO") && !help.out.contains("planted"), "{help:#?}");
}

#[test]
fn a_sqlite_index_on_the_applications_own_function_is_left_to_the_application() {
    let place = Place::empty();
    let application = |file: &str| {
        let connection = Connection::open(place.path(file)).unwrap();
        connection.create_collation("backwards", |left, right| right.cmp(left)).unwrap();
        let folded = |call: &rusqlite::functions::Context<'_>| Ok(call.get::<String>(0)?.to_lowercase());
        connection.create_scalar_function("folded", 1, FunctionFlags::SQLITE_DETERMINISTIC, folded).unwrap();
        connection
    };
    let script = "CREATE TABLE host (id INTEGER PRIMARY KEY, name TEXT COLLATE backwards UNIQUE,
            small AS (folded(name)) STORED, edits INTEGER DEFAULT 0);
        CREATE TRIGGER edited AFTER UPDATE ON host BEGIN UPDATE host SET edits = edits + 1 WHERE id = new.id; END;
        CREATE INDEX host_folded ON host (folded(name));
        INSERT INTO host (id, name) VALUES (1, 'A'), (2, 'B'), (3, 'C');";
    application("source.db").execute_batch(script).unwrap();
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", &place.url("source.db")]).done();
    place.run(&["backup", "cmdb"]).done();

    let (differences, _) = incomplete(&place, &place.url("copy.db"), &[]);
    let copy = application("copy.db");
    for difference in differences {
        copy.execute_batch(difference["sql"].as_str().unwrap()).unwrap();
    }
    let text = |sql: &str| copy.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
    assert_eq!(text("PRAGMA integrity_check"), "ok");
    assert_eq!(text("SELECT name || small || edits FROM host ORDER BY name"), "Cc0");
    assert_eq!(text("SELECT name FROM sqlite_schema WHERE type = 'trigger'"), "edited");
    assert_eq!(text("SELECT name FROM host INDEXED BY host_folded WHERE folded(name) = 'b'"), "B");
}

#[test]
fn a_sqlite_schema_with_math_functions_is_restored_in_full_and_by_record() {
    let place = Place::empty();
    let shell = |file: &str, sql: &str| {
        Ran::from(std::process::Command::new("sqlite3").arg(place.path(file)).arg(sql).output().unwrap()).done().out
    };
    let schema = "CREATE TABLE link (id INTEGER PRIMARY KEY, x CHECK (floor(x) >= 0), root AS (sqrt(x)) STORED, gain AS (ln(x)));
        CREATE INDEX by_gain ON link (gain, pow(x, 1.5));
        INSERT INTO link (x) VALUES (2), (0.3), ('7'), (0), (NULL)";
    shell("links.db", schema);
    let contents =
        |file| shell(file, "PRAGMA integrity_check; SELECT id, quote(x), quote(root), quote(gain) FROM link");
    let expected = contents("links.db");
    place.run(&["init"]).done();
    place.run(&["source", "add", "links", &place.url("links.db")]).done();
    assert!(!format!("{:?}", place.run(&["backup", "links"]).done()).contains("function"));

    place.run(&["restore", "latest", "--to", &place.url("restored.db"), "--strict"]).done();
    assert_eq!(contents("restored.db"), expected);
    shell("links.db", "DELETE FROM link WHERE id = 2");
    place.run(&["restore", "latest", "--record", "link:2", "--to", "links", "--yes"]).done();
    assert_eq!(contents("links.db"), expected);
}
