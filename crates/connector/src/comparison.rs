//! The result of comparing the definitions of a restored system with those of its snapshot.
//!
//! A difference makes a restore incomplete. Anything that the restore adapted or an administrator prepared is only a
//! note.

use serde::Serialize;

use crate::fingerprint::{Fingerprint, FingerprintDifference};
use crate::source::{Finding, NativeBlob};

/// Roles of native blobs that must be equal byte for byte, unless the target compares them itself.
const COMPARED_ROLES: [&str; 2] = ["sequences", "large-objects"];

/// An object that the target lacks, or has with another meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Difference {
    /// Kind and name.
    pub object: String,
    /// Its definition in the snapshot; null if the snapshot has no such object.
    pub expected: Option<String>,
    /// Its definition in the target; null if it is missing.
    pub found: Option<String>,
    /// Why it could not be created, as the engine reported it.
    pub reason: Option<String>,
    /// The statements that finish the job once the cause is corrected.
    pub sql: Option<String>,
}

impl Difference {
    /// The difference in one line.
    pub fn summary(&self) -> String {
        let what = match (&self.expected, &self.found) {
            (_, None) => "is missing",
            (None, Some(_)) => "exists in the target but not in the snapshot",
            (Some(_), Some(_)) => "differs",
        };
        format!("{} {what}", self.object)
    }
}

impl From<FingerprintDifference> for Difference {
    fn from(FingerprintDifference { object, expected, found }: FingerprintDifference) -> Self {
        Self { object, expected, found, reason: None, sql: None }
    }
}

/// A class whose root can't be compared, and what the target found instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exemption {
    /// The engine distributed its rows over several tables; together these hold exactly the rows that were sent.
    Redistributed(String),
    /// Its rows were not loaded, which a [`Difference`] reports.
    NotLoaded(String),
    /// The target's URL does not select it, so it is not part of the restore.
    NotSelected(String),
}

/// How the definitions of a target compare with those of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Objects that are missing or mean something else.
    pub differences: Vec<Difference>,
    /// Roles of the native blobs that differ.
    pub blobs: Vec<String>,
    /// What differs by design.
    pub notes: Vec<Finding>,
    /// Classes that are not judged by their roots.
    pub exemptions: Vec<Exemption>,
    /// Rows that violate a foreign key; nothing if they were not counted.
    pub references_broken: Option<u64>,
}

impl Comparison {
    /// Compares byte for byte, for engines that store definitions as they were written.
    pub fn exact(expected: &[NativeBlob], found: &[NativeBlob]) -> Self {
        fn content<'b>(blobs: &'b [NativeBlob], role: &str) -> Option<&'b [u8]> {
            blobs.iter().find(|blob| blob.role == role).map(|blob| blob.content.as_slice())
        }
        let differing = COMPARED_ROLES.into_iter().filter(|role| content(expected, role) != content(found, role));
        let fingerprint = |blobs| content(blobs, "fingerprint").map(Fingerprint::from_blob);
        let differences = match (fingerprint(expected), fingerprint(found)) {
            (Some(Ok(expected)), Some(Ok(found))) => expected.differences(&found).into_iter().map(Into::into).collect(),
            (None, None) => Vec::new(),
            _ => vec![Difference { object: "a readable catalog fingerprint".to_owned(), ..Difference::default() }],
        };
        Self { differences, blobs: differing.map(str::to_owned).collect(), ..Self::default() }
    }
}
