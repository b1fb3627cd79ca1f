//! Standbys, promotions and copies of the data directory.

use std::process::Command;

use super::{Cluster, append, run};

impl Cluster {
    /// Starts a streaming standby of this server.
    #[must_use]
    pub fn standby(&self) -> Self {
        self.configure("", "local replication all trust");
        let standby = Self::start(&self.binaries, &[]);
        standby.stop("immediate");
        standby.clone_from_primary(self);
        standby
    }

    /// Replaces this stopped server's data with a primary's, and starts it as its standby.
    pub fn clone_from_primary(&self, primary: &Self) {
        std::fs::remove_dir_all(self.data()).unwrap();
        let (host, port) = (primary.folder.path().to_str().unwrap(), primary.port.to_string());
        let arguments = ["-h", host, "-p", &port, "-U", "postgres", "-D", &self.data(), "-c", "fast", "--no-sync"];
        self.server_tool("pg_basebackup", &arguments);
        self.follow(primary);
    }

    /// Starts this stopped server as a standby of a primary that has all its WAL.
    pub fn follow(&self, primary: &Self) {
        let settings = format!(
            "unix_socket_directories = '{}'\nport = {}\nprimary_conninfo = 'host={} port={} user=postgres dbname=postgres'\n",
            self.folder.path().display(),
            self.port,
            primary.folder.path().display(),
            primary.port
        );
        append(&self.folder.path().join("data/postgresql.conf"), &settings);
        std::fs::write(self.folder.path().join("data/standby.signal"), "").unwrap();
        self.resume();
    }

    /// Waits until this standby has replayed what a primary has written so far.
    pub fn catch_up_with(&self, primary: &Self) {
        let end = primary.query("postgres", "SELECT pg_current_wal_flush_lsn()");
        self.wait_for("postgres", &format!("SELECT 1 WHERE pg_last_wal_replay_lsn() >= '{end}'"));
    }

    /// Makes this standby a primary.
    pub fn promote(&self) {
        self.server_tool("pg_ctl", &["-D", &self.data(), "-w", "promote"]);
    }

    /// Stops the server. The shutdown mode `immediate` is a crash.
    pub fn stop(&self, mode: &str) {
        self.server_tool("pg_ctl", &["-D", &self.data(), "-m", mode, "-w", "stop"]);
    }

    /// Starts a stopped server.
    pub fn resume(&self) {
        let log = self.folder.path().join("server.log").display().to_string();
        self.server_tool("pg_ctl", &["-D", &self.data(), "-l", &log, "-w", "-t", "60", "start"]);
    }

    /// Copies the data directory of this stopped server.
    pub fn save_image(&self) {
        run(Command::new("cp").arg("-a").arg(self.data()).arg(self.folder.path().join("image")));
    }

    /// Puts that copy in the place of this stopped server's data directory.
    pub fn revert_to_image(&self) {
        std::fs::remove_dir_all(self.data()).unwrap();
        std::fs::rename(self.folder.path().join("image"), self.data()).unwrap();
    }

    /// The URL of a database on whichever of two servers is writable.
    pub fn url_with(&self, other: &Self, database: &str) -> String {
        let hosts = [self, other].map(|it| it.folder.path().display().to_string()).join(",");
        format!("postgres:///{database}?host={hosts}&port={}&user=postgres&target_session_attrs=read-write", self.port)
    }
}
