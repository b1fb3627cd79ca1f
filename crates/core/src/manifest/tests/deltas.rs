//! Tests that delta manifests stay small, depend on few others, and can be read only with the base that they name.

use super::*;
use crate::manifest::delta::{BASES_MAX, compress, decompress};
use crate::merkle::labelled_hash;

const CLASSES: usize = 170;

/// A source with many classes, and the manifests that it has written.
#[derive(Clone)]
struct History {
    profile: CipherSuite,
    body: ManifestBody,
    bases: ManifestBases,
    manifests: Vec<VerifiedManifest>,
}

fn hash(bytes: &[u8]) -> [u8; 32] {
    labelled_hash(CipherSuite::Blake3, "test", bytes)
}

impl History {
    fn new(profile: CipherSuite) -> Self {
        let entry = |number: usize| {
            let seed = hash(&number.to_be_bytes());
            let (id, root) = (ClassId(*seed.first_chunk().unwrap()), ClassRoot(hash(&seed)));
            ClassEntry { id, name: format!("kind_{number}"), root, ..body().classes.remove(0) }
        };
        let body = ManifestBody { classes: (0..CLASSES).map(entry).collect(), ..body() };
        let mut history = Self { profile, body, bases: ManifestBases::default(), manifests: Vec::new() };
        history.change(0..CLASSES);
        history.write(true);
        history
    }

    fn change(&mut self, classes: std::ops::Range<usize>) {
        for number in classes {
            let entry = &mut self.body.classes[number % CLASSES];
            entry.root = ClassRoot(hash(&entry.root.0));
            entry.top = Some(NodeRef { level: 0, id: hash(&entry.root.0[1..]) });
        }
    }

    /// Writes the next manifest, reads it back, and returns its file.
    fn write(&mut self, restarts_packs: bool) -> Vec<u8> {
        let (profile, sequence) = (self.profile, self.manifests.len() as u64 + 1);
        self.body.clock.monotonic_ns = Some(sequence * 987_654_321);
        let ids = IdFunctions::new(profile, &IdKey::from_bytes([1; 32]));
        let classes: Vec<_> =
            self.body.classes.iter().map(|it| ClassHead { class: it.id, root: it.root, ..class(1) }).collect();
        let root = snapshot_root(&ids, &classes, &self.body.blobs);
        let previous = self.manifests.last().map(VerifiedManifest::hash);
        let draft = ManifestDraft { root, restarts_packs, classes, ..draft(profile, sequence, previous) };
        let (key, bases) = (epoch(profile), ManifestBases::decode(&self.bases.encode()).unwrap());
        let (sealed, bases) = draft
            .seal_after(bases, &self.body, Recipient::Epoch(key.public()), &signer(profile), &Seeded::new(2))
            .unwrap();
        let mut read = verify(&sealed.bytes, profile, Predecessor::Unchecked).unwrap();
        read.link_base(&self.manifests);
        assert_eq!((read.head(), &read.open_body(&key).unwrap()), (&sealed.head, &self.body));
        assert_eq!(read.root_of(&ids, &self.body), Some(root));
        assert_eq!((read.head().class_count(), read.head().class_tags()), (CLASSES as u64, class(1).tags));
        self.manifests.push(read);
        self.bases = bases;
        sealed.bytes
    }

    fn needs(&self) -> &[u64] {
        self.manifests.last().unwrap().head().bases()
    }
}

#[test]
fn size_depends_on_the_change_and_not_on_the_length_of_the_history() {
    let mut history = History::new(CipherSuite::Blake3);
    let (mut bytes, mut depth) = (0, 0);
    for round in 0..80 {
        history.change(round * 2..round * 2 + 2);
        bytes += history.write(false).len();
        let unchanged = history.write(false).len();
        assert!(unchanged <= 2_000, "{unchanged} bytes in round {round}");
        depth = depth.max(history.needs().len());
    }
    assert!(bytes / 80 <= 2_000, "{bytes}");
    assert!((BASES_MAX - 1..=BASES_MAX).contains(&depth), "{depth}");
    history.change(0..CLASSES);
    history.write(false);
    assert!(history.write(false).len() <= 1_000);
}

#[test]
fn a_new_chain_or_outdated_bases_give_a_self_contained_manifest() {
    for profile in PROFILES {
        let mut history = History::new(profile);
        history.write(true);
        assert!(history.needs().is_empty());
        let outdated = history.bases.clone();
        history.write(false);
        assert_eq!(history.needs(), [2]);
        history.bases = outdated;
        history.write(false);
        assert!(history.needs().is_empty());
    }
}

#[test]
fn a_missing_or_substituted_base_is_named() {
    let mut history = History::new(CipherSuite::Blake3);
    let mut fork = history.clone();
    fork.write(false);
    history.change(0..20);
    let (second, third) = (history.write(false), history.write(false));
    assert_eq!(history.needs(), [1, 2]);
    let read = |bytes: &[u8]| verify(bytes, CipherSuite::Blake3, Predecessor::Unchecked).unwrap();
    for (earlier, missing) in [(vec![], 2), (fork.manifests, 2), (vec![read(&second)], 1)] {
        let mut manifest = read(&third);
        manifest.link_base(&earlier);
        assert_eq!(manifest.missing_base(), Some(missing));
        assert_eq!(manifest.open_body(&epoch(CipherSuite::Blake3)).unwrap_err().code(), Code::Damaged);
    }
}

#[test]
fn every_changed_byte_is_detected_without_the_base() {
    let file = History::new(CipherSuite::Blake3).write(false);
    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        assert!(verify(&changed, CipherSuite::Blake3, Predecessor::Unchecked).is_err(), "byte {at}");
    }
}

#[test]
fn a_body_of_megabytes_has_a_small_delta_and_a_truncated_delta_is_refused() {
    let base: Vec<u8> = (0..80_000_u32).flat_map(|it| hex::encode(hash(&it.to_be_bytes())).into_bytes()).collect();
    let json = [b"changed", base.as_slice()].concat();
    let delta = compress(&json, Some(&base)).unwrap();
    assert!(delta.len() < 1_000, "{}", delta.len());
    assert_eq!(hash(&decompress(&delta, Some(&base)).unwrap()), hash(&json));
    assert!(decompress(&delta[..delta.len() - 1], Some(&base)).is_err());
    assert!(decompress(&delta, Some(b"{}")).is_err());
}
