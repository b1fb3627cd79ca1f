//! Tests of the state store with a corrupt file.

use strongroom_core::id::ClientSession;
use strongroom_platform::disk::{Disk, DurableFile, SimDisk, durable_write};
use strongroom_platform::rng::{SimEntropy, random_array};

use super::*;
use crate::id::{LogIndex, MemberId, Position, Term};
use crate::member::{Member, MemberConfig, MemberError, MemberOrigin, OpenError};
use crate::state::cluster::session::OpenSession;
use crate::state::{Actor, Configuration, Decision, Machine, Request, Sequence, Stamp, StateDigest};

const PATH: &str = "state/0000000000000001.redb";
const SECTOR_BYTES: usize = 512;

fn disk() -> Arc<dyn Disk> {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    disk.create_dir_all(DIR).unwrap();
    disk
}

/// Returns a disk whose state file has these bytes.
fn disk_with_file(bytes: &[u8]) -> SimDisk {
    let sim = SimDisk::from_seed(1);
    sim.create_dir_all(DIR).unwrap();
    durable_write(&(Arc::new(sim.clone()) as Arc<dyn Disk>), PATH, bytes).unwrap();
    sim
}

fn key(number: u64) -> Vec<u8> {
    [&[50], number.to_be_bytes().as_slice()].concat()
}

/// Returns `count` rows of one table.
fn rows(count: u64) -> Layer {
    let mut rows = Layer::default();
    for number in 0..count {
        rows.set(key(number), Some(vec![number.to_be_bytes()[7]; 60]));
    }
    rows
}

/// Runs a full integrity scan a few rows at a time, and calls `between` after each step.
fn counted(store: &Store, mut between: impl FnMut(u64)) -> Result<Counted, Unreadable> {
    for step in 0.. {
        if let Some(counted) = store.count_on(7)? {
            return Ok(counted);
        }
        between(step);
    }
    unreachable!("a state has an end")
}

#[test]
fn scan_stays_correct_while_rows_change() {
    let disk = disk();
    Store::create(&disk, PATH, &rows(100)).unwrap();
    let store = Store::open(disk.as_ref(), PATH).unwrap();
    let mut expected = StateDigest::default();
    let counted = counted(&store, |step| {
        // Change a scanned row and an unscanned one, insert a row before the cursor, and delete one.
        let mut layer = Layer::default();
        layer.set(key(step), Some(vec![1, 2, 3]));
        layer.set(key(99), Some(step.to_be_bytes().to_vec()));
        layer.set([key(0), step.to_be_bytes().to_vec()].concat(), Some(Vec::new()));
        layer.set(key(step + 1), None);
        store.flush(&layer).unwrap();
    });
    for (key, value) in store.scan(&[], &[], usize::MAX).unwrap() {
        expected.add(&key, &value);
    }
    assert_eq!(counted.unwrap().found, expected);
    // There is no metadata row, so the stored digest is the default.
    assert_eq!(store.count_on(1_000).unwrap().unwrap().kept, StateDigest::default());
}

#[test]
fn corrupt_row_is_never_returned() {
    let disk = disk();
    Store::create(&disk, PATH, &rows(1)).unwrap();
    let bytes = disk.read(PATH, u64::MAX).unwrap();
    let value = [0; 60];
    let place = bytes.windows(value.len() + 9).rposition(|it| it.ends_with(&value) && it.starts_with(&key(0))).unwrap();
    let sim = disk_with_file(&bytes);
    sim.flip_bit(PATH, (place as u64 + 20) * 8).unwrap();
    let store = Store::open(&sim, PATH).unwrap();
    assert!(store.get(&key(0)).is_err() && store.scan(&[], &[], 10).is_err() && store.count_on(10).is_err());
}

#[test]
fn corrupt_row_can_be_overwritten() {
    let sim = SimDisk::from_seed(1);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    disk.create_dir_all(DIR).unwrap();
    Store::create(&disk, PATH, &rows(100)).unwrap();
    let store = Store::open(disk.as_ref(), PATH).unwrap();
    assert_eq!(store.count_on(7).unwrap(), None);
    let bytes = disk.read(PATH, u64::MAX).unwrap();
    let written = checksummed(&key(3), &[3; 60]);
    for (place, _) in bytes.windows(written.len()).enumerate().filter(|(_, window)| *window == written) {
        sim.flip_bit(PATH, place as u64 * 8).unwrap();
    }
    // A flush on a full disk reopens the database, which clears its page cache.
    sim.set_capacity(disk.list(DIR).unwrap().iter().map(|entry| entry.len).sum());
    let mut large = Layer::default();
    large.set(key(1_000), Some(vec![7; 8 * 1024 * 1024]));
    assert!(matches!(store.flush(&large), Err(StoreError::NoSpace)));
    sim.set_capacity(u64::MAX);
    assert!(store.get(&key(3)).is_err());
    let mut layer = Layer::default();
    layer.set(key(3), Some(vec![4; 60]));
    store.flush(&layer).unwrap();
    let mut expected = StateDigest::default();
    for (key, value) in store.pages().flat_map(Result::unwrap) {
        expected.add(&key, &value);
    }
    assert_eq!(counted(&store, |_| {}).unwrap().found, expected);
}

#[test]
fn large_rows_are_read_a_few_at_a_time() {
    let disk = disk();
    let mut long = Layer::default();
    for number in 0..12 {
        long.set(key(number), Some(vec![7; 1024 * 1024]));
    }
    Store::create(&disk, PATH, &long).unwrap();
    let store = Store::open(disk.as_ref(), PATH).unwrap();
    let pages: Vec<usize> = store.pages().map(|page| page.unwrap().len()).collect();
    assert_eq!(pages, [4, 4, 4]);
    let steps = std::iter::from_fn(|| store.count_on(1_000).unwrap().is_none().then_some(())).count();
    assert_eq!(steps, 2);
}

#[test]
fn state_of_an_earlier_build_is_not_treated_as_corrupt() {
    let disk = disk();
    Member::create(&disk, MemberOrigin::Group, &MemberConfig::LAN, &SimEntropy::from_seed(1)).unwrap();
    disk.remove(PATH).unwrap();
    DurableFile::create(&disk, PATH).unwrap().commit().unwrap();
    let (backend, _) = DiskBackend::new(Arc::from(disk.open_update(PATH).unwrap()));
    let database = Builder::new().create_with_backend(backend).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(EARLIER_ROWS).unwrap().insert(&[1][..], &[2][..]).unwrap();
    transaction.commit().unwrap();
    drop(database);
    for _ in 0..2 {
        let refused = Member::open(&disk, MemberConfig::LAN, &SimEntropy::from_seed(2)).map(drop);
        let is_earlier = |error: &OpenError| {
            matches!(error, OpenError::Member(MemberError::Store(StoreError::OtherForm(EarlierBuild))))
        };
        assert!(refused.as_ref().is_err_and(is_earlier), "{refused:?}");
    }
}

/// Returns a disk with the state file `whole`, corrupted in a few random places.
fn corrupted(seed: u64, whole: &[u8]) -> SimDisk {
    let sim = disk_with_file(whole);
    let entropy = SimEntropy::from_seed(seed);
    let below = |bound: usize| usize::from_be_bytes(random_array(&entropy).unwrap()) % bound;
    let written: Vec<usize> = whole
        .chunks(SECTOR_BYTES)
        .enumerate()
        .filter(|(_, sector)| sector.iter().any(|byte| *byte != 0))
        .map(|(number, _)| number)
        .collect();
    for _ in 0..=below(4) {
        let sector = written[below(written.len())];
        match below(3) {
            0 => sim.lose_write(PATH, sector as u64).unwrap(),
            _ => sim.flip_bit(PATH, ((sector * SECTOR_BYTES) * 8 + below(SECTOR_BYTES * 8)) as u64).unwrap(),
        }
    }
    sim
}

/// Opens, scans, changes and closes a state file. Returns whether it was found intact.
fn is_sound(disk: &SimDisk, digest: StateDigest) -> bool {
    let Ok(store) = Store::open(disk, PATH) else { return false };
    let Ok(counted) = counted(&store, |_| {}) else { return false };
    if !counted.is_right() {
        return false;
    }
    assert_eq!(counted.found, digest, "a state that passes the scan is intact");
    let mut layer = rows(2_000);
    layer.set(key(7), None);
    store.flush(&layer).is_ok()
}

#[test]
fn slow_random_corruption_is_detected_or_harmless_and_never_aborts() {
    let disk = disk();
    let me = MemberId::from_number(1).unwrap();
    let mut founded = Layer::default();
    let position = Position { index: LogIndex(1), term: Term(1) };
    Machine::found(&mut founded, position, &Configuration::single(me)).unwrap();
    Store::create(&disk, PATH, &founded).unwrap();
    let store = Arc::new(Store::open(disk.as_ref(), PATH).unwrap());
    let mut machine = Machine::open(Arc::clone(&store) as Arc<dyn Base>).unwrap();
    for number in 2..400_u64 {
        let session = ClientSession([number.to_be_bytes(), number.to_be_bytes()].concat().try_into().unwrap());
        let command = OpenSession { session }.into();
        let (actor, decision, stamp) = (Actor::System, Decision::default(), Stamp::default());
        let request = Request { session: None, acknowledged_below: Sequence(0), actor, decision, stamp, command };
        machine.apply(Position { index: LogIndex(number), term: Term(1) }, &request.encode().unwrap()).unwrap();
    }
    store.flush(&machine.freeze().unwrap().layer).unwrap();
    let digest = machine.digest();
    assert_eq!(counted(&store, |_| {}).unwrap(), Counted { found: digest, kept: digest });
    drop((machine, store));
    let whole = disk.read(PATH, u64::MAX).unwrap();
    // Silence the caught panics, because printing them would dominate the run time. Panics of other tests are still
    // printed.
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if judge_panic() == Panic::Defect {
            before(panic);
        }
    }));
    let sound = (0..2_000).filter(|seed| is_sound(&corrupted(*seed, &whole), digest)).count();
    drop(std::panic::take_hook());
    println!("{sound} of 2000 files were corrupted only in unused space; the others were detected");
    assert!((1..1_900).contains(&sound), "{sound}");
}
