//! Verifies the bundles in a directory without a key: volumes, signatures and chains of manifests, packs and segments.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::PackId;
use strongroom_core::manifest::PackRef;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::bundle::backend::BundledSource;
use strongroom_repository::bundle::directory::{Bundles, REPLACE_VOLUMES};
use strongroom_repository::verify::read_heads;
use strongroom_repository::verify::scrub::scrub;

use super::BundleSummary;
use crate::Client;

/// The result of verifying a directory of bundles.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Verification {
    /// Whether there are no faults.
    pub ok: bool,
    /// The bundles whose index can be read, the oldest first.
    pub bundles: Vec<BundleSummary>,
    /// What is missing or damaged.
    pub faults: Vec<String>,
}

impl Verification {
    /// The error with which the command ends, if there are faults.
    pub fn failure(&self) -> Option<Failure> {
        let first = self.faults.first()?;
        let what = format!("the verification found {}", text::plural(self.faults.len() as u64, "fault", "faults"));
        Some(Failure::because(Code::VerifyFailed, what, first.clone()).advise(REPLACE_VOLUMES))
    }
}

/// Reads every byte. With `allows_missing_base`, an incremental bundle is verified without the bundles that it needs.
pub fn verify(client: &Client, directory: &Path, allows_missing_base: bool) -> Result<Verification, Failure> {
    let bundles = Bundles::open(directory)?;
    let mut faults = bundles.check_volumes(client)?;
    // The contents of damaged volumes would only repeat their faults.
    if faults.is_empty() {
        let entries = || bundles.all.values().flat_map(|it| &it.index).flat_map(|index| &index.sources);
        let absent = entries().flat_map(|it| &it.base_packs).filter(|(_, base)| !bundles.all.contains_key(base));
        let (absent, sources) = (absent.map(|(pack, _)| *pack).collect(), bundles.sources());
        let unread = entries().filter(|entry| sources.iter().all(|it| it.id != entry.id));
        faults.extend(unread.map(|entry| format!("the keyring of {} can't be read", text::shown(&entry.name))));
        for source in &sources {
            let found = check_source(source, &absent)?;
            faults.extend(found.into_iter().map(|fault| format!("{}: {fault}", text::shown(&source.name))));
        }
    }
    if !allows_missing_base {
        faults.extend(bundles.missing_bases());
    }
    let summaries =
        bundles.all.values().filter_map(|it| Some(BundleSummary::of(&it.volumes.layout, it.index.as_ref()?)));
    Ok(Verification { ok: faults.is_empty(), bundles: summaries.collect(), faults })
}

/// Sequence numbers, each with the packs that its snapshot needs.
type PacksBySnapshot = Vec<(u64, Vec<PackRef>)>;

/// The packs that a source's snapshots need according to its signed manifests, and the faults of those manifests.
pub fn needed_packs(source: &BundledSource) -> Result<(PacksBySnapshot, Vec<String>), Failure> {
    let heads = read_heads(&source.depot, &|id| source.keyring.signers(id).to_vec());
    let mut heads = heads.attempt(|| format!("can't read the manifests of {}", text::shown(&source.name)))?;
    heads.set_tombstones(BTreeMap::from([(source.id, source.tombstones())]));
    let faults = heads.findings.iter().filter(|it| it.is_fault() && !heads.is_collected_gap(it));
    let mut faults: Vec<String> = faults.map(ToString::to_string).collect();
    let mut needed = Vec::new();
    heads.follow_packs(source.id, |manifest, packs| {
        let sequence = manifest.head().sequence;
        if let Some(packs) = packs.filter(|_| source.snapshots.contains(sequence)) {
            needed.push((sequence, packs.packs().copied().collect()));
        }
    });
    if faults.is_empty() && needed.len() as u64 != source.snapshots.count() {
        faults.push("the index lists snapshots whose manifests are missing".to_owned());
    }
    Ok((needed, faults))
}

/// `absent` are the packs of base bundles that are not in the directory.
fn check_source(source: &BundledSource, absent: &BTreeSet<PackId>) -> Result<Vec<String>, Failure> {
    let (needed, mut faults) = needed_packs(source)?;
    let needed: BTreeMap<PackId, PackRef> = needed.into_iter().flat_map(|(_, it)| it).map(|it| (it.pack, it)).collect();
    let mut read = BTreeSet::new();
    let scrubbed = scrub(&source.depot, &needed.values().copied().collect::<Vec<_>>(), &mut |pack, _| {
        read.insert(pack);
    });
    faults.extend(scrubbed.attempt(|| "can't read the bundle's packs")?.findings.iter().map(ToString::to_string));
    let missing = needed.keys().filter(|pack| !read.contains(pack) && !absent.contains(pack));
    faults.extend(missing.map(|pack| format!("the pack {pack} is missing")));
    let segments = source.segments_in(&source.depot)?;
    faults.extend(segments.files().filter_map(|(_, file)| Some(file.err()?.chain().join(": "))));
    Ok(faults)
}
