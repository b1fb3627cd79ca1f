//! One connection, from its first frame to its end.
//!
//! Owns the two streams. Frames go to the upload as fast as it takes them; what the upload says goes out beside that.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::fetch::Question;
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

use super::upload::Said;
use super::{Refusal, Server, Welcome, beside, is_passing};

/// How long an agent may take to say what it wants.
pub(super) const OPENING_TIME_MAX: Duration = Duration::from_secs(10);
/// How often it is asked whether an agent still may bring what it brings: whoever is denied is out within a minute.
pub(super) const JUDGED_EVERY: Duration = Duration::from_secs(30);
/// Frames that may wait for an agent to read them: more is owed only to one that asks and does not listen.
pub(super) const REPLIES_MAX: usize = 256;

impl Server {
    /// Serves a connection to its end. Its first frame says what it is for.
    pub async fn serve(self: Arc<Self>, mut connection: Connection) {
        match tokio::time::timeout(OPENING_TIME_MAX, read_frame(&mut connection.incoming)).await {
            Ok(Ok(Some((head, content)))) if Question::is_one(head) => {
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
        let _connected = self.tally.connected();
        let Ok(ToDepot::Open(opening)) = ToDepot::decode(head, content) else {
            return self
                .refuse(connection, None, Refusal::new(Code::Internal, "a stream must begin with its purpose"))
                .await;
        };
        match tokio::time::timeout(OPENING_TIME_MAX, self.open(&connection.peer, opening)).await {
            Ok(Ok(events)) => self.carry(connection, opening, events).await,
            Ok(Err(refusal)) => self.refuse(connection, Some(opening.source), refusal).await,
            Err(_) => {}
        }
    }

    /// Asks the coordinator whether an upload is allowed, and checks its residency here.
    pub(super) async fn judge(&self, peer: &PeerIdentity, opening: &Opening) -> Result<Welcome, Refusal> {
        let welcome = self.site.group.judge(peer, opening).await?;
        self.check_storage(opening.source, Some(&welcome)).map(|()| welcome)
    }

    /// Has what a connection is for judged.
    async fn open(self: &Arc<Self>, peer: &PeerIdentity, opening: Opening) -> Result<mpsc::Sender<Said>, Refusal> {
        let welcome = self.judge(peer, &opening).await?;
        // It may be the first of its domain, whose folder is looked through.
        let (server, agent) = (Arc::clone(self), peer.clone());
        beside(move || server.upload(agent, &opening, welcome)).await?
    }

    /// Brings frames to an upload and back, until either end is done with it.
    async fn carry(&self, mut connection: Connection, opening: Opening, events: mpsc::Sender<Said>) {
        let Connection { peer, incoming, outgoing, .. } = &mut connection;
        let lane = self.next_lane();
        let (replies, said) = mpsc::channel(REPLIES_MAX);
        if events.send(Said::Joined(lane, replies)).await.is_err() {
            return;
        }
        let hearing = async {
            while let Some(frame) = hear(incoming).await? {
                if events.send(Said::Event(Event::Heard(lane, frame))).await.is_err() {
                    // The upload is over. What it said last is still on its way out.
                    std::future::pending::<()>().await;
                }
            }
            io::Result::Ok(())
        };
        let end = tokio::select! {
            biased;
            spoken = speak(outgoing, said) => if spoken.is_ok() { End::HungUp } else { End::Gone },
            refusal = self.until_unwelcome(peer, || self.judge(peer, &opening)) => refusal.map_or(End::Gone, End::Refused),
            heard = hearing => End::after(heard),
        };
        drop(events.send(Said::Event(Event::Lost(lane))).await);
        match end {
            End::HungUp => close_in_order(connection.incoming, connection.outgoing).await,
            End::Refused(refusal) => self.refuse(connection, Some(opening.source), refusal).await,
            End::Gone => {}
        }
    }

    /// Resolves when the group has taken somebody's right away, or without a refusal when its certificate is over: that happens
    /// to everybody, who comes back with the next one.
    pub(super) async fn until_unwelcome<J>(&self, peer: &PeerIdentity, judge: impl Fn() -> J) -> Option<Refusal>
    where
        J: Future<Output = Result<Welcome, Refusal>>,
    {
        loop {
            pause(JUDGED_EVERY).await;
            if !peer.validity.holds_at(self.site.clock.wall()) {
                tracing::info!(peer = %peer.id, "a connection ends with its certificate");
                return None;
            }
            match judge().await {
                Err(refusal) if !refusal.may_pass() => return Some(refusal),
                // A group that does not answer takes no right away.
                _ => {}
            }
        }
    }

    /// Tells the agent and the group why a lane ends.
    pub(super) async fn refuse(
        &self,
        connection: Connection,
        source: Option<SourceId>,
        Refusal { code, what }: Refusal,
    ) {
        let Connection { peer, incoming, mut outgoing, .. } = connection;
        tracing::info!(agent = %peer.id, %code, what, "an upload was refused");
        self.tally.refused(code.number());
        let mut refusal = Vec::new();
        ToAgent::Refused { code: code.number(), may_retry: is_passing(code), message: what }.encode(&mut refusal);
        drop(tokio::time::timeout(OPENING_TIME_MAX, outgoing.write_all(&refusal)).await);
        // Its connection counts against it until then, which bounds the reports that are under way.
        self.site.report(IncidentKind::RefusedUpload, &peer, source, code).await;
        close_in_order(incoming, outgoing).await;
    }
}

/// How a lane of an upload ends.
enum End {
    /// The upload has said its last word on it.
    HungUp,
    /// The agent is still to be told.
    Refused(Refusal),
    /// Nothing is left to say.
    Gone,
}

impl End {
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

async fn hear(incoming: &mut Incoming) -> io::Result<Option<ToDepot>> {
    let Some((head, content)) = read_frame(incoming).await? else { return Ok(None) };
    ToDepot::decode(head, content).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Writes what the upload says, until it has nothing more to say on this lane.
async fn speak(outgoing: &mut Outgoing, mut said: mpsc::Receiver<ToAgent>) -> io::Result<()> {
    let mut bytes = Vec::new();
    while let Some(frame) = said.recv().await {
        bytes.clear();
        frame.encode(&mut bytes);
        while let Ok(frame) = said.try_recv() {
            frame.encode(&mut bytes);
        }
        outgoing.write_all(&bytes).await?;
        outgoing.flush().await?;
    }
    Ok(())
}
