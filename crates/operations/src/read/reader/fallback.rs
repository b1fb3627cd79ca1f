//! Continues in another depot when a copy turns out to be damaged while a snapshot or a point is opened.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::{Origin, SnapshotReader};
use crate::Client;
use crate::installation::damage;
use crate::installation::depots::Located;
use crate::read::point;

impl SnapshotReader {
    /// Has the depots check their copies, and opens the next one that has a selector's snapshot. Returns the failure if
    /// it is not about damage, or no other copy exists.
    pub(super) fn after_damage(&self, client: &Client, selector: &str, failure: Failure) -> Result<Self, Failure> {
        let Origin::Depot(damaged, copies) = &self.origin else { return Err(failure) };
        let (Some(source), Code::Damaged) = (damaged.replica_of(), failure.code()) else { return Err(failure) };
        let Ok(manifest) = self.manifests().select(&point::anchor(selector)) else { return Err(failure) };
        damage::check(client, source);
        // The damaged copy stays in the list for its journal segments.
        let mut copies = copies.clone();
        copies.sort_by_key(|copy| Arc::ptr_eq(copy, damaged));
        let (name, wanted) = (self.manifests().name(source), manifest.head().snapshot.to_string());
        let located = Located { source, name, wanted, listed: self.listed.values().cloned().collect(), copies };
        match Self::of_copies(client, located) {
            Ok(other) if matches!(&other.origin, Origin::Depot(copy, _) if !Arc::ptr_eq(copy, damaged)) => {
                client.warn(format!("a copy is damaged, so another one is read instead: {}", failure.causes()));
                Ok(other)
            }
            _ => Err(failure),
        }
    }
}
