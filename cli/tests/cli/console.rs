//! The web console in Chromium. The steps of each test are in `console/tests/browser.mjs`.

mod incident;
mod logins;
mod operations;
mod selections;
pub(crate) mod visitor;

use std::process::Command;

use strongroom_testkit::certificates::Authority;
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::not_run::{cache, not_run};
use strongroom_testkit::postgres::clusters;
use strongroom_testkit::slapd::{ADMIN, BASE, Slapd};

use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::partial::postgres::Live;
use crate::up::{Running, free_address};

pub(crate) fn has_browser(test: &str) -> bool {
    let is_there =
        cache().join("browser/installed.txt").exists() && Command::new("chromium").arg("--version").output().is_ok();
    if !is_there {
        not_run(test, "Chromium, and the npm packages that scripts/check.sh installs");
    }
    is_there
}

/// Starts the console, and runs a scenario against the address that it prints.
pub(crate) fn browse(place: &Place, options: &[&str], scenario: &[&str]) {
    let (_running, url) = Running::console(place, options);
    let mut node = Command::new("node");
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../console/tests/browser.mjs")).arg(url).args(scenario);
    assert!(node.env("NODE_PATH", cache().join("browser/node_modules")).status().unwrap().success());
}

/// A source whose second snapshot lacks three records.
fn with_deletions() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    let script = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT);
        INSERT INTO ci VALUES (1, 'kept'), (2, '<script>document.title=1</script>'), (3, '=cmd()'), (4, 'edge-1')";
    place.change("cmdb.db", script);
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db"), "--owner", "vera@example.org"]).done();
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "DELETE FROM ci WHERE id > 1");
    place.run(&["backup", "cmdb"]).done();
    place
}

/// Writes the settings of a console with TLS, and returns their path.
pub(crate) fn settings(place: &Place, listen: &str, rest: &str) -> String {
    let (certificate, key) =
        Authority::new("console").sign("console", &["localhost"], |_| {}).write(&place.path(""), "console");
    let tls = format!("tls_certificate = '{}'\ntls_key = '{}'", certificate.display(), key.display());
    std::fs::write(place.path("secret"), "secret\n").unwrap();
    std::fs::write(place.path("console.toml"), format!("listen = '{listen}'\ndirectory = 'people'\n{tls}\n{rest}"))
        .unwrap();
    place.path("console.toml").display().to_string()
}

#[test]
fn slow_a_deleted_netbox_device_is_found_by_name_restored_and_undone() {
    const TEST: &str = "a_deleted_netbox_device_is_found_by_name_restored_and_undone";
    let Some((corpus, cluster)) = netbox(TEST).zip(clusters(TEST).into_iter().next()).filter(|_| has_browser(TEST))
    else {
        return;
    };
    let live = Live::of(&cluster, corpus.load(&cluster));
    live.change(
        "SET session_replication_role = replica;
         DELETE FROM dcim_cabletermination WHERE _device_id = (SELECT id FROM dcim_device WHERE name = 'dmi01-akron-pdu01');
         DELETE FROM dcim_powerport WHERE device_id = (SELECT id FROM dcim_device WHERE name = 'dmi01-akron-pdu01');
         DELETE FROM dcim_poweroutlet WHERE device_id = (SELECT id FROM dcim_device WHERE name = 'dmi01-akron-pdu01');
         DELETE FROM dcim_device WHERE name = 'dmi01-akron-pdu01'",
    );
    live.place.run(&["backup", "live"]).done();
    browse(&live.place, &["--listen", "127.0.0.1:0"], &["netbox", &cluster.url(&live.database)]);
    assert_eq!(live.drift(), [] as [String; 0]);
}

#[test]
fn record_contents_stay_text_and_forged_requests_change_nothing() {
    if !has_browser("record_contents_stay_text_and_forged_requests_change_nothing") {
        return;
    }
    let place = with_deletions();
    assert_prints(&place.run(&["console", "--listen", "0.0.0.0:0"]).ended_with(2), &["needs TLS and a login"]);
    std::fs::write(place.path("cluster.toml"), place.run(&["simulate", "export"]).done().out).unwrap();
    std::fs::write(place.path("settings.conf"), "simulations = '.'").unwrap();
    browse(
        &place,
        &["--listen", "127.0.0.1:0", "--settings", place.path("settings.conf").to_str().unwrap()],
        &["text"],
    );
}

#[test]
fn slow_without_a_key_everything_but_record_contents_is_shown() {
    if !has_browser("without_a_key_everything_but_record_contents_is_shown") {
        return;
    }
    let place = with_deletions();
    std::fs::remove_file(place.room().join("keys/room.key")).unwrap();
    browse(&place, &["--listen", "127.0.0.1:0"], &["keyless"]);
}

#[test]
fn slow_people_from_ldap_have_their_own_roles_approvals_and_audit_entries() {
    const TEST: &str = "people_from_ldap_have_their_own_roles_approvals_and_audit_entries";
    let Some(directory) = Slapd::start(TEST).filter(|_| has_browser(TEST)) else { return };
    let mut ldif =
        vec![format!("dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: Example\ndc: example\n")];
    let mut roles = vec!["[roles]".to_owned()];
    for (user, role) in [
        ("rita", "restore-operator"),
        ("sam", "security-officer"),
        ("vera", "viewer"),
        ("paul", "viewer"),
        ("nora", ""),
    ] {
        let dn = format!("uid={user},{BASE}");
        ldif.push(format!("dn: {dn}\nobjectClass: inetOrgPerson\nuid: {user}\ncn: {user}\nsn: {user}\nmail: {user}@example.org\nuserPassword: {user}-password\n"));
        ldif.push(format!("dn: cn={user}-team,{BASE}\nobjectClass: groupOfNames\ncn: {user}-team\nmember: {dn}\n"));
        roles.extend((!role.is_empty()).then(|| format!("'cn={user}-team,{BASE}' = ['{role}']")));
    }
    directory.modify(&ldif.join("\n"));
    let ldap = format!(
        "[ldap]\nurl = 'ldaps://localhost:{}'\nca_file = '{}'\nuser_base = '{BASE}'\ngroup_base = '{BASE}'\nbind_dn = '{ADMIN}'\nbind_password_file = 'secret'",
        directory.tls_port,
        directory.authority.file().display()
    );
    let place = with_deletions();
    let _running = Running::up(&place);
    let settings = settings(&place, "127.0.0.1:0", &format!("{ldap}\n{}", roles.join("\n")));
    browse(
        &place,
        &["--settings", &settings],
        &["ldap", env!("CARGO_BIN_EXE_strongroom"), place.room().to_str().unwrap()],
    );
    let restores = place.run(&["report", "compliance", "--section", "restores"]).done();
    assert_prints(&restores, &["web-sam"]);
    assert_prints(&restores, &["web-rita", "signed off by web-vera"]);
}

#[test]
fn slow_a_person_logs_in_with_openid_connect() {
    if !has_browser("a_person_logs_in_with_openid_connect") {
        return;
    }
    let (place, issuer) = (with_deletions(), format!("http://{}", free_address()));
    let _running = Running::up(&place);
    let oidc = format!(
        "totp = false\n[oidc]\nissuer = '{issuer}'\nclient_id = 'console'\nclient_secret_file = 'secret'\n[roles]\naudit = ['auditor']"
    );
    browse(&place, &["--settings", &settings(&place, "127.0.0.1:0", &oidc)], &["oidc", &issuer]);
    assert_prints(&place.run(&["operator", "ls"]).done(), &["web-olga", "auditor"]);
}
