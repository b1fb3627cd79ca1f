//! The folder of a member's log, whatever lies in it.

use std::sync::{Arc, LazyLock};

use strongroom_coordinator::member::{Member, MemberIdentity, MemberOrigin};
use strongroom_coordinator::recovery::Survivor;
use strongroom_platform::disk::{Disk, SimDisk, durable_write};
use strongroom_platform::rng::SimEntropy;

use super::folder::{CONFIG, Files, Shell, open};

/// The unit in which frames lie.
const SECTOR_BYTES: usize = 512;
/// Segments that an input may have.
const SEGMENTS_MAX: u64 = 3;

/// The first member of a group, as it was founded.
static FOUNDED: LazyLock<(Files, MemberIdentity)> = LazyLock::new(|| {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    let identity = Member::create(&disk, MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(1));
    (Files::of(disk.as_ref()), identity.expect("a member in an empty folder"))
});

/// The first byte says what the rest is: a segment, the register, or frames to be sealed as a writer would.
pub(super) fn segment(data: &[u8]) {
    let Some((kind, rest)) = data.split_first() else { return };
    let (founded, identity) = &*FOUNDED;
    let disk = match kind % 4 {
        0 => {
            let disk = founded.without("log/0").restore();
            durable_write(&disk, &path(1), rest).expect("the name is free");
            disk
        }
        1 => {
            let disk = founded.without("log/register").restore();
            durable_write(&disk, "log/register", rest).expect("the name is free");
            disk
        }
        _ => {
            let disk = founded.without("log/0").restore();
            for (number, bytes) in (1..).zip(sealed(identity, rest)) {
                durable_write(&disk, &path(number), &bytes).expect("the name is free");
            }
            disk
        }
    };
    if let Ok(mut survivor) = Survivor::look(&disk, &CONFIG) {
        let _ = survivor.survey();
        assert!(survivor.pages().count() < 1_000, "a state has an end");
    }
    let Some(mut member) = open(&disk) else { return };
    let term = member.standing().term;
    let mut shell = Shell::default();
    let lived = shell.ticks(&mut member, 30).is_ok();
    assert!(member.standing().term >= term, "a term never falls");
    drop((member, shell));
    assert!(!lived || open(&disk).is_some(), "what was opened and lived is opened again");
}

fn path(number: u64) -> String {
    format!("log/{number:016x}.seg")
}

/// Segments of frames whose payloads are the input's: for each a byte of what is odd about it, a length, and the bytes.
fn sealed(identity: &MemberIdentity, mut rest: &[u8]) -> Vec<Vec<u8>> {
    let (mut segments, mut sequence, mut before) = (vec![Vec::new()], 0_u64, 0_u32);
    while let Some((odd, tail)) = rest.split_first() {
        let Some((len, tail)) = tail.split_first_chunk::<2>() else { break };
        let (payload, tail) = tail.split_at(usize::from(u16::from_le_bytes(*len)).min(tail.len()));
        rest = tail;
        sequence = sequence.wrapping_add(1);
        if odd & 1 != 0 && (segments.len() as u64) < SEGMENTS_MAX {
            segments.push(Vec::new());
        }
        if odd & 2 != 0 {
            sequence = payload.first_chunk().map_or(u64::MAX, |bytes| u64::from_le_bytes(*bytes));
        }
        let number = segments.len() as u64;
        let Some(segment) = segments.last_mut() else { break };
        let link = if odd & 4 == 0 { before } else { !before };
        before = seal(identity, number, segment, (sequence, link), payload);
    }
    for segment in &mut segments {
        segment.resize(segment.len() + 4 * SECTOR_BYTES, 0);
    }
    segments
}

/// Appends a frame, in the form that `coordinator/src/raft/frame.rs` draws, and gives its checksum.
fn seal(identity: &MemberIdentity, number: u64, segment: &mut Vec<u8>, link: (u64, u32), payload: &[u8]) -> u32 {
    let (sequence, before) = link;
    let offset = segment.len() as u64;
    let mut crc = crc32c::crc32c(&identity.cluster.0);
    crc = crc32c::crc32c_append(crc, &identity.member.number().to_be_bytes());
    for value in [number, offset, sequence, u64::from(before), payload.len() as u64] {
        crc = crc32c::crc32c_append(crc, &value.to_be_bytes());
    }
    crc = crc32c::crc32c_append(crc, payload);
    segment.extend_from_slice(b"SRL1");
    segment.extend_from_slice(&u32::try_from(payload.len()).expect("two bytes of length").to_be_bytes());
    segment.extend_from_slice(&sequence.to_be_bytes());
    segment.extend_from_slice(&before.to_be_bytes());
    segment.extend_from_slice(&crc.to_be_bytes());
    segment.extend_from_slice(payload);
    segment.resize(segment.len().div_ceil(SECTOR_BYTES) * SECTOR_BYTES, 0);
    crc
}
