//! How many manifests a selector reads, and which gaps in a history are faults.

use std::sync::Arc;

use strongroom_core::digest::CipherSuite;
use strongroom_core::manifest::ManifestDraft;
use strongroom_platform::disk::SimDisk;

use super::catalog::CatalogEntry;
use super::*;
use crate::backend::StoredFile;
use crate::testing::{Domain, SOURCE};

const HOUR_US: i64 = 3_600_000_000;

/// Hourly snapshots, of which numbers 1, 11, 21 and so on are full ones.
struct History {
    domain: Domain,
    depot: Depot,
    entries: Vec<CatalogEntry>,
}

impl History {
    fn new(count: u64) -> Self {
        let domain = Domain::new(CipherSuite::Blake3, 1);
        let depot = domain.depot(Arc::new(SimDisk::from_seed(1))).unwrap();
        let mut history = Self { domain, depot, entries: Vec::new() };
        for sequence in 1..=count {
            history.depot.put_manifest(&history.sign(sequence)).unwrap();
            let ManifestHead { snapshot, started: taken, .. } = history.head(sequence);
            history.entries.push(CatalogEntry { snapshot, source: SOURCE, sequence, taken, tags: None });
        }
        history
    }

    fn head(&self, sequence: u64) -> ManifestHead {
        self.depot.read_manifest(SOURCE, sequence).unwrap().claimed_head().clone()
    }

    /// A new manifest that follows the stored one before it.
    fn sign(&self, sequence: u64) -> Vec<u8> {
        let draft = self.domain.draft(sequence, (sequence > 1).then(|| self.head(sequence - 1).hash()), &[]);
        let started = WallTime(1_700_000_000_000_000 + sequence.cast_signed() * HOUR_US);
        self.domain
            .seal(ManifestDraft { restarts_packs: sequence % 10 == 1, started, finished: started, ..draft })
            .bytes
    }

    fn delete(&self, sequence: u64) {
        self.depot.backend().delete(StoredFile::Manifest(SOURCE, sequence)).unwrap();
    }

    fn collect(&self, first: u64, last: u64) {
        let tombstones = Tombstones { collected: Sequences::range(first, last), ..Tombstones::default() };
        self.depot.update_tombstones(SOURCE, &tombstones).unwrap();
        tombstones.prunable().numbers().for_each(|it| self.delete(it));
    }

    fn open(&self) -> Manifests {
        let signers = Signers::of_source(SOURCE, self.domain.signers());
        let mut manifests = Manifests::open(&self.depot, &signers, WallTime(1_800_000_000_000_000)).unwrap();
        manifests.set_names(BTreeMap::from([(SOURCE, "cmdb".to_owned())]));
        manifests.suspects.insert(SOURCE, SuspectSummary::default());
        manifests.catalog = Catalog::new(self.entries.clone());
        manifests
    }

    fn selectors(&self, back: usize) -> [String; 4] {
        let entry = self.entries.iter().nth_back(back).unwrap();
        let at = |offset| format!("cmdb@{}", WallTime(entry.taken.0 + offset).to_rfc3339());
        [format!("latest~{back}"), entry.snapshot.to_string().chars().take(8).collect(), at(0), at(HOUR_US / 2)]
    }
}

#[test]
fn a_selector_reads_the_same_number_of_manifests_however_long_the_history_is() {
    let reads = |count: u64| -> Vec<u64> {
        let history = History::new(count);
        let cost = |(selector, sequence): (String, u64)| {
            let (before, manifests) = (history.depot.backend().reads().so_far(), history.open());
            let head = manifests.select(&selector).unwrap().head();
            assert_eq!(head.sequence, sequence, "{selector}");
            assert!(manifests.needed_packs(head).is_some());
            (history.depot.backend().reads().so_far() - before).reads
        };
        let selectors =
            [0, 23].into_iter().flat_map(|back| history.selectors(back).map(|it| (it, count - back as u64)));
        selectors.chain([("cmdb@last-good".to_owned(), count)]).map(cost).collect()
    };
    let short = reads(50);
    assert!(short.iter().all(|it| *it <= 20), "{short:?}");
    assert_eq!(reads(200), short);
}

#[test]
fn reading_on_demand_selects_the_same_as_reading_all() {
    let mut history = History::new(40);
    history.collect(14, 20);
    history.delete(25);
    history.depot.backend().repair_manifest(SOURCE, 40, b"corrupt").unwrap();
    let selectors: Vec<String> = (0..40).step_by(3).flat_map(|back| history.selectors(back)).collect();
    history.entries.iter_mut().take(10).for_each(|it| it.taken.0 += 20 * HOUR_US);
    let all = history.open();
    all.read_all().unwrap();
    for selector in selectors {
        let selected = |manifests: &Manifests| {
            let head = manifests.select(&selector).map_err(|it| it.code())?.head();
            Ok::<_, Code>((head.sequence, manifests.needed_packs(head)))
        };
        assert_eq!(selected(&history.open()), selected(&all), "{selector}");
    }
}

#[test]
fn tampering_is_found_on_both_sides_of_pruned_manifests() {
    let findings = |tamper: &dyn Fn(&History)| {
        let history = History::new(22);
        history.collect(4, 10);
        tamper(&history);
        history.open().findings().to_vec()
    };
    let missing = |sequence| [Finding::MissingManifest { source: SOURCE, sequence }];
    assert!(findings(&|_| ()).is_empty());
    for sequence in [3, 4, 11] {
        assert_eq!(findings(&|it| it.delete(sequence)), missing(sequence));
    }
    let forked = findings(&|it| it.depot.backend().repair_manifest(SOURCE, 3, &it.sign(3)).unwrap());
    assert!(matches!(forked[..], [Finding::BadManifest { sequence: 4, .. }]), "{forked:?}");
    let swapped = findings(&|it| it.depot.backend().repair_manifest(SOURCE, 11, &it.sign(21)).unwrap());
    assert!(matches!(swapped[..], [Finding::BadManifest { sequence: 11, .. }]), "{swapped:?}");
    assert_eq!(findings(&|it| it.collect(4, 12)), missing(12), "snapshot 13 needs it, whatever the tombstones say");

    let history = History::new(12);
    history.collect(4, 10);
    let mut manifests = history.open();
    manifests.set_tombstones(BTreeMap::new());
    assert_eq!(manifests.findings(), missing(5), "the coordinator's tombstones count");
}
