//! What time it truly is, as far as members of the coordinator say.
//!
//! ```text
//!   each second   the machine's clocks ──► Timekeeper ──► Estimate ──► whoever watches
//!   each minute   members, four times each ───┘
//! ```
//!
//! Owns who is asked and when; the rules are [`strongroom_core::clock`]'s. A round opens a connection to each member and
//! closes it again: a member has places for ten thousand hosts, and not for all of them at once at every member. This end
//! may not know whether a certificate is over, so these connections carry this question and nothing else.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_core::clock::{Break, Estimate, MEMBER_ERROR, Probe, Skew, Timekeeper, Unknown};
use strongroom_core::time::{Interval, WallTime};
use strongroom_platform::clock::{Clock, Reading, pause};
use strongroom_proto::clocks::v1::clocks_client::ClocksClient;
use strongroom_proto::clocks::v1::{ReadTimeReply, ReadTimeRequest};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::dial::dial;
use crate::{HostError, Transport};

/// How often the machine's clocks are looked at.
const LOOK: Duration = Duration::from_secs(1);
/// How often members are asked. Meanwhile the interval grows by six thousandths of a second at most.
const ROUND: Duration = Duration::from_mins(1);
/// How soon they are asked again at first while the time is not known; each time twice as late.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How often each member is asked in a round: the quickest answer counts.
const QUESTIONS: usize = 4;
/// Members that are asked at most.
const MEMBERS_MAX: usize = 9;
/// How long a member may take, its connection included.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Corrected time on this host, for whoever needs it. Clones show the same.
#[derive(Clone)]
pub struct CorrectedClock {
    machine: Arc<dyn Clock>,
    estimate: watch::Receiver<Estimate>,
}

impl CorrectedClock {
    /// Corrects the clocks of a machine by estimates that were made on it.
    pub const fn new(machine: Arc<dyn Clock>, estimate: watch::Receiver<Estimate>) -> Self {
        Self { machine, estimate }
    }

    /// What the machine's clocks say now, and between which true times that moment lies.
    pub fn now(&self) -> (Reading, Result<Interval, Unknown>) {
        let now = self.machine.reading();
        (now, self.estimate.borrow().at(&now))
    }

    /// By how many microseconds the machine's wall clock is ahead of the true time, and by how many that may be wrong.
    pub fn ahead(&self) -> Option<(i64, u64)> {
        let (now, interval) = self.now();
        interval.ok().map(|interval| interval.ahead(now.wall))
    }

    /// The newest estimate. It changes each second.
    pub const fn estimate(&self) -> &watch::Receiver<Estimate> {
        &self.estimate
    }
}

/// Asks members for the time, for as long as a daemon runs.
pub struct ClockProbe {
    machine: Arc<dyn Clock>,
    tls: Arc<ClientConfig>,
    members: Vec<String>,
    keeper: Timekeeper,
    estimate: watch::Sender<Estimate>,
    /// What the log said last of the machine's clock.
    told: Skew,
}

impl ClockProbe {
    /// Asks the members at these addresses. Until it runs, nothing is known.
    pub fn new(transport: &Transport, members: &[String]) -> Result<Self, HostError> {
        let machine = Arc::clone(&transport.clock);
        let mut members = members.to_vec();
        members.sort_unstable();
        members.dedup();
        members.truncate(MEMBERS_MAX);
        let keeper = Timekeeper::new(members.len(), machine.reading());
        let (estimate, tls) = (watch::Sender::new(keeper.estimate()), transport.to_clocks()?);
        Ok(Self { machine, tls, members, keeper, estimate, told: Skew::Near })
    }

    /// What is found out.
    pub fn corrected(&self) -> CorrectedClock {
        CorrectedClock::new(Arc::clone(&self.machine), self.estimate.subscribe())
    }

    /// Keeps the estimate, for good.
    pub async fn keep(mut self) {
        let (mut next, mut again_after) = (self.machine.monotonic(), AGAIN_AFTER);
        loop {
            let is_broken = self.look().is_some();
            if is_broken || self.machine.monotonic() >= next {
                self.round().await;
                let is_known = self.publish();
                again_after = if is_known { AGAIN_AFTER } else { (again_after * 2).min(ROUND) };
                next = self.machine.monotonic().plus(if is_known { ROUND } else { again_after });
            } else {
                self.publish();
            }
            pause(LOOK).await;
        }
    }

    fn look(&mut self) -> Option<Break> {
        let broken = self.keeper.look(self.machine.reading());
        if let Some(broken) = broken {
            tracing::info!(%broken, "measuring the clock offset again");
        }
        broken
    }

    /// Asks every member. Answers of a round in which the machine's clocks broke are worth nothing.
    async fn round(&mut self) {
        let mut asked = JoinSet::new();
        for (place, address) in self.members.iter().enumerate() {
            let (address, tls, machine) = (address.clone(), Arc::clone(&self.tls), Arc::clone(&self.machine));
            asked.spawn(async move {
                let answers = async { Some(questions(dial(&address, tls).await.ok()?, machine.as_ref()).await) };
                let answers = tokio::time::timeout(ANSWER_TIME_MAX, answers).await.ok().flatten().unwrap_or_default();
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

    /// Gives out what is known, and says whether anything is.
    fn publish(&mut self) -> bool {
        let estimate = self.keeper.estimate();
        self.estimate.send_replace(estimate);
        let now = *estimate.made();
        let Ok(interval) = estimate.at(&now) else { return false };
        self.tell(Skew::of(now.wall, interval));
        true
    }

    /// Tells the log when it gets better or worse.
    fn tell(&mut self, skew: Skew) {
        if discriminant(&skew) == discriminant(&self.told) {
            return;
        }
        self.told = skew;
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

/// Asks one member for the time, as often as it is asked in a round.
pub async fn questions(channel: Channel, machine: &dyn Clock) -> Vec<Probe> {
    let mut answers = Vec::new();
    let mut client = ClocksClient::new(channel);
    for _ in 0..QUESTIONS {
        match question(&mut client, machine).await {
            Some(probe) => answers.push(probe),
            None => break,
        }
    }
    answers
}

async fn question(client: &mut ClocksClient<Channel>, machine: &dyn Clock) -> Option<Probe> {
    let asked = machine.monotonic();
    let reply = client.read_time(ReadTimeRequest {}).await;
    let heard = machine.monotonic();
    let ReadTimeReply { received_us, replied_us, error_us } = reply.ok()?.into_inner();
    let error = error_us.map_or(MEMBER_ERROR, Duration::from_micros);
    Some(Probe { asked, received: WallTime(received_us), replied: WallTime(replied_us), heard, error })
}
