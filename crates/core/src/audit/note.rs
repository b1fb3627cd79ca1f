//! Signed notes: the text format in which audit checkpoints are signed, from the C2SP `signed-note` specification.
//!
//! The layout of a note:
//!
//! ```text
//!   TEXT                                  the signed lines
//!   (an empty line)
//!   — NAME BASE64(key id ‖ signature)     one line per signature, at least one
//! ```
//!
//! `NAME` and the four-byte key id identify the signer's key. Signatures are not verified here: see
//! [`super::keys::TrustedKeys`]. A parsed note serialises to the same bytes. Signatures by unknown keys are preserved,
//! because another reader may know the signer.

use std::fmt;

use super::base64;
use super::keys::{KeyName, NoteKeyId};

/// The maximum size of a signed note. Verifiers must accept sixteen signatures of the longest kind that C2SP
/// anticipates (about 5 kB each, plus base64 overhead), so the limit can't be much lower.
pub const NOTE_BYTES_MAX: usize = 128 * 1024;

/// The maximum number of signatures: twice the number that C2SP requires verifiers to accept.
pub const SIGNATURES_MAX: usize = 32;

const SIGNATURE_START: &str = "\u{2014} ";

/// Why text is not a valid signed note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoteError {
    /// The note exceeds [`NOTE_BYTES_MAX`].
    #[error("the signed note is {bytes} bytes; the limit is {NOTE_BYTES_MAX}")]
    TooLong {
        /// The length of the note.
        bytes: usize,
    },
    /// The note lacks its text, its separating empty line or its signatures, or it contains control characters.
    #[error("not a signed note")]
    Form,
    /// A signature that can't be read.
    #[error("signature {number} of the note is malformed")]
    Signature {
        /// The signature's number, from 1.
        number: usize,
    },
    /// There are more than [`SIGNATURES_MAX`] signatures.
    #[error("more than {SIGNATURES_MAX} signatures on a note")]
    TooMany,
    /// One key signed twice.
    #[error("one key signed the note twice")]
    SignedTwice,
}

/// One signature line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteSignature {
    /// The name of the key.
    pub name: KeyName,
    /// The id of the key.
    pub id: NoteKeyId,
    /// The signature. Its format depends on the kind of key.
    pub bytes: Vec<u8>,
}

impl NoteSignature {
    fn parse(line: &str) -> Option<Self> {
        let (name, signature) = line.strip_prefix(SIGNATURE_START)?.split_once(' ')?;
        let bytes = base64::decode(signature)?;
        let (id, bytes) = bytes.split_first_chunk::<4>()?;
        let is_signed = !bytes.is_empty();
        is_signed.then_some(Self { name: KeyName::new(name).ok()?, id: NoteKeyId(*id), bytes: bytes.to_vec() })
    }
}

/// A text with at least one signature, none of which was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedNote {
    text: String,
    signatures: Vec<NoteSignature>,
}

impl SignedNote {
    /// Creates a signed note from a text and its first signature.
    pub fn new(text: String, signature: NoteSignature) -> Result<Self, NoteError> {
        if !is_text(&text) {
            return Err(NoteError::Form);
        }
        Self { text, signatures: Vec::new() }.with(signature)
    }

    /// The note with one more signature.
    pub fn with(mut self, signature: NoteSignature) -> Result<Self, NoteError> {
        if signature.bytes.is_empty() {
            return Err(NoteError::Signature { number: self.signatures.len() + 1 });
        }
        self.admit(signature)?;
        let bytes = self.to_string().len();
        if bytes > NOTE_BYTES_MAX { Err(NoteError::TooLong { bytes }) } else { Ok(self) }
    }

    fn admit(&mut self, signature: NoteSignature) -> Result<(), NoteError> {
        if self.signatures.len() >= SIGNATURES_MAX {
            return Err(NoteError::TooMany);
        }
        if self.signatures.iter().any(|other| (&other.name, other.id) == (&signature.name, signature.id)) {
            return Err(NoteError::SignedTwice);
        }
        self.signatures.push(signature);
        Ok(())
    }

    /// Parses a note. No other text may surround it.
    pub fn parse(note: &str) -> Result<Self, NoteError> {
        if note.len() > NOTE_BYTES_MAX {
            return Err(NoteError::TooLong { bytes: note.len() });
        }
        // Of the two line feeds before the signatures, the first ends the note's text and is part of it. The second is
        // the separator.
        let at = note.rfind("\n\n").ok_or(NoteError::Form)?;
        let (text, rest) = note.split_at_checked(at + 1).ok_or(NoteError::Form)?;
        let lines = rest.strip_prefix('\n').and_then(|rest| rest.strip_suffix('\n')).ok_or(NoteError::Form)?;
        if !is_text(text) {
            return Err(NoteError::Form);
        }
        let mut note = Self { text: text.to_owned(), signatures: Vec::new() };
        for (number, line) in (1..).zip(lines.split('\n')) {
            note.admit(NoteSignature::parse(line).ok_or(NoteError::Signature { number })?)?;
        }
        Ok(note)
    }

    /// The signed text: all lines before the separator, each with its line feed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The signatures, in their order.
    pub fn signatures(&self) -> &[NoteSignature] {
        &self.signatures
    }
}

impl fmt::Display for SignedNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.text)?;
        for NoteSignature { name, id, bytes } in &self.signatures {
            let signature = base64::encode(&[&id.0[..], bytes].concat());
            writeln!(f, "{SIGNATURE_START}{name} {signature}")?;
        }
        Ok(())
    }
}

/// Whether `text` is valid in a note: it ends with a line feed, and has no other control characters.
fn is_text(text: &str) -> bool {
    text.ends_with('\n') && text.bytes().all(|byte| byte >= b' ' || byte == b'\n')
}

#[cfg(test)]
mod tests;
