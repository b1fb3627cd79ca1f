//! Applies retention and collects garbage in a room that is not `up`, where no daemon does.

use std::collections::BTreeSet;

use strongroom_coordinator::state::catalog::holdings::ReportInventory;
use strongroom_coordinator::state::catalog::retention::{ChangeRetention, ReportCollection};
use strongroom_coordinator::state::placement::DepotConditions;
use strongroom_coordinator::state::retention::pass::RetentionPass;
use strongroom_coordinator::state::{Command, query, residency, retention};
use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_depot::gc::{Collector, Swept};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::Depot;
use strongroom_repository::backend::{BackendError, StoredPack};
use strongroom_residency::inventory::Holding;
use strongroom_retention::change::Change;
use strongroom_retention::guard::{Now, Pause};
use strongroom_retention::order::{ExtendedOrder, Order, Report, Role};

use super::Room;
use super::coordinator::{CoordinatorView, state_unreadable};

/// The packs that were in the depot at a moment when no backup was running or waiting for delivery.
pub(crate) type IdlePacks = BTreeSet<PackId>;

impl CoordinatorView<'_> {
    fn now(&self) -> Result<Now, Failure> {
        retention::now(self.rows(), self.member().accrued_ms(), self.room().clock().wall(), true)
            .attempt(state_unreadable)
    }

    fn order(&self, source: SourceId) -> Result<(ExtendedOrder, Vec<VerifyingKey>), Failure> {
        let depot = self.room().settings().parts.depot;
        let order = retention::extended_order(self.rows(), source, depot, self.now()?, &DepotConditions::default());
        Ok((order.attempt(state_unreadable)?, self.signers_of(source)?))
    }

    /// Whether `up` would take a gap between this room's commands for a clock jump. Any change of retention accepts it.
    fn has_idle_gap(&self, source: SourceId) -> Result<bool, Failure> {
        let is_jump = |is_stopped_room| -> Result<bool, Failure> {
            let now = Now { is_stopped_room, ..self.now()? };
            let state = retention::state(self.rows(), source, now).attempt(state_unreadable)?;
            Ok(matches!(state.and_then(|it| it.pause), Some(Pause::ClockForward(_))))
        };
        Ok(is_jump(false)? && !is_jump(true)?)
    }

    /// The changes that the schedule would make.
    fn scheduled(&self, source: SourceId) -> Result<Vec<Command>, Failure> {
        let state = retention::state(self.rows(), source, self.now()?).attempt(state_unreadable)?;
        let Some(state) = state.filter(|it| it.is_active || it.deletions.version > 0) else { return Ok(Vec::new()) };
        let mut pass = RetentionPass::new(state);
        while pass.has_more() {
            pass = pass.read_page(self.rows()).attempt(state_unreadable)?;
        }
        let changes = pass.changes(jiff::tz::db(), self.has_idle_gap(source)?).into_iter();
        Ok(changes.map(|change| ChangeRetention { source, change, is_stopped_room: true }.into()).collect())
    }

    /// Refuses a backup of a source that has used up its quota. A room links packs, so the depot server never sees them.
    pub(crate) fn require_quota(&self, source: SourceId, name: &str) -> Result<(), Failure> {
        let (stored, quota) = retention::usage(self.rows(), source).attempt(state_unreadable)?;
        if quota == 0 || stored < quota {
            return Ok(());
        }
        let what = format!("{name} uses {}, and its quota is {}", text::size(stored), text::size(quota));
        Err(Failure::new(Code::NoSpace, what)
            .advise(format!("Raise the quota: strongroom source set {name} --quota SIZE. `strongroom gc --plan` shows what can be freed.")))
    }
}

fn garbage(collector: Collector<'_>, order: &Order, idle: Option<&IdlePacks>) -> Result<Vec<StoredPack>, BackendError> {
    let mut garbage = collector.survey(&collector.packs()?, &order.tombstones.collected, order.newest)?;
    let is_orphan = |it: &StoredPack| order.settled_ms.is_some() && idle.is_some_and(|idle| idle.contains(&it.pack));
    garbage.collected.extend(garbage.orphans.into_iter().filter(is_orphan));
    Ok(garbage.collected)
}

impl Room {
    /// Applies the retention of a source that was just backed up, and that of removed sources.
    pub(crate) fn apply_retention(&self, backed_up: SourceId) -> Result<(), Failure> {
        let coordinator = self.read_coordinator()?;
        let sources: Vec<SourceId> =
            coordinator.removed_sources()?.into_iter().map(|(id, _)| id).chain([backed_up]).collect();
        let changes =
            sources.iter().map(|source| coordinator.scheduled(*source)).collect::<Result<Vec<_>, _>>()?.concat();
        drop(coordinator);
        if !changes.is_empty() {
            self.open_coordinator()?.submit(changes, || "can't apply retention")?;
        }
        sources.into_iter().try_for_each(|source| self.collect(source, None).map(drop))
    }

    /// Before the first `up`: accepts the time since each source's last backup, in which nothing was meant to run.
    pub(crate) fn accept_idle_gaps(&self) -> Result<(), Failure> {
        let (coordinator, mut changes) = (self.read_coordinator()?, Vec::new());
        for (source, _) in coordinator.sources()?.into_values() {
            if coordinator.has_idle_gap(source)? {
                changes.push(ChangeRetention { source, change: Change::Collect, is_stopped_room: true }.into());
            }
        }
        drop(coordinator);
        if !changes.is_empty() {
            self.open_coordinator()?.submit(changes, || "can't apply retention")?;
        }
        Ok(())
    }

    /// Lists the packs if no backup is in progress. Among them, one without a manifest will never get one.
    pub(crate) fn idle_packs(&self) -> Result<Option<IdlePacks>, Failure> {
        let sources = self.read_coordinator()?.sources()?;
        let Some(_alone) = self.try_lock_depot_exclusive() else { return Ok(None) };
        for (source, _) in sources.values() {
            if self.has_undelivered(*source)? {
                return Ok(None);
            }
        }
        let packs = self.backend().list_packs().attempt(|| "can't list the depot's packs")?.items;
        Ok(Some(packs.into_iter().map(|it| it.pack).collect()))
    }

    fn repository_of(&self, source: SourceId) -> Result<Option<Depot>, Failure> {
        let what = || format!("can't open the repository of source {source}");
        let depot = self.repositories.find(source).attempt(what)?;
        if let Some(view) = depot.as_ref().and_then(Depot::view) {
            // The catalog knows the source of every committed pack, which saves reading the header of each.
            let unassigned = view.unassigned_packs().attempt(what)?;
            let coordinator = self.read_coordinator()?;
            for pack in unassigned {
                if let Some(row) = query::pack(coordinator.rows(), &pack).attempt(state_unreadable)? {
                    view.assign(pack, row.source);
                }
            }
        }
        Ok(depot)
    }

    /// The size of what [`Self::collect`] would delete.
    pub(crate) fn garbage_bytes(&self, source: SourceId, idle: Option<&IdlePacks>) -> Result<u64, Failure> {
        let (order, signers) = self.read_coordinator()?.order(source)?;
        let Some(depot) = &self.repository_of(source)? else { return Ok(0) };
        let (collector, what) = (Collector { depot, source, signers: &signers }, || "can't examine the depot");
        let packs = garbage(collector, &order, idle).attempt(what)?;
        let segments = collector.expired_segments(&order).attempt(what)?;
        Ok(packs.iter().map(|it| it.bytes).chain(segments.iter().map(|it| it.bytes)).sum())
    }

    /// Carries out the coordinator's order for a source. With `idle`, its orphaned packs are deleted too.
    pub(crate) fn collect(&self, source: SourceId, idle: Option<&IdlePacks>) -> Result<Swept, Failure> {
        // Every change of retention ends here. The deletion comes first, because the volume may be full.
        let swept = self.execute_order(source, idle);
        let saved = self.save_findings(source, self.read_coordinator()?.rows());
        let swept = swept?;
        saved?;
        self.take_inventory(source).map(|()| swept)
    }

    /// Records what the depot stores of a source, if that may have changed.
    fn take_inventory(&self, source: SourceId) -> Result<(), Failure> {
        let (id, what) = (self.settings().parts.depot, || format!("can't take the inventory of source {source}"));
        let holding = residency::holding(self.read_coordinator()?.rows(), source, id).attempt(state_unreadable)?;
        let Some(revision) = holding.filter(Holding::is_outdated).map(|it| it.revision) else { return Ok(()) };
        let count = |depot: &Depot| Collector { depot, source, signers: &[] }.inventory();
        let inventory = self.repository_of(source)?.as_ref().map(count).transpose().attempt(what)?.unwrap_or_default();
        let signed = inventory.sign(&self.depot_key()?, id, source, revision).attempt(what)?;
        self.open_coordinator()?.submit(vec![ReportInventory { depot: id, source, signed }.into()], what).map(drop)
    }

    fn has_expired_segments(&self, source: SourceId, order: &ExtendedOrder) -> Result<bool, Failure> {
        let expired = Collector { depot: self.depot(), source, signers: &[] }.expired_segments(order);
        Ok(!expired.attempt(|| "can't list the depot's journal")?.is_empty())
    }

    fn execute_order(&self, source: SourceId, idle: Option<&IdlePacks>) -> Result<Swept, Failure> {
        let (mut order, signers) = self.read_coordinator()?.order(source)?;
        let reported = order.reported.clone().unwrap_or_default();
        let has_work = idle.is_some() || !reported.completes(order.version);
        let has_locks = order.lock_days_min.is_some() && self.backend().locks_packs();
        self.create_readers_lock()?;
        if !has_work && !has_locks && !self.has_expired_segments(source, &order)? {
            return Ok(Swept::default());
        }
        let repository = self.repository_of(source)?;
        let depot_lock = self.lock_depot()?;
        let work = |depot: &Depot| -> Result<Swept, BackendError> {
            let (collector, mut is_unread) = (Collector { depot, source, signers: &signers }, || !self.has_readers());
            collector.accept(&mut order)?;
            collector.renew_all_locks(&order, self.clock().wall())?;
            match order.role {
                _ if !has_work => collector.sweep_journal(&order, &mut is_unread),
                Role::Erased => collector.remove_all(order.role, &mut is_unread),
                _ if idle.is_none() && order.tombstones.collected.is_empty() => {
                    collector.sweep_journal(&order, &mut is_unread)
                }
                _ => collector.sweep_and_prune(&garbage(collector, &order, idle)?, &order, &mut is_unread),
            }
        };
        let swept = repository.as_ref().map(work).transpose();
        let swept = swept.map_err(|error| not_collected(source, error))?.unwrap_or_default();
        drop(depot_lock);
        let report = Report { version: order.version, locked_until: swept.locked_until, failure: None };
        if !swept.is_interrupted && report != reported {
            let confirms_erasure = order.role == Role::Erased && report.completes(order.version);
            let command = ReportCollection { depot: self.settings().parts.depot, source, report, confirms_erasure };
            self.open_coordinator()?.submit(vec![command.into()], || "can't record the garbage collection")?;
        }
        Ok(swept)
    }
}

fn not_collected(source: SourceId, error: BackendError) -> Failure {
    let next = match error.code() {
        Code::DepotRefused => {
            "Release the legal hold if one is named above. Otherwise, check that the store's credentials may delete \
             objects and their versions, and extend locks."
        }
        _ => error.next_step(),
    };
    Failure::because(error.code(), format!("can't collect the garbage of source {source}"), error).advise(next)
}
