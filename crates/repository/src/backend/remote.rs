//! Reads a source's files from a remote depot.
//!
//! ```text
//!   reads, from any thread ──► RemoteBackend ══ connections, one request or batch at a time ══► the server of the depot
//! ```
//!
//! Connections are pooled: a new one is opened when all are busy, and one that broke while idle is replaced once. The
//! backend is read-only. Responses are untrusted: this module bounds their length, and the reader verifies ids and
//! authentication tags.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_core::error::Code;
use strongroom_core::fetch::{FetchRequest, FetchResponse, LISTED_MAX, Part, ReaderPlace};
use strongroom_core::id::{DepotId, DomainId, PackId, SourceId};
use strongroom_core::upload::{DATA_BYTES_MAX, FrameHead};
use strongroom_host::DepotDialer;
use strongroom_host::segments::{SUPPORT_PROBE, SegmentFrame, SegmentName, StoredSegment};
use strongroom_platform::transport::{Connection, Incoming, Outgoing};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt;
use tokio::runtime::Handle;

use super::layout::{FORMAT_BYTES_MAX, KEYRING_BYTES_MAX, MANIFEST_BYTES_MAX, SEGMENT_BYTES_MAX};
use super::{
    BackendError, Listing, PackSource, ReadCounter, ReadOnly, ReadRequest, RepositoryReader, StoredManifest, StoredPack,
};

/// The timeout for the next frame of a response.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a file whose length the depot states, usually a few megabytes.
const FILE_TIMEOUT: Duration = Duration::from_mins(3);
/// The maximum number of pages in a listing: 16 million packs.
const LISTS_MAX: usize = 4_096;

/// A larger manifest is read on its own. This bounds the memory of a batch.
const PREFETCHED_MANIFEST_BYTES_MAX: u32 = 1 << 20;

/// A depot does not answer over the network, or refuses.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    /// It is unreachable, or the connection broke.
    #[error("the depot can't be read over the network")]
    Unreachable(#[source] io::Error),
    /// Its response is invalid.
    #[error("protocol violation by the depot: {0}")]
    Senseless(&'static str),
    /// It denies access, or failed to read.
    #[error("the depot rejected the request ({code}): {message}")]
    Refused {
        /// The stable code.
        code: Code,
        /// The error message.
        message: String,
    },
}

impl RemoteError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Unreachable(_) => Code::DepotUnreachable,
            Self::Senseless(_) => Code::Internal,
            Self::Refused { code, .. } => *code,
        }
    }
}

/// Makes connections to one depot.
#[async_trait]
pub trait Way: Send + Sync {
    /// Connects to the depot and verifies its identity.
    async fn dial(&self) -> io::Result<Connection>;
}

/// Connects to one depot of a cluster.
pub struct ToDepot {
    dialer: Arc<DepotDialer>,
    depot: DepotId,
    address: String,
}

impl ToDepot {
    /// A dialer for the depot at `host:port`.
    pub const fn new(dialer: Arc<DepotDialer>, depot: DepotId, address: String) -> Self {
        Self { dialer, depot, address }
    }
}

#[async_trait]
impl Way for ToDepot {
    async fn dial(&self) -> io::Result<Connection> {
        self.dialer.dial(self.depot, &self.address).await
    }
}

/// The files of one source in a remote depot.
pub struct RemoteBackend(Arc<Remote>);

struct Remote {
    place: Option<ReaderPlace>,
    source: SourceId,
    way: Arc<dyn Way>,
    runtime: Handle,
    idle: Mutex<Vec<DepotConnection>>,
    reads: ReadCounter,
}

struct DepotConnection {
    incoming: Incoming,
    outgoing: Outgoing,
}

impl RemoteBackend {
    /// The files of a source. They can be read from threads that do not drive the runtime.
    pub fn new(source: SourceId, way: Arc<dyn Way>, runtime: Handle) -> Self {
        Self::for_reader_in(None, source, way, runtime)
    }

    /// The same for a reader that declares where it is.
    pub fn for_reader_in(place: Option<ReaderPlace>, source: SourceId, way: Arc<dyn Way>, runtime: Handle) -> Self {
        let (idle, reads) = (Mutex::default(), ReadCounter::default());
        Self(Arc::new(Remote { place, source, way, runtime, idle, reads }))
    }
}

impl DepotConnection {
    async fn open(remote: &Remote) -> Result<Self, RemoteError> {
        if let Some(place) = remote.place {
            match Self::open_with(remote, FetchRequest::OpenIn(remote.source, place)).await {
                // A depot of release 0.1.0 does not support this request.
                Err(RemoteError::Refused { code: Code::Internal, .. }) => {}
                opened => return opened,
            }
        }
        Self::open_with(remote, FetchRequest::Open(remote.source)).await
    }

    async fn open_with(remote: &Remote, first: FetchRequest) -> Result<Self, RemoteError> {
        let Connection { incoming, outgoing, .. } = remote.way.dial().await.map_err(RemoteError::Unreachable)?;
        let mut connection = Self { incoming, outgoing };
        match connection.request(first).await? {
            FetchResponse::Ready => Ok(connection),
            _ => Err(RemoteError::Senseless("it did not confirm read access")),
        }
    }

    async fn request(&mut self, question: FetchRequest) -> Result<FetchResponse, RemoteError> {
        send(&mut self.outgoing, &encode(question)).await?;
        receive(&mut self.incoming).await
    }

    /// Returns a file's length and a range of its bytes, or `None` if it does not exist.
    async fn read(&mut self, part: Part, offset: u64, bytes: u32) -> Result<Option<(u64, Vec<u8>)>, RemoteError> {
        send(&mut self.outgoing, &encode(FetchRequest::Read { part, offset, bytes })).await?;
        receive_range(&mut self.incoming, offset, bytes).await
    }

    /// Sends all requests without waiting for the responses, which come in the same order.
    async fn read_pipelined(&mut self, requests: &[ReadRequest]) -> Result<Vec<Option<Vec<u8>>>, RemoteError> {
        let range = |part, offset, bytes| (encode(FetchRequest::Read { part, offset, bytes }), (offset, bytes));
        let encoded = requests.iter().map(|request| match *request {
            ReadRequest::Manifest(stored) => range(Part::Manifest(stored.sequence), 0, PREFETCHED_MANIFEST_BYTES_MAX),
            ReadRequest::PackRange { pack, offset, len } => range(Part::Pack(pack), offset, len),
            ReadRequest::Segment(_, StoredSegment { name, bytes }) => {
                let bytes = segment_limit(bytes);
                (SegmentFrame::Get(name, bytes).to_bytes(), (0, bytes))
            }
        });
        let (frames, ranges): (Vec<_>, Vec<_>) = encoded.unzip();
        let frames = frames.concat();
        let receive_all = async {
            let mut results = Vec::with_capacity(requests.len());
            for (request, (offset, bytes)) in requests.iter().zip(ranges) {
                let found = receive_range(&mut self.incoming, offset, bytes).await?;
                results.push(found.and_then(|(file_len, read)| {
                    let expected =
                        if matches!(request, ReadRequest::PackRange { .. }) { bytes.into() } else { file_len };
                    (read.len() as u64 == expected).then_some(read)
                }));
            }
            Ok(results)
        };
        // The depot reads no further requests while its responses are not read.
        tokio::try_join!(send(&mut self.outgoing, &frames), receive_all).map(|((), results)| results)
    }

    /// One page of segments. An older depot has none, and would close the connection on this request.
    async fn list_segments(&mut self, after: SegmentName) -> Result<Vec<StoredSegment>, RemoteError> {
        if self.request(FetchRequest::Manifests { from: SUPPORT_PROBE }).await? != FetchResponse::Ready {
            return Ok(Vec::new());
        }
        send(&mut self.outgoing, &SegmentFrame::List(after).to_bytes()).await?;
        let (head, content) = receive_frame(&mut self.incoming).await?;
        let is_sorted = |page: &[StoredSegment]| {
            [after].into_iter().chain(page.iter().map(|it| it.name)).is_sorted_by(|a, b| a < b)
        };
        match SegmentFrame::decode(head, &content) {
            Ok(SegmentFrame::Listed(page)) if is_sorted(&page) => Ok(page),
            _ => decode(head, content).and(Err(RemoteError::Senseless("its listing of the journal is invalid"))),
        }
    }
}

fn segment_limit(bytes: u64) -> u32 {
    u32::try_from(bytes.min(SEGMENT_BYTES_MAX)).unwrap_or(u32::MAX)
}

fn encode(question: FetchRequest) -> Vec<u8> {
    let mut bytes = Vec::new();
    question.encode(&mut bytes);
    bytes
}

async fn send(outgoing: &mut Outgoing, frames: &[u8]) -> Result<(), RemoteError> {
    outgoing.write_all(frames).await.map_err(RemoteError::Unreachable)?;
    outgoing.flush().await.map_err(RemoteError::Unreachable)
}

async fn receive(incoming: &mut Incoming) -> Result<FetchResponse, RemoteError> {
    let (head, content) = receive_frame(incoming).await?;
    decode(head, content)
}

async fn receive_frame(incoming: &mut Incoming) -> Result<(FrameHead, Vec<u8>), RemoteError> {
    let answered = tokio::time::timeout(FRAME_TIMEOUT, read_frame(incoming)).await;
    let frame = answered.unwrap_or_else(|late| Err(late.into())).map_err(RemoteError::Unreachable)?;
    frame.ok_or_else(|| RemoteError::Unreachable(io::ErrorKind::UnexpectedEof.into()))
}

fn decode(head: FrameHead, content: Vec<u8>) -> Result<FetchResponse, RemoteError> {
    match FetchResponse::decode(head, content) {
        Ok(FetchResponse::Refused { code, message, .. }) => {
            Err(RemoteError::Refused { code: Code::of_number(code).unwrap_or(Code::DepotRefused), message })
        }
        Ok(answer) => Ok(answer),
        Err(_) => Err(RemoteError::Senseless("an answer can't be read")),
    }
}

/// Receives the response to [`FetchRequest::Read`].
async fn receive_range(
    incoming: &mut Incoming,
    offset: u64,
    bytes: u32,
) -> Result<Option<(u64, Vec<u8>)>, RemoteError> {
    let len = match receive(incoming).await? {
        FetchResponse::Found(Some(len)) => len,
        FetchResponse::Found(None) => return Ok(None),
        _ => return Err(RemoteError::Senseless("it did not report a file's length")),
    };
    let wanted = usize::try_from(len.saturating_sub(offset).min(bytes.into())).unwrap_or(usize::MAX);
    let mut read = Vec::new();
    while read.len() < wanted {
        match receive(incoming).await? {
            // Every frame but the last must be full, so that a depot can't stall the reader with tiny frames.
            FetchResponse::Piece(piece) if piece.len() == DATA_BYTES_MAX.min(wanted - read.len()) => {
                read.extend_from_slice(&piece);
            }
            _ => return Err(RemoteError::Senseless("it sent a different byte range than requested")),
        }
    }
    Ok(Some((len, read)))
}

impl Remote {
    fn idle(&self) -> MutexGuard<'_, Vec<DepotConnection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request on an idle connection, or on a new one.
    fn request<T>(
        &self,
        request: &impl AsyncFn(&mut DepotConnection) -> Result<T, RemoteError>,
    ) -> Result<T, BackendError> {
        let asking = async {
            let idle = self.idle().pop();
            if let Some(mut connection) = idle {
                match request(&mut connection).await {
                    // The connection broke while idle.
                    Err(RemoteError::Unreachable(_)) => {}
                    answered => return answered.map(|answer| (connection, answer)),
                }
            }
            let mut connection = DepotConnection::open(self).await?;
            let answer = request(&mut connection).await?;
            Ok((connection, answer))
        };
        let (connection, answer) = self.runtime.block_on(asking)?;
        self.idle().push(connection);
        Ok(answer)
    }

    /// Reads a complete file, up to a size limit.
    fn read_file(&self, part: Part, bytes_max: u64) -> Result<Option<Vec<u8>>, BackendError> {
        let most = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        let read = async |connection: &mut DepotConnection| {
            let read = tokio::time::timeout(FILE_TIMEOUT, connection.read(part, 0, most)).await;
            read.map_err(|late| RemoteError::Unreachable(late.into()))?
        };
        let Some((len, bytes)) = self.request(&read)? else {
            return Ok(None);
        };
        if len > bytes_max {
            return Err(RemoteError::Senseless("a file exceeds the size limit").into());
        }
        self.reads.count(bytes.len());
        Ok(Some(bytes))
    }

    fn pack(&self, pack: PackId, offset: u64, len: usize) -> Result<(u64, Vec<u8>), BackendError> {
        let wanted = u32::try_from(len)
            .map_err(|_| RemoteError::Senseless("the requested range exceeds the size limit of a response"))?;
        let read = self.request(&async |connection: &mut DepotConnection| {
            connection.read(Part::Pack(pack), offset, wanted).await
        })?;
        let (whole, bytes) = read.ok_or(BackendError::NoPack { pack })?;
        if bytes.len() < len {
            return Err(RemoteError::Senseless("a pack is shorter than it should be").into());
        }
        if len > 0 {
            self.reads.count(len);
        }
        Ok((whole, bytes))
    }

    /// Fetches all pages of a listing.
    fn list<T: Copy + PartialOrd>(
        &self,
        question: impl Fn(Option<T>) -> FetchRequest,
        items: impl Fn(FetchResponse) -> Option<Vec<T>>,
    ) -> Result<Vec<T>, BackendError> {
        let mut all: Vec<T> = Vec::new();
        for _ in 0..LISTS_MAX {
            let question = question(all.last().copied());
            let listed =
                items(self.request(&async |connection: &mut DepotConnection| connection.request(question).await)?);
            let listed = listed.ok_or(RemoteError::Senseless("its listing contains unexpected entries"))?;
            if !all.last().into_iter().chain(&listed).is_sorted_by(|a, b| a < b) {
                return Err(RemoteError::Senseless("its listing is not sorted").into());
            }
            let is_last = listed.len() < LISTED_MAX;
            all.extend(listed);
            if is_last {
                return Ok(all);
            }
        }
        Err(RemoteError::Senseless("its listing does not end").into())
    }
}

/// A pack that is read over the network.
struct RemotePack {
    remote: Arc<Remote>,
    pack: PackId,
    bytes: u64,
}

impl PackSource for RemotePack {
    fn bytes(&self) -> Result<u64, BackendError> {
        Ok(self.bytes)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), BackendError> {
        let (_, read) = self.remote.pack(self.pack, offset, bytes.len())?;
        bytes.copy_from_slice(&read);
        Ok(())
    }
}

impl ReadOnly for RemoteBackend {}

impl RepositoryReader for RemoteBackend {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        let (bytes, _) = self.0.pack(pack, 0, 0)?;
        Ok(Box::new(RemotePack { remote: Arc::clone(&self.0), pack, bytes }))
    }

    fn prefetch(&self, requests: &[ReadRequest]) -> Vec<Option<Vec<u8>>> {
        let is_foreign = |it: &ReadRequest| matches!(it, ReadRequest::Manifest(StoredManifest { source, .. }) | ReadRequest::Segment(source, _) if *source != self.0.source);
        if !requests.is_empty()
            && !requests.iter().any(is_foreign)
            && let Ok(results) =
                self.0.request(&async |connection: &mut DepotConnection| connection.read_pipelined(requests).await)
        {
            results.iter().flatten().for_each(|bytes| self.0.reads.count(bytes.len()));
            return results;
        }
        vec![None; requests.len()]
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        let packs = self.0.list(
            |last: Option<(PackId, u64)>| FetchRequest::Packs { after: last.map(|(pack, _)| pack) },
            |answer| if let FetchResponse::Packs(packs) = answer { Some(packs) } else { None },
        )?;
        let items = packs.into_iter().map(|(pack, bytes)| StoredPack { pack, bytes }).collect();
        Ok(Listing { items, foreign: Vec::new() })
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        let missing = || BackendError::NoManifest { source_id: source, sequence };
        if source != self.0.source {
            return Err(missing());
        }
        self.0.read_file(Part::Manifest(sequence), MANIFEST_BYTES_MAX)?.ok_or_else(missing)
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        let places = self.0.list(
            |last: Option<u64>| FetchRequest::Manifests { from: last.map_or(0, |last| last.saturating_add(1)) },
            |answer| if let FetchResponse::Manifests(places) = answer { Some(places) } else { None },
        )?;
        let items = places.into_iter().map(|sequence| StoredManifest { source: self.0.source, sequence }).collect();
        Ok(Listing { items, foreign: Vec::new() })
    }

    fn list_segments_after(&self, source: SourceId, after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        if source != self.0.source {
            return Ok(Vec::new());
        }
        self.0.request(&async |connection: &mut DepotConnection| connection.list_segments(after).await)
    }

    fn read_segment(&self, source: SourceId, name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        if source != self.0.source {
            return Ok(None);
        }
        let request = [ReadRequest::Segment(source, StoredSegment { name, bytes: SEGMENT_BYTES_MAX })];
        let mut read =
            self.0.request(&async |connection: &mut DepotConnection| connection.read_pipelined(&request).await)?;
        Ok(read.pop().flatten().inspect(|bytes| self.0.reads.count(bytes.len())))
    }

    fn read_keyring(&self, _: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.0.read_file(Part::Keyring, KEYRING_BYTES_MAX)
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        self.0.read_file(Part::Format, FORMAT_BYTES_MAX)
    }

    fn reads(&self) -> &ReadCounter {
        &self.0.reads
    }

    fn read_pack(&self, pack: PackId, offset: u64, len: usize) -> Result<Vec<u8>, BackendError> {
        self.0.pack(pack, offset, len).map(|(_, bytes)| bytes)
    }
}
