//! An installation with a webhook, and the ways to damage it.

use std::path::PathBuf;
use std::process::Command;

use super::{create_room, finding};
use crate::harness::{Place, files_below};
use crate::hosts::{join, start};
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// A room that is not `up`.
    Stopped,
    /// One host.
    Single,
    /// The same on a small volume of its own.
    SmallVolume,
    /// A second host, `paris`, has a copy and the standby agent.
    TwoCopies,
}

/// A small file system in memory.
struct Volume(PathBuf);

impl Drop for Volume {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

pub(super) struct Subject {
    pub(super) berlin: Option<Running>,
    pub(super) paris: Option<Running>,
    pub(super) webhook: Webhook,
    _volume: Option<Volume>,
    pub(super) place: Place,
}

impl Subject {
    /// An installation with a full snapshot and an increment; `None` if its volume can't be mounted here.
    pub(super) fn new(layout: Layout) -> Option<Self> {
        let (place, webhook) = (Place::empty(), Webhook::start());
        if layout == Layout::SmallVolume {
            std::fs::create_dir(place.room()).unwrap();
            let mounted = Command::new("mount")
                .args(["-t", "tmpfs", "-o", "size=300m,mode=700", "none"])
                .arg(place.room())
                .output();
            if !mounted.is_ok_and(|it| it.status.success()) {
                strongroom_testkit::not_run::not_run("unattended: full volumes", "the right to mount a tmpfs");
                return None;
            }
        }
        let volume = (layout == Layout::SmallVolume).then(|| Volume(place.room()));
        create_room(&place);
        place.change(
            "cmdb.db",
            "CREATE TABLE host (id INTEGER PRIMARY KEY, name TEXT);
             WITH RECURSIVE n(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < 3000)
             INSERT INTO host SELECT id, hex(randomblob(16)) FROM n",
        );
        place.run(&["notify", "set", "--webhook", &webhook.url(), "--heartbeat", &webhook.heartbeat_url()]).done();
        place.run(&["backup", "cmdb"]).done();
        let berlin = (layout != Layout::Stopped).then(|| Running::up(&place));
        let paris = (layout == Layout::TwoCopies).then(|| {
            place.run(&["site", "add", "paris", "--region", "eu-west", "--jurisdiction", "FR"]).done();
            join(&place, "paris", "depot,agent");
            place
                .run(&["source", "set", "cmdb", "--jurisdictions", "DE,FR", "--copies", "2", "--standby", "paris"])
                .done();
            start(&place, "paris")
        });
        let subject = Self { berlin, paris, webhook, _volume: volume, place };
        subject.back_up();
        Some(subject)
    }

    /// Runs a command line, whose words have no spaces.
    pub(super) fn run(&self, line: &str) -> crate::harness::Ran {
        self.place.run(&line.split(' ').collect::<Vec<_>>())
    }

    /// The same for a command that must succeed.
    #[track_caller]
    pub(super) fn must(&self, line: &str) {
        self.run(line).done();
    }

    /// Changes the source, and takes a protected snapshot.
    pub(super) fn back_up(&self) {
        self.place.change("cmdb.db", "INSERT INTO ci VALUES (NULL)");
        self.must("backup cmdb --timeout 2m");
    }

    /// A host's files with an extension, the largest first.
    pub(super) fn files(&self, host: &str, extension: &str) -> Vec<PathBuf> {
        let mut files = files_below(&self.place.path(host).join("depot"));
        files.retain(|file| file.extension().is_some_and(|it| it == extension));
        files.sort_by_key(|file| std::cmp::Reverse(file.metadata().unwrap().len()));
        assert!(!files.is_empty(), "{host} has no {extension} file");
        files
    }

    /// The room's manifests, the oldest first.
    pub(super) fn manifests(&self) -> Vec<String> {
        let mut paths: Vec<String> = self.files("room", "manifest").iter().map(|it| it.display().to_string()).collect();
        paths.sort();
        paths
    }

    /// Rewrites the largest such file, without changing other links to it.
    pub(super) fn rewrite(&self, host: &str, extension: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let (file, new) = (self.files(host, extension).remove(0), self.place.path(host).join("new"));
        let mut bytes = std::fs::read(&file).unwrap();
        change(&mut bytes);
        std::fs::write(&new, bytes).unwrap();
        std::fs::rename(new, file).unwrap();
    }

    /// Flips a bit in that file. A second call repairs it.
    pub(super) fn corrupt(&self, host: &str, extension: &str) {
        self.rewrite(host, extension, |bytes| {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        });
    }

    pub(super) fn delete(&self, path: &str) {
        let path = self.place.path(path);
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }.unwrap();
    }

    pub(super) fn empty(&self, directory: &str) {
        for entry in std::fs::read_dir(self.place.path(directory)).unwrap() {
            self.delete(entry.unwrap().path().to_str().unwrap());
        }
    }

    /// Fills the small volume, except for some bytes.
    pub(super) fn fill(&self, left_bytes: u64) {
        let mut filler = std::fs::File::create(self.place.path("room/filler")).unwrap();
        let free = rustix::fs::statvfs(self.place.room()).map(|it| it.f_bavail * it.f_frsize).unwrap();
        let bytes = if left_bytes == 0 { u64::MAX } else { free - left_bytes };
        assert_eq!(
            std::io::copy(&mut std::io::Read::take(std::io::repeat(0), bytes), &mut filler).is_err(),
            left_bytes == 0
        );
    }

    #[track_caller]
    pub(super) fn wait_for_finding(&self, kind: &str) {
        wait_for(&self.place, &format!("the finding {kind}"), || finding(&self.place, kind).is_some());
    }

    #[track_caller]
    pub(super) fn wait_for_event(&self, kind: &str) {
        let is_sent = |event| self.webhook.events(event).iter().any(|it| it["kind"] == kind);
        wait_for(&self.place, &format!("the event {kind}"), || is_sent("warning") || is_sent(kind));
    }

    /// The state of each snapshot, the oldest first: protected, damaged, or neither.
    pub(super) fn states(&self) -> String {
        let state = |it: &serde_json::Value| match (it["protected"] == true, it["damaged"] == true) {
            (true, false) => 'P',
            (false, true) => 'D',
            _ => '-',
        };
        self.place.json(&["snapshots", "cmdb"]).as_array().unwrap().iter().map(state).collect()
    }

    /// Restores the newest snapshot, and compares it with the source.
    #[track_caller]
    pub(super) fn assert_restores(&self) {
        self.must("restore cmdb@latest --to sqlite:restored.db");
        self.assert_equals_source("restored.db");
        self.delete("restored.db");
    }

    #[track_caller]
    pub(super) fn assert_equals_source(&self, file: &str) {
        let query = "SELECT (SELECT group_concat(day) FROM ci) || (SELECT group_concat(name) FROM host)";
        let read = |file| -> String {
            rusqlite::Connection::open(self.place.path(file)).unwrap().query_row(query, [], |row| row.get(0)).unwrap()
        };
        assert!(read(file) == read("cmdb.db"), "{file} differs from the source");
    }
}
