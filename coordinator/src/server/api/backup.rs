//! Copies of the whole state for those who keep them elsewhere.
//!
//! ```text
//!   asked ──► decided, and noted in the audit log ──► flushed up to there ──► copied ──► written as a backup, in pieces
//! ```
//!
//! Owns one copy at a time, and its end: whatever becomes of the stream, the copy is removed from the member's folder, and
//! what a crash leaves of it is removed when the member is opened. A client that takes nothing for a minute is cut off.
//! The note comes first, so that nobody gets a copy that the log does not tell of, and everything that was acknowledged
//! before it was asked for is part of the copy. Only a leader takes notes, and so only a leader copies.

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
use super::commands::own_retry;
use super::watch::Follow;
use crate::member::{Member, MemberIdentity, PassingFile};
use crate::recovery::backup::{BackupError, write_copy};
use crate::server::engine::Engine;
use crate::server::failure::{failure, not_applied, not_asked, rejected};
use crate::state::cluster::forced_bootstrap::TakeBackup;

/// Bytes of a backup in one message.
const PIECE_BYTES: usize = 256 * 1024;
/// Messages that may wait for whoever reads them.
const PIECES_WAITING_MAX: usize = 4;
/// How often it is looked whether the state is flushed, and how often at most: two ticks are usual.
const LOOK: Duration = Duration::from_millis(20);
const LOOKS_MAX: usize = 500;

/// How long a client may take nothing of a copy before it is cut off: longer than any pause of a network that a
/// connection outlives, and short against the time for which the copy may lie on the leader's disk.
const STALL_MAX: Duration = Duration::from_mins(1);

/// What copies of the state are made with.
#[derive(Clone)]
pub struct Backups {
    clock: Arc<dyn Clock>,
    /// A second copy would be one too many for the disk.
    alone: Arc<Semaphore>,
    stall_max: Duration,
}

/// A copy that is there, to be written as a backup.
struct Copy {
    state: PassingFile,
    identity: MemberIdentity,
    clock: Arc<dyn Clock>,
    _alone: OwnedSemaphorePermit,
}

/// Where pieces go, and how long they may wait for whoever reads them.
#[derive(Clone)]
struct Parts {
    to: mpsc::Sender<Result<BackupPart, Status>>,
    stall_max: Duration,
}

impl Parts {
    /// Sends a part, unless nobody takes any for too long.
    async fn send(&self, part: Part) -> io::Result<()> {
        let sending = self.to.send(Ok(BackupPart { part: Some(part) }));
        match tokio::time::timeout(self.stall_max, sending).await {
            Ok(sent) => sent.map_err(|_| io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

impl Backups {
    /// Copies of the state of a member.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, alone: Arc::new(Semaphore::new(1)), stall_max: STALL_MAX }
    }

    /// What somebody hears who gets no copy.
    pub(in crate::server) fn refused(failure: Failure) -> Follow<BackupPart> {
        Box::pin(tokio_stream::once(Ok(BackupPart { part: Some(Part::Failure(failure)) })))
    }

    /// A copy for somebody, in pieces.
    pub(in crate::server) fn follow(self, engine: Engine, peer: PeerIdentity) -> Follow<BackupPart> {
        let (to, stream) = mpsc::channel(PIECES_WAITING_MAX);
        let parts = Parts { to, stall_max: self.stall_max };
        tokio::spawn(async move {
            let copied = tokio::select! {
                copied = self.copy(&engine, peer, &parts) => copied,
                // Nobody waits any more. A copy that is still being made is removed once it is there.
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
                // Whoever went away, or takes nothing, needs no reason.
                drop(parts.send(Part::Failure(failure)).await);
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }

    async fn copy(self, engine: &Engine, peer: PeerIdentity, parts: &Parts) -> Result<Copy, Failure> {
        let alone = Arc::clone(&self.alone).try_acquire_owned();
        let alone = alone.map_err(|_| again("busy", "another backup is being written"))?;
        let note = own_retry(TakeBackup.into(), &peer).map_err(|what| rejected("malformed", what))?;
        let noted = access::submit(engine, note, peer.id).await?;
        // Whoever waits hears that it was taken on: a copy of a large state takes longer than a question may.
        drop(parts.send(Part::Piece(Vec::new())).await);
        flushed(engine, noted).await?;
        let state = match engine.copy().await.map_err(not_asked)? {
            Ok(state) => state,
            Err(answer) => return Err(not_applied(engine, &answer).await),
        };
        let identity = engine.inspect(|member| *member.identity()).await.map_err(not_asked)?;
        Ok(Copy { state, identity, clock: self.clock, _alone: alone })
    }
}

/// Waits until the database has an entry.
async fn flushed(engine: &Engine, index: u64) -> Result<(), Failure> {
    let stands = |member: &Member| member.machine().position().index.0.saturating_sub(member.unflushed());
    for _ in 0..LOOKS_MAX {
        if engine.inspect(stands).await.map_err(not_asked)? >= index {
            return Ok(());
        }
        pause(LOOK).await;
    }
    Err(again("not-flushed", "the state is not on the disk yet"))
}

impl Copy {
    /// Writes the copy, which is gone when this ends.
    fn write(self, parts: Parts, runtime: Handle) -> Result<(), Failure> {
        let mut pieces = Pieces { parts, runtime, piece: Vec::with_capacity(PIECE_BYTES) };
        let taken = self.clock.wall();
        let written = write_copy(&mut pieces, self.state.disk(), self.state.path(), &self.identity, taken);
        match written.and_then(|_| Ok(pieces.flush()?)) {
            Ok(()) => Ok(()),
            Err(BackupError::OtherRows) => Err(failed("this member's state is damaged")),
            Err(BackupError::Io(error)) if error.kind() == io::ErrorKind::TimedOut => {
                tracing::warn!("a client stopped reading its state backup and was disconnected");
                Err(again("stalled", "timed out waiting for the client to read the state backup"))
            }
            Err(error) => Err(failed(&error.to_string())),
        }
    }
}

/// What is written, in messages.
struct Pieces {
    parts: Parts,
    runtime: Handle,
    piece: Vec<u8>,
}

impl Write for Pieces {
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

fn again(code: &str, what: &str) -> Failure {
    failure(Class::Retry, code, what, "Retry in a moment.")
}

fn failed(what: &str) -> Failure {
    failure(Class::Fatal, "no-backup", what, "Check the member's log, and transfer leadership to another member.")
}

#[cfg(test)]
mod tests;
