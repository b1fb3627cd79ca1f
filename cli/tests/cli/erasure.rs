//! The erasure of one person, and hidden secrets. Every value that must not be shown contains "planted".

mod cluster;

use serde_json::Value;
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::postgres::clusters;

use crate::access::{by, requested};
use crate::console::visitor::Visitor;
use crate::harness::{Place, Ran, holding};
use crate::masking::query_sqlite;
use crate::up::{Running, wait_for};

const PROFILE: &str =
    "name = 'hr'\nproduct = 'HR'\n[classes.person]\npersonal = ['name', 'phone', 'notes']\nsecret = ['token']\n";
const SCRIPT: &str = "CREATE TABLE person (id INTEGER PRIMARY KEY, name TEXT UNIQUE, phone TEXT, token TEXT, notes TEXT, desk TEXT);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 299) INSERT INTO person (name) SELECT 'Orrin ' || i FROM n;
    INSERT INTO person VALUES (300, 'Zoe-planted', 'planted-555', 'planted-token', 'planted' || hex(zeroblob(20000)), 'D7')";
const ADD: &str = "erasure add hr person:300 --reason request-2041";
const RESCUE: &str = "rescue --depot room/depot --key room/keys/room.key";

fn run(place: &Place, line: &str) -> Ran {
    place.run(&line.split(' ').collect::<Vec<_>>())
}

fn change(place: &Place, sql: &str) {
    place.change("hr.db", sql);
    run(place, "backup hr").done();
}

/// A room with two snapshots of the person.
fn room() -> Place {
    let place = Place::empty();
    place.change("hr.db", SCRIPT);
    std::fs::write(place.path("hr.toml"), PROFILE).unwrap();
    for line in ["init --site berlin --jurisdiction DE", "source add hr sqlite:hr.db --profile hr.toml", "backup hr"] {
        run(&place, line).done();
    }
    change(&place, "UPDATE person SET phone = 'planted-777', token = 'planted-token-2' WHERE id = 300");
    place
}

fn delete(place: &Place) {
    change(place, "DELETE FROM person WHERE id = 300");
}

#[track_caller]
fn shows(place: &Place, line: &str) -> bool {
    run(place, line).done().out.contains("planted")
}

#[track_caller]
fn assert_masked(place: &Place, file: &str) {
    let row = query_sqlite(place, file, "SELECT desk || name || phone || token || notes FROM person WHERE id = 300");
    assert!(row.starts_with("D7") && !row.contains("planted"), "{row:.80}");
    assert_eq!(query_sqlite(place, file, "SELECT count(*) FROM person WHERE name = 'Orrin ' || id"), "299");
}

fn listed(place: &Place) -> Value {
    place.json(&["erasure", "ls"])[0].clone()
}

#[test]
fn no_read_shows_an_erased_record_until_the_erasure_is_withdrawn() {
    let place = room();
    delete(&place);
    let reads = [
        "find hr@latest person:300 --history --json",
        "ls hr@latest~1 person --json",
        "search hr@latest 300 --class person --deleted",
        "diff hr@latest~2 hr@latest~1 --records --json",
        "export hr@latest~2 --format jsonl",
        "export hr@latest~1 --format sql",
        "export hr@latest~1 --format csv --class person",
        "query hr@latest~1 SELECT*FROM(person) --json",
    ];
    run(&place, &format!("{ADD} --plan")).done();
    assert_eq!(reads.map(|line| shows(&place, line)), [true; 8]);
    run(&place, "erasure add hr person:Zoe-planted --reason request-2041").done();
    assert_eq!(reads.map(|line| shows(&place, line)), [false; 8]);
    assert!(!run(&place, "search hr@latest~1 Zoe-planted").out.contains("person:300"));
    run(&place, "verify --read-data").done();
    for word in ["request-2041", "person:300", "planted"] {
        assert_eq!(holding(&place.room(), word), [""; 0]);
    }
    std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
    run(&place, "status");
    assert_eq!(listed(&place)["reason"], "request-2041");
    assert!(!shows(&place, reads[0]));
    run(&place, "erasure rm hr person:300 --yes").done();
    assert!(shows(&place, reads[0]) && listed(&place).is_null());
}

#[test]
fn no_restore_writes_an_erased_record() {
    let place = room();
    let undo = place.json(&["restore", "hr@latest~1", "--record", "person:300", "--to", "sqlite:hr.db", "--yes"]);
    run(&place, ADD).done();
    place.change("hr.db", "UPDATE person SET name = 'Former', phone = NULL, notes = NULL WHERE id = 300");
    let undo = undo["restore"].as_str().unwrap();
    run(&place, &format!("restore --undo {undo} --to sqlite:hr.db --on-conflict overwrite --yes")).done();
    assert_masked(&place, "hr.db");
    delete(&place);
    for line in ["revert hr@latest", "restore hr@latest~1 --class person", "restore hr@latest~2 --record person:300"] {
        run(&place, &format!("{line} --to sqlite:hr.db --yes")).done();
        assert_masked(&place, "hr.db");
        place.change("hr.db", "DELETE FROM person WHERE id = 300");
    }
    run(&place, "bundle create hr@latest~1 --output bundle").done();
    let rescue = format!("{RESCUE} --snapshot hr@latest~1");
    for (at, line) in
        ["restore hr@latest~1", &rescue, "rescue --depot bundle --key room/keys/room.key"].iter().enumerate()
    {
        let ran = run(&place, &format!("{line} --to sqlite:{at}.db")).done();
        assert!(ran.err.contains("erasures mask") && ran.out.contains("masked records"), "{ran:#?}");
        assert_masked(&place, &format!("{at}.db"));
    }
    std::fs::write(place.find("depot/tombstones", ".erasures.json"), "{").unwrap();
    assert!(run(&place, &format!("{rescue} --to sqlite:x.db")).err.contains("list of erasures"));
    assert!(!place.path("x.db").exists());
}

#[test]
fn the_erased_columns_of_a_live_record_are_neither_compared_nor_written() {
    let place = room();
    run(&place, ADD).done();
    change(&place, "UPDATE person SET phone = 'planted-999', desk = 'D8' WHERE id = 300");
    let write = |line: &str, desk: &str| {
        let line = format!("{line} --to sqlite:hr.db --on-conflict stop --yes");
        let report = place.json(&line.split(' ').collect::<Vec<_>>());
        let row = query_sqlite(
            &place,
            "hr.db",
            "SELECT printf('%s %s %s %s', name, phone, token, desk) FROM person WHERE id = 300",
        );
        assert_eq!(row, format!("Zoe-planted planted-999 planted-token-2 {desk}"), "{line}");
        report
    };
    write("restore hr@latest --class person", "D8");
    for line in ["restore hr@latest~2 --class person", "restore hr@latest~1 --record person:300", "revert hr@latest"] {
        let report = write(line, "D7");
        write(&format!("restore --undo {}", report["restore"].as_str().unwrap()), "D8");
    }
}

#[test]
fn renamed_columns_of_an_erased_record_stay_masked() {
    let place = room();
    run(&place, ADD).done();
    place.change("hr.db", "ALTER TABLE person ADD COLUMN active BOOLEAN NOT NULL DEFAULT 1");
    for column in ["phone", "token", "name", "notes"] {
        change(&place, &format!("ALTER TABLE person RENAME COLUMN {column} TO {column}2"));
        let found = run(&place, "find hr@latest person:300 --json").done().out;
        assert!(found.contains("D7") && !found.contains("planted"), "{column}: {found:.400}");
    }
    run(&place, "restore hr@latest --to sqlite:back.db").done();
    let row = query_sqlite(&place, "back.db", "SELECT desk || name2 || phone2 || token2 FROM person WHERE id = 300");
    assert!(row.starts_with("D7") && !row.contains("planted"), "{row}");
}

#[test]
fn slow_erasing_a_source_ends_its_undos_but_not_those_of_a_namesake() {
    let place = room();
    let restore = || {
        let report = place.json(&["revert", "hr@latest", "--to", "sqlite:hr.db", "--yes"]);
        let id = report["restore"].as_str().unwrap();
        (format!("restore --undo {id} --to sqlite:hr.db --yes"), place.find("state", &format!("{id}.copy")))
    };
    let (undo, file) = restore();
    let saved = std::fs::read(&file).unwrap();
    run(&place, "source rm hr --yes").done();
    let erased = place.json(&["source", "erase", "hr", "--yes"]);
    assert!(!file.exists());

    // Another host would still have its copy.
    std::fs::write(&file, saved).unwrap();
    assert!(run(&place, &undo).err.contains("the source hr is erased"));
    run(&place, "source add hr sqlite:hr.db").done();
    run(&place, "backup hr").done();
    assert!(run(&place, &undo).err.contains("the source hr is erased"));
    delete(&place);
    let (namesake, _) = restore();
    place.run(&["source", "erase", erased["source_id"].as_str().unwrap()]).done();
    assert!(!file.exists());
    run(&place, &namesake).done();
}

#[test]
fn a_hold_preserves_and_the_list_follows_the_data_until_it_expires() {
    let place = room();
    run(&place, ADD).done();
    change(&place, "UPDATE person SET name = 'Zoe-planted-Vexley' WHERE id = 300");
    assert_eq!(listed(&place)["state"], "in_source");
    delete(&place);
    assert!(listed(&place)["expires"].is_string());
    assert!(run(&place, "erasure ls").done().out.contains("under the retention ("));
    let hold = place.json(&["hold", "add", "hr@latest~2", "--reason", "case"]);
    assert_eq!(listed(&place)["state"], "held");
    assert!(!shows(&place, "find hr@latest~2 person:300") && !shows(&place, "find hr@latest~1 person:300"));
    for line in ["diff hr@latest~2 hr@latest~1", "revert hr@latest~1 --to sqlite:hr.db --plan", "ls hr@latest~2 person"]
    {
        assert!(!run(&place, line).out.contains("Vexley"), "{line}");
    }
    run(&place, &format!("hold release {} --reason closed --yes", hold["hold"].as_str().unwrap())).done();
    run(&place, &format!("{RESCUE} --snapshot hr@latest~2 --to sqlite:rescued.db")).done();
    assert_masked(&place, "rescued.db");

    // SQLite gives the same id to the next person.
    place.change("hr.db", "INSERT INTO person (name, phone) VALUES ('Newcomer', '888')");
    run(&place, "backup hr --full").done();
    assert!(run(&place, "find hr@latest person:300").done().out.contains("Newcomer"));
    run(&place, "source set hr --keep last=1").done();
    run(&place, "forget hr --yes").done();
    assert_eq!(listed(&place)["state"], "expires");
    run(&place, "gc --trash-period 0s --yes").done();
    assert_eq!(listed(&place)["state"], "expired");
}

#[test]
fn slow_a_revoked_key_does_not_decrypt_a_later_erasure() {
    let place = room();
    let undo = place.json(&["restore", "hr@latest~1", "--record", "person:300", "--to", "sqlite:hr.db", "--yes"]);
    run(&place, "key add leaver.key --create --jurisdiction DE").done();
    let taken = place.copy();
    run(&place, "key revoke leaver.key --yes").done();
    let add = |line: &str| place.json(&line.split(' ').collect::<Vec<_>>())["erasure"].clone();
    let (planned, added) = (add(&format!("{ADD} --plan")), add(ADD));
    assert_ne!(planned, added, "the id must not derive from the record");
    assert_eq!((add(ADD), &listed(&place)["reason"]), (added, &"request-2041".into()));
    assert!(!shows(&place, &format!("{RESCUE} --format jsonl")));
    place.change("hr.db", "UPDATE person SET name = 'Former', phone = NULL, notes = NULL WHERE id = 300");
    let undo = undo["restore"].as_str().unwrap();
    run(&place, &format!("restore --undo {undo} --to sqlite:hr.db --on-conflict overwrite --yes")).done();
    assert_masked(&place, "hr.db");

    let (list, directory) = (place.find("depot/tombstones", ".erasures.json"), taken.path("room/depot/tombstones"));
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::copy(&list, directory.join(list.file_name().unwrap())).unwrap();
    let ran = run(&taken, "rescue --depot room/depot --key leaver.key --format jsonl").ended_with(12);
    assert!(ran.err.contains("can't decrypt the erasure"), "{}", ran.err);
    run(&place, "erasure rm hr person:300 --yes").done();
}

#[test]
fn slow_adding_and_listing_read_few_snapshots_of_a_long_history() {
    let place = room();
    let searched = |line: &str| run(&place, &format!("-v {line}")).done().err.matches("for erased records").count();
    let pass =
        |days| (0..days).for_each(|_| change(&place, "UPDATE person SET desk = hex(randomblob(8)) WHERE id = 1"));
    delete(&place);
    change(&place, "INSERT INTO person (id, name) VALUES (300, 'Successor')");
    pass(30);
    assert!((1..=10).contains(&searched(ADD)));
    assert!(shows(&place, "find hr@latest~32 person:300"), "the key was someone else's");
    assert!(!run(&place, "find hr@latest~30 person:300").done().out.contains("Successor"));
    assert_eq!(searched("erasure ls"), 0);
    delete(&place);
    pass(3);
    assert_eq!([searched("erasure ls"), searched("erasure ls")], [4, 0]);
    pass(1);
    assert_eq!((searched("erasure ls"), &listed(&place)["state"]), (1, &"expires".into()));
    change(&place, "INSERT INTO person (id, name) VALUES (300, 'Successor')");
    assert_eq!(listed(&place)["state"], "in_source");
}

#[test]
fn a_pseudonym_violates_no_unique_constraint() {
    let place = room();
    let script = "CREATE TABLE badge (id INTEGER PRIMARY KEY, number INTEGER NOT NULL UNIQUE, code TEXT UNIQUE);
        INSERT INTO badge SELECT id, id, printf('%03d', id) FROM person";
    change(&place, script);
    for id in [200, 201] {
        run(&place, &format!("erasure add hr badge:{id} --column number,code --reason asked")).done();
    }
    run(&place, "restore hr@latest --to sqlite:out.db").done();
    assert_eq!(
        query_sqlite(&place, "out.db", "SELECT count(*) FROM badge WHERE number = id AND CAST(code AS int) = id"),
        "298"
    );
}

#[test]
fn the_members_of_a_document_are_masked_with_its_addresses() {
    let place = Place::empty();
    let script = r#"CREATE TABLE account (id INTEGER PRIMARY KEY, json TEXT);
        INSERT INTO account VALUES (1, '{"name": "Zoe planted", "mail": "planted@example.org", "team": "kept"}')"#;
    place.change("hr.db", script);
    let rules =
        "name = 'hr'\nproduct = 'HR'\n[[records]]\nclasses = ['account']\nmask = [{ personal = ['json.name'] }]";
    std::fs::write(place.path("hr.toml"), rules).unwrap();
    for line in
        ["init", "source add hr sqlite:hr.db --profile hr.toml", "backup hr", "erasure add hr account:1 --reason x"]
    {
        run(&place, line).done();
    }
    let found = run(&place, "find hr@latest account:1").done().out;
    assert!(found.contains("kept") && !found.contains("planted"), "{found}");
}

#[test]
fn an_erasure_that_would_mask_nothing_is_refused() {
    let place = room();
    change(&place, "CREATE TABLE site (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO site VALUES (1, 'Berlin')");
    for (line, code, message) in [
        ("add hr person:999 --reason x", 1, "no stored snapshot"),
        ("add hr people:1 --reason x", 1, "people"),
        ("add hr site:1 --reason x", 2, "--column"),
        ("add hr site:1 --column id --reason x", 2, "apart from keys"),
        ("add hr site:1 --column city --reason x", 2, "no column city"),
        ("rm 12ab --yes", 1, "no erasure"),
    ] {
        let ran = run(&place, &format!("erasure {line}")).ended_with(code);
        assert!(ran.err.contains(message), "{line}: {}", ran.err);
    }
}

#[test]
fn secrets_are_hidden_unless_they_are_revealed() {
    let place = room();
    let has_token = |line: &str| run(&place, line).done().out.contains("planted-token");
    for line in ["find hr@latest person:300 --history", "ls hr@latest person", "diff hr@latest~1 hr@latest --records"] {
        assert_eq!(
            ["", " --json", " --show-secrets"].map(|it| has_token(&format!("{line}{it}"))),
            [false, false, true]
        );
    }
    assert!(run(&place, "audit export").done().out.contains("secret.reveal"));
    let restored = place.json(&["restore", "hr@latest~1", "--record", "person:300", "--to", "sqlite:hr.db", "--yes"]);
    let undo = format!("--undo {}", restored["restore"].as_str().unwrap());
    for what in [undo.as_str(), "hr@latest --record person:300 --on-conflict overwrite"] {
        let plan = run(&place, &format!("restore {what} --to sqlite:hr.db --plan")).done().out;
        assert!(plan.contains("token: (hidden) → (hidden)"), "{plan}");
    }
}

#[test]
fn slow_daemons_apply_an_approved_erasure_and_a_steward_reveals_no_secret() {
    let place = room();
    run(&place, "schedule pause hr").done();
    let _running = Running::up(&place);
    for (name, role) in [("bob", "security-officer"), ("sam", "restore-operator")] {
        run(&place, &format!("operator add {name} --role {role}")).done();
        std::fs::write(place.path("token"), place.run(&["operator", "token", name]).done().out).unwrap();
        run(&place, &format!("operator enrol {name} --token-file token")).done();
    }
    for line in ["find hr@latest person:300 --show-secrets", ADD] {
        assert!(!by(&place, "sam", line).ended_with(20).out.contains("planted"));
    }
    run(&place, "access set --approvals on").done();
    let cached = "find hr@latest person:300 --from-agent room/up/agent";
    let (_console, link) = Running::console(&place, &["--listen", "127.0.0.1:0"]);
    let own = Visitor::at(&link).get(&format!("/approvals/{}", requested(&place, ADD)));
    assert_eq!(own.has(&["(you)", "in the encrypted details"]).input("reason"), None);
    for (line, is_erased) in [(ADD, true), ("erasure rm hr person:300 --yes", false)] {
        let shown = by(&place, "bob", &format!("approve {} --yes", requested(&place, line))).done().out;
        assert!(shown.contains("person:300") && shown.contains("request-2041"), "{shown}");
        run(&place, line).done();
        run(&place, &format!("{RESCUE} --to sqlite:{is_erased}.db")).done();
        let rescued = query_sqlite(&place, &format!("{is_erased}.db"), "SELECT name FROM person WHERE id = 300");
        let seen = [shows(&place, "find hr@latest person:300"), shows(&place, cached), rescued.contains("planted")];
        assert_eq!(seen, [!is_erased; 3]);
    }
    wait_for(&place, "a signed audit event", || run(&place, "audit export").out.contains("erasure.withdraw"));
    let log = run(&place, "audit export").done().out;
    assert!(log.contains("erasure.add") && !log.contains("request-2041"), "{log}");
}

#[test]
fn slow_the_change_log_of_netbox_is_masked_with_its_subject_and_its_author() {
    let test = "masking::erasure::the_change_log_of_netbox_is_masked_with_its_subject_and_its_author";
    let (Some(corpus), Some(cluster)) = (netbox(test), clusters(test).pop()) else { return };
    let (source, place) = (corpus.load(&cluster), Place::empty());
    let script = "UPDATE users_user SET username = 'planted' WHERE id = 1;
        UPDATE tenancy_contact SET name = 'Zoe planted', phone = 'planted-555' WHERE id = 1;
        INSERT INTO core_objectchange (time, user_name, request_id, action, changed_object_id, object_repr, postchange_data, changed_object_type_id)
            SELECT now(), author, gen_random_uuid(), 'create', 1, name, jsonb_build_object('name', name), id
            FROM django_content_type JOIN (VALUES ('contact', 'kept-author', 'Zoe planted'), ('site', 'planted', 'kept-site'),
                ('contactassignment', 'x', 'Zoe planted (Primary) -> HQ')) entry (model, author, name) USING (model)";
    cluster.psql(&source, script);
    let place = crate::masking::backed_up(place, &cluster.url(&source), &[]);
    for record in ["tenancy_contact:1", "users_user:planted"] {
        run(&place, &format!("erasure add people {record} --reason asked")).done();
    }
    let dump = run(&place, "export people@latest --format jsonl").done().out;
    assert_eq!(dump.lines().find(|line| line.contains("planted")), None);
    assert!(dump.contains("kept-author") && dump.contains("kept-site"));
    assert!(!shows(&place, "timeline people --from 1h"));
}
