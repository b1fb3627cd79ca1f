//! Refreshes a warm standby after each snapshot and erasure, and drops it where the source may no longer be stored.

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_connector::source::Severity;
use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};

use super::reported::{self, MODIFIED, Refreshed};
use super::store::{self, Attempted, Database, Progress, Saved, WarmStandby};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::stored_policy::read_source;
use crate::protect::failover::depots::StandbyDepots;
use crate::protect::failover::plan::{Hosts, newest_snapshots};
use crate::protect::failover::takeover::blocked;
use crate::protect::failover::{Options, target};
use crate::read::reader::SelectedSnapshot;
use crate::restore::full::{self, FullRestore, Restored};
use crate::sources::standby;

/// Without a new snapshot, all rows are compared at this interval.
const CHECK_INTERVAL_US: i64 = 24 * 3_600_000_000;
/// A refresh that failed is repeated after ten times its duration, but no sooner than this.
const RETRY_PAUSE_US_MIN: i64 = 60_000_000;

/// The settings that a command is about to change.
#[derive(Default)]
pub(super) struct Planned<'a> {
    pub(super) standby: Option<&'a str>,
    pub(super) target: Option<StandbyTarget>,
}

/// What a warm standby should hold now.
pub(super) struct Goal {
    coordinator: Coordinator,
    hosts: Hosts,
    pub(super) row: SourceRow,
    pub(super) target: StandbyTarget,
    site: String,
    /// The region whose loss it prepares for, unless that is its own.
    lost_region: Option<String>,
    /// The snapshot that a failover would restore.
    pub(super) snapshot: Option<SnapshotRow>,
    erased: Option<WallTime>,
    /// Why this host must not hold the source, or is not its standby.
    pub(super) refusal: Option<Failure>,
}

impl Goal {
    /// `source` is a name or an id.
    pub(super) fn read(
        client: &Client,
        folder: &AgentFolder,
        source: &str,
        planned: Planned<'_>,
    ) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let ((row, policy), hosts) = (read_source(&mut coordinator, source)?, Hosts::read(client, &mut coordinator)?);
        let name = rows::name(&row);
        let own = hosts.topology.agent(&folder.agent().to_string()).ok_or_else(|| {
            blocked("this host's agent is not in the cluster".to_owned(), "See the agents with `strongroom agent ls`.")
        })?;
        let target =
            planned.target.map_or_else(|| standby::saved(folder, name), |it| Ok(Some(it)))?.ok_or_else(|| {
                let standby =
                    Some(row.standby.as_str()).filter(|it| !it.is_empty()).unwrap_or("that is to be the standby");
                let next = format!("Run the command on the host of the agent {standby}, with --standby-url URL.");
                blocked(format!("this host has no standby database for {name}"), next)
            })?;
        let is_standby = planned.standby.unwrap_or(&row.standby) == own.name && hosts.origin(&row) != Some(own);
        let refusal = hosts.topology.require_agent(name, &policy, own).err().or_else(|| {
            let next = format!(
                "Name it with `strongroom source set {name} --standby {}` while another agent has the source, or end \
                 the warm standby: strongroom source set {name} --no-warm-standby",
                own.name
            );
            (!is_standby)
                .then(|| blocked(format!("this host's agent, {}, is not the standby of {name}", own.name), next))
        });
        let lost_region = hosts.origin(&row).map(|agent| hosts.region_of(&agent.site));
        let (lost_region, site) = (lost_region.filter(|it| *it != hosts.region_of(&own.site)), own.site.clone());
        let depots = StandbyDepots { hosts: &hosts, site: &site, lost_region: lost_region.as_deref() };
        let snapshot = depots.newest(&newest_snapshots(&mut coordinator, &row.source)?).cloned();
        let erased = coordinator.erasures(&row)?.entries.iter().map(|it| it.changed).max();
        Ok(Self { coordinator, hosts, row, target, site, lost_region, snapshot, erased, refusal })
    }

    fn key(&self, client: &Client) -> String {
        let (snapshot, refusal) = (self.snapshot.as_ref().map(|it| &it.snapshot), self.refusal.as_ref());
        format!("{snapshot:?} {:?} {:?} {}", self.erased, refusal.map(Failure::code), client.redact(&self.target.url))
    }

    pub(super) fn open(&mut self, client: &Client) -> Result<SelectedSnapshot, Failure> {
        let depots = StandbyDepots { hosts: &self.hosts, site: &self.site, lost_region: self.lost_region.as_deref() };
        Ok(depots.open_snapshot(client, &mut self.coordinator, &self.row)?.1)
    }

    /// Refuses a target that an application may be using.
    pub(super) fn require_no_source(&self, client: &Client) -> Result<(), Failure> {
        if !target::request(&self.target, Options::default()).to.is_source(client)? {
            return Ok(());
        }
        let (name, url) = (rows::name(&self.row), client.redact(&self.target.url));
        let next = format!("Name another database: strongroom source set {name} --standby-url URL --warm-standby");
        Err(blocked(format!("the standby database {url} is a registered source"), next))
    }

    /// Plans a full restore.
    pub(super) fn prepare<'a>(
        &'a self,
        client: &'a Client,
        selected: SelectedSnapshot,
        replace: bool,
    ) -> Result<FullRestore<'a>, Failure> {
        let request = target::request(&self.target, Options { replace, ..Options::default() });
        FullRestore::prepare(client, selected, request).map_err(|failure| match failure.code() {
            Code::TargetNotEmpty => failure.advise(
                "A warm standby starts from an empty database. Drop this one if it is not needed, or name another with \
                 --standby-url.",
            ),
            _ if failure.next().contains("--no-owner") => failure.advise("Create these roles on the standby's server."),
            _ => failure,
        })
    }
}

/// Refreshes a source's warm standby on this host, if there is a reason to. Returns the snapshot if it did.
pub fn refresh_if_due(client: &Client, folder: &AgentFolder, name: &str) -> Result<Option<SnapshotId>, Failure> {
    let Some(saved) = store::read(folder, name)? else { return Ok(None) };
    let client = &saved.access.applied_to(client.clone().without_totp());
    let id = saved.source.to_string();
    let is_removed = || Ok::<_, Failure>(Coordinator::look(client)?.sources()?.values().all(|row| row.source != id));
    let goal = match Goal::read(client, folder, &id, Planned::default()) {
        Err(_) if is_removed()? => return follow_removal(client, folder, name).map(|()| None),
        goal => goal?,
    };
    let is_waiting = |it: &Attempted| {
        it.goal == goal.key(client) && (0..it.pause_us).contains(&(client.clock.wall().0 - it.ended.0))
    };
    if saved.attempted.as_ref().is_some_and(is_waiting) {
        return Ok(None);
    }
    drop(goal);
    // A command may have finished a refresh meanwhile.
    let ended = |saved: &Saved| saved.attempted.as_ref().map(|it| it.ended);
    let standby = WarmStandby::lock(folder, name)?.filter(|it| ended(&it.saved) == ended(&saved));
    standby.map_or(Ok(None), |standby| refresh(client, folder, standby))
}

/// A removed source keeps its warm standby as it is, and an erased one loses it.
fn follow_removal(client: &Client, folder: &AgentFolder, name: &str) -> Result<(), Failure> {
    let Some(mut standby) = WarmStandby::lock(folder, name)? else { return Ok(()) };
    if Coordinator::look(client)?.retention(&standby.saved.source.to_string())?.deletions.erased.is_none() {
        return Ok(());
    }
    standby::saved(folder, name)?.map(|target| drop_database(client, &mut standby, &target)).transpose()?;
    standby.forget()
}

/// Drops the database, unless Strongroom has not created it or it has become a source.
fn drop_database(client: &Client, standby: &mut WarmStandby, target: &StandbyTarget) -> Result<(), Failure> {
    let database = standby.database(client, target, RestoreOptions::default());
    if standby.saved.database_at(client, target).is_none() || database.to.is_source(client)? {
        return Ok(());
    }
    database.remove()?;
    client.warn(format!("dropped the warm standby {}, which may no longer be stored here", client.redact(&target.url)));
    standby.saved.database = None;
    standby.save()
}

/// Refreshes a warm standby now, and reports the result to the coordinator.
pub(super) fn refresh(
    client: &Client,
    folder: &AgentFolder,
    mut standby: WarmStandby,
) -> Result<Option<SnapshotId>, Failure> {
    // It is read under the lock, so that a takeover can't have started unseen.
    let (source, began) = (standby.saved.source, client.clock.monotonic());
    let mut goal = Goal::read(client, folder, &source.to_string(), Planned::default())?;
    if goal.row.move_state.is_some() {
        return Ok(None);
    }
    if goal.row.facts.as_ref().is_some_and(|facts| facts.agent == folder.agent().0) {
        return standby.end(client).map(|()| None);
    }
    let key = goal.key(client);
    let is_repeated = standby.saved.attempted.as_ref().is_some_and(|it| it.goal == key);
    let result = match goal.refusal.take() {
        None if goal.snapshot.is_none() => return Ok(None),
        None => bring_up_to_date(client, &mut standby, &mut goal, is_repeated),
        Some(refusal) => Err(refusal),
    };
    if result.as_ref().is_err_and(|failure| failure.code() == Code::ResidencyRefused) {
        drop_database(client, &mut standby, &goal.target)?;
    }
    let took_us = i64::try_from(client.clock.monotonic().since(began).as_micros()).unwrap_or(i64::MAX);
    let pause_us = if result.is_ok() { CHECK_INTERVAL_US } else { took_us.saturating_mul(10).max(RETRY_PAUSE_US_MIN) };
    let reported = reported::report(client, &goal.row, result.as_ref());
    let pause_us = if reported.is_ok() { pause_us } else { RETRY_PAUSE_US_MIN };
    standby.saved =
        Saved { attempted: Some(Attempted { goal: key, ended: client.clock.wall(), pause_us }), ..standby.saved };
    standby.save()?;
    result.and_then(|it| reported.map(|()| Some(it.snapshot)))
}

fn bring_up_to_date(
    client: &Client,
    standby: &mut WarmStandby,
    goal: &mut Goal,
    compares_all: bool,
) -> Result<Refreshed, Failure> {
    goal.require_no_source(client)?;
    let (mut began, options) = (client.clock.monotonic(), RestoreOptions::default());
    let mut selected = goal.open(client)?;
    let (database, is_own) =
        (standby.database(client, &goal.target, options), standby.saved.database_at(client, &goal.target));
    let (is_new, is_erased) = (is_own.is_none(), is_own.is_some_and(|it| it.erased != goal.erased));
    // An update would leave the erased values in the database's free space.
    let mut progress = if is_new || is_erased && database.is_untouched(&selected.snapshot).unwrap_or(false) {
        Progress::NeedsFullRestore { is_untouched: true }
    } else {
        standby.update(client, &goal.target, &selected, options, compares_all)?
    };
    let mut was_replaced = false;
    if let Progress::NeedsFullRestore { is_untouched } = progress {
        was_replaced = !is_untouched && standby.saved.database.as_ref().is_some_and(|it| it.verified.is_some());
        if is_untouched && !is_new {
            // The database stays unless the new snapshot can be restored.
            drop(goal.prepare(client, selected, true)?);
            standby.remove(client, &goal.target)?;
            selected = goal.open(client)?;
        }
        load(client, standby, goal, selected, !is_untouched)?;
        // Only a delta restore holds the locks under which the state of the database can be taken.
        began = client.clock.monotonic();
        selected = goal.open(client)?;
        progress = standby.update(client, &goal.target, &selected, options, true)?;
    }
    let (name, snapshot) = (rows::name(&goal.row), selected.head().snapshot);
    let incomplete = |why: &str| {
        let next = format!("See what its server lacks: strongroom drill run {name} --kind region-loss");
        Failure::new(Code::RestoreIncomplete, format!("the warm standby of {name} is incomplete: {why}")).advise(next)
    };
    let Progress::Verified { was_modified, findings } = progress else {
        return Err(incomplete("it differs from the snapshot that was just restored"));
    };
    if let Some(it) = findings.iter().find(|it| it.severity == Severity::Incomplete) {
        return Err(incomplete(&text::shown(&format!("{}: {}", it.subject, it.message))));
    }
    standby.note(|it| it.erased = goal.erased)?;
    let taken = selected.reader.listed.get(&snapshot.to_string()).map(|it| WallTime(it.cut_wall_us));
    Ok(Refreshed {
        snapshot,
        taken: taken.unwrap_or(selected.head().started),
        took: client.clock.monotonic().since(began),
        failed: (was_modified || was_replaced).then_some(MODIFIED),
    })
}

fn load(
    client: &Client,
    standby: &mut WarmStandby,
    goal: &Goal,
    selected: SelectedSnapshot,
    replace: bool,
) -> Result<(), Failure> {
    let (restore, url) = (goal.prepare(client, selected, replace)?, client.redact(&goal.target.url));
    standby.saved.database = Some(Database { url: url.clone(), is_interrupted: true, ..Database::default() });
    standby.save()?;
    let takes_safety_copy = restore.takes_safety_copy();
    let Restored { id, outcome, .. } = restore.run()?;
    if takes_safety_copy {
        let undo = store::undo_command(client, &goal.target, id);
        client.warn(format!("the earlier contents of {url} are in a safety copy. To bring them all back: {undo}"));
    }
    for it in outcome.findings.iter().filter(|it| replace || it.severity != Severity::Info) {
        client.warn(text::shown(&format!("{}: {}", it.subject, it.message)));
    }
    let Some(failure) = full::failure(&url, &outcome) else { return Ok(()) };
    // Each later attempt would otherwise keep it under another name.
    if outcome.published && outcome.set_aside.is_none() {
        standby.database(client, &goal.target, RestoreOptions::default()).remove()?;
    }
    Err(failure)
}
