//! What the tests share: a folder with a room and a sample CMDB, and runs of the program.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Once;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use rusqlite::Connection;
use serde_json::Value;
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_sample::{SampleSize, apply_day, create_sqlite};
use strongroom_testkit::copy_dir::copy_dir;
use strongroom_testkit::{faketime, port, wait};

use crate::support::network::Network;
use crate::support::schema;

/// Where commands run that no host has to itself.
const OPERATOR: &str = "operator";

/// A folder with a room, and databases beside it.
pub(crate) struct Place {
    folder: tempfile::TempDir,
    /// The hosts on which commands run, if not all on this machine itself.
    network: Option<Network>,
    /// Seconds added to the wall clock of each program that is started.
    clock_offset: AtomicI64,
}

/// Makes a sample CMDB in a place, which is registered nowhere yet.
pub(crate) fn sample(place: &Place) {
    create_sqlite(&place.path("cmdb.db"), SampleSize::SMALL, 1).unwrap();
}

/// Waits until midnight or noon UTC has passed, if it is near. The default policy takes a snapshot at those times,
/// which a test with a running host does not expect.
fn avoid_scheduled_backups() {
    const INTERVAL_SECONDS: u64 = 12 * 3600;
    const MARGIN_SECONDS: u64 = 120;
    let remaining = || INTERVAL_SECONDS - SystemClock.wall().0.unsigned_abs() / 1_000_000 % INTERVAL_SECONDS;
    assert!(wait::holds_within(Duration::from_secs(2 * MARGIN_SECONDS), || remaining() > MARGIN_SECONDS));
}

/// A run that has ended.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Place {
    /// An empty folder.
    pub(crate) fn empty() -> Self {
        Self::on(None)
    }

    /// An empty folder that hosts of a network have in common.
    pub(crate) fn on(network: Option<Network>) -> Self {
        static START: Once = Once::new();
        START.call_once(avoid_scheduled_backups);
        Self { folder: tempfile::tempdir().unwrap(), network, clock_offset: AtomicI64::new(0) }
    }

    /// The hosts, if there are some.
    pub(crate) const fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// An address at which a host can listen.
    pub(crate) fn address_of(&self, host: &str) -> String {
        let of_this_machine = || port::hold().unwrap().local_addr().unwrap().to_string();
        self.network.as_ref().map_or_else(of_this_machine, |network| network.address_of(host))
    }

    /// A folder with a room, and with a sample CMDB that is registered as `cmdb`.
    pub(crate) fn with_sample() -> Self {
        Self::with_sample_in(&[])
    }

    /// The same, in a room that was made with these options.
    pub(crate) fn with_sample_in(options: &[&str]) -> Self {
        let place = Self::empty();
        sample(&place);
        place.run(&[&["init"], options].concat()).done();
        place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
        place
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn room(&self) -> PathBuf {
        self.path("room")
    }

    pub(crate) fn url(&self, name: &str) -> String {
        format!("sqlite:{}", self.path(name).display())
    }

    /// Makes a database by a script, and registers it under a name.
    pub(crate) fn source(&self, name: &str, script: &str) {
        let file = format!("{name}.db");
        Connection::open(self.path(&file)).unwrap().execute_batch(script).unwrap();
        self.run(&["source", "add", name, &self.url(&file)]).done();
    }

    /// Runs a script in a database.
    pub(crate) fn change(&self, file: &str, script: &str) {
        Connection::open(self.path(file)).unwrap().execute_batch(script).unwrap();
    }

    /// Makes a database in which everything is called planted: its file, its tables and what stands in them. Gives the file.
    pub(crate) fn plant(&self) -> &'static str {
        let script = "CREATE TABLE planted_class (id INTEGER PRIMARY KEY, planted_column TEXT);
            CREATE VIEW planted_view AS SELECT planted_column FROM planted_class;
            INSERT INTO planted_class VALUES (1, 'a planted value');";
        self.change("planted-file.db", script);
        "planted-file.db"
    }

    /// Copies a database; gives the copy's name.
    pub(crate) fn copy_of(&self, file: &str, name: &str) -> String {
        let copied = Connection::open(self.path(file)).unwrap();
        copied.execute("VACUUM INTO ?1", [self.path(name).to_str().unwrap()]).unwrap();
        name.to_owned()
    }

    /// Lets a day go by in the sample.
    pub(crate) fn day(&self, seed: u64) -> u64 {
        apply_day(&Connection::open(self.path("cmdb.db")).unwrap(), seed, 10).unwrap()
    }

    /// The folder again, with all that lies in it. Sources stay where they are.
    pub(crate) fn copy(&self) -> Self {
        let copy = Self::empty();
        copy_dir(self.folder.path(), copy.folder.path());
        copy
    }

    /// The program, in this folder's room, with nothing of the environment that concerns it.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        self.command_at(OPERATOR, arguments)
    }

    /// The same, on a host.
    pub(crate) fn command_at(&self, host: &str, arguments: &[&str]) -> Command {
        let wrapper = self.network.as_ref().map_or_default(|network| network.on(host));
        self.command_under(&wrapper.iter().map(String::as_str).collect::<Vec<_>>(), arguments)
    }

    /// The wall clocks of programs that are started from now on are ahead by so many days.
    pub(crate) fn set_clocks_ahead(&self, days: i64) {
        self.clock_offset.store(days * 24 * 3600, Ordering::Relaxed);
    }

    /// Programs that are started from now on share a wall clock that reads this Unix time now, and runs on from there.
    pub(crate) fn set_clocks_to(&self, unix_seconds: i64) {
        self.clock_offset.store(unix_seconds - SystemClock.wall().0 / 1_000_000, Ordering::Relaxed);
    }

    /// The program, run by another one.
    pub(crate) fn command_under(&self, wrapper: &[&str], arguments: &[&str]) -> Command {
        let mut command = self.program_under(wrapper);
        command.arg("--room").arg(self.room()).args(arguments);
        command
    }

    /// The same without any argument, not even the room.
    pub(crate) fn program_under(&self, wrapper: &[&str]) -> Command {
        let words = [wrapper, &[env!("CARGO_BIN_EXE_strongroom")]].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("STRONGROOM_") && name != "STRONGROOM_PG_BIN" {
                command.env_remove(name);
            }
        }
        let offset = self.clock_offset.load(Ordering::Relaxed);
        if offset != 0 {
            let library = faketime::library();
            assert!(library.is_some(), "`faketime` is missing; scripts/check.sh installs it");
            command.env("LD_PRELOAD", library.unwrap());
            command.env("FAKETIME", format!("{offset:+}")).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        command.current_dir(self.folder.path());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Ran {
        self.command(arguments).output().unwrap().into()
    }

    /// Runs with `--json`, which must succeed; the document, or the last line, checked against its schema.
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let ran = self.run(&[arguments, &["--json"]].concat()).done();
        ran.documents().pop().unwrap()
    }

    /// The ids of the snapshots, the oldest first.
    pub(crate) fn snapshots(&self) -> Vec<String> {
        let listed = self.json(&["snapshots"]);
        listed.as_array().unwrap().iter().map(|facts| facts["snapshot"].as_str().unwrap().to_owned()).collect()
    }

    /// The one file below a folder of the room whose name ends so.
    pub(crate) fn find(&self, folder: &str, suffix: &str) -> PathBuf {
        files_below(&self.room().join(folder))
            .into_iter()
            .find(|path| path.to_string_lossy().ends_with(suffix))
            .unwrap()
    }

    /// A text without what differs from run to run.
    pub(crate) fn normal(&self, text: &str) -> String {
        text.replace(&self.folder.path().display().to_string(), "PLACE")
    }
}

/// The path of one of the four programs.
pub(crate) fn program(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_strongroom")).with_file_name(name);
    assert!(path.is_file(), "{} is missing: run this test with `--workspace`, which builds it", path.display());
    path
}

/// The response of a daemon's health endpoint to a request for its metrics.
pub(crate) fn metrics(address: &str) -> std::io::Result<String> {
    let mut stream = std::net::TcpStream::connect(address)?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    std::io::read_to_string(stream)
}

/// Whether a word stands in bytes, in whatever case.
pub(crate) fn stands_in(word: &str, bytes: &[u8]) -> bool {
    let word = word.to_ascii_lowercase();
    bytes.to_ascii_lowercase().windows(word.len()).any(|at| at == word.as_bytes())
}

/// The files that hold a word, of a folder and those below it.
pub(crate) fn holding(folder: &Path, word: &str) -> Vec<String> {
    let files = files_below(folder).into_iter();
    files.filter(|path| stands_in(word, &std::fs::read(path).unwrap())).map(|path| path.display().to_string()).collect()
}

/// The rows in a copy of a group's state, behind its header.
pub(crate) fn unpacked(copy: &Path) -> Vec<u8> {
    let bytes = std::fs::read(copy).unwrap();
    let begins = bytes.windows(4).position(|at| at == [0x28, 0xb5, 0x2f, 0xfd]).unwrap();
    zstd::decode_all(&bytes[begins..]).unwrap()
}

/// All files below a folder, sorted.
pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The files below a directory by relative path: the content of each file, or the target of a symbolic link.
pub(crate) fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let content = |path: &Path| match std::fs::read_link(path) {
        Ok(to) => to.into_os_string().into_encoded_bytes(),
        Err(_) => std::fs::read(path).unwrap(),
    };
    let files = files_below(folder).into_iter();
    files.map(|path| (path.strip_prefix(folder).unwrap().to_owned(), content(&path))).collect()
}

impl From<Output> for Ran {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

impl Ran {
    /// The run must have succeeded.
    #[track_caller]
    pub(crate) fn done(self) -> Self {
        self.ended_with(0)
    }

    /// The run must have ended with a code.
    #[track_caller]
    pub(crate) fn ended_with(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:#?}");
        self
    }

    /// The plan of a restore, whose exit code must say whether it is possible.
    #[track_caller]
    pub(crate) fn restore_plan(self) -> Value {
        let plan = self.documents().pop().unwrap();
        assert_eq!(self.code == Some(0), plan["possible"] == true, "{self:#?}");
        plan
    }

    /// What was printed for programs, line by line, each checked against its schema.
    pub(crate) fn documents(&self) -> Vec<Value> {
        let documents: Vec<Value> = self.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        for document in &documents {
            match document {
                Value::Array(parts) => parts.iter().for_each(schema::check),
                document => schema::check(document),
            }
        }
        documents
    }
}

/// Ends a process without a warning, and removes what a false clock leaves of it in shared memory.
pub(crate) fn kill(mut process: Child) {
    process.kill().unwrap();
    process.wait().unwrap();
    faketime::clean_up(process.id());
}
