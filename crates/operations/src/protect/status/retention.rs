//! The retention of sources in a status, and the findings about it.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_model::text;
use strongroom_proto::operators::v1::RetentionSummary;

use super::model::{Overview, SourceSeen};
use crate::installation::finding::Finding;

/// The kind of finding for a source whose deletions are paused.
pub const DELETION_PAUSED: &str = "deletion_paused";
/// The share of its quota from which a source needs attention.
const QUOTA_PERCENT_MAX: u64 = 90;

/// The retention of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct RetentionSeen {
    /// Whether it is applied.
    pub active: bool,
    /// Why deletion is paused.
    pub paused: Option<String>,
    /// The number of holds.
    pub holds: u32,
    /// The size of its packs in one depot; that of its current chain only, until its retention is first changed.
    pub stored_bytes: u64,
    /// The limit for that; null for none.
    pub quota_bytes: Option<u64>,
    /// The depots that fail to delete its packs, with the error code.
    pub failed_depots: BTreeMap<String, String>,
}

impl From<RetentionSummary> for RetentionSeen {
    fn from(it: RetentionSummary) -> Self {
        Self {
            active: it.is_active,
            paused: Some(it.pause).filter(|pause| !pause.is_empty()),
            holds: it.holds,
            stored_bytes: it.stored_bytes,
            quota_bytes: Some(it.quota_bytes).filter(|bytes| *bytes > 0),
            failed_depots: it.failed_depots.into_iter().map(|(depot, code)| (depot, format!("SR{code:04}"))).collect(),
        }
    }
}

/// A sentence about the sources whose retention is inactive. It is no finding: an upgrade must not change the exit code.
pub fn notice(overview: &Overview) -> Option<String> {
    let inactive = overview.sources.iter().filter(|it| it.retention.as_ref().is_some_and(|it| !it.active));
    let names: Vec<&str> = inactive.map(|it| it.name.as_str()).collect();
    let first = names.first()?;
    Some(format!(
        "Retention is inactive for {}, so nothing is deleted. Review it with `strongroom forget {first} --plan`; without \
         --plan, that activates it.",
        names.join(", ")
    ))
}

/// Whether a source's deletions are paused because of a snapshot that has a finding of its own.
pub fn is_paused_by_suspect(source: &SourceSeen) -> bool {
    source.suspects.listed.iter().any(|it| it.pauses_deletion)
}

pub(super) fn findings(source: &SourceSeen) -> Vec<Finding> {
    let Some(it) = &source.retention else { return Vec::new() };
    let (name, mut findings) = (&source.name, Vec::new());
    let mut add = |kind, what: String, next: String| {
        findings.push(Finding::attention(kind, format!("source {name}"), what, next));
    };
    if let Some(why) = &it.paused {
        let next = if is_paused_by_suspect(source) {
            "It resumes when that snapshot is accepted, or a backup shows its change reverted.".to_owned()
        } else {
            format!("Check the clock and the source's data. If both are right: strongroom forget {name} --resume")
        };
        add(DELETION_PAUSED, format!("deletion is paused: {why}"), next);
    }
    if let Some(quota) = it.quota_bytes.filter(|quota| it.stored_bytes >= quota / 100 * QUOTA_PERCENT_MAX) {
        let what = format!("it uses {} of its quota of {}", text::size(it.stored_bytes), text::size(quota));
        add("quota_low", what, format!("Raise --quota or shorten --keep with strongroom source set {name}."));
    }
    for (depot, code) in &it.failed_depots {
        let next = "Check that depot's log, and that its credentials allow deletion.".to_owned();
        add("deletion_failed", format!("depot {depot} fails to delete its packs ({code})"), next);
    }
    findings
}
