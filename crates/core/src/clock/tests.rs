//! Seeded simulations of machines and members whose clocks are wrong in every way that the design tolerates.

use blake3::OutputReader;

use super::*;
use crate::time::Interval;

const MICRO: i64 = 1_000;
const MILLI: i64 = 1_000 * MICRO;
const SECOND: i64 = 1_000 * MILLI;
const ROUND: i64 = 64 * SECOND;
/// Number of probes per member in one round.
const PROBES_PER_ROUND: usize = 4;

/// A seeded random generator.
struct SeededRng(OutputReader);

impl SeededRng {
    fn of(seed: u64) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof())
    }

    /// A random number from `lo` to `hi`, inclusive.
    fn roll(&mut self, lo: i64, hi: i64) -> i64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        lo + i64::try_from(u64::from_le_bytes(bytes) % u64::try_from(hi - lo + 1).unwrap()).unwrap()
    }

    fn one_in(&mut self, many: i64) -> bool {
        self.roll(1, many) == 1
    }

    /// A one-way network delay within one site: usually short, occasionally long.
    fn delay(&mut self) -> i64 {
        if self.one_in(20) { self.roll(MILLI, 80 * MILLI) } else { self.roll(40 * MICRO, 400 * MICRO) }
    }
}

/// The behaviour of a member's clock.
#[derive(Clone, Copy, Debug)]
enum ClockBehaviour {
    /// The clock is off by `off` nanoseconds, which is within the `error` that it reports.
    Correct { off: i64, error: Duration },
    /// The clock has a constant offset.
    Wrong { off: i64 },
    /// Each response has a random offset, small or large, and a random reported error.
    Erratic,
}

/// A machine, the members that it queries, and the true time. All times are in nanoseconds.
struct World {
    rng: SeededRng,
    now: i64,
    monotonic: i64,
    asleep: i64,
    wall: i64,
    /// The drift of the machine's clocks, in parts per billion.
    drift: i64,
    members: Vec<ClockBehaviour>,
}

impl World {
    /// Creates a simulation with `members` members, of which `liars` have faulty clocks.
    fn new(seed: u64, members: usize, liars: usize) -> Self {
        let mut rng = SeededRng::of(seed);
        let drift_max = i64::try_from(DRIFT_PPM).unwrap() * 1_000;
        let drift = rng.roll(-drift_max, drift_max);
        let truthful = (liars..members).map(|_| rng.roll(-5 * MILLI, 5 * MILLI)).collect::<Vec<_>>();
        let truthful = truthful.into_iter().map(|off| ClockBehaviour::Correct { off, error: MEMBER_ERROR });
        let mut members: Vec<ClockBehaviour> = truthful.collect();
        for _ in 0..liars {
            let behaviour = match rng.roll(0, 2) {
                0 => ClockBehaviour::Erratic,
                1 => ClockBehaviour::Wrong { off: rng.roll(-40 * MILLI, 40 * MILLI) },
                _ => ClockBehaviour::Wrong { off: rng.roll(-SECOND << 20, SECOND << 20) },
            };
            members.push(behaviour);
        }
        let now = 1_790_000_000 * SECOND;
        Self { wall: now + rng.roll(-SECOND, SECOND), rng, now, monotonic: 5 * SECOND, asleep: 0, drift, members }
    }

    fn pass(&mut self, length: i64) {
        let counted = length + i64::try_from(i128::from(length) * i128::from(self.drift) / 1_000_000_000).unwrap();
        self.now += length;
        self.monotonic += counted;
        self.wall += counted;
    }

    /// Suspends the simulated machine. Its clocks misjudge the length of the suspend by up to a second, because a less
    /// accurate clock measures it.
    fn suspend(&mut self, length: i64) {
        let counted = length + self.rng.roll(-SECOND, SECOND);
        self.now += length;
        self.monotonic += counted;
        self.asleep += counted;
        self.wall += counted;
    }

    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::from_nanos(self.monotonic.unsigned_abs())
    }

    fn reading(&self) -> Reading {
        Reading {
            monotonic: self.monotonic(),
            asleep: Duration::from_nanos(self.asleep.unsigned_abs()),
            wall: WallTime(self.wall / MICRO),
        }
    }

    /// The time and the maximum error that a member reports.
    fn reported_time(&mut self, member: usize) -> (WallTime, Duration) {
        let (off, error) = match self.members[member] {
            ClockBehaviour::Correct { off, error } => (off, error),
            ClockBehaviour::Wrong { off } => (off, MEMBER_ERROR),
            ClockBehaviour::Erratic => {
                let reach = [MILLI, 50 * MILLI, SECOND << 20][usize::try_from(self.rng.roll(0, 2)).unwrap()];
                let error = Duration::from_nanos(self.rng.roll(0, reach).unsigned_abs());
                (self.rng.roll(-reach, reach), error)
            }
        };
        (WallTime((self.now + off) / MICRO), error)
    }

    /// Probes every member several times. Some responses are lost.
    fn round(&mut self) -> Vec<(usize, Probe)> {
        let mut answers = Vec::new();
        for member in 0..self.members.len() {
            for _ in 0..PROBES_PER_ROUND {
                let asked = self.monotonic();
                let (way, work, back) = (self.rng.delay(), self.rng.roll(0, 50 * MICRO), self.rng.delay());
                self.pass(way);
                let (received, error) = self.reported_time(member);
                self.pass(work);
                let replied = WallTime(received.0 + work / MICRO);
                self.pass(back);
                if !self.rng.one_in(10) {
                    answers.push((member, Probe { asked, received, replied, heard: self.monotonic(), error }));
                }
            }
        }
        answers
    }

    fn true_time_is_in(&self, interval: Interval) -> bool {
        (interval.lo.0 * MICRO..=(interval.hi.0 + 1) * MICRO).contains(&self.now)
    }
}

/// Runs several rounds of time probes and returns the estimates at many instants. Asserts that every interval contains
/// the true time.
fn simulate(seed: u64, world: &mut World, breaks: bool) -> Vec<Result<Interval, Unknown>> {
    let mut keeper = Timekeeper::new(world.members.len(), world.reading());
    let mut claims = Vec::new();
    for _ in 0..12 {
        let answers = world.round();
        keeper.look(world.reading());
        keeper.hear(&answers);
        let estimate = keeper.estimate();
        for _ in 0..8 {
            if breaks && world.rng.one_in(20) {
                let length = world.rng.roll(SECOND, 3_600 * SECOND);
                world.suspend(length);
            }
            if breaks && world.rng.one_in(20) {
                world.wall += world.rng.roll(-SECOND << 20, SECOND << 20);
            }
            world.pass(ROUND / 8);
            let claim = estimate.at(&world.reading());
            if let Ok(interval) = claim {
                assert!(world.true_time_is_in(interval), "seed {seed}: {interval:?} at {} ns", world.now);
            }
            claims.push(claim);
        }
    }
    claims
}

/// The 99th percentile of the time estimates' widths, and the percentage of instants at which an estimate was
/// available.
fn summarise(claims: &[Result<Interval, Unknown>]) -> (Duration, usize) {
    let mut widths: Vec<Duration> = claims.iter().flatten().map(|interval| interval.width()).collect();
    widths.sort_unstable();
    (widths[widths.len() * 99 / 100], widths.len() * 100 / claims.len())
}

#[test]
fn the_interval_contains_the_true_time_despite_a_faulty_minority_and_clock_jumps() {
    let mut claims = Vec::new();
    for seed in 0..3_000 {
        let members: usize = [1, 2, 3, 5, 7][usize::try_from(seed % 5).unwrap()];
        let liars = usize::try_from(seed / 5).unwrap() % members.div_ceil(2);
        claims.extend(simulate(seed, &mut World::new(seed, members, liars), true));
    }
    let (_, known) = summarise(&claims);
    assert!(known >= 60, "an estimate existed only {known} % of the time");
}

#[test]
fn on_one_site_the_interval_is_narrow() {
    let mut claims = Vec::new();
    for seed in 0..1_000 {
        claims.extend(simulate(seed, &mut World::new(seed, 3, 0), false));
    }
    let (width, known) = summarise(&claims);
    assert!(width <= Duration::from_millis(20) && known >= 99, "{width:?} at {known} % of all moments");
}

#[test]
fn a_faulty_majority_is_trusted() {
    let mut world = World::new(7, 3, 0);
    world.members[..2].fill(ClockBehaviour::Wrong { off: 3_600 * SECOND });
    let (mut keeper, answers) = (Timekeeper::new(3, world.reading()), world.round());
    keeper.look(world.reading());
    assert_eq!(keeper.hear(&answers), None);
    let claim = keeper.estimate().at(&world.reading()).unwrap();
    assert!(claim.lo.0 * MICRO > world.now + 3_599 * SECOND, "{claim:?}");
}

#[test]
fn there_is_no_estimate_without_an_agreeing_majority() {
    let mut world = World::new(8, 3, 0);
    world.members = vec![
        ClockBehaviour::Correct { off: 0, error: MEMBER_ERROR },
        ClockBehaviour::Wrong { off: SECOND },
        ClockBehaviour::Wrong { off: -SECOND },
    ];
    let (mut keeper, answers) = (Timekeeper::new(3, world.reading()), world.round());
    let unanswered = keeper.estimate().at(&world.reading());
    assert_eq!(unanswered, Err(Unknown::TooFew { answered: 0, asked: 3 }));
    let of_one: Vec<_> = answers.iter().copied().filter(|(member, _)| *member == 0).collect();
    keeper.look(world.reading());
    keeper.hear(&of_one);
    assert_eq!(keeper.estimate().at(&world.reading()), Err(Unknown::TooFew { answered: 1, asked: 3 }));
    keeper.hear(&answers);
    assert_eq!(keeper.estimate().at(&world.reading()), Err(Unknown::NoMajority { asked: 3 }));
}

#[test]
fn a_suspend_or_clock_jump_invalidates_the_estimate_until_the_next_round() {
    let mut world = World::new(9, 3, 0);
    let mut keeper = Timekeeper::new(3, world.reading());
    let mut ask = |world: &mut World| {
        let answers = world.round();
        keeper.look(world.reading());
        keeper.hear(&answers);
        keeper.estimate()
    };
    let estimate = ask(&mut world);
    assert!(estimate.at(&world.reading()).is_ok());
    world.suspend(60 * SECOND);
    assert!(matches!(estimate.at(&world.reading()), Err(Unknown::Broken(ClockDiscontinuity::Slept(_)))));
    let estimate = ask(&mut world);
    assert!(world.true_time_is_in(estimate.at(&world.reading()).unwrap()));
    world.wall -= SECOND;
    assert!(matches!(estimate.at(&world.reading()), Err(Unknown::Broken(ClockDiscontinuity::Leapt { .. }))));
    let estimate = ask(&mut world);
    assert!(world.true_time_is_in(estimate.at(&world.reading()).unwrap()));
}

#[test]
fn an_undetected_pause_is_corrected_after_one_round() {
    let mut world = World::new(10, 3, 0);
    let mut keeper = Timekeeper::new(3, world.reading());
    keeper.hear(&world.round());
    world.now += 10 * SECOND;
    let answers = world.round();
    assert_eq!(keeper.look(world.reading()), None, "both clocks stood still together");
    assert_eq!(keeper.hear(&answers), Some(ClockDiscontinuity::Contradicted));
    assert!(world.true_time_is_in(keeper.estimate().at(&world.reading()).unwrap()));
}

#[test]
fn inconsistent_timestamps_give_no_bound() {
    let at = MonotonicTime::from_nanos;
    let good = Probe {
        asked: at(1_000_000),
        received: WallTime(50),
        replied: WallTime(60),
        heard: at(2_000_000),
        error: Duration::ZERO,
    };
    assert!(good.bound().is_some());
    let senseless = [
        Probe { heard: at(0), ..good },
        Probe { replied: WallTime(49), ..good },
        Probe { replied: WallTime(2_000), ..good },
        Probe { received: WallTime(i64::MIN), replied: WallTime(i64::MAX), ..good },
    ];
    assert!(senseless.iter().all(|probe| probe.bound().is_none()));
}
