//! A member's wall clock: the machine's time, unless a majority of voters disagrees with it.
//!
//! Certificates expire by the wall clock, which may be wrong by years or jump while a process runs. A member that
//! trusted such a clock would reject all peers and close its open connections. [`watch`] therefore polls the other
//! voters for their times, and this module uses the answers to choose one of three states:
//!
//! | state | time that the member uses |
//! |---|---|
//! | `Machine` | the machine's wall clock |
//! | `Jumped` | the last reading before the machine's clock jumped, advanced by the monotonic clock |
//! | `Majority` | the time on which a majority of voters agreed, advanced by the monotonic clock |
//!
//! - `Machine` changes to `Jumped` when the machine's clock jumps by more than a minute.
//! - Any state changes to `Machine` when a majority agrees with the machine's clock, and to `Majority` when a majority
//!   disagrees.
//! - `Jumped` also returns to `Machine` if no majority decides within ten seconds.
//!
//! A jump is measured from the last reading that was accepted, either by a majority or through that timeout. Many small
//! steps therefore add up to one jump. Nothing persists across a restart. No guarantee of the cluster depends on this
//! clock, because the replicated state uses cluster time.
//!
//! **A peer's time is ignored if this member's own certificate was not yet valid at that time.** The poll accepts
//! expired peer certificates, so an attacker who has the key of a long-expired issuer can answer too. Ignoring such
//! early times stops the attacker from setting the clock back by more than the lifetime of one certificate.

mod vote;
pub mod watch;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::tls::HotIdentity;
use tokio::sync::watch as channel;

use vote::{PeerTime, Reading, VoteResult, check_clock, distance};

/// Two clocks agree if they differ by less than this. A smaller step of the machine's clock is accepted immediately,
/// without asking the other voters.
const TOLERANCE: Duration = Duration::from_mins(1);
/// The maximum time to wait for the voters to confirm or reject a jump of the machine's clock. The jump is ignored
/// meanwhile, so an expired certificate may be accepted for this much longer.
const UNDECIDED_MAX: Duration = Duration::from_secs(10);

/// The machine's clocks, with the wall time corrected when a majority of voters disagrees with it.
pub struct MemberClock {
    machine: Arc<dyn Clock>,
    own: Arc<HotIdentity>,
    state: Mutex<State>,
    was_asked: channel::Sender<bool>,
}

struct State {
    /// The wall time that `MemberClock` last returned to a caller.
    last: Reading,
    /// The last clock reading that was accepted, either by a vote among the members or because the vote timed out.
    /// Clock jumps are measured from this reading.
    decided: Reading,
    time_source: TimeSource,
    /// Whether a warning has been logged that peers report a time from before this member's certificate became valid.
    has_warned: bool,
}

/// Where a member's wall time comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeSource {
    /// The machine's clock.
    Machine,
    /// The machine's clock has jumped, and a majority of voters has not yet confirmed or rejected the new time.
    Jumped { since: MonotonicTime },
    /// The time on which a majority of voters agrees. It is used because the machine's clock is wrong.
    Majority,
}

impl State {
    const fn decided(now: Reading, time_source: TimeSource) -> Self {
        Self { last: now, decided: now, time_source, has_warned: false }
    }
}

impl MemberClock {
    /// Wraps the machine's clocks, which are trusted initially. `own` is the member's identity.
    pub fn new(machine: Arc<dyn Clock>, own: Arc<HotIdentity>) -> Self {
        let now = Reading { at: machine.monotonic(), wall: machine.wall() };
        let (was_asked, _) = channel::channel(false);
        Self { machine, own, state: Mutex::new(State::decided(now, TimeSource::Machine)), was_asked }
    }

    /// The machine's uncorrected clocks.
    pub const fn machine(&self) -> &Arc<dyn Clock> {
        &self.machine
    }

    /// The absolute difference between the corrected wall time and the machine's wall clock.
    pub(super) fn error(&self) -> Duration {
        distance(self.wall(), self.machine.wall())
    }

    /// Waits until a majority of voters has first confirmed or rejected this machine's time. Gives up after
    /// `UNDECIDED_MAX` if the peers are unreachable.
    pub(super) async fn wait_for_first_vote(&self) {
        let mut was_asked = self.was_asked.subscribe();
        let asked = was_asked.wait_for(|was_asked| *was_asked);
        drop(tokio::time::timeout(UNDECIDED_MAX, asked).await);
    }

    fn time_source(&self) -> TimeSource {
        // Call `wall` for its side effect: it detects a clock jump and updates `time_source`.
        self.wall();
        self.state().time_source
    }

    /// Confirms or corrects this member's clock from the times that the other voters report. The count `voters`
    /// includes this member if it is a voter.
    ///
    /// Each peer reports two times: its machine's clock, and the corrected time that it actually uses. The vote
    /// compares the machine clocks first. If no majority of them agrees, it compares the corrected times, which count
    /// forward from readings taken before the machine clocks went wrong.
    fn apply_vote(&self, voters: usize, is_voter: bool, peer_times: &[PeerTime]) -> VoteResult {
        self.wall();
        let (at, wall) = (self.machine.monotonic(), self.machine.wall());
        let not_valid_before = self.own.current().certificate().validity.not_before();
        let is_possible = |time: &WallTime| *time >= not_valid_before;
        let say = |of: fn(&PeerTime) -> Reading| {
            peer_times.iter().map(|peer_time| of(peer_time).on(at)).filter(is_possible).collect::<Vec<_>>()
        };
        let (own, machines) = (is_voter.then_some(wall).filter(is_possible), say(|peer_time| peer_time.machine));
        let verdict = match check_clock(voters, own, &machines, wall, TOLERANCE) {
            VoteResult::None => check_clock(voters, None, &say(|peer_time| peer_time.member), wall, TOLERANCE),
            decided => decided,
        };
        let mut state = self.state();
        match verdict {
            VoteResult::Right => {
                if state.time_source == TimeSource::Majority {
                    tracing::info!("this machine's clock is right again");
                }
                *state = State::decided(Reading { at, wall }, TimeSource::Machine);
            }
            VoteResult::Wrong(time) => {
                if state.time_source != TimeSource::Majority {
                    let off_by_s = distance(wall, time).as_secs();
                    let (machine, members) = (wall.to_rfc3339(), time.to_rfc3339());
                    tracing::error!(
                        off_by_s,
                        machine,
                        members,
                        finding = "clock_wrong",
                        "this machine's clock is wrong: this member uses the time of the other members"
                    );
                }
                *state = State::decided(Reading { at, wall: time }, TimeSource::Majority);
            }
            VoteResult::None => {
                let is_impossible = machines.len() < peer_times.len();
                if is_impossible && !state.has_warned {
                    let certificate = not_valid_before.to_rfc3339();
                    tracing::warn!(
                        certificate,
                        "other members report a time before this member's certificate became valid"
                    );
                }
                state.has_warned = is_impossible;
            }
        }
        drop(state);
        if verdict != VoteResult::None {
            self.was_asked.send_replace(true);
        }
        verdict
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clock for MemberClock {
    fn wall(&self) -> WallTime {
        let mut state = self.state();
        let (at, machine) = (self.machine.monotonic(), self.machine.wall());
        let is_near = distance(machine, state.decided.on(at)) < TOLERANCE;
        state.time_source = match state.time_source {
            TimeSource::Majority => TimeSource::Majority,
            _ if is_near => TimeSource::Machine,
            TimeSource::Machine => TimeSource::Jumped { since: at },
            TimeSource::Jumped { since } if at.since(since) >= UNDECIDED_MAX => {
                state.decided = Reading { at, wall: machine };
                TimeSource::Machine
            }
            jumped @ TimeSource::Jumped { .. } => jumped,
        };
        let wall = if state.time_source == TimeSource::Machine { machine } else { state.last.on(at) };
        state.last = Reading { at, wall };
        wall
    }

    fn monotonic(&self) -> MonotonicTime {
        self.machine.monotonic()
    }

    fn asleep(&self) -> Duration {
        self.machine.asleep()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SimClock;

    use super::*;
    use crate::daemon::renewal::tests::identity_of;

    const NOON: WallTime = WallTime(1_800_000_000_000_000);
    const YEARS: i64 = 10 * 365 * 24 * 60 * 60 * 1_000_000;

    /// The clocks of a member whose certificate was issued long ago.
    fn clocks() -> (SimClock, MemberClock) {
        clocks_of(WallTime(NOON.0 - 2 * YEARS))
    }

    fn clocks_of(certified: WallTime) -> (SimClock, MemberClock) {
        let machine = SimClock::starting_at(NOON);
        let own = Arc::new(HotIdentity::new(identity_of(certified)));
        (machine.clone(), MemberClock::new(Arc::new(machine), own))
    }

    fn after(time: WallTime, seconds: i64) -> WallTime {
        WallTime(time.0 + seconds * 1_000_000)
    }

    /// Builds a peer's answer to a clock poll, with uncorrected time `machine` and corrected time `member`.
    fn peer_time(clock: &MemberClock, machine: WallTime, member: WallTime) -> PeerTime {
        let reading = |wall| Reading { at: clock.monotonic(), wall };
        PeerTime { machine: reading(machine), member: reading(member) }
    }

    fn reading(clock: &MemberClock, wall: WallTime) -> PeerTime {
        peer_time(clock, wall, wall)
    }

    #[test]
    fn small_adjustment_is_followed_immediately() {
        let (machine, clock) = clocks();
        machine.set_wall(after(NOON, 59));
        assert_eq!(clock.wall(), after(NOON, 59));
        machine.set_wall(after(NOON, 1));
        assert_eq!((clock.wall(), clock.time_source()), (after(NOON, 1), TimeSource::Machine));
    }

    #[test]
    fn many_small_steps_count_as_a_jump() {
        let (machine, clock) = clocks();
        for minute in 1..100 {
            machine.set_wall(after(NOON, minute * 50));
            assert!(distance(clock.wall(), NOON) < TOLERANCE, "{:?}", clock.wall());
        }
        assert!(matches!(clock.time_source(), TimeSource::Jumped { .. }));
        // Once a vote has confirmed the time, later clock adjustments are measured from the confirmed time.
        let now = after(NOON, 99 * 50);
        assert_eq!(clock.apply_vote(3, true, &[reading(&clock, now)]), VoteResult::Right);
        machine.set_wall(after(now, 50));
        assert_eq!((clock.wall(), clock.time_source()), (after(now, 50), TimeSource::Machine));
    }

    #[test]
    fn times_before_own_certificate_start_are_ignored() {
        let (machine, clock) = clocks_of(after(NOON, -60));
        let months_ago = after(NOON, -120 * 24 * 60 * 60);
        let both = [reading(&clock, months_ago), reading(&clock, months_ago)];
        assert_eq!(clock.apply_vote(3, true, &both), VoteResult::None);
        assert_eq!((clock.wall(), clock.time_source()), (NOON, TimeSource::Machine));
        machine.set_wall(months_ago);
        assert_eq!(clock.apply_vote(3, true, &both), VoteResult::None, "even if the machine agrees");
        assert_eq!(clock.wall(), NOON);
        // The peers' machine clocks have jumped, but their corrected times have not followed yet. The corrected times
        // still count in the vote.
        let jumped = peer_time(&clock, months_ago, NOON);
        assert_eq!(clock.apply_vote(3, true, &[jumped, jumped]), VoteResult::Wrong(NOON));
        // Certificates are backdated by five minutes, so peers may report a time shortly before this member's
        // certificate was issued.
        let before = [reading(&clock, after(NOON, -200)), reading(&clock, after(NOON, -200))];
        assert_eq!(clock.apply_vote(3, true, &before), VoteResult::Wrong(after(NOON, -200)));
    }

    #[test]
    fn jump_is_accepted_when_the_vote_times_out() {
        for years in [YEARS, -YEARS] {
            let (machine, clock) = clocks();
            machine.set_wall(WallTime(NOON.0 + years));
            assert_eq!(clock.wall(), NOON);
            machine.advance(Duration::from_secs(9));
            assert_eq!(clock.wall(), after(NOON, 9), "time advances");
            machine.advance(Duration::from_secs(1));
            assert_eq!(clock.wall(), WallTime(NOON.0 + years + 10_000_000), "no vote rejected the jump");
        }
    }

    #[test]
    fn majority_overrides_machine_clock_until_they_agree() {
        let (machine, clock) = clocks();
        machine.set_wall(WallTime(NOON.0 + YEARS));
        let others = [reading(&clock, NOON), reading(&clock, after(NOON, 2))];
        assert!(matches!(clock.apply_vote(3, true, &others), VoteResult::Wrong(_)));
        machine.advance(Duration::from_hours(5));
        let now = after(NOON, 5 * 60 * 60);
        assert!(distance(clock.wall(), now) <= Duration::from_secs(2), "{:?}", clock.wall());
        assert!(clock.error() > Duration::from_hours(24));
        machine.set_wall(now);
        let others = [reading(&clock, now)];
        assert_eq!(clock.apply_vote(3, true, &others), VoteResult::Right);
        assert_eq!((clock.wall(), clock.time_source()), (now, TimeSource::Machine));
    }

    #[test]
    fn corrected_peer_times_are_used_when_all_machine_clocks_are_wrong() {
        let (machine, clock) = clocks();
        machine.set_wall(WallTime(NOON.0 + YEARS));
        let others =
            [peer_time(&clock, WallTime(0), NOON), peer_time(&clock, WallTime(NOON.0 + 2 * YEARS), after(NOON, 3))];
        assert_eq!(clock.apply_vote(3, true, &others[..1]), VoteResult::None, "one of three is no majority");
        assert!(matches!(clock.apply_vote(3, true, &others), VoteResult::Wrong(_)));
        assert!(distance(clock.wall(), NOON) < TOLERANCE);
    }

    #[test]
    fn clock_corrected_after_a_freeze_is_accepted() {
        // The machine's monotonic clock stopped for two days, while those of its peers kept running.
        let (machine, clock) = clocks();
        let now = after(NOON, 2 * 24 * 60 * 60);
        machine.set_wall(now);
        assert_eq!(clock.wall(), NOON);
        let others = [reading(&clock, now)];
        assert_eq!(clock.apply_vote(3, true, &others), VoteResult::Right);
        assert_eq!(clock.wall(), now);
    }

    #[test]
    fn wrong_clock_at_startup_is_corrected_only_by_a_majority() {
        let (machine, clock) = clocks();
        machine.advance(Duration::from_secs(1));
        let right = WallTime(NOON.0 - YEARS);
        let one = [reading(&clock, right)];
        assert_eq!(clock.apply_vote(3, true, &one), VoteResult::None, "the vote is tied");
        assert_eq!(clock.wall(), after(NOON, 1));
        let both = [reading(&clock, right), reading(&clock, right)];
        assert_eq!(clock.apply_vote(3, true, &both), VoteResult::Wrong(right));
        assert_eq!(clock.wall(), right);
    }
}
