//! A running installation whose source `cmdb` is continuous.

use std::sync::Arc;

use serde_json::Value;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::database::Database;
use crate::cluster::site::Site;
use crate::harness::{Place, Ran};
use crate::support::daemons::Daemons;
use crate::up::{Running, wait_for};

/// A value for `--at` that is ten to eleven hours away. The default schedule would take a snapshot in any test that
/// runs across a full hour.
pub(crate) fn distant_time() -> String {
    format!("{:02}:00", (SystemClock.wall().0 / 3_600_000_000 + 11) % 24)
}

pub(crate) struct Continuous {
    /// The process of a room. Dropping it kills the room.
    pub(crate) running: Option<Running>,
    /// A cluster: the member `m0`, the depots `d1` and `d2`, and the agent `a1`.
    pub(crate) site: Option<Site>,
    pub(crate) place: Arc<Place>,
    pub(crate) database: Database,
}

impl Continuous {
    /// Starts a room with `up`, and waits until its journal runs.
    pub(crate) fn up(database: Database) -> Self {
        let url = database.url("cmdb");
        Self::up_at(database, &url)
    }

    /// The same for a source at another URL.
    pub(crate) fn up_at(database: Database, url: &str) -> Self {
        let place = Arc::new(Place::empty());
        place.run(&["init"]).done();
        place.run(&["source", "add", "cmdb", url]).done();
        place.run(&["source", "set", "cmdb", "--continuous", "--at", &distant_time()]).done();
        let this = Self { running: Some(Running::up(&place)), site: None, place, database };
        this.sync();
        this
    }

    /// Starts a cluster that keeps two copies, and waits until its journal runs. The agent has no key.
    pub(crate) fn cluster(database: Database) -> Self {
        let url = database.url("cmdb");
        Self::cluster_at(database, &url)
    }

    /// The same for a source at another URL.
    pub(crate) fn cluster_at(database: Database, url: &str) -> Self {
        let place = Arc::new(Place::empty());
        let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
        site.enrol_depot("d1");
        site.enrol_depot("d2");
        site.enrol_agent("a1");
        site.protect("cmdb", url, "a1", 2);
        site.wait_for("cmdb", 1);
        let this = Self { running: None, site: Some(site), place, database };
        this.run(&format!("source set cmdb --continuous --at {}", distant_time())).done();
        this.sync();
        this
    }

    /// Runs a command line, which is split at spaces, with the key in its environment.
    pub(crate) fn run(&self, line: &str) -> Ran {
        let arguments: Vec<&str> = line.split(' ').collect();
        match &self.site {
            Some(site) => {
                site.daemons.command(&arguments).env("STRONGROOM_KEY", "keys/DE.key").output().unwrap().into()
            }
            None => self.place.run(&arguments),
        }
    }

    /// Runs a command line with `--json`, which must succeed, and returns its last document.
    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(self.run(&format!("{line} --json")).done().out.lines().last().unwrap()).unwrap()
    }

    /// Waits until `status` reports that everything committed so far is recoverable, and returns that time.
    #[track_caller]
    pub(crate) fn sync(&self) -> String {
        let now = SystemClock.wall();
        wait_for(&self.place, "the journal to reach the depots", || self.recoverable_until() >= Some(now));
        now.to_rfc3339()
    }

    fn recoverable_until(&self) -> Option<WallTime> {
        let status: Value = serde_json::from_str(self.run("status --json").out.lines().next()?).ok()?;
        let source = status["sources"].as_array()?.iter().find(|it| it["name"] == "cmdb")?;
        WallTime::parse(
            source["journal"]["recoverable_until"].as_str().filter(|_| source["journal"]["state"] == "following")?,
        )
    }
}
