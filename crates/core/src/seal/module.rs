//! Which cryptographic module this build has.
//!
//! The FIPS profile fixes algorithms; what carries them out is a matter of the build, and can't be read from a repository.

/// Whether AWS-LC is here in the form of its FIPS module, and says that it is in its approved mode.
pub fn is_fips_module() -> bool {
    aws_lc_rs::try_fips_mode().is_ok()
}
