//! Restores into a target that has changed: upgraded, with reused names and keys, or another instance.

use super::fixture::{DELETE_DEVICE, assert_says, with_inventory};
use super::{SMALL, conflicts, document, restore, undo, with};

#[test]
fn records_are_adapted_to_an_upgraded_schema() {
    with_inventory("records_are_adapted_to_an_upgraded_schema", |it| {
        it.change(&format!(
            "{DELETE_DEVICE}
             ALTER TABLE device DROP _sort, ADD fan_count int NOT NULL DEFAULT 7, ALTER price TYPE numeric(12, 4), ALTER height TYPE text;
             ALTER TABLE device ALTER fan_count DROP DEFAULT; UPDATE device SET price = 9, height = NULL;
             ALTER TABLE memo DROP device_id, ADD subject_id int, ADD subject_kind_id int REFERENCES kind"
        ));
        it.restore("device:sw1", &["--record", "device:sw2", "--record", "memo:1", "--yes"]).done();
        assert_eq!(it.query("SELECT fan_count, price, height FROM device ORDER BY id"), "0|1.2500|2 7|2.0000|2");
        assert_eq!(it.query("SELECT subject_kind_id, subject_id FROM memo"), "3|1");
        assert_says(&it.run(&["latest", "--class", "device"]).done(), "nothing to change");

        it.change(&format!("{DELETE_DEVICE} ALTER TABLE device ALTER price TYPE numeric(6, 1)"));
        for options in [&["--plan"][..], &[]] {
            assert_says(&it.restore("device:sw1", options).ended_with(1), "price is now numeric(6,1)");
        }
        assert_eq!(it.query("SELECT name FROM device"), "sw2");
    });
}

#[test]
fn a_column_that_became_a_table_is_restored_as_a_record() {
    with_inventory("a_column_that_became_a_table", |it| {
        it.change(
            "DELETE FROM device; CREATE TABLE remark (id serial PRIMARY KEY, text text, port_id int NOT NULL REFERENCES port);
             ALTER TABLE port DROP note, ADD remark_id int REFERENCES remark",
        );
        let restored = it.restore("site:kiel", &[]).done();
        assert_eq!(
            it.query("SELECT text, port_id, port.id FROM remark LEFT JOIN port ON remark_id = remark.id"),
            "old|2|2"
        );
        it.undo(&restored).done();
        assert_eq!(it.query("SELECT count(*) FROM remark"), "0");
    });
}

#[test]
fn the_error_prints_the_options_that_the_schema_needs() {
    with_inventory("the_error_prints_the_options", |it| {
        it.change("DELETE FROM device; ALTER TABLE device DROP price, ADD is_spare boolean NOT NULL");
        let refused = it.restore("device:sw1", &[]).ended_with(1);
        assert_says(&refused, "--ignore-column public.device.price --value public.device.is_spare=VALUE");
        for wrong in [["--value", "device"], ["--value", "device.colour=red"], ["--ignore-column", "device.id"]] {
            it.restore("device:sw1", &wrong).ended_with(2);
        }
        let options = |value| ["--ignore-column", "device.price", "--value", value];
        it.restore("device:sw1", &[&options("device.is_spare=perhaps")[..], &["--plan"]].concat()).ended_with(1);
        it.restore("device:sw1", &options("device.is_spare=yes")).done();
        assert_eq!(it.query("SELECT name, is_spare FROM device"), "sw1|t");
    });
}

#[test]
fn the_plan_fails_where_the_restore_would_and_skip_leaves_no_orphans() {
    with_inventory("the_plan_fails_where_the_restore_would", |it| {
        it.change("DELETE FROM address; DELETE FROM device; DELETE FROM tag; INSERT INTO device (name, site_id) VALUES ('SW1', 2)");
        let before = it.dump();
        assert_eq!(it.conflicts("device:sw1"), ["rejected"]);
        assert_says(&it.restore("device:sw1", &[]).ended_with(1), "the target rejects public.device:1");
        it.restore("device:sw1", &["--on-conflict", "skip"]).done();
        it.restore("device:sw2", &["--plan"]).done();
        assert_eq!(it.dump(), before);
        it.restore("device:sw1", &["--record", "device:sw2", "--on-conflict", "skip"]).done();
        assert_eq!(
            it.query("SELECT device_id, (SELECT count(*) FROM address) FROM port JOIN tagged USING (device_id)"),
            "2|0"
        );
        it.restore("device:sw1", &["--value", "device.name=sw1-old"]).done();
        assert_eq!(it.query("SELECT name FROM device ORDER BY id"), "sw1-old sw2 SW1");
    });
}

#[test]
fn what_only_the_application_keeps_unique_is_a_conflict() {
    with_inventory("what_only_the_application_keeps_unique", |it| {
        it.change(&format!("{DELETE_DEVICE} INSERT INTO address (address) VALUES ('192.0.2.1/31')"));
        assert_eq!(it.conflicts("device:sw1"), ["unique_taken"]);
        it.change("DELETE FROM address; UPDATE device SET position = 11");
        assert_says(&it.restore("device:sw1", &["--on-conflict", "overwrite"]).ended_with(1), "public.device:2");
        it.change("UPDATE device SET position = 12");
        it.restore("device:sw1", &[]).done();
    });
}

#[test]
fn a_reused_key_is_a_conflict_and_new_keys_resolve_it() {
    with_inventory("a_reused_key_is_a_conflict", |it| {
        it.change("UPDATE device SET name = 'renamed', site_id = 2, price = 5, position = 1 WHERE id = 1");
        assert_eq!(it.conflicts("device:1"), ["changed"]);
        it.change(&format!("{DELETE_DEVICE} INSERT INTO device (id, name, site_id) VALUES (1, 'printer', 1)"));
        let before = it.dump();
        for record in ["device:sw1", "port:1"] {
            assert_says(&it.restore(record, &["--on-conflict", "overwrite"]).ended_with(1), "--new-keys");
            it.restore(record, &["--on-conflict", "skip"]).done();
            assert_eq!(it.dump(), before);
        }
        let restored = it.restore("device:sw1", &["--new-keys"]).done();
        let joined =
            "SELECT d.id, d.name FROM address JOIN port p ON p.id = object_id JOIN device d ON d.id = device_id";
        assert_eq!(it.query(joined), "3|sw1");
        assert_says(&it.restore("device:sw1", &["--new-keys"]).done(), "nothing to change");
        it.undo(&restored).done();
        assert_eq!(it.dump(), before);
    });
}

#[test]
fn later_snapshots_tell_a_reused_key_from_a_rename() {
    let place = with(
        "CREATE TABLE host (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO host VALUES (0, 'b'), (1, 'a'), (2, 'b')",
    );
    for change in [
        "DELETE FROM host WHERE id = 2",
        "UPDATE host SET name = 'x' WHERE id = 1; INSERT INTO host (name) VALUES ('y')",
    ] {
        place.change("live.db", change);
        place.run(&["backup", "live"]).done();
    }
    let restore =
        |more: &[&str]| place.run(&[&["restore", "live@latest~2", "--to", "live", "--record"], more].concat());
    assert_eq!(conflicts(&restore(&["host:1", "--plan", "--json"]).restore_plan()), [""; 0]);
    assert_eq!(conflicts(&restore(&["host:2", "--plan", "--json"]).restore_plan()), ["key_reused"]);
    assert_says(&restore(&["host:2", "--new-keys"]).done(), "host:3");
}

#[test]
fn new_keys_copy_an_object_into_another_instance() {
    with_inventory("new_keys_copy_an_object", |it| {
        it.use_other_instance(
            "INSERT INTO kind (model) VALUES ('site'), ('device'), ('port'); INSERT INTO tag (name) VALUES ('edge');
             INSERT INTO site (name) VALUES ('ulm'), ('kiel'); INSERT INTO device (name, site_id) VALUES ('other', 1);
             INSERT INTO port (name, device_id) VALUES ('eth0', 1)",
        );
        let missing = it.run(&["latest", "--record", "device:sw1", "--with-owned", "--new-keys"]).ended_with(1);
        assert_says(&missing, "public.tag:1");
        it.restore("device:sw1", &["--new-keys"]).done();
        let copy = it.query(
            "SELECT d.name, site_id, _site_id, custom, kind_id, tag.name FROM address JOIN port p ON p.id = object_id
             JOIN device d ON d.id = p.device_id JOIN tagged t ON t.device_id = d.id JOIN tag ON tag.id = tag_id",
        );
        assert_eq!(copy, r#"sw1|2|2|{"fans": 1, "spare_at": 2}|3|core"#);
        it.change("INSERT INTO device (name, site_id) VALUES ('next', 1)");
        assert_eq!(it.query("SELECT name FROM device ORDER BY id"), "other sw1 next");
    });
}

#[test]
fn new_keys_keep_a_renamed_parent_and_tell_namesakes_apart() {
    let place = with(
        "CREATE TABLE room (id INTEGER PRIMARY KEY, name TEXT, parent_id INTEGER REFERENCES room);
         INSERT INTO room VALUES (1, 'hq', NULL), (2, 'a', 1), (3, 'lab', 2), (4, 'b', 1), (5, 'lab', 4), (6, 'shelf', 5)",
    );
    place.change("live.db", "DELETE FROM room WHERE id > 3; UPDATE room SET name = 'head' WHERE id = 1");
    let restored = restore(&place, &["--record", "room:b", "--with-owned", "--with-references", "--new-keys"]).done();
    for line in ["room:7 (b)", "room:8 (lab)", "room:9 (shelf)", "Records: 3 to create."] {
        assert_says(&restored, line);
    }
}

#[test]
fn neither_a_value_nor_an_undo_breaks_a_foreign_key_in_sqlite() {
    let place = with(SMALL);
    place.change("live.db", "DELETE FROM device WHERE site = 2; DELETE FROM site WHERE id = 2");
    assert_says(&restore(&place, &["--record", "site:2", "--value", "site.up=99"]).ended_with(1), "site:99");
    let summary = document(&restore(&place, &["--record", "site:2", "--json"]).done());
    place.change("live.db", "INSERT INTO device (id, name, site) VALUES (20, 'new', 2)");
    assert_says(&undo(&place, &summary, &["--yes"]).ended_with(1), "device:20 refers to it");
}
