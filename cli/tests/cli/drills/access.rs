//! Access after a restore: the coverage that `source inspect` reports, and the login checks of drills.

use strongroom_testkit::certificates::{Authority, self_signed};
use strongroom_testkit::simplesamlphp::IdentityProvider;
use strongroom_testkit::slapd::{BASE, Slapd};

use super::{checks, drill, playbook, results};
use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::up::Running;

const IDP: &str = "urn:example:idp";
const SP: &str = "https://cmdb.example.org/";

fn write(place: &Place, name: &str, text: &str) {
    std::fs::write(place.path(name), text).unwrap();
}

/// A room with the sample and the directory `etc`, which has `app.py`. Nothing is backed up.
fn with_settings(text: &str) -> Place {
    let place = Place::with_sample();
    std::fs::create_dir(place.path("etc")).unwrap();
    write(&place, "etc/app.py", text);
    place.run(&["source", "add", "etc", &format!("file:{}", place.path("etc").display())]).done();
    place
}

#[test]
fn slow_inspect_warns_until_the_set_has_a_backup_of_the_settings_and_their_key() {
    let place = with_settings(&format!("{}SAML_KEY = '/etc/app/sp.key'", "# A large file.\n".repeat(10_000)));
    let rule = "[[access]]\nname = 'SAML'\nfiles = ['app.py']\nsettings = ['SAML_*']\npaths = ['SAML_KEY']";
    write(&place, "app.toml", &format!("name = 'app'\nproduct = 'App'\n{rule}"));
    place.run(&["source", "set", "cmdb", "--profile", "app.toml"]).done();
    let reports = |texts: &[&str]| assert_prints(&place.run(&["source", "inspect", "cmdb"]).done(), texts);
    reports(&["warning: SAML: no source in the recovery set covers app.py", "strongroom set add cmdb cmdb NEW"]);
    place.run(&["set", "add", "app", "cmdb", "etc"]).done();
    reports(&["warning: SAML: coverage by the recovery set is unknown", "etc was not searched"]);
    place.run(&["backup", "etc"]).done();
    reports(&["warning: SAML: no source in the recovery set covers sp.key (SAML_KEY)"]);
    write(&place, "etc/sp.key", "key");
    place.run(&["backup", "etc"]).done();
    reports(&["note: SAML: backed up in app.py of etc"]);
    assert_eq!(place.json(&["source", "inspect", "cmdb"])["access"][0]["name"], "SAML");
    let _running = Running::up(&place);
    reports(&["note: SAML: backed up in app.py of etc"]);
}

#[test]
fn slow_restored_saml_settings_are_compared_with_simplesamlphp() {
    let Some(provider) = IdentityProvider::start("restored_saml_settings_are_compared_with_simplesamlphp") else {
        return;
    };
    let (first, second) = (self_signed("first"), self_signed("second"));
    let settings =
        |pem: &str| format!("SP = \"{SP}\"\nIDP = {{\"entity_id\": \"{IDP}\", \"x509cert\": \"\"\"{pem}\"\"\"}}");
    let place = with_settings(&settings(&first.certificate));
    place.source("sso", &format!("CREATE TABLE setting AS SELECT '{}' AS value", settings(&first.certificate)));
    place.run(&["set", "add", "app", "sso", "etc"]).done();
    place.run(&["backup", "--set", "app"]).done();
    let common = format!("[[saml]]\nmetadata = '{}'\nsp_entity_id = '{SP}'", provider.metadata_url());
    let file = playbook(
        &place,
        &format!(
            "set = 'app'\n{common}\nname = 'table'\nsource = 'sso'\nsql = 'SELECT value FROM setting'
            {common}\nname = 'file'\nsource = 'etc'\nfiles = ['app.py']"
        ),
    );
    let fails = |text: &str| {
        let ran = drill(&place, &[&file]).ended_with(26);
        assert_eq!(checks(&ran, "failed"), ["table", "file"]);
        assert_prints(&ran, &[text]);
    };
    provider.configure(IDP, &first, None);
    let passed = checks(&drill(&place, &[&file]).done(), "passed");
    assert!(passed.contains(&"table".to_owned()) && passed.contains(&"file".to_owned()), "{passed:?}");
    provider.configure(IDP, &first, Some(&second));
    assert_eq!(checks(&drill(&place, &[&file]).done(), "warning"), ["table", "file"]);
    provider.configure("urn:example:id", &first, None);
    fails("lack the entity id urn:example:id");

    // The live file follows the rollover, but the backup does not have it.
    provider.configure(IDP, &second, None);
    write(&place, "etc/app.py", &settings(&second.certificate));
    fails("the provider signs with CN=second");
    assert_prints(&place.run(&["status"]).ended_with(1), &["the drill weekly failed (saml)"]);

    let expired = Authority::new("ca").sign("old", &[], |it| it.not_after = it.not_before);
    provider.configure(IDP, &expired, None);
    write(&place, "etc/app.py", &settings(&expired.certificate));
    place.run(&["backup", "--set", "app"]).done();
    fails("expired on 1975-01-01");
    drop(provider);
    fails("can't use the metadata");
}

#[test]
fn slow_an_account_binds_at_the_restored_directory_and_with_the_restored_password() {
    const TEST: &str = "an_account_binds_at_the_restored_directory_and_with_the_restored_password";
    let Some((live, target)) = Slapd::start(TEST).zip(Slapd::start(TEST)) else { return };
    let dn = format!("cn=app,{BASE}");
    live.modify(&format!(
        "dn: {BASE}\nobjectClass: domain\ndc: example\n\ndn: {dn}\nobjectClass: person\ncn: app\nsn: app\nuserPassword: pw-one\n"
    ));
    let place = with_settings(&format!("BIND_DN = 'CN=app, {BASE}'\nBIND_PASSWORD = 'pw-one'"));
    write(&place, "admin", "secret");
    write(&place, "password", "pw-one\r\n");
    write(&place, "ca.pem", &live.authority.certificate);
    let url = format!("{}&with_hashes=true", live.url());
    place.run(&["source", "add", "people", &url, "--password-file", "admin"]).done();
    place.run(&["set", "add", "app", "people", "etc"]).done();
    place.run(&["backup", "--set", "app"]).done();
    let common = format!("[[ldap_bind]]\ndn = '{dn}'\npassword_file = 'password'");
    let text = format!(
        "set = 'app'\n[[target]]\nsource = 'people'\nurl = '{}'\npassword_file = 'admin'\nreplace = true
        {common}\nname = 'restored'\nsource = 'people'
        {common}\nname = 'live'\nsource = 'etc'\nfiles = ['app.py']\nurl = 'ldaps://localhost:{}?ca_file=ca.pem'",
        target.url(),
        live.tls_port
    );
    let file = playbook(&place, &text);
    let at_target = format!("can bind at ldap://127.0.0.1:{}", target.port);
    assert_prints(&drill(&place, &[&file]).done(), &[&at_target, "the restored settings have this DN and password"]);

    live.modify(&format!("dn: {dn}\nchangetype: modify\nreplace: userPassword\nuserPassword: pw-two\n"));
    assert_eq!(checks(&drill(&place, &[&file]).ended_with(26), "failed"), ["live"]);
    write(&place, "password", "pw-two");
    let ran = drill(&place, &[&file]).ended_with(26);
    assert_eq!(checks(&ran, "failed"), ["restored", "live"]);
    assert_prints(&ran, &["invalidCredentials", "lack the current password"]);
    assert!(!format!("{ran:?}").contains("pw-"), "{ran:?}");
}

#[test]
fn slow_a_wrong_login_check_is_refused_by_the_plan_and_a_link_to_a_live_file_fails() {
    let place = with_settings("");
    write(&place, "empty", "");
    std::os::unix::fs::symlink(place.path("empty"), place.path("etc/link")).unwrap();
    place.run(&["backup", "etc"]).done();
    let with = |table: &str| playbook(&place, &format!("source = 'etc'\n{table}\nname = 'login'"));
    for (table, cause) in [
        ("[[saml]]\nmetadata = 'empty'", "either `files` or `sql`"),
        ("[[saml]]\nmetadata = 'empty'\nsql = 'SELECT 1'", "is a files source"),
        ("[[saml]]\nmetadata = 'empty'\nfiles = ['../empty']", "not a path within the source"),
        ("[[saml]]\nmetadata = 'absent.xml'\nfiles = ['app.py']", "absent.xml"),
        ("[[ldap_bind]]\ndn = 'cn=a'\npassword_file = 'empty'", "has no `url`"),
        ("[[ldap_bind]]\ndn = 'cn=a'\npassword_file = 'empty'\nurl = 'ldap://127.0.0.1:1'", "empty password"),
    ] {
        assert_prints(&drill(&place, &[&with(table), "--plan"]).ended_with(2), &[cause]);
        drill(&place, &[&with(table)]).ended_with(2);
    }
    assert_eq!(results(&place).len(), 0);
    let ran = drill(&place, &[&with("[[saml]]\nmetadata = 'empty'\nfiles = ['link']")]).ended_with(26);
    assert_prints(&ran, &["outside the restored copy"]);
}
