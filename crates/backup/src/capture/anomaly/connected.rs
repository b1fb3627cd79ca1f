//! Revises a new finding by the events of its interval, so that it waits for exactly what the printed revert repairs.

use std::collections::BTreeMap;

use strongroom_connector::assigned_ids::has_assigned_ids;
use strongroom_core::profile::Profile;
use strongroom_core::record::keyless_key;

use super::CachedSnapshot;
use super::evidence::Sample;
use super::state::Evidence;
use super::values::FieldName;
use crate::capture::comparison::{Anomaly, AnomalyKind};
use crate::repair::changeset::{ChangeSetError, overlaps};
use crate::repair::events::{Change, Choice, Events, Fate, Group};
use crate::snapshot::progress::Progress;

/// The most connected records that are watched for each class and field.
const KEYS_MAX: usize = 512;

/// Drops the anomalies that only bookkeeping caused, stops watching other people's work, and adds evidence for the
/// connected damage. `evidence` has one entry for each anomaly. Returns whether there is suspect damage, and none of it has parts.
pub(super) fn revise(
    [old, new]: [&CachedSnapshot<'_>; 2],
    profile: Option<&Profile>,
    anomalies: &mut Vec<Anomaly>,
    evidence: &mut Vec<(String, Evidence)>,
    is_explicit: &dyn Fn(&str) -> bool,
) -> Result<bool, ChangeSetError> {
    let (positions, suspicions): (Vec<usize>, Vec<_>) =
        anomalies.iter().enumerate().filter_map(|(at, it)| Some((at, it.suspicion()?))).unzip();
    if suspicions.is_empty() {
        return Ok(false);
    }
    let events = Events::between(old, new, None, profile, &Progress::default())?;
    let choice = events.suspect(&suspicions);
    for at in choice.unfounded.iter().rev().filter_map(|it| positions.get(*it)) {
        if anomalies.get(*at).is_some_and(|it| !is_explicit(&it.class)) {
            anomalies.remove(*at);
            evidence.remove(*at);
        }
    }
    for (class, evidence) in evidence.iter_mut() {
        if let (Evidence::Records(sample), Ok(view)) = (evidence, new.class(class)) {
            for change in choice.outliers.iter().map(|id| &events[*id]).filter(|it| it.schema().name == *class) {
                sample.forget(
                    old.ids(),
                    &view,
                    &tree_key(old, change),
                    change.delta.after.as_ref().unwrap_or(&change.row),
                );
            }
        }
    }
    for ((class, kind, fields), keys) in connected(old, &events, &choice) {
        if let (Ok(before), Ok(after)) = (old.class(class), new.class(class)) {
            let sample = Sample::connected(old.ids(), [&before, &after], kind, fields, keys)?;
            evidence.push((class.to_owned(), Evidence::Records(sample)));
        }
    }
    Ok(events.all().iter().all(|it| events.parts(it) == 0 || choice.group_of(it) == Group::LeftAlone))
}

fn tree_key(snapshot: &CachedSnapshot<'_>, change: &Change) -> Vec<u8> {
    let is_keyless = change.schema().is_keyless();
    if is_keyless { keyless_key(snapshot.ids().record(change.row.as_bytes()), 0).to_vec() } else { change.key.clone() }
}

/// Keys by their class, the kind of their damage, and the fields that show it.
type Watched<'e> = BTreeMap<(&'e str, AnomalyKind, Vec<FieldName>), Vec<Vec<u8>>>;

fn connected<'e>(old: &CachedSnapshot<'_>, events: &'e Events, choice: &Choice) -> Watched<'e> {
    let mut watched = Watched::new();
    for (id, fields) in &choice.changes {
        let (change, suspect) = (&events[*id], choice.suspect.get(id));
        let (schema, mut kinds) = (change.schema(), Vec::new());
        match change.fate {
            Fate::Removed | Fate::Added if suspect.is_some() => {}
            // A record that comes back under another id can't be found by its key.
            Fate::Removed if schema.columns.iter().any(has_assigned_ids) => {}
            Fate::Removed => kinds.push((AnomalyKind::Deleted, Vec::new())),
            Fate::Added => {
                kinds.push((
                    AnomalyKind::Flood,
                    schema.columns.iter().map(|it| FieldName::new(&it.name, None)).collect(),
                ));
            }
            _ => {
                for field in fields.iter().filter(|it| !suspect.into_iter().flatten().any(|own| overlaps(own, it))) {
                    let mut steps = field.split('.');
                    let name = FieldName::new(steps.next().unwrap_or_default(), steps.next());
                    kinds.push((AnomalyKind::Overwritten, vec![name]));
                }
            }
        }
        for (kind, fields) in kinds {
            let keys = watched.entry((schema.name.as_str(), kind, fields)).or_default();
            keys.extend((keys.len() < KEYS_MAX).then(|| tree_key(old, change)));
        }
    }
    watched
}
