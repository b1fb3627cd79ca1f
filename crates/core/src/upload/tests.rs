//! Tests that despite broken connections and depot crashes, everything arrives once and little is resent.

mod world;

use proptest::prelude::*;

use super::*;
use crate::codec::Malformed;
use crate::digest::CipherSuite;
use crate::entropy::testing::Seeded;
use crate::id::{DomainId, MerkleRoot, PackId, SourceId, UploadId};
use crate::pack::{PackIdentity, PackWriter};
use crate::seal::{EpochNumber, EpochPrivateKey, Recipient, Scope};
use world::World;

const OPENING: Opening = Opening { source: SourceId([1; 16]), upload: UploadId([2; 16]), epoch: 3, base: 4 };

fn packs(numbers: std::ops::Range<u8>) -> Vec<(PackId, MerkleRoot)> {
    numbers.map(|number| (PackId([number; 16]), MerkleRoot([number; 32]))).collect()
}

/// Decodes an encoded frame from an agent.
fn decode_to_depot(bytes: &[u8]) -> Result<ToDepot, Malformed> {
    let (head, content) = bytes.split_first_chunk().unwrap();
    let head = FrameHead::parse(*head)?;
    assert_eq!(head.len, content.len());
    ToDepot::decode(head, content.to_vec())
}

#[test]
fn frames_round_trip() {
    let (pack, manifest) = (Object::Pack(PackId([7; 16])), Object::Manifest(8));
    let to_depot = [
        ToDepot::Open(OPENING),
        ToDepot::Ask(packs(1..9)),
        ToDepot::Begin { object: pack, bytes: 1 << 26, offset: 1 << 20 },
        ToDepot::Begin { object: manifest, bytes: 900, offset: 0 },
        ToDepot::Data(vec![5; DATA_BYTES_MAX]),
        ToDepot::Settle(packs(3..4)),
    ];
    for frame in to_depot {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        assert_eq!(decode_to_depot(&bytes), Ok(frame));
    }
    let to_agent = [
        ToAgent::Ready { has_base: true },
        ToAgent::Holds(vec![Holding::Part(0), Holding::Part(5), Holding::Whole]),
        ToAgent::Kept(pack),
        ToAgent::Kept(manifest),
        ToAgent::Kept(Object::Keyring),
        ToAgent::Receipt([6; 64]),
        ToAgent::Refused { code: 16, may_retry: true, message: "full".to_owned() },
    ];
    for frame in to_agent {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        let (head, content) = bytes.split_first_chunk().unwrap();
        assert_eq!(ToAgent::decode(FrameHead::parse(*head).unwrap(), content), Ok(frame));
    }
}

#[test]
fn the_encoding_matches_the_specification() {
    let mut bytes = Vec::new();
    ToDepot::Open(OPENING).encode(&mut bytes);
    assert_eq!(
        hex::encode(&bytes),
        format!("0100000030{}{}00000000000000030000000000000004", "01".repeat(16), "02".repeat(16))
    );
    bytes.clear();
    ToAgent::Kept(Object::Manifest(9)).encode(&mut bytes);
    assert_eq!(hex::encode(&bytes), "4300000009010000000000000009");
}

#[test]
fn a_long_message_is_truncated_at_a_character_boundary() {
    let mut bytes = Vec::new();
    ToAgent::Refused { code: 1, may_retry: false, message: "ä".repeat(600) }.encode(&mut bytes);
    let (head, content) = bytes.split_first_chunk().unwrap();
    let read = ToAgent::decode(FrameHead::parse(*head).unwrap(), content).unwrap();
    assert_eq!(read, ToAgent::Refused { code: 1, may_retry: false, message: "ä".repeat(512) });
}

proptest! {
    #[test]
    fn hostile_frames_are_errors(kind: u8, content in prop::collection::vec(any::<u8>(), 0..200)) {
        let head = FrameHead { kind, len: content.len() };
        let mut again = Vec::new();
        if let Ok(frame) = ToDepot::decode(head, content.clone()) {
            frame.encode(&mut again);
            prop_assert_eq!(&again[FrameHead::LEN..], &content);
        }
        again.clear();
        if let Ok(frame) = ToAgent::decode(head, &content) {
            frame.encode(&mut again);
            prop_assert_eq!(&again[FrameHead::LEN..], &content);
        }
    }
}

#[test]
fn oversized_frames_and_invalid_pack_lists_are_refused() {
    assert!(FrameHead::parse([4, 0, 4, 0, 0]).is_ok());
    assert!(FrameHead::parse([4, 0, 4, 0, 1]).is_err());
    assert!(decode_to_depot(&[2, 0, 0, 0, 0]).is_err(), "no packs are named");
    let twice = [vec![2, 0, 0, 0, 96], vec![9; 96]].concat();
    assert!(decode_to_depot(&twice).is_err(), "a pack is named twice");
}

/// Everything arrives despite failures, and receipts cover only stored packs.
#[test]
fn everything_arrives_once_despite_failures() {
    let (mut breaks, mut deaths, mut resumed) = (0, 0, 0);
    for seed in 0..2_000 {
        let stats = World::new(seed).run();
        breaks += stats.breaks;
        deaths += stats.deaths;
        resumed += stats.resumed;
    }
    println!("{breaks} lanes broke, {deaths} depots died, {resumed} objects went on in their middle");
    assert!(breaks > 1_000 && deaths > 300 && resumed > 100, "{breaks} {deaths} {resumed}");
}

/// Sends `frames` to a depot's `Receiver` on a single connection, and returns the last frame of the depot's response.
fn last_response(frames: Vec<ToDepot>) -> Option<ToAgent> {
    let (mut receiver, lane) = (Receiver::new(OPENING, false), LaneId(1));
    let mut effects = receiver.take(Event::Joined(lane));
    for frame in frames {
        effects.extend(receiver.take(Event::Heard(lane, frame)));
        while let Some(pack) = effects.iter().find_map(|effect| match effect {
            Effect::Look(pack, _) => Some(*pack),
            _ => None,
        }) {
            effects.retain(|effect| !matches!(effect, Effect::Look(looked_for, _) if *looked_for == pack));
            effects.extend(receiver.take(Event::Looked(pack, Found::Nothing)));
        }
    }
    let mut responses = effects.into_iter().rev().filter_map(|effect| match effect {
        Effect::Send(_, frame) => Some(frame),
        _ => None,
    });
    assert_eq!(receiver.is_over(), receiver.is_idle());
    responses.next()
}

#[test]
fn an_agent_that_violates_the_protocol_is_refused() {
    let pack = Object::Pack(PackId([1; 16]));
    let begin = |bytes, offset| ToDepot::Begin { object: pack, bytes, offset };
    let violations = [
        vec![ToDepot::Open(OPENING)],
        vec![ToDepot::Data(vec![1])],
        vec![begin(0, 0)],
        vec![begin(u64::MAX, 0)],
        vec![begin(9, 9)],
        vec![begin(9, 1)],
        vec![begin(9, 0), begin(9, 0)],
        vec![begin(2, 0), ToDepot::Data(vec![1; 3])],
        vec![ToDepot::Settle(packs(1..2))],
    ];
    for frames in violations {
        let response = last_response(frames.clone());
        assert!(matches!(response, Some(ToAgent::Refused { may_retry: false, .. })), "{frames:?}: {response:?}");
    }
    assert_eq!(last_response(vec![ToDepot::Ask(packs(1..3))]), Some(ToAgent::Holds(vec![Holding::Part(0); 2])));
    assert_eq!(last_response(vec![begin(2, 0), ToDepot::Data(vec![1; 2])]), Some(ToAgent::Ready { has_base: false }));
}

#[test]
fn a_pack_with_a_different_root_gets_no_receipt() {
    let (mut receiver, lane) = (Receiver::new(OPENING, true), LaneId(1));
    receiver.take(Event::Joined(lane));
    let named = packs(1..2);
    let looks = receiver.take(Event::Heard(lane, ToDepot::Settle(named.clone())));
    assert_eq!(looks, [Effect::Look(named[0].0, named[0].1)]);
    let found = Found::Whole(MerkleRoot([9; 32]));
    let effects = receiver.take(Event::Looked(named[0].0, found));
    assert!(matches!(&effects[0], Effect::Send(_, ToAgent::Refused { .. })), "{effects:?}");
}

fn a_pack(profile: CipherSuite) -> (PackIdentity, Vec<u8>) {
    let scope = Scope::new(profile, DomainId([3; 16]), "production", "DE FR");
    let identity = PackIdentity { pack: PackId([1; 16]), source: OPENING.source, scope };
    let key = EpochPrivateKey::generate(profile, EpochNumber(1), &Seeded::new(1)).unwrap();
    let mut bytes = Vec::new();
    let writer = PackWriter::begin(identity, Recipient::Epoch(key.public()), &Seeded::new(2), &mut bytes).unwrap();
    writer.finish(&mut bytes).unwrap();
    (identity, bytes)
}

/// Checks a pack as a depot would, feeding it in pieces.
fn check(identity: PackIdentity, bytes: &[u8], piece: usize) -> Result<MerkleRoot, PackCheckError> {
    let mut check = PackCheck::new(identity.pack, Some(identity.source), bytes.len() as u64)?;
    for piece in bytes.chunks(piece) {
        check.feed(piece)?;
    }
    check.finish()
}

#[test]
fn a_pack_is_checked_without_a_key_in_pieces_of_any_size() {
    for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
        let (identity, bytes) = a_pack(profile);
        let root = crate::pack::check_root(profile, &bytes).unwrap();
        for piece in [1, 7, 100, bytes.len() - 1, bytes.len()] {
            assert_eq!(check(identity, &bytes, piece), Ok(root), "{piece}");
        }
        let others = [
            (PackIdentity { pack: PackId([9; 16]), ..identity }, PackCheckError::OtherPack),
            (PackIdentity { source: SourceId([9; 16]), ..identity }, PackCheckError::OtherSource),
        ];
        for (other, unfit) in others {
            assert_eq!(check(other, &bytes, 64), Err(unfit));
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(check(identity, &changed, 1_000).is_err(), "byte {at}");
        }
        for len in [0, 32, 33, bytes.len() - 1] {
            assert!(check(identity, &bytes[..len], 1_000).is_err(), "{len} bytes");
        }
    }
}
