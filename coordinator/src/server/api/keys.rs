//! Converts requests about keys, and makes an operator who publishes a keyring prove that they hold one of its keys.
//!
//! A depot can't tell whether the first signed keyring of a domain is genuine. Without the proof, an operator who has no
//! key could replace all wraps, and so destroy every backup.

use std::sync::OnceLock;

use strongroom_access::messages::{CHALLENGE_CONTEXT, KeyChange};
use strongroom_core::entropy::random_array;
use strongroom_core::seal::encrypt_message;
use strongroom_platform::rng::SystemEntropy;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1 as wire;

use super::commands::Malformed;
use crate::server::failure::rejected;
use crate::state::Command;
use crate::state::keys::{ChangeKeys, publishable};

/// A random key of this process. It derives the secrets that operators must decrypt to prove that they hold a key of a
/// keyring.
static SECRET: OnceLock<Option<[u8; 32]>> = OnceLock::new();

fn expected(document: &[u8]) -> Option<blake3::Hash> {
    SECRET.get_or_init(|| random_array(&SystemEntropy).ok()).as_ref().map(|secret| blake3::keyed_hash(secret, document))
}

/// Returns a secret that is encrypted to the first epoch of the keyring in `document`. To publish the keyring, an
/// operator must decrypt the secret, which proves that they hold one of its keys.
pub(super) fn challenge(document: &[u8]) -> Result<Vec<u8>, Failure> {
    let keyring = publishable(document).map_err(|refusal| rejected(refusal.code(), &refusal.to_string()))?;
    let encrypt = |(epoch, secret): (_, blake3::Hash)| {
        encrypt_message(epoch, CHALLENGE_CONTEXT, secret.as_bytes(), &SystemEntropy).ok()
    };
    keyring
        .first_epoch()
        .zip(expected(document))
        .and_then(encrypt)
        .ok_or_else(|| rejected("no-proof", "failed to create a challenge"))
}

pub(super) fn command(message: &wire::ChangeKeys) -> Result<Command, Malformed> {
    Ok(ChangeKeys(serde_json::from_slice(&message.change).map_err(|_| "the change is not valid")?).into())
}

/// Refuses a command that publishes a keyring, unless `proof` is the decrypted secret from `challenge`.
pub(super) fn require_proof(command: &Command, proof: &[u8]) -> Result<(), Failure> {
    match command {
        Command::ChangeKeys(ChangeKeys(KeyChange::Publish(document)))
            if !expected(document.as_bytes()).is_some_and(|secret| secret == *proof) =>
        {
            Err(rejected("no-proof", "the request does not prove that its sender holds a key of the keyring"))
        }
        _ => Ok(()),
    }
}
