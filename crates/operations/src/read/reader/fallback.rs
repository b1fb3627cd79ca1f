//! Continues in another depot when a copy turns out to be damaged while a snapshot or a point is opened.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SnapshotRow;
use strongroom_repository::manifests::selector::steps_back;
use strongroom_repository::manifests::tags::split_source;

use super::{Origin, SnapshotReader};
use crate::Client;
use crate::installation::coordinator::rows::{is_in, is_intact_in};
use crate::installation::damage;
use crate::installation::depots::Located;
use crate::read::point;

impl SnapshotReader {
    /// Has the depots check their copies, and opens the next one that has a selector's snapshot. Returns the failure if
    /// it is not about damage, or no other copy exists.
    pub(super) fn after_damage(&self, client: &Client, selector: &str, failure: Failure) -> Result<Self, Failure> {
        let other = (failure.code() == Code::Damaged).then(|| self.other_copy(client, selector)).flatten();
        let Some(other) = other else { return Err(failure) };
        client.warn(format!("a copy is damaged, so another one is read instead: {}", failure.causes()));
        Ok(other)
    }

    /// Selectors and the journal pass over a snapshot whose manifest is corrupt or missing, and would yield an earlier
    /// state. This continues in a depot that has more snapshots, or else warns.
    pub(super) fn with_readable_history(self, client: &Client, source: SourceId, selector: &str) -> Self {
        if split_source(selector).is_none() && steps_back(selector).is_none() {
            return self;
        }
        let (name, lost) = (self.manifests().name(source), self.lost_manifests(source, selector));
        let Some(first) = lost.first() else { return self };
        let is_news = lost.iter().any(|sequence| self.is_listed(*sequence, is_intact_in));
        let size = |it: &Self| it.manifests().sequences(source).len();
        let other = is_news.then(|| self.other_copy(client, &format!("{source}@latest"))).flatten();
        let other = other.map(|it| (it.lost_manifests(source, selector), it)).filter(|(_, it)| size(it) > size(&self));
        if other.is_some() {
            client.warn(format!(
                "a copy is damaged, so another one is read instead: it lacks manifest {first} of {name}"
            ));
        }
        let (lost, reader) = other.unwrap_or((lost, self));
        if let Some(first) = lost.first() {
            client.warn(format!(
                "manifest {first} of {name} is corrupt or missing, so this command does not see that snapshot or its \
                 journal. Run `strongroom verify`"
            ));
        }
        reader
    }

    /// The manifests that this copy should have, and that a selector finds unreadable.
    fn lost_manifests(&self, source: SourceId, selector: &str) -> Vec<u64> {
        // Manifests are read only as a selector needs them. The caller selects again, and reports a failure then.
        drop(self.manifests().select(selector));
        let mut lost = self.manifests().unreadable(source);
        lost.retain(|sequence| self.is_listed(*sequence, is_in));
        lost
    }

    /// Whether the catalog's row of a snapshot and this copy's depot pass a test. One without a row passes.
    fn is_listed(&self, sequence: u64, test: fn(&SnapshotRow, &str) -> bool) -> bool {
        let Origin::Depot(copy, _) = &self.origin else { return true };
        self.listed.values().find(|row| row.sequence == sequence).is_none_or(|row| test(row, copy.depot_name()))
    }

    fn other_copy(&self, client: &Client, selector: &str) -> Option<Self> {
        let Origin::Depot(damaged, copies) = &self.origin else { return None };
        let source = damaged.replica_of()?;
        let wanted = self.manifests().select(&point::anchor(selector)).ok()?.head().snapshot.to_string();
        damage::check(client, source);
        // The damaged copy stays in the list for its journal segments.
        let mut copies = copies.clone();
        copies.sort_by_key(|copy| Arc::ptr_eq(copy, damaged));
        let (name, listed) = (self.manifests().name(source), self.listed.values().cloned().collect());
        let other = Self::of_copies(client, Located { source, name, wanted, listed, copies }).ok()?;
        matches!(&other.origin, Origin::Depot(copy, _) if !Arc::ptr_eq(copy, damaged)).then_some(other)
    }
}
