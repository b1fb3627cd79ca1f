//! Plans and writes a bundle.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::PackId;
use strongroom_model::evidence::DisclosureKind;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_repository::backend::BackendError;
use strongroom_repository::bundle::copy::copy_pack;
use strongroom_repository::bundle::directory::Bundles;
use strongroom_repository::bundle::index::{Extent, Index, Newest, SourceEntry};
use strongroom_repository::bundle::volume::{BundleId, Layout, VOLUME_BYTES_MIN, VOLUMES_MAX, VolumeWriter};
use strongroom_residency::{Countries, Location};

use super::BundleSummary;
use super::selection::{Selected, select};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::observer::Operation;
use crate::installation::source_url;
use crate::read::disclosure::Disclosure;
use crate::read::reader_site::{host_location, named_location};

/// What to put into a bundle, and where.
pub struct CreateRequest<'a> {
    /// Snapshot selectors, or names of sources for their newest snapshots. Empty for every source.
    pub selectors: &'a [String],
    /// Take every retained snapshot of those sources.
    pub all_snapshots: bool,
    /// The directory for the volumes.
    pub output: &'a Path,
    /// The size of a volume.
    pub volume_bytes: u64,
    /// A directory whose newest bundle is the base of an incremental one.
    pub base: Option<&'a Path>,
    /// The site or country in which the bundle will be kept, if that is not this host's.
    pub destination: Option<&'a str>,
    /// Write nothing.
    pub is_plan_only: bool,
}

/// A bundle that was planned or written.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Created {
    /// Whether it was written.
    pub done: bool,
    /// The directory of its volumes.
    pub directory: String,
    /// Its contents.
    #[serde(flatten)]
    pub summary: BundleSummary,
}

/// Writes the volumes of a new bundle. A failure leaves none behind.
pub fn create(client: &Client, request: &CreateRequest<'_>) -> Result<Created, Failure> {
    validate(client, request)?;
    let base = request.base.map(|path| Bundles::open(path).map_err(no_base)?.into_base()).transpose()?;
    client.require_installation()?;
    let selectors = selectors(client, &mut Coordinator::look(client)?, request)?;
    let mut selected = select(client, &selectors, request.all_snapshots)?;
    let mut coordinator = Coordinator::look(client)?;
    selected.sort_by(|a, b| a.name.cmp(&b.name));
    let places = Places::read(client, &mut coordinator, request.destination)?;
    let countries = selected.iter().map(|it| places.require_allowed(&mut coordinator, it));
    let countries = countries.collect::<Result<Vec<_>, _>>()?;
    // Without this information, the bundle also gets the absorbed segments.
    let absorbing: Vec<_> =
        selected.iter().map(|it| coordinator.absorbing(&it.newest.source.to_string()).unwrap_or_default()).collect();
    drop(coordinator);
    selected.iter_mut().zip(&absorbing).try_for_each(|(it, absorbing)| it.select_segments(client, absorbing))?;
    let in_base = base.map_or_default(|(id, index)| index.holders(id));
    let Contents { sources, documents, bytes } = Contents::of(&selected, countries, &in_base)?;
    let index = Index { jurisdiction: places.destination.jurisdiction, sources };
    let json = serde_json::to_vec(&index).attempt(|| "can't encode the bundle's index")?;
    let random = random_array(client.entropy.as_ref()).attempt(|| "can't generate an id for the bundle")?;
    let layout = Layout {
        bundle: BundleId { created_us: client.clock.wall().0, random: u32::from_be_bytes(random) },
        volume_bytes: request.volume_bytes,
        stream_bytes: json.len() as u64 + bytes,
        index_bytes: json.len() as u64,
    };
    if layout.count() > VOLUMES_MAX {
        let what = format!("the bundle would have {} volumes; the limit is {VOLUMES_MAX}", layout.count());
        return Err(Failure::new(Code::Usage, what).advise("Give a larger --volume-size."));
    }
    let (summary, directory) = (BundleSummary::of(&layout, &index), request.output.display().to_string());
    require_space(request.output, summary.bytes)?;
    if !request.is_plan_only {
        let what = || format!("can't write the bundle into {directory}");
        let name = layout.bundle.to_string();
        let mut writer = VolumeWriter::new(Arc::new(RealDisk::create(request.output).attempt(what)?), layout);
        for it in &selected {
            let summary = format!("{name} snapshots={} in={}", it.snapshots.count(), index.jurisdiction);
            Disclosure { kind: DisclosureKind::Bundle, source: it.newest.source, summary, details: None }
                .record_or_refuse(client, "bundle")?;
        }
        let progress = Arc::new(Progress::default());
        let _tracker = client.track(Operation::Query, "writing the bundle".to_owned(), &progress);
        let mut write = |bytes: &[u8]| writer.write(bytes).attempt(what);
        write(&json)?;
        write(&documents)?;
        for source in &selected {
            for pack in source.packs.values().filter(|it| !in_base.contains_key(&it.pack)) {
                copy_pack(&source.depot, *pack, &progress, &mut write)?;
            }
            source.segments.files().try_for_each(|(_, file)| write(&file?))?;
        }
        writer.finish().attempt(what)?;
    }
    Ok(Created { done: !request.is_plan_only, directory, summary })
}

fn validate(client: &Client, request: &CreateRequest<'_>) -> Result<(), Failure> {
    if request.volume_bytes < VOLUME_BYTES_MIN {
        let what = format!("--volume-size is {} bytes; the minimum is {VOLUME_BYTES_MIN}", request.volume_bytes);
        return Err(Failure::new(Code::Usage, what).advise("Give a size with a unit, such as 500MB or 4GiB."));
    }
    if request.output.to_string_lossy().contains("://") || request.output.is_file() {
        let what = format!(
            "--output {} is not a directory",
            source_url::redact_word(&client.connectors, &request.output.to_string_lossy())
        );
        return Err(Failure::new(Code::Usage, what).advise("Give a local directory; it is created if it is missing."));
    }
    Ok(())
}

fn no_base(failure: Failure) -> Failure {
    let next = "Give --base the directory of an earlier bundle, or leave it out to create a full bundle.";
    if failure.code() == Code::NotFound { failure.advise(next) } else { failure }
}

fn require_space(output: &Path, bytes: u64) -> Result<(), Failure> {
    let output = std::path::absolute(output).attempt(|| "--output is not a valid path")?;
    let existing = output.ancestors().find(|it| it.is_dir()).and_then(|it| RealDisk::open(it).ok());
    let Some(free) = existing.and_then(|disk| disk.free_space().ok()).filter(|free| *free < bytes) else {
        return Ok(());
    };
    let (needed, free) = (text::size(bytes), text::size(free));
    Err(Failure::new(Code::NoSpace, format!("the bundle needs {needed}, and {} has {free} free", output.display()))
        .advise("Give another --output, select fewer snapshots, or create an incremental bundle with --base."))
}

/// Replaces the name of a source by the selector of its newest snapshot.
fn selectors(
    client: &Client,
    coordinator: &mut Coordinator,
    request: &CreateRequest<'_>,
) -> Result<Vec<String>, Failure> {
    let sources = coordinator.sources()?;
    if let Some(one) = request.selectors.iter().find(|it| request.all_snapshots && !sources.contains_key(*it)) {
        let what = format!("--all-snapshots takes names of sources, and {} is not one", text::shown(one));
        return Err(Failure::new(Code::Usage, what).advise("List the sources with `strongroom source ls`."));
    }
    let latest = |it: &String| if sources.contains_key(it) { format!("{it}@latest") } else { it.clone() };
    let mut selectors: Vec<String> = request.selectors.iter().map(latest).collect();
    for (name, row) in sources.iter().filter(|_| request.selectors.is_empty()) {
        if coordinator.snapshots(&row.source)?.is_empty() {
            client.warn(format!("{name} has no snapshot, and is left out"));
        } else {
            selectors.push(latest(name));
        }
    }
    if selectors.is_empty() {
        let next = coordinator.removed_sources()?.first().map_or_else(
            || "Take one with `strongroom backup SOURCE`.".to_owned(),
            |row| format!("For a removed or imported source, name a snapshot: {}@latest", rows::name(row)),
        );
        return Err(
            Failure::new(Code::NotFound, "no registered source has a snapshot to put into a bundle").advise(next)
        );
    }
    Ok(selectors)
}

/// Where the volumes are written, and where they are kept.
struct Places {
    host: Option<Location>,
    destination: Location,
}

impl Places {
    fn read(client: &Client, coordinator: &mut Coordinator, destination: Option<&str>) -> Result<Self, Failure> {
        coordinator.require_verified()?;
        let host = host_location(client, coordinator)?;
        let named = destination.map(|text| named_location(coordinator, "--destination", text)).transpose()?;
        let unknown = || {
            Failure::new(
                Code::ResidencyRefused,
                "this host's site is unknown, so the bundle's residency can't be checked",
            )
            .advise(
                "Say where the bundle will be kept with --destination: a site's name, or a country code such as DE.",
            )
        };
        Ok(Self { destination: named.or_else(|| host.clone()).ok_or_else(unknown)?, host })
    }

    /// Refuses a source that may not be stored in both. Returns the countries in which it may.
    fn require_allowed(&self, coordinator: &mut Coordinator, source: &Selected) -> Result<Vec<String>, Failure> {
        let (name, residency) = (&source.name, coordinator.rules_of(&source.newest.source.to_string())?);
        for place in [&self.destination].into_iter().chain(&self.host) {
            let ruling = residency.site(place);
            if !ruling.is_allowed() {
                let what = format!("a bundle of {name} in {} is {ruling}", place.jurisdiction);
                return Err(Failure::new(Code::ResidencyRefused, what).advise(format!(
                    "Create and keep the bundle in a place that `strongroom policy explain {name}` allows, or leave the source out."
                )));
            }
        }
        let countries = residency.policy.storage_countries();
        Ok(if countries.is_empty() { self.require_at_host(name)? } else { countries }.into_iter().collect())
    }

    /// A removed or imported source may have no policy left, and then stays in this host's countries, which are returned.
    fn require_at_host(&self, name: &str) -> Result<Countries, Failure> {
        let host = self.host.as_ref().filter(|host| self.destination.countries.is_subset(&host.countries));
        host.map(|host| host.countries.clone()).ok_or_else(|| {
            let place = &self.destination.jurisdiction;
            let what = format!("a bundle of {name} in {place} is refused, because the source's policy is unknown");
            Failure::new(Code::ResidencyRefused, what)
                .advise("Create the bundle on a host at one of this installation's sites, without --destination.")
        })
    }
}

/// The stream after the index: all keyrings and manifests, then each source's packs and journal segments.
struct Contents {
    sources: Vec<SourceEntry>,
    documents: Vec<u8>,
    bytes: u64,
}

impl Contents {
    fn of(
        selected: &[Selected],
        countries: Vec<Vec<String>>,
        in_base: &BTreeMap<PackId, BundleId>,
    ) -> Result<Self, Failure> {
        let (mut sources, mut documents) = (Vec::new(), Vec::new());
        let mut add = |bytes: Vec<u8>| {
            let extent = Extent { offset: documents.len() as u64, bytes: bytes.len() as u64 };
            documents.extend(bytes);
            extent
        };
        for (Selected { name, depot, newest, snapshots, manifests, packs, erasures, .. }, countries) in
            selected.iter().zip(countries)
        {
            let (id, what) = (newest.source, || format!("can't read the keyring and manifests of {name}"));
            let keyring = depot.read_keyring().attempt(what)?.and_then(|it| it.part_of(id));
            let keyring =
                keyring.ok_or_else(|| Failure::new(Code::Damaged, format!("the depot has no keyring for {name}")))?;
            let keyring = add(keyring.to_json().attempt(what)?);
            let manifest = |(number, read): (u64, Result<_, BackendError>)| Ok((number, add(read.attempt(what)?)));
            sources.push(SourceEntry {
                id,
                name: name.clone(),
                countries,
                snapshots: snapshots.clone(),
                newest: Newest { snapshot: newest.snapshot, root: newest.root, started_us: newest.started.0 },
                keyring,
                manifests: depot
                    .read_manifests(id, manifests.numbers())
                    .map(manifest)
                    .collect::<Result<_, Failure>>()?,
                packs: BTreeMap::new(),
                erasures: erasures.clone(),
                segments: BTreeMap::new(),
                base_packs: packs.keys().filter_map(|pack| Some((*pack, *in_base.get(pack)?))).collect(),
            });
        }
        let mut bytes = documents.len() as u64;
        for (entry, source) in sources.iter_mut().zip(selected) {
            for pack in source.packs.values().filter(|it| !in_base.contains_key(&it.pack)) {
                entry.packs.insert(pack.pack, Extent { offset: bytes, bytes: pack.bytes });
                bytes += pack.bytes;
            }
            for (name, size) in &source.segment_bytes {
                entry.segments.insert(name.file_name(), Extent { offset: bytes, bytes: *size });
                bytes += size;
            }
        }
        Ok(Self { sources, documents, bytes })
    }
}
