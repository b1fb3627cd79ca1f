//! Signs checkpoints of the audit log while this member is the leader.
//!
//! Each member generates its own signing key. The key is stored durably as `audit.key` in the member's directory, and
//! never leaves it. All members' keys have the same key name, which is the name of the audit log.
//!
//! The leader signs every ten seconds if there are new events, or sooner once there are a thousand. The steps are:
//!
//! 1. If the cluster does not know this member's public key, register it with the command `RegisterAuditKey`.
//! 2. Read the audit log's size and root, and sign them. The read is linearisable and covers only applied events. So
//!    any two checkpoints describe the same history, even if different leaders signed them.
//! 3. Commit the checkpoint to the state with the command `KeepCheckpoint`. Only then is it published, so a crash can
//!    lose only a checkpoint that nobody has seen.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::audit::{Checkpoint, CheckpointError, KeyFault, KeyName, LogSigner, SignedCheckpoint, TreeHead};
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::seal::SealError;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::disk::{Disk, DiskError, durable_write};
use strongroom_platform::rng::SystemEntropy;

use super::engine::{Engine, EngineError};
use crate::id::{ClusterId, MemberId};
use crate::member::Answer;
use crate::raft::Role;
use crate::state::audit::signing::{AuditKeyRow, KeepCheckpoint, RegisterAuditKey, audit_keys, newest_checkpoint};
use crate::state::{Actor, Command, Decision, Outcome, Request, Rows, Sequence, Stamp, Unreadable, audit};

/// The key file in the member's directory: 32 random bytes.
const KEY_PATH: &str = "audit.key";
const SEED_LEN: u64 = 32;
/// Interval between checks for audit events that no signed checkpoint covers yet.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time for which audit events stay without a signed checkpoint while there is a leader.
const SIGN_INTERVAL: Duration = Duration::from_secs(10);
/// The number of unsigned audit events at which a checkpoint is signed without waiting for `SIGN_INTERVAL`.
const UNSIGNED_MAX: u64 = 1_000;

/// Why the signing key can't be loaded or created.
#[derive(Debug, thiserror::Error)]
pub enum KeyUnusable {
    /// The key file can't be read or written.
    #[error("the file {KEY_PATH} can't be read or written")]
    Disk(#[source] DiskError),
    /// The key file has the wrong length.
    #[error("the file {KEY_PATH} has {bytes} bytes and is not a valid key")]
    Length {
        /// The file's length.
        bytes: usize,
    },
    /// The entropy source failed.
    #[error("failed to generate a key")]
    Entropy(#[source] EntropyError),
    /// The bytes are not a valid key.
    #[error("the key can't be used")]
    Key(#[source] SealError),
    /// The audit log's name is invalid.
    #[error("the audit log's name is invalid")]
    Name(#[source] KeyFault),
}

impl From<DiskError> for KeyUnusable {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<EntropyError> for KeyUnusable {
    fn from(error: EntropyError) -> Self {
        Self::Entropy(error)
    }
}

impl From<SealError> for KeyUnusable {
    fn from(error: SealError) -> Self {
        Self::Key(error)
    }
}

impl From<KeyFault> for KeyUnusable {
    fn from(error: KeyFault) -> Self {
        Self::Name(error)
    }
}

/// Why no checkpoint was signed.
#[derive(Debug, thiserror::Error)]
pub enum NotSigned {
    /// The member's thread is overloaded or has stopped.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// This member is not the leader, or has lost leadership.
    #[error("this member is not the leader")]
    NotLeader,
    /// The coordinator's state rows can't be read.
    #[error(transparent)]
    Rows(#[from] Unreadable),
    /// The checkpoint can't be signed.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The cluster rejected the checkpoint or the key.
    #[error("the cluster rejected the signed checkpoint: {code}")]
    Refused {
        /// The refusal's code.
        code: &'static str,
    },
}

/// The name of a cluster's audit log.
pub(super) fn origin_text(cluster: ClusterId) -> String {
    format!("strongroom/{cluster}/audit")
}

/// Signs audit checkpoints with a member's key.
pub struct CheckpointSigner {
    member: MemberId,
    key: LogSigner,
}

/// The audit log's head, newest checkpoint and keys, as read from the state.
struct SigningState {
    head: TreeHead,
    newest: Option<SignedCheckpoint>,
    keys: Vec<AuditKeyRow>,
}

impl SigningState {
    fn of(rows: &Rows) -> Result<Self, Unreadable> {
        Ok(Self { head: audit::head(rows)?, newest: newest_checkpoint(rows)?, keys: audit_keys(rows)? })
    }

    /// The number of events that no checkpoint covers.
    fn unsigned(&self) -> u64 {
        let covered = self.newest.as_ref().map_or(0, |newest| newest.unverified().head().size.0);
        self.head.size.0.saturating_sub(covered)
    }
}

impl CheckpointSigner {
    /// Loads the key from a member's directory, and generates it if it does not exist.
    pub fn open(
        disk: &Arc<dyn Disk>,
        cluster: ClusterId,
        member: MemberId,
        entropy: &dyn Entropy,
    ) -> Result<Self, KeyUnusable> {
        let seed = match disk.read(KEY_PATH, SEED_LEN) {
            Ok(bytes) => {
                <[u8; 32]>::try_from(bytes.as_slice()).map_err(|_| KeyUnusable::Length { bytes: bytes.len() })?
            }
            Err(DiskError::NotFound { .. }) => {
                let seed: [u8; 32] = random_array(entropy)?;
                durable_write(disk, KEY_PATH, &seed)?;
                seed
            }
            Err(error) => return Err(error.into()),
        };
        let key = LogSigner::from_seed(KeyName::new(&origin_text(cluster))?, &seed)?;
        Ok(Self { member, key })
    }

    /// Signs an audit checkpoint, if this member is the leader and some audit events are not covered by a checkpoint
    /// yet. Returns whether a checkpoint was signed.
    pub async fn sign(&self, engine: &Engine) -> Result<bool, NotSigned> {
        let signed = read_state(engine).await?;
        if signed.unsigned() == 0 {
            return Ok(false);
        }
        self.sign_seen(engine, signed).await.map(|()| true)
    }

    /// Returns the next commands that the only member of a cluster must submit to sign the audit log. They register the
    /// signing key if the cluster does not know it yet. Otherwise they store a checkpoint, if any events are unsigned.
    pub(super) fn due(&self, rows: &Rows) -> Result<Vec<Command>, NotSigned> {
        let signed = SigningState::of(rows)?;
        let key = self.key.verifier_key();
        if !signed.keys.iter().any(|row| row.key == *key) {
            return Ok(vec![RegisterAuditKey { member: self.member, key: key.clone() }.into()]);
        }
        if signed.unsigned() == 0 {
            return Ok(Vec::new());
        }
        let checkpoint = Checkpoint::new(key.name().clone(), signed.head).sign(&self.key)?;
        Ok(vec![KeepCheckpoint { checkpoint }.into()])
    }

    async fn sign_seen(&self, engine: &Engine, mut signed: SigningState) -> Result<(), NotSigned> {
        let key = self.key.verifier_key();
        if !signed.keys.iter().any(|row| row.key == *key) {
            ask(engine, RegisterAuditKey { member: self.member, key: key.clone() }.into()).await?;
            // Registering the signing key added an audit event. Reread the state, so that the checkpoint covers that
            // event too.
            signed = read_state(engine).await?;
        }
        let checkpoint = Checkpoint::new(key.name().clone(), signed.head).sign(&self.key)?;
        ask(engine, KeepCheckpoint { checkpoint }.into()).await
    }
}

async fn read_state(engine: &Engine) -> Result<SigningState, NotSigned> {
    let looked = engine.read(SigningState::of).await?;
    Ok(looked.map_err(|_| NotSigned::NotLeader)??)
}

async fn ask(engine: &Engine, command: Command) -> Result<(), NotSigned> {
    let request = Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command,
    };
    match engine.submit(request).await? {
        Answer::Applied { outcome: Outcome::Done(_), .. } => Ok(()),
        Answer::Applied { outcome: Outcome::Rejected(refusal), .. } => Err(NotSigned::Refused { code: refusal.code() }),
        _ => Err(NotSigned::NotLeader),
    }
}

/// Signs checkpoints whenever this member is the leader, until the member stops.
pub(super) async fn keep_signing(engine: Engine, disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) {
    let identity = engine.inspect(|member| *member.identity()).await;
    let Ok(identity) = identity else { return };
    let signer = match CheckpointSigner::open(&disk, identity.cluster, identity.member, &SystemEntropy) {
        Ok(signer) => signer,
        Err(error) => {
            tracing::error!(%error, finding = "audit_unsigned", "this member can't sign the audit log");
            return;
        }
    };
    let mut signed_at: Option<MonotonicTime> = None;
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        if engine.standing().role != Role::Leader {
            continue;
        }
        let now = clock.monotonic();
        let is_time = signed_at.is_none_or(|at| now.since(at) >= SIGN_INTERVAL);
        match sign_if_due(&signer, &engine, is_time).await {
            Ok(true) => signed_at = Some(now),
            Err(NotSigned::Engine(EngineError::Ended)) => return,
            Ok(false) | Err(NotSigned::NotLeader | NotSigned::Engine(EngineError::Overloaded)) => {}
            Err(error) => tracing::warn!(%error, "the audit log was not signed"),
        }
    }
}

async fn sign_if_due(signer: &CheckpointSigner, engine: &Engine, is_time: bool) -> Result<bool, NotSigned> {
    let seen = read_state(engine).await?;
    let unsigned = seen.unsigned();
    if unsigned == 0 || (!is_time && unsigned < UNSIGNED_MAX) {
        return Ok(false);
    }
    signer.sign_seen(engine, seen).await.map(|()| true)
}
