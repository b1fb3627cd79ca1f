//! Audit checkpoints: statements of the audit log's size and Merkle root, unsigned and signed.
//!
//! A checkpoint is text in the format of the C2SP `tlog-checkpoint` specification:
//!
//! ```text
//!   line           content
//!   ORIGIN         the log's name, which is also the name of the log's own signing key
//!   SIZE           the number of events, in decimal, without leading zeros
//!   BASE64(root)   the Merkle root
//!   EXTENSION      optional further lines, which are not interpreted
//! ```
//!
//! Parsing yields a [`SignedCheckpoint`], whose signatures are not yet checked. [`SignedCheckpoint::verify`] turns it
//! into a [`VerifiedCheckpoint`] on two conditions: the log's own key signed it, and every signature that claims to be
//! from a trusted key is valid.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::base64;
use super::keys::{Forged, KeyName, SignatureKind, TrustedKeys};
use super::merkle::{TREE_SIZE_MAX, TreeHead, TreeSize};
use super::note::{NoteError, NoteSignature, SignedNote};
use super::proof::{ProofRefuted, verify_consistency};
use super::signers::LogSigner;
use crate::id::TreeHash;
use crate::seal::SealError;

/// The maximum number of extension lines, the optional lines after an audit checkpoint's root. Strongroom writes none,
/// but preserves them in the checkpoints of other logs.
pub const EXTENSIONS_MAX: usize = 16;

/// Why a checkpoint can't be parsed, signed or verified.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The checkpoint is not in the C2SP signed note format.
    #[error(transparent)]
    Note(#[from] NoteError),
    /// A line that does not follow the format.
    #[error("line {line} of the checkpoint is malformed")]
    Line {
        /// The line number, from 1.
        line: usize,
    },
    /// A signature attributed to a trusted key is invalid.
    #[error("the signature of {name} does not match its key")]
    Forged {
        /// The key's name.
        name: KeyName,
    },
    /// No trusted key of the log signed the checkpoint.
    #[error("no trusted key of {origin} signed the checkpoint")]
    NotSigned {
        /// The name of the audit log.
        origin: KeyName,
    },
    /// A checkpoint of another log.
    #[error("the checkpoint is for {found}, expected {expected}")]
    AnotherLog {
        /// The name of the expected audit log.
        expected: KeyName,
        /// The name of the audit log that the checkpoint belongs to.
        found: KeyName,
    },
    /// The checkpoint's log does not extend the log of the earlier checkpoint that it was compared with.
    #[error("the checkpoint does not follow an earlier one")]
    NotConsistent {
        /// Why the consistency proof failed.
        source: ProofRefuted,
    },
    /// Signing with the log's key failed.
    #[error("the checkpoint can't be signed")]
    Signing {
        /// The cause.
        source: SealError,
    },
}

/// A statement of an audit log's size and Merkle root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Checkpoint {
    origin: KeyName,
    #[serde(flatten)]
    head: TreeHead,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    extensions: Vec<String>,
}

impl Checkpoint {
    /// Creates a checkpoint for the log `origin`.
    pub const fn new(origin: KeyName, head: TreeHead) -> Self {
        Self { origin, head, extensions: Vec::new() }
    }

    /// The log's name.
    pub const fn origin(&self) -> &KeyName {
        &self.origin
    }

    /// The audit log's size and Merkle root.
    pub const fn head(&self) -> &TreeHead {
        &self.head
    }

    /// The optional lines that follow the root in the checkpoint's text. They are not interpreted.
    pub fn extensions(&self) -> &[String] {
        &self.extensions
    }

    /// The text that is signed.
    pub fn body(&self) -> String {
        let mut body = format!("{}\n{}\n{}\n", self.origin, self.head.size, base64::encode(&self.head.root.0));
        for line in &self.extensions {
            body.push_str(line);
            body.push('\n');
        }
        body
    }

    /// Parses a checkpoint's body: the text that its signatures cover.
    pub fn parse_body(body: &str) -> Result<Self, CheckpointError> {
        let malformed = |line| CheckpointError::Line { line };
        let mut lines = body.split_inclusive('\n').map(|line| line.strip_suffix('\n').unwrap_or_default());
        let origin = lines.next().and_then(|line| KeyName::new(line).ok()).ok_or(malformed(1))?;
        let size = lines.next().and_then(parse_size).ok_or(malformed(2))?;
        let root = lines.next().and_then(base64::decode).and_then(|root| root.try_into().ok()).ok_or(malformed(3))?;
        let mut extensions = Vec::new();
        for (number, line) in (4..).zip(lines) {
            let is_allowed = !line.is_empty() && !line.contains(char::is_control) && extensions.len() < EXTENSIONS_MAX;
            extensions.push(is_allowed.then(|| line.to_owned()).ok_or(malformed(number))?);
        }
        Ok(Self { origin, head: TreeHead { size, root: TreeHash(root) }, extensions })
    }

    /// Checks, with the consistency proof `path`, that the audit log was only appended to between `earlier` and this
    /// checkpoint.
    pub fn follows(&self, earlier: &Self, path: &[TreeHash]) -> Result<(), CheckpointError> {
        if self.origin != earlier.origin {
            let (expected, found) = (earlier.origin.clone(), self.origin.clone());
            return Err(CheckpointError::AnotherLog { expected, found });
        }
        let checked = verify_consistency(&earlier.head, &self.head, path);
        checked.map_err(|source| CheckpointError::NotConsistent { source })
    }

    /// Signs the checkpoint with the log's key. The caller must ensure that this checkpoint extends every checkpoint
    /// signed before.
    pub fn sign(self, signer: &LogSigner) -> Result<SignedCheckpoint, CheckpointError> {
        let expected = signer.verifier_key().name();
        if *expected != self.origin {
            return Err(CheckpointError::AnotherLog { expected: expected.clone(), found: self.origin });
        }
        let body = self.body();
        let signature = signer.sign(&body).map_err(|source| CheckpointError::Signing { source })?;
        Ok(SignedCheckpoint { note: SignedNote::new(body, signature)?, checkpoint: self })
    }
}

fn parse_size(line: &str) -> Option<TreeSize> {
    let size: u64 = line.parse().ok()?;
    // Accept only the canonical form: no sign, no leading zeros.
    (size <= TREE_SIZE_MAX && size.to_string() == line).then_some(TreeSize(size))
}

/// A checkpoint with signatures that were not checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedCheckpoint {
    checkpoint: Checkpoint,
    note: SignedNote,
}

impl SignedCheckpoint {
    /// Reads a signed note whose text is a checkpoint.
    pub fn parse(note: &str) -> Result<Self, CheckpointError> {
        let note = SignedNote::parse(note)?;
        Ok(Self { checkpoint: Checkpoint::parse_body(note.text())?, note })
    }

    /// The checkpoint, without any verification.
    pub const fn unverified(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The checkpoint as a signed note: its text, which cosigners also sign, and its signatures.
    pub const fn note(&self) -> &SignedNote {
        &self.note
    }

    /// The checkpoint with one more signature, which is not checked.
    pub fn with(self, signature: NoteSignature) -> Result<Self, CheckpointError> {
        Ok(Self { note: self.note.with(signature)?, ..self })
    }

    /// Checks the signatures.
    pub fn verify(&self, trusted: &TrustedKeys) -> Result<VerifiedCheckpoint, CheckpointError> {
        let origin = self.checkpoint.origin();
        let signers = trusted.signers(&self.note).map_err(|Forged(name)| CheckpointError::Forged { name })?;
        let (own, others): (Vec<_>, Vec<_>) =
            signers.into_iter().partition(|key| key.name() == origin && key.kind() == SignatureKind::Note);
        if own.is_empty() {
            return Err(CheckpointError::NotSigned { origin: origin.clone() });
        }
        let cosigners = others.into_iter().map(|key| key.name().clone()).collect();
        Ok(VerifiedCheckpoint { checkpoint: self.checkpoint.clone(), cosigners })
    }
}

impl fmt::Display for SignedCheckpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.note.fmt(f)
    }
}

impl Serialize for SignedCheckpoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SignedCheckpoint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// An audit checkpoint with a valid signature by the log's own key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedCheckpoint {
    checkpoint: Checkpoint,
    cosigners: Vec<KeyName>,
}

impl VerifiedCheckpoint {
    /// The verified checkpoint.
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The names of the trusted keys that signed the checkpoint, apart from the log's own key.
    pub fn cosigners(&self) -> &[KeyName] {
        &self.cosigners
    }
}

#[cfg(test)]
pub(super) mod tests;
