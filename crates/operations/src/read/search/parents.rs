//! Follows the references of deleted matches, to tell namesakes apart and to put an object before its parts.

use std::collections::BTreeSet;

use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::{Match, Scope};
use crate::read::secret_columns::SecretColumns;
use crate::read::vocabulary::Vocabulary;

/// References are followed for this many of the best matches.
const MATCHES_MAX: usize = 200;

/// The most parents that are listed for a namesake.
const LISTED_MAX: usize = 2;

/// The most references between a part and its object.
const DEPTH_MAX: usize = 4;

/// A record that a match refers to.
pub(super) struct Parent {
    selector: String,
    /// Its kind and name.
    label: String,
    is_optional: bool,
}

/// The sequence numbers of the snapshots in which references must be followed.
pub(super) fn sequences(matches: &[Match]) -> BTreeSet<u64> {
    let others = matches.iter().take(MATCHES_MAX).enumerate().filter(|(at, it)| {
        namesakes(matches, it).nth(1).is_some() || *at > 0 && matches.first().is_some_and(|best| may_lead(it, best))
    });
    others.map(|(_, it)| it.sequence).collect()
}

/// Reads the references of the matches that are from `snapshot`.
pub(super) fn read(snapshot: &OpenSnapshot, secrets: &SecretColumns, matches: &mut [Match]) -> Result<(), Failure> {
    let (view, sequence) = (snapshot.view()?, snapshot.manifest.head().sequence);
    let vocabulary = Vocabulary::new(&view, secrets.clone())?;
    for found in matches.iter_mut().take(MATCHES_MAX).filter(|it| it.sequence == sequence) {
        let (Ok(class), Some(key)) = (view.class(&found.class), &found.key) else { continue };
        let what = || format!("can't read a record of {}", class.name());
        // The bytes of a match that is marked as deleted are from a later snapshot.
        let Some(stored) = crate::read::entities::record(&view, class.name(), key).attempt(what)? else { continue };
        let (terms, row) = (vocabulary.terms(class.schema()), class.row(&stored.record).attempt(what)?);
        let described = vocabulary.describe(&terms, &row);
        for column in &class.schema().columns {
            let Some(target) = described.value(&column.name).reference else { continue };
            let Some(selector) = target.selector() else { continue };
            let name = target.name.or(target.key).unwrap_or_default();
            let label = format!("{} {name}", vocabulary.labels.one(&target.class));
            found.references.push(Parent { selector, label, is_optional: column.nullable });
        }
        found.references.sort_by_key(|it| it.is_optional);
    }
    Ok(())
}

/// Lists for each namesake the parents that not all the others have.
pub(super) fn distinguish(matches: &mut [Match]) {
    let labels: Vec<Vec<String>> = matches.iter().take(MATCHES_MAX).map(|it| own_parents(matches, it)).collect();
    for (found, labels) in matches.iter_mut().zip(labels) {
        found.parents = labels;
    }
}

fn own_parents(matches: &[Match], found: &Match) -> Vec<String> {
    let is_shared = |label: &str| namesakes(matches, found).all(|it| it.references.iter().any(|it| it.label == label));
    found.references.iter().filter(|it| !is_shared(&it.label)).take(LISTED_MAX).map(|it| it.label.clone()).collect()
}

/// The matches with the class and the name of `found`, including itself.
fn namesakes<'m>(matches: &'m [Match], found: &'m Match) -> impl Iterator<Item = &'m Match> {
    matches.iter().take(MATCHES_MAX).filter(move |it| it.class == found.class && it.name == found.name)
}

/// If the best match requires a record that was deleted with it and matches too, puts that record first.
pub(super) fn lead_with_object(matches: &mut [Match]) {
    for _ in 0..DEPTH_MAX {
        let Some(best) = matches.first() else { return };
        let is_required = |found: &Match| {
            best.references.iter().any(|it| !it.is_optional && found.selector.as_ref() == Some(&it.selector))
        };
        let position = matches.iter().position(|it| may_lead(it, best) && is_required(it));
        let Some(leading) = position.and_then(|at| matches.get_mut(..=at)) else { return };
        leading.rotate_right(1);
    }
}

/// A match by name gives way only to an equally good one.
fn may_lead(found: &Match, best: &Match) -> bool {
    found.active && found.sequence == best.sequence && (best.order.scope >= Scope::Text || found.order <= best.order)
}
