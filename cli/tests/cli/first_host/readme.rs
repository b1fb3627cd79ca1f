//! The README's commands as they are written, and those that they print, run by an ordinary user through a shell.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;
use strongroom_testkit::{mysql, port, wait};

use super::{ACCIDENT, BLANKED, MANUAL, PASSWORD, Postgres, blocks, printed};
use crate::console::visitor::Visitor;
use crate::harness::{Place, Ran, holding};
use crate::mysql::assert_prints;
use crate::support::webhook::Webhook;
use crate::up::{Running, free_address, wait_for};

const PASSPHRASE: &str = "a long passphrase";

/// A user who is not root, with a home directory and a NAS on another volume.
struct User {
    place: Place,
    nas: tempfile::TempDir,
    webhook: Webhook,
    /// Replaces `postgres://LOGIN@db.example.net`.
    server: [String; 2],
}

impl User {
    fn new(scheme: &str, address: &str) -> Self {
        let (place, nas) = (Place::empty(), tempfile::tempdir_in("/dev/shm").unwrap());
        for directory in [&place.path(""), nas.path()] {
            std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o777)).unwrap();
        }
        let (program, own) = (env!("CARGO_BIN_EXE_strongroom"), place.path("strongroom"));
        std::fs::hard_link(program, &own).or_else(|_| std::fs::copy(program, &own).map(drop)).unwrap();
        for (file, text) in
            [("backup.password", PASSWORD), ("restore.password", PASSWORD), ("key.passphrase", PASSPHRASE)]
        {
            std::fs::write(place.path(file), format!("{text}\n")).unwrap();
        }
        Self { place, nas, webhook: Webhook::start(), server: [scheme.to_owned(), address.to_owned()] }
    }

    fn room(&self) -> PathBuf {
        self.place.path("home/.local/share/strongroom")
    }

    /// A line of the manual, with this test's addresses in place of the examples.
    fn shell(&self, line: &str) -> Command {
        let line = line
            .replace("postgres://", &format!("{}://", self.server[0]))
            .replace("db.example.net", &self.server[1])
            .replace("/mnt/nas", self.nas.path().to_str().unwrap())
            .replace("https://hooks.slack.com/services/T0/B0/XXXX", &self.webhook.url());
        let mut command = Command::new("setpriv");
        if rustix::process::geteuid().is_root() {
            command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups"]);
        }
        command.args(["sh", "-c", &format!("exec {line}")]).env_clear().env("HOME", self.place.path("home"));
        command.env("PATH", format!("{}:/usr/bin:/bin:/usr/sbin", self.place.path("").display()));
        command.envs(std::env::var_os("STRONGROOM_PG_BIN").map(|it| ("STRONGROOM_PG_BIN", it)));
        command.current_dir(self.place.path("")).stdin(Stdio::null());
        command
    }

    /// The variable stands for typing the passphrase.
    fn run(&self, arguments: &str) -> Ran {
        let line = format!("strongroom {}", arguments.trim_start_matches("strongroom "));
        self.shell(&line).env("STRONGROOM_PASSPHRASE", PASSPHRASE).output().unwrap().into()
    }

    fn json(&self, arguments: &str) -> Value {
        self.run(&format!("{arguments} --json")).documents().pop().unwrap()
    }

    /// Runs the commands of a block, the last of which is `up`. It has no terminal, and free ports.
    fn follow(&self, block: &str, commands_max: usize) -> Running {
        let block = block.replace("\\\n", "");
        let lines: Vec<&str> = block.lines().collect();
        assert!(lines.len() <= commands_max, "{lines:?}");
        let (up, others) = lines.split_last().unwrap();
        for line in others {
            self.run(line).done();
        }
        let (mut up, log) = (self.shell(up), std::fs::File::create(self.place.path("up.log")).unwrap());
        up.envs(
            ["STRONGROOM_LISTEN", "STRONGROOM_DEPOT_LISTEN", "STRONGROOM_UP_CONSOLE_LISTEN"]
                .map(|it| (it, free_address())),
        );
        Running::of(up.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
    }

    fn console(&self) -> Visitor {
        let link = || {
            std::fs::read_to_string(self.place.path("up.log"))
                .unwrap()
                .lines()
                .find(|it| it.contains("token="))
                .map(str::to_owned)
        };
        Visitor::at(&wait::poll(wait::TIMEOUT, link).unwrap())
    }

    fn wait_for_copies(&self, snapshots: usize) {
        wait_for(&self.place, "two copies of each snapshot", || {
            let listed = self.json("snapshots cmdb");
            listed.as_array().is_some_and(|all| {
                all.len() >= snapshots && all.iter().all(|it| it["places"].as_array().unwrap().len() == 2)
            })
        });
    }
}

fn story(user: &User, sql: &dyn Fn(&str) -> String) {
    let (_, readme) = include_str!("../../../../README.md").split_once("## Back up your own database").unwrap();
    assert_eq!(blocks(readme, "sql")[0], blocks(MANUAL, "sql")[0]);
    let [set_up, search, take_over] = blocks(readme, "sh")[..3].try_into().unwrap();

    let running = user.follow(set_up, 5);
    user.console().get("/sources/cmdb").has(&["Restore everything"]);
    user.wait_for_copies(1);
    wait_for(&user.place, "the first drill", || user.json("status")["sources"][0]["drills"][0]["passed"] == true);
    let advice = user.run("status").done();
    let copy = user.nas.path().join("copy.key");
    assert!(
        user.shell(&format!("cp {}/keys/room.key {}", user.room().display(), copy.display()))
            .status()
            .unwrap()
            .success()
    );
    let doctor = user.run(&printed(&advice, "doctor").replace("COPY", copy.to_str().unwrap())).done();
    assert_prints(&doctor, &["cmdb has a login that may write, a copy and a key off this host"]);
    assert_eq!(user.json("status")["advice"], serde_json::json!([]));

    repair(user, sql, search);
    let before = user.json("snapshots cmdb").as_array().unwrap().len();
    user.wait_for_copies(before);
    std::fs::copy(&copy, user.place.path("room.key")).unwrap();
    std::fs::set_permissions(user.place.path("room.key"), std::fs::Permissions::from_mode(0o644)).unwrap();
    drop(running);
    std::fs::remove_dir_all(user.place.path("home")).unwrap();
    assert_eq!(holding(&user.nas.path().join("strongroom"), "akron"), [""; 0]);

    sql("DELETE FROM dcim_device WHERE id = 7");
    let _running = user.follow(take_over, 4);
    assert_eq!(sql("SELECT name FROM dcim_device WHERE id = 7"), "akron-rtr01");
    user.wait_for_copies(before + 1);
    let ids = [0, 1].map(|at| user.json("snapshots cmdb")[at]["snapshot"].as_str().unwrap().to_owned());
    assert_prints(&user.run(&format!("diff {}", ids.join(" "))).done(), &["serial 500"]);
    user.run("verify --read-data").done();
    wait_for(&user.place, "a status without findings", || user.run("status").code == Some(0));
}

/// Two accidents, repaired by the commands that are printed.
fn repair(user: &User, sql: &dyn Fn(&str) -> String, search: &str) {
    sql(ACCIDENT);
    let revert = printed(&user.run("backup cmdb").done(), "revert");
    assert_eq!(printed(&user.run("status").ended_with(1), "revert"), revert);
    wait_for(&user.place, "the alert", || {
        user.webhook.events("warning").iter().any(|it| it["kind"] == "suspect_snapshot")
    });
    assert_eq!(printed(&user.run("show cmdb").done(), "revert"), revert);
    let reverted = user.run(&format!("{revert} --yes")).done();
    assert_eq!(sql(BLANKED), "0");
    let undone = user.run(&format!("{} --yes", printed(&reverted, "restore --undo"))).done();
    assert_eq!(sql(BLANKED), "500");
    user.run(&printed(&user.run("status").ended_with(1), "accept").replace("accept", "accept --yes")).done();
    user.run(&format!("{} --yes", printed(&undone, "restore --undo"))).done();
    assert_eq!(sql(BLANKED), "0");

    // The search finds the device before and after a backup has seen its deletion.
    sql("DELETE FROM dcim_device WHERE id = 7");
    let restored = user.run(&printed(&user.run(search.trim()).done(), "restore")).done();
    user.run(&format!("{} --yes", printed(&restored, "restore --undo"))).done();
    user.run("backup cmdb").done();
    user.run(&printed(&user.run(search.trim()).done(), "restore")).done();
    assert_eq!(sql("SELECT count(*) FROM dcim_device"), "600");

    assert_prints(
        &user.run("restore latest --to cmdb/netbox_yesterday").done(),
        &["Restored 599 records", "netbox_yesterday"],
    );
    user.run("backup cmdb").done();
}

#[test]
fn the_readme_works_as_written_on_postgres() {
    let Some(server) = Postgres::start("the_readme_works_as_written_on_postgres") else { return };
    story(&User::new("postgres", &server.address), &|statement| server.sql(statement));
}

#[test]
fn slow_the_readme_works_as_written_on_mariadb() {
    for installation in
        mysql::installations("the_readme_works_as_written_on_mariadb").iter().filter(|it| it.is_mariadb())
    {
        let port = port::hold().unwrap().local_addr().unwrap().port();
        let server = installation.start(&[&format!("--port={port}"), "--skip-name-resolve"]);
        server.create(
            "netbox",
            "CREATE TABLE dcim_device (id int PRIMARY KEY, name text NOT NULL, serial text);
             INSERT INTO dcim_device SELECT seq, IF(seq = 7, 'akron-rtr01', CONCAT('sw-', seq)), CONCAT('S', seq) FROM seq_1_to_600",
        );
        server.query("netbox", blocks(MANUAL, "sql")[1]);
        story(&User::new("mysql", &format!("127.0.0.1:{port}")), &|statement| {
            server.query("netbox", statement).trim().to_owned()
        });
    }
}
