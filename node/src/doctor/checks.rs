//! The individual checks. None makes a lasting change.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_backup::capture::inspection::InspectionReport;
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::seal::is_fips_module;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::keys::{FIPS_REMEDY, NO_FIPS_MODULE};
use strongroom_platform::disk::{Disk, DiskError, RealDisk, durable_write};
use strongroom_repository::backend::object::BucketLock;
use strongroom_repository::manifests::Signers;
use strongroom_repository::verify::{self, Finding};

use super::{Check, sockets};
use crate::layout::paths;
use crate::room::Room;

/// The name of the file that is written, synced and removed.
const PROBE: &str = "doctor-probe";
/// Writes of the probe; the median counts.
const PROBES: usize = 5;
/// A sync that is faster than this can't have reached the storage medium.
const SYNC_MIN: Duration = Duration::from_micros(20);
/// A sync that makes backups slow.
const SYNC_SLOW: Duration = Duration::from_millis(200);
/// Free space below which a backup may not fit.
const FREE_BYTES_LOW: u64 = 1 << 30;
/// The first of January 2026, when this program did not exist yet, in µs.
const EARLIEST: WallTime = WallTime(1_767_225_600_000_000);

/// Runs all checks, as far as there is a room.
pub(super) fn all(client: &Client) -> Vec<Check> {
    let installation = client.installation();
    let (defaults, is_up) = (&installation.defaults, installation.has_scheduler);
    let room = if is_up { defaults.has_owner.then(|| Room::beside_daemons(client)) } else { Some(Room::of(client)) };
    let mut checks = vec![clock(client), sockets::check()];
    if room.is_some() || defaults.agent.is_some() {
        checks.extend(tools(client));
    }
    match &room {
        Some(Ok(room)) => checks.extend(of_room(client, room)),
        Some(Err(failure)) => {
            checks.push(Check { code: Some(Code::NoRoom), ..failed("room", failure) });
            if !is_up {
                return checks;
            }
        }
        None => checks.extend(
            defaults.directory.iter().filter(|_| defaults.site.is_some()).flat_map(|it| of_joined_host(client, it)),
        ),
    }
    checks.extend(super::cluster::all(client, room.and_then(Result::ok).as_ref()));
    checks
}

fn of_room(client: &Client, room: &Room) -> Vec<Check> {
    let mut checks = vec![Check::ok("room", room.root().display().to_string())];
    checks.extend(volume(client, room.disk()));
    checks.push(permissions(room));
    checks.extend(room.require_own_depot().err().map(|failure| failed("depot", &failure)));
    checks.extend(caches(room).into_iter().chain(fips_module(room)).chain(store(room)));
    checks
}

fn of_joined_host(client: &Client, directory: &Path) -> Vec<Check> {
    match RealDisk::open(directory) {
        Ok(disk) => volume(client, &(Arc::new(disk) as _)),
        Err(error) => vec![disk_failed("free space", &error)],
    }
}

fn volume(client: &Client, disk: &Arc<dyn Disk>) -> Vec<Check> {
    let mut checks = Vec::new();
    match disk.free_space() {
        Ok(free) if free < FREE_BYTES_LOW => {
            checks.push(Check::warning(
                "free space",
                format!("{} left", text::size(free)),
                "Free space on the room's volume.",
            ));
        }
        Ok(free) => checks.push(Check::ok("free space", format!("{} left", text::size(free)))),
        Err(error) => checks.push(disk_failed("free space", &error)),
    }
    match sync_time(client, disk) {
        Ok(median) if median < SYNC_MIN => checks.push(Check::warning(
            "durable writes",
            format!("a write was synced in {} µs, too fast for durable storage", median.as_micros()),
            "Make sure that the volume honours fsync: a RAM disk or a volatile write cache loses acknowledged writes.",
        )),
        Ok(median) if median > SYNC_SLOW => checks.push(Check::warning(
            "durable writes",
            format!("a write is synced in {}", text::span(median)),
            "Backups will be slow here: check the volume.",
        )),
        Ok(median) => {
            checks.push(Check::ok("durable writes", format!("a write is synced in {} µs", median.as_micros())));
        }
        Err(error) => checks.push(disk_failed("durable writes", &error)),
    }
    checks
}

fn disk_failed(check: &'static str, error: &DiskError) -> Check {
    Check::failed(check, error.to_string(), "Check the room's volume and its permissions.")
}

/// The median time of a small durable write.
fn sync_time(client: &Client, disk: &Arc<dyn Disk>) -> Result<Duration, DiskError> {
    let mut times = Vec::with_capacity(PROBES);
    for _ in 0..PROBES {
        if disk.exists(PROBE)? {
            disk.remove(PROBE)?;
        }
        let began = client.clock.monotonic();
        durable_write(disk, PROBE, &[0x5a; 4096])?;
        times.push(client.clock.monotonic().since(began));
    }
    disk.remove(PROBE)?;
    times.sort();
    Ok(times.get(PROBES / 2).copied().unwrap_or_default())
}

fn permissions(room: &Room) -> Check {
    let open = open_to_others(room, [paths::KEY_FILE, paths::HOST_KEY, paths::DEPOT_KEY].map(str::to_owned));
    if open.is_empty() {
        return Check::ok("keys", "the key files are readable only by this user");
    }
    let message = format!("others may read {}", open.join(" and "));
    Check::failed("keys", message, format!("chmod 600 {}", open.join(" ")))
}

/// Whether others can read the caches, which hold record keys unencrypted.
fn caches(room: &Room) -> Option<Check> {
    let open =
        open_to_others(room, room.stored_source_ids().unwrap_or_default().into_iter().map(|id| room.cache_dir(id)));
    let message = format!("others may read keys of records in {}", open.join(" and "));
    (!open.is_empty()).then(|| Check::warning("caches", message, format!("chmod 700 {}", open.join(" "))))
}

/// The paths of a room that other users can access.
fn open_to_others(room: &Room, paths: impl IntoIterator<Item = String>) -> Vec<String> {
    let is_open = |path: &String| {
        let mode = room.root().join(path).metadata().map(|facts| facts.permissions().mode());
        mode.is_ok_and(|mode| mode & 0o077 != 0)
    };
    paths.into_iter().filter(is_open).collect()
}

pub(super) fn clock(client: &Client) -> Check {
    let now = client.clock.wall();
    if now < EARLIEST {
        let message = format!("this host's clock shows {}", text::time(now));
        return Check::warning(
            "clock",
            message,
            "Set the clock and synchronise it with NTP: snapshots are selected by time.",
        );
    }
    Check::ok("clock", text::time(now))
}

/// Whether the build has the module that a room of the FIPS profile asks for.
fn fips_module(room: &Room) -> Option<Check> {
    const NAME: &str = "fips module";
    (room.settings().profile == CipherSuite::Fips).then(|| {
        if is_fips_module() {
            Check::ok(NAME, "cryptography uses the AWS-LC FIPS module")
        } else {
            Check::warning(NAME, NO_FIPS_MODULE, FIPS_REMEDY)
        }
    })
}

/// Whether the external programs that connectors need are installed.
pub(super) fn tools(client: &Client) -> Vec<Check> {
    let options = client.connect_options(None);
    let found = client.connectors.all().flat_map(|connector| connector.check_tools(&options));
    let check = |it: strongroom_connector::ToolCheck| match it.remedy {
        Some(remedy) => Check::warning(it.tool, it.message, remedy),
        None => Check::ok(it.tool, it.message),
    };
    found.map(check).collect()
}

/// Checks the capabilities of the depot's object store, if it has one.
fn store(room: &Room) -> Vec<Check> {
    let Some(store) = room.store() else { return Vec::new() };
    let facts = match store.facts() {
        Ok(facts) => facts,
        Err(error) => return vec![Check::failed("object store", error.to_string(), error.code().remedy())],
    };
    let conditional = if facts.conditional_puts {
        Check::ok("object store", format!("{} supports conditional writes", room.depot_name()))
    } else {
        Check::failed(
            "object store",
            format!("{} ignores conditional writes and overwrites existing objects", room.depot_name()),
            "Move the depot to a store that honours If-None-Match: on this one, two writers can overwrite each \
             other's snapshots.",
        )
    };
    vec![conditional, object_lock(store.retention().is_some(), facts.lock)]
}

fn object_lock(is_wanted: bool, lock: BucketLock) -> Check {
    const NAME: &str = "object lock";
    match lock {
        BucketLock::On { .. } if is_wanted => {
            Check::ok(NAME, "packs and manifests are written with a retention period")
        }
        BucketLock::On { default: Some(default) } => Check::ok(
            NAME,
            format!("the bucket keeps versions for {} by default", text::plural(default.days.into(), "day", "days")),
        ),
        BucketLock::On { default: None } => Check::warning(
            NAME,
            "the bucket supports Object Lock, but no retention is configured",
            "Set a default retention on the bucket, or add lock and lock_days to the depot's URL.",
        ),
        BucketLock::Off if is_wanted => Check::failed(
            NAME,
            "the depot's URL requires Object Lock, but the bucket does not have it",
            "Create a bucket with Object Lock, or remove lock and lock_days from the URL.",
        ),
        BucketLock::Off => Check::warning(
            NAME,
            "none: anyone with these credentials can delete the depot",
            "To protect the depot from an intruder, use a bucket with Object Lock.",
        ),
        BucketLock::Unknown => Check::warning(
            NAME,
            "can't read the bucket's Object Lock configuration",
            "Check the bucket's retention in the store's console.",
        ),
    }
}

pub(super) fn depot(room: &Room, signers: &Signers, is_replica: bool) -> Vec<Check> {
    let report = match verify::verify(room.depot(), &|source| signers.of(source), None) {
        Ok(report) => report,
        Err(error) => return vec![Check::failed("depot", error.to_string(), error.code().remedy())],
    };
    let mut checks = Vec::new();
    // A replica may start at a later full snapshot.
    let is_expected = |finding: &Finding| is_replica && matches!(finding, Finding::MissingManifest { .. });
    let faults: Vec<String> = report
        .findings
        .iter()
        .filter(|finding| finding.is_fault() && !is_expected(finding))
        .map(ToString::to_string)
        .collect();
    if faults.is_empty() {
        let found = format!(
            "{} and {}, {}",
            report.manifests,
            text::plural(report.packs as u64, "pack", "packs"),
            text::size(report.bytes)
        );
        checks.push(Check::ok("depot", format!("manifests: {found}")));
    } else {
        checks.push(Check::failed(
            "depot",
            faults.join("; "),
            "Run `strongroom verify`, and restore the files from a copy.",
        ));
    }
    let orphans: Vec<u64> = report
        .findings
        .iter()
        .filter_map(|finding| if let Finding::OrphanPack { bytes, .. } = finding { Some(*bytes) } else { None })
        .collect();
    let foreign = report.findings.iter().filter(|finding| matches!(finding, Finding::ForeignFile { .. })).count();
    if orphans.is_empty() && foreign == 0 {
        checks.push(Check::ok("strays", "none"));
    } else {
        let message = format!(
            "{} that no snapshot needs ({}), {}",
            text::plural(orphans.len() as u64, "pack", "packs"),
            text::size(orphans.iter().sum()),
            text::plural(foreign as u64, "foreign file", "foreign files"),
        );
        checks.push(Check::warning(
            "strays",
            message,
            "They were left by interrupted runs; they use space but are harmless.",
        ));
    }
    checks
}

pub(super) fn failed(check: &'static str, failure: &Failure) -> Check {
    Check::failed(check, failure.chain().join(": "), failure.next())
}
/// Whether a backup of a source would begin.
pub(super) fn inspected(name: &str, seen: &InspectionReport) -> Check {
    match seen.refusals.first() {
        Some(refusal) => Check::failed(
            "source",
            format!("a backup of {name} would be refused: {}", refusal.message),
            &refusal.remedy,
        ),
        None => Check::ok("source", format!("{name}: {} {}", seen.engine, seen.engine_version).trim_end()),
    }
}
