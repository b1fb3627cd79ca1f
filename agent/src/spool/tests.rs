//! Injects every fault at every disk operation. Checks that a stored snapshot has its packs, and that undelivered data
//! is never lost.

mod segments;

use std::collections::BTreeMap;
use std::thread;

use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::id::DomainId;
use strongroom_core::manifest::{ManifestBody, ManifestDraft, PackRef, SnapshotTotals, snapshot_root};
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, Recipient, Scope, SigningKey};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::SimDisk;
use strongroom_platform::disk::failpoint::{FailpointDisk, Fault};
use strongroom_platform::rng::SimEntropy;

use super::*;

const SOURCE: SourceId = SourceId([2; 16]);
const LIMITS: SpoolLimits = SpoolLimits { bytes_max: 1 << 30, free_bytes_min: 0, patience: Duration::from_millis(50) };

fn pack(number: u8) -> PackId {
    PackId([number; 16])
}

/// Writes a pack of this size.
fn put_pack(spool: &SourceSpool, number: u8, bytes: usize) -> Result<PackRef, RepositoryError> {
    let mut sink = spool.pack(pack(number))?;
    sink.write(&vec![number; bytes / 2])?;
    sink.write(&vec![number; bytes - bytes / 2])?;
    sink.commit()?;
    Ok(PackRef { pack: pack(number), bytes: bytes as u64, root: MerkleRoot([number; 32]) })
}

/// A manifest that adds packs.
fn manifest(sequence: u64, packs_added: Vec<PackRef>) -> Vec<u8> {
    let (profile, entropy) = (CipherSuite::Blake3, SimEntropy::from_seed(1));
    let key = EpochPrivateKey::generate(profile, EpochNumber(1), &entropy).unwrap();
    let ids = IdFunctions::new(profile, &IdKey::from_bytes([1; 32]));
    let draft = ManifestDraft {
        scope: Scope::new(profile, DomainId([3; 16]), "production", "DE"),
        source: SOURCE,
        sequence,
        previous: (sequence > 1).then_some(strongroom_core::id::HeadHash([9; 32])),
        snapshot: snapshot(sequence),
        root: snapshot_root(&ids, &[], &[]),
        complete: true,
        restarts_packs: sequence == 1,
        started: WallTime(1),
        finished: WallTime(2),
        interval: None,
        totals: SnapshotTotals::default(),
        classes: vec![],
        packs_added,
        packs_dropped: vec![],
    };
    let body = ManifestBody::default();
    let signer = SigningKey::from_seed(profile, &[7; 32]).unwrap();
    draft.seal(&body, Recipient::Epoch(key.public()), &signer, &entropy).unwrap().bytes
}

fn snapshot(sequence: u64) -> SnapshotId {
    SnapshotId([u8::try_from(sequence).unwrap(); 16])
}

/// How far the test scenario got: the manifest writes and deliveries that the spool reported as successful.
#[derive(Debug, Default)]
struct Done {
    manifests: u64,
    delivered: u64,
}

/// Three snapshots of two packs each; the first two are delivered before the third is taken. A backup between them fails.
fn scenario(disk: Arc<dyn Disk>, done: &mut Done) -> Result<(), Box<dyn std::error::Error>> {
    let spool = Spool::open(disk, LIMITS)?.of(SOURCE)?;
    for sequence in 1..=3_u8 {
        let packs = vec![put_pack(&spool, 2 * sequence, 900)?, put_pack(&spool, 2 * sequence + 1, 500)?];
        let number = u64::from(sequence);
        spool.put_manifest(SOURCE, number, snapshot(number), &manifest(number, packs))?;
        done.manifests = number;
        if sequence == 2 {
            spool.note_delivered(number)?;
            done.delivered = number;
            put_pack(&spool, 100, 700)?;
            spool.remove_strays();
        }
    }
    Ok(())
}

/// The sizes of the pack and manifest files on disk.
fn files(disk: &SimDisk) -> BTreeMap<String, u64> {
    let folders = ["packs", "manifests"].map(|name| format!("spool/{SOURCE}/{name}"));
    let listed = folders.iter().flat_map(|folder| disk.list(folder).unwrap());
    listed.map(|entry| (entry.name, entry.len)).collect()
}

fn check_invariants(disk: &SimDisk, done: &Done, context: &str) {
    let spool = Spool::open(Arc::new(disk.clone()), LIMITS).expect(context);
    let own = spool.of(SOURCE).expect(context);
    let waiting = own.manifests();
    let newest = waiting.last().map_or(own.delivered(), |manifest| manifest.sequence);
    assert!(newest >= done.manifests && newest <= done.manifests + 1, "{context}: {newest}");
    assert!(own.delivered() >= done.delivered && own.delivered() <= 2, "{context}");
    assert!(waiting.iter().map(|manifest| manifest.sequence).eq(own.delivered() + 1..=newest), "{context}");
    if newest > 0 {
        assert_eq!(own.snapshot_at(SOURCE, newest).unwrap(), Some(snapshot(newest)), "{context}");
    }
    assert_eq!(own.snapshot_at(SOURCE, newest + 1).unwrap(), None, "{context}");
    let there = own.packs();
    for listed in waiting.iter().flat_map(|manifest| &manifest.packs) {
        let found = there.iter().find(|waiting| waiting.pack == listed.pack).expect(context);
        assert_eq!((found.bytes, found.root, found.is_in_doubt), (listed.bytes, listed.root, true), "{context}");
        let mut bytes = Vec::new();
        own.read_pack(listed.pack, 0, usize::try_from(listed.bytes).unwrap(), &mut bytes).expect(context);
        assert!(bytes.iter().all(|byte| *byte == listed.pack.0[0]), "{context}");
    }
    let listed: usize = waiting.iter().map(|manifest| manifest.packs.len()).sum();
    assert_eq!(there.len(), listed, "{context}: strays");
    assert_eq!(spool.bytes(), files(disk).values().sum::<u64>(), "{context}");
}

#[test]
fn survives_every_fault_at_every_operation() {
    let counting = Arc::new(FailpointDisk::counting(Arc::new(SimDisk::from_seed(1))));
    scenario(Arc::<FailpointDisk>::clone(&counting), &mut Done::default()).unwrap();
    let operations = counting.log().len();
    assert!(operations > 60, "{operations} operations");
    for fault in [Fault::Kill, Fault::Eio, Fault::NoSpace, Fault::TornWrite, Fault::SyncFails] {
        for at in 0..operations {
            let disk = SimDisk::from_seed(at as u64);
            let mut done = Done::default();
            let ended = scenario(Arc::new(FailpointDisk::failing(Arc::new(disk.clone()), at, fault)), &mut done);
            disk.crash();
            check_invariants(&disk, &done, &format!("{fault:?} at {at}, {ended:?}"));
        }
    }
}

#[test]
fn writer_waits_for_space_and_fails_if_none_is_freed() {
    let disk = SimDisk::from_seed(1);
    let limits = SpoolLimits { bytes_max: 10_000, ..LIMITS };
    let spool = Spool::open(Arc::new(disk.clone()), limits).unwrap();
    let own = spool.of(SOURCE).unwrap();
    for number in 1..=2 {
        put_pack(&own, number, 5_000).unwrap();
    }
    let refused = put_pack(&own, 3, 5_000).unwrap_err();
    assert_eq!(refused.code, Code::SpoolFull);
    assert_eq!(spool.bytes(), 10_000, "what did not fit left nothing behind");
    own.note_held(pack(1));
    put_pack(&own, 3, 5_000).unwrap();
    assert_eq!(own.packs().iter().map(|waiting| waiting.pack).collect::<Vec<_>>(), [pack(2), pack(3)]);

    let patient = SpoolLimits { patience: Duration::from_mins(1), ..limits };
    let own = Spool::open(Arc::new(SimDisk::from_seed(2)), patient).unwrap().of(SOURCE).unwrap();
    put_pack(&own, 1, 9_000).unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| put_pack(&own, 2, 9_000));
        own.note_held(pack(1));
        waiting.join().unwrap().unwrap();
    });
}

#[test]
fn spool_leaves_the_minimum_free_space_on_its_volume() {
    let disk = SimDisk::from_seed(1);
    disk.set_capacity(20_000);
    let limits = SpoolLimits { free_bytes_min: 15_000, ..LIMITS };
    let own = Spool::open(Arc::new(disk), limits).unwrap().of(SOURCE).unwrap();
    put_pack(&own, 1, 1_000).unwrap();
    assert_eq!(put_pack(&own, 2, 9_000).unwrap_err().code, Code::SpoolFull);
}
