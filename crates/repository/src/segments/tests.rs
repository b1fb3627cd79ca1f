//! Chains with missing, corrupt and forged segments.

use strongroom_core::digest::CipherSuite;
use strongroom_core::seal::SigningKey;
use strongroom_platform::disk::SimDisk;

use super::*;
use crate::backend::DirectoryBackend;
use crate::testing::{Domain, SOURCE};

fn depot_with(files: &[&(SegmentName, Vec<u8>)]) -> Arc<dyn Backend> {
    let depot: Arc<dyn Backend> = Arc::new(DirectoryBackend::new(Arc::new(SimDisk::from_seed(1))));
    for (name, bytes) in files {
        depot.put_segment(SOURCE, *name, bytes).unwrap();
    }
    depot
}

#[test]
fn a_bad_segment_ends_the_chain_unless_another_depot_has_it() {
    let domain = Domain::new(CipherSuite::Blake3, 1);
    let signing = SigningKey::from_seed(CipherSuite::Blake3, &[8; 32]).unwrap();
    let forger = Domain { signing, ..Domain::new(CipherSuite::Blake3, 1) };
    let (chain, keys) = (domain.segments(1, 3), domain.keys());
    let (name, mut flipped) = chain[1].clone();
    flipped[400] ^= 1;
    let read = |depots| {
        let segments = Segments::list(SOURCE, domain.signers(), depots, 0).unwrap();
        segments.parts(name.base, &keys).map(|part| part.map(|it| it[0]).map_err(|it| it.code())).collect::<Vec<_>>()
    };
    for (what, second) in [
        ("missing", chain[0].clone()),
        ("corrupt", (name, flipped)),
        ("renamed", (name, chain[2].1.clone())),
        ("forked", domain.segments(1, 2).remove(1)),
        ("forged", forger.segments(1, 2).remove(1)),
    ] {
        let bad = depot_with(&[&chain[0], &second, &chain[2]]);
        assert_eq!(read(vec![Arc::clone(&bad)]), [Ok(1), Err(Code::Damaged)], "{what}");
        assert_eq!(read(vec![bad, depot_with(&[&chain[1]])]), [Ok(1), Ok(2), Ok(3)], "{what}");
    }
    let with_hole = Segments::list(SOURCE, domain.signers(), vec![depot_with(&[&chain[0], &chain[2]])], 0).unwrap();
    assert_eq!(with_hole.until(name.base).unwrap(), Some(WallTime(1)));
}

#[test]
fn a_listing_continues_after_a_full_page() {
    let files: Vec<_> = (1..=4_100).map(|number| (SegmentName { number, ..SegmentName::before(1) }, vec![1])).collect();
    let listed = depot_with(&files.iter().collect::<Vec<_>>()).list_segments(SOURCE, 1).unwrap();
    assert!(listed.iter().map(|it| it.name.number).eq(1..=4_100));
}
