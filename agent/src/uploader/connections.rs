//! The upload connections to one depot, which stay open while there is data to send.
//!
//! A failed connection is reopened with exponential backoff, up to a minute.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::contract::QUOTA_REACHED;
use strongroom_core::error::Code;
use strongroom_core::id::DepotId;
use strongroom_core::upload::SenderEvent;
use strongroom_host::chain_of;
use strongroom_host::uploads::{LaneOver, Shipping};
use strongroom_platform::clock::pause;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::DepotConnector;
use super::spool_reader::SpoolReader;
use crate::group::Destination;

/// The minimum and maximum delay before a retry.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_mins(1));

/// Capacity of the queue of a depot's responses, in frames.
const RESPONSE_QUEUE_CAPACITY: usize = 64;

/// The initial and maximum interval between checks whether a depot has received the earlier snapshots that it lacked.
/// Each check interrupts the depot's replication.
const BASE_CHECK_INTERVAL: (Duration, Duration) = (Duration::from_mins(1), Duration::from_mins(16));

/// An event on the connection to a depot.
pub(super) enum DepotEvent {
    /// The depot responded to the upload.
    News(SenderEvent),
    /// The depot is unreachable, or temporarily refuses uploads.
    Unavailable(Code, String),
    /// The depot has permanently refused the rest of this upload.
    Refused(Code, String),
}

/// The outcome of a connection.
struct ConnectionOutcome {
    /// The failure that ended the connection; `None` if there was nothing left to send.
    over: Option<DepotEvent>,
    /// Whether the depot responded.
    has_responded: bool,
    /// Whether the depot reported that it lacks earlier snapshots.
    lacks_base: bool,
}

/// Sends queued objects to a depot until the queue is closed and drained. Connects only while there is work.
pub(super) async fn run_connection(
    reach: Arc<dyn DepotConnector>,
    destination: Destination,
    transfer: Shipping<SpoolReader>,
    events: mpsc::Sender<(DepotId, DepotEvent)>,
) {
    let (mut failures, mut interval) = (0_u32, BASE_CHECK_INTERVAL.0);
    loop {
        let ConnectionOutcome { over, has_responded, lacks_base } =
            connect_and_send(reach.as_ref(), &destination, &transfer, &events).await;
        let Some(over) = over else {
            if transfer.is_over() {
                return;
            }
            failures = 0;
            // If the depot lacks the base snapshot, reconnect periodically even without work. The depot may replicate
            // the base meanwhile, but reports that only on a new connection.
            let idle_timeout = if lacks_base { interval } else { Duration::MAX };
            interval = if lacks_base { (interval * 2).min(BASE_CHECK_INTERVAL.1) } else { BASE_CHECK_INTERVAL.0 };
            drop(tokio::time::timeout(idle_timeout, transfer.wait_for_work()).await);
            continue;
        };
        failures = if has_responded { 1 } else { failures.saturating_add(1) };
        // A broken connection is reopened; the depot counts as unavailable only if that fails too.
        let should_report = failures > 1 || !has_responded || matches!(over, DepotEvent::Refused(..));
        if should_report && events.send((destination.depot, with_depot_name(over, &destination))).await.is_err() {
            return;
        }
        pause(BACKOFF.0.saturating_mul(1 << failures.min(10)).min(BACKOFF.1)).await;
    }
}

/// Sends queued objects over an extra connection until there is no more work for that connection. If the connection
/// breaks, its objects move to another connection. Only the main connection reports the depot as unavailable.
pub(super) async fn run_extra_connection(
    reach: Arc<dyn DepotConnector>,
    destination: Destination,
    transfer: Shipping<SpoolReader>,
    events: mpsc::Sender<(DepotId, DepotEvent)>,
    permit: OwnedSemaphorePermit,
) {
    if connect_and_send(reach.as_ref(), &destination, &transfer, &events).await.over.is_some() {
        // Hold the permit for a while, to avoid repeated attempts on a depot that accepts no more connections.
        pause(BACKOFF.1).await;
    }
    drop(permit);
}

/// Prefixes a failure's message with the depot's name and address.
fn with_depot_name(event: DepotEvent, of: &Destination) -> DepotEvent {
    let name = |why: String| format!("{} at {}: {why}", of.name, of.address);
    match event {
        DepotEvent::News(news) => DepotEvent::News(news),
        // Don't name the depot in a quota refusal: the quota belongs to the source, whichever depot reports it.
        DepotEvent::Unavailable(code, ref why) | DepotEvent::Refused(code, ref why) if is_quota_refusal(code, why) => {
            event
        }
        DepotEvent::Unavailable(code, why) => DepotEvent::Unavailable(code, name(why)),
        DepotEvent::Refused(code, why) => DepotEvent::Refused(code, name(why)),
    }
}

/// Runs one connection from dial to close.
async fn connect_and_send(
    reach: &dyn DepotConnector,
    destination: &Destination,
    transfer: &Shipping<SpoolReader>,
    events: &mpsc::Sender<(DepotId, DepotEvent)>,
) -> ConnectionOutcome {
    let mut ended = ConnectionOutcome { over: None, has_responded: false, lacks_base: false };
    let lane = match reach.dial(destination).await {
        Ok(lane) => lane,
        Err(error) => {
            ended.over = Some(DepotEvent::Unavailable(Code::DepotUnreachable, chain_of(&error)));
            return ended;
        }
    };
    let (news, mut heard) = mpsc::channel(RESPONSE_QUEUE_CAPACITY);
    let mut carrying = std::pin::pin!(transfer.carry(lane.incoming, lane.outgoing, &news));
    let over = loop {
        tokio::select! {
            biased;
            Some(news) = heard.recv() => ended.forward(news, destination.depot, events).await,
            over = &mut carrying => break over,
        }
    };
    while let Ok(news) = heard.try_recv() {
        ended.forward(news, destination.depot, events).await;
    }
    ended.over = match over {
        Ok(()) => None,
        // A refusal of the upload does not count as a response from the depot.
        Err(LaneOver::Refused { code, message, may_retry }) => {
            ended.has_responded = false;
            let code = Code::of_number(code).unwrap_or(Code::DepotRefused);
            Some(if may_retry { DepotEvent::Unavailable(code, message) } else { DepotEvent::Refused(code, message) })
        }
        Err(error) => {
            // An error in reading the spool would recur on a new connection. Report the depot as unavailable at once,
            // so that delivery to the other depots does not wait for it.
            ended.has_responded &= !matches!(error, LaneOver::Unreadable(_));
            Some(DepotEvent::Unavailable(Code::DepotUnreachable, chain_of(&error)))
        }
    };
    ended
}

impl ConnectionOutcome {
    async fn forward(&mut self, news: Vec<SenderEvent>, depot: DepotId, events: &mpsc::Sender<(DepotId, DepotEvent)>) {
        self.has_responded = true;
        for news in news {
            if let SenderEvent::Ready { has_base } = news {
                self.lacks_base = !has_base;
            }
            drop(events.send((depot, DepotEvent::News(news))).await);
        }
    }
}

/// Whether a depot refused an upload because of the quota in the backup policy. The upload protocol marks such a
/// refusal with a fixed reason string.
pub(super) fn is_quota_refusal(code: Code, reason: &str) -> bool {
    code == Code::NoSpace && reason == QUOTA_REACHED
}
