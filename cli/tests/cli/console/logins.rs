//! Logins with Entra ID, the end of a session, and the renewal of the TLS certificate.

use std::process::Command;

use serde_json::{Value, json};
use strongroom_testkit::certificates::Authority;
use strongroom_testkit::standin::StandIn;

use super::settings;
use super::visitor::{Page, Visitor, serve};
use crate::harness::Place;
use crate::up::{Running, free_address};

const GROUP: &str = "0760b6cf-0000-4000-8000-000000000001";

/// A room with the source `cmdb` and one snapshot.
pub(super) fn room() -> Place {
    let place = Place::empty();
    place.run(&["init", "--site", "berlin", "--region", "central", "--jurisdiction", "DE"]).done();
    place.source(
        "cmdb",
        "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'a'), (2, 'b')",
    );
    place.run(&["backup", "cmdb"]).done();
    place
}

/// `up` with a console, whose people log in with Entra ID. Each app role has the name of a role.
pub(super) struct Team {
    up: Running,
    entra: StandIn,
    url: String,
    pub(super) place: Place,
}

impl Team {
    pub(super) fn start() -> Self {
        let (place, entra) = (room(), StandIn::start("entra"));
        let roles =
            ["backup-operator", "restore-operator", "security-officer"].map(|it| format!("{it} = ['{it}']\n")).concat();
        let login = format!(
            "totp = false\n[roles]\n{GROUP} = ['viewer']\n{roles}[oidc]\nissuer = 'http://127.0.0.1:{}'\nclient_id = 'backup'\nclient_secret_file = 'secret'\n",
            entra.http.port
        );
        let file = settings(&place, "127.0.0.1:0", &login);
        let (up, url) = serve(
            &place,
            &["up", "--listen", &free_address(), "--depot-listen", &free_address(), "--console-settings", &file],
        );
        Self { up, entra, url, place }
    }

    /// Kills the host, and starts it again.
    pub(super) fn restart(self) -> Self {
        let Self { up, entra, place, .. } = self;
        drop(up);
        let (up, url) = serve(&place, &["up", "--console-settings", "console.toml"]);
        Self { up, entra, url, place }
    }

    fn log_in(&self, visitor: &Visitor, name: &str, mut claims: Value) -> Page {
        (claims["sub"], claims["preferred_username"]) = (name.into(), name.into());
        self.entra.http.send("POST", "/_standin", &json!({ "claims": claims }).to_string());
        visitor.get("/login/oidc")
    }

    pub(super) fn person(&self, name: &str, role: &str) -> Visitor {
        let visitor = Visitor::at(&self.url);
        self.log_in(&visitor, name, json!({ "roles": [role] })).has(&["Log out"]);
        visitor
    }
}

#[test]
fn slow_entra_id_works_with_its_defaults_and_its_refusals_are_explained() {
    let team = Team::start();
    let (visitor, place) = (Visitor::at(&team.url), &team.place);
    assert_eq!(visitor.get("/sources/cmdb?all=1").path, "/login");
    for (claims, why) in [
        (json!({}), "add the groups claim"),
        (json!({ "groups": ["other-id"] }), "the provider sent: other-id"),
        (json!({ "_claim_names": { "groups": "src1" } }), "more groups than fit into a token"),
    ] {
        team.log_in(&visitor, "vera@acme.example", claims).has(&[why]);
    }
    let page = team.log_in(&visitor, "vera@acme.example", json!({ "groups": [GROUP] }));
    assert_eq!((page.status, page.path.as_str()), (200, "/sources/cmdb?all=1"));
    assert!(!page.html.contains("Back up now"));
    for path in ["/sources/gone", "/sources/gone/diff", "/sources/gone/manage/holds"] {
        assert_eq!(visitor.get(path).status, 404, "{path}");
    }

    let rita = team.person("rita", "restore-operator");
    place.run(&["operator", "rm", "web-rita", "--yes"]).done();
    rita.get("/sources/cmdb/record?record=ci:1").has(&["the operator web-rita was removed"]);
    assert_eq!(rita.get("/").path, "/login");

    std::fs::write(place.path("secret"), "outdated").unwrap();
    team.log_in(&visitor, "vera@acme.example", json!({})).has(&["invalid_client: AADSTS7000215"]);
    let file = std::fs::read_to_string(place.path("console.toml")).unwrap() + "scopes = 'openid groups'";
    std::fs::write(place.path("other.toml"), file).unwrap();
    let (_other, url) = Running::console(place, &["--settings", "other.toml"]);
    Visitor::at(&url).get("/login/oidc").has(&["AADSTS650053: no scope &lt;groups&gt;"]);
}

#[test]
fn the_console_authenticates_at_the_provider_with_a_certificate() {
    let team = Team::start();
    let edited = std::fs::read_to_string(team.place.path("console.toml")).unwrap();
    let edited = edited.replace("client_secret_file = 'secret'", "client_certificate_file = 'client.pem'");
    std::fs::write(team.place.path("console.toml"), edited).unwrap();
    let [client, other] = ["client.pem", "other.pem"].map(|name| {
        let request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=console -keyout /dev/stdout";
        let made = Command::new("openssl").args(request.split(' ')).output().unwrap();
        std::fs::write(team.place.path(name), made.stdout).unwrap();
        team.place.path(name)
    });
    let team = team.restart();
    let log_in = |certificate: &std::path::Path| {
        team.entra.http.send("POST", "/_standin", &json!({ "certificate": certificate }).to_string());
        team.log_in(&Visitor::at(&team.url), "vera", json!({ "groups": [GROUP] }))
    };
    log_in(&client).has(&["Log out"]);
    log_in(&other).has(&["AADSTS700027"]);
    std::fs::write(&client, "not a certificate").unwrap();
    log_in(&other).has(&["client.pem has no certificate in PEM"]);
}

#[test]
fn a_renamed_account_is_the_same_person_and_one_without_groups_loses_its_login() {
    let team = Team::start();
    let log_in = |name: &str, roles: &[&str]| {
        let claims = json!({ "sub": "one", "preferred_username": name, "roles": roles });
        team.entra.http.send("POST", "/_standin", &json!({ "claims": claims }).to_string());
        let visitor = Visitor::at(&team.url);
        (visitor.get("/login/oidc"), visitor)
    };
    let operators = || team.place.run(&["operator", "ls"]).done().out;
    let (_, first) = log_in("rita", &["security-officer"]);
    log_in("rita-new", &["security-officer"]).0.has(&["Log out"]);
    assert_eq!(operators().matches("web-rita").count(), 1, "{}", operators());

    log_in("rita-new", &[]).0.has(&["has a role"]);
    assert_eq!(first.get("/").path, "/login");
    assert!(
        !operators().lines().any(|it| it.contains("web-rita") && it.contains("security-officer")),
        "{}",
        operators()
    );
}

#[test]
fn slow_an_owner_who_is_a_viewer_does_not_see_the_records_that_a_revert_left_alone() {
    let team = Team::start();
    team.place.run(&["source", "set", "cmdb", "--owner", "vera@acme.example"]).done();
    team.place.change("cmdb.db", "DELETE FROM ci WHERE id = 1; INSERT INTO ci VALUES (3, 'planted')");
    team.place.run(&["backup", "cmdb"]).done();
    let (rita, vera) = (team.person("rita", "restore-operator"), Visitor::at(&team.url));
    let first = team.place.snapshots().remove(0);
    let plan = rita.get(&format!("/sources/cmdb/revert?before={first}&after=cmdb@latest&event=ci:1"));
    let done = rita.press(&plan, "Revert 1 record", &[]);
    done.has(&["events left alone", "planted"]);
    team.log_in(&vera, "vera@acme.example", json!({ "groups": [GROUP] }));
    assert!(!vera.get(&done.path).has(&["1 record was written", "Sign off"]).html.contains("planted"));
}

#[test]
fn a_renewed_certificate_is_served_once_both_of_its_files_are_there() {
    let (place, authorities) = (room(), ["old", "new"].map(Authority::new));
    let [old, new] =
        authorities.each_ref().map(|it| it.sign("console", &["127.0.0.1"], |_| {}).write(it.folder(), "console"));
    std::fs::write(
        place.path("tls.toml"),
        format!("tls_certificate = '{}'\ntls_key = '{}'", old.0.display(), old.1.display()),
    )
    .unwrap();
    let address = free_address();
    let _console = Running::console(&place, &["--settings", "tls.toml", "--listen", &address]);
    let is_trusted = |authority: &Authority| {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--noproxy", "*", &format!("https://{address}/healthz"), "--cacert"])
            .arg(authority.file());
        curl.output().unwrap().status.success()
    };
    std::fs::copy(new.0, old.0).unwrap();
    assert_eq!(authorities.each_ref().map(is_trusted), [true, false]);
    std::fs::copy(new.1, old.1).unwrap();
    assert_eq!(authorities.each_ref().map(is_trusted), [false, true]);
}
