//! Three MySQL servers in single-primary Group Replication, on the loopback address.

use super::{Installation, OpenSession, Server, free_port, installations};
use crate::not_run::not_run;
use crate::wait;

/// The long timeout keeps a busy machine from expelling a member.
const SETTINGS: [&str; 9] = [
    "--gtid-mode=ON",
    "--enforce-gtid-consistency=ON",
    "--relay-log=relay",
    "--report-host=127.0.0.1",
    "--plugin-load-add=group_replication.so",
    "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
    "--group-replication-start-on-boot=OFF",
    "--group-replication-communication-stack=MYSQL",
    "--group-replication-member-expel-timeout=60",
];

/// A member of a [`Group`].
pub struct Member {
    /// After a restart it is outside the group until [`Self::join`] is called.
    pub server: Server,
    /// Its loopback port, on which `root` may connect.
    pub port: u16,
}

impl Member {
    /// Joins the group, and waits until it is online.
    pub fn join(&self) {
        let state =
            "SELECT member_state FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid";
        self.server.query("mysql", "START GROUP_REPLICATION USER = 'root', PASSWORD = ''");
        wait::until("a member to be online", || self.server.query("mysql", state) == "ONLINE");
    }

    /// Keeps it from applying the group's commits until the result is dropped.
    pub fn pause(&self) -> OpenSession {
        self.server.hold("mysql", "FLUSH TABLES WITH READ LOCK")
    }
}

/// Three running members.
pub struct Group {
    /// The first is the primary.
    pub members: [Member; 3],
}

/// Starts a group of each MySQL installation. Without any, the test is noted as not run.
pub fn groups(test: &str) -> impl Iterator<Item = Group> + use<> {
    let found: Vec<_> = installations(test).into_iter().filter(|it| !it.is_mariadb()).collect();
    if found.is_empty() {
        not_run(test, "MySQL: run scripts/check.sh --full topology");
    }
    found.into_iter().map(|installation| Group::start(&installation))
}

impl Group {
    fn start(installation: &Installation) -> Self {
        let ports = [(); 3].map(|()| free_port());
        let seeds = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
        let members = ports.map(|port| {
            let own = [
                format!("--port={port}"),
                format!("--server-id={port}"),
                format!("--group-replication-local-address=127.0.0.1:{port}"),
                format!("--group-replication-group-seeds={seeds}"),
            ];
            let server = installation.start(&own.iter().map(String::as_str).chain(SETTINGS).collect::<Vec<_>>());
            server.allow_loopback();
            Member { server, port }
        });
        let [first, others @ ..] = &members;
        first.server.query("mysql", "SET GLOBAL group_replication_bootstrap_group = ON");
        first.join();
        first.server.query("mysql", "SET GLOBAL group_replication_bootstrap_group = OFF");
        others.iter().for_each(Member::join);
        Self { members }
    }
}
