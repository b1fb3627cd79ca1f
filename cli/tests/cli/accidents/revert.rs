//! `revert` and `restore --field` on SQLite: filters, conflicts, authors, output and wrong input.

use rusqlite::Connection;
use serde_json::json;

use crate::harness::{Place, Ran};

const SCHEMA: &str = r#"
    CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, owner TEXT, state TEXT, doc TEXT, updated_at INT);
    CREATE TABLE log (id INTEGER PRIMARY KEY, at INT DEFAULT 1, who TEXT, run TEXT, type TEXT DEFAULT 'ci', object INT, field TEXT, old TEXT, new TEXT);
    CREATE TABLE scratch (line TEXT);
    INSERT INTO ci VALUES (1, 'a', 'ann', 'up', '{"z":1,"k":1}', 0), (2, '=b', 'bob', 'up', '{"z":2,"k":2}', 0), (3, 'c', 'cy', 'spare', NULL, 0);"#;

const PROFILE: &str = r#"
name = "register"
product = "Register"
classes = { "*" = { tier = 1 }, log = { role = "history" } }
changes = [{ class = "log", time = "at", unit = "s", user = "who", what = ["object"] }]
entities = [{ label = "dataset", class = "aspect", name = "urn", grouped = true }]
records = [{ classes = ["log"], log = { id = ["object"], type = "type", change = "run", fields = ["field"], before = "old", after = ["new"] } }]
"#;

struct Register(Place);

impl Register {
    fn new() -> Self {
        let place = Place::empty();
        let profile = place.path("register.toml");
        std::fs::write(&profile, PROFILE).unwrap();
        place.change("app.db", SCHEMA);
        place.run(&["init"]).done();
        place.run(&["source", "add", "app", &place.url("app.db"), "--profile", profile.to_str().unwrap()]).done();
        place.run(&["backup", "app"]).done();
        Self(place)
    }

    fn edit(&self, script: &str) {
        self.0.change("app.db", script);
    }

    fn save(&self, script: &str) {
        self.edit(script);
        self.0.run(&["backup", "app"]).done();
    }

    fn run(&self, line: &str) -> Ran {
        self.0.run(&line.split_whitespace().chain(["--to", "app", "--yes"]).collect::<Vec<_>>())
    }

    fn values(&self, expression: &str) -> String {
        self.query(&format!("SELECT group_concat({expression}, ' ') FROM ci"))
    }

    fn query(&self, sql: &str) -> String {
        Connection::open(self.0.path("app.db")).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
    }

    fn undo(&self, ran: &Ran) {
        let id = ran.out.split_once("--undo ").unwrap().1.split(' ').next().unwrap();
        self.run(&format!("restore --undo {id}")).done();
    }
}

#[test]
fn a_conflicting_field_follows_the_rule_and_the_others_are_reverted() {
    let it = Register::new();
    it.save("UPDATE ci SET owner = '-', state = 'x', updated_at = 1");
    it.save("UPDATE ci SET name = 'seen', updated_at = 2 WHERE id = 1");
    it.edit("UPDATE ci SET owner = 'dee', updated_at = 3 WHERE id = 2; DELETE FROM ci WHERE id = 3");
    let all = || it.values("name || '/' || owner || '/' || state");

    it.run("revert app@latest~1 --on-conflict stop").ended_with(1);
    let plan = it.run("revert app@latest~1 --plan --json").ended_with(3).documents().pop().unwrap();
    assert_eq!(plan["by_class"][0]["fields"], json!({"owner": 1, "state": 2}));
    let csv = it.run("revert app@latest~1 --csv").ended_with(3).out;
    assert!(csv.starts_with("class,key,") && csv.contains("ci,2,\"'=b\",overwrite,state,x,up,"), "{csv}");
    assert_eq!(all(), "seen/-/x =b/dee/x");

    let ran = it.run("revert app@latest~1").ended_with(3);
    assert!(ran.err.contains("ci:2: it has been edited since, in owner"), "{ran:?}");
    assert_eq!(ran.out.matches("partly written").count(), 2, "in the plan and in the result: {ran:?}");
    it.run("revert app@latest~1 --on-conflict skip").done();
    assert_eq!(all(), "seen/ann/up =b/dee/up");
    it.run("revert app@latest~1 --on-conflict overwrite").done();
    assert_eq!(all(), "seen/ann/up =b/bob/up");
}

#[test]
fn slow_each_filter_selects_its_share_and_an_undo_takes_it_back() {
    let it = Register::new();
    it.save("UPDATE ci SET owner = '-', doc = '{}'; DELETE FROM ci WHERE id = 3");
    it.save("INSERT INTO ci (id, owner) VALUES (4, 'new')");
    for (filter, expected) in [
        ("--field OWNER", "ann{} bob{} new"),
        ("--class ci --field ci.doc.k --where owner=bob", r#"-{} -{"k":2} new"#),
        ("--class ci --only removed --field ci.owner", "ann{} bob{} cy new"),
        ("--only added", "-{} -{}"),
        ("--where state=spare --where state=", "-{} -{} cy"),
    ] {
        let ran = it.run(&format!("revert app@latest~2..latest {filter}")).done();
        assert_eq!(it.values("owner || ifnull(doc, '')"), expected, "{filter}");
        it.undo(&ran);
    }
    for part in ["1/2", "2/2"] {
        it.run(&format!("revert app@latest~2..latest --part {part}")).done();
    }
    assert_eq!(it.values("owner"), "ann bob cy");
}

#[test]
fn json_members_keep_later_edits_through_a_revert_and_its_undo() {
    let it = Register::new();
    it.save("UPDATE ci SET doc = json_remove(doc, '$.z')");
    it.edit("UPDATE ci SET doc = json_set(doc, '$.k', 7) WHERE id = 1");
    let ran = it.run("revert app@latest").done();
    assert_eq!(it.values("doc"), r#"{"z":1,"k":7} {"z":2,"k":2}"#);
    it.edit("UPDATE ci SET doc = json_set(doc, '$.k', 8) WHERE id = 2");
    it.undo(&ran);
    assert_eq!(it.values("doc"), r#"{"k":7} {"k":8}"#);
}

#[test]
fn one_author_is_reverted_and_what_the_snapshots_cannot_separate_is_named() {
    let it = Register::new();
    let logged = |who: &str, run: &str, field: &str, ids: &str| {
        format!(
            "UPDATE ci SET {field} = '{run}' WHERE id IN ({ids});
             INSERT INTO log (who, run, object, field) SELECT '{who}', '{run}', id, '{field}' FROM ci WHERE id IN ({ids});"
        )
    };
    it.save(
        &[
            logged("sync", "r1", "owner", "1, 2, 3"),
            logged("eve", "e1", "name", "1"),
            logged("eve", "e2", "owner", "3"),
        ]
        .concat(),
    );
    it.save(&logged("eve", "e3", "state", "2"));
    it.save(&logged("sync", "r2", "owner", "2"));

    assert!(it.run("revert app@latest~3..latest --by snyc").done().out.contains("by eve, sync"));
    let ran = it.run("revert app@latest~3..latest --change r2").done();
    assert_eq!(it.values("owner"), "r1 r1 e2");
    it.undo(&ran);
    let ran = it.run("revert app@latest~3..latest --by sync").ended_with(3);
    assert!(ran.out.contains("eve also changed owner, and the snapshots can't separate"), "{ran:?}");
    assert_eq!(it.values("name || '/' || owner || '/' || state"), "e1/ann/up =b/bob/e3 c/e2/spare");
    assert!(it.run("revert app@latest~3..latest").done().out.contains("several users: eve, sync"));
    assert_eq!(it.values("owner || (SELECT count(*) FROM log)"), "ann7 bob7 cy7", "history stays");
}

#[test]
fn an_unlogged_edit_before_or_after_the_users_is_kept() {
    let it = Register::new();
    it.save("ALTER TABLE ci ADD seen DATETIME");
    it.save(
        "UPDATE ci SET owner = 'early' WHERE id = 1;
         INSERT INTO log (who, object, old, new)
             SELECT 'sync', id, json_object('owner', owner), json_object('owner', '-', 'seen', '2026-01-01T00:00Z') FROM ci;
         UPDATE ci SET owner = '-', seen = '2026-01-01 00:00:00';
         UPDATE ci SET owner = 'late' WHERE id = 2",
    );
    let ran = it.run("revert app@latest --by sync").ended_with(3);
    assert_eq!(ran.out.matches("someone else also changed owner,").count(), 2, "{ran:?}");
    assert_eq!(it.values("owner || ifnull(seen, '')"), "- late cy");
}

#[test]
fn reapply_brings_back_the_work_that_a_rollback_lost() {
    let it = Register::new();
    it.save("UPDATE ci SET owner = '-'");
    it.save(
        "UPDATE ci SET name = 'work' WHERE id = 1; UPDATE ci SET owner = 'fixed' WHERE id = 3;
             DELETE FROM ci WHERE id = 2; INSERT INTO ci (id, name, owner) VALUES (9, 'n', 'o')",
    );
    it.run("restore app@latest~2 --replace").done();
    it.edit("UPDATE ci SET owner = 'since' WHERE id = 1");
    it.run("revert app@latest~1..latest --reapply").done();
    assert_eq!(it.values("name || '/' || owner"), "work/since c/fixed n/o");
}

#[test]
fn what_cannot_be_reverted_is_named_and_does_not_stop_the_rest() {
    let it = Register::new();
    it.save(
        "UPDATE ci SET owner = ''; ALTER TABLE ci DROP state; INSERT INTO scratch VALUES ('x');
         CREATE TABLE fresh (id INTEGER PRIMARY KEY); INSERT INTO fresh VALUES (5)",
    );
    it.edit("DROP TABLE scratch");
    let ran = it.run("revert app@latest").ended_with(3);
    for text in
        ["not compared: state", "scratch: 1 of its changes can't be written", "fresh: only one of the snapshots"]
    {
        assert!(ran.out.contains(text), "{text}: {ran:?}");
    }
    assert_eq!(it.values("owner || (SELECT count(*) FROM fresh)"), "ann1 bob1 cy1");
    it.run("revert app@latest --class fresh").done();
    it.edit("ALTER TABLE ci ADD state TEXT");
    it.run("restore app@latest~1 --field ci.state").done();
    assert_eq!(it.values("state || (SELECT count(*) FROM fresh)"), "up0 up0 spare0");
}

#[test]
fn a_restore_writes_only_the_named_fields_of_matching_records() {
    let it = Register::new();
    it.edit("UPDATE ci SET owner = '-', name = 'later', doc = '{}'; DELETE FROM ci WHERE id = 3");
    it.run("restore app@latest --class ci --field owner --where name=a").done();
    it.run("restore app@latest --record ci:2 --field doc.k").done();
    assert_eq!(it.values("name || owner || doc"), r#"laterann{} later-{"k":2}"#);
    assert!(it.run("restore app@latest --field ci.owner").done().out.contains("not re-created: 1 in ci (3)"));
    it.run("restore app@latest --where ci.state=spare").done();
    assert_eq!(it.values("name || owner"), "laterann laterbob ccy");
}

#[test]
fn wrong_input_changes_nothing_and_names_the_next_step() {
    let it = Register::new();
    it.save("UPDATE ci SET owner = '-'");
    for (line, code, text) in [
        ("revert app@latest~1", 1, "strongroom backup app"),
        ("revert app@latest..latest", 2, "both ends"),
        ("revert app@latest..latest~1", 2, "--reapply"),
        ("revert app@latest~1..", 2, "two dots"),
        ("revert app@latest --class cis", 1, "Did you mean ci?"),
        ("revert app@latest --field ci.ownr", 2, "name, owner, state"),
        ("revert app@latest --where state!=up", 2, "COLUMN=VALUE"),
        ("revert app@latest --class ci --where log.who=x", 2, "not selected"),
        ("revert app@latest --part 3/2", 2, "--part 2/3"),
        ("restore app@latest~1 --field owner", 2, "--class ci"),
    ] {
        let ran = it.run(line).ended_with(code);
        assert!(ran.err.contains(text), "{line}: {ran:?}");
    }
    it.0.run(&["revert", "app@latest", "--to", "app"]).ended_with(2);
    assert_eq!(it.values("owner"), "- - -");
}

#[test]
fn a_revert_above_the_limit_takes_several_transactions_and_one_undo() {
    let it = Register::new();
    it.save(
        "WITH RECURSIVE n(i) AS (SELECT 4 UNION ALL SELECT i + 1 FROM n WHERE i < 9000)
         INSERT INTO ci (id, owner, state) SELECT i, 'ann', printf('%8000d', i) FROM n",
    );
    it.save("UPDATE ci SET owner = 'nobody'");
    it.edit("UPDATE ci SET owner = 'dee' WHERE id = 77");
    let damaged = || it.query("SELECT count(*) || '' FROM ci WHERE owner = 'nobody'");
    let asked = it.0.run(&["revert", "app@latest", "--to", "app"]);
    assert!(asked.out.contains("Transaction 5 of 5") && asked.err.contains("--yes"), "{asked:?}");
    assert_eq!(damaged(), "8999");

    let ran = it.run("revert app@latest").ended_with(3);
    assert!(ran.out.contains("Wrote 8,999 records in 5 transactions") && ran.err.contains("ci:77"), "{ran:?}");
    assert_eq!(damaged(), "0");
    let undo_all = |ran: &Ran| {
        let id = ran.out.split_once("all: strongroom restore --undo ").unwrap().1.split(' ').next().unwrap();
        it.run(&format!("restore --undo {id}")).done()
    };
    let undone = undo_all(&ran);
    assert_eq!(damaged(), "8999");
    undo_all(&undone);
    assert_eq!((damaged(), it.query("SELECT owner FROM ci WHERE id = 77")), ("0".to_owned(), "dee".to_owned()));
}

#[test]
fn a_replacement_is_deleted_only_if_its_original_comes_back() {
    let it = Register::new();
    it.save("CREATE UNIQUE INDEX folded ON ci (lower(name))");
    it.save("UPDATE ci SET id = id + 10, name = upper(name), owner = id");
    it.edit("CREATE UNIQUE INDEX owners ON ci (owner); INSERT INTO ci (id, name, owner) VALUES (20, 'later', 'cy')");
    let ran = it.run("revert app@latest").ended_with(3);
    assert_eq!(it.values("id || name"), "1a 2=b 13C 20later");
    it.undo(&ran);
    assert_eq!(it.values("id || name"), "11A 12=B 13C 20later");
}

#[test]
fn later_changes_of_trees_entities_and_columns_are_conflicts() {
    let it = Register::new();
    it.save(
        "CREATE TABLE tree (id INTEGER PRIMARY KEY, parent_id INT REFERENCES tree); INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 1);
         CREATE TABLE aspect (urn TEXT, kind TEXT, PRIMARY KEY (urn, kind)); INSERT INTO aspect VALUES ('old', 'key');
         CREATE TABLE asset (id INTEGER PRIMARY KEY, owner TEXT); INSERT INTO asset VALUES (1, 'ann')",
    );
    it.save(
        "UPDATE tree SET parent_id = NULL; UPDATE asset SET owner = NULL; INSERT INTO ci (id) VALUES (4), (5);
         INSERT INTO aspect VALUES ('old', 'bad'), ('junk', 'key'), ('used', 'key'), ('used', 'text')",
    );
    it.edit(
        "UPDATE tree SET parent_id = 2 WHERE id = 1; INSERT INTO aspect VALUES ('old', 'owner'), ('used', 'owner');
         ALTER TABLE asset DROP owner; ALTER TABLE asset ADD serial TEXT;
         ALTER TABLE ci ADD tier TEXT; UPDATE ci SET tier = 'later' WHERE id = 5",
    );
    it.run("revert app@latest").ended_with(3);
    assert_eq!(it.query("SELECT group_concat(ifnull(parent_id, '-')) FROM tree"), "2,-,1");
    assert_eq!(it.query("SELECT group_concat(urn) FROM (SELECT urn FROM aspect ORDER BY 1)"), "old,old,used,used,used");
    assert_eq!(it.query("SELECT quote(serial) FROM asset"), "NULL");
    assert_eq!(it.values("id"), "1 2 3 5");
}

#[test]
fn parts_are_not_attached_to_a_record_that_took_their_owners_key_inside_the_range() {
    let it = Register::new();
    it.save("CREATE TABLE port (id INTEGER PRIMARY KEY, ci INT NOT NULL REFERENCES ci); INSERT INTO port VALUES (2, 2), (3, 3)");
    it.save("DELETE FROM port; DELETE FROM ci WHERE id > 1; INSERT INTO ci (name) VALUES ('new')");
    let ran = it.run("revert app@latest --class ci --class port --only removed").ended_with(3);
    assert!(ran.err.contains("--record ci:2") && !ran.err.contains("SNAPSHOT"), "{ran:?}");
    assert_eq!(it.values("name || (SELECT count(*) FROM port WHERE ci = ci.id)"), "a0 new0 c1");
}
