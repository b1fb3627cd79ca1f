//! What others read of a source.
//!
//! Owns the answers to a reader's questions, one after the other. The group says who may read, when a reading begins and from
//! time to time while it lasts. What goes out is sealed, and nothing of it is opened here.

use std::io;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::fetch::{Answer, LISTED_MAX, Part, Question};
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::incident::IncidentKind;
use strongroom_core::upload::{DATA_BYTES_MAX, FrameHead};
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_platform::transport::{Connection, Incoming, Outgoing, close_in_order};
use strongroom_proto::uploads::read_frame;
use strongroom_residency::Countries;
use tokio::io::AsyncWriteExt;

use super::keyrings::KeptKeyring;
use super::lane::OPENING_TIME_MAX;
use super::{Refusal, Server, beside};
use crate::backend::{BackendError, PackSource, RepositoryReader};
use crate::depot::{Depot, DepotError};

/// Bytes that are read at a time, a whole number of frames. Each read from an object store is a request.
const READ_BYTES: usize = 8 * DATA_BYTES_MAX;

/// A file that is open.
enum File {
    Whole(Vec<u8>),
    Pack(Box<dyn PackSource>),
}

impl Server {
    /// Answers a reader until it has no more questions.
    pub(super) async fn serve_reader(&self, connection: Connection, head: FrameHead, content: &[u8]) {
        let Connection { peer, mut incoming, mut outgoing, .. } = connection;
        let admitted = tokio::time::timeout(OPENING_TIME_MAX, self.admit(&peer, head, content)).await;
        let (source, depot) = match admitted {
            Ok(Ok(admitted)) => admitted,
            Ok(Err(refusal)) => {
                tracing::info!(reader = %peer.id, code = %refusal.code, what = refusal.what, "a reading was refused");
                // That nothing is here is no fault of whoever asks.
                if refusal.code != Code::NotFound {
                    self.site.report(IncidentKind::RefusedReading, &peer, None, refusal.code).await;
                }
                drop(say(&mut outgoing, &refused(&refusal)).await);
                close_in_order(incoming, outgoing).await;
                return;
            }
            Err(_) => return,
        };
        let Ok(_place) = Arc::clone(&self.readers).try_acquire_owned() else {
            let refusal = Refusal::new(Code::Busy, "the limit of concurrent readers is reached");
            drop(say(&mut outgoing, &refused(&refusal)).await);
            close_in_order(incoming, outgoing).await;
            return;
        };
        // Other depots copy only what is retained, and have more depots to choose from.
        let _reading = (peer.id.role != Role::Depot).then(|| self.begin_read(source));
        let answered = tokio::select! {
            biased;
            answered = answer_all((source, &depot), &mut incoming, &mut outgoing) => answered,
            refusal = self.until_unwelcome(&peer, || self.site.group.judge_reading(&peer, source, false)) => {
                Err(refusal.map_or_else(|| io::Error::other("its certificate has expired"), io::Error::other))
            }
        };
        match answered {
            Ok(()) => close_in_order(incoming, outgoing).await,
            // Depots close the connection as soon as they have what they need.
            Err(error) if peer.id.role == Role::Depot => {
                tracing::debug!(reader = %peer.id, %source, %error, "a read ended");
            }
            Err(error) => tracing::info!(reader = %peer.id, %source, %error, "a read was interrupted"),
        }
    }

    async fn admit(&self, peer: &PeerIdentity, head: FrameHead, content: &[u8]) -> Result<(SourceId, Depot), Refusal> {
        let (source, countries) = match Question::decode(head, content) {
            Ok(Question::Open(source)) => (source, Countries::new()),
            Ok(Question::OpenIn(source, place)) => (source, place.codes().collect()),
            _ => return Err(Refusal::new(Code::Internal, "a stream must begin with its purpose")),
        };
        let welcome = self.site.group.judge_reading(peer, source, true).await?;
        self.check_reader(source, &welcome, peer, &countries)?;
        let stores = Arc::clone(&self.site.stores);
        let found = beside(move || stores.find(source, welcome.domain, welcome.signer.profile())).await??;
        let missing = || Refusal::new(Code::NotFound, "this depot has no data of the source");
        Ok((source, found.ok_or_else(missing)?))
    }
}

fn refused(Refusal { code, what }: &Refusal) -> Answer {
    let may_retry = super::is_passing(*code);
    Answer::Refused { code: code.number(), may_retry, message: what.clone() }
}

async fn say(outgoing: &mut Outgoing, answer: &Answer) -> io::Result<()> {
    let mut bytes = Vec::new();
    answer.encode(&mut bytes);
    outgoing.write_all(&bytes).await?;
    outgoing.flush().await
}

async fn answer_all(of: (SourceId, &Depot), incoming: &mut Incoming, outgoing: &mut Outgoing) -> io::Result<()> {
    say(outgoing, &Answer::Ready).await?;
    while let Some((head, content)) = read_frame(incoming).await? {
        let senseless = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let question = Question::decode(head, &content).map_err(senseless)?;
        if let Err(refusal) = answer(of, question, outgoing).await? {
            say(outgoing, &refused(&refusal)).await?;
            return Err(io::Error::other(refusal));
        }
    }
    Ok(())
}

/// Answers one question; the outer error is that of the lane.
async fn answer(
    (source, depot): (SourceId, &Depot),
    question: Question,
    outgoing: &mut Outgoing,
) -> io::Result<Result<(), Refusal>> {
    let backend = Arc::clone(depot.backend());
    let listed = match question {
        Question::Open(_) | Question::OpenIn(..) => {
            Err(Refusal::new(Code::Internal, "a stream may be used for only one source"))
        }
        Question::Manifests { from } => {
            beside(move || manifests(backend.as_ref(), source, from)).await.and_then(|it| Ok(it?))
        }
        Question::Packs { after } => beside(move || packs(backend.as_ref(), after)).await.and_then(|it| Ok(it?)),
        Question::Read { part, offset, bytes } => {
            let depot = depot.clone();
            return match beside(move || open(&depot, source, part)).await.and_then(|it| Ok(it?)) {
                Ok(Some((file, len))) => send(file, len, (offset, bytes), outgoing).await,
                Ok(None) => say(outgoing, &Answer::Found(None)).await.map(Ok),
                Err(refusal) => Ok(Err(refusal)),
            };
        }
    };
    match listed {
        Ok(listed) => say(outgoing, &listed).await.map(Ok),
        Err(refusal) => Ok(Err(refusal)),
    }
}

fn manifests(backend: &dyn RepositoryReader, source: SourceId, from: u64) -> Result<Answer, BackendError> {
    let listed = backend.list_manifests()?.items.into_iter().filter(|it| it.source == source && it.sequence >= from);
    Ok(Answer::Manifests(listed.map(|it| it.sequence).take(LISTED_MAX).collect()))
}

fn packs(backend: &dyn RepositoryReader, after: Option<PackId>) -> Result<Answer, BackendError> {
    let listed = backend.list_packs()?.items.into_iter().map(|it| (it.pack, it.bytes));
    Ok(Answer::Packs(listed.filter(|(pack, _)| Some(*pack) > after).take(LISTED_MAX).collect()))
}

/// A file and its length; nothing if it is not there.
fn open(depot: &Depot, source: SourceId, part: Part) -> Result<Option<(File, u64)>, DepotError> {
    let backend = depot.backend();
    let whole = match part {
        Part::Format => backend.read_format()?,
        Part::Keyring => KeptKeyring::read(depot)?.map(|kept| kept.keyring.to_json()).transpose()?,
        Part::Manifest(sequence) => match backend.read_manifest(source, sequence) {
            Err(BackendError::NoManifest { .. }) => None,
            read => Some(read?),
        },
        Part::Pack(pack) => {
            return match backend.open_pack(pack) {
                Ok(source) => Ok(source.bytes().map(|len| Some((File::Pack(source), len)))?),
                Err(BackendError::NoPack { .. }) => Ok(None),
                Err(error) => Err(error.into()),
            };
        }
    };
    Ok(whole.map(|bytes| {
        let len = bytes.len() as u64;
        (File::Whole(bytes), len)
    }))
}

/// Says how long a file is, and sends what was asked for of it.
async fn send(
    mut file: File,
    len: u64,
    (offset, bytes): (u64, u32),
    outgoing: &mut Outgoing,
) -> io::Result<Result<(), Refusal>> {
    say(outgoing, &Answer::Found(Some(len))).await?;
    let end = offset.saturating_add(bytes.into()).min(len);
    let mut at = offset;
    while at < end {
        let size = usize::try_from(end - at).map_or(READ_BYTES, |left| left.min(READ_BYTES));
        let piece = match beside(move || read(&file, at, size).map(|piece| (file, piece))).await {
            Ok(Ok((read, piece))) => {
                file = read;
                piece
            }
            Ok(Err(error)) => return Ok(Err(error.into())),
            Err(refusal) => return Ok(Err(refusal)),
        };
        for frame in piece.chunks(DATA_BYTES_MAX) {
            say(outgoing, &Answer::Piece(frame.to_vec())).await?;
        }
        at += size as u64;
    }
    Ok(Ok(()))
}

fn read(file: &File, at: u64, size: usize) -> Result<Vec<u8>, BackendError> {
    match file {
        File::Whole(bytes) => {
            let from = usize::try_from(at).unwrap_or(usize::MAX);
            Ok(bytes.get(from..from.saturating_add(size)).unwrap_or_default().to_vec())
        }
        File::Pack(source) => {
            let mut piece = vec![0; size];
            source.read_at(at, &mut piece)?;
            Ok(piece)
        }
    }
}
