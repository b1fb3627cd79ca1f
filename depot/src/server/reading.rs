//! Serves reads of a source's files.
//!
//! Pipelined requests are read from storage concurrently, and answered in order. The coordinator authorises a reader
//! when the read begins, and periodically while it lasts. Data is sent in its encrypted form, and is never decrypted
//! here.

use std::io;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use strongroom_core::error::Code;
use strongroom_core::fetch::{FetchRequest, FetchResponse, LISTED_MAX, Part};
use strongroom_core::id::{DepotId, PackId, SourceId};
use strongroom_core::incident::IncidentKind;
use strongroom_core::upload::{DATA_BYTES_MAX, FrameHead};
use strongroom_host::segments::{SUPPORT_PROBE, SegmentFrame, SegmentName, StoredSegment};
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_platform::transport::{Connection, Incoming, Outgoing, close_in_order};
use strongroom_proto::uploads::read_frame;
use strongroom_residency::Countries;
use tokio::io::AsyncWriteExt;

use super::connection::OPENING_TIMEOUT;
use super::keyrings::StoredKeyring;
use super::segments::handover::ACKNOWLEDGEMENT;
use super::{Refusal, Server, beside};
use crate::backend::{BackendError, PackSource, RepositoryReader};
use crate::depot::{Depot, DepotError};

/// Size of one read from storage, a whole number of frames. Each read from an object store is a request.
const READ_BYTES: usize = 8 * DATA_BYTES_MAX;

/// Maximum number of one reader's requests that are read from storage concurrently.
const CONCURRENT_READS: usize = 32;
/// Largest range of a pack that is read ahead. A longer range is read as it is sent, which bounds the memory of queued
/// responses.
const READ_AHEAD_BYTES_MAX: u32 = 256 << 10;

/// An open file.
enum File {
    /// The requested range of the file, already in memory: its offset and its bytes.
    Buffered(u64, Vec<u8>),
    Pack(Box<dyn PackSource>),
}

/// A reader's request.
#[derive(Clone, Copy)]
enum Request {
    Snapshots(FetchRequest),
    ListSegments(SegmentName),
    GetSegment(SegmentName, u32),
}

impl Request {
    fn decode(head: FrameHead, content: &[u8]) -> io::Result<Self> {
        match SegmentFrame::decode(head, content) {
            Ok(SegmentFrame::List(after)) => Ok(Self::ListSegments(after)),
            Ok(SegmentFrame::Get(name, bytes)) => Ok(Self::GetSegment(name, bytes)),
            _ => FetchRequest::decode(head, content)
                .map(Self::Snapshots)
                .map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it)),
        }
    }

    fn prepare(self, depot: &Depot, source: SourceId) -> Result<Response, Refusal> {
        Ok(match self {
            Self::Snapshots(question) => prepare(depot, source, question)?,
            Self::ListSegments(name) if name.base_sequence == ACKNOWLEDGEMENT => Response::Acknowledged(name),
            Self::ListSegments(after) => Response::Segments(depot.backend().list_segments_after(source, after)?),
            Self::GetSegment(name, bytes) => match depot.backend().read_segment(source, name)? {
                Some(file) => {
                    Response::Range { len: file.len() as u64, file: File::Buffered(0, file), offset: 0, bytes }
                }
                None => Response::Frame(FetchResponse::Found(None)),
            },
        })
    }
}

/// A response that is queued behind earlier responses.
enum Response {
    Frame(FetchResponse),
    Segments(Vec<StoredSegment>),
    Acknowledged(SegmentName),
    Range { file: File, len: u64, offset: u64, bytes: u32 },
}

impl Server {
    /// Serves a reader's requests until it closes the stream.
    pub(super) async fn serve_reader(&self, connection: Connection, head: FrameHead, content: &[u8]) {
        let Connection { peer, mut incoming, mut outgoing, .. } = connection;
        let admitted = tokio::time::timeout(OPENING_TIMEOUT, self.admit(&peer, head, content)).await;
        let (source, depot) = match admitted {
            Ok(Ok(admitted)) => admitted,
            Ok(Err(refusal)) => {
                tracing::info!(reader = %peer.id, code = %refusal.code, what = refusal.what, "a reading was refused");
                // Requesting a source that this depot lacks is not an incident.
                if refusal.code != Code::NotFound {
                    self.site.report(IncidentKind::RefusedReading, &peer, None, refusal.code).await;
                }
                drop(write_answer(&mut outgoing, &refused(&refusal)).await);
                close_in_order(incoming, outgoing).await;
                return;
            }
            Err(_) => return,
        };
        let Ok(_place) = Arc::clone(&self.readers).try_acquire_owned() else {
            let refusal = Refusal::new(Code::Busy, "the limit of concurrent readers is reached");
            drop(write_answer(&mut outgoing, &refused(&refusal)).await);
            close_in_order(incoming, outgoing).await;
            return;
        };
        // A read by a peer depot need not block garbage collection: the peer copies only retained data, and can get it
        // from another depot.
        let _reading = (peer.id.role != Role::Depot).then(|| self.begin_read(source));
        let answered = tokio::select! {
            biased;
            answered = answer_all(self, &peer, source, &depot, &mut incoming, &mut outgoing) => answered,
            refusal = self.until_unauthorised(&peer, || self.site.group.judge_reading(&peer, source, false)) => {
                Err(refusal.map_or_else(|| io::Error::other("its certificate has expired"), io::Error::other))
            }
        };
        match answered {
            Ok(()) => close_in_order(incoming, outgoing).await,
            // An interrupted read is normal for a peer depot, which closes the connection as soon as it has what it
            // needs.
            Err(error) if peer.id.role == Role::Depot => {
                tracing::debug!(reader = %peer.id, %source, %error, "a read ended");
            }
            Err(error) => tracing::info!(reader = %peer.id, %source, %error, "a read was interrupted"),
        }
    }

    async fn admit(&self, peer: &PeerIdentity, head: FrameHead, content: &[u8]) -> Result<(SourceId, Depot), Refusal> {
        let (source, countries) = match FetchRequest::decode(head, content) {
            Ok(FetchRequest::Open(source)) => (source, Countries::new()),
            Ok(FetchRequest::OpenIn(source, place)) => (source, place.codes().collect()),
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

fn refused(Refusal { code, what }: &Refusal) -> FetchResponse {
    let may_retry = super::is_transient(*code);
    FetchResponse::Refused { code: code.number(), may_retry, message: what.clone() }
}

async fn write_answer(outgoing: &mut Outgoing, answer: &FetchResponse) -> io::Result<()> {
    let mut bytes = Vec::new();
    answer.encode(&mut bytes);
    outgoing.write_all(&bytes).await?;
    outgoing.flush().await
}

async fn answer_all(
    server: &Server,
    peer: &PeerIdentity,
    source: SourceId,
    depot: &Depot,
    incoming: &mut Incoming,
    outgoing: &mut Outgoing,
) -> io::Result<()> {
    write_answer(outgoing, &FetchResponse::Ready).await?;
    let mut journal_read = None;
    let mut responses = responses(depot.clone(), source, incoming);
    while let Some(response) = responses.next().await {
        let sent = match response? {
            Ok(Response::Frame(answer)) => write_answer(outgoing, &answer).await.map(Ok)?,
            Ok(Response::Segments(page)) => {
                // Block deletion even for a peer depot: it might have no other depot from which to copy the segments.
                journal_read.get_or_insert_with(|| server.begin_read(source));
                outgoing.write_all(&SegmentFrame::Listed(page).to_bytes()).await?;
                outgoing.flush().await.map(Ok)?
            }
            Ok(Response::Acknowledged(name)) => {
                if peer.id.role == Role::Depot {
                    server.collections.handovers.acknowledge(source, DepotId(peer.id.subject.0), name);
                }
                outgoing.write_all(&SegmentFrame::Listed(Vec::new()).to_bytes()).await?;
                outgoing.flush().await.map(Ok)?
            }
            Ok(Response::Range { file, len, offset, bytes }) => send(file, len, (offset, bytes), outgoing).await?,
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = sent {
            write_answer(outgoing, &refused(&refusal)).await?;
            return Err(io::Error::other(refusal));
        }
    }
    Ok(())
}

/// Streams the responses to a reader's requests, in order. The outer error is a connection error.
fn responses(
    depot: Depot,
    source: SourceId,
    incoming: &mut Incoming,
) -> BoxStream<'_, io::Result<Result<Response, Refusal>>> {
    let frames = stream::try_unfold(incoming, |incoming| async move {
        let Some((head, content)) = read_frame(incoming).await? else { return Ok(None) };
        io::Result::Ok(Some((Request::decode(head, &content)?, incoming)))
    });
    let prepared = frames.map(move |request: io::Result<Request>| {
        let depot = depot.clone();
        async move {
            let request = request?;
            io::Result::Ok(beside(move || request.prepare(&depot, source)).await.flatten())
        }
    });
    prepared.buffered(CONCURRENT_READS).boxed()
}

/// Reads what a request needs from storage.
fn prepare(depot: &Depot, source: SourceId, question: FetchRequest) -> Result<Response, Refusal> {
    match question {
        FetchRequest::Open(_) | FetchRequest::OpenIn(..) => {
            Err(Refusal::new(Code::Internal, "a stream may be used for only one source"))
        }
        FetchRequest::Manifests { from: SUPPORT_PROBE } => Ok(Response::Frame(FetchResponse::Ready)),
        FetchRequest::Manifests { from } => Ok(Response::Frame(manifests(depot.backend().as_ref(), source, from)?)),
        FetchRequest::Packs { after } => Ok(Response::Frame(packs(depot.backend().as_ref(), after)?)),
        FetchRequest::Read { part, offset, bytes } => {
            let Some((mut file, len)) = open(depot, source, part)? else {
                return Ok(Response::Frame(FetchResponse::Found(None)));
            };
            let size = u32::try_from(len.saturating_sub(offset)).map_or(bytes, |left| left.min(bytes));
            if matches!(file, File::Pack(_)) && (1..=READ_AHEAD_BYTES_MAX).contains(&size) {
                file = File::Buffered(offset, read(&file, offset, size as usize)?);
            }
            Ok(Response::Range { file, len, offset, bytes })
        }
    }
}

fn manifests(backend: &dyn RepositoryReader, source: SourceId, from: u64) -> Result<FetchResponse, BackendError> {
    let listed = backend.list_manifests()?.items.into_iter().filter(|it| it.source == source && it.sequence >= from);
    Ok(FetchResponse::Manifests(listed.map(|it| it.sequence).take(LISTED_MAX).collect()))
}

fn packs(backend: &dyn RepositoryReader, after: Option<PackId>) -> Result<FetchResponse, BackendError> {
    let listed = backend.list_packs()?.items.into_iter().map(|it| (it.pack, it.bytes));
    Ok(FetchResponse::Packs(listed.filter(|(pack, _)| Some(*pack) > after).take(LISTED_MAX).collect()))
}

/// Opens a file and returns it with its length, or `None` if it does not exist.
fn open(depot: &Depot, source: SourceId, part: Part) -> Result<Option<(File, u64)>, DepotError> {
    let backend = depot.backend();
    let whole = match part {
        Part::Format => backend.read_format()?,
        Part::Keyring => StoredKeyring::read(depot)?.map(|kept| kept.keyring.to_json()).transpose()?,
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
        (File::Buffered(0, bytes), len)
    }))
}

/// Sends a file's length, followed by the requested range.
async fn send(
    mut file: File,
    len: u64,
    (offset, bytes): (u64, u32),
    outgoing: &mut Outgoing,
) -> io::Result<Result<(), Refusal>> {
    write_answer(outgoing, &FetchResponse::Found(Some(len))).await?;
    let end = offset.saturating_add(bytes.into()).min(len);
    let mut at = offset;
    while at < end {
        let size = usize::try_from(end - at).map_or(READ_BYTES, |left| left.min(READ_BYTES));
        let is_buffered = matches!(file, File::Buffered(..));
        let read_piece = move || read(&file, at, size).map(|piece| (file, piece));
        // Read buffered data on this thread. Waiting for another thread between small responses would cause each
        // response to be sent in a separate packet.
        let result = if is_buffered { Ok(read_piece()) } else { beside(read_piece).await };
        let piece = match result {
            Ok(Ok((read, piece))) => {
                file = read;
                piece
            }
            Ok(Err(error)) => return Ok(Err(error.into())),
            Err(refusal) => return Ok(Err(refusal)),
        };
        for frame in piece.chunks(DATA_BYTES_MAX) {
            write_answer(outgoing, &FetchResponse::Piece(frame.to_vec())).await?;
        }
        at += size as u64;
    }
    Ok(Ok(()))
}

fn read(file: &File, at: u64, size: usize) -> Result<Vec<u8>, BackendError> {
    match file {
        File::Buffered(start, bytes) => {
            let from = usize::try_from(at.saturating_sub(*start)).unwrap_or(usize::MAX);
            Ok(bytes.get(from..from.saturating_add(size)).unwrap_or_default().to_vec())
        }
        File::Pack(source) => {
            let mut piece = vec![0; size];
            source.read_at(at, &mut piece)?;
            Ok(piece)
        }
    }
}
