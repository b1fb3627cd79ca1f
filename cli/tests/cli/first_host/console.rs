//! The console of a single host: the guided set-up, and the secrets that a session asks for.

use std::process::Command;

use strongroom_testkit::corpora::netbox;
use strongroom_testkit::not_run::cache;

use super::{ACCIDENT, BLANKED, PASSWORD, Postgres};
use crate::console::has_browser;
use crate::console::visitor::{Visitor, serve};
use crate::harness::{Place, holding};
use crate::support::webhook::Webhook;
use crate::up::{Running, free_address};

fn up(place: &Place) -> (Running, String) {
    serve(
        place,
        &["up", "--listen", &free_address(), "--depot-listen", &free_address(), "--console-listen", "127.0.0.1:0"],
    )
}

/// Runs the scenario `setUp` of `console/tests/browser.mjs`.
fn set_up_and_repair(server: &Postgres, database: &str, accident: &str) {
    let (place, webhook) = (Place::empty(), Webhook::start());
    let (running, link) = up(&place);
    let mut node = Command::new("node");
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../console/tests/browser.mjs")).args([&link, "setUp"]);
    node.arg(place.path("")).args([&server.url("backup").replace("netbox", database), &webhook.url()]);
    node.args([&server.cluster.url(database), accident]);
    assert!(node.env("NODE_PATH", cache().join("browser/node_modules")).status().unwrap().success());
    running.terminate();
    let read = |path| std::fs::read(place.path(path)).unwrap();
    assert!(read("downloaded.key") == read("room/keys/room.key"));
    assert_eq!(webhook.events("test").len(), 1);
    assert_eq!(holding(&place.room(), PASSWORD), [""; 0]);
}

#[test]
fn a_first_user_sets_up_and_repairs_in_the_browser() {
    const TEST: &str = "a_first_user_sets_up_and_repairs_in_the_browser";
    let Some(server) = Postgres::start(TEST).filter(|_| has_browser(TEST)) else { return };
    set_up_and_repair(&server, "netbox", ACCIDENT);
    assert_eq!(server.sql(BLANKED), "0");
}

#[test]
fn slow_a_first_user_protects_and_repairs_netbox_in_the_browser() {
    const TEST: &str = "a_first_user_protects_and_repairs_netbox_in_the_browser";
    let Some((corpus, server)) = netbox(TEST).zip(Postgres::start(TEST)).filter(|_| has_browser(TEST)) else { return };
    let database = corpus.load(&server.cluster);
    server.cluster.psql(
        &database,
        "SELECT format('ALTER TABLE %I OWNER TO netbox', tablename) FROM pg_tables WHERE schemaname = 'public' \\gexec",
    );
    set_up_and_repair(&server, &database, "UPDATE dcim_interface SET enabled = false");
    assert_eq!(server.cluster.query(&database, "SELECT bool_or(enabled) FROM dcim_interface"), "t");
}

#[test]
fn a_passphrase_and_a_typed_login_last_for_one_session() {
    let Some(server) = Postgres::start("a_passphrase_and_a_typed_login_last_for_one_session") else { return };
    let place = Place::empty();
    assert!(place.command(&["init"]).env("STRONGROOM_PASSPHRASE", "open sesame").output().unwrap().status.success());
    place.run(&["source", "add", "cmdb", &server.url(&format!("backup:{PASSWORD}"))]).done();
    place.run(&["backup", "cmdb"]).done();
    if has_browser("the_page_that_asks_for_the_passphrase_is_accessible") {
        crate::console::browse(&place, &["--listen", "127.0.0.1:0"], &["unlock"]);
    }
    let mut command = place.command(&["console", "--quiet", "--listen", "127.0.0.1:0"]);
    let mut process = command.spawn().unwrap();
    let mut links = std::io::BufRead::lines(std::io::BufReader::new(process.stdout.take().unwrap()));
    let _running = Running::of(process);
    let snapshot = place.snapshots().remove(0);
    for database in ["netbox_one", "netbox_two"] {
        let visitor = Visitor::at(&links.next().unwrap().unwrap());
        let locked =
            visitor.get(&format!("/sources/cmdb/manage/restore?snapshot={snapshot}&target=cmdb&database={database}"));
        let wrong = visitor.press(&locked, "Unlock", &["passphrase=guess"]);
        assert_eq!(wrong.status, 403);
        let login = visitor.press(&wrong, "Unlock", &["passphrase=open sesame"]);
        let wrong = visitor.press(&login, "Continue to the plan", &["user=backup", &format!("password={PASSWORD}")]);
        wrong.has(&["may only read"]);
        let plan = visitor.press(&wrong, "Continue to the plan", &["user=restore", &format!("password={PASSWORD}")]);
        visitor.press(&plan, &format!("Restore into cmdb/{database}"), &[]).has(&["600 records were restored"]);
        visitor.press(&visitor.get("/"), "Log out", &[]);
    }
}
