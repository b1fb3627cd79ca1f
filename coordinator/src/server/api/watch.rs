//! Watches: first what is, then what changes.
//!
//! Owns streams that look at this member whenever an entry was applied or its standing has changed, and tell what is new.
//! Where nothing happens, nobody looks; where very much does, each looks a few times a second. They tell what this member
//! knows, which may be behind the leader, and never go back. Each look is decided upon anew: whoever may not read any
//! more, by policy, roles or deny-list, hears so and nothing else. The number of watches is bounded, and each holds one
//! answer at most.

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
use crate::raft::Standing;
use crate::server::engine::{Engine, EngineError};
use crate::server::failure::unreadable;
use crate::state::query;
use crate::state::schedule::runs::{RUNS_KEPT, RunRow};

/// Watches at once: some for each person, console and depot of a large installation.
const WATCHES_MAX: usize = 1_024;
/// How long a watch rests after a look: all of them together take a fraction of the member's thread.
const REST: Duration = Duration::from_millis(200);
/// How long it rests while there is more to read.
const REST_BETWEEN_PAGES: Duration = Duration::from_millis(10);

/// What a watch answers with.
pub(crate) type Follow<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The watches that are open.
#[derive(Clone)]
pub(super) struct Watches(Arc<Semaphore>);

impl Default for Watches {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WATCHES_MAX)))
    }
}

/// What is new since the last look; nothing if all is as it was.
trait Look: Send + 'static {
    /// What it tells.
    type Seen: Send + 'static;

    /// Looks at the member.
    fn look(&mut self, member: &Member) -> Result<Option<Self::Seen>, Failure>;

    /// The name or id of the source that it is about; empty for none.
    fn source(&self) -> String {
        String::new()
    }

    /// Whether the last look did not come to the end of what there is.
    fn has_more(&self) -> bool {
        false
    }
}

impl Watches {
    /// Follows the deny-list from a version on.
    pub(super) fn denials(
        &self,
        engine: Engine,
        peer: PeerIdentity,
        after_version: u64,
    ) -> Result<Follow<DenialsSeen>, Status> {
        self.follow(engine, peer, "denial.watch", Denials { after_version, is_started: false, has_more: false })
    }

    /// Follows the runs of a source.
    pub(super) fn runs(&self, engine: Engine, peer: PeerIdentity, source: String) -> Result<Follow<RunsSeen>, Status> {
        self.follow(engine, peer, "run.watch", Runs { name: source, source: None, known: BTreeMap::new() })
    }

    /// Follows the audit log from a place on.
    pub(super) fn events(&self, engine: Engine, peer: PeerIdentity, from: u64) -> Result<Follow<EventsSeen>, Status> {
        self.follow(engine, peer, "audit.list", Events { from, is_started: false, has_more: false })
    }

    /// Follows what the member is.
    pub(super) fn standing(&self, engine: Engine, peer: PeerIdentity) -> Result<Follow<StandingMessage>, Status> {
        self.follow(engine, peer, "status.show", Standings(None))
    }

    fn follow<L: Look>(
        &self,
        engine: Engine,
        peer: PeerIdentity,
        action: &'static str,
        look: L,
    ) -> Result<Follow<L::Seen>, Status> {
        let permit = Arc::clone(&self.0).try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("too many watches are open"))?;
        let (told, stream) = mpsc::channel(1);
        tokio::spawn(tell(engine, peer, action, look, told, permit));
        Ok(Box::pin(ReceiverStream::new(stream)))
    }
}

async fn tell<L: Look>(
    engine: Engine,
    peer: PeerIdentity,
    action: &'static str,
    mut look: L,
    told: mpsc::Sender<Result<L::Seen, Status>>,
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
            // The look went with the order that was not taken. Whoever watches asks anew, from what it knows.
            Err(EngineError::Overloaded) => {
                drop(told.send(Err(Status::unavailable("the member is overloaded"))).await);
                return;
            }
            Err(EngineError::Ended) => return,
        };
        let told_it = match seen {
            Ok(None) => Ok(()),
            Ok(Some(seen)) => told.send(Ok(seen)).await,
            Err(failure) => {
                drop(told.send(Err(status(&failure))).await);
                return;
            }
        };
        if told_it.is_err() {
            return;
        }
        if look.has_more() {
            pause(REST_BETWEEN_PAGES).await;
            continue;
        }
        let changed = async {
            pause(REST).await;
            tokio::select! {
                changed = applied.changed() => changed,
                changed = standing.changed() => changed,
            }
        };
        tokio::select! {
            changed = changed => if changed.is_err() {
                return;
            },
            () = told.closed() => return,
        }
    }
}

/// The end of a stream, with the failure itself as its detail.
fn status(failure: &Failure) -> Status {
    let code = match failure.code.as_str() {
        "forbidden" => Code::PermissionDenied,
        "missing" => Code::NotFound,
        _ => Code::Unavailable,
    };
    Status::with_details(code, &failure.message, failure.encode_to_vec().into())
}

/// What was told last.
struct Standings(Option<Standing>);

impl Look for Standings {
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

impl Look for Denials {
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

/// The audit log from a place on.
struct Events {
    from: u64,
    is_started: bool,
    has_more: bool,
}

impl Look for Events {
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

impl Look for Runs {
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
