//! Replaces personal data in records with keyed pseudonyms and blanks secrets, without clocks, files or sockets.
//!
//! ```text
//!   profile + schemas ──► Masker ──► an action for each column ──► the record, encoded again
//!                                          └── value ──► pseudonym: a keyed permutation of values of the same shape
//! ```

mod masker;
mod pseudonym;
mod record;
#[cfg(test)]
mod tests;
mod text;
mod value;

pub use masker::{MaskError, Masker, Options, Summary};
pub use pseudonym::PseudonymKey;
pub use record::ClassMasker;
