//! `demo --console`: three sites, weeks of history and an open incident, for the visitor to repair.
//!
//! The history consists of real backups and drills in a stopped room whose clock is set back. That room then becomes
//! the cluster's first host.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_console::Options;
use strongroom_drill::{Drill, Overrides};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::agents::BackupRequest;
use strongroom_operations::protect::backup::backup;
use strongroom_platform::clock::{Clock, MonotonicTime, WallTime};

use super::NAME;
use super::cmdb::{Cmdb, SqliteCmdb};
use super::sites::{BERLIN, PARIS, Sites, init_berlin};
use super::story::{Teller, execute};
use crate::app::App;
use crate::commands::console::{of_host, serve};
use crate::exit::Exit;

const DAYS: u32 = 21;
const DAY_US: i64 = 86_400_000_000;
const SECOND_SOURCE: &str = "lab";
/// The items that change on each day of a week, for every thousand devices.
const EDITS: [u64; 7] = [34, 52, 41, 60, 28, 6, 4];
const ACCIDENT: &str = "UPDATE device SET status = 'decommissioned', owner_id = 1 WHERE id % 4 = 0";
const LATER_EDITS: &str = "UPDATE device SET model = 'upgraded' WHERE id % 4 = 0 AND id < 25";

struct PastClock {
    present: Arc<dyn Clock>,
    days_ago: u32,
}

impl Clock for PastClock {
    fn wall(&self) -> WallTime {
        WallTime(self.present.wall().0 - i64::from(self.days_ago) * DAY_US)
    }

    fn monotonic(&self) -> MonotonicTime {
        self.present.monotonic()
    }

    fn asleep(&self) -> Duration {
        self.present.asleep()
    }
}

fn in_the_past(app: &App, days_ago: u32) -> App {
    app.clone().with_clock(Arc::new(PastClock { present: Arc::clone(&app.clock), days_ago }))
}

/// Builds the installation, and serves its console until it is stopped.
pub(super) fn run(cmdb: &mut dyn Cmdb, folder: &Path, app: &App) -> Result<Exit, Failure> {
    let (hosts, profile) = (folder.join("sites"), folder.join("profile.toml"));
    let (mut teller, berlin) = (Teller::new(app, hosts.join(BERLIN)), app.within(hosts.join(BERLIN)));
    teller.chapter("Two CMDBs in Berlin, and three weeks of backups and drills");
    std::fs::write(&profile, include_str!("profile.toml")).attempt(|| "can't write the sample's profile")?;
    let mut second = SqliteCmdb::small(folder, SECOND_SOURCE);
    make_history(&berlin, &mut [(NAME, &mut *cmdb), (SECOND_SOURCE, &mut second)], &profile.to_string_lossy())?;

    teller.chapter("Paris and Ohio join");
    let sites = Sites::create(&hosts, app)?;
    sites.run(PARIS, &["source", "set", NAME, "--standby-url", &cmdb.standby_url()])?;
    for (name, countries, standby) in [(NAME, "DE,FR", PARIS), (SECOND_SOURCE, "DE,US", "none")] {
        teller.command(&[
            "source",
            "set",
            name,
            "--jurisdictions",
            countries,
            "--copies",
            "2",
            "--standby",
            standby,
            "--yes",
        ])?;
    }

    teller.chapter("An import goes wrong");
    logged(cmdb, app, "nightly-import", |it| it.execute(ACCIDENT))?;
    sites.back_up(SECOND_SOURCE)?;
    sites.back_up(NAME)?;
    logged(cmdb, app, "ann.lee", |it| it.execute(LATER_EDITS))?;
    teller
        .say("It has overwritten the status and the owner of every fourth device, and people have edited some since.");
    teller.say("In the console, choose \"Open the incident\" and revert it.");
    crate::render::progress::release_signals();
    serve(&of_host(&berlin), Options { settings: None, listen: Some("127.0.0.1:0") }, app)
}

fn make_history(berlin: &App, sources: &mut [(&str, &mut dyn Cmdb)], profile: &str) -> Result<(), Failure> {
    let start = in_the_past(berlin, DAYS);
    execute(&start, &init_berlin())?;
    for (name, cmdb) in sources.iter_mut() {
        cmdb.make()?;
        execute(
            &start,
            &["source", "add", name, &cmdb.url(), "--profile", profile, "--rpo", "2d", "--keep", "days_min=30"],
        )?;
    }
    for (day, edits) in (0..=DAYS).zip(EDITS.into_iter().cycle()) {
        let then = in_the_past(berlin, DAYS - day);
        for (name, cmdb) in sources.iter_mut() {
            let items = (edits + u64::from(day % 5)) * cmdb.count("SELECT count(*) FROM device")? / 1_000;
            logged(&mut **cmdb, &then, "discovery", |it| it.day(day, items).map(drop))?;
            // The scheduler takes today's backup.
            if day == DAYS {
                continue;
            }
            backup(&then, &BackupRequest { source: name, ..BackupRequest::default() })?;
            if day % 7 == 5 {
                let report = strongroom_drill::run(&then, &Drill::load(&then, name, false, Overrides::default())?)?;
                report.failure().map_or(Ok(()), Err)?;
            }
        }
        if day % 7 == 6 {
            berlin.output.say(format!("Week {}: seven backups and a drill of each source.", day / 7 + 1));
        }
    }
    Ok(())
}

/// Makes a change, and gives its entries in the CMDB's log this user and the clock's time.
fn logged(
    cmdb: &mut dyn Cmdb,
    app: &App,
    user: &str,
    change: impl FnOnce(&mut dyn Cmdb) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let last = cmdb.count("SELECT max(id) FROM history")?;
    change(cmdb)?;
    let now = app.clock.wall().to_rfc3339();
    cmdb.execute(&format!("UPDATE history SET actor = '{user}', at = '{now}' WHERE id > {last}"))
}
