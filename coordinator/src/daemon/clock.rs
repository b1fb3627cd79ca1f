//! The time of day that a member goes by: its machine's, unless most members say that this is wrong.
//!
//! Certificates end by the wall clock, which may be wrong by years or leap under a process that runs. A member that went
//! by it would shut out all others, and close what is open. So each reading passes here:
//!
//! ```text
//!                    leaps by more than a minute            a majority says otherwise
//!   ┌─► Machine ──────────────────────────────► Leapt ───────────────────────────────► Others ─┐
//!   │                                             │      (also from Machine, when asked)       │
//!   └──────── a majority agrees, or nobody decided within ten seconds ◄────────────────────────┘ agrees
//! ```
//!
//! Owns the choice, and no connection ([`watch`]). While the clock's leap is not decided upon, and while others say that it
//! is wrong, time goes on by the monotonic clock from where it was. A leap is measured from what was decided last, so that
//! many small steps are one. Nothing is kept across a start. No promise of the group's rests on any of this: what counts for
//! the state is accrued time.
//!
//! **Nobody is believed who names a time before this member's own certificate began.** Whoever answers may show a
//! certificate that is over, and so may somebody who has the key of an issuer that ended long ago; he gains no more than
//! the life of one certificate by it.

mod vote;
pub mod watch;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::tls::HotIdentity;
use tokio::sync::watch as channel;

use vote::{Reading, Verdict, Word, apart, judge};

/// Two clocks that are closer than this agree. A clock that is set by less is followed at once.
const NEAR: Duration = Duration::from_mins(1);
/// How long a leap may wait for others to decide upon it. What ended meanwhile is taken for good for so much longer.
const UNDECIDED_MAX: Duration = Duration::from_secs(10);

/// The clocks of a member's machine, with the time of day put right where most members say that it is wrong.
pub struct MemberClock {
    machine: Arc<dyn Clock>,
    own: Arc<HotIdentity>,
    state: Mutex<State>,
    was_asked: channel::Sender<bool>,
}

struct State {
    /// What was last given out.
    last: Reading,
    /// What was decided last, by the others or for want of them.
    decided: Reading,
    course: Course,
    /// Whether the log says that others name an impossible time.
    is_told: bool,
}

/// By what a member goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// By its machine's clock.
    Machine,
    /// That clock has leapt, and nobody has said yet whether it is right now.
    Leapt { since: MonotonicTime },
    /// Most members say that it is wrong.
    Others,
}

impl State {
    const fn decided(now: Reading, course: Course) -> Self {
        Self { last: now, decided: now, course, is_told: false }
    }
}

impl MemberClock {
    /// Over the clocks of a machine, which are believed at first, for a member that shows itself so.
    pub fn new(machine: Arc<dyn Clock>, own: Arc<HotIdentity>) -> Self {
        let now = Reading { at: machine.monotonic(), wall: machine.wall() };
        let (was_asked, _) = channel::channel(false);
        Self { machine, own, state: Mutex::new(State::decided(now, Course::Machine)), was_asked }
    }

    /// The machine's clocks, right or wrong.
    pub const fn machine(&self) -> &Arc<dyn Clock> {
        &self.machine
    }

    /// By how much the machine's clock is wrong, as far as is known.
    pub(super) fn error(&self) -> Duration {
        apart(self.wall(), self.machine.wall())
    }

    /// Waits until the others were asked once, or could not be reached for a while.
    pub(super) async fn has_asked(&self) {
        let mut was_asked = self.was_asked.subscribe();
        let asked = was_asked.wait_for(|was_asked| *was_asked);
        drop(tokio::time::timeout(UNDECIDED_MAX, asked).await);
    }

    fn course(&self) -> Course {
        // A leap is found by whoever looks first.
        self.wall();
        self.state().course
    }

    /// Takes what other voters say, of so many as there are with this member if it is one. Where the clocks of their
    /// machines have no majority, what most of the others go by counts: they knew the time before their clocks went wrong.
    fn weigh(&self, voters: usize, is_voter: bool, words: &[Word]) -> Verdict {
        self.wall();
        let (at, wall) = (self.machine.monotonic(), self.machine.wall());
        let born = self.own.current().certificate().validity.not_before();
        let is_possible = |time: &WallTime| *time >= born;
        let say =
            |of: fn(&Word) -> Reading| words.iter().map(|word| of(word).on(at)).filter(is_possible).collect::<Vec<_>>();
        let (own, machines) = (is_voter.then_some(wall).filter(is_possible), say(|word| word.machine));
        let verdict = match judge(voters, own, &machines, wall, NEAR) {
            Verdict::None => judge(voters, None, &say(|word| word.member), wall, NEAR),
            decided => decided,
        };
        let mut state = self.state();
        match verdict {
            Verdict::Right => {
                if state.course == Course::Others {
                    tracing::info!("this machine's clock is right again");
                }
                *state = State::decided(Reading { at, wall }, Course::Machine);
            }
            Verdict::Wrong(time) => {
                if state.course != Course::Others {
                    let off_by_s = apart(wall, time).as_secs();
                    let (machine, members) = (wall.to_rfc3339(), time.to_rfc3339());
                    tracing::error!(
                        off_by_s,
                        machine,
                        members,
                        finding = "clock_wrong",
                        "this machine's clock is wrong: this member uses the time of the other members"
                    );
                }
                *state = State::decided(Reading { at, wall: time }, Course::Others);
            }
            Verdict::None => {
                let is_impossible = machines.len() < words.len();
                if is_impossible && !state.is_told {
                    let certificate = born.to_rfc3339();
                    tracing::warn!(
                        certificate,
                        "other members report a time before this member's certificate became valid"
                    );
                }
                state.is_told = is_impossible;
            }
        }
        drop(state);
        if verdict != Verdict::None {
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
        let is_near = apart(machine, state.decided.on(at)) < NEAR;
        state.course = match state.course {
            Course::Others => Course::Others,
            _ if is_near => Course::Machine,
            Course::Machine => Course::Leapt { since: at },
            Course::Leapt { since } if at.since(since) >= UNDECIDED_MAX => {
                state.decided = Reading { at, wall: machine };
                Course::Machine
            }
            leapt @ Course::Leapt { .. } => leapt,
        };
        let wall = if state.course == Course::Machine { machine } else { state.last.on(at) };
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

    /// The clocks of a member that has had its certificate for long.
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

    /// What a member says whose machine has one time, and which goes by another.
    fn word(clock: &MemberClock, machine: WallTime, member: WallTime) -> Word {
        let reading = |wall| Reading { at: clock.monotonic(), wall };
        Word { machine: reading(machine), member: reading(member) }
    }

    fn reading(clock: &MemberClock, wall: WallTime) -> Word {
        word(clock, wall, wall)
    }

    #[test]
    fn a_clock_that_is_put_right_by_a_little_is_followed_at_once() {
        let (machine, clock) = clocks();
        machine.set_wall(after(NOON, 59));
        assert_eq!(clock.wall(), after(NOON, 59));
        machine.set_wall(after(NOON, 1));
        assert_eq!((clock.wall(), clock.course()), (after(NOON, 1), Course::Machine));
    }

    #[test]
    fn many_small_steps_are_a_leap() {
        let (machine, clock) = clocks();
        for minute in 1..100 {
            machine.set_wall(after(NOON, minute * 50));
            assert!(apart(clock.wall(), NOON) < NEAR, "{:?}", clock.wall());
        }
        assert!(matches!(clock.course(), Course::Leapt { .. }));
        // What the others say is what the next steps are measured from.
        let now = after(NOON, 99 * 50);
        assert_eq!(clock.weigh(3, true, &[reading(&clock, now)]), Verdict::Right);
        machine.set_wall(after(now, 50));
        assert_eq!((clock.wall(), clock.course()), (after(now, 50), Course::Machine));
    }

    #[test]
    fn nobody_is_believed_who_names_a_time_before_this_members_certificate_began() {
        let (machine, clock) = clocks_of(after(NOON, -60));
        let months_ago = after(NOON, -120 * 24 * 60 * 60);
        let both = [reading(&clock, months_ago), reading(&clock, months_ago)];
        assert_eq!(clock.weigh(3, true, &both), Verdict::None);
        assert_eq!((clock.wall(), clock.course()), (NOON, Course::Machine));
        machine.set_wall(months_ago);
        assert_eq!(clock.weigh(3, true, &both), Verdict::None, "nor if the machine says so, too");
        assert_eq!(clock.wall(), NOON);
        // What the others go by still counts, while their machines' leap is not decided upon.
        let leapt = word(&clock, months_ago, NOON);
        assert_eq!(clock.weigh(3, true, &[leapt, leapt]), Verdict::Wrong(NOON));
        // Certificates begin five minutes before they are made.
        let before = [reading(&clock, after(NOON, -200)), reading(&clock, after(NOON, -200))];
        assert_eq!(clock.weigh(3, true, &before), Verdict::Wrong(after(NOON, -200)));
    }

    #[test]
    fn a_leap_waits_for_the_others_and_not_for_long() {
        for years in [YEARS, -YEARS] {
            let (machine, clock) = clocks();
            machine.set_wall(WallTime(NOON.0 + years));
            assert_eq!(clock.wall(), NOON);
            machine.advance(Duration::from_secs(9));
            assert_eq!(clock.wall(), after(NOON, 9), "time goes on");
            machine.advance(Duration::from_secs(1));
            assert_eq!(clock.wall(), WallTime(NOON.0 + years + 10_000_000), "nobody objected");
        }
    }

    #[test]
    fn most_members_are_believed_against_the_machine_until_they_agree_with_it() {
        let (machine, clock) = clocks();
        machine.set_wall(WallTime(NOON.0 + YEARS));
        let others = [reading(&clock, NOON), reading(&clock, after(NOON, 2))];
        assert!(matches!(clock.weigh(3, true, &others), Verdict::Wrong(_)));
        machine.advance(Duration::from_hours(5));
        let now = after(NOON, 5 * 60 * 60);
        assert!(apart(clock.wall(), now) <= Duration::from_secs(2), "{:?}", clock.wall());
        assert!(clock.error() > Duration::from_hours(24));
        machine.set_wall(now);
        let others = [reading(&clock, now)];
        assert_eq!(clock.weigh(3, true, &others), Verdict::Right);
        assert_eq!((clock.wall(), clock.course()), (now, Course::Machine));
    }

    #[test]
    fn where_all_clocks_are_wrong_what_the_others_went_by_goes_on() {
        let (machine, clock) = clocks();
        machine.set_wall(WallTime(NOON.0 + YEARS));
        let others = [word(&clock, WallTime(0), NOON), word(&clock, WallTime(NOON.0 + 2 * YEARS), after(NOON, 3))];
        assert_eq!(clock.weigh(3, true, &others[..1]), Verdict::None, "one of three is no majority");
        assert!(matches!(clock.weigh(3, true, &others), Verdict::Wrong(_)));
        assert!(apart(clock.wall(), NOON) < NEAR);
    }

    #[test]
    fn a_machine_that_was_frozen_and_then_put_right_is_right() {
        // Its monotonic clock stood still for two days, and those of the others did not.
        let (machine, clock) = clocks();
        let now = after(NOON, 2 * 24 * 60 * 60);
        machine.set_wall(now);
        assert_eq!(clock.wall(), NOON);
        let others = [reading(&clock, now)];
        assert_eq!(clock.weigh(3, true, &others), Verdict::Right);
        assert_eq!(clock.wall(), now);
    }

    #[test]
    fn a_machine_that_started_with_a_wrong_clock_is_put_right_by_the_others_alone() {
        let (machine, clock) = clocks();
        machine.advance(Duration::from_secs(1));
        let right = WallTime(NOON.0 - YEARS);
        let one = [reading(&clock, right)];
        assert_eq!(clock.weigh(3, true, &one), Verdict::None, "one word stands against another");
        assert_eq!(clock.wall(), after(NOON, 1));
        let both = [reading(&clock, right), reading(&clock, right)];
        assert_eq!(clock.weigh(3, true, &both), Verdict::Wrong(right));
        assert_eq!(clock.wall(), right);
    }
}
