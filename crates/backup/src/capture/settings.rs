//! Recovers the agent's settings for a source from a snapshot, so that another agent can continue with them.

use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::Profile;
use strongroom_model::profile_format;

use super::anomaly::Threshold;
use super::profiled_source::recognise;
use crate::snapshot::profile::known::NONE;
use crate::snapshot::profile::{
    AUTO, ProfileChoice, RECORD_RULES, choose_profile, known_profile, profile_of, rebuild_steps_of, with_masking,
};
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// The key of the thresholds in a manifest's `source_position`.
const THRESHOLDS: &str = "thresholds";

pub(super) fn record_thresholds(body: &mut ManifestBody, thresholds: &[Threshold]) -> Result<(), serde_json::Error> {
    if !thresholds.is_empty() {
        body.source_position.insert(THRESHOLDS.to_owned(), serde_json::to_string(thresholds)?);
    }
    Ok(())
}

/// The thresholds under which a snapshot was taken; `None` if it records none.
pub fn thresholds_of(body: &ManifestBody) -> Option<Vec<Threshold>> {
    serde_json::from_str(body.source_position.get(THRESHOLDS)?).ok()
}

/// How an agent gets the profile under which a snapshot was taken.
#[derive(Debug, PartialEq, Eq)]
pub enum CarriedProfile {
    /// The choice that it has gives that profile.
    Unchanged,
    /// It needs this choice: `auto`, `none` or the name of a built-in profile.
    Choice(String),
    /// It needs a file.
    File {
        /// The profile's name.
        name: String,
        /// The file's content.
        text: String,
    },
}

/// Compares a snapshot's profile with what an agent's `choice` would select for the same classes.
pub fn carried_profile<S: ObjectStore>(view: &SnapshotView<'_, S>, choice: &str) -> Result<CarriedProfile, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let wanted = stored_profile(view)?;
    let gives_wanted = |choice: &str| {
        let names = || view.body().classes.iter().map(|class| class.name.as_str());
        let selected = match choose_profile(&with_masking(choice, false)).ok()? {
            ProfileChoice::Automatic => recognise(names).ok()?.map(|(profile, _)| profile),
            ProfileChoice::Given(profile) => Some(*profile),
            ProfileChoice::None | ProfileChoice::Masked(_) => None,
        };
        Some(selected.map(with_built_in_records) == wanted)
    };
    if gives_wanted(choice) == Some(true) {
        return Ok(CarriedProfile::Unchanged);
    }
    let built_in = wanted.as_ref().and_then(|it| known_profile(&it.name)).map(|it| it.name);
    let found = [AUTO].into_iter().chain(built_in).find(|it| gives_wanted(it) == Some(true));
    match (found, wanted) {
        (None, Some(profile)) => {
            let text = profile_format::to_toml(&profile).map_err(|error| ViewError::damaged("the profile", error))?;
            Ok(CarriedProfile::File { name: profile.name, text })
        }
        (found, _) => Ok(CarriedProfile::Choice(found.unwrap_or(NONE).to_owned())),
    }
}

fn stored_profile<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Option<Profile>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let Some(mut profile) = profile_of(view)? else { return Ok(None) };
    profile.after_partial_restore = rebuild_steps_of(view)?;
    if let Some(blob) = view.body().blobs.iter().find(|blob| blob.role == RECORD_RULES) {
        let rules = serde_json::from_slice(&view.blob(blob)?);
        profile.records = rules.map_err(|error| ViewError::damaged("the record rules", error))?;
    }
    Ok(Some(with_built_in_records(profile)))
}

/// A snapshot stores no record rules if its profile has none, or has those of the built-in profile of the same name.
fn with_built_in_records(mut profile: Profile) -> Profile {
    if profile.records.is_empty() {
        profile.records = known_profile(&profile.name).and_then(|it| it.parse().ok()).unwrap_or_default().records;
    }
    profile
}

#[cfg(test)]
mod tests {
    use crate::snapshot::profile::{known_profiles, parse_profile};

    #[test]
    fn every_built_in_profile_is_the_same_after_it_was_written_to_a_file() {
        for known in known_profiles() {
            let profile = known.parse().unwrap();
            let text = super::profile_format::to_toml(&profile).unwrap();
            assert_eq!(parse_profile(&text, known.name).unwrap(), profile, "{}", known.name);
        }
    }
}
