//! Machines and members whose clocks are wrong in every way that is allowed for, from one seed each.

use blake3::OutputReader;

use super::*;
use crate::time::Interval;

const MICRO: i64 = 1_000;
const MILLI: i64 = 1_000 * MICRO;
const SECOND: i64 = 1_000 * MILLI;
const ROUND: i64 = 64 * SECOND;
/// How often each member is asked in one round.
const QUESTIONS: usize = 4;

/// Chances that follow from a seed.
struct Dice(OutputReader);

impl Dice {
    fn of(seed: u64) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof())
    }

    /// From `lo` to `hi`, both included.
    fn roll(&mut self, lo: i64, hi: i64) -> i64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        lo + i64::try_from(u64::from_le_bytes(bytes) % u64::try_from(hi - lo + 1).unwrap()).unwrap()
    }

    fn one_in(&mut self, many: i64) -> bool {
        self.roll(1, many) == 1
    }

    /// One way through a network of one site: mostly quick, sometimes held up.
    fn delay(&mut self) -> i64 {
        if self.one_in(20) { self.roll(MILLI, 80 * MILLI) } else { self.roll(40 * MICRO, 400 * MICRO) }
    }
}

/// How a member tells the time.
#[derive(Clone, Copy, Debug)]
enum Manner {
    /// Its clock is wrong by this at most, in nanoseconds, and it knows so if it is more than usual.
    Truthful { off: i64, error: Duration },
    /// Always wrong by the same.
    Wrong { off: i64 },
    /// Wrong in another way each time, near the truth or far away, and sure of itself or not at all.
    Wild,
}

/// A machine, the members that it asks, and the true time, all in nanoseconds.
struct World {
    dice: Dice,
    now: i64,
    monotonic: i64,
    asleep: i64,
    wall: i64,
    /// Thousandths of a millionth by which the machine's clocks are too fast.
    drift: i64,
    members: Vec<Manner>,
}

impl World {
    /// With so many members, of whom some lie.
    fn new(seed: u64, members: usize, liars: usize) -> Self {
        let mut dice = Dice::of(seed);
        let drift_max = i64::try_from(DRIFT_PPM).unwrap() * 1_000;
        let drift = dice.roll(-drift_max, drift_max);
        let truthful = (liars..members).map(|_| dice.roll(-5 * MILLI, 5 * MILLI)).collect::<Vec<_>>();
        let truthful = truthful.into_iter().map(|off| Manner::Truthful { off, error: MEMBER_ERROR });
        let mut members: Vec<Manner> = truthful.collect();
        for _ in 0..liars {
            let manner = match dice.roll(0, 2) {
                0 => Manner::Wild,
                1 => Manner::Wrong { off: dice.roll(-40 * MILLI, 40 * MILLI) },
                _ => Manner::Wrong { off: dice.roll(-SECOND << 20, SECOND << 20) },
            };
            members.push(manner);
        }
        let now = 1_790_000_000 * SECOND;
        Self { wall: now + dice.roll(-SECOND, SECOND), dice, now, monotonic: 5 * SECOND, asleep: 0, drift, members }
    }

    fn pass(&mut self, length: i64) {
        let counted = length + i64::try_from(i128::from(length) * i128::from(self.drift) / 1_000_000_000).unwrap();
        self.now += length;
        self.monotonic += counted;
        self.wall += counted;
    }

    /// Sleeps, and is told by a worse clock how long it was.
    fn suspend(&mut self, length: i64) {
        let counted = length + self.dice.roll(-SECOND, SECOND);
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

    /// What a member takes for the time, and by how much it says that this may be wrong.
    fn told(&mut self, member: usize) -> (WallTime, Duration) {
        let (off, error) = match self.members[member] {
            Manner::Truthful { off, error } => (off, error),
            Manner::Wrong { off } => (off, MEMBER_ERROR),
            Manner::Wild => {
                let reach = [MILLI, 50 * MILLI, SECOND << 20][usize::try_from(self.dice.roll(0, 2)).unwrap()];
                let error = Duration::from_nanos(self.dice.roll(0, reach).unsigned_abs());
                (self.dice.roll(-reach, reach), error)
            }
        };
        (WallTime((self.now + off) / MICRO), error)
    }

    /// Asks every member some times; some answers are lost.
    fn round(&mut self) -> Vec<(usize, Probe)> {
        let mut answers = Vec::new();
        for member in 0..self.members.len() {
            for _ in 0..QUESTIONS {
                let asked = self.monotonic();
                let (way, work, back) = (self.dice.delay(), self.dice.roll(0, 50 * MICRO), self.dice.delay());
                self.pass(way);
                let (received, error) = self.told(member);
                self.pass(work);
                let replied = WallTime(received.0 + work / MICRO);
                self.pass(back);
                if !self.dice.one_in(10) {
                    answers.push((member, Probe { asked, received, replied, heard: self.monotonic(), error }));
                }
            }
        }
        answers
    }

    fn is_held_by(&self, interval: Interval) -> bool {
        (interval.lo.0 * MICRO..=(interval.hi.0 + 1) * MICRO).contains(&self.now)
    }
}

/// Runs a world for some rounds, and gives what was known at many moments. Whatever is claimed must hold the true time.
fn lives(seed: u64, world: &mut World, breaks: bool) -> Vec<Result<Interval, Unknown>> {
    let mut keeper = Timekeeper::new(world.members.len(), world.reading());
    let mut claims = Vec::new();
    for _ in 0..12 {
        let answers = world.round();
        keeper.look(world.reading());
        keeper.hear(&answers);
        let estimate = keeper.estimate();
        for _ in 0..8 {
            if breaks && world.dice.one_in(20) {
                let length = world.dice.roll(SECOND, 3_600 * SECOND);
                world.suspend(length);
            }
            if breaks && world.dice.one_in(20) {
                world.wall += world.dice.roll(-SECOND << 20, SECOND << 20);
            }
            world.pass(ROUND / 8);
            let claim = estimate.at(&world.reading());
            if let Ok(interval) = claim {
                assert!(world.is_held_by(interval), "seed {seed}: {interval:?} at {} ns", world.now);
            }
            claims.push(claim);
        }
    }
    claims
}

/// The width that 99 of 100 claims stay below, and the part of all moments, in percent, at which there was a claim.
fn judged(claims: &[Result<Interval, Unknown>]) -> (Duration, usize) {
    let mut widths: Vec<Duration> = claims.iter().flatten().map(|interval| interval.width()).collect();
    widths.sort_unstable();
    (widths[widths.len() * 99 / 100], widths.len() * 100 / claims.len())
}

#[test]
fn the_interval_holds_the_true_time_whatever_a_minority_says_and_the_machine_does() {
    let mut claims = Vec::new();
    for seed in 0..3_000 {
        let members: usize = [1, 2, 3, 5, 7][usize::try_from(seed % 5).unwrap()];
        let liars = usize::try_from(seed / 5).unwrap() % members.div_ceil(2);
        claims.extend(lives(seed, &mut World::new(seed, members, liars), true));
    }
    let (_, known) = judged(&claims);
    assert!(known >= 60, "there was a claim at {known} % of all moments only");
}

#[test]
fn on_one_site_the_interval_is_narrow() {
    let mut claims = Vec::new();
    for seed in 0..1_000 {
        claims.extend(lives(seed, &mut World::new(seed, 3, 0), false));
    }
    let (width, known) = judged(&claims);
    assert!(width <= Duration::from_millis(20) && known >= 99, "{width:?} at {known} % of all moments");
}

#[test]
fn a_majority_that_lies_is_believed() {
    let mut world = World::new(7, 3, 0);
    world.members[..2].fill(Manner::Wrong { off: 3_600 * SECOND });
    let (mut keeper, answers) = (Timekeeper::new(3, world.reading()), world.round());
    keeper.look(world.reading());
    assert_eq!(keeper.hear(&answers), None);
    let claim = keeper.estimate().at(&world.reading()).unwrap();
    assert!(claim.lo.0 * MICRO > world.now + 3_599 * SECOND, "{claim:?}");
}

#[test]
fn nothing_is_claimed_without_a_majority_that_agrees() {
    let mut world = World::new(8, 3, 0);
    world.members = vec![
        Manner::Truthful { off: 0, error: MEMBER_ERROR },
        Manner::Wrong { off: SECOND },
        Manner::Wrong { off: -SECOND },
    ];
    let (mut keeper, answers) = (Timekeeper::new(3, world.reading()), world.round());
    let nobody = keeper.estimate().at(&world.reading());
    assert_eq!(nobody, Err(Unknown::TooFew { answered: 0, asked: 3 }));
    let of_one: Vec<_> = answers.iter().copied().filter(|(member, _)| *member == 0).collect();
    keeper.look(world.reading());
    keeper.hear(&of_one);
    assert_eq!(keeper.estimate().at(&world.reading()), Err(Unknown::TooFew { answered: 1, asked: 3 }));
    keeper.hear(&answers);
    assert_eq!(keeper.estimate().at(&world.reading()), Err(Unknown::NoMajority { asked: 3 }));
}

#[test]
fn a_machine_that_slept_or_was_set_knows_nothing_until_it_has_asked_again() {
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
    assert!(matches!(estimate.at(&world.reading()), Err(Unknown::Broken(Break::Slept(_)))));
    let estimate = ask(&mut world);
    assert!(world.is_held_by(estimate.at(&world.reading()).unwrap()));
    world.wall -= SECOND;
    assert!(matches!(estimate.at(&world.reading()), Err(Unknown::Broken(Break::Leapt { .. }))));
    let estimate = ask(&mut world);
    assert!(world.is_held_by(estimate.at(&world.reading()).unwrap()));
}

#[test]
fn a_machine_that_stood_still_without_noticing_is_right_again_after_one_round() {
    let mut world = World::new(10, 3, 0);
    let mut keeper = Timekeeper::new(3, world.reading());
    keeper.hear(&world.round());
    world.now += 10 * SECOND;
    let answers = world.round();
    assert_eq!(keeper.look(world.reading()), None, "both clocks stood still together");
    assert_eq!(keeper.hear(&answers), Some(Break::Contradicted));
    assert!(world.is_held_by(keeper.estimate().at(&world.reading()).unwrap()));
}

#[test]
fn readings_that_are_not_of_one_question_say_nothing() {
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
