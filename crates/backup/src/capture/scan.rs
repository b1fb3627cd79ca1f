//! How a backup read its source, as manifests store it and people read it.

use serde::{Deserialize, Serialize};
use strongroom_core::manifest::ManifestBody;
use strongroom_model::text::plural;

/// The entry of a manifest's `source_position` that holds its [`Scan`] as JSON.
pub const MANIFEST_KEY: &str = "scan";

/// The method of a backup that read every row.
pub const FULL_SCAN: &str = "full_scan";

/// The method of a source that asks its server for the records modified since the previous snapshot.
pub const MODIFICATION_TIMES: &str = "modification_times";

/// The most classes that one list names.
pub(crate) const NAMES_MAX: usize = 5;

/// Whether a backup may skip unchanged rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScanMode {
    /// It does where that is safe, unless an audit is due.
    #[default]
    Auto,
    /// It reads every row, and audits the shortcut.
    Full,
    /// The same, because the position in the transaction log was lost.
    AfterLostLog,
}

/// How a backup read its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Scan {
    /// How changes were found: `full_scan`, `row_versions`, `binlog`, `file_metadata` or `modification_times`.
    pub method: String,
    /// Records that the connector delivered. With `modification_times`, that includes the unchanged ones.
    pub records_read: u64,
    /// Why classes were read in full although the connector can find changes. Empty classes are not listed.
    pub full_scans: Vec<FullScan>,
    /// Classes in which the shortcut was compared with the full scan.
    pub classes_audited: u64,
    /// What this audit or a recent one found, while that incident is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<MissedChanges>,
}

/// The classes that were read in full for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct FullScan {
    /// The reason.
    pub reason: String,
    /// The number of classes.
    pub count: usize,
    /// The names of the first five.
    pub classes: Vec<String>,
}

/// Changes that a full scan found and the shortcut did not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct MissedChanges {
    /// The affected classes.
    pub classes: Vec<String>,
    /// The sequence number of the preceding full scan.
    pub after_sequence: u64,
    /// That of the snapshot whose audit found them. Only the snapshots between the two may lack changes.
    pub found_in_sequence: u64,
}

impl MissedChanges {
    /// The first and last sequence number of the snapshots that may lack the changes. The range may be empty.
    pub const fn affected(&self) -> (u64, u64) {
        (self.after_sequence.saturating_add(1), self.found_in_sequence.saturating_sub(1))
    }

    /// How many snapshots are affected, as a clause.
    pub fn consequence(&self) -> String {
        match self.found_in_sequence.saturating_sub(self.affected().0) {
            0 => "no snapshot lacks them".to_owned(),
            count => format!("{} may lack them (listed as unconfirmed)", plural(count, "snapshot", "snapshots")),
        }
    }
}

impl Scan {
    /// What a manifest records; `None` for the snapshot of an earlier release.
    pub fn of(body: &ManifestBody) -> Option<Self> {
        serde_json::from_str(body.source_position.get(MANIFEST_KEY)?).ok()
    }

    /// Labelled lines for people.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let method = self.method.replace('_', " ");
        let (method, exceptions) = match (self.method.as_str(), self.full_scans.as_slice()) {
            (FULL_SCAN, [only]) => (format!("{method}, because {}", only.reason), &[][..]),
            (FULL_SCAN | MODIFICATION_TIMES, all) => (method, all),
            (_, all) => (format!("{method}, {} read", plural(self.records_read, "record", "records")), all),
        };
        let mut lines = vec![("method", method)];
        let exception =
            |it: &FullScan| ("full scan", format!("{}, because {}", names(&it.classes, it.count), it.reason));
        lines.extend(exceptions.iter().map(exception));
        if let Some(missed) = &self.missed {
            let classes = names(&missed.classes, missed.classes.len());
            lines.push(("audit", format!("increments missed changes in {classes}; {}", missed.consequence())));
        } else if self.classes_audited > 0 {
            lines.push(("audit", format!("no missed changes in {}", plural(self.classes_audited, "class", "classes"))));
        }
        lines
    }
}

fn names(classes: &[String], count: usize) -> String {
    let listed = classes.get(..NAMES_MAX).unwrap_or(classes).join(", ");
    if count > NAMES_MAX { format!("{listed} and {} more", count - NAMES_MAX) } else { listed }
}
