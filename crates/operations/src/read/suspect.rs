//! Describes suspect snapshots: in totals without a key, and by class, field and user with one.

mod authors;
mod details;
mod findings;

pub use details::{SuspectChange, changes};
pub use findings::{REFERENCES_BROKEN, SUSPECT_SNAPSHOT, describe_totals, of_source};
pub(crate) use findings::{detailed, in_totals, without_prompts};
use strongroom_backup::capture::comparison::Comparison;
use strongroom_backup::capture::scan::{FULL_SCAN, MissedChanges, Scan};
use strongroom_core::manifest::{ManifestBody, ManifestHead, VerifiedManifest};
use strongroom_model::text;
use strongroom_repository::decrypted::OpenRepository;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::Manifests;
pub use strongroom_retention::suspects::{Assessment, OpenFinding};

use crate::read::reader::SelectedSnapshot;

/// A snapshot's assessment. If no coordinator has one, it is what the agent recorded in the manifest.
pub(crate) fn assess(manifests: &Manifests, head: &ManifestHead, body: &ManifestBody) -> Assessment {
    match (manifests.assess(head), Comparison::of(body)) {
        (Assessment::NotCompared, Some(it)) if it.is_suspect() => Assessment::Suspect,
        (Assessment::NotCompared, Some(it)) if !manifests.suspects.contains_key(&head.source) => {
            match (it.open.is_empty(), it.is_compared) {
                (false, _) => Assessment::Affected,
                (true, true) => Assessment::Normal,
                (true, false) => Assessment::NotCompared,
            }
        }
        (known, _) => known,
    }
}

/// The same for a manifest that is not decrypted yet.
pub(crate) fn assess_stored(repository: &OpenRepository, manifest: &VerifiedManifest) -> Assessment {
    let body = repository.decryptor().body(manifest).unwrap_or_default();
    assess(repository.manifests(), manifest.head(), &body)
}

/// The warning for the plan of a restore from a snapshot that contains a suspect change, or may lack changes.
pub fn warning(selected: &SelectedSnapshot) -> Option<String> {
    warning_for(selected.reader.manifests(), &selected.snapshot)
}

/// The same for any open snapshot.
pub fn warning_for(manifests: &Manifests, snapshot: &OpenSnapshot) -> Option<String> {
    let warnings = [
        suspect_change(manifests, snapshot),
        suspect_interval(manifests, snapshot),
        missed_changes(manifests, snapshot.manifest.head()),
    ];
    warnings.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}

/// The warning for an increment after which an audit found missed changes.
pub(crate) fn missed_changes(manifests: &Manifests, head: &ManifestHead) -> Option<String> {
    manifests.suspects.get(&head.source)?.may_lack_changes.contains(head.sequence).then(|| may_lack_changes(head))
}

/// The same without a coordinator. It reads the manifests up to the next full scan.
pub(crate) fn missed_changes_stored(repository: &OpenRepository, head: &ManifestHead) -> Option<String> {
    let manifests = repository.manifests();
    let later = manifests.sequences(head.source).into_iter().filter(|sequence| *sequence >= head.sequence);
    let bodies =
        later.filter_map(|it| repository.decryptor().body(manifests.range(head.source, it..=it).ok()?.pop()?).ok());
    let is_affected = |scan: &Scan| scan.missed.as_ref().is_some_and(|missed| affects(missed, head));
    let found = bodies.map_while(|body| Scan::of(&body)).find(|scan| scan.method == FULL_SCAN || is_affected(scan))?;
    is_affected(&found).then(|| may_lack_changes(head))
}

/// Whether a snapshot may lack the changes that an audit of its source found.
pub(crate) fn affects(missed: &MissedChanges, head: &ManifestHead) -> bool {
    let (first, last) = missed.affected();
    (first..=last).contains(&head.sequence)
}

fn may_lack_changes(head: &ManifestHead) -> String {
    format!(
        "snapshot {} may lack changes: the next full scan found some that increments had missed",
        text::short(head.snapshot)
    )
}

/// The warning for a point in the interval that led to a suspect snapshot.
fn suspect_interval(manifests: &Manifests, snapshot: &OpenSnapshot) -> Option<String> {
    let next = snapshot.point.as_ref().filter(|point| point.transactions > 0)?.base + 1;
    let next = manifests.range(snapshot.manifest.head().source, next..=next).ok()?.pop()?.head();
    matches!(manifests.assess(next), Assessment::Suspect | Assessment::Repaired).then(|| {
        format!(
            "the next snapshot, {}, is suspect: check that this point is before that change",
            text::short(next.snapshot)
        )
    })
}

/// The warning for a snapshot that contains a suspect change.
pub(crate) fn suspect_change(manifests: &Manifests, snapshot: &OpenSnapshot) -> Option<String> {
    let (head, body) = (snapshot.manifest.head(), &snapshot.body);
    let anomalies = Comparison::of(body).unwrap_or_default().anomalies;
    let changes = details::abridged(&anomalies.iter().map(ToString::to_string).collect::<Vec<_>>());
    let what = match assess(manifests, head, body) {
        Assessment::Suspect => format!("is suspect ({changes})"),
        Assessment::Repaired => format!("is suspect ({changes}), and only a later snapshot has the repair"),
        Assessment::Affected => "follows a suspect snapshot, and does not show that change repaired".to_owned(),
        Assessment::NotCompared | Assessment::Normal | Assessment::Accepted => return None,
    };
    let good = manifests.select(&format!("{}@last-good", head.source)).ok().map(|it| it.head().snapshot);
    let good = good.filter(|good| *good != head.snapshot);
    let instead = good.map(|good| format!("; {}@last-good is {}", manifests.name(head.source), text::short(good)));
    Some(format!("snapshot {} {what}{}", text::short(head.snapshot), instead.unwrap_or_default()))
}
