//! Loads profiles, selects one for a source, and applies it to a consistent view.
//!
//! ```text
//!  built in ─┐
//!  a file ───┴─► document ─► Profile ─► ProfiledSource ─ opens ─► FilteredView ─ rows ─► Watch
//!                            (chosen, or detected                  │ skipped classes      │ newest change,
//!                             from the classes)                    ▼                      ▼ versions, integrations
//!                                                                 AppliedProfile ──► findings, tags, manifest
//! ```
//!
//! A profile filters the view's classes and observes rows as they are read. It never writes, changes rows only to omit
//! columns or to mask at capture, and reports every class and column that it omits.

pub mod access;
mod current;
mod document;
pub(crate) mod known;
pub(crate) mod omitted;
mod recovery;

pub use current::current_profile_of;
pub(crate) use current::custom_record_rules;
pub use document::{ProfileError, parse_profile};
pub use known::ProfileChoice;
pub(crate) use known::access_rules;
pub use known::{
    AUTO, KnownProfile, choose_profile, is_masking, is_profile_path, known_profile, known_profiles, profile_text,
    with_masking,
};
pub use omitted::OmittedColumns;
pub use recovery::{Recovery, profile_of, rebuild_steps_of};
pub use strongroom_connector::profile::AppliedProfile;

/// The role of the blob that holds the profile under which a snapshot was taken.
pub(crate) const PROFILE: &str = "profile";

/// The role of the blob that holds the whole profile, if that has keys which release 0.1.0 rejects in the other one.
pub(crate) const FULL_PROFILE: &str = "profile-2";

/// The role of the blob that holds that profile's steps after a partial restore.
pub(crate) const REBUILD_STEPS: &str = "rebuild-steps";

/// The role of the blob that holds that profile's record rules, unless they are the built-in ones.
pub(crate) const RECORD_RULES: &str = "record-rules";
