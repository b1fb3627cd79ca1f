//! Depots and agents as processes, around a group that runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use strongroom_testkit::wait;

use crate::harness::{Place, files_below, kill};
use crate::support::daemons::Daemons;

/// How long changes are waited for.
const CHANGES_TIME_MAX: Duration = Duration::from_millis(500);

/// An installation: a group, and whoever works for it.
pub(crate) struct Site {
    pub(crate) place: Arc<Place>,
    pub(crate) daemons: Daemons,
    /// By name: what it is, and its process.
    parts: BTreeMap<String, (&'static str, Option<Child>)>,
}

impl Drop for Site {
    fn drop(&mut self) {
        for name in self.parts.keys().cloned().collect::<Vec<_>>() {
            self.kill(&name);
        }
    }
}

impl Site {
    pub(crate) fn new(place: Arc<Place>, daemons: Daemons) -> Self {
        place.json(&["key", "create", "keys", "--recovery", "DE"]);
        Self { place, daemons, parts: BTreeMap::new() }
    }

    /// Enrols a depot or an agent at a site, whose region has the same name.
    pub(crate) fn enrol(&mut self, role: &'static str, name: &str, site: &str, options: &[&str]) {
        let token = ["agent", "token", "--for", role, "--region", site, "--site", site, "--name", name, "--quiet"];
        let file = self.place.path("part-token");
        std::fs::write(&file, self.daemons.ask(&token).done().out.trim()).unwrap();
        let (file, members) = (file.display().to_string(), self.daemons.running().join(","));
        let enrol = [role, "enrol", name, "--name", name, "--token-file", &file, "--endpoint", &members];
        self.place.run(&[&enrol[..], options].concat()).done();
        self.parts.insert(name.to_owned(), (role, None));
        self.start(name);
    }

    pub(crate) fn enrol_depot(&mut self, name: &str) {
        self.enrol_depot_at(name, "here");
    }

    pub(crate) fn enrol_depot_at(&mut self, name: &str, site: &str) {
        let address = self.place.address_of(name);
        self.enrol("depot", name, site, &["--listen", &address, "--capacity", "1000000000000"]);
    }

    pub(crate) fn enrol_agent(&mut self, name: &str) {
        self.enrol("agent", name, "here", &[]);
    }

    /// Founds another group, to which everybody who took part in the old one comes with what he has but his name.
    pub(crate) fn begin_anew(&mut self, member: &str) {
        self.stop_all();
        self.daemons = Daemons::found(Arc::clone(&self.place), member);
        for (name, (role, _)) in std::mem::take(&mut self.parts) {
            for file in ["identity.pem", "root.pem", "config.toml"] {
                std::fs::remove_file(self.place.path(&name).join(file)).unwrap();
            }
            if role == "depot" { self.enrol_depot(&name) } else { self.enrol_agent(&name) }
        }
    }

    /// Founds the group anew from a copy of its state, with a member in another's place, and runs it.
    pub(crate) fn recover(&mut self, lost: &str, name: &str, backup: &str) {
        let shown = self.place.json(&["coordinator", "recover", "--plan", "--backup", backup]);
        let recover = self.daemons.recovery_in_place_of(lost, name, &["--backup", backup]);
        let recover: Vec<&str> = recover.iter().map(String::as_str).collect();
        self.place.json(&[&recover[..], &["--yes", shown["digest"].as_str().unwrap()]].concat());
        self.daemons.use_identity(&self.daemons.folder(name).join("operator"));
        self.daemons.start(name);
        self.daemons.wait_for("a leader", |it| it.ask(&["coordinator", "members"]).code == Some(0));
    }

    /// Runs a depot or an agent.
    pub(crate) fn start(&mut self, name: &str) {
        let log = std::fs::File::options().create(true).append(true).open(self.place.path(&format!("{name}.log")));
        let (role, process) = self.parts.get_mut(name).unwrap();
        let mut command = self.place.command_at(name, &["-v", role, "run", name]);
        *process = Some(command.stdout(Stdio::null()).stderr(log.unwrap()).spawn().unwrap());
    }

    /// Ends a depot or an agent as a power cut would.
    pub(crate) fn kill(&mut self, name: &str) {
        if let Some(process) = self.parts.get_mut(name).and_then(|(_, process)| process.take()) {
            kill(process);
        }
    }

    /// Sends a signal to a depot or an agent.
    pub(crate) fn signal(&self, name: &str, signal: rustix::process::Signal) {
        let process = self.parts[name].1.as_ref().unwrap();
        rustix::process::kill_process(rustix::process::Pid::from_child(process), signal).unwrap();
    }

    /// Runs a depot or an agent anew, with lines in its settings in the place of those with the same keys.
    pub(crate) fn configure(&mut self, name: &str, lines: &[&str]) {
        self.kill(name);
        let file = self.place.path(name).join("config.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        let stays = |old: &&str| !lines.iter().any(|new| new.split(' ').next() == old.split(' ').next());
        std::fs::write(file, lines.iter().copied().chain(text.lines().filter(stays)).collect::<Vec<_>>().join("\n"))
            .unwrap();
        self.start(name);
    }

    /// Ends a process, whatever it is, as a power cut would, and runs it again.
    pub(crate) fn hit(&mut self, name: &str) {
        if self.parts.contains_key(name) {
            self.kill(name);
            self.start(name);
        } else {
            self.daemons.kill(name);
            self.daemons.start(name);
        }
    }

    /// Waits until so many times something has changed in what agents and depots keep; not long, since nothing may.
    pub(crate) fn wait_for_changes(&self, changes: usize) {
        let look = || -> Vec<_> { self.parts.keys().flat_map(|name| files_below(&self.place.path(name))).collect() };
        let (mut seen, mut before) = (0, look());
        let _ = wait::holds_within(CHANGES_TIME_MAX, || {
            let now = look();
            seen += usize::from(now != before);
            before = now;
            seen >= changes
        });
    }

    /// Orders runs until there is a snapshot that nobody knew before, and all are protected.
    pub(crate) fn run_until_protected(&self, name: &str) {
        let before = self.snapshots(name).len();
        self.daemons.wait_for("a new protected snapshot", |daemons| {
            let known = self.snapshots(name);
            // With further runs, the newest snapshot might always be waiting for its copies.
            if known.len() <= before {
                daemons.ask(&["schedule", "run", name]);
            }
            known.len() > before && known.iter().all(|it| it["protected"] == true)
        });
    }

    /// Orders runs until there are so many snapshots, protected or not. One more run may be in progress then.
    pub(crate) fn run_until_committed(&self, name: &str, snapshots: usize) {
        self.daemons.wait_for("a new snapshot", |daemons| {
            let is_reached = self.snapshots(name).len() >= snapshots;
            if !is_reached {
                daemons.ask(&["schedule", "run", name]);
            }
            is_reached
        });
    }

    /// Ends all depots and agents.
    pub(crate) fn stop_all(&mut self) {
        for name in self.parts.keys().cloned().collect::<Vec<_>>() {
            self.kill(&name);
        }
    }

    /// Has an agent protect a database, with so many copies.
    pub(crate) fn protect(&self, name: &str, url: &str, agent: &str, copies: u8) {
        let agent = self.place.path(agent).display().to_string();
        self.daemons.ask(&["source", "add", name, url, "--agent", &agent, "--keyring", "keys/domain.keyring"]).done();
        self.daemons.ask(&["schedule", "set", name, "--copies", &copies.to_string()]).done();
    }

    /// The snapshots of a source, the oldest first.
    pub(crate) fn snapshots(&self, name: &str) -> Vec<Value> {
        self.daemons.json(&["snapshots", name]).as_array().unwrap().clone()
    }

    /// Has a run of a source begin, and waits until it is over and there are so many snapshots, all of them protected. Gives
    /// its id. The group orders the first run of a source by itself, which may come before this one.
    pub(crate) fn run(&self, name: &str, snapshots: usize) -> String {
        let asked = self.daemons.json(&["schedule", "run", name]);
        let run = asked["run"].as_str().unwrap().to_owned();
        self.daemons.wait_for("the end of a run", |daemons| {
            daemons.logs().lines().any(|line| line.contains("a run is over") && line.contains(&run))
        });
        self.wait_for(name, snapshots);
        run
    }

    /// What a depot, an agent or a member has logged.
    pub(crate) fn log(&self, name: &str) -> String {
        std::fs::read_to_string(self.place.path(&format!("{name}.log"))).unwrap()
    }

    /// Waits until there are so many snapshots, all of them protected.
    pub(crate) fn wait_for(&self, name: &str, snapshots: usize) {
        self.daemons.wait_for("a protected snapshot", |_| {
            let known = self.snapshots(name);
            known.len() >= snapshots && known.iter().all(|it| it["protected"] == true)
        });
    }

    /// The folder of a source in a depot.
    pub(crate) fn depot_of(&self, depot: &str, name: &str) -> PathBuf {
        let sources = self.daemons.json(&["source", "ls"]);
        let source = sources.as_array().unwrap().iter().find(|it| it["source"] == name).unwrap();
        let text = |key: &str| source[key].as_str().unwrap().to_owned();
        self.place.path(depot).join("data").join(text("domain")).join(text("id"))
    }
}
