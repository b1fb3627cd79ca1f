//! Runs the mail, syslog, Datadog and lineage receivers of `crates/testkit/standins/tests/receivers.py`.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use strongroom_testkit::certificates::Authority;
use strongroom_testkit::not_run::{cache, not_run};

use crate::harness::{Place, Ran};
use crate::up::{Running, wait_for};

/// The receivers, and a room with the source `cmdb` and their password in `login.txt`.
pub(super) struct Receivers {
    _process: Running,
    authority: Authority,
    ports: Value,
    pub(super) place: Place,
}

impl Receivers {
    /// With `schemas`, lineage events are also validated against those.
    pub(super) fn start(test: &str, schemas: Option<&Path>) -> Option<Self> {
        let python = cache().join("vendor-clients/bin/python");
        if !python.exists() {
            not_run(test, "the Python packages of crates/testkit/standins, which scripts/check.sh installs");
            return None;
        }
        let authority = Authority::new("receivers");
        let (certificate, key) =
            authority.sign("receivers", &["127.0.0.1"], |_| {}).write(authority.folder(), "server");
        let mut command = Command::new(python);
        command.arg("-B").arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/testkit/standins/tests/receivers.py"));
        command.args([authority.folder(), &certificate, &key]).args(schemas);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (output, place) = (process.stdout.take().unwrap(), Place::with_sample());
        let ports = serde_json::from_str(&BufReader::new(output).lines().next().unwrap().unwrap()).unwrap();
        std::fs::write(place.path("login.txt"), "secret\n").unwrap();
        Some(Self { _process: Running::of(process), authority, ports, place })
    }

    /// The address of a listener: `datadog`, `openlineage`, or a scheme of mail or syslog.
    pub(super) fn address(&self, listener: &str) -> String {
        format!("127.0.0.1:{}", self.ports[listener].as_u64().unwrap())
    }

    pub(super) fn datadog_socket(&self) -> String {
        format!("unix://{}/dsd.socket", self.authority.folder().display())
    }

    /// Runs a command that trusts the receivers' certificate.
    pub(super) fn run(&self, arguments: &[&str]) -> Ran {
        self.place.command(arguments).env("SSL_CERT_FILE", self.authority.file()).output().unwrap().into()
    }

    /// A receiver's messages so far. All that any has received must be valid, and name no connection.
    pub(super) fn received(&self, receiver: &str) -> Vec<Value> {
        let text = std::fs::read_to_string(self.authority.folder().join("received.jsonl")).unwrap_or_default();
        assert!(!text.contains("cmdb.db") && !text.contains("copy.db"), "{text}");
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let lines = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let valid = lines.inspect(|line| assert!(line.get("error").is_none(), "{line}"));
        valid.filter(|line| line["receiver"] == receiver).map(|line| line["message"].clone()).collect()
    }

    /// Waits for a message, and returns the latest that matches.
    #[track_caller]
    pub(super) fn expect(&self, receiver: &str, matches: impl Fn(&Value) -> bool) -> Value {
        wait_for(&self.place, "such a message", || self.received(receiver).iter().any(&matches));
        self.received(receiver).into_iter().rfind(matches).unwrap()
    }
}
