//! Estimates the true time by querying the coordinator's members, because this host's own clock may be wrong.
//!
//! This module decides which members are queried and when. The `Timekeeper` in [`strongroom_core::clock`] computes the
//! estimate from two inputs:
//!
//! - Once a minute, a *round* queries each member four times.
//! - Once a second, the machine's clocks are read. The updated `Estimate` is then published to subscribers.
//!
//! Each round opens a connection to every member and closes it again. A member accepts connections from ten thousand
//! hosts at a time, which is not enough for all hosts to stay connected to every member.
//!
//! These connections don't check whether a certificate has expired, because that check needs the true time. They
//! therefore carry only time queries.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_core::clock::{ClockDiscontinuity, Estimate, MEMBER_ERROR, Probe, Skew, Timekeeper, Unknown};
use strongroom_core::time::{Interval, WallTime};
use strongroom_platform::clock::{Clock, Reading, pause};
use strongroom_proto::clocks::v1::clocks_client::ClocksClient;
use strongroom_proto::clocks::v1::{ReadTimeReply, ReadTimeRequest};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::dial::dial;
use crate::{HostError, Transport};

/// Interval between readings of the machine's clocks.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between rounds of time queries to the members. Between two rounds, the uncertainty of the time estimate
/// grows by at most 6 ms.
const ROUND_INTERVAL: Duration = Duration::from_mins(1);
/// The initial delay before the members are queried again while the true time is unknown. The delay doubles with each
/// attempt.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
/// The number of time queries sent to each member in a round. The response with the shortest round trip is used.
const QUERIES_PER_ROUND: usize = 4;
/// The maximum number of members that are queried.
const MEMBERS_MAX: usize = 9;
/// The timeout for connecting to one member and querying its time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A clock that gives this host's corrected time. Clones share one estimate of the true time.
#[derive(Clone)]
pub struct CorrectedClock {
    machine: Arc<dyn Clock>,
    estimate: watch::Receiver<Estimate>,
}

impl CorrectedClock {
    /// Creates a clock that corrects the readings of `machine` with `estimate`. The estimates must have been made on
    /// the same machine.
    pub const fn new(machine: Arc<dyn Clock>, estimate: watch::Receiver<Estimate>) -> Self {
        Self { machine, estimate }
    }

    /// The machine's current clock reading, and the interval that contains the true time.
    pub fn now(&self) -> (Reading, Result<Interval, Unknown>) {
        let now = self.machine.reading();
        (now, self.estimate.borrow().at(&now))
    }

    /// How far the machine's wall clock is ahead of the true time, and the error bound of that offset, in microseconds.
    pub fn ahead(&self) -> Option<(i64, u64)> {
        let (now, interval) = self.now();
        interval.ok().map(|interval| interval.ahead(now.wall))
    }

    /// A channel with the newest estimate of the true time, which is updated each second.
    pub const fn estimate(&self) -> &watch::Receiver<Estimate> {
        &self.estimate
    }
}

/// Queries members for the time while a daemon runs.
pub struct ClockProbe {
    machine: Arc<dyn Clock>,
    tls: Arc<ClientConfig>,
    members: Vec<String>,
    keeper: Timekeeper,
    estimate: watch::Sender<Estimate>,
    /// The clock skew that was last logged.
    logged_skew: Skew,
}

impl ClockProbe {
    /// Creates a probe for the members at these addresses. The time is unknown until the probe runs.
    pub fn new(transport: &Transport, members: &[String]) -> Result<Self, HostError> {
        let machine = Arc::clone(&transport.clock);
        let mut members = members.to_vec();
        members.sort_unstable();
        members.dedup();
        members.truncate(MEMBERS_MAX);
        let keeper = Timekeeper::new(members.len(), machine.reading());
        let (estimate, tls) = (watch::Sender::new(keeper.estimate()), transport.to_clocks()?);
        Ok(Self { machine, tls, members, keeper, estimate, logged_skew: Skew::Near })
    }

    /// A clock that uses this probe's estimates.
    pub fn corrected(&self) -> CorrectedClock {
        CorrectedClock::new(Arc::clone(&self.machine), self.estimate.subscribe())
    }

    /// Keeps the estimate of the true time up to date. Never returns.
    pub async fn keep(mut self) {
        let (mut next, mut retry_delay) = (self.machine.monotonic(), RETRY_DELAY_MIN);
        loop {
            let is_broken = self.look().is_some();
            if is_broken || self.machine.monotonic() >= next {
                self.round().await;
                let is_known = self.publish();
                retry_delay = if is_known { RETRY_DELAY_MIN } else { (retry_delay * 2).min(ROUND_INTERVAL) };
                next = self.machine.monotonic().plus(if is_known { ROUND_INTERVAL } else { retry_delay });
            } else {
                self.publish();
            }
            pause(CLOCK_CHECK_INTERVAL).await;
        }
    }

    fn look(&mut self) -> Option<ClockDiscontinuity> {
        let broken = self.keeper.look(self.machine.reading());
        if let Some(broken) = broken {
            tracing::info!(%broken, "measuring the clock offset again");
        }
        broken
    }

    /// Queries every member. The responses are discarded if the machine's clocks jumped during the round.
    async fn round(&mut self) {
        let mut asked = JoinSet::new();
        for (place, address) in self.members.iter().enumerate() {
            let (address, tls, machine) = (address.clone(), Arc::clone(&self.tls), Arc::clone(&self.machine));
            asked.spawn(async move {
                let answers = async { Some(questions(dial(&address, tls).await.ok()?, machine.as_ref()).await) };
                let answers = tokio::time::timeout(RESPONSE_TIMEOUT, answers).await.ok().flatten().unwrap_or_default();
                answers.into_iter().map(|probe| (place, probe)).collect::<Vec<_>>()
            });
        }
        let mut answers: Vec<(usize, Probe)> = Vec::new();
        while let Some(answered) = asked.join_next().await {
            answers.extend(answered.into_iter().flatten());
        }
        if self.look().is_none()
            && let Some(broken) = self.keeper.hear(&answers)
        {
            tracing::info!(%broken, "discarded the previous time measurements");
        }
    }

    /// Sends the current time estimate to the subscribers, and returns whether the true time is known.
    fn publish(&mut self) -> bool {
        let estimate = self.keeper.estimate();
        self.estimate.send_replace(estimate);
        let now = *estimate.made();
        let Ok(interval) = estimate.at(&now) else { return false };
        self.log_skew(Skew::of(now.wall, interval));
        true
    }

    /// Logs the skew when its severity changes.
    fn log_skew(&mut self, skew: Skew) {
        if discriminant(&skew) == discriminant(&self.logged_skew) {
            return;
        }
        self.logged_skew = skew;
        match skew {
            Skew::Near => tracing::info!("this machine's clock agrees with the members' again"),
            Skew::Off(by) => tracing::warn!(off_by_ms = by.as_millis(), "this machine's clock is wrong"),
            Skew::FarOff(by) => {
                tracing::error!(
                    off_by_ms = by.as_millis(),
                    finding = "clock_wrong",
                    "this machine's clock is wrong: check its time synchronisation service"
                );
            }
        }
    }
}

/// Sends one round of time queries to one member.
pub async fn questions(channel: Channel, machine: &dyn Clock) -> Vec<Probe> {
    let mut answers = Vec::new();
    let mut client = ClocksClient::new(channel);
    for _ in 0..QUERIES_PER_ROUND {
        match query_time(&mut client, machine).await {
            Some(probe) => answers.push(probe),
            None => break,
        }
    }
    answers
}

async fn query_time(client: &mut ClocksClient<Channel>, machine: &dyn Clock) -> Option<Probe> {
    let asked = machine.monotonic();
    let reply = client.read_time(ReadTimeRequest {}).await;
    let heard = machine.monotonic();
    let ReadTimeReply { received_us, replied_us, error_us } = reply.ok()?.into_inner();
    let error = error_us.map_or(MEMBER_ERROR, Duration::from_micros);
    Some(Probe { asked, received: WallTime(received_us), replied: WallTime(replied_us), heard, error })
}
