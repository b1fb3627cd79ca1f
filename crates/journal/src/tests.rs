//! The encoding against the specification's vector, visibility, and the integrity of segments.

use std::collections::BTreeMap;

use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, EntropyError};
use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SnapshotId, SourceId};
use strongroom_core::record::{Codec, Column, ColumnId};
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, HostKey, Recipient, SIGNATURE_LEN, Scope, SigningKey};
use strongroom_core::time::WallTime;

use super::segment::{HEAD_LEN, Segment, SegmentHead, SegmentKeys};
use super::*;

fn change(operation: Operation) -> Entry {
    Entry::Change(Change { class: "t".into(), operation, cascades: true })
}

fn entries() -> Vec<Entry> {
    let (id, codec) = (ColumnId(1), Codec::Integer);
    let column = Column { id, name: "id".into(), source_type: "int".into(), codec, nullable: false, source_ordinal: 1 };
    let mut encoder = RowEncoder::default();
    let mut row = |text: &str| {
        encoder.text(&column, text.as_bytes());
        encoder.finish()
    };
    let key = ForeignKey {
        child: "c".into(),
        child_columns: vec![ColumnId(2)],
        parent: "t".into(),
        parent_columns: vec![id],
        on_delete: Action::Cascade,
        on_update: Action::SetNull,
    };
    let (position, time) = (Position(300), WallTime(5));
    vec![
        Entry::Start(Coverage { uncovered: [("u".into(), "r".into())].into(), foreign_keys: vec![key] }),
        Entry::Begin(TransactionId::Xid(7421)),
        Entry::Begin(TransactionId::Binlog(Position::binlog(1, 4))),
        change(Operation::Insert { row: row("7") }),
        change(Operation::Update { old: Some(row("7")), row: row("8"), unchanged: vec![ColumnId(2)] }),
        change(Operation::Delete { old: row("8") }),
        change(Operation::Truncate),
        Entry::Commit(Commit { position, time }),
        Entry::Mark(Mark { position, time, ahead_us: -1, error_us: 2, sequences: Some(b"[]".to_vec()) }),
        Entry::Gap(Gap::log_lost("r").in_class("t")),
    ]
}

#[test]
fn entries_match_the_specification_and_truncated_ones_are_refused() {
    let vector = include_str!("../../../docs/spec/journal.md").split_once("```vector journal-part\n").unwrap().1;
    for (entry, line) in entries().into_iter().zip(vector.lines()) {
        let mut bytes = Vec::new();
        entry.encode(&mut bytes).unwrap();
        assert_eq!(hex::encode(&bytes), line.replace(' ', ""));
        assert_eq!(Entries::new(&bytes).collect::<Vec<_>>(), [Ok(entry)]);
        for len in 1..bytes.len() {
            assert!(matches!(Entries::new(&bytes[..len]).collect::<Vec<_>>()[..], [Err(_)]));
        }
    }
    assert!(Entries::new(&[11]).next().unwrap().is_err());
}

#[test]
fn an_oversized_entry_leaves_the_part_unchanged() {
    let mut part = vec![1];
    assert_eq!(change(Operation::Insert { row: vec![0; ENTRY_BYTES_MAX] }).encode(&mut part), Err(EntryTooLarge));
    assert_eq!(part, [1]);
}

#[test]
fn a_snapshot_contains_the_transactions_that_were_visible() {
    let of = |position: &[(&str, &str)]| {
        Visibility::of(&position.iter().map(|&(key, value)| (key.into(), value.into())).collect::<BTreeMap<_, _>>())
    };
    let contains = |view: Option<Visibility>, ids: [&str; 4]| {
        let view = view.unwrap();
        ids.map(|id| view.contains(id.parse().unwrap()))
    };
    assert_eq!(contains(of(&[("snapshot", "5:9:5,7")]), ["4", "6", "7", "9"]), [true, true, false, false]);
    assert_eq!(contains(of(&[("snapshot", "9:9:")]), ["4", "8", "4294967300", "0:4"]), [true, true, false, false]);
    let binlog =
        |exact| of(&[("binlog_file", "a.b.000002"), ("binlog_position", "90"), ("binlog_position_is_exact", exact)]);
    assert_eq!(contains(binlog("true"), ["1:500", "a.b.000002:89", "2:90", "3:4"]), [true, true, false, false]);
    assert_eq!(binlog("false"), None);
}

struct Constant;

impl Entropy for Constant {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError> {
        bytes.fill(7);
        Ok(())
    }
}

#[test]
fn segments_are_chained_authenticated_and_unreadable_for_their_writer() {
    for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
        let epoch = EpochPrivateKey::generate(profile, EpochNumber(1), &Constant).unwrap();
        let signing_key = &SigningKey::from_seed(profile, &[1; 32]).unwrap();
        let scope = Scope::new(profile, DomainId([2; 16]), "production", "DE");
        let keys = SegmentKeys { scope, recipient: Recipient::Epoch(epoch.public()), signing_key, entropy: &Constant };
        let (source, base) = (SourceId([3; 16]), SnapshotId([4; 16]));
        let head = SegmentHead { source, base, base_sequence: 6, number: 1, previous: None, until: None };
        let first = head.seal(b"first", &keys).unwrap();
        let next = SegmentHead { number: 2, previous: Some(first.hash), until: Some(WallTime(9)), ..head };
        let second = next.seal(b"second", &keys).unwrap();
        assert!(head.follows(None) && next.follows(Some((&head, first.hash))));
        assert!(!next.follows(None) && !next.follows(Some((&head, second.hash))));

        let signers = [signing_key.verifying_key().clone()];
        let segment = Segment::verify(&second.bytes, &signers).unwrap();
        assert_eq!((segment.head(), segment.hash()), (&next, second.hash));
        assert_eq!(segment.open(&epoch).unwrap(), b"second");
        assert_eq!(segment.open(&HostKey::new(profile, [7; 32])).unwrap_err().code(), Code::WrongKey);

        let pack = HEAD_LEN + SIGNATURE_LEN;
        assert!(Segment::verify(&[&first.bytes[..pack], &second.bytes[pack..]].concat(), &signers).is_err());
        for at in 0..second.bytes.len() {
            let mut changed = second.bytes.clone();
            changed[at] ^= 1;
            assert!(Segment::verify(&changed, &signers).is_err() && Segment::verify(&changed[..at], &signers).is_err());
        }
    }
}
