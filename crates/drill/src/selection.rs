//! Resolves a drill's sources, and opens the snapshot that each of them restores.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_failover::plan::Outcome;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::rows::{is_continuous, is_intact_in, name};
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::installation::depots::CatalogSource;
use strongroom_operations::installation::schedule::Schedule;
use strongroom_operations::network::depots::read_from;
use strongroom_operations::protect::failover::target::{LocalStandby, Readiness};
use strongroom_operations::protect::failover::warm::reported;
use strongroom_operations::protect::status::warm_standby::{self, WarmStandbySeen};
use strongroom_operations::protect::{failover, status};
use strongroom_operations::read::point;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::read::reader::catalog::holders;
use strongroom_operations::sources::recovery_sets;
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};

use crate::playbook::duration;
use crate::{Check, CheckKind, Drill, Kind, Verdict};

/// A source that a drill restores.
pub(super) struct Member {
    pub(super) row: SourceRow,
    pub(super) rto_limit_ms: u64,
    pub(super) rpo_limit_ms: Option<u64>,
    /// The region that a drill of the kind `region-loss` does without.
    lost_region: Option<String>,
}

/// The sources of a drill, in restore order.
pub(super) fn members(client: &Client, drill: &Drill) -> Result<Vec<Member>, Failure> {
    let names = match &drill.playbook.set {
        Some(name) => recovery_sets::find(client, name)?.members,
        None => vec![drill.subject().to_owned()],
    };
    let mut members = Vec::new();
    for source in &names {
        let mut schedule = Schedule::find(Coordinator::look(client)?, source)?;
        let BackupPolicy { rto_s, rpo_s, .. } = schedule.policy()?;
        let limit = |key, text: &Option<String>, policy_s| {
            Ok::<_, Failure>(text::ms(duration(key, text.as_deref())?.unwrap_or(Duration::from_secs(policy_s))))
        };
        let is_region_loss = drill.playbook.kind == Kind::RegionLoss;
        members.push(Member {
            rto_limit_ms: limit("rto", &drill.playbook.rto, rto_s)?,
            rpo_limit_ms: (drill.selector() == "latest" && !schedule.row.is_imported).then_some(limit(
                "rpo",
                &drill.playbook.rpo,
                rpo_s,
            )?),
            lost_region: is_region_loss.then(|| lost_region(&mut schedule, drill)).transpose()?,
            row: schedule.row.clone(),
        });
    }
    drill.require_members(&members.iter().map(Member::name).collect::<Vec<_>>())?;
    Ok(members)
}

fn lost_region(schedule: &mut Schedule, drill: &Drill) -> Result<String, Failure> {
    if !schedule.coordinator.has_scheduler() {
        return Err(Failure::new(
            Code::Usage,
            "a region-loss drill needs other depots, which a stopped room can't read",
        )
        .advise("Start the room with `strongroom up`, and add a depot in another region."));
    }
    let topology = Topology::read(&mut schedule.coordinator)?;
    let own = || topology.places.region_of(&topology.agent_of(&schedule.row)?.site).ok();
    let region = drill.playbook.region.as_deref().or_else(own).unwrap_or_default();
    if topology.places.regions.contains_key(region) {
        return Ok(region.to_owned());
    }
    let known: Vec<&str> = topology.places.regions.keys().map(String::as_str).collect();
    Err(Failure::new(Code::Usage, format!("the cluster has no region {region}"))
        .advise(format!("Give one of its regions: {}.", known.join(", "))))
}

/// The snapshot selector of each member.
pub(super) fn selectors(client: &Client, drill: &Drill, members: &[Member]) -> Result<Vec<String>, Failure> {
    let selector = drill.selector();
    let Some(name) = &drill.playbook.set else {
        let is_id = selector.len() >= 4 && selector.bytes().all(|byte| byte.is_ascii_hexdigit());
        let of = |member: &Member| if is_id { selector.to_owned() } else { format!("{}@{selector}", member.name()) };
        return Ok(members.iter().map(of).collect());
    };
    let uses_journal = selector == "latest" && members.iter().any(|member| is_continuous(&member.row));
    if uses_journal && drill.playbook.kind == Kind::RegionLoss {
        // A failover brings each member to its own newest point.
        return Ok(members.iter().map(|member| format!("{}@latest", member.name())).collect());
    }
    if uses_journal || selector.starts_with("at:") {
        match recovery_sets::select_point(client, name, if uses_journal { point::LATEST } else { selector }) {
            Err(failure) if uses_journal && failure.code() == Code::JournalGap => {
                client.warn(format!("{failure}, so its newest snapshot is used"));
            }
            point => return Ok(point?.members.into_iter().map(|(_, selector)| selector).collect()),
        }
    }
    let taken = recovery_sets::select(client, name, selector)?;
    let of = |member: &Member| {
        let found = taken.members.iter().find(|it| it.source == member.name()).and_then(|it| it.snapshot);
        found.map(|snapshot| snapshot.to_string()).ok_or_else(|| {
            Failure::new(Code::NotFound, format!("the snapshot of {name} was taken before {} joined it", member.name()))
                .advise(format!("Take a new one: strongroom backup --set {name}"))
        })
    };
    members.iter().map(of).collect()
}

impl Member {
    pub(super) fn name(&self) -> &str {
        name(&self.row)
    }

    /// Opens a snapshot or a point, and returns it with its time. `latest` includes the journal.
    pub(super) fn open(&self, client: &Client, selector: &str) -> Result<(SelectedSnapshot, WallTime), Failure> {
        let mut selected = match &self.lost_region {
            Some(region) => self.open_outside(client, selector, region)?,
            None => SelectedSnapshot::open(client, selector)?,
        };
        if selector.ends_with("@latest") && is_continuous(&self.row) {
            selected.advance(client)?;
        }
        let head = selected.head();
        if head.source.to_string() != self.row.source {
            let what = format!("snapshot {selector} belongs to {}, not to {}", selected.source, self.name());
            return Err(
                Failure::new(Code::Usage, what).advise(format!("List its own: strongroom snapshots {}", self.name()))
            );
        }
        let corrected = selected.reader.listed.get(&head.snapshot.to_string()).map(|it| it.cut_wall_us);
        let taken =
            selected.snapshot.point.as_ref().map(|it| it.time).or(corrected.map(WallTime)).unwrap_or(head.started);
        Ok((selected, taken))
    }

    /// Opens a snapshot in a depot outside a region. `latest` is the newest complete one that such a depot has.
    fn open_outside(&self, client: &Client, selector: &str, region: &str) -> Result<SelectedSnapshot, Failure> {
        client.installation().depots.require_key(client)?;
        let mut coordinator = Coordinator::look(client)?;
        let topology = Topology::read(&mut coordinator)?;
        let mut source = CatalogSource::read(&mut coordinator, &self.row)?;
        source.declare_reader(client, &mut coordinator)?;
        let mut outside = holders(&mut coordinator, &source.snapshots)?;
        outside.retain(|depot| topology.places.region_of(&depot.site).is_ok_and(|own| own != region));
        let survives =
            |row: &&SnapshotRow| row.is_complete && outside.iter().any(|depot| is_intact_in(row, &depot.name));
        let newest = source.snapshots.iter().find(survives).ok_or_else(|| {
            let next = format!(
                "Add a depot in another region, require a copy there with `strongroom source set {} --copies 2 \
                 --regions 2`, and take a backup.",
                self.name()
            );
            let what = format!("no depot outside {region} has a complete snapshot of {}", self.name());
            Failure::new(Code::SnapshotLost, what).advise(next)
        })?;
        let reader = read_from(client, &source, &newest.snapshot, &outside)?;
        SelectedSnapshot::select(
            client,
            reader,
            if selector.ends_with("@latest") { &newest.snapshot } else { selector },
        )
    }

    /// Whether the application could use the standby's database. Only the standby's host has its login.
    fn target_check(&self, client: &Client, selector: &str, region: &str) -> Result<Check, Failure> {
        let warning = |message: String| Check::new(CheckKind::Failover, Verdict::Warning, message);
        let Some(standby) = LocalStandby::of(client, &self.row)? else {
            let agent = &self.row.standby;
            return Ok(warning(format!(
                "its owners, grants and logins were not checked: run the drill on the host of {agent}"
            )));
        };
        let check = |replace| {
            let options = failover::Options { replace, ..failover::Options::default() };
            // The journal changes no owners or grants, so it is not replayed again.
            standby.readiness(client, self.open_outside(client, selector, region)?, options)
        };
        let (Readiness { problems, unchecked }, is_occupied) = match check(standby.is_warm(client)?) {
            Err(failure) if failure.code() == Code::TargetNotEmpty => (check(true)?, true),
            readiness => (readiness?, false),
        };
        if is_occupied && problems.is_empty() {
            return Ok(warning(format!(
                "the standby's database is not empty, so a failover needs --replace; {unchecked}"
            )));
        }
        Ok(Check::without(
            CheckKind::Failover,
            &problems,
            format!("the standby's database is ready for the restore; {unchecked}"),
        ))
    }

    /// The recovery time of the source's warm standby, which a failover would take instead of that of a full restore.
    pub(super) fn warm_recovery_time(&self) -> Option<Duration> {
        reported::recovery_time(&self.row).filter(|_| self.lost_region.is_some())
    }

    fn warm_standby_check(&self, client: &Client) -> Result<Option<Check>, Failure> {
        if let Some(it) = warm_standby::finding(&mut Coordinator::look(client)?, &self.row, client.clock.wall())? {
            return Ok(Some(Check { next: Some(it.next), ..Check::of(CheckKind::Failover, false, it.message) }));
        }
        Ok(WarmStandbySeen::of_row(&self.row).map(|it| {
            let (id, taken, time) = (text::short(&it.snapshot), text::time(it.taken), text::span(it.recovery_time));
            Check::of(
                CheckKind::Failover,
                true,
                format!("it holds {id}, taken {taken}; its recovery time of {time} is the RTO"),
            )
        }))
    }

    /// For the loss of a region: whether the source can fail over, and whether the coordinator keeps its quorum.
    pub(super) fn failover_checks(&self, client: &Client, selector: &str) -> Result<Vec<Check>, Failure> {
        let Some(region) = &self.lost_region else { return Ok(Vec::new()) };
        let plan = failover::plan::plan(client, region)?;
        let check = |planned: &strongroom_failover::plan::SourcePlan| {
            let standby = planned.standby.as_deref().unwrap_or_default();
            let (verdict, message) = match planned.outcome {
                Outcome::Stays => (Verdict::Passed, format!("its agent is outside {region}")),
                Outcome::FailsOver => (Verdict::Passed, format!("the standby {standby} can take over")),
                Outcome::NoStandby => (Verdict::Warning, "it has no standby, and would be restored by hand".to_owned()),
                Outcome::StandbyInRegion => (Verdict::Failed, format!("its standby {standby} is in {region} too")),
                Outcome::StandbyNotCompliant => (Verdict::Failed, format!("its policy forbids the standby {standby}")),
                Outcome::StandbyDown => (Verdict::Failed, format!("its standby {standby} does not respond")),
                Outcome::NoSnapshot => (Verdict::Failed, format!("no reachable depot outside {region} has a snapshot")),
            };
            Check::new(CheckKind::Failover, verdict, message)
        };
        let mut checks: Vec<Check> = plan.sources.iter().filter(|it| it.source == self.name()).map(check).collect();
        if plan.sources.iter().any(|it| it.source == self.name() && it.outcome == Outcome::FailsOver) {
            let check = match self.target_check(client, selector, region) {
                Err(failure) if failure.code() != Code::Interrupted => Check::error(CheckKind::Failover, &failure),
                check => check?,
            };
            checks.push(check.named("target"));
            checks.extend(self.warm_standby_check(client)?.map(|it| it.named("warm standby")));
        }
        let members = status::gather(&mut Coordinator::look(client)?, client.clock.as_ref())?.members;
        let voters = || members.iter().filter(|member| member.part == "voter");
        let remaining: BTreeSet<&str> =
            voters().filter(|it| it.region != *region).map(|it| it.member.as_str()).collect();
        if remaining.len() * 2 <= voters().count() {
            let message = format!("without {region} the coordinator has no quorum: see docs/runbooks/lost-quorum.md");
            checks.push(Check::new(CheckKind::Failover, Verdict::Warning, message).named("quorum"));
        }
        Ok(checks)
    }
}
