//! The finding for a source whose newest backup could not confirm that its data is current and complete.

use strongroom_backup::snapshot::caveats;
use strongroom_model::text;

use super::model::SourceSeen;
use crate::Client;
use crate::installation::finding::Finding;
use crate::read::reader::SnapshotReader;
use crate::read::suspect;

const SNAPSHOT_UNCONFIRMED: &str = "snapshot_unconfirmed";

/// The finding without its reasons, which the coordinator does not know.
pub(super) fn finding(source: &SourceSeen) -> Option<Finding> {
    let (summary, name) = (&source.suspects, &source.name);
    (!source.disabled && !source.imported && summary.unconfirmed.contains(summary.state.reported())).then(|| {
        let what = "its newest backup could not confirm that the data is current and complete";
        let next = format!("Correct the cause, then take a backup. To see the cause: strongroom show {name}@latest");
        Finding::attention(SNAPSHOT_UNCONFIRMED, format!("source {name}"), what, next)
    })
}

/// Adds the reasons, if a key is at hand. The coordinator must not be open.
pub(super) fn add_reasons(client: &Client, findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|it| it.kind == SNAPSHOT_UNCONFIRMED) {
        let name = finding.about.trim_start_matches("source ");
        if let Some(reasons) = reasons(client, name) {
            finding.message = format!("its newest snapshot is unconfirmed ({reasons})");
            finding.next = format!("Correct the cause, then take a backup: strongroom backup {name}");
        }
    }
}

fn reasons(client: &Client, source: &str) -> Option<String> {
    let selector = format!("{source}@latest");
    let reader = SnapshotReader::open(&selector, &suspect::without_prompts(client)).ok()?;
    let body = reader.decryptor().body(reader.manifests().select(&selector).ok()?).ok()?;
    let reasons: Vec<String> =
        caveats::unconfirmed(&body).iter().map(|it| text::shown(&format!("{}: {}", it.subject, it.message))).collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}
