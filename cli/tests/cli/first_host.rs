//! A single host as the manual sets it up: its logins, its stores, its advice, and its replacement.

mod console;
mod daily;
mod readme;
mod stores;
mod takeover;

use std::io::Write as _;
use std::process::{Command, Stdio};

use strongroom_testkit::port;
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, Ran};

const MANUAL: &str = include_str!("../../../docs/start/one-host.md");
const PASSWORD: &str = "change-me";

/// The code blocks of a page in one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split("```").skip(1).step_by(2).filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// A PostgreSQL server that requires passwords, with the manual's logins, and 600 devices in the database `netbox`.
struct Postgres {
    cluster: Cluster,
    address: String,
}

impl Postgres {
    fn start(test: &str) -> Option<Self> {
        let port = port::hold().unwrap().local_addr().unwrap().port();
        let cluster = clusters(test).first()?.listening(port);
        cluster.configure("", "host all all 127.0.0.1/32 scram-sha-256");
        cluster.psql("postgres", "CREATE ROLE netbox; CREATE DATABASE netbox OWNER netbox");
        if cluster.version() >= 14 {
            cluster.psql("postgres", blocks(MANUAL, "sql")[0]);
        } else {
            cluster.psql("postgres", &blocks(MANUAL, "sql")[0].replace(" IN ROLE pg_read_all_data", ""));
            cluster.psql("netbox", blocks(include_str!("../../../docs/sources/postgresql.md"), "sql")[1]);
        }
        cluster.psql(
            "netbox",
            "SET ROLE netbox;
             CREATE TABLE dcim_device (id int PRIMARY KEY, name text NOT NULL, serial text);
             INSERT INTO dcim_device SELECT n, 'sw-' || n, 'S' || n FROM generate_series(1, 600) n;
             UPDATE dcim_device SET name = 'akron-rtr01' WHERE id = 7",
        );
        Some(Self { cluster, address: format!("127.0.0.1:{port}") })
    }

    fn url(&self, login: &str) -> String {
        format!("postgres://{login}@{}/netbox", self.address)
    }

    fn sql(&self, statement: &str) -> String {
        self.cluster.query("netbox", statement)
    }

    /// A room whose source `cmdb` has only the login that reads, and whose second snapshot is suspect.
    fn after_accident(&self) -> (Place, Ran) {
        let place = Place::empty();
        std::fs::write(place.path("password"), PASSWORD).unwrap();
        place.run(&["init"]).done();
        let added = place.run(&["source", "add", "cmdb", &self.url("backup"), "--password-file", "password"]).done();
        crate::mysql::assert_prints(&added, &["GRANT netbox TO restore;", "source set cmdb --write-url"]);
        place.run(&["backup", "cmdb"]).done();
        self.sql(ACCIDENT);
        let backup = place.run(&["backup", "cmdb"]).done();
        (place, backup)
    }
}

const ACCIDENT: &str = "UPDATE dcim_device SET serial = '' WHERE id <= 500";
const BLANKED: &str = "SELECT count(*) FROM dcim_device WHERE serial = ''";

/// Runs a command on a terminal, on which these lines are typed.
pub(crate) fn on_terminal(place: &Place, arguments: &[&str], typed: &str) -> Ran {
    let command = place.command(arguments);
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line: Vec<String> = words.map(|word| format!("'{}'", word.to_str().unwrap())).collect();
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &line.join(" "), "/dev/null"]).current_dir(place.path(""));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => terminal.env(name, value),
            None => terminal.env_remove(name),
        };
    }
    let mut child = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(typed.as_bytes()).unwrap();
    child.wait_with_output().unwrap().into()
}

/// The first command in a run's output that starts with these words, without the program's name.
#[track_caller]
fn printed(ran: &Ran, words: &str) -> String {
    let (text, start) = (format!("{}{}", ran.out, ran.err), format!("strongroom {words}"));
    let at = text.find(&start).unwrap_or_else(|| panic!("no {start:?} in {ran:#?}"));
    text[at + "strongroom ".len()..].split(['\n', '`']).next().unwrap().trim().to_owned()
}

#[test]
fn the_page_for_one_host_is_short() {
    assert!(MANUAL.split_whitespace().count() <= 1200);
}
