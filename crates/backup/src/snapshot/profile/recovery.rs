//! Recovery guidance from a snapshot's profile: omitted classes, steps after the restore, and prerequisites.
//!
//! It uses the profile recorded in the snapshot, not the program's current version of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_core::profile::{ExternalSecret, Profile, RebuildStep, RestoreStep};
use strongroom_model::profile_format;

use super::{FULL_PROFILE, PROFILE, REBUILD_STEPS, known_profile};
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// What a restore needs beside the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Recovery {
    /// External secrets that the restored copy needs in order to work.
    pub external_secrets: Vec<ExternalSecret>,
    /// The steps to run after the restore, in order.
    pub after_restore: Vec<RestoreStep>,
    /// Classes that the snapshot excludes. The restore creates them empty.
    pub left_out: Vec<String>,
}

/// The profile under which a snapshot was taken, if there was one.
pub fn profile_of<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Option<Profile>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let with_role = |role: &str| view.body().blobs.iter().find(|blob| blob.role == role);
    let Some(blob) = with_role(FULL_PROFILE).or_else(|| with_role(PROFILE)) else { return Ok(None) };
    let content = view.blob(blob)?;
    profile_format::from_json(&content).map(Some).map_err(|error| ViewError::damaged("the profile", error))
}

/// The steps that the snapshot's profile has for partial restores. Snapshots of release 0.1.0 hold none, and get those of
/// the built-in profile with the same name.
pub fn rebuild_steps_of<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Vec<RebuildStep>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    if let Some(blob) = view.body().blobs.iter().find(|blob| blob.role == REBUILD_STEPS) {
        return serde_json::from_slice(&view.blob(blob)?)
            .map_err(|error| ViewError::damaged("the rebuild steps", error));
    }
    let built_in = profile_of(view)?.and_then(|profile| known_profile(&profile.name)?.parse().ok());
    Ok(built_in.map_or_default(|profile| profile.after_partial_restore))
}

impl Recovery {
    /// What is to be done after a partial restore that wrote records of some classes.
    pub fn after_writing(steps: &[RebuildStep], classes: &[&str]) -> Self {
        let needed = steps.iter().filter(|step| classes.iter().any(|class| step.applies_to(class)));
        let after_restore = needed.map(|it| RestoreStep { step: it.step.clone(), why: it.why.clone() }).collect();
        Self { after_restore, ..Self::default() }
    }

    /// What a snapshot says. Steps that rebuild what was left out come first, unless the profile's own name them.
    pub fn of<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Self, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let Some(profile) = profile_of(view)? else { return Ok(Self::default()) };
        let entries = &view.body().classes;
        // What the engine itself does not give, such as foreign tables, is not for the profile to speak of.
        let by_profile = |name: &String| profile.facts(name).role.is_left_out();
        let missing = entries.iter().filter(|entry| !entry.captured).map(|entry| entry.name.clone());
        let left_out: Vec<String> = missing.filter(by_profile).collect();
        let named: BTreeSet<&str> = profile.after_restore.iter().map(|step| step.step.as_str()).collect();
        let mut after_restore: Vec<RestoreStep> = Vec::new();
        for class in &left_out {
            let rebuild = profile.facts(class).rebuild.filter(|rebuild| !named.contains(rebuild.as_str()));
            let Some(step) = rebuild.filter(|step| after_restore.iter().all(|known| known.step != *step)) else {
                continue;
            };
            after_restore.push(RestoreStep { step, why: format!("{class} was left out and is empty") });
        }
        after_restore.extend(profile.after_restore);
        Ok(Self { external_secrets: profile.external_secrets, after_restore, left_out })
    }
}
