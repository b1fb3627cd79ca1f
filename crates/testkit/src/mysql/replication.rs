//! A primary and an asynchronous replica, of MySQL or MariaDB, with GTIDs.

use super::{Installation, Server, free_port};
use crate::wait;

/// Commits survive [`Server::kill`].
const SETTINGS: [&str; 3] = ["--binlog-format=ROW", "--log-slave-updates", "--innodb-flush-log-at-trx-commit=2"];
const MYSQL_SETTINGS: [&str; 2] = ["--gtid-mode=ON", "--enforce-gtid-consistency=ON"];

/// One server of a [`Pair`].
pub struct Member {
    /// After [`Server::stop`] or [`Server::kill`], [`Server::restart`] starts it on the same port.
    pub server: Server,
    /// Its loopback port, on which `root` may connect.
    pub port: u16,
}

impl Member {
    fn start(installation: &Installation, id: u32) -> Self {
        let port = free_port();
        let own = [format!("--port={port}"), format!("--server-id={id}"), "--relay-log=relay".to_owned()];
        let mut options: Vec<&str> = own.iter().map(String::as_str).chain(SETTINGS).collect();
        options.extend(MYSQL_SETTINGS.iter().filter(|_| !installation.is_mariadb()));
        let server = installation.start(&options);
        server.allow_loopback();
        Self { server, port }
    }

    fn run(&self, script: &str) -> String {
        self.server.query("mysql", script)
    }
}

/// Two servers, whose roles a promotion swaps. The replica is read-only until it is restarted; `root` can still write.
pub struct Pair {
    /// The server that takes writes.
    pub primary: Member,
    /// The other one. After [`Self::promote`] it does not replicate until [`Self::repoint`] is called.
    pub replica: Member,
}

impl Pair {
    /// Starts both servers, and replication.
    pub fn start(installation: &Installation) -> Self {
        let pair = Self { primary: Member::start(installation, 1), replica: Member::start(installation, 2) };
        pair.repoint();
        pair
    }

    fn is_mariadb(&self) -> bool {
        self.primary.server.installation.is_mariadb()
    }

    /// Makes the replica follow the primary, which must have all of its transactions. Otherwise use [`Self::reseed`].
    pub fn repoint(&self) {
        let change = if self.is_mariadb() {
            "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos; CHANGE MASTER TO master_host = '127.0.0.1', \
             master_user = 'root', master_ssl = 0, master_use_gtid = slave_pos, master_connect_retry = 1, master_port"
        } else {
            "CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1', source_user = 'root', source_auto_position = 1, \
             source_connect_retry = 1, source_retry_count = 86400, source_port"
        };
        self.replica.run(&format!("SET GLOBAL read_only = 1; STOP REPLICA; {change} = {}", self.primary.port));
        self.resume();
    }

    /// Replaces the replica's history and one database with the primary's, and follows it. Nobody may write meanwhile.
    pub fn reseed(&self, database: &str) {
        let (reset, state) = if self.is_mariadb() {
            ("RESET MASTER", "gtid_binlog_state")
        } else if self.replica.server.try_query("mysql", "SHOW MASTER STATUS").is_ok() {
            ("RESET MASTER", "gtid_executed")
        } else {
            ("RESET BINARY LOGS AND GTIDS", "gtid_executed")
        };
        self.replica.run(&format!("STOP REPLICA; RESET REPLICA ALL; DROP DATABASE IF EXISTS `{database}`"));
        self.replica.server.create(database, self.primary.server.dump(database, &[]));
        let history = self.primary.run(&format!("SELECT @@global.{state}"));
        self.replica.run(&format!("{reset}; SET GLOBAL {} = '{history}'", state.replace("executed", "purged")));
        self.repoint();
    }

    /// Waits until the replica has applied everything that the primary has committed.
    pub fn catch_up(&self) {
        let (position, function) = if self.is_mariadb() {
            ("gtid_binlog_pos", "MASTER_GTID_WAIT")
        } else {
            ("gtid_executed", "WAIT_FOR_EXECUTED_GTID_SET")
        };
        let position = self.primary.run(&format!("SELECT @@global.{position}"));
        wait::until("the replica to catch up", || {
            self.replica.run(&format!("SELECT {function}('{position}', 1)")) == "0"
        });
    }

    /// Stops replication. A promotion then loses the primary's later commits.
    pub fn pause(&self) {
        self.replica.run("STOP REPLICA");
    }

    /// Starts replication, and waits until the replica has connected.
    pub fn resume(&self) {
        self.replica.run("START REPLICA");
        wait::until("the replica to connect", || self.replica.run("SHOW REPLICA STATUS").contains("\tYes\tYes\t"));
    }

    /// Makes the replica the primary, with whatever it has applied. The former primary is left as it is, and may be down.
    pub fn promote(&mut self) {
        self.replica.run("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = 0");
        std::mem::swap(&mut self.primary, &mut self.replica);
    }

    /// Swaps the roles without loss. The former primary keeps its connections, and follows the new one.
    pub fn switch_over(&mut self) {
        self.primary.run("SET GLOBAL read_only = 1");
        self.catch_up();
        self.promote();
        self.repoint();
    }
}
