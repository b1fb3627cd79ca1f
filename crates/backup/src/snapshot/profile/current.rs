//! Extends a snapshot's profile with what this release knows about the product.
//!
//! An old snapshot can't know the columns of a later version of the application, nor the rules that were added since.

use std::sync::OnceLock;

use strongroom_core::profile::{Profile, RecordRule};

use super::{RECORD_RULES, known_profiles, profile_of};
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// The snapshot's profile, with the record rules, references and entities of the built-in profile of the same name.
/// Record rules that the user wrote replace the built-in ones.
pub fn current_profile_of<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Option<Profile>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let Some(mut profile) = profile_of(view)? else { return Ok(None) };
    if let Some(built_in) = built_in(&profile.name) {
        extend(&mut profile, built_in);
    }
    if let Some(blob) = view.body().blobs.iter().find(|blob| blob.role == RECORD_RULES) {
        let rules = serde_json::from_slice(&view.blob(blob)?);
        profile.records = rules.map_err(|error| ViewError::damaged("the record rules", error))?;
    }
    Ok(Some(profile))
}

/// The record rules that a snapshot must store: those that are not built in.
pub(crate) fn custom_record_rules(profile: &Profile) -> Option<&[RecordRule]> {
    let is_built_in = || built_in(&profile.name).is_some_and(|it| it.records == profile.records);
    (!profile.records.is_empty() && !is_built_in()).then_some(&profile.records)
}

/// A built-in profile. Each is parsed once, because a search needs it for every snapshot.
fn built_in(name: &str) -> Option<Profile> {
    static PARSED: [OnceLock<Option<Profile>>; known_profiles().len()] = [const { OnceLock::new() }; _];
    let (known, parsed) = known_profiles().iter().zip(&PARSED).find(|(known, _)| known.name == name)?;
    parsed.get_or_init(|| known.parse().ok()).clone()
}

fn extend(profile: &mut Profile, built_in: Profile) {
    profile.records = built_in.records;
    let (own, other) = (&mut profile.references, built_in.references);
    // Without a registry of types, the built-in generic references could not be resolved.
    own.types = own.types.take().or(other.types);
    add_missing(&mut own.generic, other.generic);
    add_missing(&mut own.conventional, other.conventional);
    add_missing(&mut own.owners, other.owners);
    add_missing(&mut own.may_dangle, other.may_dangle);
    for rule in built_in.entities {
        match profile.entities.iter_mut().find(|own| own.class == rule.class) {
            Some(own) => add_missing(&mut own.parts, rule.parts),
            None => profile.entities.push(rule),
        }
    }
}

fn add_missing<T: PartialEq>(own: &mut Vec<T>, mut other: Vec<T>) {
    other.retain(|rule| !own.contains(rule));
    own.append(&mut other);
}
