//! Drills that a host runs on a schedule.
//!
//! A playbook has URLs and commands, so it stays on the host like a source's URL: the coordinator only sees results and
//! deadlines. Each drill is one file in the host's directory, with the key and identity that it runs with.

mod deadline;
mod scheduler;
mod server_version;
mod warm_standbys;

use std::path::{Path, PathBuf};

pub use scheduler::start;
use serde::{Deserialize, Serialize};
use strongroom_core::contract::{Cadence, Every};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::Text;
use strongroom_operations::protect::failover::warm::SavedAccess;

use crate::playbook::is_playbook;
use crate::{Drill, DrillPlan, Kind, Overrides, listing};

const DIRECTORY: &str = "drills";
const SECOND_US: i64 = 1_000_000;

/// When a drill runs, in the forms of a backup policy.
#[derive(Clone, Copy, Debug)]
pub enum When<'a> {
    /// At an interval, such as `1w`.
    Every(&'a str),
    /// At times of the day, such as `sun 03:00 Europe/Berlin`.
    At(&'a str),
}

/// The file of a scheduled drill.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Scheduled {
    drill: Drill,
    cadence: Cadence,
    /// The schedule as it was typed.
    schedule: String,
    added: WallTime,
    #[serde(flatten)]
    access: SavedAccess,
    /// Whether its first run follows the source's first snapshot, instead of waiting for a slot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    starts_early: bool,
}

/// A drill that this host runs on a schedule.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct ScheduledLine {
    /// The source or recovery set.
    pub subject: String,
    /// The drill's name.
    pub drill: String,
    /// Its kind.
    pub kind: Kind,
    /// Its schedule.
    pub schedule: String,
    /// When it is due. A time in the past means that it runs as soon as the host does.
    #[serde(serialize_with = "text::time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub next_start: Option<WallTime>,
}

/// The addition or removal of a scheduled drill.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct ScheduleChange {
    /// The drill.
    #[serde(flatten)]
    pub scheduled: ScheduledLine,
    /// What it would do now; null for a removal.
    pub plan: Option<DrillPlan>,
    /// Whether the change was made; false for a plan.
    pub done: bool,
}

/// The directory of the agent or host whose daemon runs the drills.
fn host(client: &Client) -> Option<&Path> {
    let defaults = &client.installation().defaults;
    let own = client.location.room.as_deref().filter(|_| defaults.directory.is_some());
    own.filter(|_| defaults.runs_drills).or(client.location.agent.as_deref()).or(own)
}

impl Scheduled {
    fn file(&self, extension: &str) -> String {
        format!("{DIRECTORY}/{}.{}.{extension}", self.drill.subject(), self.drill.name)
    }

    /// The first slot after its latest start. Slots that were missed are made up for by one run.
    fn due(&self, host: &Path, now: WallTime) -> Option<WallTime> {
        let started = std::fs::read_to_string(host.join(self.file("started"))).ok().and_then(|it| it.parse().ok());
        // A start that was noted under a wrong clock must not postpone all drills.
        let since_us = started.unwrap_or(0).max(self.added.0).min(now.0);
        let next_s = self.cadence.next_after(since_us / SECOND_US, jiff::tz::db()).ok()??;
        Some(WallTime(next_s.saturating_mul(SECOND_US)))
    }

    fn line(&self, host: &Path, now: WallTime) -> ScheduledLine {
        ScheduledLine {
            subject: self.drill.subject().to_owned(),
            drill: self.drill.name.clone(),
            kind: self.drill.playbook.kind,
            schedule: self.schedule.clone(),
            next_start: self.due(host, now),
        }
    }
}

/// The scheduled drills of a host; an error for each file that can't be read.
fn read_all(host: &Path) -> Vec<Result<Scheduled, Failure>> {
    let entries = std::fs::read_dir(host.join(DIRECTORY)).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> =
        entries.map(|it| it.path()).filter(|it| it.extension().is_some_and(|it| it == "json")).collect();
    paths.sort();
    let read = |path: &PathBuf| {
        let what = || format!("can't read the scheduled drill {}", path.display());
        serde_json::from_slice(&std::fs::read(path).attempt(what)?).attempt(what)
    };
    paths.iter().map(read).collect()
}

fn readable(client: &Client, host: &Path) -> Vec<Scheduled> {
    let warn = |failure: Failure| client.warn(failure.chain().join(": "));
    read_all(host).into_iter().filter_map(|read| read.map_err(warn).ok()).collect()
}

/// The drills that this host runs.
pub fn list(client: &Client) -> Result<Vec<ScheduledLine>, Failure> {
    let Some(host) = host(client) else { return Ok(Vec::new()) };
    Ok(readable(client, host).iter().map(|it| it.line(host, client.clock.wall())).collect())
}

fn require_host(client: &Client) -> Result<&Path, Failure> {
    host(client).filter(|host| host.is_dir()).ok_or_else(|| {
        Failure::new(Code::Usage, "this host has no room or agent that could run scheduled drills").advise(
            "Run the command on a host that runs `strongroom up`, or name an agent's directory with --agent DIR.",
        )
    })
}

/// Schedules a drill on this host, in place of one with the same source and name. It must be able to run now.
pub fn add(client: &Client, drill: Drill, when: When<'_>, is_plan: bool) -> Result<ScheduleChange, Failure> {
    let (host, scheduled) = (require_host(client)?, Scheduled::new(client, drill, when)?);
    let plan = crate::plan(&scheduler::unattended(client.clone()), &scheduled.drill)?;
    if !is_plan {
        scheduled.save(client, host)?;
    }
    Ok(ScheduleChange { scheduled: scheduled.line(host, client.clock.wall()), plan: Some(plan), done: !is_plan })
}

/// The default drill of a source, validated and not yet scheduled. The source need not exist yet.
#[doc(hidden)]
pub struct DefaultDrill(Scheduled);

impl DefaultDrill {
    /// Validates an interval: `daily`, `weekly`, `monthly`, or a duration such as `2w`.
    pub fn plan(client: &Client, source: &str, interval: &str) -> Result<Self, Failure> {
        require_host(client)?;
        let every = match interval.trim().to_ascii_lowercase().as_str() {
            "daily" => "1d",
            "weekly" => "1w",
            "monthly" => "30d",
            _ => interval,
        };
        let drill = Drill::load(client, source, false, Overrides::default())?;
        Text::of("drill", every).minutes().map_err(|error| {
            Failure::from(error).advise("Give --drill daily, weekly, monthly, or a duration such as 2w.")
        })?;
        let scheduled = Scheduled::new(client, drill, When::Every(every))?;
        Ok(Self(Scheduled { starts_early: true, ..scheduled }))
    }

    /// Its name among the source's drills.
    pub fn name(&self) -> &str {
        self.0.drill.name()
    }

    /// Its schedule, such as `every 1w`.
    pub fn schedule(&self) -> &str {
        &self.0.schedule
    }

    /// Schedules it on this host. Its first run follows the source's first snapshot.
    pub fn save(&self, client: &Client) -> Result<(), Failure> {
        self.0.save(client, require_host(client)?)
    }
}

/// Why this process could not open the key for a scheduled drill, if it could not.
#[doc(hidden)]
pub fn key_problem(client: &Client) -> Option<Failure> {
    strongroom_operations::read::browse::open_key(&scheduler::unattended(client.clone())).err()
}

impl Scheduled {
    fn save(&self, client: &Client, host: &Path) -> Result<(), Failure> {
        let what = || "can't store the scheduled drill";
        let json = serde_json::to_string_pretty(self).attempt(what)?;
        Home::open(host).and_then(|home| home.write(&self.file("json"), &json)).attempt(what)?;
        self.publish_deadline(client);
        Ok(())
    }

    fn new(client: &Client, drill: Drill, when: When<'_>) -> Result<Self, Failure> {
        let now = client.clock.wall();
        let (cadence, schedule) = match when {
            When::Every(text) => {
                (Cadence::Every(Every { minutes: Text::of("every", text).minutes()? }), format!("every {text}"))
            }
            When::At(text) => (Cadence::Calendar(Text::of("at", text).calendar()?), format!("at {text}")),
        };
        let next = cadence.next_after(now.0 / SECOND_US, jiff::tz::db());
        if next
            .map_err(|error| Failure::because(Code::Usage, format!("the schedule `{schedule}` is not valid"), error))?
            .is_none()
        {
            return Err(Failure::new(Code::Usage, format!("the schedule `{schedule}` never runs"))
                .advise("Give an interval such as --every 1w."));
        }
        let access = SavedAccess::of(&client.location)?;
        Ok(Self { drill, cadence, schedule, added: now, access, starts_early: false })
    }
}

/// Removes a drill from this host's schedule. Its results stay. The subject is a playbook, a source or a
/// recovery set; without a name, a source or set must have one drill.
pub fn remove(client: &Client, subject: &str, name: Option<&str>, is_plan: bool) -> Result<ScheduleChange, Failure> {
    let overrides = Overrides { name: name.map(str::to_owned), ..Overrides::default() };
    let playbook = is_playbook(subject).then(|| Drill::load(client, subject, false, overrides)).transpose()?;
    let (subject, name) = playbook.as_ref().map_or((subject, name), |drill| (drill.subject(), Some(drill.name())));
    let mut found = host(client).map_or_default(|host| readable(client, host));
    found.retain(|it| it.drill.subject() == subject && name.is_none_or(|name| name == it.drill.name));
    if let Some(name) = name.filter(|_| found.is_empty())
        && deadline::expected(client, subject).is_ok_and(|drills| drills.contains(name))
    {
        return remove_of_lost_host(client, subject, name, is_plan);
    }
    let host = require_host(client)?;
    let scheduled = match found.as_slice() {
        [only] => only,
        [] => {
            let what =
                format!("this host has no scheduled drill {}of {subject}", name.map_or_default(|it| format!("{it} ")));
            return Err(Failure::new(Code::NotFound, what).advise("List them with `strongroom drill ls`."));
        }
        several => {
            let names: Vec<&str> = several.iter().map(|it| it.drill.name()).collect();
            return Err(Failure::new(Code::Ambiguous, format!("{subject} has {} scheduled drills", names.len()))
                .advise(format!("Choose one with --name: {}.", names.join(", "))));
        }
    };
    let line = ScheduledLine { next_start: None, ..scheduled.line(host, client.clock.wall()) };
    if !is_plan {
        std::fs::remove_file(host.join(scheduled.file("json"))).attempt(|| "can't remove the scheduled drill")?;
        // They do not exist before the first run.
        for extension in ["started", server_version::EXTENSION] {
            drop(std::fs::remove_file(host.join(scheduled.file(extension))));
        }
        if let Err(failure) = deadline::withdraw(client, subject, &line.drill) {
            let (why, drill) = (failure.chain().join(": "), &line.drill);
            client
                .warn(format!("{why}. To keep it from becoming overdue: strongroom drill rm {subject} --name {drill}"));
        }
    }
    Ok(ScheduleChange { scheduled: line, plan: None, done: !is_plan })
}

/// Stops expecting a drill that another host has scheduled.
fn remove_of_lost_host(client: &Client, subject: &str, name: &str, is_plan: bool) -> Result<ScheduleChange, Failure> {
    client.warn("this host does not run the drill. If its own host still does, remove it there too");
    if !is_plan {
        deadline::withdraw(client, subject, name)?;
    }
    let results = listing::list(client, None, false)?.results;
    let known = results.iter().find(|it| it.result.drill == name).map_or(name, |it| &it.result.kind);
    let kind = [Kind::Records, Kind::RegionLoss].into_iter().find(|kind| kind.word() == known).unwrap_or(Kind::Full);
    let (subject, drill, schedule) = (subject.to_owned(), name.to_owned(), "on another host".to_owned());
    Ok(ScheduleChange {
        scheduled: ScheduledLine { subject, drill, kind, schedule, next_start: None },
        plan: None,
        done: !is_plan,
    })
}
