//! Finds the files that only forgotten snapshots need. Their damage is a warning, because nothing retained is lost.

use std::collections::BTreeSet;

use strongroom_core::id::SourceId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_repository::verify::{Finding, Heads};
use strongroom_retention::Sequences;

/// The forgotten snapshots of a source on which no retained one is based.
fn unneeded(heads: &Heads, source: SourceId) -> Sequences {
    let forgotten = heads.tombstones.get(&source).map_or_default(|it| it.forgotten.ranges());
    let full: Sequences = heads
        .of_source(source)
        .map(VerifiedManifest::head)
        .filter(|it| it.restarts_packs)
        .map(|it| it.sequence)
        .collect();
    let before_a_full_one =
        |&(first, last): &(u64, u64)| Some((first, full.floor(last.saturating_add(1))?.checked_sub(1)?));
    forgotten.iter().filter_map(before_a_full_one).collect::<Vec<_>>().into()
}

/// The ids of the packs that those snapshots have added.
pub(super) fn unneeded_packs(heads: &Heads) -> BTreeSet<String> {
    let of_source = |source: &SourceId| {
        let unneeded = unneeded(heads, *source);
        heads.of_source(*source).map(VerifiedManifest::head).filter(move |it| unneeded.contains(it.sequence))
    };
    heads.tombstones.keys().flat_map(of_source).flat_map(|it| &it.packs_added).map(|it| it.pack.to_string()).collect()
}

/// Whether a finding is about the manifest of one of them.
pub(super) fn is_about_unneeded_manifest(heads: &Heads, finding: &Finding) -> bool {
    match *finding {
        Finding::BadManifest { source, sequence, .. } | Finding::MissingManifest { source, sequence } => {
            unneeded(heads, source).contains(sequence)
        }
        _ => false,
    }
}
