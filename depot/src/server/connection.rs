//! Serves one connection, from its first frame until it closes.
//!
//! Incoming frames are forwarded as fast as the upload accepts them, and the upload's replies are written concurrently.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::fetch::FetchRequest;
use strongroom_core::id::SourceId;
use strongroom_core::incident::IncidentKind;
use strongroom_core::upload::{Event, FrameHead, Opening, ToAgent, ToDepot};
use strongroom_host::segments::SegmentFrame;
use strongroom_platform::clock::pause;
use strongroom_platform::tls::PeerIdentity;
use strongroom_platform::transport::{Connection, Incoming, Outgoing, close_in_order};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

use super::upload::UploadMessage;
use super::{Refusal, Server, SourceInfo, beside, is_transient};

/// Timeout for a connection's opening frame, and for authorising it.
pub(super) const OPENING_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between authorisation checks of a connection, so that a denied peer is disconnected within a minute.
pub(super) const AUTHORISATION_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of queued reply frames. Only an agent that sends requests without reading the replies exceeds it.
pub(super) const REPLIES_MAX: usize = 256;

impl Server {
    /// Serves a connection until it closes. The first frame determines its purpose.
    pub async fn serve(self: Arc<Self>, mut connection: Connection) {
        match tokio::time::timeout(OPENING_TIMEOUT, read_frame(&mut connection.incoming)).await {
            Ok(Ok(Some((head, content)))) if FetchRequest::is_one(head) => {
                self.serve_reader(connection, head, &content).await;
            }
            Ok(Ok(Some((head, content)))) => match SegmentFrame::decode(head, &content) {
                Ok(SegmentFrame::Open(source)) => self.serve_journal(connection, source).await,
                _ => self.serve_agent(connection, head, content).await,
            },
            _ => {}
        }
    }

    async fn serve_agent(self: Arc<Self>, connection: Connection, head: FrameHead, content: Vec<u8>) {
        let _connected = self.counters.track_connection();
        let Ok(ToDepot::Open(opening)) = ToDepot::decode(head, content) else {
            return self
                .refuse(connection, None, Refusal::new(Code::Internal, "a stream must begin with its purpose"))
                .await;
        };
        match tokio::time::timeout(OPENING_TIMEOUT, self.open(&connection.peer, opening)).await {
            Ok(Ok(events)) => self.relay(connection, opening, events).await,
            Ok(Err(refusal)) => self.refuse(connection, Some(opening.source), refusal).await,
            Err(_) => {}
        }
    }

    /// Asks the coordinator whether an upload is allowed, and checks that the source's residency policy allows storage
    /// in this depot.
    pub(super) async fn authorise(&self, peer: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal> {
        let welcome = self.site.group.judge(peer, opening).await?;
        self.check_storage(opening.source, Some(&welcome)).map(|()| welcome)
    }

    /// Authorises the connection's upload, and returns the upload's event sender.
    async fn open(
        self: &Arc<Self>,
        peer: &PeerIdentity,
        opening: Opening,
    ) -> Result<mpsc::Sender<UploadMessage>, Refusal> {
        let welcome = self.authorise(peer, &opening).await?;
        // The first upload opens the repository and scans its directory, which blocks.
        let (server, agent) = (Arc::clone(self), peer.clone());
        beside(move || server.upload(agent, &opening, welcome)).await?
    }

    /// Relays frames between the connection and the upload until either side ends.
    async fn relay(&self, mut connection: Connection, opening: Opening, events: mpsc::Sender<UploadMessage>) {
        let Connection { peer, incoming, outgoing, .. } = &mut connection;
        let lane = self.next_lane();
        let (replies, queued) = mpsc::channel(REPLIES_MAX);
        if events.send(UploadMessage::Joined(lane, replies)).await.is_err() {
            return;
        }
        let reading = async {
            while let Some(frame) = read_agent_frame(incoming).await? {
                if events.send(UploadMessage::Event(Event::Heard(lane, frame))).await.is_err() {
                    // The upload has ended, but its last replies are still being written.
                    std::future::pending::<()>().await;
                }
            }
            io::Result::Ok(())
        };
        let end = tokio::select! {
            biased;
            written = write_replies(outgoing, queued) => if written.is_ok() { LaneEnd::HungUp } else { LaneEnd::Gone },
            refusal = self.until_unauthorised(peer, || self.authorise(peer, &opening)) => {
                refusal.map_or(LaneEnd::Gone, LaneEnd::Refused)
            }
            heard = reading => LaneEnd::after(heard),
        };
        drop(events.send(UploadMessage::Event(Event::Lost(lane))).await);
        match end {
            LaneEnd::HungUp => close_in_order(connection.incoming, connection.outgoing).await,
            LaneEnd::Refused(refusal) => self.refuse(connection, Some(opening.source), refusal).await,
            LaneEnd::Gone => {}
        }
    }

    /// Resolves with a refusal when the coordinator revokes the peer's authorisation, or with `None` when the peer's
    /// certificate expires. Expiry is routine: the peer reconnects with its renewed certificate.
    pub(super) async fn until_unauthorised<J>(&self, peer: &PeerIdentity, authorise: impl Fn() -> J) -> Option<Refusal>
    where
        J: Future<Output = Result<SourceInfo, Refusal>>,
    {
        loop {
            pause(AUTHORISATION_INTERVAL).await;
            if !peer.validity.holds_at(self.site.clock.wall()) {
                tracing::info!(peer = %peer.id, "a connection ends with its certificate");
                return None;
            }
            match authorise().await {
                Err(refusal) if !refusal.may_pass() => return Some(refusal),
                // An unreachable coordinator does not revoke the authorisation.
                _ => {}
            }
        }
    }

    /// Sends a refusal to the agent, reports it to the coordinator, and closes the connection.
    pub(super) async fn refuse(
        &self,
        connection: Connection,
        source: Option<SourceId>,
        Refusal { code, what }: Refusal,
    ) {
        let Connection { peer, incoming, mut outgoing, .. } = connection;
        tracing::info!(agent = %peer.id, %code, what, "an upload was refused");
        self.counters.count_refusal(code.number());
        let mut refusal = Vec::new();
        ToAgent::Refused { code: code.number(), may_retry: is_transient(code), message: what }.encode(&mut refusal);
        drop(tokio::time::timeout(OPENING_TIMEOUT, outgoing.write_all(&refusal)).await);
        // Close the connection only after the incident is reported. Until then it counts against the peer's connection
        // limit, which bounds the number of concurrent reports.
        self.site.report(IncidentKind::RefusedUpload, &peer, source, code).await;
        close_in_order(incoming, outgoing).await;
    }
}

/// How an upload connection ends.
enum LaneEnd {
    /// The upload has sent its last reply on this connection.
    HungUp,
    /// The connection is refused, and the refusal has yet to be sent.
    Refused(Refusal),
    /// The connection ends without a further reply.
    Gone,
}

impl LaneEnd {
    fn after(heard: io::Result<()>) -> Self {
        match heard {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Self::Refused(Refusal::new(Code::Internal, format!("protocol violation by the agent: {error}")))
            }
            Err(error) => {
                tracing::debug!(%error, "a lane broke");
                Self::Gone
            }
            Ok(()) => Self::Gone,
        }
    }
}

async fn read_agent_frame(incoming: &mut Incoming) -> io::Result<Option<ToDepot>> {
    let Some((head, content)) = read_frame(incoming).await? else { return Ok(None) };
    ToDepot::decode(head, content).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Writes the upload's replies until the upload closes this connection's channel.
async fn write_replies(outgoing: &mut Outgoing, mut queued: mpsc::Receiver<ToAgent>) -> io::Result<()> {
    let mut bytes = Vec::new();
    while let Some(frame) = queued.recv().await {
        bytes.clear();
        frame.encode(&mut bytes);
        while let Ok(frame) = queued.try_recv() {
            frame.encode(&mut bytes);
        }
        outgoing.write_all(&bytes).await?;
        outgoing.flush().await?;
    }
    Ok(())
}
