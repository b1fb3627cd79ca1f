//! Offline copies: encrypted snapshots in a set of fixed-size volumes.
//!
//! ```text
//!   depot ── create ──► volumes ──► verify (no key) · rescue (with a key) · import into a depot or a new room
//! ```
//!
//! A bundle holds a repository's own files, so nothing is decrypted to make or check one. `docs/spec/bundle-format.md`
//! specifies the volumes.

pub mod create;
mod selection;
pub mod verify;

use serde::Serialize;
use strongroom_core::id::{SnapshotId, SnapshotRoot};
use strongroom_core::time::WallTime;
use strongroom_model::constants::{LOCAL, NOWHERE};
use strongroom_model::text;
use strongroom_repository::bundle::{index, volume};

/// A bundle and its contents.
#[derive(Serialize, schemars::JsonSchema)]
pub struct BundleSummary {
    /// Its name, with which the names of its volumes begin.
    pub bundle: String,
    /// When it was created.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub created: WallTime,
    /// The earlier bundles whose packs it needs; empty for a full bundle.
    pub needs: Vec<String>,
    /// The jurisdiction for which it was created.
    pub jurisdiction: String,
    /// The file names of its volumes.
    pub volumes: Vec<String>,
    /// The size of all volumes.
    pub bytes: u64,
    /// Its sources.
    pub sources: Vec<SourceSummary>,
}

const COUNTRIES_LISTED_MAX: usize = 6;

/// One source in a bundle.
#[derive(Serialize, schemars::JsonSchema)]
pub struct SourceSummary {
    /// The source's name.
    pub source: String,
    /// The countries in which its policy allowed copies when the bundle was created.
    pub countries: Vec<String>,
    /// The number of its snapshots: the chosen ones, and the earlier ones that they are increments of.
    pub snapshots: u64,
    /// The newest snapshot.
    pub snapshot: SnapshotId,
    /// That snapshot's root hash.
    pub root: SnapshotRoot,
    /// When that snapshot was taken.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub taken: WallTime,
}

impl SourceSummary {
    /// Its countries as text, or their number if there are many.
    pub fn allowed_in(&self) -> String {
        if self.countries.len() > COUNTRIES_LISTED_MAX {
            return format!("{} countries", self.countries.len());
        }
        self.countries.join(", ").replace(NOWHERE, LOCAL)
    }
}

impl BundleSummary {
    fn of(layout: &volume::Layout, index: &index::Index) -> Self {
        let source = |it: &index::SourceEntry| SourceSummary {
            source: it.name.clone(),
            countries: it.countries.clone(),
            snapshots: it.snapshots.count(),
            snapshot: it.newest.snapshot,
            root: it.newest.root,
            taken: WallTime(it.newest.started_us),
        };
        Self {
            bundle: layout.bundle.to_string(),
            created: layout.bundle.created(),
            needs: index.needs().iter().map(ToString::to_string).collect(),
            jurisdiction: index.jurisdiction.clone(),
            volumes: layout.numbers().map(|number| layout.file_name(number)).collect(),
            bytes: layout.numbers().map(|number| layout.file_bytes(number)).sum(),
            sources: index.sources.iter().map(source).collect(),
        }
    }
}
