//! Finds the bundles in a directory by the headers of their volumes, and names the volumes that are missing or damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::disk::{Disk, RealDisk};

use super::index::{DOCUMENT_BYTES_MAX, Index};
use super::volume::{BadHeader, BundleId, HEADER_BYTES, Layout, SUFFIX, Volumes};
use crate::context::ReaderContext;

/// What to do about a volume that is missing or damaged.
pub const REPLACE_VOLUMES: &str =
    "Copy the named volumes into the directory again, from their media or from another copy of the bundle.";

/// A bundle of which at least one volume was found.
pub struct Bundle {
    /// The volumes that were found.
    pub volumes: Arc<Volumes>,
    /// `None` if it can't be read.
    pub index: Option<Index>,
}

/// The bundles in a directory.
pub struct Bundles {
    /// The bundles, the oldest first.
    pub all: BTreeMap<BundleId, Bundle>,
    /// The files that have a volume's ending but no valid header.
    unreadable: Vec<String>,
}

/// Whether a path is a volume, or a directory with volumes.
pub fn is_bundle(path: &Path) -> bool {
    let is_volume = |path: &Path| path.to_string_lossy().ends_with(SUFFIX) && path.is_file();
    is_volume(path)
        || std::fs::read_dir(path).is_ok_and(|mut all| all.any(|it| it.is_ok_and(|it| is_volume(&it.path()))))
}

impl Bundles {
    /// Reads the headers and indexes in a directory, or in the directory of a volume. Fails if there is no volume.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        if !is_bundle(path) {
            return Err(Failure::new(Code::NotFound, format!("there is no bundle in {}", path.display()))
                .advise(format!("Give the directory that holds the volumes, whose names end in {SUFFIX}.")));
        }
        let what = || format!("can't read the volumes in {}", path.display());
        let mut directory = std::path::absolute(path).attempt(what)?;
        if directory.is_file() {
            directory.pop();
        }
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&directory).attempt(what)?);
        let (mut found, mut unreadable) = (BTreeMap::<BundleId, Volumes>::new(), Vec::new());
        for name in disk.file_names("").attempt(what)?.into_iter().filter(|name| name.ends_with(SUFFIX)) {
            let mut header = [0; HEADER_BYTES];
            let read = disk.open_read(&name).and_then(|file| file.read_at(0, &mut header));
            let damaged = |why: &str| format!("the volume {} is damaged: {why}", text::shown(&name));
            match read.map(|()| Layout::parse(&header)) {
                Ok(Ok((layout, number))) => {
                    let new = || Volumes { disk: Arc::clone(&disk), layout, files: BTreeMap::new() };
                    let volumes = found.entry(layout.bundle).or_insert_with(new);
                    if volumes.layout == layout {
                        volumes.files.entry(number).or_insert(name);
                    } else {
                        unreadable.push(damaged("its header contradicts the other volumes"));
                    }
                }
                Ok(Err(BadHeader::Version(version))) => {
                    let what = format!("the volume {} has the unknown format version {version}", text::shown(&name));
                    return Err(Failure::new(Code::UnknownFormat, what));
                }
                Ok(Err(BadHeader::Damaged)) => unreadable.push(damaged("its header is invalid")),
                Err(error) => unreadable.push(damaged(&error.to_string())),
            }
        }
        let with_index = |(id, volumes)| (id, Bundle { index: read_index(&volumes), volumes: Arc::new(volumes) });
        Ok(Self { all: found.into_iter().map(with_index).collect(), unreadable })
    }

    /// Reads every volume, and names those that are missing or damaged.
    pub fn check_volumes(&self, context: &dyn ReaderContext) -> Result<Vec<String>, Failure> {
        let progress = Arc::new(Progress::default());
        let _tracker = context.show_progress("checking the volumes", &progress);
        let mut faults = self.unreadable.clone();
        for (id, Bundle { volumes, index }) in &self.all {
            for number in volumes.layout.numbers() {
                if progress.stop.load(Ordering::Relaxed) {
                    return Err(Failure::new(Code::Interrupted, "reading was interrupted"));
                }
                faults.extend(volumes.check(number));
                progress.bytes.fetch_add(volumes.layout.file_bytes(number), Ordering::Relaxed);
            }
            faults.extend(index.is_none().then(|| format!("the index of the bundle {id} can't be read")));
        }
        Ok(faults)
    }

    /// Names the earlier bundles that are needed and are not here.
    pub fn missing_bases(&self) -> Vec<String> {
        let needed: BTreeSet<BundleId> = self.all.values().flat_map(|it| &it.index).flat_map(Index::needs).collect();
        let missing = needed.into_iter().filter(|base| !self.all.contains_key(base));
        missing
            .map(|base| format!("the base bundle {base} is missing: its volumes are named {base}-*{SUFFIX}"))
            .collect()
    }

    /// The newest bundle, as the base of an incremental one. Only the volumes with its index must be there.
    pub fn into_base(mut self) -> Result<(BundleId, Index), Failure> {
        let unusable = |why: String| {
            Failure::because(Code::Damaged, "the base bundle can't be used", why)
                .advise("Put its first volumes back, or leave --base out to create a full bundle.")
        };
        let Some((id, Bundle { volumes, index })) = self.all.pop_last() else {
            return Err(unusable(self.unreadable.join("; ")));
        };
        if let Some(fault) = volumes.layout.spanned(0, volumes.layout.index_bytes).find_map(|it| volumes.check(it)) {
            return Err(unusable(fault));
        }
        Ok((id, index.ok_or_else(|| unusable("its index can't be read".to_owned()))?))
    }
}

fn read_index(volumes: &Volumes) -> Option<Index> {
    let length = Some(volumes.layout.index_bytes).filter(|bytes| *bytes <= DOCUMENT_BYTES_MAX)?;
    let mut json = vec![0; usize::try_from(length).ok()?];
    volumes.read_at(0, &mut json).ok()?;
    serde_json::from_slice(&json).ok()
}

/// The failure of an operation that some faults of volumes prevent.
pub fn damaged(what: impl Into<String>, faults: &[String]) -> Failure {
    let mut named = faults.iter().take(5).cloned().collect::<Vec<_>>();
    named.extend((faults.len() > 5).then(|| format!("and {} more", faults.len() - 5)));
    Failure::because(Code::Damaged, what, named.join("; ")).advise(REPLACE_VOLUMES)
}
