//! Replaces personal data in records with keyed pseudonyms and blanks secrets, without clocks, files or sockets.
//!
//! ```text
//!   profile + schemas ──► Masker ──► an action for each column ──► the record, encoded again
//!                                          └── value ──► pseudonym: a keyed permutation of values of the same shape
//! ```
//!
//! With a [`Dictionary`] of the masked values from a first pass, their copies in other columns are replaced too. What can't
//! be replaced safely becomes a [`Leftover`].

mod cell;
mod column;
mod coverage;
mod credentials;
mod dictionary;
mod json;
mod marks;
mod masker;
mod pseudonym;
mod record;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod error;

pub use column::{Leftover, LeftoverKind};
pub use coverage::rule_labels;
#[doc(hidden)]
pub use credentials::{is_name as is_credential_name, without_credentials};
pub use dictionary::{Dictionary, Fingerprint};
pub use error::MaskError;
pub use marks::{Mark, Marked, Marks};
pub use masker::{Masker, Options, Summary};
pub use pseudonym::PseudonymKey;
pub use record::ClassMasker;
