//! Streams a backup of the full coordinator state to a client. The steps for one request:
//!
//! ```text
//! authorise ──► commit an audit event ──► wait until it is in the state file ──► copy the file ──► stream the copy
//! ```
//!
//! The audit event is committed first, so every backup is audited and contains every write that was acknowledged before
//! the request. Only the leader can propose that event to Raft, so only the leader serves backups.
//!
//! The copy is a temporary file in the member's directory, and only one exists at a time. It is removed when the stream
//! ends for any reason. After a crash, it is removed when the member is next opened. A client that reads nothing for a
//! minute is disconnected.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::operators::v1::BackupPart;
use strongroom_proto::operators::v1::backup_part::Part;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::access;
use super::commands::idempotent_request;
use super::watch::Follow;
use crate::member::{Member, MemberIdentity, TemporaryFile};
use crate::recovery::backup::{BackupError, write_copy};
use crate::server::engine::Engine;
use crate::server::failure::{engine_failure, failure, not_applied, rejected};
use crate::state::cluster::forced_bootstrap::TakeBackup;

/// Maximum backup bytes per message.
const PIECE_BYTES: usize = 256 * 1024;
/// Maximum messages queued for the client.
const PIECES_WAITING_MAX: usize = 4;
/// Interval between checks whether the state is flushed, and the maximum number of checks. Two ticks usually suffice.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(20);
const FLUSH_POLLS_MAX: usize = 500;

/// How long a client may read nothing of a state backup before it is disconnected. This is longer than any network
/// stall that a connection survives, but short enough that the temporary copy of the state does not linger on the
/// leader's disk.
const STALL_MAX: Duration = Duration::from_mins(1);

/// Serves backups of the coordinator state.
#[derive(Clone)]
pub struct Backups {
    clock: Arc<dyn Clock>,
    /// Allows one temporary copy of the state file at a time, because the disk may lack space for a second.
    exclusive: Arc<Semaphore>,
    stall_max: Duration,
}

/// A finished copy of the state, ready to be streamed as a backup.
struct Copy {
    state: TemporaryFile,
    identity: MemberIdentity,
    clock: Arc<dyn Clock>,
    _permit: OwnedSemaphorePermit,
}

/// The channel to the client, with its send timeout.
#[derive(Clone)]
struct PartSender {
    to: mpsc::Sender<Result<BackupPart, Status>>,
    stall_max: Duration,
}

impl PartSender {
    /// Sends one message of the backup stream. Fails if the client reads nothing within the timeout.
    async fn send(&self, part: Part) -> io::Result<()> {
        let sending = self.to.send(Ok(BackupPart { part: Some(part) }));
        match tokio::time::timeout(self.stall_max, sending).await {
            Ok(sent) => sent.map_err(|_| io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

impl Backups {
    /// Creates the backup service of a member.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, exclusive: Arc::new(Semaphore::new(1)), stall_max: STALL_MAX }
    }

    /// The response stream for a refused request.
    pub(in crate::server) fn refused(failure: Failure) -> Follow<BackupPart> {
        Box::pin(tokio_stream::once(Ok(BackupPart { part: Some(Part::Failure(failure)) })))
    }

    /// Copies the state and streams it to the caller in pieces.
    pub(in crate::server) fn follow(self, engine: Engine, peer: PeerIdentity) -> Follow<BackupPart> {
        let (to, stream) = mpsc::channel(PIECES_WAITING_MAX);
        let parts = PartSender { to, stall_max: self.stall_max };
        tokio::spawn(async move {
            let copied = tokio::select! {
                copied = self.copy(&engine, peer, &parts) => copied,
                // The client has disconnected. If the state file is still being copied, the copy is deleted as soon as
                // it is complete.
                () = parts.to.closed() => return,
            };
            let written = match copied {
                Ok(copy) => {
                    let (parts, runtime) = (parts.clone(), Handle::current());
                    let written = tokio::task::spawn_blocking(move || copy.write(parts, runtime)).await;
                    written.unwrap_or_else(|_| Err(failed("the copy could not be written")))
                }
                Err(failure) => Err(failure),
            };
            if let Err(failure) = written {
                // Ignore a send error: the client has disconnected or stopped reading.
                drop(parts.send(Part::Failure(failure)).await);
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }

    async fn copy(self, engine: &Engine, peer: PeerIdentity, parts: &PartSender) -> Result<Copy, Failure> {
        let exclusive = Arc::clone(&self.exclusive).try_acquire_owned();
        let exclusive = exclusive.map_err(|_| retryable("busy", "another backup is being written"))?;
        let note = idempotent_request(TakeBackup.into(), &peer).map_err(|what| rejected("malformed", what))?;
        let noted = access::submit(engine, note, peer.id).await?;
        // Acknowledge the request at once with an empty message, because copying a large state takes longer than the
        // request timeout.
        drop(parts.send(Part::Piece(Vec::new())).await);
        wait_until_flushed(engine, noted).await?;
        let state = match engine.copy().await.map_err(engine_failure)? {
            Ok(state) => state,
            Err(answer) => return Err(not_applied(engine, &answer).await),
        };
        let identity = engine.inspect(|member| *member.identity()).await.map_err(engine_failure)?;
        Ok(Copy { state, identity, clock: self.clock, _permit: exclusive })
    }
}

/// Waits until the entry at `index` is flushed to the state store.
async fn wait_until_flushed(engine: &Engine, index: u64) -> Result<(), Failure> {
    let flushed_index = |member: &Member| member.machine().position().index.0.saturating_sub(member.unflushed());
    for _ in 0..FLUSH_POLLS_MAX {
        if engine.inspect(flushed_index).await.map_err(engine_failure)? >= index {
            return Ok(());
        }
        pause(FLUSH_POLL_INTERVAL).await;
    }
    Err(retryable("not-flushed", "the state is not on the disk yet"))
}

impl Copy {
    /// Streams the temporary copy of the state to the client as a backup, then deletes the copy.
    fn write(self, parts: PartSender, runtime: Handle) -> Result<(), Failure> {
        let mut pieces = PieceWriter { parts, runtime, piece: Vec::with_capacity(PIECE_BYTES) };
        let taken = self.clock.wall();
        let written = write_copy(&mut pieces, self.state.disk(), self.state.path(), &self.identity, taken);
        match written.and_then(|_| Ok(pieces.flush()?)) {
            Ok(()) => Ok(()),
            Err(BackupError::OtherRows) => Err(failed("this member's state is damaged")),
            Err(BackupError::Io(error)) if error.kind() == io::ErrorKind::TimedOut => {
                tracing::warn!("a client stopped reading its state backup and was disconnected");
                Err(retryable("stalled", "timed out waiting for the client to read the state backup"))
            }
            Err(error) => Err(failed(&error.to_string())),
        }
    }
}

/// A writer that splits its input into messages.
struct PieceWriter {
    parts: PartSender,
    runtime: Handle,
    piece: Vec<u8>,
}

impl Write for PieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = PIECE_BYTES.saturating_sub(self.piece.len());
        let (taken, _) = bytes.split_at(bytes.len().min(room));
        self.piece.extend_from_slice(taken);
        if self.piece.len() >= PIECE_BYTES {
            self.flush()?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        let piece = std::mem::replace(&mut self.piece, Vec::with_capacity(PIECE_BYTES));
        self.runtime.block_on(self.parts.send(Part::Piece(piece)))
    }
}

fn retryable(code: &str, what: &str) -> Failure {
    failure(Class::Retry, code, what, "Retry in a moment.")
}

fn failed(what: &str) -> Failure {
    failure(Class::Fatal, "no-backup", what, "Check the member's log, and transfer leadership to another member.")
}

#[cfg(test)]
mod tests;
