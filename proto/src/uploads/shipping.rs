//! The sending end of an upload, over any number of lanes.
//!
//! Owns how what [`Sender`] wants said gets onto lanes: whatever can be said at once is written at once, and the next bytes
//! are read while those before them are written.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::upload::{
    DATA_BYTES_MAX, DepotProtocolError, FrameHead, LaneId, Next, Object, Opening, Sender, SenderEvent, ToAgent,
    UploadItem, UploadProgress,
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};

use super::read_frame;

/// How long a lane stays open with nothing to say. Places at a depot are few, and it is opened again when there is something.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Where objects are read that are sent.
pub trait Contents: Send + Sync + 'static {
    /// Appends so many bytes of an object, from an offset on. It may wait for a disk.
    fn read(&self, object: Object, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<()>;

    /// Whether reading waits for nothing, and is best done where the bytes are wanted.
    fn is_at_hand(&self) -> bool {
        false
    }
}

/// Why a lane carries nothing more.
#[derive(Debug, thiserror::Error)]
pub enum LaneOver {
    /// The lane broke, or the depot has ended it.
    #[error("the connection to the depot was lost")]
    Broken(#[source] io::Error),
    /// The depot said what makes no sense.
    #[error(transparent)]
    Senseless(#[from] DepotProtocolError),
    /// What is to be sent can't be read here.
    #[error("failed to read the data to upload")]
    Unreadable(#[source] io::Error),
    /// The depot has ended the upload.
    #[error("the depot rejected the rest of this upload (SR{code:04}): {message}")]
    Refused {
        /// The number of the stable code.
        code: u16,
        /// Whether the same may work later.
        may_retry: bool,
        /// Why, for people.
        message: String,
    },
}

/// An upload on its way. A handle: clones share it.
pub struct Shipping<C> {
    contents: Arc<C>,
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    /// Lanes look again for what to say whenever this changes.
    changed: watch::Sender<()>,
}

struct State {
    sender: Sender,
    lanes: u64,
    is_closed: bool,
}

/// Tells the sender that a lane is gone, however it went.
struct Carried<'a> {
    shared: &'a Shared,
    lane: LaneId,
}

impl Drop for Carried<'_> {
    fn drop(&mut self) {
        self.shared.change(|state| state.sender.lost(self.lane));
    }
}

impl<C> Clone for Shipping<C> {
    fn clone(&self) -> Self {
        Self { contents: Arc::clone(&self.contents), shared: Arc::clone(&self.shared) }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let changed = change(&mut self.lock());
        self.changed.send_replace(());
        changed
    }
}

impl<C: Contents> Shipping<C> {
    /// An upload that the coordinator has opened, of objects that are read from here.
    pub fn new(opening: Opening, contents: Arc<C>) -> Self {
        let state = Mutex::new(State { sender: Sender::new(opening), lanes: 0, is_closed: false });
        Self { contents, shared: Arc::new(Shared { state, changed: watch::channel(()).0 }) }
    }

    /// Hands in an object of a length.
    pub fn add(&self, load: UploadItem, bytes: u64) {
        self.shared.change(|state| state.sender.add(load, bytes));
    }

    /// How far it is.
    pub fn course(&self) -> UploadProgress {
        self.shared.lock().sender.course()
    }

    /// Asks for a receipt over all packs that were handed in so far and have none.
    pub fn settle(&self) {
        self.shared.change(|state| state.sender.settle());
    }

    /// Says that nothing more will be handed in: lanes end once everything is done.
    pub fn close(&self) {
        self.shared.change(|state| state.is_closed = true);
    }

    /// Whether nothing will be handed in any more, and everything is done.
    pub fn is_over(&self) -> bool {
        self.is_done()
    }

    /// Waits until there is something to say, or never will be.
    pub async fn wait_for_work(&self) {
        let mut changed = self.shared.changed.subscribe();
        loop {
            changed.mark_unchanged();
            if !self.is_idle() || self.is_done() {
                return;
            }
            // This end holds the other one of the channel.
            drop(changed.changed().await);
        }
    }

    /// Sends over a lane until everything is done and closed, or nothing was to be said for a while, or the lane is over. What becomes of objects is told on the
    /// way, and none of it is lost with the lane.
    pub async fn carry(
        &self,
        incoming: impl AsyncRead + Unpin,
        outgoing: impl AsyncWrite + Unpin,
        news: &mpsc::Sender<Vec<SenderEvent>>,
    ) -> Result<(), LaneOver> {
        let lane = self.shared.change(|state| {
            state.lanes += 1;
            let lane = LaneId(state.lanes);
            state.sender.opened(lane);
            lane
        });
        let _carried = Carried { shared: &self.shared, lane };
        tokio::select! {
            biased;
            spoken = self.speak(lane, outgoing) => spoken,
            // Once everything is done, the depot may be the first to close.
            heard = self.hear(lane, incoming, news) => if self.is_idle() { Ok(()) } else { Err(heard) },
        }
    }

    /// Whether everything is done that was handed in so far.
    fn is_idle(&self) -> bool {
        self.shared.lock().sender.is_done()
    }

    fn is_done(&self) -> bool {
        let state = self.shared.lock();
        state.is_closed && state.sender.is_done()
    }

    async fn speak(&self, lane: LaneId, mut outgoing: impl AsyncWrite + Unpin) -> Result<(), LaneOver> {
        let mut changed = self.shared.changed.subscribe();
        let (mut ready, mut spare) = (Vec::new(), Vec::new());
        loop {
            changed.mark_unchanged();
            let writing = async {
                outgoing.write_all(&ready).await?;
                outgoing.flush().await
            };
            let (written, gathered) = tokio::join!(writing, self.gather(lane, spare));
            written.map_err(LaneOver::Broken)?;
            (spare, ready) = (ready, gathered.map_err(LaneOver::Unreadable)?);
            if !ready.is_empty() {
                continue;
            }
            if self.is_done() {
                return outgoing.shutdown().await.map_err(LaneOver::Broken);
            }
            let is_idle = self.is_idle();
            // This end holds the other one of the channel.
            let waited = tokio::time::timeout(IDLE_MAX, changed.changed()).await;
            if is_idle && waited.is_err() {
                return outgoing.shutdown().await.map_err(LaneOver::Broken);
            }
        }
    }

    /// Whatever is to be said on a lane now, as far as one write goes.
    async fn gather(&self, lane: LaneId, mut buffer: Vec<u8>) -> io::Result<Vec<u8>> {
        let (contents, shared) = (Arc::clone(&self.contents), Arc::clone(&self.shared));
        let is_at_hand = contents.is_at_hand();
        let gather = move || {
            buffer.clear();
            while buffer.len() < DATA_BYTES_MAX {
                // The lock is not held while the disk is read.
                let next = shared.lock().sender.next(lane);
                match next {
                    None => break,
                    Some(Next::Frame(frame)) => frame.encode(&mut buffer),
                    Some(Next::Piece { object, offset, len }) => {
                        buffer.extend_from_slice(&FrameHead::of_data(len).to_bytes());
                        contents.read(object, offset, len, &mut buffer)?;
                    }
                }
            }
            Ok(buffer)
        };
        if is_at_hand { gather() } else { tokio::task::spawn_blocking(gather).await.map_err(io::Error::other)? }
    }

    async fn hear(
        &self,
        lane: LaneId,
        mut incoming: impl AsyncRead + Unpin,
        news: &mpsc::Sender<Vec<SenderEvent>>,
    ) -> LaneOver {
        loop {
            let frame = match read_frame(&mut incoming).await {
                Ok(Some((head, content))) => ToAgent::decode(head, &content),
                Ok(None) => return LaneOver::Broken(io::ErrorKind::UnexpectedEof.into()),
                Err(error) => return LaneOver::Broken(error),
            };
            let frame = match frame {
                Ok(frame) => frame,
                Err(error) => return LaneOver::Broken(io::Error::new(io::ErrorKind::InvalidData, error)),
            };
            // What is heard is told at once, or not heard: a lane that breaks takes no news with it. Whoever does not listen any
            // more still wants everything to arrive.
            let place = news.reserve().await.ok();
            let heard = match self.shared.change(|state| state.sender.hear(lane, frame)) {
                Ok(heard) => heard,
                Err(senseless) => return senseless.into(),
            };
            if let [SenderEvent::Refused { code, may_retry, message }] = &heard[..] {
                return LaneOver::Refused { code: *code, may_retry: *may_retry, message: message.clone() };
            }
            if let Some(place) = place.filter(|_| !heard.is_empty()) {
                place.send(heard);
            }
        }
    }
}
