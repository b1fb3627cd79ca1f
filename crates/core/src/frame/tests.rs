//! Tests that frames round-trip, and that a hostile frame can't force a large allocation.

use proptest::prelude::*;

use super::*;
use crate::id::{BlobId, ChunkId, LeafId, NodeId};
use crate::record::{Cell, CellKind, ColumnId, put_cell};
use crate::tree::block::BlockWriter;

fn id_for(kind: ObjectKind, byte: u8) -> ObjectId {
    match kind {
        ObjectKind::FullLeaf | ObjectKind::DeltaLeaf => ObjectId::Leaf(LeafId([byte; 32])),
        ObjectKind::FullNode | ObjectKind::DeltaNode => ObjectId::Node(NodeId([byte; 32])),
        ObjectKind::WholeBlob | ObjectKind::ChunkList => ObjectId::Blob(BlobId([byte; 32])),
        ObjectKind::Chunk => ObjectId::Chunk(ChunkId([byte; 32])),
    }
}

fn frames_of(objects: &[(u8, Vec<u8>)]) -> Vec<PlainFrame> {
    let mut builder = FrameBuilder::new();
    let mut frames = Vec::new();
    for (kind, body) in objects {
        let kind = ObjectKind::from_byte(*kind).unwrap();
        frames.extend(builder.push(id_for(kind, 1), kind, body).unwrap());
    }
    frames.extend(builder.flush());
    frames
}

proptest! {
    #[test]
    fn slow_objects_round_trip_in_order(
        objects in prop::collection::vec((1..=7_u8, prop::collection::vec(any::<u8>(), 0..60_000)), 0..12),
        level in 1..6_i32,
    ) {
        let (mut compressor, mut decompressor) = (Compressor::new().unwrap(), Decompressor::new().unwrap());
        let mut read = Vec::new();
        for frame in frames_of(&objects) {
            prop_assert!(frame.plain_len() <= FRAME_BYTES_TARGET || frame.entries().len() == 1);
            let compressed = compressor.compress(frame.clone(), level).unwrap();
            let opened = decompressor.frame(&compressed.envelope).unwrap();
            prop_assert_eq!(opened.plain_len(), compressed.plain_len());
            prop_assert_eq!(opened.len(), frame.entries().len());
            read.extend(opened.objects().map(|object| (object.kind.byte(), object.body.to_vec())));
        }
        prop_assert_eq!(read, objects);
    }

    #[test]
    fn random_envelopes_are_errors_unless_they_are_stored_frames(bytes in prop::collection::vec(any::<u8>(), 0..200), flag in 0..3_u8) {
        let opened = Decompressor::new().unwrap().frame(&[&[flag], bytes.as_slice()].concat());
        let expected = Frame::parse(bytes.clone()).ok().filter(|_| flag == STORED);
        prop_assert_eq!(opened.ok().map(|frame| frame.plain_len()), expected.map(|_| bytes.len()));
    }
}

#[test]
fn a_large_object_has_a_frame_to_itself() {
    let large = vec![3; FRAME_BYTES_TARGET + 1];
    let frames = frames_of(&[(1, vec![1; 10]), (1, large.clone()), (1, vec![2; 10]), (2, vec![2; 10])]);
    assert_eq!(frames.iter().map(|frame| frame.entries().len()).collect::<Vec<_>>(), [1, 1, 2]);
}

#[test]
fn only_a_frame_of_the_usual_size_holds_several_objects() {
    let empty_objects = |len: usize| [ObjectKind::Chunk.byte(), 0].repeat(len / 2);
    assert_eq!(Frame::parse(empty_objects(FRAME_BYTES_TARGET)).unwrap().len(), FRAME_BYTES_TARGET / 2);
    assert!(Frame::parse(empty_objects(FRAME_BYTES_TARGET + 2)).is_err());
    let mut alone = vec![ObjectKind::Chunk.byte()];
    crate::codec::put_bytes(&mut alone, &vec![0; FRAME_BYTES_TARGET]);
    assert_eq!(Frame::parse(alone.clone()).unwrap().len(), 1);
    alone.extend([ObjectKind::Chunk.byte(), 0]);
    assert!(Frame::parse(alone).is_err());
}

#[test]
fn refuses_an_object_under_the_id_of_another_kind() {
    let id = ObjectId::Leaf(LeafId([0; 32]));
    assert!(FrameBuilder::new().push(id, ObjectKind::FullNode, &[]).is_err());
}

#[test]
fn the_declared_length_limits_allocation() {
    let mut envelope = vec![ZSTD];
    crate::codec::put_varint(&mut envelope, 1 << 40);
    envelope.extend_from_slice(&zstd::bulk::compress(&vec![0; 100_000], 3).unwrap());
    assert!(Decompressor::new().unwrap().frame(&envelope).is_err());
    let bomb = zstd::bulk::compress(&vec![0; 1 << 20], 3).unwrap();
    for declared in [10, (1 << 20) - 1, (1 << 20) + 1] {
        let mut envelope = vec![ZSTD];
        crate::codec::put_varint(&mut envelope, declared);
        envelope.extend_from_slice(&bomb);
        assert!(Decompressor::new().unwrap().open(&envelope, 1 << 21, "bomb").is_err());
    }
    assert!(Decompressor::new().unwrap().open(&[STORED, 1, 2, 3], 2, "stored").is_err());
}

#[test]
fn an_envelope_holds_exactly_one_zstd_frame() {
    let half = zstd::bulk::compress(&[7; 50], 3).unwrap();
    let open = |parts: &[&[u8]]| Decompressor::new().unwrap().open(&parts.concat(), 100, "envelope");
    assert_eq!(open(&[&[ZSTD, 50], &half]).unwrap(), [7; 50]);
    assert!(open(&[&[ZSTD, 100], &half, &half]).is_err());
    let skippable = [0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0];
    assert!(open(&[&[ZSTD, 50], &skippable, &half]).is_err());
}

/// A frame of one full leaf whose columns hold random bytes, each from its own `alphabet` of byte values.
fn leaf_frame(records: u32, alphabet: u8) -> PlainFrame {
    let (mut writer, mut body) = (BlockWriter::new(), vec![0, 0]);
    let mut noise = blake3::Hasher::new().finalize_xof();
    for _ in 0..records {
        let mut record = Vec::new();
        for column in 0..8_u8 {
            let mut bytes = [0; 20];
            noise.fill(&mut bytes);
            let bytes = &bytes.map(|byte| (byte % alphabet).wrapping_add(column * 32));
            let cell = Cell { column: ColumnId(u32::from(column) + 1), kind: CellKind::Canonical, bytes };
            put_cell(&mut record, ColumnId(column.into()), cell);
        }
        writer.push(&record).unwrap();
    }
    writer.finish(&mut body);
    frames_of(&[(ObjectKind::FullLeaf.byte(), body)]).remove(0)
}

#[test]
fn blocks_that_end_at_column_borders_make_a_leaf_smaller() {
    let (frame, mut compressor) = (leaf_frame(200, 16), Compressor::new().unwrap());
    assert_eq!(frame.block_ends().unwrap().len(), 7);
    let one_block = compressor.envelope(&frame.plain, 2).unwrap().len();
    assert!(compressor.compress(frame, 2).unwrap().len() * 10 < one_block * 7);
}

#[test]
fn leaves_of_any_size_and_entropy_round_trip_across_block_borders() {
    let (mut compressor, mut decompressor) = (Compressor::new().unwrap(), Decompressor::new().unwrap());
    for records in [0, 1, 7, 52, 1500] {
        for alphabet in [1, 16, 255] {
            let frame = leaf_frame(records, alphabet);
            let compressed = compressor.compress(frame.clone(), 2).unwrap();
            assert_eq!(decompressor.frame(&compressed.envelope).unwrap().plain, frame.plain);
        }
    }
}
