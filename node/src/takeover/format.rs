//! The format of `host/recovery`: what a new host needs, besides the repository and a key, to continue a lost one.
//!
//! ```text
//!   "strongroom recovery 1\n"
//!   length (4 bytes, big-endian), encrypted message      the description, in JSON
//!   length, encrypted message …                          the coordinator's state backup, in pieces
//! ```
//!
//! Anyone can encrypt to the keyring's public key. The description proves its origin with the sources' id keys, which only
//! their host and the holders of a key know, and it has the hash of the state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_agent_state::imports::Imports;
use strongroom_backup::capture::anomaly::Threshold;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, DepotId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::{Keyring, OpenKeyring, encrypt_message};
use strongroom_model::failure::{Attempt as _, Failure};
use zeroize::Zeroizing;

use crate::room::settings::DepotPlace;

/// The file's name below `host/`.
pub(super) const FILE: &str = "recovery";

const PREFIX: &[u8] = b"strongroom recovery ";
const HEADER: &[u8] = b"strongroom recovery 1\n";
/// A message may have 64 MiB at most.
const PIECE_BYTES: usize = 16 << 20;

/// The lost host, without its URLs' secrets and its passwords.
#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) site: String,
    pub(super) region: String,
    pub(super) jurisdiction: String,
    pub(super) agent: AgentId,
    /// The depot whose store holds the file.
    pub(super) depot: DepotId,
    pub(super) depot_place: DepotPlace,
    /// The seed of that depot's receipt key, in hexadecimal.
    pub(super) receipt_seed: String,
    /// The key of the sources' documents, in hexadecimal. It is used for this file only.
    pub(super) document_key: String,
    pub(super) sources: Vec<SavedSource>,
    /// The files of the scheduled drills, by name.
    pub(super) drills: BTreeMap<String, String>,
    /// See [`hash`].
    pub(super) state_hash: String,
}

/// A source as its agent stores it.
#[derive(Serialize, Deserialize)]
pub(super) struct SavedSource {
    pub(super) id: SourceId,
    /// The agent's document with its name and keys, encrypted, in hexadecimal.
    pub(super) document: String,
    pub(super) thresholds: Vec<Threshold>,
    pub(super) time_zone: Option<String>,
    pub(super) imports: Option<Imports>,
}

/// The hash of a state backup.
pub(super) fn hash(state: &[u8]) -> String {
    hex::encode(labelled_hash(CipherSuite::Fips, "recovery state", state))
}

pub(super) fn encode(
    description: &Description,
    state: &[u8],
    keyring: &Keyring,
    entropy: &dyn Entropy,
) -> Result<Vec<u8>, Failure> {
    let what = || "can't encrypt the recovery file";
    let epoch = keyring.newest_epoch().ok_or_else(|| Failure::new(Code::Damaged, "the keyring has no epoch"))?;
    let (json, mut file) = (Zeroizing::new(serde_json::to_vec(description).attempt(what)?), HEADER.to_vec());
    for piece in std::iter::once(json.as_slice()).chain(state.chunks(PIECE_BYTES)) {
        let message = encrypt_message(epoch, HEADER, piece, entropy).attempt(what)?;
        file.extend(u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes());
        file.extend(message);
    }
    Ok(file)
}

/// The description and the state backup.
pub(super) fn decode(file: &[u8], keyring: &Keyring, keys: &OpenKeyring) -> Result<(Description, Vec<u8>), Failure> {
    let Some(mut rest) = file.strip_prefix(HEADER) else {
        if file.starts_with(PREFIX) {
            return Err(Failure::new(Code::UnknownFormat, "a later release has written the store's recovery file"));
        }
        return Err(corrupt("it has no header"));
    };
    let mut pieces = Vec::new();
    while !rest.is_empty() {
        let split = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?));
        let (message, after) = split.ok_or_else(|| corrupt("it is truncated"))?;
        let piece = keyring.decrypt_message(keys, HEADER, message).map_err(|_| corrupt("it can't be decrypted"))?;
        pieces.push(piece);
        rest = after;
    }
    let (json, state) = pieces.split_first().ok_or_else(|| corrupt("it is empty"))?;
    let description: Description = serde_json::from_slice(json).map_err(|_| corrupt("its description is invalid"))?;
    let state = state.concat();
    if hash(&state) != description.state_hash {
        return Err(corrupt("its state does not match its description"));
    }
    Ok((description, state))
}

/// The failure for a file that must not be used.
pub(super) fn corrupt(why: &'static str) -> Failure {
    Failure::because(Code::Damaged, "the store's file host/recovery can't be used", why).advise(
        "Use another store, or an earlier version of that file. Without the file, the command takes over the snapshots \
         alone: the policies, the holds and the audit log are then lost.",
    )
}
