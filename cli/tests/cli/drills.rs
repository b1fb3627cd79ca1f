//! `drill`, with real servers as sandboxes.

mod access;

use serde_json::{Value, json};
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::mysql::{Installation, installations};
use strongroom_testkit::postgres::clusters;

use crate::harness::{Place, Ran, kill};
use crate::mysql::{Protected, assert_prints};
use crate::partial::postgres::Live;
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

fn playbook(place: &Place, text: &str) -> String {
    std::fs::write(place.path("weekly.toml"), text).unwrap();
    place.path("weekly.toml").display().to_string()
}

/// Runs a drill whose sandbox is in a directory that a server's own user can reach, and checks that nothing is left.
fn drill(place: &Place, arguments: &[&str]) -> Ran {
    let parent = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(parent.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let ran =
        place.run(&[&["drill", "run", "--json", "--sandbox-dir", parent.path().to_str().unwrap()], arguments].concat());
    assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0, "{ran:?}");
    ran
}

fn checks(ran: &Ran, result: &str) -> Vec<String> {
    let report = ran.documents().remove(0);
    let all = report["sources"].as_array().unwrap().iter().flat_map(|it| it["checks"].as_array().unwrap());
    all.filter(|it| it["result"] == result)
        .map(|it| it["name"].as_str().or(it["check"].as_str()).unwrap().to_owned())
        .collect()
}

fn backed_up() -> Place {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    place
}

fn results(place: &Place) -> Vec<Value> {
    place.json(&["drill", "ls", "--history"])["results"].as_array().unwrap().clone()
}

#[test]
fn slow_a_corrupt_pack_fails_the_drill_until_one_with_its_name_passes() {
    let (place, webhook) = (backed_up(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    let packs = crate::harness::files_below(&place.room().join("depot"));
    let pack = packs.iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let whole = std::fs::read(pack).unwrap();
    let replace = |bytes: &[u8]| std::fs::remove_file(pack).and_then(|()| std::fs::write(pack, bytes)).unwrap();
    let mut corrupt = whole.clone();
    corrupt[whole.len() / 3] ^= 1;
    replace(&corrupt);
    assert_eq!(checks(&drill(&place, &["cmdb"]).ended_with(26), "failed"), ["restore"]);
    assert_eq!(webhook.events("drill_failed").len(), 1);

    replace(&whole);
    drill(&place, &["cmdb", "--kind", "records"]).done();
    assert_prints(&place.run(&["status"]).ended_with(1), &["the drill full failed (restore)"]);
    drill(&place, &["cmdb"]).done();
    place.run(&["status"]).done();
    assert_eq!((webhook.events("recovered").len(), webhook.events("restore").len()), (1, 0));
    let history: Vec<Value> =
        results(&place).iter().map(|it| json!([it["drill"], it["passed"], it["operator"]])).collect();
    assert_eq!(
        history,
        [json!(["full", true, "local"]), json!(["records", true, "local"]), json!(["full", false, "local"])]
    );
}

#[test]
fn slow_a_restore_that_misses_its_rto_fails_the_drill() {
    let Some(installation) = installations("a_restore_that_misses_its_rto").into_iter().find(Installation::is_mariadb)
    else {
        return;
    };
    let server = installation.start(&[]);
    let script = "CREATE TABLE ci (id int PRIMARY KEY, name text); INSERT INTO ci VALUES (1, 'edge'), (2, 'core');
        CREATE USER app@localhost; GRANT SELECT ON cmdb.* TO app@localhost";
    let place = Protected::new(&server, script).place;
    // The server's programs are wrapped, so that the restore is slow on any machine.
    let programs = tempfile::tempdir_in("/tmp").unwrap();
    let open = |path: &std::path::Path| {
        std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    };
    open(programs.path());
    for (name, script) in
        [("mariadb-install-db", "sleep 1; exec /usr/bin/mariadb-install-db"), ("mariadbd", "exec /usr/sbin/mariadbd")]
    {
        std::fs::write(programs.path().join(name), format!("#!/bin/sh\n{script} \"$@\"\n")).unwrap();
        open(&programs.path().join(name));
    }
    let query = "[[query]]\nname = 'first'\nsql = 'SELECT name FROM ci ORDER BY id'\nequals = 'edge'";
    let ran = drill(
        &place,
        &[&playbook(
            &place,
            &format!("source = 'cmdb'\nrto = '1s'\nprograms = '{}'\n{query}", programs.path().display()),
        )],
    )
    .ended_with(26);
    assert_eq!(checks(&ran, "failed"), ["rto"]);
    assert_eq!(
        checks(&ran, "passed"),
        ["snapshot", "roots", "definitions", "privileges", "references", "rpo", "first", "cleanup"]
    );
}

#[test]
fn slow_netbox_is_drilled_in_a_throwaway_server_and_in_a_given_database() {
    const TEST: &str = "netbox_is_drilled_in_a_throwaway_server_and_in_a_given_database";
    let Some((corpus, cluster)) = netbox(TEST).zip(clusters(TEST).into_iter().next()) else { return };
    let live = Live::of(&cluster, corpus.load(&cluster));
    let text = r#"source = "live"
        [[query]]
        name = "devices"
        sql = "SELECT count(*) FROM dcim_device;"
        equals = "72"
        [[query]]
        name = "too few"
        sql = "SELECT count(*) FROM dcim_site"
        min = 1000
        [[command]]
        name = "login"
        run = ["sh", "-c", 'psql "$STRONGROOM_DRILL_URL" -c "SELECT FROM dcim_rack"']
        [[command]]
        name = "hangs"
        run = ["sleep", "600"]
        timeout = "1s"
    "#;
    let ran = drill(&live.place, &[&playbook(&live.place, text)]).ended_with(26);
    assert_eq!(checks(&ran, "failed"), ["too few", "hangs"]);
    assert!(checks(&ran, "passed").ends_with(&["devices", "login", "cleanup"].map(str::to_owned)), "{ran:?}");

    let ran = drill(&live.place, &["live", "--kind", "records", "--to", &cluster.url("drilled")]).done();
    assert_prints(&ran, &["100 random records"]);
    assert_eq!(live.query("SELECT count(*) FROM pg_database WHERE datname LIKE 'drilled%'").trim(), "0");
    assert_prints(
        &drill(&live.place, &["live", "--to", &cluster.url(&live.database)]).ended_with(2),
        &["is a registered source"],
    );
}

#[test]
fn a_mistake_in_the_request_is_refused_and_not_recorded() {
    let place = backed_up();
    let existing = place.url(&place.copy_of("cmdb.db", "other.db"));
    assert_prints(&drill(&place, &["cmdb", "--to", &existing]).ended_with(2), &["exists already"]);
    assert!(place.path("other.db").exists());
    assert_prints(&drill(&place, &["cmdb", "--records", "5"]).ended_with(2), &["has no meaning"]);
    assert_prints(&drill(&place, &["cmdb", "--kind", "region-loss"]).ended_with(2), &["strongroom up"]);
    assert_prints(&drill(&place, &[&playbook(&place, "source = 'cmdb'\nqueries = 1")]).ended_with(2), &["line 2"]);
    drill(&place, &["nothing"]).ended_with(1);
    drill(&place, &["cmdb", "--plan"]).done();
    assert_eq!(results(&place), [] as [Value; 0]);
}

#[test]
fn slow_a_recovery_set_is_restored_together() {
    let place = Place::with_sample();
    std::fs::create_dir(place.path("media")).unwrap();
    std::fs::write(place.path("media/logo.txt"), "logo").unwrap();
    place.run(&["source", "add", "media", &format!("file:{}", place.path("media").display())]).done();
    place.run(&["set", "add", "app", "cmdb", "media"]).done();
    place.run(&["backup", "--set", "app"]).done();
    let script =
        r#"grep logo "${STRONGROOM_DRILL_URL_MEDIA#file:}/logo.txt" && test -f "${STRONGROOM_DRILL_URL_CMDB#sqlite:}""#;
    drill(
        &place,
        &[&playbook(&place, &format!("set = 'app'\n[[command]]\nname = 'both'\nrun = ['sh', '-c', '{script}']"))],
    )
    .done();
    assert_eq!(results(&place).len(), 2);
}

#[test]
fn slow_a_killed_drill_leaves_no_restored_data() {
    let place = backed_up();
    std::fs::create_dir(place.path("sandboxes")).unwrap();
    let text = "source = 'cmdb'\ndirectory = 'sandboxes'\n[[command]]\nname = 'wait'\nrun = ['sh', '-c', 'touch reached; sleep 5']";
    let process = place.command(&["drill", "run", &playbook(&place, text)]).spawn().unwrap();
    wait_for(&place, "the command", || place.path("reached").exists());
    kill(process);
    wait_for(&place, "the clean-up", || std::fs::read_dir(place.path("sandboxes")).unwrap().count() == 0);
}

#[test]
fn slow_a_host_makes_up_for_a_missed_drill_and_a_region_without_a_copy_elsewhere_fails() {
    let place = backed_up();
    place.run(&["drill", "add", "cmdb", "--every", "4w"]).done();
    // As if it had been added long ago.
    let path = place.room().join("drills/cmdb.full.json");
    let mut scheduled: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    scheduled["added"] = serde_json::to_value(strongroom_core::time::WallTime(0)).unwrap();
    std::fs::write(&path, scheduled.to_string()).unwrap();
    let _running = Running::up(&place);
    wait_for(&place, "the scheduled drill", || !results(&place).is_empty());
    assert_eq!(results(&place)[0]["passed"], true);
    assert_prints(&drill(&place, &["cmdb", "--kind", "region-loss"]).ended_with(26), &["no depot outside local"]);
}

#[test]
fn slow_a_scheduled_drill_is_removed_by_its_playbook() {
    let place = backed_up();
    let file = playbook(&place, "source = 'cmdb'");
    for subject in ["cmdb", &file] {
        place.run(&["drill", "add", subject, "--every", "4w"]).done();
    }
    place.run(&["drill", "rm", &file]).done();
    let scheduled = place.json(&["drill", "ls"])["scheduled"].as_array().unwrap().clone();
    assert!(scheduled.len() == 1 && scheduled[0]["drill"] == "full", "{scheduled:?}");
    assert_prints(&place.run(&["drill", "rm", &file]).ended_with(1), &["has no scheduled drill"]);
}

/// The names and results of the cases in a `JUnit` file, as Python's XML parser reads them.
fn junit(place: &Place) -> String {
    let script = "import sys, xml.etree.ElementTree as T
root = T.parse(sys.argv[1]).getroot()
print(root.get('tests'), root.get('failures'), root.get('errors'))
for case in root.iter('testcase'): print(case.get('name'), case[0].tag, sep='|')";
    Ran::from(std::process::Command::new("python3").args(["-c", script]).arg(place.path("junit.xml")).output().unwrap())
        .done()
        .out
}

#[test]
fn slow_drills_and_verifications_write_junit_xml_however_they_end() {
    let (place, option) = (backed_up(), "--junit=junit.xml");
    let text = r#"source = "cmdb"
        [[command]]
        name = "<a & \"b\">"
        run = ["sh", "-c", "printf '\\001]]></x>'; exit 1"]"#;
    drill(&place, &[&playbook(&place, text), option]).ended_with(26);
    let cases = junit(&place);
    assert!(cases.lines().next().unwrap().ends_with(" 1 0"), "{cases}");
    assert!(cases.contains("roots|system-out") && cases.contains("command <a & \"b\">|failure"), "{cases}");
    drill(&place, &["nothing", option]).ended_with(1);
    assert_eq!(junit(&place), "1 0 1\nrun|error\n");

    place.run(&["verify", option]).done();
    assert!(junit(&place).contains(" 0 0\nverification|system-out\n"));
    std::fs::remove_file(place.find("depot/packs", ".pack")).unwrap();
    place.run(&["verify", option]).ended_with(26);
    assert!(junit(&place).contains("verification|failure"));
    assert_prints(&place.run(&["verify", "--junit", "missing/junit.xml"]).ended_with(1), &["--junit"]);
}
