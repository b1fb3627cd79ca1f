//! Reduces each deletion order to the part that has waited for the depot's deletion delay. The rest is reported like an
//! Object Lock.

use std::collections::BTreeMap;

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::PackId;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::Keyring;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Role};

use super::Refusal;
use super::collection::not_deleted;
use super::keyrings;
use crate::backend::StoredPack;
use crate::delay::{DeletionDelay, Scope};
use crate::gc::{Collector, Swept};

/// A source's garbage collector, in a depot that may have a deletion delay.
#[derive(Clone, Copy)]
pub(super) struct DelayedCollector<'a> {
    pub(super) collector: Collector<'a>,
    pub(super) delay: Option<&'a DeletionDelay>,
}

fn pack_name(pack: PackId) -> String {
    format!("pack {pack}")
}

fn manifest_name(sequence: u64) -> String {
    format!("manifest {sequence}")
}

fn journal_name(base: u64) -> String {
    format!("journal {base}")
}

fn keyring_name(keyring: &Keyring) -> String {
    hex::encode(labelled_hash(CipherSuite::Fips, "replaced keyring", &keyring.to_json().unwrap_or_default()))
}

impl DelayedCollector<'_> {
    /// Deletes `packs`, and the manifests and journal segments that `order` names.
    pub(super) fn sweep(
        self,
        packs: &[StoredPack],
        order: &ExtendedOrder,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, Refusal> {
        let Self { collector, delay } = self;
        let Some(delay) = delay else { return collector.sweep_and_prune(packs, order, may_go_on).map_err(not_deleted) };
        delay.cancel(collector.source, Scope::WholeCopy);
        let manifests = collector.sequences()?.within(&order.pruned());
        let bases: Sequences = collector.expired_segments(order)?.iter().map(|it| it.name.base_sequence).collect();
        let mut ordered: BTreeMap<String, u64> = packs.iter().map(|it| (pack_name(it.pack), it.bytes)).collect();
        let needless: u64 = ordered.values().sum();
        let needed = collector.packs()?.iter().map(|it| it.bytes).sum::<u64>().saturating_sub(needless);
        ordered
            .extend(manifests.numbers().map(manifest_name).chain(bases.numbers().map(journal_name)).map(|it| (it, 0)));
        // Retention deletes all the time. Only the loss of three quarters within a day is announced.
        let admission = delay.admit(collector.source, Scope::Garbage, &ordered, |recent| recent / 3 > needed)?;
        let is_due = |name: String| admission.due.contains(&name);
        let packs: Vec<StoredPack> = packs.iter().filter(|it| is_due(pack_name(it.pack))).copied().collect();
        let manifests: Sequences = manifests.numbers().filter(|it| is_due(manifest_name(*it))).collect();
        let journal = bases.numbers().filter(|it| is_due(journal_name(*it))).collect();
        let order = ExtendedOrder { journal, ..order.clone() };
        let swept = collector.sweep_files(&packs, &manifests, &order, may_go_on).map_err(not_deleted)?;
        Ok(Swept { locked_until: swept.locked_until.max(admission.wait_ms.map(|ms| delay.end_of(ms))), ..swept })
    }

    /// Deletes the whole copy of the source.
    pub(super) fn remove_all(
        self,
        scope: Scope,
        role: Role,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, Refusal> {
        let Self { collector, delay } = self;
        if let Some(delay) = delay {
            if collector.inventory()?.is_empty() {
                delay.cancel(collector.source, scope);
            } else if let Some(ms) =
                delay.admit(collector.source, scope, &[("all".to_owned(), 0)].into(), |_| true)?.wait_ms
            {
                return Ok(Swept { locked_until: Some(delay.end_of(ms)), ..Swept::default() });
            }
        }
        let swept = collector.remove_all(role, may_go_on).map_err(not_deleted)?;
        if let Some(delay) = delay.filter(|_| !swept.is_interrupted && swept.locked_until.is_none()) {
            delay.cancel(collector.source, scope);
            delay.cancel(collector.source, Scope::Garbage);
        }
        Ok(swept)
    }

    /// Deletes the replaced keyrings that have waited. A depot whose delay was removed deletes all.
    pub(super) fn expire_keyrings(self) -> Result<(), Refusal> {
        let Collector { depot, source, .. } = self.collector;
        let replaced = depot.replaced_keyrings()?;
        let ordered: BTreeMap<String, u64> = replaced.iter().map(|it| (keyring_name(it), 0)).collect();
        let due = match self.delay {
            Some(delay) => delay.admit(source, Scope::Keyrings, &ordered, |_| true)?.due,
            None => ordered.into_keys().collect(),
        };
        if due.is_empty() {
            Ok(())
        } else {
            keyrings::delete_replaced(depot, source, |it| due.contains(&keyring_name(it)))
        }
    }
}
