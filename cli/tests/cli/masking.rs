//! Masked restores, clones, exports and captures. Every value that must disappear contains "planted".

mod catalogs;
mod check;

use serde_json::Value;
use strongroom_testkit::corpora::{nautobot, netbox};
use strongroom_testkit::mysql::installations;
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, holding, stands_in};

const PROFILE: &str = r#"name = "people"
product = "People"

[classes.person]
personal = ["login", "name", "badge", "born", "salary", "details"]
secret = ["password", "pin", "token"]

[masking]
patterns = ['PLANTED-\d+']
unique_secrets = [{ class = "person", column = "token" }]
disable = [{ label = "hooks", class = "hook", column = "enabled" }]
"#;

/// Valid in all three engines. The 26 one-letter logins collide unless pseudonyms are a permutation.
fn people(json: &str) -> String {
    let row = |(n, c)| format!(", ('{c}', NULL, {n}, NULL, NULL, NULL, '', '', 'planted{c}')");
    let short: String = (10..).zip('a'..='z').map(row).collect();
    let long = "x ".repeat(20_000);
    format!(
        r#"CREATE TABLE person (login varchar(12) PRIMARY KEY, name text, badge smallint UNIQUE, born date,
            salary decimal(7, 2), details {json}, password varchar(20) NOT NULL, pin char(8), token varchar(16) NOT NULL UNIQUE);
        CREATE TABLE asset (id integer PRIMARY KEY, name text, keeper varchar(12), notes text, data {json},
            FOREIGN KEY (keeper) REFERENCES person (login));
        CREATE TABLE hook (id integer PRIMARY KEY, enabled boolean);
        INSERT INTO person VALUES ('planted.ann', 'Ann Planted Ünïcode', 32767, '1980-02-29', 99999.99,
            '{{"home": ["1 Planted Street"], "floor": 3}}', 'planted-password', 'planted', 'planted-token'){short};
        INSERT INTO asset VALUES (1, 'pump', 'planted.ann', 'Ask planted@example.org about PLANTED-17', '{{"to": "planted@example.org"}}'),
            (2, 'valve', 'q', '{long}planted@example.org', NULL), (3, 'lodash@4.17.21', NULL, 'door code planted7', NULL);
        INSERT INTO hook VALUES (1, true);"#
    )
}

const DOOR_CODE: &str = r"--mask-pattern=planted\d";

/// A room with the source `people` and one snapshot of it.
pub(crate) fn backed_up(place: Place, url: &str, options: &[&str]) -> Place {
    std::fs::write(place.path("people.toml"), PROFILE).unwrap();
    place.run(&["init"]).done();
    place.run(&[&["source", "add", "people", url], options].concat()).done();
    place.run(&["backup", "people"]).done();
    place
}

fn sqlite(options: &[&str]) -> Place {
    let place = Place::empty();
    place.change("people.db", &people("text"));
    let url = place.url("people.db");
    backed_up(place, &url, options)
}

pub(crate) fn query_sqlite(place: &Place, file: &str, sql: &str) -> String {
    let connection = rusqlite::Connection::open(place.path(file)).unwrap();
    connection.query_row(&format!("SELECT CAST(({sql}) AS text)"), [], |row| row.get(0)).unwrap()
}

#[track_caller]
fn restore(place: &Place, url: &str, options: &[&str]) -> Value {
    let summary = place.json(&[&["restore", "latest", "--to", url, "--yes"], options].concat());
    assert_eq!(summary["verdict_equal"], true, "{summary}");
    summary
}

#[track_caller]
fn assert_nothing_planted<'a>(lines: impl IntoIterator<Item = &'a str>) {
    let found: Vec<_> = lines.into_iter().filter(|line| line.to_ascii_lowercase().contains("planted")).collect();
    assert_eq!(found, [""; 0]);
}

/// Checks a clone of `people`.
#[track_caller]
fn assert_cloned(query: impl Fn(&str) -> String) {
    for (rows, expected) in [
        ("person", "27"),
        ("asset JOIN person ON keeper = login", "2"),
        ("asset JOIN person ON keeper = login WHERE asset.name = 'pump' AND login LIKE '_______.___'", "1"),
        ("person WHERE password <> '' OR born = '1980-02-29' AND badge = 32767 OR salary = 99999.99", "0"),
        ("asset WHERE notes LIKE 'Ask _______@_______.___ about _______-__' OR name = 'lodash@4.17.21'", "2"),
        ("hook WHERE NOT enabled", "1"),
    ] {
        assert_eq!(query(&format!("SELECT count(*) FROM {rows}")).trim(), expected, "{rows}");
    }
}

#[test]
fn sqlite_is_restored_exported_and_rescued_with_the_same_pseudonyms() {
    let place = sqlite(&["--profile", "people.toml"]);
    restore(&place, &place.url("clone.db"), &["--clone", DOOR_CODE]);
    assert_cloned(|sql| query_sqlite(&place, "clone.db", sql));
    assert!(!stands_in("planted", &std::fs::read(place.path("clone.db")).unwrap()));

    let plan = place.run(&["restore", "latest", "--to", &place.url("masked.db"), "--mask", "--plan"]).done();
    assert!([plan.out, plan.err].concat().contains("pseudonyms in 7 columns, secrets blanked in 3 columns"));
    let masked = place.run(&["restore", "latest", "--to", &place.url("masked.db"), "--mask"]).done().out;
    assert!(masked.contains("matches the snapshot's masked records"), "{masked}");
    assert_eq!(query_sqlite(&place, "masked.db", "SELECT enabled FROM hook"), "1");
    let keeper = |file| query_sqlite(&place, file, "SELECT keeper FROM asset WHERE id = 1");
    assert_eq!(keeper("masked.db"), keeper("clone.db"));

    for format in ["sql", "jsonl"] {
        let exported = place.run(&["export", "latest", "--format", format, "--mask", DOOR_CODE]).done().out;
        assert_nothing_planted(exported.lines());
        assert!(exported.contains(&keeper("clone.db")));
    }
    let (depot, key) = (place.room().join("depot"), place.room().join("keys/room.key"));
    let (depot, key, to) = (depot.to_str().unwrap(), key.to_str().unwrap(), place.url("rescued.db"));
    place.run(&["rescue", "--depot", depot, "--key", key, "--to", &to, "--mask"]).done();
    assert_eq!(keeper("rescued.db"), keeper("clone.db"));

    restore(&place, &place.url("plain.db"), &[]);
    assert_eq!(keeper("plain.db"), "planted.ann");
}

#[test]
fn postgres_keeps_its_constraints() {
    let Some(cluster) = clusters("masking::postgres_keeps_its_constraints").pop() else { return };
    let source = cluster.database("people", &people("jsonb"));
    let place = backed_up(Place::empty(), &cluster.url(&source), &[]);
    let clone = cluster.name("clone");
    restore(&place, &cluster.url(&clone), &["--clone", "--mask-profile", "people.toml", DOOR_CODE]);
    assert_cloned(|sql| cluster.query(&clone, sql));
    assert_nothing_planted(cluster.dump_lines(&clone).iter().map(String::as_str));

    let export = ["export", "latest", "--format", "sql", "--clone", "--mask-profile", "people.toml", DOOR_CODE];
    cluster.assert_same_dump(&clone, &cluster.database("loaded", &place.run(&export).done().out));
}

#[test]
fn postgres_types_read_back_as_they_were_masked() {
    let Some(cluster) = clusters("masking::postgres_types_read_back_as_they_were_masked").pop() else { return };
    let script = r#"CREATE EXTENSION hstore;
        CREATE TABLE person (login inet, name text[], badge macaddr, born timestamptz, salary numeric(2, 1) UNIQUE,
            details hstore, password uuid, pin bytea, token char(20), tags hstore, raw json, page xml);
        INSERT INTO person (salary) SELECT n / 10.0 FROM generate_series(-99, 99) AS n;
        INSERT INTO person VALUES ('192.0.2.1/24', '{"Ann Planted",planted}', '08:00:2b:01:02:03', now(), NULL,
            'home=>planted', gen_random_uuid(), 'planted', 'planted',
            (SELECT hstore(array_agg(n || '@example.org'), array_agg('planted@example.org'::text)) FROM generate_series(1, 9) AS n),
            '["planted\u0040example.org"]', '<to>planted@example.org</to>');"#;
    let source = cluster.database("types", script);
    clone_database(&cluster, &source, "people.toml", &[]);
}

#[test]
fn mariadb_keeps_its_constraints() {
    let Some(installation) = installations("masking::mariadb_keeps_its_constraints").into_iter().next() else { return };
    let server = installation.start(&[]);
    server.create("people", people("json"));
    let place = backed_up(Place::empty(), &server.url("people"), &["--profile", "people.toml"]);
    restore(&place, &server.url("clone"), &["--clone", DOOR_CODE]);
    assert_cloned(|sql| server.query("clone", sql));
    assert_nothing_planted(server.dump_lines("clone").iter().map(String::as_str));
}

#[test]
fn a_source_masked_at_capture_never_stores_the_values() {
    let place = sqlite(&["--profile", "people.toml", "--mask-at-capture"]);
    let planted =
        || place.run(&["export", "latest", "--format", "jsonl"]).done().out.to_lowercase().matches("planted").count();
    assert_eq!(planted(), 1, "only the door code, which the profile does not cover");
    place.run(&["verify", "latest"]).done();
    assert_eq!(place.json(&["drift", "people"])["equal"], true);

    place.change("people.db", "UPDATE asset SET notes = 'planted.bob@example.org' WHERE id = 3");
    assert_eq!(place.json(&["drift", "people"])["equal"], false);
    place.run(&["source", "set", "people", "--profile", "people.toml"]).done();
    place.run(&["backup", "people"]).done();
    assert_eq!(planted(), 0);
    assert_eq!(holding(&place.room(), "planted"), [""; 0]);
    let restored = place.run(&["restore", "latest", "--to", &place.url("copy.db")]).done();
    assert!([restored.out, restored.err].concat().contains("masked at capture"));
    assert_eq!(query_sqlite(&place, "copy.db", "SELECT count(*) FROM asset JOIN person ON keeper = login"), "2");

    let refused = place.run(&["backup", "people", "--profile", "none"]).ended_with(2).err;
    assert!(refused.contains("SR0117"), "{refused}");
    std::fs::write(place.path("typo.toml"), PROFILE.replace("salary", "salery")).unwrap();
    let refused = place.run(&["backup", "people", "--profile", "typo.toml"]).ended_with(2).err;
    assert!(refused.contains("person.salery"), "{refused}");
    place.run(&["source", "set", "people", "--no-mask-at-capture"]).done();
    place.run(&["backup", "people"]).done();
    assert!(planted() > 30);
}

#[test]
fn wrong_input_is_refused_before_anything_is_written() {
    let place = sqlite(&[]);
    let to = place.url("copy.db");
    let restore = |options: &[&str]| place.run(&[&["restore", "latest", "--to", &to], options].concat());
    for (options, expected) in [
        (&["--mask"][..], "has no profile"),
        (&["--mask", "--mask-profile", "netbox"], "does not match the profile netbox"),
        (&["--mask", "--mask-profile", "people.toml", "--mask-pattern", "("], "not a valid regular expression"),
        (&["--mask-pattern", "x"], "--mask"),
        (&["--mask", "--class", "person"], "only to full restores"),
    ] {
        let refused = restore(options).ended_with(2).err;
        assert!(refused.contains(expected) && !place.path("copy.db").exists(), "{refused}");
    }
    std::fs::write(place.path("typo.toml"), PROFILE.replace("\"name\"", "\"nmae\"")).unwrap();
    let plan = restore(&["--mask", "--mask-profile", "typo.toml", "--plan"]).done();
    assert!([plan.out, plan.err].concat().contains("does not have: person.nmae"));

    std::fs::create_dir(place.path("media")).unwrap();
    std::fs::write(place.path("media/note.txt"), "planted@example.org").unwrap();
    place.run(&["source", "add", "media", "file:media"]).done();
    place.run(&["backup", "media"]).done();
    for arguments in [
        &["restore", "media@latest", "--to", "file:restored", "--mask"][..],
        &["source", "set", "media", "--mask-at-capture"],
        &["source", "add", "other", "file:media", "--mask-at-capture", "--profile", "people.toml"],
    ] {
        let refused = place.run(arguments).ended_with(2).err;
        assert!(refused.contains("SR0117") && refused.contains("only SQL databases"), "{refused}");
    }
}

/// Clones a database, and checks that nothing planted is left and that all foreign keys were validated.
fn clone_database(cluster: &Cluster, source: &str, profile: &str, options: &[&str]) -> String {
    let (place, clone) =
        (backed_up(Place::empty(), &cluster.url(source), &["--profile", profile]), cluster.name("clone"));
    restore(&place, &cluster.url(&clone), &[&["--clone"], options].concat());
    assert_nothing_planted(cluster.dump_lines(&clone).iter().map(String::as_str));
    let keys = "SELECT count(*) FROM pg_constraint WHERE contype = 'f' AND convalidated";
    assert_eq!(cluster.query(&clone, keys), cluster.query(source, keys));
    clone
}

#[test]
fn slow_netbox_is_cloned_with_its_search_cache_and_sessions() {
    let test = "masking::netbox_is_cloned_with_its_search_cache_and_sessions";
    let (Some(corpus), Some(cluster)) = (netbox(test), clusters(test).pop()) else { return };
    let source = corpus.load(&cluster);
    let script = r#"UPDATE users_user SET username = 'planted' || id, last_name = 'Planted', password = 'planted';
        UPDATE tenancy_contact SET name = 'Planted ' || id, address = '1 Planted Street', comments = 'Planted''s desk';
        UPDATE dcim_site SET physical_address = '1 Planted Street', comments = 'Ask planted@example.org';
        INSERT INTO users_token (created, key, write_enabled, description, user_id)
            SELECT now(), rpad('planted' || id, 40, 'x'), true, 'Laptop of Planted', id FROM users_user;
        INSERT INTO core_objectchange (time, user_name, request_id, action, changed_object_id, object_repr, postchange_data, changed_object_type_id)
            VALUES (now(), 'planted1', gen_random_uuid(), 'create', 1, 'Planted 1', '{"name": "Planted 1"}', 1);
        INSERT INTO extras_cachedvalue VALUES (gen_random_uuid(), now(), 1, 'name', 'str', 'Planted 1', 100, 1);
        INSERT INTO django_session VALUES ('planted-session-1', 'planted', now()), ('planted-session-2', 'planted', now());
        INSERT INTO extras_eventrule (custom_field_data, name, description, enabled, action_type, comments, action_object_type_id, event_types)
            VALUES ('{}', 'chat', '', true, 'webhook', '', 1, '{object_created}');"#;
    cluster.psql(&source, script);
    let clone = clone_database(&cluster, &source, "none", &["--mask-profile", "netbox"]);
    assert_eq!(cluster.query(&clone, "SELECT DISTINCT enabled FROM extras_eventrule"), "f");
    let devices = "SELECT id, name, site_id FROM dcim_device ORDER BY id";
    assert_eq!(cluster.query(&clone, devices), cluster.query(&source, devices));
}

#[test]
fn slow_nautobot_is_cloned_by_the_profile_in_its_snapshot() {
    let test = "masking::nautobot_is_cloned_by_the_profile_in_its_snapshot";
    let (Some(corpus), Some(cluster)) = (nautobot(test), clusters(test).pop()) else { return };
    let source = corpus.load(&cluster);
    let script = "UPDATE auth_user SET username = 'planted' || id, email = 'planted@example.org', password = 'planted';
        UPDATE users_token SET key = 'planted' || left(md5(key), 33);
        UPDATE dcim_site SET contact_name = 'Ann Planted', shipping_address = '1 Planted Street';
        INSERT INTO extras_webhook VALUES (gen_random_uuid(), now(), now(), 'chat', true, true, true,
            'http://127.0.0.1:9/planted', true, 'POST', 'application/json', 'Authorization: planted', '', 'planted', true, NULL);";
    cluster.psql(&source, script);
    let clone = clone_database(&cluster, &source, "auto", &[]);
    assert_eq!(cluster.query(&clone, "SELECT enabled, secret FROM extras_webhook"), "f|");
}
