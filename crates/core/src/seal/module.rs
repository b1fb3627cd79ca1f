//! Reports which cryptographic module this build uses.
//!
//! The FIPS cipher suite fixes only the algorithms. Their implementation depends on the build, and can't be determined
//! from a repository.

/// Whether this build uses the AWS-LC FIPS module, and the module reports that it is in approved mode.
pub fn is_fips_module() -> bool {
    aws_lc_rs::try_fips_mode().is_ok()
}
