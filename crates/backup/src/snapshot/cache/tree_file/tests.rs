//! Files of classes: what is copied, what is cut off, what has rotted, and what finds no space.

use std::sync::Arc;

use strongroom_core::codec::put_varint;
use strongroom_core::id::RecordDigest;
use strongroom_core::tree::leaf::Packed;
use strongroom_core::tree::lineage::Lineage;
use strongroom_core::tree::params::PartId;
use strongroom_platform::disk::SimDisk;

use super::*;

const PRESENT: &str = "a.tree";
const NEXT: &str = "a.next";

type Nodes = Vec<(u8, Vec<u8>, NodeEntry)>;

/// A leaf with a key of so many bytes.
fn leaf(number: u8, key_bytes: usize) -> LeafEntry {
    let mut keys = Packed::default();
    keys.push(&vec![number; key_bytes]);
    LeafEntry { lineage: Lineage::full(PartId([number; 32])), keys, digests: vec![RecordDigest([number; 16])] }
}

fn writer(disk: &dyn Disk) -> TreeWriter<'_> {
    TreeWriter::new(disk, PRESENT.into(), NEXT.into()).unwrap()
}

/// Writes a first file, with a node for each leaf.
fn write(disk: &dyn Disk, leaves: &[LeafEntry]) -> Nodes {
    let mut writer = writer(disk);
    let mut nodes = Nodes::new();
    for leaf in leaves {
        let node = (1, leaf.keys.get(0).to_vec(), NodeEntry { lineage: leaf.lineage.clone() });
        writer.put(leaf).unwrap();
        writer.node(node.0, &node.1, &node.2);
        nodes.push(node);
    }
    writer.finish().unwrap();
    disk.rename_replace(NEXT, PRESENT).unwrap();
    nodes
}

fn read(disk: &dyn Disk, path: &str) -> Result<(Vec<LeafEntry>, Nodes), IndexError> {
    let leaves = Leaves::open(disk, path)?.map(|leaf| leaf.map(|(_, leaf)| leaf)).collect::<Result<_, _>>()?;
    Ok((leaves, nodes(disk, path)?))
}

fn put_file(disk: &dyn Disk, path: &str, bytes: &[u8]) {
    disk.create_new(path).unwrap().write_all(bytes).unwrap();
}

#[test]
fn leaves_that_stay_are_copied_whichever_go() {
    // More than a buffer, and one leaf alone that is.
    let old: Vec<LeafEntry> = (0..30).map(|n| leaf(n, if n == 12 { 2 * BUFFER_BYTES } else { 20_000 })).collect();
    let new = |number: usize| leaf(100 + u8::try_from(number).unwrap(), 30_000);
    let stays: [fn(usize) -> bool; 8] =
        [|n| n > 0, |n| n != 15, |n| n < 29, |n| n % 3 > 0, |n| n == 12, |n| n != 12, |_| false, |n| n > 20];
    for (case, stays) in stays.into_iter().enumerate() {
        for replaced in [false, true] {
            let disk = SimDisk::from_seed(1);
            write(&disk, &old);
            let mut writer = writer(&disk);
            let mut expected = Vec::new();
            for (number, found) in Leaves::open(&disk, PRESENT).unwrap().enumerate() {
                let (span, leaf) = found.unwrap();
                if stays(number) {
                    writer.keep(&span).unwrap();
                    expected.push(leaf);
                } else if replaced {
                    writer.put(&new(number)).unwrap();
                    expected.push(new(number));
                }
            }
            writer.finish().unwrap();
            assert!(read(&disk, NEXT).unwrap() == (expected, Vec::new()), "case {case}, replaced: {replaced}");
        }
    }
}

#[test]
fn a_class_that_stays_as_it_is_gets_no_next_file() {
    let disk = SimDisk::from_seed(1);
    let old: Vec<LeafEntry> = (0..5).map(|n| leaf(n, 100)).collect();
    let nodes = write(&disk, &old);
    let mut writer = writer(&disk);
    for found in Leaves::open(&disk, PRESENT).unwrap() {
        writer.keep(&found.unwrap().0).unwrap();
    }
    writer.finish().unwrap();
    assert!(!disk.exists(NEXT).unwrap());
    assert_eq!(read(&disk, PRESENT).unwrap(), (old, nodes));
}

#[test]
fn a_file_that_was_cut_off_is_never_taken_for_whole() {
    let disk = SimDisk::from_seed(1);
    let old: Vec<LeafEntry> = (0..3).map(|n| leaf(n, 40)).collect();
    let whole = (old.clone(), write(&disk, &old));
    let bytes = disk.read(PRESENT, u64::MAX).unwrap();
    assert_eq!(read(&disk, PRESENT).unwrap(), whole);
    for len in 0..bytes.len() {
        let path = format!("cut-{len}");
        put_file(&disk, &path, &bytes[..len]);
        assert!(read(&disk, &path).map_or(true, |found| found != whole), "cut off at {len}");
    }
}

#[test]
fn a_length_that_has_rotted_does_not_bring_the_file_into_memory() {
    let disk = SimDisk::from_seed(1);
    for len in [LEAF_RECORD_BYTES_MAX as u64 + 1, u64::MAX] {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, len);
        bytes.resize(4 * BUFFER_BYTES, 0);
        let nodes = bytes.len() as u64;
        bytes.extend_from_slice(&nodes.to_be_bytes());
        let path = format!("rotten-{len}");
        put_file(&disk, &path, &bytes);
        let mut leaves = Leaves::open(&disk, &path).unwrap();
        assert!(matches!(leaves.next(), Some(Err(IndexError::Malformed(_)))));
        assert!(leaves.0.unwrap().buffer.len() <= BUFFER_BYTES);
    }
}

#[test]
fn a_file_for_which_there_is_no_space_is_not_begun() {
    let sim = SimDisk::from_seed(1);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let old: Vec<LeafEntry> = (0..30).map(|n| leaf(n, 20_000)).collect();
    let nodes = write(&*disk, &old);
    sim.set_capacity(disk.open_read(PRESENT).unwrap().len().unwrap() + BUFFER_BYTES as u64 * 3 / 2);
    let mut writer = writer(&*disk);
    let failed = old.iter().find_map(|leaf| writer.put(leaf).err()).unwrap();
    assert!(matches!(failed, IndexError::Disk(DiskError::NoSpace { .. })), "{failed:?}");
    assert!(!disk.exists(NEXT).unwrap());
    writer.give_up();
    assert_eq!(read(&*disk, PRESENT).unwrap(), (old, nodes));
}
