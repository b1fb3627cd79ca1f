//! The way to one depot, kept open for as long as something is to be said.
//!
//! Owns one connection at a time, and the waits between them: twice as long after each failure, up to a minute.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::contract::QUOTA_REACHED;
use strongroom_core::error::Code;
use strongroom_core::id::DepotId;
use strongroom_core::upload::News;
use strongroom_host::chain_of;
use strongroom_host::uploads::{LaneOver, Shipping};
use strongroom_platform::clock::pause;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::Reach;
use super::cargo::Cargo;
use crate::group::Destination;

/// The shortest and the longest wait before another attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_mins(1));

/// Frames of a depot whose news may wait for so many turns.
const NEWS_MAX: usize = 64;

/// How soon a depot that lacks earlier snapshots is asked whether it has them by now, and how seldom in the end: whoever asks
/// interrupts it while it copies them.
const LOOK_AGAIN: (Duration, Duration) = (Duration::from_mins(1), Duration::from_mins(16));

/// What there is to say of a depot.
pub(super) enum Told {
    /// Something became of what it was brought.
    News(News),
    /// It can't be reached, or takes nothing.
    Away(Code, String),
    /// It takes nothing of this upload any more, whatever comes.
    Refused(Code, String),
}

/// How a lane ended.
struct Ended {
    /// Nothing if there was nothing more to say.
    over: Option<Told>,
    /// Whether the depot took part in it.
    was_heard: bool,
    /// Whether it said that it lacks earlier snapshots.
    lacks_base: bool,
}

/// Carries a ship's load to a depot until it is closed and everything is done. The way is open while there is something to say.
pub(super) async fn carry(
    reach: Arc<dyn Reach>,
    destination: Destination,
    ship: Shipping<Cargo>,
    tell: mpsc::Sender<(DepotId, Told)>,
) {
    let (mut failures, mut look_again) = (0_u32, LOOK_AGAIN.0);
    loop {
        let Ended { over, was_heard, lacks_base } = carry_once(reach.as_ref(), &destination, &ship, &tell).await;
        let Some(over) = over else {
            if ship.is_over() {
                return;
            }
            failures = 0;
            // It may have been filled up meanwhile, and says so when it is asked.
            let patience = if lacks_base { look_again } else { Duration::MAX };
            look_again = if lacks_base { (look_again * 2).min(LOOK_AGAIN.1) } else { LOOK_AGAIN.0 };
            drop(tokio::time::timeout(patience, ship.wait_for_work()).await);
            continue;
        };
        failures = if was_heard { 1 } else { failures.saturating_add(1) };
        // A lane that breaks is opened again; a depot is away once that does not help.
        let is_worth_telling = failures > 1 || !was_heard || matches!(over, Told::Refused(..));
        if is_worth_telling && tell.send((destination.depot, named(over, &destination))).await.is_err() {
            return;
        }
        pause(BACKOFF.0.saturating_mul(1 << failures.min(10)).min(BACKOFF.1)).await;
    }
}

/// Carries some of a ship's load over a lane of its own, beside the first one, until there is nothing to say on it. What it
/// drops when it breaks goes on over another, and how the depot stands is told by the first.
pub(super) async fn carry_beside(
    reach: Arc<dyn Reach>,
    destination: Destination,
    ship: Shipping<Cargo>,
    tell: mpsc::Sender<(DepotId, Told)>,
    place: OwnedSemaphorePermit,
) {
    if carry_once(reach.as_ref(), &destination, &ship, &tell).await.over.is_some() {
        // Its place stays taken for a while, so that a depot which takes no more lanes is not asked again and again.
        pause(BACKOFF.1).await;
    }
    drop(place);
}

/// Says of whom it is told.
fn named(told: Told, of: &Destination) -> Told {
    let name = |why: String| format!("{} at {}: {why}", of.name, of.address);
    match told {
        Told::News(news) => Told::News(news),
        // The quota is the source's, whichever depot reports it.
        Told::Away(code, ref why) | Told::Refused(code, ref why) if is_quota_refusal(code, why) => told,
        Told::Away(code, why) => Told::Away(code, name(why)),
        Told::Refused(code, why) => Told::Refused(code, name(why)),
    }
}

/// One lane, from dialling to its end.
async fn carry_once(
    reach: &dyn Reach,
    destination: &Destination,
    ship: &Shipping<Cargo>,
    tell: &mpsc::Sender<(DepotId, Told)>,
) -> Ended {
    let mut ended = Ended { over: None, was_heard: false, lacks_base: false };
    let lane = match reach.dial(destination).await {
        Ok(lane) => lane,
        Err(error) => {
            ended.over = Some(Told::Away(Code::DepotUnreachable, chain_of(&error)));
            return ended;
        }
    };
    let (news, mut heard) = mpsc::channel(NEWS_MAX);
    let mut carrying = std::pin::pin!(ship.carry(lane.incoming, lane.outgoing, &news));
    let over = loop {
        tokio::select! {
            biased;
            Some(news) = heard.recv() => ended.pass_on(news, destination.depot, tell).await,
            over = &mut carrying => break over,
        }
    };
    while let Ok(news) = heard.try_recv() {
        ended.pass_on(news, destination.depot, tell).await;
    }
    ended.over = match over {
        Ok(()) => None,
        // It was heard, and takes nothing.
        Err(LaneOver::Refused { code, message, may_retry }) => {
            ended.was_heard = false;
            let code = Code::of_number(code).unwrap_or(Code::DepotRefused);
            Some(if may_retry { Told::Away(code, message) } else { Told::Refused(code, message) })
        }
        Err(error) => {
            // What can't be read here won't be on another lane: others must not wait for this depot.
            ended.was_heard &= !matches!(error, LaneOver::Unreadable(_));
            Some(Told::Away(Code::DepotUnreachable, chain_of(&error)))
        }
    };
    ended
}

impl Ended {
    async fn pass_on(&mut self, news: Vec<News>, depot: DepotId, tell: &mpsc::Sender<(DepotId, Told)>) {
        self.was_heard = true;
        for news in news {
            if let News::Ready { has_base } = news {
                self.lacks_base = !has_base;
            }
            drop(tell.send((depot, Told::News(news))).await);
        }
    }
}

/// Whether a depot's refusal is for the policy's quota. The upload protocol identifies it by a fixed reason.
pub(super) fn is_quota_refusal(code: Code, reason: &str) -> bool {
    code == Code::NoSpace && reason == QUOTA_REACHED
}
