//! A temporary OpenSearch server: the installation in `$STRONGROOM_OPENSEARCH`, or else the one that
//! `scripts/check.sh` fetches for the gate.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::http::Http;
use crate::not_run::{cache, not_run};
use crate::port;
use crate::wait;

/// The Java runtime starts slowly on a busy machine.
const START_TIMEOUT: Duration = Duration::from_mins(10);

/// A running server, without security.
pub struct OpenSearch {
    process: Child,
    _directory: TempDir,
    /// Its API.
    pub http: Http,
}

impl OpenSearch {
    /// Starts one. Without an installation, the test is noted as not run.
    pub fn start(test: &str) -> Option<Self> {
        let prefix =
            std::env::var_os("STRONGROOM_OPENSEARCH").map_or_else(|| cache().join("opensearch-2.19.1"), PathBuf::from);
        if !prefix.join("libexec/opensearch").exists() {
            not_run(test, "OpenSearch, which scripts/check.sh installs with micromamba");
            return None;
        }
        let directory = tempfile::Builder::new().prefix("sr-os-").tempdir().unwrap();
        let log = directory.path().join("log");
        let ports = [port::hold().unwrap(), port::hold().unwrap()].map(|held| held.local_addr().unwrap().port());
        let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/opensearch.sh"));
        command.arg(prefix).arg(directory.path()).args(ports.map(|port| port.to_string()));
        let output = File::create(&log).unwrap();
        let process = command.stdin(Stdio::null()).stderr(output.try_clone().unwrap()).stdout(output).spawn().unwrap();
        let mut server = Self { process, _directory: directory, http: Http { port: ports[0] } };
        let is_ready = wait::holds_within(START_TIMEOUT, || {
            assert!(server.process.try_wait().unwrap().is_none(), "{}", std::fs::read_to_string(&log).unwrap());
            matches!(server.http.try_send("GET", "/_cluster/health?wait_for_status=green", ""), Ok((200, _)))
        });
        assert!(is_ready, "OpenSearch did not start:\n{}", std::fs::read_to_string(&log).unwrap());
        Some(server)
    }

    /// The URL of the indices that a pattern selects.
    pub fn url(&self, pattern: &str) -> String {
        format!("opensearch+http://127.0.0.1:{}/{pattern}", self.http.port)
    }
}

impl Drop for OpenSearch {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
