//! Chooses the depot that a command reads. Depots differ in their history while one replaces another.

use std::cmp::Reverse;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow};

use crate::installation::coordinator::rows::is_in;

/// Orders the depots that hold `wanted`: intact copies first, of those the reachable ones, and then those that hold
/// most of the source's `snapshots` intact.
pub(crate) fn sort(holders: &mut [DepotRow], wanted: &SnapshotRow, snapshots: &[SnapshotRow]) {
    holders.sort_by_cached_key(|DepotRow { name, .. }| {
        let held = snapshots.iter().filter(|it| is_in(it, name) && !it.damaged_places.contains(name)).count();
        (wanted.damaged_places.contains(name), wanted.unreachable_places.contains(name), Reverse(held))
    });
}

/// Whether the depots without `wanted` are tried too. Only an id needs that very snapshot; for other selectors it is
/// the source's newest, whose depots may all be down.
pub(crate) fn needs_earlier_snapshots(selector: &str, wanted: &SnapshotRow) -> bool {
    wanted.places.is_empty() && !is_id_of(selector, &wanted.snapshot)
}

/// Whether a selector is a snapshot's id, or the start of it.
pub(super) fn is_id_of(selector: &str, snapshot: &str) -> bool {
    snapshot.starts_with(&selector.to_ascii_lowercase())
}

/// The error for a listed snapshot of the source `name`, if the catalog knows no copy of it.
pub(super) fn lack_of_copies(row: &SnapshotRow, name: &str) -> Option<Failure> {
    if [&row.places, &row.unreachable_places, &row.damaged_places].iter().any(|it| !it.is_empty()) {
        return None;
    }
    let snapshot = &row.snapshot;
    Some(if row.is_lost {
        let what = format!("the only copies of snapshot {snapshot} of {name} were in a depot that is lost or removed");
        Failure::new(Code::NotFound, what).advise("`strongroom status` says how to read that depot's files.")
    } else {
        Failure::new(Code::DepotUnreachable, format!("no depot has confirmed snapshot {snapshot} of {name} yet")).advise(
            "Check its agent and its depots with `strongroom status`. On the agent's host, `--from-agent DIR` reads \
             the newest snapshot.",
        )
    })
}

/// Counts the snapshots before a depot's newest that only other depots hold. `stored` has the sequence numbers of the
/// depot's manifests, in ascending order.
pub(super) fn missing_history<'a>(listed: impl Iterator<Item = &'a SnapshotRow>, depot: &str, stored: &[u64]) -> usize {
    let has_copy = |it: &SnapshotRow| !it.places.is_empty() || !it.unreachable_places.is_empty();
    let is_skipped = |it: &SnapshotRow| stored.binary_search(&it.sequence).is_err_and(|at| at < stored.len());
    listed.filter(|it| has_copy(it) && !is_in(it, depot) && is_skipped(it)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(sequence: u64, places: &[&str]) -> SnapshotRow {
        SnapshotRow { sequence, places: places.iter().map(ToString::to_string).collect(), ..SnapshotRow::default() }
    }

    fn first_choice(wanted: &SnapshotRow, earlier: SnapshotRow) -> String {
        let mut holders = ["milan", "paris"].map(|name| DepotRow { name: name.to_owned(), ..DepotRow::default() });
        sort(&mut holders, wanted, &[wanted.clone(), earlier]);
        holders[0].name.clone()
    }

    #[test]
    fn the_depot_with_the_history_comes_before_a_new_substitute() {
        assert_eq!(first_choice(&snapshot(2, &["milan", "paris"]), snapshot(1, &["berlin", "paris"])), "paris");
    }

    #[test]
    fn a_damaged_earlier_snapshot_does_not_count_as_history() {
        let earlier = SnapshotRow { damaged_places: vec!["milan".to_owned()], ..snapshot(1, &["paris"]) };
        assert_eq!(first_choice(&snapshot(2, &["milan", "paris"]), earlier), "paris");
    }

    #[test]
    fn an_intact_and_reachable_copy_comes_before_a_longer_history() {
        let damaged = SnapshotRow { damaged_places: vec!["paris".to_owned()], ..snapshot(2, &["milan"]) };
        let unreachable = SnapshotRow { unreachable_places: vec!["paris".to_owned()], ..snapshot(2, &["milan"]) };
        for wanted in [damaged, unreachable] {
            assert_eq!(first_choice(&wanted, snapshot(1, &["paris"])), "milan");
        }
    }

    #[test]
    fn a_snapshot_without_copies_is_called_lost_or_unconfirmed() {
        let code = |row: SnapshotRow| lack_of_copies(&row, "cmdb").map(|it| it.code());
        assert_eq!(code(snapshot(1, &["paris"])), None);
        assert_eq!(code(snapshot(1, &[])), Some(Code::DepotUnreachable));
        assert_eq!(code(SnapshotRow { is_lost: true, ..snapshot(1, &[]) }), Some(Code::NotFound));
    }

    #[test]
    fn only_earlier_snapshots_that_another_depot_has_count_as_missing() {
        let listed = [
            snapshot(1, &["paris"]),
            snapshot(2, &["milan"]),
            snapshot(3, &[]),
            SnapshotRow { unreachable_places: vec!["berlin".to_owned()], ..snapshot(4, &[]) },
            // Milan has stored it, and not confirmed it yet.
            snapshot(5, &["paris"]),
            snapshot(6, &["paris"]),
        ];
        assert_eq!(missing_history(listed.iter(), "milan", &[2, 5]), 2);
    }
}
