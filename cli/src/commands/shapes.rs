//! Shapes that several verbs share: findings, fields of records, and facts of snapshots.

use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
pub(super) use strongroom_backup::view::Fields;
use strongroom_backup::view::{FieldValue, ViewError, key_text};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::id::{SnapshotId, SnapshotRoot};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::record::ClassSchema;
use strongroom_core::time::Interval;

use crate::render::{Output, text};
use crate::room::manifests::Manifests;

/// Shows findings to people: those that matter, and the rest where everything is wanted.
pub(super) fn show_findings(output: &Output, findings: &[Finding], all: bool) {
    for finding in findings {
        let word = match finding.severity {
            Severity::Info if all || output.verbose > 0 => "note",
            Severity::Info => continue,
            Severity::Warning => "warning",
            Severity::Incomplete => "INCOMPLETE",
        };
        output.say(format!("  {word}: {}: {}", text::shown(&finding.subject), text::shown(&finding.message)));
    }
}

/// A value for people, on one line.
pub(super) fn shown_value(value: &FieldValue) -> String {
    match value {
        FieldValue::Null => "NULL".to_owned(),
        FieldValue::Text(value) => text::shown(value),
        other => match other.to_json() {
            Value::String(value) => value,
            value => value.to_string(),
        },
    }
}

/// A record's key for people and programs; nothing in a keyless class.
pub(super) fn key_of(schema: &ClassSchema, record: &[u8]) -> Result<Option<String>, ViewError> {
    Ok(key_text(schema, record)?)
}

/// The facts of one snapshot, as lists and summaries give them.
#[derive(Clone, Debug, Serialize)]
pub(super) struct SnapshotFacts {
    pub(super) snapshot: SnapshotId,
    pub(super) source: String,
    pub(super) root: SnapshotRoot,
    pub(super) complete: bool,
    pub(super) classes: u64,
    pub(super) records: u64,
    pub(super) bytes_read: Option<u64>,
    pub(super) bytes_stored: u64,
    /// This and `finished` are known in rooms alone.
    pub(super) duration_ms: Option<u64>,
    pub(super) protected: bool,
    pub(super) places: Vec<String>,
    pub(super) sequence: u64,
    pub(super) started: String,
    pub(super) finished: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) interval: Option<IntervalShown>,
}

/// Corrected time, as documents give it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct IntervalShown {
    pub(super) lo: String,
    pub(super) hi: String,
}

impl IntervalShown {
    pub(super) fn new(interval: Interval) -> Self {
        Self { lo: interval.lo.to_rfc3339(), hi: interval.hi.to_rfc3339() }
    }
}

impl SnapshotFacts {
    /// The facts in a head, with what is remembered of its run.
    pub(super) fn new(manifests: &Manifests, manifest: &VerifiedManifest, places: Vec<String>) -> Self {
        let head = manifest.head();
        let run = manifests.run(head.snapshot);
        let took = u64::try_from(head.finished.0.saturating_sub(head.started.0)).unwrap_or(0);
        Self {
            snapshot: head.snapshot,
            source: manifests.name(head.source),
            root: head.root,
            complete: head.complete,
            classes: head.classes.len() as u64,
            records: head.totals.records,
            bytes_read: run.map(|run| run.bytes_read),
            bytes_stored: run.map_or_else(|| stored_bytes(manifest), |run| run.bytes_stored),
            duration_ms: Some(run.map_or_else(|| text::ms(Duration::from_micros(took)), |run| run.duration_ms)),
            protected: manifests.is_protected(head.snapshot),
            places,
            sequence: head.sequence,
            started: head.started.to_rfc3339(),
            finished: Some(head.finished.to_rfc3339()),
            interval: head.interval.map(IntervalShown::new),
        }
    }
}

/// Bytes that a snapshot added to the depot, as far as its head tells: the head itself is not counted.
fn stored_bytes(manifest: &VerifiedManifest) -> u64 {
    let head = manifest.head();
    head.packs_added.iter().map(|pack| pack.bytes).fold(head.body_bytes, u64::saturating_add)
}
