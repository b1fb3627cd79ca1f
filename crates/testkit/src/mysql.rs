//! Temporary MariaDB and MySQL servers for tests.
//!
//! A server has its own directory, listens on a Unix socket in it, and is killed when it is dropped. Programs come from
//! `$STRONGROOM_MYSQL_SERVERS` (installation directories, separated by colons; every test runs on each), or else from
//! the system's MariaDB. The data directory is a copy of one that is initialised once per build.

pub mod galera;
pub mod group;
pub mod replication;

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::JoinHandle;

use tempfile::TempDir;

use crate::not_run::not_run;

/// Small and fast, but not durable.
const SETTINGS: [&str; 7] = [
    "--innodb-buffer-pool-size=64M",
    "--innodb-flush-log-at-trx-commit=0",
    "--innodb-doublewrite=0",
    "--innodb-use-native-aio=0",
    "--sync-binlog=0",
    "--server-id=1",
    "--skip-name-resolve",
];

/// How much of its log a server prints when a test fails. A crash report has about 100 lines.
const LOG_LINES_SHOWN: usize = 150;

/// The programs of one product and version.
#[derive(Clone, Debug)]
pub struct Installation {
    root: PathBuf,
    server: PathBuf,
}

/// The installations to test on. Without any, the test is noted as not run.
pub fn installations(test: &str) -> Vec<Installation> {
    let roots = std::env::var_os("STRONGROOM_MYSQL_SERVERS").unwrap_or_else(|| "/usr".into());
    let find = |root: PathBuf| {
        let server = ["sbin/mariadbd", "bin/mariadbd", "bin/mysqld"].map(|name| root.join(name));
        Some(Installation { server: server.into_iter().find(|path| path.is_file())?, root })
    };
    let found: Vec<_> = std::env::split_paths(&roots).filter_map(find).collect();
    if found.is_empty() {
        not_run(test, "a MariaDB server: install the package mariadb-server");
    }
    found
}

/// Starts a server of each installation, one at a time.
pub fn servers(test: &str) -> impl Iterator<Item = Server> + use<> {
    installations(test).into_iter().map(|installation| installation.start(&[]))
}

impl Installation {
    /// Whether this is MariaDB, not MySQL.
    pub fn is_mariadb(&self) -> bool {
        self.server.ends_with("mariadbd")
    }

    /// Starts a server with further options. It listens on the loopback address if they include `--port`.
    pub fn start(&self, options: &[&str]) -> Server {
        self.start_with(&self.template(), options, &[])
    }

    /// Starts a server that stores table names in lower case. MySQL accepts that only for a new data directory.
    pub fn start_with_lower_case_names(&self) -> Server {
        const OPTION: &str = "--lower-case-table-names=1";
        if self.is_mariadb() {
            return self.start(&[OPTION]);
        }
        let directory = tempfile::Builder::new().prefix("sr-my-").tempdir().unwrap();
        let data = directory.path().join("data");
        succeeded(self.command(&self.server, &data).args(["--initialize-insecure", OPTION]));
        self.start_with(&data, &[OPTION], &[])
    }

    /// Starts a server whose clock is ahead by so many seconds.
    pub fn start_ahead(&self, seconds: i64) -> Server {
        let library = crate::faketime::library().unwrap_or_default();
        assert!(!library.is_empty(), "`faketime` is missing; scripts/check.sh installs it");
        let offset = format!("{seconds:+}");
        let environment = [("LD_PRELOAD", library), ("FAKETIME", &offset), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
        self.start_with(&self.template(), &[], &environment)
    }

    fn start_with(&self, template: &Path, options: &[&str], environment: &[(&str, &str)]) -> Server {
        let directory = tempfile::Builder::new().prefix("sr-my-").tempdir().unwrap();
        let data = directory.path().join("data");
        copy_data(template, &data);
        // MySQL keeps its UUID there, and a replica needs its own.
        drop(std::fs::remove_file(data.join("auto.cnf")));
        let has_port = options.iter().any(|option| option.starts_with("--port="));
        let mut command = self.command(&self.server, &data);
        command.arg(format!("--socket={}/socket", directory.path().display())).args(SETTINGS).arg("--log-bin=binlog");
        command.arg(format!("--tmpdir={}", directory.path().display()));
        command.arg(if has_port { "--bind-address=127.0.0.1" } else { "--skip-networking" });
        command.args((!self.is_mariadb()).then_some("--mysqlx=OFF")).args(options).envs(environment.iter().copied());
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut server = Server { installation: self.clone(), directory, command, process, log: None };
        server.wait_until_ready();
        server
    }

    fn command(&self, program: &Path, data: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg("--no-defaults").arg(format!("--datadir={}", data.display()));
        command.arg(if self.is_mariadb() { "--innodb-log-file-size=16M" } else { "--innodb-redo-log-capacity=16M" });
        // Root must confirm that it wants to run a server.
        command.args((succeeded(Command::new("id").arg("-u")).trim() == "0").then_some("--user=root"));
        command
    }

    /// An initialised data directory beside the test binaries. The first test that needs it creates it.
    fn template(&self) -> PathBuf {
        let version = succeeded(Command::new(&self.server).args(["--no-defaults", "--version"]));
        let templates = std::env::current_exe().unwrap().with_file_name("mysql-templates");
        std::fs::create_dir_all(&templates).unwrap();
        let template = templates.join(version.replace(|c: char| !c.is_ascii_alphanumeric(), ""));
        let lock = File::create(template.with_extension("lock")).unwrap();
        lock.lock().unwrap();
        if !template.exists() {
            let temporary = tempfile::tempdir_in(templates).unwrap();
            let data = temporary.path().join("data");
            if self.is_mariadb() {
                let options = ["--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve"];
                succeeded(self.command(&self.root.join("bin/mariadb-install-db"), &data).args(options));
            } else {
                succeeded(self.command(&self.server, &data).arg("--initialize-insecure"));
            }
            std::fs::rename(data, &template).unwrap();
        }
        template
    }
}

/// A running server, whose `root` has no password.
pub struct Server {
    /// Its programs.
    pub installation: Installation,
    directory: TempDir,
    command: Command,
    process: Child,
    /// Returns the lines logged after the start, once the server has ended.
    log: Option<JoinHandle<Vec<String>>>,
}

impl Server {
    fn wait_until_ready(&mut self) {
        let mut log = BufReader::new(self.process.stderr.take().unwrap());
        let mut lines = String::new();
        while !lines.contains("ready for connections") {
            assert!(log.read_line(&mut lines).unwrap() > 0, "the server did not start:\n{lines}");
        }
        self.log = Some(std::thread::spawn(move || {
            let lines = log.split(b'\n').map_while(Result::ok);
            lines.map(|line| String::from_utf8_lossy(&line).into_owned()).collect()
        }));
    }

    /// Shuts it down, if it is running.
    pub fn stop(&mut self) {
        drop(self.try_query("mysql", "SHUTDOWN"));
        self.process.wait().unwrap();
    }

    /// Kills it, if it is running. Recent commits may be lost.
    pub fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    /// Shuts it down if it is running, and starts it again with further options.
    pub fn restart(&mut self, options: &[&str]) {
        self.stop();
        self.process = self.command.args(options).spawn().unwrap();
        self.wait_until_ready();
    }

    /// Kills it and starts it again. Recent commits may be lost.
    pub fn crash(&mut self) {
        self.kill();
        self.restart(&[]);
    }

    /// Shuts it down, and copies its data directory, including the binlog.
    pub fn stop_and_copy(&mut self) -> DiskCopy {
        self.stop();
        let copy = DiskCopy(tempfile::Builder::new().prefix("sr-my-").tempdir().unwrap());
        copy_data(&self.data(), &copy.data());
        copy
    }

    /// Kills it, and replaces its data directory with a copy.
    pub fn kill_and_put_back(&mut self, copy: &DiskCopy) {
        self.kill();
        std::fs::remove_dir_all(self.data()).unwrap();
        copy_data(&copy.data(), &self.data());
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// Lets `root` connect over the loopback address. No replica receives this.
    fn allow_loopback(&self) {
        let account = "root@'127.0.0.1'";
        let grant = format!("CREATE USER IF NOT EXISTS {account}; GRANT ALL ON *.* TO {account} WITH GRANT OPTION");
        self.query("mysql", format!("SET sql_log_bin = 0; {grant}"));
    }

    /// Its Unix socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    /// The URL of a database for `root`.
    pub fn url(&self, database: &str) -> String {
        self.url_as("root", database)
    }

    /// The URL of a database for `USER` or `USER:PASSWORD`.
    pub fn url_as(&self, login: &str, database: &str) -> String {
        format!("mysql://{login}@localhost/{database}?socket={}", self.socket().display())
    }

    /// Creates a database and runs a script in it.
    pub fn create(&self, database: &str, script: impl AsRef<[u8]>) {
        self.query("mysql", format!("CREATE DATABASE `{database}` CHARACTER SET utf8mb4"));
        self.query(database, script);
    }

    /// Runs a script and returns its rows, with tabs between columns. An error fails the test.
    #[track_caller]
    pub fn query(&self, database: &str, script: impl AsRef<[u8]>) -> String {
        self.try_query(database, script).unwrap()
    }

    /// The same, but returns the client's error message.
    pub fn try_query(&self, database: &str, script: impl AsRef<[u8]>) -> Result<String, String> {
        let mut client = self.client(database).stderr(Stdio::piped()).spawn().unwrap();
        let (mut input, script) = (client.stdin.take().unwrap(), script.as_ref());
        let output = std::thread::scope(|scope| {
            scope.spawn(move || input.write_all(script));
            client.wait_with_output().unwrap()
        });
        text_of(&output).map(|rows| rows.trim_end().to_owned())
    }

    /// Runs statements in a session that stays open, with its locks, until the result is dropped.
    pub fn hold(&self, database: &str, statements: &str) -> OpenSession {
        let mut client = self.client(database).arg("--unbuffered").spawn().unwrap();
        writeln!(client.stdin.as_mut().unwrap(), "{statements};\nSELECT 'held';").unwrap();
        let mut lines = BufReader::new(client.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap() == "held"), "the client ended early");
        OpenSession(client)
    }

    /// What `mysqldump` prints of a database, with routines and events.
    pub fn dump(&self, database: &str, options: &[&str]) -> Vec<u8> {
        let mut dump = self.tool("mariadb-dump", "mysqldump");
        // The GTIDs belong to the server, and change with every transaction in any database.
        dump.args((!self.installation.is_mariadb()).then_some("--set-gtid-purged=OFF"));
        let output = dump.args(["--routines", "--events", "--hex-blob", "--skip-comments"]).args(options).arg(database);
        let output = output.output().unwrap();
        text_of(&output).unwrap();
        output.stdout
    }

    /// The sorted lines of a dump with one row per line and without the database's name. Other bytes than ASCII are escaped.
    pub fn dump_lines(&self, database: &str) -> Vec<String> {
        let dump = self.dump(database, &["--skip-extended-insert"]);
        let name = format!("`{database}`");
        let line = |line: &[u8]| line.escape_ascii().to_string().replace(&name, "`DATABASE`");
        let mut lines: Vec<String> = dump.split(|byte| *byte == b'\n').map(line).collect();
        lines.sort();
        lines
    }

    fn client(&self, database: &str) -> Command {
        let mut client = self.tool("mariadb", "mysql");
        client.args(["--batch", "--skip-column-names", "--comments", "--max-allowed-packet=256M", database]);
        client.stdin(Stdio::piped()).stdout(Stdio::piped());
        client
    }

    fn tool(&self, mariadb: &str, mysql: &str) -> Command {
        let name = if self.installation.is_mariadb() { mariadb } else { mysql };
        let mut tool = Command::new(self.installation.root.join("bin").join(name));
        tool.args(["--no-defaults", "--user=root", "--default-character-set=utf8mb4", "--socket"]).arg(self.socket());
        // MariaDB 11's clients require TLS by default, even on a socket.
        tool.args(self.installation.is_mariadb().then_some("--skip-ssl"));
        tool
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let ended = self.process.try_wait().ok().flatten();
        drop(self.process.kill());
        drop(self.process.wait());
        crate::faketime::clean_up(self.process.id());
        if std::thread::panicking() {
            let mut lines = self.log.take().and_then(|log| log.join().ok()).unwrap_or_default();
            let end = lines.split_off(lines.len().saturating_sub(LOG_LINES_SHOWN)).join("\n");
            let state = ended.map_or_else(|| "was running".to_owned(), |status| format!("had ended ({status})"));
            drop(writeln!(
                std::io::stderr(),
                "The server at {} {state}. Its log ends:\n{end}",
                self.socket().display()
            ));
        }
    }
}

/// A copy of a stopped server's data directory.
pub struct DiskCopy(TempDir);

impl DiskCopy {
    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }
}

/// The URL of a database for `root` on a loopback port, such as that of a forwarder.
pub fn loopback_url(port: u16, database: &str) -> String {
    format!("mysql://root@127.0.0.1:{port}/{database}")
}

fn free_port() -> u16 {
    crate::port::hold().unwrap().local_addr().unwrap().port()
}

fn copy_data(from: &Path, to: &Path) {
    succeeded(Command::new("cp").args(["-a", "--sparse=always"]).arg(from).arg(to));
}

/// A client that stays connected until it is dropped.
pub struct OpenSession(Child);

impl Drop for OpenSession {
    fn drop(&mut self) {
        // Waiting closes its input.
        drop(self.0.wait());
    }
}

#[track_caller]
fn succeeded(command: &mut Command) -> String {
    text_of(&command.output().unwrap()).unwrap()
}

fn text_of(output: &Output) -> Result<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
