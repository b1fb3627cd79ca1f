//! The options that mask a restore or an export.

use clap::{ArgGroup, Args};
use strongroom_operations::read::masking;

/// The options that `restore`, `export` and `rescue` share.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("masked").multiple(true)))]
pub(crate) struct Masking {
    /// Replace personal data with pseudonyms, and blank secrets
    #[arg(long, env = "STRONGROOM_MASK", group = "masked")]
    pub(crate) mask: bool,
    /// Like --mask, and switch off the webhooks, schedulers and mail that the profile names
    #[arg(long, env = "STRONGROOM_CLONE", group = "masked")]
    pub(crate) clone: bool,
    /// With --mask: the profile that says what is personal and secret [default: the snapshot's]
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_MASK_PROFILE", requires = "masked")]
    pub(crate) mask_profile: Option<String>,
    /// With --mask: also replace the matches of this regular expression in all text; may be repeated
    #[arg(long = "mask-pattern", value_name = "REGEX", env = "STRONGROOM_MASK_PATTERN", requires = "masked")]
    pub(crate) mask_patterns: Vec<String>,
}

impl Masking {
    /// How to mask, if at all.
    pub(crate) fn request(&self) -> Option<masking::Masking<'_>> {
        let (profile, patterns) = (self.mask_profile.as_deref(), &self.mask_patterns);
        (self.mask || self.clone).then_some(masking::Masking { profile, patterns, is_clone: self.clone })
    }
}
