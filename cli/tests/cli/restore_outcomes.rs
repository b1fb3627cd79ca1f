//! How whole PostgreSQL restores end: equal, incomplete, or refused. `pg_dump` and `psql` judge the result.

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
