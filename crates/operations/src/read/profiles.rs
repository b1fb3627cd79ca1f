//! Resolves profile names and paths, with a next step for unknown ones.

/// The profile that recognises the source, if any does.
pub use strongroom_backup::snapshot::profile::{AUTO, is_masking, with_masking};
use strongroom_backup::snapshot::profile::{
    ProfileChoice, ProfileError, choose_profile, current_profile_of, is_profile_path, known_profiles, profile_text,
};
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::read::reader::{SelectedSnapshot, SnapshotReader};

/// Parses a profile option.
pub fn choice(text: &str) -> Result<ProfileChoice, Failure> {
    choose_profile(text).map_err(advised)
}

/// The stored form of a choice. Paths become absolute, so that they do not depend on the working directory.
pub fn remembered(text: &str) -> Result<String, Failure> {
    choice(text)?;
    if !is_profile_path(text) {
        return Ok(text.to_owned());
    }
    let path = std::path::absolute(text).attempt(|| format!("can't resolve the path {text}"))?;
    Ok(path.display().to_string())
}

/// The text of a profile by its name or path.
pub fn text(name: &str) -> Result<String, Failure> {
    profile_text(name).map_err(advised)
}

/// The profile under which a snapshot was taken. It needs the key.
pub fn of_snapshot(client: &Client, snapshot: &str) -> Result<Option<Profile>, Failure> {
    let selected = SelectedSnapshot::of(SnapshotReader::open(snapshot, client)?, snapshot)?;
    current_profile_of(&selected.snapshot.view()?).attempt(|| "can't read the snapshot's profile")
}

fn advised(error: ProfileError) -> Failure {
    let (code, what) = (error.code(), error.to_string());
    match error {
        ProfileError::Unknown { .. } => {
            let known: Vec<&str> = known_profiles().iter().map(|known| known.name).collect();
            let known = known.join(", ");
            let next = format!("Give {known}, {AUTO}, none, or the path of a file that ends in .toml.");
            Failure::new(code, what).advise(next)
        }
        ProfileError::Unreadable { source, .. } => Failure::because(code, what, source)
            .advise("Give the path of a profile file; `profile ls` lists the built-in profiles."),
        error => correct(Failure::because(code, "the profile can't be used", error)),
    }
}

/// A failure of a profile's text, with what to do about it.
pub fn correct(failure: Failure) -> Failure {
    failure.advise("Correct the line; `strongroom profile show netbox` prints an example.")
}
