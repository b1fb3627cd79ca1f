//! Compares a live source with its newest snapshot.

use serde::Serialize;
use strongroom_backup::capture::drift::{ClassDrift, DriftTotals, SourceDrift};
use strongroom_backup::snapshot::definitions::DefinitionChange;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;

/// How a source differs from its newest snapshot.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct DriftReport {
    /// The source's name.
    pub source: String,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Whether nothing that was compared differs.
    pub equal: bool,
    /// Sums over the classes that differ. Without a key, a cluster reports only these.
    pub totals: DriftTotals,
    /// The classes that differ; empty if their names are encrypted and the client has no key.
    pub classes: Vec<ClassDrift>,
    /// The number of definitions that differ; null if the agent is of a release that does not compare them.
    pub definitions_changed: Option<u64>,
    /// Those definitions; empty if the client has no key.
    pub definitions: Vec<DefinitionChange>,
    /// How long the comparison took.
    pub duration_ms: u64,
}

/// Compares a source with its newest snapshot.
pub fn drift(client: &Client, name: &str, readers: Option<usize>) -> Result<DriftReport, Failure> {
    let began = client.clock.monotonic();
    let (snapshot, SourceDrift { totals, classes, definitions_changed, definitions, .. }) =
        client.installation().agents.drift(client, name, readers)?;
    let duration_ms = text::ms(client.clock.monotonic().since(began));
    let equal = totals.classes == 0 && definitions_changed.unwrap_or(0) == 0;
    Ok(DriftReport {
        source: name.to_owned(),
        snapshot,
        equal,
        totals,
        classes,
        definitions_changed,
        definitions,
        duration_ms,
    })
}
