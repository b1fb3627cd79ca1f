//! Key providers and changes of keys, on Vault, `SoftHSM`, moto and a stand-in for Azure Key Vault.

mod keyrings;
mod responses;
mod revocation;
mod vault;

use std::process::Command;

use serde_json::{Value, json};
use strongroom_testkit::certificates::Authority;
use strongroom_testkit::emulator::Emulator;
use strongroom_testkit::http::Http;
use strongroom_testkit::softhsm::SoftHsm;
use strongroom_testkit::standin::StandIn;

use crate::harness::{Place, Ran, contents, holding};

const TABLE: &str = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'edge-rtr-01')";

/// A place whose commands see no provider's variables but the given ones.
struct Host {
    place: Place,
    variables: Vec<(String, String)>,
}

impl Host {
    fn new(variables: &[(&str, &str)]) -> Self {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { place: Place::empty(), variables }
    }

    /// The program with arguments that contain no spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = self.place.command(&words(line));
        for (name, _) in std::env::vars_os() {
            if ["AWS_", "AZURE_", "VAULT_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command.env("HOME", self.place.path("")).envs(self.variables.clone());
        command
    }

    fn run(&self, line: &str) -> Ran {
        self.command(line).output().unwrap().into()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --json")).done().documents().pop().unwrap()
    }

    /// Runs a command that must end with this exit code, and with an error that contains all of these texts.
    #[track_caller]
    fn fails(&self, line: &str, code: i32, texts: &[&str]) {
        let ran = self.run(line).ended_with(code);
        assert!(texts.iter().all(|text| ran.err.contains(text)), "expected {texts:?} in {}", ran.err);
    }

    fn write(&self, file: &str, content: &str) {
        std::fs::write(self.place.path(file), content).unwrap();
    }

    /// Creates a room in Germany, with one snapshot of the source `cmdb`, whose id is returned.
    fn back_up_in(&self, options: &str) -> String {
        self.run(&format!("init --jurisdiction DE {options}")).done();
        self.place.source("cmdb", TABLE);
        self.json("backup cmdb")["snapshot"].as_str().unwrap().to_owned()
    }

    /// The ids of the room's keys.
    fn keys(&self) -> Vec<String> {
        let listed = self.json("key ls");
        listed[0]["keys"].as_array().unwrap().iter().map(|it| it["key"].as_str().unwrap().to_owned()).collect()
    }

    /// Backs up under one key, rotates to another, revokes the first, loses the room, and rescues the oldest snapshot.
    /// `new_version` makes the provider rotate the first key's material.
    fn assert_survives_rotation(&self, old: &str, new: &str, new_version: impl FnOnce()) {
        let oldest = self.back_up_in(&format!("--key-provider {old}"));
        let (expected, old_id) = (self.run("export latest --format jsonl").done().out, self.keys().remove(0));
        assert!(expected.contains("edge-rtr-01") && !self.place.path("room/keys/room.key").exists());
        self.place.change("cmdb.db", "UPDATE ci SET name = 'renamed'");
        self.run("backup cmdb").done();
        let stored = || ["packs", "manifests"].map(|it| contents(&self.place.path("room/depot").join(it)));
        let before = stored();

        new_version();
        self.run("key rotate").done();
        self.fails(&format!("key revoke {old} --yes"), 20, &["SR0113", "the only key"]);
        self.run(&format!("key rotate {new}")).done();
        self.run(&format!("ls latest --key {old}")).done();
        self.run(&format!("key revoke {old_id} --yes")).done();
        assert_eq!((self.keys().len(), stored() == before), (1, true));
        assert_eq!(holding(&self.place.path("room/depot"), &old_id.to_lowercase()), [""; 0]);
        self.fails(&format!("ls latest --key {old}"), 12, &[&old_id, "revoked"]);
        self.run("backup cmdb").done();
        self.run("verify --read-data").done();

        std::fs::rename(self.place.path("room/depot"), self.place.path("left")).unwrap();
        std::fs::remove_dir_all(self.place.room()).unwrap();
        let rescue = |key: &str| format!("rescue --depot left --key {key} --snapshot {oldest}");
        self.fails(&format!("{} --format jsonl", rescue(old)), 12, &[&old_id, "revoked"]);
        assert_eq!(self.run(&format!("{} --format jsonl", rescue(new))).done().out, expected);
        assert_eq!(self.json(&format!("{} --to sqlite:rescued.db", rescue(new)))["root_equal"], true);
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// A text in a JSON document.
fn text_at(document: &str, pointer: &str) -> String {
    let parsed: Value = serde_json::from_str(document).unwrap();
    parsed.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("{document}")).to_owned()
}

#[test]
fn slow_pkcs11_keys_are_rotated_revoked_and_rescue_the_oldest_snapshot() {
    let test = "pkcs11_keys_are_rotated_revoked_and_rescue_the_oldest_snapshot";
    let Some(token) = SoftHsm::create(test, &["old", "new"]) else { return };
    let host = Host::new(&[("SOFTHSM2_CONF", token.config().to_str().unwrap())]);
    let new = token.url("new");
    host.assert_survives_rotation(&token.url("old"), &new, || {});

    let list = |key: &str| format!("rescue --depot left --ls --key {key}");
    host.write("wrong-pin", "0000");
    let wrong_pin = format!("{}=wrong-pin", new.rsplit_once('=').unwrap().0);
    host.fails(&list(&wrong_pin), 12, &["SR0111", "object=new", "PinIncorrect"]);
    host.fails(&list(&token.url("absent")), 12, &["SR0111", "object=absent"]);
    host.fails(&list(&new.replace("token=backup", "token=absent")), 1, &["SR0110", "no slot has this token"]);
    host.fails(&list(&new.replace("libsofthsm2", "absent")), 1, &["SR0110", "absent.so"]);
}

#[test]
fn a_token_with_the_restrictions_of_cloudhsm_is_used() {
    let Some(token) = SoftHsm::create("a_token_with_the_restrictions_of_cloudhsm_is_used", &["key"]) else { return };
    let url = token.url("key");
    let softhsm = url.split(['?', '&']).find_map(|it| it.strip_prefix("module-path=")).unwrap();
    let host = Host::new(&[("SOFTHSM2_CONF", token.config().to_str().unwrap()), ("SOFTHSM_MODULE", softhsm)]);
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/testkit/standins/cloudhsm_standin.c");
    let module = host.place.path("cloudhsm.so");
    assert!(
        Command::new("cc")
            .args(["-std=gnu23", "-shared", "-fPIC", source, "-ldl", "-o"])
            .arg(&module)
            .status()
            .unwrap()
            .success()
    );
    host.back_up_in(&format!("--key-provider {}", url.replace(softhsm, module.to_str().unwrap())));
    host.run("key rotate").done();
    host.run("verify --read-data").done();
    // The wrap has the usual format.
    host.run(&format!("ls latest --key {url}")).done();
}

#[test]
fn kms_keys_are_rotated_revoked_and_rescue_the_oldest_snapshot() {
    let settings = [("AWS_EC2_METADATA_DISABLED", "true"), ("MOTO_EC2_LOAD_DEFAULT_AMIS", "false")];
    let test = "kms_keys_are_rotated_revoked_and_rescue_the_oldest_snapshot";
    let Some(moto) = Emulator::moto(test, &settings) else { return };
    let kms = |operation: &str, body: Value| {
        let login = "AWS4-HMAC-SHA256 Credential=id/20260101/eu-central-1/kms/aws4_request";
        let protocol = format!("Content-Type: application/x-amz-json-1.1\r\nX-Amz-Target: TrentService.{operation}");
        let headers = format!("Host: {}\r\nAuthorization: {login}\r\n{protocol}", moto.address);
        Http { port: moto.address.port() }.try_send_with(&headers, "POST", "/", &body.to_string()).unwrap().1
    };
    let [old, new] = [(); 2].map(|()| text_at(&kms("CreateKey", json!({})), "/KeyMetadata/Arn"));
    kms("CreateAlias", json!({ "AliasName": "alias/new", "TargetKeyId": new }));
    let endpoint = format!("http://{}", moto.address);
    let host = Host::new(&[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
    let url = |key: &str| format!("awskms:{key}?region=eu-central-1&endpoint={endpoint}");
    host.assert_survives_rotation(&url(&old), &url("alias/new"), || {});

    // The wrap stays with its key when the alias moves, or is deleted.
    for operation in ["UpdateAlias", "DeleteAlias"] {
        kms(operation, json!({ "AliasName": "alias/new", "TargetKeyId": old }));
        host.run(&format!("rescue --depot left --ls --read-data --key {}", url("alias/new"))).done();
    }
    // A key opens the keyring under any of its names.
    host.run(&format!("rescue --depot left --ls --key {}", url(&new))).done();
    host.fails(&format!("init --key-provider {}", url("alias/absent")), 12, &["SR0111", "alias/absent", "NotFound"]);
}

#[test]
fn azure_keys_are_rotated_revoked_and_rescue_the_oldest_snapshot() {
    let azure = StandIn::start("azure");
    let control = |body: Value| drop(azure.http.send("POST", "/_standin", &body.to_string()));
    control(json!({ "create": "old" }));
    control(json!({ "create": "new" }));
    let address = format!("127.0.0.1:{}", azure.http.port);
    let host = Host::new(&[
        ("AZURE_AUTHORITY_HOST", &format!("http://{address}")),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_ID", "backup"),
        ("AZURE_FEDERATED_TOKEN_FILE", "assertion"),
    ]);
    for (file, content) in [("assertion", "assertion"), ("secret", "secret\n"), ("token", "access-token")] {
        host.write(file, content);
    }
    let [old, new] = ["old", "new"].map(|key| format!("azurekv+http://{address}/keys/{key}"));
    host.assert_survives_rotation(&format!("{old}?client_secret_file=secret"), &new, || {
        control(json!({ "create": "old" }));
    });

    let list = |parameters: &str| format!("rescue --depot left --ls --key {new}?{parameters}");
    control(json!({ "throttle": 2 }));
    host.run(&list("token_file=token")).done();
    host.fails(&list("client_secret_file=token"), 12, &["SR0111", "/keys/new", "AADSTS7000215"]);
    control(json!({ "deny": 1 }));
    host.fails(&list("token_file=token"), 12, &["SR0111", "/keys/new", "HTTP 403 Forbidden"]);
    control(json!({ "bad_request": 100 }));
    host.fails(&list("token_file=token"), 12, &["SR0111", "HTTP 400 BadParameter: Invalid algorithm"]);
    control(json!({ "throttle": 3 }));
    host.fails(&list("token_file=token"), 1, &["SR0110", "/keys/new", "HTTP 429"]);
}

#[test]
fn slow_the_azure_stand_in_serves_the_official_client_and_tls_is_verified() {
    let authority = Authority::new("key vault");
    let azure = StandIn::start_with_tls("azure", &authority);
    let test = "the_azure_stand_in_serves_the_official_client_and_tls_is_verified";
    azure.assert_vendor_client_works(&authority, test);
    let host = Host::new(&[]);
    host.write("token", "access-token");
    let init = format!("init --key-provider azurekv://127.0.0.1:{}/keys/absent?token_file=token", azure.http.port);
    host.fails(&init, 1, &["SR0110", "certificate"]);
    host.fails(&format!("{init}&ca_file={}", authority.file().display()), 12, &["SR0111", "KeyNotFound"]);
}
