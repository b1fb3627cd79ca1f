//! A Galera cluster of three MariaDB nodes on the loopback address.
//!
//! All nodes start from a copy of one data directory, so they only ever need an incremental state transfer.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use tempfile::TempDir;

use super::{Installation, OpenSession, Server, free_port, installations};
use crate::not_run::not_run;
use crate::wait;

const SETTINGS: [&str; 5] = [
    "--wsrep-on=ON",
    "--wsrep-sst-method=incremental",
    "--binlog-format=ROW",
    "--log-slave-updates",
    "--innodb-autoinc-lock-mode=2",
];

/// The timeouts keep a busy machine from evicting a node.
const PROVIDER_OPTIONS: &str = "gcache.size=16M;evs.suspect_timeout=PT30S;evs.inactive_timeout=PT60S;pc.recovery=false";

/// The server runs a state transfer script even for an incremental transfer. This one only hands the donor's position to
/// the joiner, through a file beside it.
const TRANSFER_SCRIPT: &str = r#"#!/bin/sh
for argument; do
    case $option in --role) role=$argument ;; --address) address=$argument ;; --gtid) position=$argument ;; esac
    option=$argument
done
file=$0.${address##*:}
if [ "$role" = joiner ]; then
    echo "ready $address"
    until [ -s "$file" ]; do [ -e "$0" ] || exit 1; sleep 0.1; done
    cat "$file"
    rm "$file"
else
    echo "$position 0" >"$file"
    echo "done $position"
fi
"#;

/// A node of a [`Cluster`].
pub struct Node {
    /// After [`Server::stop`], [`Cluster::rejoin`] starts it again. A killed node can't rejoin.
    pub server: Server,
    /// Its loopback port, on which `root` may connect.
    pub port: u16,
}

impl Node {
    /// Runs a script once the node has applied everything that the cluster has committed.
    #[track_caller]
    pub fn query(&self, database: &str, script: &str) -> String {
        self.server.query("mysql", "SET wsrep_sync_wait = 1; SELECT 1");
        self.server.query(database, script)
    }

    /// Keeps the node from applying the cluster's commits until the result is dropped, as a backup tool's lock does.
    pub fn pause(&self) -> OpenSession {
        self.server.hold("mysql", "FLUSH TABLES WITH READ LOCK")
    }

    fn wait_until_synced(&self) {
        let state = || self.server.try_query("mysql", "SHOW STATUS LIKE 'wsrep_local_state_comment'");
        wait::until("a Galera node to join", || state().is_ok_and(|state| state.ends_with("\tSynced")));
    }
}

/// Three running nodes, each with a binlog of the whole cluster's writes.
pub struct Cluster {
    /// Any of them takes writes.
    pub nodes: [Node; 3],
    address: String,
    _scripts: TempDir,
}

/// Starts a cluster of each MariaDB installation that has Galera. Without any, the test is noted as not run.
pub fn clusters(test: &str) -> impl Iterator<Item = Cluster> + use<> {
    let found: Vec<_> =
        installations(test).into_iter().filter(|it| it.is_mariadb() && provider(it).is_file()).collect();
    if found.is_empty() {
        not_run(test, "MariaDB with Galera: install the packages mariadb-server and galera-4");
    }
    found.into_iter().map(|installation| Cluster::start(&installation))
}

fn provider(installation: &Installation) -> PathBuf {
    installation.root.join("lib/galera/libgalera_smm.so")
}

impl Cluster {
    fn start(installation: &Installation) -> Self {
        let scripts = tempfile::Builder::new().prefix("sr-galera-").tempdir().unwrap();
        let script = scripts.path().join("wsrep_sst_incremental");
        std::fs::write(&script, TRANSFER_SCRIPT).unwrap();
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
        let path = format!("{}:/usr/bin:/bin", scripts.path().display());
        let groups = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let start = |group: &str, address: &str, data: PathBuf| {
            let (port, transfer) = (free_port(), free_port());
            let listeners = format!("gmcast.listen_addr=tcp://{group};ist.recv_addr=127.0.0.1:{transfer}");
            let own = [
                format!("--port={port}"),
                format!("--wsrep-provider={}", provider(installation).display()),
                format!("--wsrep-provider-options={listeners};{PROVIDER_OPTIONS}"),
                format!("--wsrep-node-name={port}"),
                format!("--wsrep-node-address={group}"),
                format!("--wsrep-sst-receive-address={group}"),
                address.to_owned(),
            ];
            let options: Vec<&str> = own.iter().map(String::as_str).chain(SETTINGS).collect();
            let node = Node { server: installation.start_with(&data, &options, &[("PATH", &path)]), port };
            node.wait_until_synced();
            node
        };
        let address = format!("--wsrep-cluster-address=gcomm://{}", groups.join(","));
        let [first, second, third] = &groups;
        let mut first = start(first, "--wsrep-cluster-address=gcomm://", installation.template());
        first.server.allow_loopback();
        let copy = first.server.stop_and_copy();
        first.server.restart(&[]);
        first.wait_until_synced();
        let nodes = [first, start(second, &address, copy.data()), start(third, &address, copy.data())];
        Self { nodes, address, _scripts: scripts }
    }

    /// Shuts a node down if it is running, and lets it join the others again.
    pub fn rejoin(&mut self, node: usize) {
        let node = self.nodes.get_mut(node).unwrap();
        node.server.restart(&[&self.address]);
        node.wait_until_synced();
    }
}
