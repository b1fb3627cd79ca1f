//! The journal counts as confirmed only as far as every depot has signed for it.

use strongroom_core::id::{DepotId, HeadHash};
use strongroom_host::segments::StoredSegment;
use strongroom_journal::segment::{SegmentHead, SegmentKeys};
use strongroom_platform::clock::MonotonicTime;

use super::*;

const A: DepotId = DepotId([1; 16]);
const B: DepotId = DepotId([2; 16]);

fn segment(base_sequence: u64, number: u64) -> Vec<u8> {
    let (profile, entropy) = (CipherSuite::Blake3, SimEntropy::from_seed(1));
    let key = EpochPrivateKey::generate(profile, EpochNumber(1), &entropy).unwrap();
    let signing_key = &SigningKey::from_seed(profile, &[7; 32]).unwrap();
    let scope = Scope::new(profile, DomainId([3; 16]), "production", "DE");
    let (base, previous) = (snapshot(base_sequence), (number > 1).then_some(HeadHash([9; 32])));
    let head = SegmentHead { source: SOURCE, base, base_sequence, number, previous, until: None };
    head.seal(
        b"part",
        &SegmentKeys { scope, recipient: Recipient::Epoch(key.public()), signing_key, entropy: &entropy },
    )
    .unwrap()
    .bytes
}

fn open_spool(disk: &SimDisk, bytes_max: u64) -> (SourceSpool, SegmentSpool) {
    let spool = Spool::open(Arc::new(disk.clone()), SpoolLimits { bytes_max, ..LIMITS }).unwrap().of(SOURCE).unwrap();
    let segments = SegmentSpool::open(&spool).unwrap();
    (spool, segments)
}

fn at(seconds: u64) -> MonotonicTime {
    MonotonicTime::ORIGIN.plus(Duration::from_secs(seconds))
}

fn sign(segments: &SegmentSpool, depot: DepotId, stored: &[StoredSegment]) {
    for segment in stored {
        segments.note_signed(depot, segment.name);
    }
}

#[test]
fn a_listing_confirms_only_segments_that_were_confirmed_before_a_restart() {
    let disk = SimDisk::from_seed(1);
    let (_, segments) = open_spool(&disk, LIMITS.bytes_max);
    (1..=2).for_each(|number| segments.put(&segment(1, number)).unwrap());
    segments.set_route([A], None);
    sign(&segments, A, &segments.unsigned(A)[..1]);
    segments.progress();

    let (_, segments) = open_spool(&disk, LIMITS.bytes_max);
    segments.put(&segment(1, 3)).unwrap();
    let all = segments.unsigned(A);
    segments.note_listed(A, &all);
    assert_eq!(segments.unsigned(A), all[1..]);
    sign(&segments, A, &all[1..]);
    segments.note_listed(A, &all);
    assert_eq!(segments.unsigned(A), []);
}

#[test]
fn progress_stops_before_the_first_segment_that_a_depot_lacks() {
    let (spool, segments) = open_spool(&SimDisk::from_seed(1), LIMITS.bytes_max);
    for number in 1..=3 {
        segments.put(&segment(1, number)).unwrap();
        segments.note_caught_up(at(number));
    }
    assert_eq!(segments.progress().confirmed_until(), None);
    segments.set_route([A, B], None);
    let all = segments.unsigned(A);
    sign(&segments, A, &all);
    sign(&segments, B, &[all[0], all[2]]);
    assert_eq!(segments.progress().depots, [(A, Some(at(3))), (B, Some(at(1)))]);
    segments.note_signed(B, all[1].name);
    segments.note_caught_up(at(9));
    assert_eq!(segments.progress().confirmed_until(), Some(at(9)));
    segments.note_listed(A, &[]);
    assert_eq!(segments.progress().confirmed_until(), None);
    spool.note_delivered(1).unwrap();
    assert_eq!(segments.unsigned(A), all);
    spool.note_delivered(2).unwrap();
    assert_eq!((segments.bounds(), spool.spool.bytes()), (None, 0));
}

#[test]
fn confirmed_segments_are_missing_again_for_a_new_depot_and_a_page_shows_a_loss() {
    let (_, segments) = open_spool(&SimDisk::from_seed(1), LIMITS.bytes_max);
    (1..=3).for_each(|number| segments.put(&segment(1, number)).unwrap());
    segments.set_route([A], None);
    let all = segments.unsigned(A);
    sign(&segments, A, &all);
    assert_eq!(segments.progress().waiting_bytes, 0);
    assert!(segments.matches_receipts(A, all[0].name, Some(all[1].name), &all[1..2]));
    assert!(!segments.matches_receipts(A, all[0].name, None, &all[1..2]));
    segments.set_route([A, B], None);
    assert_eq!(segments.progress().waiting_bytes, all.iter().map(|it| it.bytes).sum::<u64>());
    assert_eq!(segments.unsigned(B), all);
}

#[test]
fn only_confirmed_segments_are_evicted_and_a_new_depot_is_known_to_lack_them() {
    let (disk, size) = (SimDisk::from_seed(1), segment(1, 1).len() as u64);
    let (spool, segments) = open_spool(&disk, 4 * size);
    segments.set_route([A], None);
    for number in [1, 2, 2] {
        segments.put(&segment(1, number)).unwrap();
    }
    assert_eq!(segments.put(&segment(1, 3)).unwrap_err().code, Code::SpoolFull);
    put_pack(&spool, 1, 100).unwrap();
    sign(&segments, A, &segments.unsigned(A));
    segments.put(&segment(1, 3)).unwrap();

    let (spool, segments) = open_spool(&disk, 4 * size);
    assert_eq!(spool.spool.bytes(), 2 * size);
    assert_eq!(segments.unsigned(B).iter().map(|it| it.bytes).collect::<Vec<_>>(), [0, size, size]);
}
