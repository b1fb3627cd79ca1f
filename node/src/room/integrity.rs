//! Checks the depot's copies in a room that is not `up`, where no daemon does.

use strongroom_coordinator::state::catalog::damage::ReportDamage;
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::placement::damage::{confirmed_page, copy_state, damaged_holders};
use strongroom_coordinator::state::placement::would_delete_copies;
use strongroom_coordinator::state::query;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_depot::integrity::Check;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::finding::Finding;
use strongroom_repository::backend::KEYS;
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{CopyState, Extent};

use super::Room;
use super::coordinator::{CoordinatorView, state_unreadable};

impl CoordinatorView<'_> {
    /// A check that compares names and sizes; `None` for a source that is removed or has another repository.
    fn plan_check(&self, source: SourceId, extent: Extent) -> Result<Option<Check>, Failure> {
        let (settings, row) = (self.room().settings(), query::source(self.rows(), &source).attempt(state_unreadable)?);
        if row.is_none_or(|row| row.facts.domain != settings.domain) {
            return Ok(None);
        }
        let (mut confirmed, mut next) = (Vec::new(), Some(0));
        while let Some(after) = next {
            let page =
                confirmed_page(self.rows(), source, settings.parts.depot, extent, after).attempt(state_unreadable)?;
            confirmed.extend(page.snapshots);
            next = page.more_after;
        }
        Ok(Some(Check { source, signers: Vec::new(), extent, confirmed, read: Sequences::default() }))
    }

    /// What the coordinator has recorded about the room's copy of a source.
    pub(crate) fn copy_state(&self, source: SourceId) -> Result<CopyState, Failure> {
        Ok(copy_state(self.rows(), source, self.room().settings().parts.depot)
            .attempt(state_unreadable)?
            .unwrap_or_default())
    }
}

impl Room {
    /// Reads all files of a source, and records which snapshots are damaged. Returns whether it can be checked here.
    pub(crate) fn check_copy(&self, source: SourceId) -> Result<bool, Failure> {
        let coordinator = self.read_coordinator()?;
        let Some(check) = coordinator.plan_check(source, Extent::All)? else { return Ok(false) };
        let (known, signers) =
            (coordinator.copy_state(source)?, coordinator.signers()?.remove(&source).unwrap_or_default());
        drop(coordinator);
        let damaged = self.run_check(&Check { signers, read: Sequences::range(1, u64::MAX), ..check })?;
        self.record_damage(source, &known, &damaged).map(|()| true)
    }

    /// Whether an increment would need a file that is missing or known to be corrupt. Missing files are recorded.
    pub(crate) fn is_chain_damaged(&self, source: SourceId) -> Result<bool, Failure> {
        let coordinator = self.read_coordinator()?;
        let newest =
            query::head(coordinator.rows(), &source).attempt(state_unreadable)?.map_or(0, |head| head.sequence);
        if damaged_holders(coordinator.rows(), source, newest)
            .attempt(state_unreadable)?
            .contains(&self.settings().parts.depot)
        {
            return Ok(true);
        }
        let Some(check) = coordinator.plan_check(source, Extent::NewestChain)? else { return Ok(false) };
        let signers = vec![coordinator.signer_of(source)?];
        drop(coordinator);
        let damaged = self.run_check(&Check { signers, ..check })?;
        self.record_damage(source, &CopyState::default(), &damaged).map(|()| !damaged.is_empty())
    }

    fn run_check(&self, check: &Check) -> Result<Sequences, Failure> {
        let checked = self.repositories.find(check.source).and_then(|depot| check.run(depot.as_ref()));
        Ok(checked.attempt(|| format!("can't check the files of source {}", check.source))?.snapshots)
    }

    fn record_damage(&self, source: SourceId, known: &CopyState, damaged: &Sequences) -> Result<(), Failure> {
        let Some(report) = known.report(damaged) else { return Ok(()) };
        let mut coordinator = self.open_coordinator()?;
        if would_delete_copies(coordinator.rows()).attempt(state_unreadable)? {
            return Ok(());
        }
        let report = ReportDamage { depot: self.settings().parts.depot, source, report };
        let what = || "can't record which snapshots are damaged";
        coordinator.submit(vec![EnableFeatures { level: FeatureLevel::DAMAGE }.into()], what)?;
        coordinator.submit(vec![report.into()], what).map(drop)
    }
}

/// The finding for a stopped room whose depot lacks keys. While it is `up`, the depot checks that itself.
pub fn of_room_keyring(client: &Client, sources: &[(&str, &str)]) -> Option<Finding> {
    let room = Room::of(client).ok()?;
    let (what, next) = match room.depot().read_keyring() {
        Err(error) => (
            format!("its keyring can't be read, so no snapshot can be restored: {error}"),
            format!("Move the .keyring file out of {}/{KEYS}, keep it, and back up each source.", room.depot_name()),
        ),
        Ok(keyring) => {
            let lacks_keys = |id| {
                keyring.as_ref().is_none_or(|it| it.signers(id).is_empty())
                    && room.depot().sequences(id).is_ok_and(|it| !it.is_empty())
            };
            let lacking = sources.iter().filter(|(id, _)| id.parse().is_ok_and(lacks_keys));
            let names: Vec<&str> = lacking.map(|(_, name)| *name).collect();
            let next = format!("A source's next backup stores its keys again: strongroom backup {}", names.first()?);
            (
                format!("its keyring is missing the keys of {}, whose snapshots can't be restored", names.join(", ")),
                next,
            )
        }
    };
    Some(Finding::attention("depot_damaged", format!("depot {}", room.settings().site), what, next))
}
