//! Watches: streams that keep a client up to date on the deny-list, a source's runs, the audit log or Raft's status.
//!
//! A watch sends the current state first. It then polls this member for changes whenever the member applies a Raft log
//! entry or changes its status. So an idle member is not polled, and a busy one is polled a few times a second. This
//! member's state may lag behind the leader's, but it never goes backwards.
//!
//! Each poll is authorised again, because the access policy, the caller's roles or the deny-list may have changed. A
//! caller who has lost access receives an error and no more data. The number of watches is bounded, and each buffers at
//! most one message.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use strongroom_core::id::{RunId, SourceId};
use strongroom_platform::clock::pause;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1::{
    DenialsSeen, Events as EventsSeen, ListEventsRequest, RunsSeen, Standing as StandingMessage,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::access::{permit, require_scope};
use super::listings::{PAGE_ROWS_MAX, source_of};
use super::{audit, members, rows};
use crate::member::Member;
use crate::raft::RaftStatus;
use crate::server::engine::{Engine, EngineError};
use crate::server::failure::unreadable;
use crate::state::query;
use crate::state::schedule::runs::{RUNS_KEPT, RunRow};

/// Maximum concurrent watches: enough for several per person, console and depot in a large cluster.
const WATCHES_MAX: usize = 1_024;
/// Minimum interval between polls, so that all watches together use only a fraction of the member's thread.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between polls while more pages remain.
const PAGE_INTERVAL: Duration = Duration::from_millis(10);

/// The response stream of a watch.
pub(crate) type Follow<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Limits the number of open watches.
#[derive(Clone)]
pub(super) struct Watches(Arc<Semaphore>);

impl Default for Watches {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WATCHES_MAX)))
    }
}

/// The state of one watch, which finds the changes since its previous poll.
trait Watcher: Send + 'static {
    /// The message that the watch sends.
    type Seen: Send + 'static;

    /// Polls the member. Returns `None` if nothing has changed.
    fn look(&mut self, member: &Member) -> Result<Option<Self::Seen>, Failure>;

    /// The name or id of the watched source; empty if the watch concerns no source.
    fn source(&self) -> String {
        String::new()
    }

    /// Whether the previous poll left more pages to read.
    fn has_more(&self) -> bool {
        false
    }
}

impl Watches {
    /// Streams the changes to the deny-list that are newer than `after_version`.
    pub(super) fn denials(
        &self,
        engine: Engine,
        peer: PeerIdentity,
        after_version: u64,
    ) -> Result<Follow<DenialsSeen>, Status> {
        self.follow(engine, peer, "denial.watch", Denials { after_version, is_started: false, has_more: false })
    }

    /// Watches the runs of a source.
    pub(super) fn runs(&self, engine: Engine, peer: PeerIdentity, source: String) -> Result<Follow<RunsSeen>, Status> {
        self.follow(engine, peer, "run.watch", Runs { name: source, source: None, known: BTreeMap::new() })
    }

    /// Watches the audit log from a position.
    pub(super) fn events(&self, engine: Engine, peer: PeerIdentity, from: u64) -> Result<Follow<EventsSeen>, Status> {
        self.follow(engine, peer, "audit.list", Events { from, is_started: false, has_more: false })
    }

    /// Watches the member's Raft status.
    pub(super) fn standing(&self, engine: Engine, peer: PeerIdentity) -> Result<Follow<StandingMessage>, Status> {
        self.follow(engine, peer, "status.show", StatusWatcher(None))
    }

    fn follow<L: Watcher>(
        &self,
        engine: Engine,
        peer: PeerIdentity,
        action: &'static str,
        look: L,
    ) -> Result<Follow<L::Seen>, Status> {
        let permit = Arc::clone(&self.0).try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("too many watches are open"))?;
        let (sender, stream) = mpsc::channel(1);
        tokio::spawn(run_watch(engine, peer, action, look, sender, permit));
        Ok(Box::pin(ReceiverStream::new(stream)))
    }
}

async fn run_watch<L: Watcher>(
    engine: Engine,
    peer: PeerIdentity,
    action: &'static str,
    mut look: L,
    sender: mpsc::Sender<Result<L::Seen, Status>>,
    _permit: OwnedSemaphorePermit,
) {
    let (mut standing, mut applied) = (engine.watch(), engine.applied());
    loop {
        standing.mark_unchanged();
        applied.mark_unchanged();
        let peer = peer.clone();
        let looked = engine.inspect(move |member| {
            let rows = member.machine().rows();
            let permitted = permit(rows, &peer, action).and_then(|()| require_scope(rows, &peer, &look.source()));
            let seen = permitted.and_then(|()| look.look(member));
            (look, seen)
        });
        let seen = match looked.await {
            Ok((again, seen)) => {
                look = again;
                seen
            }
            // The engine dropped the poll request, and with it the watcher's state, so the stream must end. The client
            // can resume from the last position that it received.
            Err(EngineError::Overloaded) => {
                drop(sender.send(Err(Status::unavailable("the member is overloaded"))).await);
                return;
            }
            Err(EngineError::Ended) => return,
        };
        let sent = match seen {
            Ok(None) => Ok(()),
            Ok(Some(seen)) => sender.send(Ok(seen)).await,
            Err(failure) => {
                drop(sender.send(Err(status(&failure))).await);
                return;
            }
        };
        if sent.is_err() {
            return;
        }
        if look.has_more() {
            pause(PAGE_INTERVAL).await;
            continue;
        }
        let changed = async {
            pause(POLL_INTERVAL).await;
            tokio::select! {
                changed = applied.changed() => changed,
                changed = standing.changed() => changed,
            }
        };
        tokio::select! {
            changed = changed => if changed.is_err() {
                return;
            },
            () = sender.closed() => return,
        }
    }
}

/// Converts a failure into the gRPC status that ends a watch stream. The status details hold the encoded failure.
fn status(failure: &Failure) -> Status {
    let code = match failure.code.as_str() {
        "forbidden" => Code::PermissionDenied,
        "missing" => Code::NotFound,
        _ => Code::Unavailable,
    };
    Status::with_details(code, &failure.message, failure.encode_to_vec().into())
}

/// Watches the Raft status. Holds the last status sent.
struct StatusWatcher(Option<RaftStatus>);

impl Watcher for StatusWatcher {
    type Seen = StandingMessage;

    fn look(&mut self, member: &Member) -> Result<Option<StandingMessage>, Failure> {
        let now = member.standing();
        let is_new = self.0.replace(now) != Some(now);
        Ok(is_new.then(|| members::standing(now)))
    }
}

struct Denials {
    after_version: u64,
    is_started: bool,
    has_more: bool,
}

impl Watcher for Denials {
    type Seen = DenialsSeen;

    fn look(&mut self, member: &Member) -> Result<Option<DenialsSeen>, Failure> {
        let rows = member.machine().rows();
        let page =
            query::denials(rows, Some(&self.after_version), PAGE_ROWS_MAX).map_err(|error| unreadable(&error))?;
        self.has_more = page.has_more;
        if page.rows.is_empty() && self.is_started {
            return Ok(None);
        }
        self.is_started = true;
        self.after_version = page.rows.last().map_or(self.after_version, |(version, _)| *version);
        let denials = page.rows.iter().map(|(version, denial)| rows::denial(*version, denial)).collect();
        Ok(Some(DenialsSeen { denials, version: self.after_version }))
    }

    fn has_more(&self) -> bool {
        self.has_more
    }
}

/// Watches the audit log from a position.
struct Events {
    from: u64,
    is_started: bool,
    has_more: bool,
}

impl Watcher for Events {
    type Seen = EventsSeen;

    fn look(&mut self, member: &Member) -> Result<Option<EventsSeen>, Failure> {
        let asked = ListEventsRequest { from: self.from, limit: 0 };
        let seen = audit::events(member.machine().rows(), asked)?;
        self.has_more = seen.has_more;
        if seen.events.is_empty() && std::mem::replace(&mut self.is_started, true) {
            return Ok(None);
        }
        self.is_started = true;
        self.from += seen.events.len() as u64;
        Ok(Some(seen))
    }

    fn has_more(&self) -> bool {
        self.has_more
    }
}

struct Runs {
    name: String,
    source: Option<SourceId>,
    known: BTreeMap<RunId, RunRow>,
}

impl Watcher for Runs {
    type Seen = RunsSeen;

    fn source(&self) -> String {
        self.source.map_or_else(|| self.name.clone(), |id| id.to_string())
    }

    fn look(&mut self, member: &Member) -> Result<Option<RunsSeen>, Failure> {
        let rows = member.machine().rows();
        let is_first = self.source.is_none();
        let source = match self.source {
            Some(source) => source,
            None => source_of(rows, &self.name)?,
        };
        self.source = Some(source);
        let kept = usize::try_from(RUNS_KEPT).unwrap_or(PAGE_ROWS_MAX);
        let page = query::runs(rows, source, None, kept).map_err(|error| unreadable(&error))?;
        let now: BTreeMap<RunId, RunRow> = page.rows.iter().copied().collect();
        let changed = page.rows.iter().filter(|(run, row)| self.known.get(run) != Some(row));
        let runs: Vec<_> = changed.map(|(run, row)| rows::run(rows, run, row)).collect();
        self.known = now;
        Ok((is_first || !runs.is_empty()).then_some(RunsSeen { runs }))
    }
}
