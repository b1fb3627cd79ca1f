//! Two PostgreSQL servers under Patroni, on loopback, with Patroni's own Raft store.
//!
//! `$STRONGROOM_PATRONI` names a virtual environment that has Patroni. Root's tests run it as the user `postgres`, who
//! must be able to read it.
#![expect(clippy::indexing_slicing, reason = "a wrong node number fails its test")]

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::not_run::not_run;
use crate::postgres::{binaries, is_root, run};
use crate::{port, wait};

struct Node {
    port: u16,
    api: u16,
    process: Option<Child>,
}

/// A running cluster. Its nodes are numbered 0 and 1.
pub struct Patroni {
    directory: TempDir,
    environment: PathBuf,
    nodes: [Node; 2],
    store: Option<Child>,
}

fn free_port() -> u16 {
    port::hold().unwrap().local_addr().unwrap().port()
}

impl Patroni {
    /// Starts a cluster whose node 0 is the primary. `settings` is one line of YAML for its dynamic configuration.
    pub fn start(test: &str, settings: &str) -> Option<Self> {
        let Some((environment, server)) = std::env::var_os("STRONGROOM_PATRONI").zip(binaries().pop()) else {
            not_run(test, "Patroni: run scripts/check.sh --full topology");
            return None;
        };
        let directory = tempfile::Builder::new().prefix("sr-patroni-").tempdir().unwrap();
        if is_root() {
            run(Command::new("chown").arg("postgres").arg(directory.path()));
        }
        let nodes = [(); 2].map(|()| Node { port: free_port(), api: free_port(), process: None });
        let mut cluster = Self { directory, environment: environment.into(), nodes, store: None };
        let (root, store) = (cluster.directory.path().to_owned(), format!("127.0.0.1:{}", free_port()));
        std::fs::write(root.join("store.yml"), format!("raft: {{self_addr: '{store}', data_dir: store}}")).unwrap();
        cluster.store = Some(cluster.spawn("patroni_raft_controller", "store"));
        for node in 0..2 {
            std::fs::write(root.join(format!("node{node}.yml")), cluster.config(node, &store, &server, settings))
                .unwrap();
            cluster.resume(node);
        }
        Some(cluster)
    }

    fn config(&self, node: usize, store: &str, server: &Path, settings: &str) -> String {
        let (Node { port, api, .. }, root, server) =
            (&self.nodes[node], self.directory.path().display(), server.display());
        format!(
            "scope: test
name: node{node}
raft: {{partner_addrs: ['{store}']}}
restapi: {{listen: '127.0.0.1:{api}', connect_address: '127.0.0.1:{api}'}}
watchdog: {{mode: 'off'}}
postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  bin_dir: {server}
  data_dir: {root}/node{node}
  pgpass: {root}/node{node}.pgpass
  authentication: {{superuser: {{username: postgres}}, replication: {{username: standby, password: unused}}}}
  basebackup: [no-sync, {{checkpoint: fast}}]
  remove_data_directory_on_diverged_timelines: true
bootstrap:
  initdb: [no-sync, {{encoding: UTF8}}, {{locale: C}}]
  dcs:
    loop_wait: 2
    retry_timeout: 55
    ttl: 120
    maximum_lag_on_failover: 1000000000
    {settings}
    postgresql:
      parameters: {{wal_level: logical, max_slot_wal_keep_size: 1GB, fsync: 'off', unix_socket_directories: {root}}}
      pg_hba: ['local all all trust', 'host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust']
"
        )
    }

    fn spawn(&self, program: &str, name: &str) -> Child {
        let mut command = Command::new("setpriv");
        command.args(if is_root() { &["--reuid=postgres", "--regid=postgres", "--init-groups"][..] } else { &[] });
        command.arg(self.environment.join("bin").join(program)).arg(format!("{name}.yml"));
        let log = std::fs::File::options().create(true).append(true).open(self.directory.path().join("log")).unwrap();
        command.current_dir(self.directory.path()).env_clear().env("PATH", "/usr/bin:/bin");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap()
    }

    /// Whether a request to a node's REST interface succeeds. With a body it is a `POST`.
    pub fn request(&self, node: usize, path: &str, body: Option<&str>) -> bool {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--fail",
            "--noproxy",
            "*",
            &format!("http://127.0.0.1:{}/{path}", self.nodes[node].api),
        ]);
        curl.args(body.into_iter().flat_map(|body| ["--data", body])).output().unwrap().status.success()
    }

    /// Starts a node's Patroni, and waits until its server runs.
    pub fn resume(&mut self, node: usize) {
        self.nodes[node].process = Some(self.spawn("patroni", &format!("node{node}")));
        wait::until("a Patroni node", || self.request(node, "health", None));
    }

    /// Stops a node's Patroni, which stops its server and gives up the leadership.
    pub fn stop(&mut self, node: usize) {
        terminate(self.nodes[node].process.take());
    }

    /// Waits until a node is the primary, and returns its number.
    pub fn primary(&self) -> usize {
        wait::poll(wait::TIMEOUT, || (0..2).find(|node| self.request(*node, "primary", None))).unwrap()
    }

    /// A node's data directory.
    pub fn data(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("node{node}"))
    }

    /// The URL of a database on one node.
    pub fn node_url(&self, node: usize, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.nodes[node].port)
    }

    /// The URL of a database on whichever node is the primary.
    pub fn url(&self, database: &str) -> String {
        let hosts = self.nodes.each_ref().map(|it| format!("127.0.0.1:{}", it.port)).join(",");
        format!("postgres://postgres@{hosts}/{database}?target_session_attrs=primary")
    }
}

fn terminate(process: Option<Child>) {
    if let Some(mut process) = process {
        Command::new("kill").arg(process.id().to_string()).status().ok();
        process.wait().ok();
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        (0..2).for_each(|node| self.stop(node));
        terminate(self.store.take());
        if std::thread::panicking() {
            println!("{}", std::fs::read_to_string(self.directory.path().join("log")).unwrap_or_default());
        }
    }
}
