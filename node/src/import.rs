//! Copies the contents of bundles back: into the depot that lost them, or into a new room.
//!
//! Only files that the target lacks, or holds damaged, are written. Snapshots that retention has deleted there stay deleted.

mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::PackId;
use strongroom_core::manifest::{PackRef, Predecessor, UnverifiedManifest};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::observer::Operation;
use strongroom_operations::protect::bundle::verify::needed_packs;
use strongroom_repository::Depot;
use strongroom_repository::backend::BackendError;
use strongroom_repository::bundle::backend::BundledSource;
use strongroom_repository::bundle::copy::copy_pack;
use strongroom_repository::bundle::directory::{Bundles, damaged};
use strongroom_repository::segments::SegmentName;
use strongroom_repository::verify::scrub_pack;
use target::Target;

/// What to import, and where.
pub struct ImportRequest<'a> {
    /// The directory of the volumes.
    pub directory: &'a Path,
    /// The sources to import; empty for all.
    pub sources: &'a [String],
    /// A depot's directory or bucket, instead of the room.
    pub depot: Option<&'a Path>,
    /// The jurisdiction of a new room, instead of the bundle's.
    pub jurisdiction: Option<&'a str>,
    /// Write nothing.
    pub is_plan_only: bool,
}

/// What an import did, or would do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Imported {
    /// Whether it was done.
    pub done: bool,
    /// The room or depot.
    pub target: String,
    /// Whether the room is created.
    pub new_room: bool,
    /// Each source.
    pub sources: Vec<ImportedSource>,
}

/// The files of one source that an import writes.
#[derive(Serialize, schemars::JsonSchema)]
pub struct ImportedSource {
    /// The source's name.
    pub source: String,
    /// Its snapshots in the bundles that the target has afterwards.
    pub snapshots: u64,
    /// Those that retention has deleted in the target, which are left out.
    pub deleted: u64,
    /// The manifests that are written.
    pub manifests: u64,
    /// The packs that are written. A journal segment counts as one.
    pub packs: u64,
    /// Their size.
    pub bytes: u64,
}

/// Imports the bundles in a directory, all of whose volumes must be intact. It can be repeated.
pub fn import(client: &Client, request: &ImportRequest<'_>) -> Result<Imported, Failure> {
    let bundles = Bundles::open(request.directory)?;
    let faults = [bundles.check_volumes(client)?, bundles.missing_bases()].concat();
    if !faults.is_empty() {
        return Err(damaged("nothing was imported", &faults));
    }
    let sources = named(bundles.sources(), request.sources)?;
    let target = Target::find(client, request, &sources)?;
    let plan = |source| Plan::of(source, target.existing(source)?.as_ref());
    let plans = sources.iter().map(plan).collect::<Result<Vec<_>, _>>()?;
    let imported = Imported {
        done: !request.is_plan_only,
        target: target.name(),
        new_room: target.is_new_room(),
        sources: plans.iter().map(Plan::summary).collect(),
    };
    if !request.is_plan_only {
        let progress = Arc::new(Progress::default());
        let _tracker = client.track(Operation::Query, "importing the bundle".to_owned(), &progress);
        target.fill(client, &sources, &|source, depot| {
            plans.iter().filter(|it| it.source.id == source.id).try_for_each(|it| it.apply(depot, &progress))
        })?;
    }
    Ok(imported)
}

fn named(mut sources: Vec<BundledSource>, names: &[String]) -> Result<Vec<BundledSource>, Failure> {
    if let Some(unknown) = names.iter().find(|name| sources.iter().all(|it| it.name != **name)) {
        let known: Vec<String> = sources.iter().map(|it| text::shown(&it.name)).collect();
        return Err(Failure::new(Code::NotFound, format!("the bundle has no source {}", text::shown(unknown)))
            .advise(format!("Its sources are: {}.", known.join(", "))));
    }
    sources.retain(|it| names.is_empty() || names.contains(&it.name));
    Ok(sources)
}

/// The bundled segments of which the target has no intact copy, with their sizes.
fn missing_segments(source: &BundledSource, target: Option<&Depot>) -> Result<BTreeMap<SegmentName, u64>, Failure> {
    let bundled = source.segments_in(&source.depot)?;
    let sizes = bundled.files().map(|(name, file)| Ok((name, file?.len() as u64)));
    let mut missing = sizes.collect::<Result<BTreeMap<_, _>, Failure>>()?;
    if let Some(target) = target.filter(|_| !missing.is_empty()) {
        let mut stored = source.segments_in(target)?;
        stored.retain(|name| missing.contains_key(&name));
        let intact: BTreeSet<_> = stored.files().filter_map(|(name, file)| file.is_ok().then_some(name)).collect();
        missing.retain(|name, _| !intact.contains(name));
    }
    Ok(missing)
}

/// The files of one source to write, each with whether it replaces a damaged one.
struct Plan<'a> {
    source: &'a BundledSource,
    deleted: u64,
    packs: Vec<(PackRef, bool)>,
    manifests: Vec<(u64, bool)>,
    /// The journal segments, with their sizes.
    segments: BTreeMap<SegmentName, u64>,
}

impl<'a> Plan<'a> {
    fn of(source: &'a BundledSource, target: Option<&Depot>) -> Result<Self, Failure> {
        let what = || format!("can't compare {} with the target", text::shown(&source.name));
        let (needed, faults) = needed_packs(source)?;
        if !faults.is_empty() {
            return Err(damaged("nothing was imported", &faults));
        }
        let tombstones = target.map(|it| it.tombstones(source.id)).transpose().attempt(what)?.unwrap_or_default();
        let (prunable, collected) = (tombstones.prunable(), tombstones.collected);
        let needed = needed.into_iter().filter(|(sequence, _)| !collected.contains(*sequence));
        let needed: BTreeMap<PackId, PackRef> = needed.flat_map(|(_, it)| it).map(|it| (it.pack, it)).collect();
        let deleted = source.snapshots.within(&collected).count();
        let mut segments = missing_segments(source, target)?;
        segments.retain(|name, _| !collected.contains(name.base_sequence));
        let mut plan = Self { source, deleted, packs: Vec::new(), manifests: Vec::new(), segments };
        for pack in needed.into_values() {
            match target.map(|it| scrub_pack(it.backend().as_ref(), pack.pack, Some(pack.root))) {
                None | Some(Err(BackendError::NoPack { .. })) => plan.packs.push((pack, false)),
                Some(found) => plan.packs.extend(found.attempt(what)?.map(|_| (pack, true))),
            }
        }
        // Nothing of an erased source is written.
        for sequence in source.depot.sequences(source.id).attempt(what)? {
            match target.map(|it| it.backend().read_manifest(source.id, sequence)) {
                _ if deleted == source.snapshots.count() || prunable.contains(sequence) => {}
                None | Some(Err(BackendError::NoManifest { .. })) => plan.manifests.push((sequence, false)),
                Some(found) => {
                    let is_damaged = plan.is_damaged(sequence, &found.attempt(what)?)?;
                    plan.manifests.extend(is_damaged.then_some((sequence, true)));
                }
            }
        }
        Ok(plan)
    }

    /// Compares a manifest of the target with the bundle's. Another valid one in its place is an error.
    fn is_damaged(&self, sequence: u64, stored: &[u8]) -> Result<bool, Failure> {
        let BundledSource { id, name, depot, keyring, .. } = self.source;
        if depot.backend().read_manifest(*id, sequence).attempt(|| "can't read the bundle")? == stored {
            return Ok(false);
        }
        let parsed = UnverifiedManifest::parse(stored);
        if parsed.and_then(|it| it.verify(keyring.signers(*id), Predecessor::Unchecked)).is_err() {
            return Ok(true);
        }
        let what =
            format!("the target has another snapshot than the bundle as number {sequence} of {}", text::shown(name));
        Err(Failure::new(Code::ChainGap, what).advise(
            "Nothing was imported. Import into a new room with --room DIR --key FILE, or use `strongroom rescue`.",
        ))
    }

    fn summary(&self) -> ImportedSource {
        ImportedSource {
            source: self.source.name.clone(),
            snapshots: self.source.snapshots.count() - self.deleted,
            deleted: self.deleted,
            manifests: self.manifests.len() as u64,
            packs: (self.packs.len() + self.segments.len()) as u64,
            bytes: self.packs.iter().map(|(pack, _)| pack.bytes).chain(self.segments.values().copied()).sum(),
        }
    }

    /// Writes the keyring, then packs, then the manifests that need them, and last the journal.
    fn apply(&self, target: &Depot, progress: &Progress) -> Result<(), Failure> {
        let (BundledSource { id, name, depot, keyring, .. }, files) = (self.source, target.backend());
        let what = || format!("can't import {}", text::shown(name));
        if self.deleted == self.source.snapshots.count() {
            return Ok(());
        }
        let stored = target.read_keyring().attempt(what)?;
        if stored
            .as_ref()
            .is_none_or(|it| it.sources().all(|known| known != *id) || it.epoch_number() < keyring.epoch_number())
        {
            let merged = stored.map_or_else(|| Some(keyring.clone()), |it| it.merged_with(keyring));
            let merged = merged.filter(|it| it.epoch_number() >= keyring.epoch_number());
            let contradicts = || Failure::new(Code::KeyringModified, "the bundle's keyring contradicts the target's");
            target.put_keyring(&merged.ok_or_else(contradicts)?).attempt(what)?;
        }
        for (pack, replaces) in &self.packs {
            if *replaces {
                files.quarantine(pack.pack).attempt(what)?;
            }
            let mut sink = files.put_pack(pack.pack).attempt(what)?;
            copy_pack(depot, *pack, progress, &mut |bytes| sink.write(bytes).attempt(what))?;
            sink.commit().attempt(what)?;
        }
        for (sequence, replaces) in &self.manifests {
            let bytes = depot.backend().read_manifest(*id, *sequence).attempt(what)?;
            if *replaces {
                files.repair_manifest(*id, *sequence, &bytes).attempt(what)?;
            } else {
                target.put_manifest(&bytes).attempt(what)?;
            }
        }
        let mut segments = self.source.segments_in(depot)?;
        segments.retain(|name| self.segments.contains_key(&name));
        for (segment, file) in segments.files() {
            let bytes = file?;
            if !files.put_segment(*id, segment, &bytes).attempt(what)? {
                files.repair_segment(*id, segment, &bytes).attempt(what)?;
            }
        }
        Ok(())
    }
}
