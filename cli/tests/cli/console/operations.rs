//! Daily operations in the console, checked with the commands.

use super::logins::room;
use super::visitor::{Page, Visitor, serve};
use crate::harness::Place;
use crate::mysql::assert_prints;

const SOURCE: &str = "/sources/cmdb";
const TARGETS: &str = "listen = '127.0.0.1:0'
restore_targets.spare = { url = 'sqlite:spare.db', sources = ['cmdb'] }
restore_targets.other = { url = 'sqlite:other.db', sources = ['hr'] }";

fn open(user: &Visitor, operation: &str) -> Page {
    user.get(&format!("{SOURCE}/manage/{operation}"))
}

fn plan_policy(user: &Visitor, setting: &str) -> Page {
    user.press(&open(user, "policy"), "Show the plan", &["plan=1", setting])
}

fn plan_restore(place: &Place, user: &Visitor, options: &str) -> Page {
    open(user, &format!("restore?snapshot={}&{options}", place.snapshots()[0]))
}

fn records(place: &Place, file: &str) -> i64 {
    rusqlite::Connection::open(place.path(file))
        .unwrap()
        .query_row("SELECT count(*) FROM ci", [], |row| row.get(0))
        .unwrap()
}

fn manage(command: &[&str]) {
    let place = room();
    std::fs::write(place.path("console.toml"), TARGETS).unwrap();
    let (_console, link) = serve(&place, &[command, &["console.toml"]].concat());
    let (user, status) = (Visitor::at(&link), || place.run(&["status", "--json"]).documents()[0]["sources"][0].clone());
    user.press(&user.get(SOURCE), "Back up now", &[]).has(&["is protected"]);
    assert!(place.snapshots().len() > 1);
    user.get(SOURCE).has(&["Runs", "manual"]);
    user.press(&open(&user, "pause"), "Pause backups", &[]).has(&["are paused"]);
    assert_eq!(status()["paused"], true);

    plan_policy(&user, "rpo=soon").has(&["RPO: acceptable data loss &quot;soon&quot;", "value=\"soon\""]);
    plan_policy(&user, "copies=2").has(&["be met yet", "Apply this plan"]);
    plan_policy(&user, "jurisdictions=DE, FR").has(&["cross a border"]);
    let (plan, outdated) = (plan_policy(&user, "rpo=4h"), plan_policy(&user, "rpo=6h"));
    place.run(&["source", "set", "cmdb", "--owner", "ann"]).done();
    user.press(&plan, "Apply this plan", &[]).has(&["The policy was changed"]);
    user.press(&outdated, "Apply this plan", &[]).has(&["edited since you saw the plan"]);
    assert_eq!((status()["rpo_ms"].as_u64(), status()["owner"].as_str()), (Some(14_400_000), Some("ann")));

    user.press(&open(&user, "holds"), "Set hold", &["reason=a", "from=2026-02-01", "until=2026-01-01"])
        .has(&["swap the two dates"]);
    user.press(&open(&user, "holds"), "Set hold", &["reason=case <7>"]).has(&["is set"]);
    let release = format!("release={}", place.json(&["hold", "ls"])[0]["hold"].as_str().unwrap());
    user.press(open(&user, "holds").has(&["case &lt;7&gt;"]), "Release hold", &[&release, "reason=closed"])
        .has(&["is released"]);
    assert_prints(&place.run(&["hold", "ls"]).done(), &["no holds"]);

    user.press(&open(&user, "drill"), "Start the drill", &["kind=full"]).has(&["The drill passed"]);
    assert_eq!(status()["drills"][0]["passed"], true);

    for target in ["target=other", "target=sqlite:typed.db"] {
        plan_restore(&place, &user, target).has(&["has no such target"]);
    }
    user.press(&plan_restore(&place, &user, "target=spare"), "Restore into spare", &[])
        .has(&["2 records were restored"]);
    plan_restore(&place, &user, "target=spare").has(&["Choose an empty target"]);
    place.change("cmdb.db", "DELETE FROM ci");
    let plan = plan_restore(&place, &user, "target=cmdb&replace=on");
    user.press(&plan, "Restore into cmdb", &["confirm=yes"]).has(&["was not confirmed"]);
    user.press(&plan, "Restore into cmdb", &["confirm=cmdb"]).has(&["2 records were restored"]);
    assert_eq!(["spare.db", "cmdb.db"].map(|file| records(&place, file)), [2, 2]);

    user.get("/failover").has(&["Without central", "blocked"]);
    user.press(&user.get(SOURCE), "Resume", &[]).has(&["are resumed"]);
    assert_eq!(status()["paused"], false);
}

#[test]
fn slow_a_source_is_managed_in_a_stopped_room() {
    manage(&["console", "--settings"]);
}

#[test]
fn up_does_not_start_with_unusable_console_options() {
    let place = room();
    assert_prints(&place.run(&["up", "--console-listen", "0.0.0.0:0"]).ended_with(2), &["needs TLS and a login"]);
    assert_prints(&place.run(&["up", "--console-settings", "missing.toml"]).ended_with(2), &["missing.toml"]);
}

mod slow {
    use strongroom_core::time::WallTime;
    use strongroom_testkit::postgres::clusters;

    use super::super::logins::Team;
    use super::*;
    use crate::hosts::{join, on, start};
    use crate::up::{Running, free_address, wait_for};

    #[test]
    fn a_source_is_managed_in_the_console_of_up() {
        manage(&["up", "--listen", &free_address(), "--depot-listen", &free_address(), "--console-settings"]);
    }

    #[test]
    fn a_whole_postgres_snapshot_is_restored_beside_and_over_its_source() {
        let script = "CREATE TABLE site (id serial PRIMARY KEY, name text UNIQUE);
            CREATE TABLE ci (id serial PRIMARY KEY, site_id int REFERENCES site);
            INSERT INTO site (name) VALUES ('Berlin'); INSERT INTO ci (site_id) VALUES (1), (1)";
        for cluster in clusters("a_whole_postgres_snapshot_is_restored_beside_and_over_its_source") {
            let (place, live, spare) = (Place::empty(), cluster.database("live", script), cluster.name("spare"));
            place.run(&["init"]).done();
            place.run(&["source", "add", "cmdb", &cluster.url(&live)]).done();
            place.run(&["backup", "cmdb"]).done();
            std::fs::write(place.path("console.toml"), TARGETS.replace("sqlite:spare.db", &cluster.url(&spare)))
                .unwrap();
            let (listen, depot) = (free_address(), free_address());
            let (_up, link) = serve(
                &place,
                &["up", "--listen", &listen, "--depot-listen", &depot, "--console-settings", "console.toml"],
            );
            let user = Visitor::at(&link);
            for (name, options) in [("spare", "target=spare"), ("cmdb", "target=cmdb&replace=on")] {
                user.press(&plan_restore(&place, &user, options), &format!("Restore into {name}"), &["confirm=cmdb"])
                    .has(&[">done<", "3 records were restored"]);
                cluster.assert_same_dump(&live, &spare);
                assert_eq!(cluster.query(&live, "SELECT count(*) FROM ci").trim(), "2");
                cluster.psql(&live, "DROP TABLE ci");
            }
        }
    }

    #[test]
    fn operations_need_the_roles_and_approvals_of_their_commands() {
        let team = Team::start();
        let [bob, rita, sam] = [("bob", "backup-operator"), ("rita", "restore-operator"), ("sam", "security-officer")]
            .map(|(name, role)| team.person(name, role));
        for (user, operation) in [(&bob, "restore"), (&bob, "drill"), (&rita, "policy"), (&sam, "pause")] {
            assert_eq!(open(user, operation).status, 403, "{operation}");
        }
        bob.press(&bob.get(SOURCE), "Back up now", &[]).has(&["is protected"]);
        rita.press(&rita.get(SOURCE), "Back up now", &[]).has(&["A run is queued"]);
        rita.press(&open(&rita, "drill"), "Start the drill", &["kind=records"]).has(&["The drill passed"]);
        sam.press(&open(&sam, "holds"), "Set hold", &["reason=audit"]).has(&["is set"]);
        let place = &team.place;
        place.run(&["access", "set", "--approvals", "on"]).done();
        let approved = |user: &Visitor, form: &Page, button: &str| {
            let waiting = user.press(form, button, &["reason=ticket 7", "confirm=cmdb"]);
            let id = place.json(&["approve"])[0]["request"].as_str().unwrap().to_owned();
            sam.get("/").has(&["Waiting for approval", &id]);
            let still_waiting = user.press(&waiting, "Continue", &[]);
            sam.press(sam.get(&format!("/approvals/{id}")).has(&["ticket 7"]), "Approve", &["decision=approve"]);
            user.press(&still_waiting, "Continue", &[])
        };
        approved(&bob, &open(&bob, "pause"), "Pause backups").has(&["are paused"]);
        approved(&bob, &plan_policy(&bob, "keep=last=9"), "Apply this plan").has(&["The policy was changed"]);
        place.change("cmdb.db", "DELETE FROM ci");
        approved(&rita, &plan_restore(place, &rita, "target=cmdb&replace=on"), "Restore into cmdb")
            .has(&["were restored"]);
        assert_eq!(records(place, "cmdb.db"), 2);
    }

    #[test]
    fn a_lost_region_comes_first_and_its_source_keeps_its_times() {
        let place = room();
        place.run(&["site", "add", "paris", "--region", "west", "--jurisdiction", "FR"]).done();
        let _berlin = Running::up(&place);
        join(&place, "paris", "depot,agent");
        assert_prints(
            &on(&place, "paris", &["up", "--console-listen", "127.0.0.1:0"]).ended_with(2),
            &["Set `identity`"],
        );
        let paris = start(&place, "paris");
        let add = [
            "source",
            "add",
            "erp",
            &place.url("cmdb.db"),
            "--jurisdictions",
            "FR",
            "--identity",
            "room/up/coordinator/operator",
        ];
        on(&place, "paris", &add).done();
        wait_for(&place, "a backup", || place.run(&["backup", "erp"]).code == Some(0));
        std::fs::rename(place.path("cmdb.db"), place.path("moved.db")).unwrap();
        place.run(&["backup", "erp"]).ended_with(1);
        std::fs::rename(place.path("moved.db"), place.path("cmdb.db")).unwrap();
        wait_for(&place, "another backup", || place.run(&["backup", "erp"]).code == Some(0));
        drop(paris);
        // `backup` returns only when its run is recorded, so the earlier failure is no longer the last outcome.
        assert_eq!(place.json(&["runs", "erp"])["runs"][0]["state"], "succeeded");
        let (_console, link) = Running::console(&place, &["--listen", "127.0.0.1:0"]);
        let user = Visitor::at(&link);
        wait_for(&place, "one problem with its effects", || {
            let html = user.get("/").html;
            ["1 problem needs", "region west", "within reach"].iter().all(|it| html.contains(it))
        });
        let overview = user.get("/");
        overview.has(&["Most urgent", "region west", "As a result", "depot paris", "View the failover plan"]);
        assert_eq!(overview.html.matches(" ago</td>").count(), 2);
        let listed = place.json(&["runs", "erp"]);
        let runs = listed["runs"].as_array().unwrap();
        let ends: Vec<_> =
            runs.iter().rev().map(|it| it["ended"].as_str().and_then(WallTime::parse).unwrap()).collect();
        assert!(ends.is_sorted() && runs.iter().any(|it| it["state"] == "failed"), "{listed}");
    }
}
