//! Throw-away PostgreSQL servers for tests.
//!
//! A server lives in a folder of its own, listens on a Unix socket in it and, but for tests of connections, nowhere else,
//! and stops when the last test that uses it ends. Binaries come from `$STRONGROOM_PG_SERVERS` (folders of installations, parted by colons: every
//! test runs on each), else from `$STRONGROOM_PG_BIN`, else the newest of `/usr/lib/postgresql`. A server refuses to run
//! as root, so root's tests run it as the user `postgres`. Its data folder is a copy of one that `initdb` made once for
//! all tests of a build.

mod replication;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};

use tempfile::TempDir;

use crate::not_run::not_run;
use crate::wait;

/// The port, which is part of the socket's name only.
const PORT: u16 = 5432;

/// A role that must give this password.
pub const GUARDED_ROLE: (&str, &str) = ("guarded", "s3cret word");

static RUNNING: Mutex<Vec<(PathBuf, Weak<Cluster>)>> = Mutex::new(Vec::new());
static NEXT: AtomicU32 = AtomicU32::new(0);

/// A running server.
pub struct Cluster {
    folder: TempDir,
    binaries: PathBuf,
    port: u16,
}

/// The servers to test on. Without any, the test is noted as not run.
pub fn clusters(test: &str) -> Vec<Arc<Cluster>> {
    required_binaries(test).iter().map(|binaries| Cluster::shared(binaries)).collect()
}

fn required_binaries(test: &str) -> Vec<PathBuf> {
    let binaries = binaries();
    if binaries.is_empty() {
        not_run(test, "a PostgreSQL server: install the package postgresql");
    }
    binaries
}

/// Starts a server of each version, one at a time and for one test alone, that is set up for continuous protection.
pub fn logical_clusters(test: &str) -> impl Iterator<Item = Cluster> + use<> {
    let settings = ["wal_level = logical", "max_slot_wal_keep_size = 1GB", "wal_writer_delay = 10ms"];
    required_binaries(test).into_iter().map(move |binaries| Cluster::start(&binaries, &settings))
}

/// Whether there is any server to test on.
pub fn is_installed() -> bool {
    !binaries().is_empty()
}

pub(crate) fn binaries() -> Vec<PathBuf> {
    if let Some(servers) = std::env::var_os("STRONGROOM_PG_SERVERS") {
        return std::env::split_paths(&servers).map(|folder| folder.join("bin")).collect();
    }
    if let Some(folder) = std::env::var_os("STRONGROOM_PG_BIN") {
        return vec![PathBuf::from(folder)];
    }
    let Ok(versions) = std::fs::read_dir("/usr/lib/postgresql") else { return Vec::new() };
    let versions =
        versions.flatten().map(|entry| entry.path().join("bin")).filter(|path| path.join("initdb").is_file());
    versions
        .max_by_key(|path| path.parent().and_then(Path::file_name)?.to_str()?.parse::<u32>().ok())
        .into_iter()
        .collect()
}

impl Cluster {
    fn shared(binaries: &Path) -> Arc<Self> {
        let mut running = RUNNING.lock().unwrap();
        if let Some(cluster) =
            running.iter().find(|(path, _)| path == binaries).and_then(|(_, cluster)| cluster.upgrade())
        {
            return cluster;
        }
        let cluster = Arc::new(Self::start(binaries, &[]));
        running.retain(|(path, _)| path != binaries);
        running.push((binaries.to_owned(), Arc::downgrade(&cluster)));
        cluster
    }

    /// Starts a server with further settings, for one test alone.
    pub fn start(binaries: &Path, settings: &[&str]) -> Self {
        Self::start_at(binaries, PORT, settings)
    }

    fn start_at(binaries: &Path, port: u16, settings: &[&str]) -> Self {
        let folder = tempfile::Builder::new().prefix("sr-pg-").tempdir().unwrap();
        let cluster = Self { folder, binaries: binaries.to_owned(), port };
        if is_root() {
            run(Command::new("chown").arg("postgres").arg(cluster.folder.path()));
        }
        let data = cluster.data();
        cluster.fill(&data);
        let config = format!(
            "listen_addresses = ''\nunix_socket_directories = '{}'\nport = {port}\nfsync = off\nmax_connections = 200\n\
             max_prepared_transactions = 4\nlog_min_messages = error\n\
             password_encryption = 'scram-sha-256'\n{}\n",
            cluster.folder.path().display(),
            settings.join("\n")
        );
        append(&cluster.folder.path().join("data/postgresql.conf"), &config);
        let rules = format!("local all {} scram-sha-256\nlocal all all trust\n", GUARDED_ROLE.0);
        std::fs::write(cluster.folder.path().join("data/pg_hba.conf"), rules).unwrap();
        let log = cluster.folder.path().join("server.log").display().to_string();
        cluster.server_tool("pg_ctl", &["-D", &data, "-l", &log, "-w", "-t", "60", "start"]);
        cluster
            .psql("postgres", &format!("CREATE ROLE {} SUPERUSER LOGIN PASSWORD '{}'", GUARDED_ROLE.0, GUARDED_ROLE.1));
        cluster
    }

    /// Makes the data folder. Whichever test comes first has `initdb` make one, and keeps a copy for the others.
    fn fill(&self, data: &str) {
        let version = Command::new(self.binaries.join("initdb")).arg("--version").output().unwrap();
        let version = succeeded("initdb", &version).replace(|c: char| !c.is_ascii_alphanumeric(), "");
        let templates = template_directory();
        let kept = templates.join(version);
        let lock = File::create(kept.with_extension("lock")).unwrap();
        lock.lock().unwrap();
        let copy = |from: &Path, to: &Path| run(Command::new("cp").arg("-a").arg(from).arg(to));
        if kept.exists() {
            return copy(&kept, Path::new(data));
        }
        self.server_tool(
            "initdb",
            &["-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync"],
        );
        // Under its name it is whole.
        let new = tempfile::tempdir_in(templates).unwrap();
        copy(Path::new(data), &new.path().join("data"));
        std::fs::rename(new.path().join("data"), kept).unwrap();
    }

    /// Another server of the same kind, for one test alone.
    #[must_use]
    pub fn again(&self) -> Self {
        Self::start(&self.binaries, &[])
    }

    /// Another server of the same kind, for one test alone, which also listens at a port of this machine's own address.
    #[must_use]
    pub fn listening(&self, port: u16) -> Self {
        Self::start_at(&self.binaries, port, &["listen_addresses = '127.0.0.1'"])
    }

    /// Puts a file beside the server's data that nobody else may read, and returns its path.
    pub fn give(&self, name: &str, content: &str) -> String {
        use std::os::unix::fs::PermissionsExt as _;
        let path = self.folder.path().join(name);
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        if is_root() {
            run(Command::new("chown").arg("postgres").arg(&path));
        }
        path.display().to_string()
    }

    /// Gives the server further settings and other rules for connections over the network, and waits until it goes by
    /// them.
    pub fn configure(&self, settings: &str, rules: &str) {
        append(&self.folder.path().join("data/postgresql.conf"), &format!("{settings}\n"));
        std::fs::write(self.folder.path().join("data/pg_hba.conf"), format!("local all all trust\n{rules}\n")).unwrap();
        let before = self.query("postgres", "SELECT pg_conf_load_time() FROM pg_reload_conf()");
        self.wait_for("postgres", &format!("SELECT 1 WHERE pg_conf_load_time() > '{before}'"));
    }

    /// Restarts the server. The shutdown mode `immediate` is a crash.
    pub fn restart(&self, mode: &str) {
        let log = self.folder.path().join("server.log").display().to_string();
        self.server_tool("pg_ctl", &["-D", &self.data(), "-l", &log, "-m", mode, "-w", "-t", "60", "restart"]);
    }

    /// Kills one backend, and waits until the server has recovered. Its main process keeps running.
    pub fn crash_backend(&self) {
        let _victim = self.hold("postgres", "SET application_name TO victim;");
        let find = "SELECT pid FROM pg_stat_activity WHERE application_name = 'victim'";
        run(Command::new("kill").args(["-KILL", &self.query("postgres", find)]));
        // A killed backend stays listed until the server reinitialises its shared memory.
        wait::until("crash recovery", || {
            let output = self.client_tool("psql").args(["-XAt", "-d", "postgres", "-c", find]).output().unwrap();
            output.status.success() && output.stdout.is_empty()
        });
    }

    /// Kills the server, and starts it again as a standby without a primary: it replays what it had, and never hears more.
    pub fn fall_behind(&self) {
        self.stop("immediate");
        self.start_recovering("standby.signal");
    }

    /// Stops the server, and starts it again as one that recovers: to the end (`recovery.signal`), which begins a new
    /// timeline, or for ever (`standby.signal`).
    pub fn recover(&self, signal: &str) {
        self.stop("fast");
        self.start_recovering(signal);
        if signal == "recovery.signal" {
            // It takes connections before it has recovered.
            self.wait_for("postgres", "SELECT 1 WHERE NOT pg_is_in_recovery()");
        }
    }

    fn start_recovering(&self, signal: &str) {
        append(&self.folder.path().join("data/postgresql.conf"), "restore_command = 'false'\n");
        std::fs::write(self.folder.path().join("data").join(signal), "").unwrap();
        self.resume();
    }

    /// The directory that holds the server's Unix socket.
    pub fn socket_directory(&self) -> &Path {
        self.folder.path()
    }

    /// The URL of a database for a role.
    pub fn url_as(&self, role: &str, database: &str) -> String {
        format!("postgres:///{database}?host={}&port={}&user={role}", self.folder.path().display(), self.port)
    }

    /// The URL of a database for the superuser.
    pub fn url(&self, database: &str) -> String {
        self.url_as("postgres", database)
    }

    /// A name that no other test uses.
    pub fn name(&self, word: &str) -> String {
        format!("{word}_{}", NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Makes a database by a script and returns its name.
    pub fn database(&self, word: &str, script: &str) -> String {
        let name = self.name(word);
        self.psql("postgres", &format!("CREATE DATABASE \"{name}\" TEMPLATE template0"));
        self.psql(&name, script);
        name
    }

    /// Another database with what this one holds, to which nobody may be connected.
    pub fn copy_of(&self, database: &str) -> String {
        let name = self.name("copy");
        self.psql("postgres", &format!("CREATE DATABASE {name} TEMPLATE {database}"));
        name
    }

    /// The server's major version.
    pub fn version(&self) -> u32 {
        self.query("postgres", "SELECT current_setting('server_version_num')::int / 10000").parse().unwrap()
    }

    /// Runs a script; the first error fails the test.
    pub fn psql(&self, database: &str, script: &str) {
        self.psql_with(database, script, &[]);
    }

    /// Runs a query and returns what it prints, columns parted by `|`.
    pub fn query(&self, database: &str, sql: &str) -> String {
        self.psql_with(database, sql, &["-A", "-t"]).trim_end().to_owned()
    }

    fn psql_with(&self, database: &str, script: &str, arguments: &[&str]) -> String {
        let mut command = self.client_tool("psql");
        command.args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", database, "-f", "-"]).args(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let script = script.to_owned();
        let writer = std::thread::spawn(move || {
            let _ = input.write_all(script.as_bytes());
        });
        let output = child.wait_with_output().unwrap();
        writer.join().unwrap();
        succeeded("psql", &output)
    }

    /// Waits until a query prints something.
    pub fn wait_for(&self, database: &str, sql: &str) {
        wait::until(sql, || !self.query(database, sql).is_empty());
    }

    /// Runs statements in a session that stays open until the holder is dropped.
    pub fn hold(&self, database: &str, statements: &str) -> Holder {
        let mut command = self.client_tool("psql");
        command.args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", database, "-f", "-"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        writeln!(input, "{statements}\n\\echo held").unwrap();
        input.flush().unwrap();
        let mut line = String::new();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        while line.trim() != "held" {
            line.clear();
            assert!(output.read_line(&mut line).unwrap() > 0, "psql ended early");
        }
        Holder { child, input: Some(input) }
    }

    /// A plain dump, its lines sorted, without what differs between two dumps of the same state.
    pub fn dump_lines(&self, database: &str) -> Vec<String> {
        let output = self.client_tool("pg_dump").arg(database).output().unwrap();
        let text = succeeded("pg_dump", &output);
        let is_word = |line: &str| line.starts_with("\\restrict") || line.starts_with("\\unrestrict");
        let mut lines: Vec<String> = text.lines().filter(|line| !is_word(line)).map(str::to_owned).collect();
        lines.sort();
        lines
    }

    /// Two databases dump to the same lines.
    pub fn assert_same_dump(&self, one: &str, other: &str) {
        let (one, other) = (self.dump_lines(one), self.dump_lines(other));
        let only = |left: &[String], right: &[String]| {
            let right: BTreeSet<_> = right.iter().collect();
            left.iter().filter(|line| !right.contains(line)).take(20).cloned().collect::<Vec<_>>()
        };
        assert_eq!((only(&one, &other), only(&other, &one)), (Vec::new(), Vec::new()));
        assert_eq!(one.len(), other.len());
    }

    /// A client program of this server's version, set up to connect to it as the superuser.
    pub fn client_tool(&self, name: &str) -> Command {
        let own = self.binaries.join(name);
        let mut command = if own.is_file() { Command::new(own) } else { Command::new(name) };
        command
            .env("PGHOST", self.folder.path())
            .env("PGPORT", self.port.to_string())
            .env("PGUSER", "postgres")
            .env("LC_ALL", "C");
        command
    }

    fn server_tool(&self, name: &str, arguments: &[&str]) {
        let program = self.binaries.join(name);
        let mut command = if is_root() {
            let mut command = Command::new("runuser");
            command.args(["-u", "postgres", "--"]).arg(program);
            command
        } else {
            Command::new(program)
        };
        // What the server inherits it keeps open, so its output must not be a pipe that somebody waits for.
        run(command
            .args(arguments)
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null()));
    }

    fn data(&self) -> String {
        self.folder.path().join("data").display().to_string()
    }
}

/// A session that holds what its statements took.
pub struct Holder {
    child: Child,
    input: Option<ChildStdin>,
}

impl Holder {
    /// Runs more statements, which must print nothing, and does not wait for them.
    pub fn go_on(&mut self, statements: &str) {
        let input = self.input.as_mut().unwrap();
        writeln!(input, "{statements}").unwrap();
        input.flush().unwrap();
    }

    /// Whether the session was ended from outside. It is asked by running one more statement.
    pub fn is_ended(&mut self) -> bool {
        if let Some(input) = &mut self.input {
            let _ = writeln!(input, "SELECT 1;").and_then(|()| input.flush());
        }
        !self.finish()
    }

    /// Waits for the session's statements, ends it, and returns whether they all succeeded.
    pub fn finish(&mut self) -> bool {
        self.input = None;
        self.child.wait().unwrap().success()
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.input = None;
        let _ = self.child.wait();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.folder.path().join("data/postmaster.pid").exists() {
            self.stop("immediate");
        }
    }
}

/// The directory of initialised data directories, beside the test binaries of this build.
fn template_directory() -> PathBuf {
    let directory = std::env::current_exe().unwrap().with_file_name("postgresql-templates");
    std::fs::create_dir_all(&directory).unwrap();
    directory
}

pub(crate) fn is_root() -> bool {
    let output = Command::new("id").arg("-u").output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim() == "0"
}

pub(crate) fn run(command: &mut Command) {
    let status = command.status().unwrap();
    assert!(status.success(), "{command:?}");
}

fn succeeded(tool: &str, output: &Output) -> String {
    assert!(output.status.success(), "{tool}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn append(path: &Path, text: &str) {
    let mut file = std::fs::OpenOptions::new().append(true).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}
