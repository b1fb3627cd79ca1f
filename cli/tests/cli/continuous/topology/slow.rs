//! The seeded test on each kind of deployment.

use std::path::Path;
use std::process::Command;

use strongroom_testkit::forwarder::Forwarder;
use strongroom_testkit::mysql::replication::Pair;
use strongroom_testkit::mysql::{galera, group, installations, loopback_url};
use strongroom_testkit::patroni::Patroni;
use strongroom_testkit::postgres::Cluster;
use strongroom_testkit::wait;

use super::seeded::Event::{self, Lag, LossyFailover, Pause, Restart, Rewind, Switchover};
use super::seeded::{Deployment, Scene, run};
use super::writer::{Client, TABLES};
use crate::continuous::database::Database;
use crate::harness::Place;
use crate::mysql::{assert_prints, room_with_source};

fn psql(url: &str) -> Client {
    ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url, "-c"].map(str::to_owned).into()
}

fn query(url: &str, sql: &str) -> String {
    let output = Command::new("psql").args(&psql(url)[1..]).arg(sql).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn mysql(port: u16) -> Client {
    let port = format!("--port={port}");
    let words = ["mariadb", "--no-defaults", "--skip-ssl", "-h127.0.0.1", &port, "-uroot", "-BN", "cmdb", "-e"];
    words.map(str::to_owned).into()
}

/// Suspends all processes of a PostgreSQL server until `status` objects.
fn suspend(url: &str, scene: &Scene<'_>) {
    let _turn = scene.writer.turn.lock();
    let pids = query(
        url,
        "SELECT split_part(pg_read_file('postmaster.pid'), E'\\n', 1) UNION ALL \
        SELECT pid::text FROM pg_stat_activity WHERE pid <> pg_backend_pid()",
    );
    let signal = |name: &str| Command::new("kill").arg(name).args(pids.lines()).output().unwrap();
    signal("-STOP");
    let alarm = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| scene.await_alarm("")));
    signal("-CONT");
    alarm.unwrap();
}

struct Streaming {
    primary: Cluster,
    standby: Cluster,
}

impl Deployment for Streaming {
    fn url(&self) -> String {
        self.primary.url_with(&self.standby, "cmdb")
    }

    fn client(&self) -> Client {
        psql(&self.url())
    }

    fn events(&self) -> Vec<Event> {
        vec![Restart, Switchover, LossyFailover, Pause, Rewind]
    }

    fn meet(&mut self, event: Event, scene: &Scene<'_>) {
        let Self { primary, standby } = self;
        match event {
            Restart => primary.restart("fast"),
            Lag => unreachable!("the source is the primary"),
            Pause => suspend(&primary.url("cmdb"), scene),
            Switchover => {
                standby.catch_up_with(primary);
                primary.stop("fast");
                standby.promote();
                primary.follow(standby);
                std::mem::swap(primary, standby);
            }
            LossyFailover => {
                standby.stop("fast");
                scene.settle();
                primary.stop("immediate");
                standby.resume();
                standby.promote();
                primary.clone_from_primary(standby);
                std::mem::swap(primary, standby);
            }
            Rewind => {
                standby.stop("fast");
                primary.stop("fast");
                primary.save_image();
                primary.resume();
                scene.settle();
                primary.stop("immediate");
                primary.revert_to_image();
                primary.resume();
                standby.clone_from_primary(primary);
            }
        }
    }
}

impl Deployment for Patroni {
    fn url(&self) -> String {
        Self::url(self, "cmdb")
    }

    fn client(&self) -> Client {
        psql(&Self::url(self, "cmdb"))
    }

    fn events(&self) -> Vec<Event> {
        vec![Restart, Switchover, LossyFailover, Pause, Rewind]
    }

    fn meet(&mut self, event: Event, scene: &Scene<'_>) {
        let primary = self.primary();
        let (standby, data) = (1 - primary, self.data(primary));
        wait::until("the standby", || self.request(standby, "replica", None));
        match event {
            Lag => unreachable!("the source is the primary"),
            Restart => assert!(self.request(primary, "restart", Some("{}"))),
            Pause => suspend(&self.node_url(primary, "cmdb"), scene),
            Switchover => {
                let body = format!(r#"{{"leader": "node{primary}", "candidate": "node{standby}"}}"#);
                wait::until("a switchover", || {
                    self.request(standby, "primary", None) || self.request(primary, "switchover", Some(&body))
                });
            }
            LossyFailover => {
                self.stop(standby);
                scene.settle();
                self.stop(primary);
                self.resume(standby);
                assert_eq!(self.primary(), standby);
                self.resume(primary);
            }
            Rewind => {
                self.stop(standby);
                self.stop(primary);
                copy(&data, &data.with_extension("image"));
                self.resume(primary);
                scene.settle();
                self.stop(primary);
                std::fs::remove_dir_all(&data).unwrap();
                std::fs::remove_dir_all(self.data(standby)).unwrap();
                std::fs::rename(data.with_extension("image"), &data).unwrap();
                self.resume(primary);
                assert_eq!(self.primary(), primary);
                self.resume(standby);
            }
        }
        self.primary();
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

/// A pair with a virtual address for each role.
struct Replicated {
    pair: Pair,
    primary: Forwarder,
    replica: Forwarder,
    is_replica_source: bool,
    is_mariadb: bool,
}

impl Replicated {
    fn delay(&self, seconds: u32) {
        let change = if self.is_mariadb { "MASTER TO master_delay" } else { "REPLICATION SOURCE TO source_delay" };
        self.pair.pause();
        self.pair.replica.server.query("mysql", format!("CHANGE {change} = {seconds}"));
        self.pair.resume();
    }

    fn move_addresses(&self) {
        self.primary.point_at(self.pair.primary.port);
        self.replica.point_at(self.pair.replica.port);
    }
}

impl Deployment for Replicated {
    fn url(&self) -> String {
        loopback_url(if self.is_replica_source { &self.replica } else { &self.primary }.port(), "cmdb")
    }

    fn client(&self) -> Client {
        mysql(self.primary.port())
    }

    fn events(&self) -> Vec<Event> {
        if self.is_replica_source {
            vec![Restart, Switchover, Pause, Lag]
        } else {
            vec![Restart, Switchover, LossyFailover, Rewind]
        }
    }

    fn meet(&mut self, event: Event, scene: &Scene<'_>) {
        match event {
            Restart if self.is_replica_source => self.pair.replica.server.restart(&[]),
            Restart => self.pair.primary.server.restart(&[]),
            Pause => {
                self.pair.pause();
                scene.await_alarm("replication is stopped");
                self.pair.resume();
            }
            Lag => {
                self.delay(60);
                scene.await_alarm("");
                self.delay(0);
            }
            Switchover => {
                let _turn = scene.writer.turn.lock();
                self.pair.switch_over();
                self.move_addresses();
            }
            LossyFailover => {
                self.pair.pause();
                scene.settle();
                self.pair.primary.server.kill();
                let _turn = scene.writer.turn.lock();
                self.pair.promote();
                self.move_addresses();
                self.pair.replica.server.restart(&[]);
                self.pair.reseed("cmdb");
            }
            Rewind => {
                self.pair.pause();
                let copy = self.pair.primary.server.stop_and_copy();
                self.pair.primary.server.restart(&[]);
                scene.settle();
                let _turn = scene.writer.turn.lock();
                self.pair.primary.server.kill_and_put_back(&copy);
                self.pair.primary.server.restart(&[]);
                self.pair.reseed("cmdb");
            }
        }
    }
}

/// The application writes to node 2, and the source's address leads to node 0 or 1.
struct Galera {
    cluster: galera::Cluster,
    address: Forwarder,
    source: usize,
}

impl Deployment for Galera {
    fn url(&self) -> String {
        loopback_url(self.address.port(), "cmdb")
    }

    fn client(&self) -> Client {
        mysql(self.cluster.nodes[2].port)
    }

    fn events(&self) -> Vec<Event> {
        vec![Restart, Switchover, Pause]
    }

    fn meet(&mut self, event: Event, scene: &Scene<'_>) {
        match event {
            Restart => self.cluster.rejoin(self.source),
            Switchover => {
                self.source = 1 - self.source;
                self.address.point_at(self.cluster.nodes[self.source].port);
            }
            Pause => {
                let _pause = self.cluster.nodes[self.source].pause();
                scene.await_alarm("paused");
            }
            LossyFailover | Rewind | Lag => unreachable!("the cluster has one state"),
        }
    }
}

/// The application writes to member 0, and the source's address leads to one of the two secondaries.
struct Group {
    members: [group::Member; 3],
    address: Forwarder,
    source: usize,
}

impl Deployment for Group {
    fn url(&self) -> String {
        loopback_url(self.address.port(), "cmdb")
    }

    fn client(&self) -> Client {
        mysql(self.members[0].port)
    }

    fn events(&self) -> Vec<Event> {
        vec![Restart, Switchover, Pause]
    }

    fn meet(&mut self, event: Event, scene: &Scene<'_>) {
        let member = &mut self.members[self.source];
        match event {
            Restart => {
                member.server.restart(&["--super-read-only"]);
                scene.await_alarm("not online");
                member.join();
            }
            Switchover => {
                self.source = 3 - self.source;
                self.address.point_at(self.members[self.source].port);
            }
            Pause => {
                let _pause = member.pause();
                scene.await_alarm("lags behind");
            }
            LossyFailover | Rewind | Lag => unreachable!("the group has one state"),
        }
    }
}

#[test]
fn postgres_with_a_streaming_standby() {
    const TEST: &str = "postgres_with_a_streaming_standby";
    for (source, scratch) in Database::postgres(TEST, TABLES).zip(Database::postgres(TEST, "")) {
        let Database::Postgres(primary) = source else { unreachable!() };
        run("streaming", Streaming { standby: primary.standby(), primary }, scratch);
    }
}

#[test]
fn patroni() {
    let Some(cluster) = Patroni::start("patroni", "ignore_slots: [{type: logical, plugin: test_decoding}]") else {
        return;
    };
    query(&cluster.url("postgres"), "CREATE DATABASE cmdb");
    query(&cluster.url("cmdb"), TABLES);
    let place = Place::empty();
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", &cluster.url("cmdb")]).done();
    assert_prints(&place.run(&["source", "set", "cmdb", "--continuous", "--plan"]), &["ignore_slots"]);
    run("Patroni", cluster, Database::postgres("patroni", "").last().unwrap());
}

fn replicated(test: &str, is_replica_source: bool) {
    for (installation, scratch) in installations(test).into_iter().zip(Database::mysql(test, "")) {
        let pair = Pair::start(&installation);
        pair.primary.server.create("cmdb", TABLES);
        pair.catch_up();
        let (primary, replica) = (Forwarder::to(pair.primary.port), Forwarder::to(pair.replica.port));
        let is_mariadb = installation.is_mariadb();
        run(test, Replicated { pair, primary, replica, is_replica_source, is_mariadb }, scratch);
    }
}

#[test]
fn mysql_primary() {
    replicated("mysql_primary", false);
}

#[test]
fn mysql_replica() {
    replicated("mysql_replica", true);
}

#[test]
fn galera() {
    for (cluster, scratch) in galera::clusters("galera").zip(Database::mysql("galera", "")) {
        cluster.nodes[0].server.create("cmdb", TABLES);
        run("Galera", Galera { address: Forwarder::to(cluster.nodes[0].port), cluster, source: 0 }, scratch);
    }
}

#[test]
fn group_replication() {
    const TEST: &str = "group_replication";
    for (group::Group { members }, scratch) in group::groups(TEST).zip(Database::mysql(TEST, "")) {
        members[0].server.create("cmdb", TABLES);
        members[1].server.query("mysql", "SET group_replication_consistency = 'BEFORE'; START TRANSACTION");
        run("Group Replication", Group { address: Forwarder::to(members[1].port), members, source: 1 }, scratch);
    }
}

#[test]
fn group_replication_confirms_only_a_member_that_has_caught_up() {
    for group in group::groups("group_replication_confirms_only_a_member_that_has_caught_up") {
        let [primary, secondary, _] = &group.members;
        primary.server.create(
            "cmdb",
            "CREATE TABLE host (id int PRIMARY KEY); CREATE USER backup@localhost;
             GRANT SELECT, SHOW VIEW, TRIGGER, EVENT, RELOAD, PROCESS, REPLICATION CLIENT, REPLICATION SLAVE
                ON *.* TO backup@localhost",
        );
        secondary.server.query("mysql", "SET group_replication_consistency = 'BEFORE'; START TRANSACTION");
        let place = room_with_source(&secondary.server.url_as("backup", "cmdb"));
        let backup = || place.run(&["backup", "cmdb"]).done();
        backup();

        let pause = secondary.pause();
        primary.server.query("cmdb", "INSERT INTO host VALUES (1)");
        assert_prints(&backup(), &["not confirmed", "lags behind its replication group"]);
        let waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Executing hook%'";
        assert_eq!(secondary.server.query("mysql", waiting), "0");
        drop(pause);
        let current = backup();
        assert_prints(&current, &["added 1"]);
        assert!(!format!("{}{}", current.out, current.err).contains("not confirmed"), "{current:#?}");

        secondary.server.query("mysql", "STOP GROUP_REPLICATION");
        assert_prints(&backup(), &["not confirmed", "not online in its replication group"]);
    }
}
