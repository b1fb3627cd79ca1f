//! The second part of the demonstration: a coordinator, two depots and an agent as processes, one of which is killed.
//!
//! Owns these processes, which end with the demonstration, and what an operator would do to set them up. They listen on
//! loopback alone.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use strongroom_client::failure::{Attempt as _, Failure};
use strongroom_core::error::Code;

use super::cluster::pause;
use crate::app::App;

/// How long anything may take here.
const PATIENCE: Duration = Duration::from_mins(3);
/// The depots.
pub(super) const DEPOTS: [&str; 2] = ["north", "south"];
const MEMBER: &str = "member";
const AGENT: &str = "host";

/// Processes of one small installation.
pub(super) struct Sites<'a> {
    app: &'a App,
    folder: PathBuf,
    member: String,
    processes: BTreeMap<&'static str, (Vec<String>, Child)>,
}

impl Drop for Sites<'_> {
    fn drop(&mut self) {
        for (_, process) in self.processes.values_mut() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl<'a> Sites<'a> {
    /// Founds a group of one member, and has two depots and an agent join it.
    pub(super) fn found(folder: &Path, app: &'a App) -> Result<Self, Failure> {
        std::fs::create_dir(folder).attempt(|| format!("can't create the directory {}", folder.display()))?;
        let mut sites = Self { app, folder: folder.to_owned(), member: free_address()?, processes: BTreeMap::new() };
        let (data, listen) = (sites.path(MEMBER), sites.member.clone());
        let place = ["--region", "home", "--jurisdiction", "DE", "--trust-domain", "demo.example", "--operator", "you"];
        Self::run(&[&["coordinator", "init", &data, "--name", MEMBER, "--listen", &listen], &place[..]].concat())?;
        sites.start(MEMBER, &["coordinator", "run", &data])?;
        sites.wait("a leader", |sites| Ok(sites.ask(&["coordinator", "members"]).is_ok()))?;
        Self::run(&["key", "create", &sites.path("keys"), "--recovery", "DE"])?;
        for depot in DEPOTS {
            let address = free_address()?;
            sites.join("depot", depot, &["--listen", &address, "--capacity", "1000000000000"])?;
        }
        sites.join("agent", AGENT, &[])?;
        Ok(sites)
    }

    fn join(&mut self, role: &str, name: &'static str, options: &[&str]) -> Result<(), Failure> {
        let place = ["--region", "home", "--site", "home", "--name", name, "--quiet"];
        let token = self.ask(&[&["agent", "token", "--for", role], &place[..]].concat())?;
        let file = self.path("token");
        std::fs::write(&file, token.trim()).attempt(|| "can't write the token")?;
        let (data, member) = (self.path(name), self.member.clone());
        let enrol = [role, "enrol", &data, "--name", name, "--token-file", &file, "--endpoint", &member];
        Self::run(&[&enrol[..], options].concat())?;
        self.start(name, &[role, "run", &data])
    }

    /// What every verb needs that asks the group.
    pub(super) fn group(&self) -> [String; 4] {
        ["--endpoint".into(), self.member.clone(), "--identity".into(), self.path(&format!("{MEMBER}/operator"))]
    }

    /// The key that opens what the depots hold.
    pub(super) fn key(&self) -> String {
        self.path("keys/DE.key")
    }

    /// Has the agent protect a database, with a copy in each depot, and begins with the first snapshot.
    pub(super) fn protect(&self, name: &str, url: &str) -> Result<(), Failure> {
        let (agent, keyring) = (self.path(AGENT), self.path("keys/domain.keyring"));
        self.ask(&["source", "add", name, url, "--agent", &agent, "--keyring", &keyring])?;
        self.ask(&["schedule", "set", name, "--copies", "2"])?;
        self.ask(&["schedule", "run", name]).map(drop)
    }

    /// Ends a depot as a power cut would, as soon as it has begun to take packs in, and starts it again.
    pub(super) fn kill_while_packs_come(&mut self, depot: &'static str) -> Result<(), Failure> {
        let data = PathBuf::from(self.path(depot)).join("data");
        self.wait("an incoming pack", |_| Ok(has_packs(&data)))?;
        let Some((arguments, mut process)) = self.processes.remove(depot) else { return Ok(()) };
        process.kill().attempt(|| "can't kill the depot")?;
        process.wait().attempt(|| "can't wait for the depot")?;
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.start(depot, &arguments)
    }

    /// Waits until the newest snapshot lies in both depots.
    pub(super) fn wait_until_protected(&self, name: &str) -> Result<(), Failure> {
        self.wait("a protected snapshot", |sites| {
            let listed: Value = serde_json::from_str(&sites.ask(&["snapshots", name, "--json"])?)
                .map_err(|error| Failure::because(Code::Internal, "the snapshots can't be read", error))?;
            Ok(listed.as_array().and_then(|all| all.last()).is_some_and(|newest| newest["protected"] == true))
        })
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    fn start(&mut self, name: &'static str, arguments: &[&str]) -> Result<(), Failure> {
        let what = || format!("can't start {name}");
        let log = std::fs::File::options().create(true).append(true).open(self.folder.join(format!("{name}.log")));
        let process = program()?.args(arguments).stdout(Stdio::null()).stderr(log.attempt(what)?).spawn();
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        self.processes.insert(name, (arguments, process.attempt(what)?));
        Ok(())
    }

    fn ask(&self, arguments: &[&str]) -> Result<String, Failure> {
        let group = self.group();
        let group: Vec<&str> = group.iter().map(String::as_str).collect();
        Self::run(&[arguments, &group[..]].concat())
    }

    /// Runs a verb to its end; gives what it printed.
    fn run(arguments: &[&str]) -> Result<String, Failure> {
        let what = || format!("`strongroom {}` failed", arguments.join(" "));
        let ran = program()?.args(arguments).output().attempt(what)?;
        if ran.status.success() {
            return Ok(String::from_utf8_lossy(&ran.stdout).into_owned());
        }
        Err(Failure::because(Code::Internal, what(), String::from_utf8_lossy(&ran.stderr).trim().to_owned()))
    }

    fn wait(&self, what: &str, holds: impl Fn(&Self) -> Result<bool, Failure>) -> Result<(), Failure> {
        let deadline = self.app.clock.monotonic().plus(PATIENCE);
        while !holds(self)? {
            if self.app.clock.monotonic() > deadline {
                let failure = Failure::new(Code::Internal, format!("timed out waiting for {what}"));
                return Err(
                    failure.advise(format!("Run it again with --keep, and see the logs in {}.", self.folder.display()))
                );
            }
            pause();
        }
        Ok(())
    }
}

fn program() -> Result<Command, Failure> {
    let program = std::env::current_exe().attempt(|| "can't find the path of this executable")?;
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    Ok(command)
}

fn free_address() -> Result<String, Failure> {
    let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    Ok(address.attempt(|| "no port is free")?.to_string())
}

/// Whether any file of a pack is there, whole or not.
fn has_packs(folder: &Path) -> bool {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.into_iter().any(|path| {
        let kind = path.extension().and_then(|kind| kind.to_str());
        matches!(kind, Some("part" | "pack")) || (path.is_dir() && has_packs(&path))
    })
}
