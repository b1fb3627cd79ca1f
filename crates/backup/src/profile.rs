//! Profiles at work: where they come from, how one is found for a source, and what it makes of a cut.
//!
//! ```text
//!  built in ─┐
//!  a file ───┴─► document ──► Profile      ProfiledSource ── opens ──► NarrowedCut ── rows ──► Watch
//!                              └─ chosen, or recognised by the classes ─┘   │ skipped classes     │ newest change, versions,
//!                                                                          ▼                      ▼ integrations
//!                                                               AppliedProfile ──► findings, tags, manifest
//! ```
//!
//! A profile narrows a cut and looks at the rows on their way. It never adds a query, never writes, and changes no row.
//! What it leaves out, it names.

mod filtered_view;
mod document;
mod known;
mod recovery;
mod source;

pub use document::{ProfileError, parse_profile};
pub(crate) use filtered_view::FilteredView;
pub use known::{AUTO, KnownProfile, choose_profile, is_profile_path, known_profile, known_profiles, profile_text};
pub use recovery::{Recovery, profile_of, rebuild_steps_of};
pub use source::{ProfileChoice, ProfiledSource};
pub use strongroom_connector::profile::AppliedProfile;

/// The role of the blob that holds the profile under which a snapshot was taken.
pub(crate) const PROFILE: &str = "profile";

/// The role of the blob that holds that profile's steps after a partial restore.
pub(crate) const REBUILD_STEPS: &str = "rebuild-steps";
