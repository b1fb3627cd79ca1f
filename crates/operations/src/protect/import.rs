//! Makes snapshots of existing dump files, with their original dates.
//!
//! ```text
//!   all files: read to the end ─► date ─► sort     each file: sandbox ─► load ─► the agent captures the sandbox
//! ```
//!
//! The capture is an ordinary run, so it is encrypted, placed and audited like any other.

mod bad_files;
mod date;
mod destination;
mod order;
mod sandbox;
mod store;
mod written_date;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use date::DateOrigin;
use serde::Serialize;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_retention::rules::Entry;

use self::bad_files::BadFiles;
use self::destination::Destination;
use self::sandbox::{Dump, Place};
use self::store::Store;
use crate::Client;
use crate::govern::policy::Terms;
use crate::installation::agents::BackupReport;
use crate::installation::file_lock::{self, LockedResource};
use crate::read::reader::SelectedSnapshot;

/// The snapshots that a new source keeps unless it is given a retention: in effect, all.
pub const DUMPS_KEPT_DEFAULT: u32 = 100_000;

/// The dumps to import, and their source.
pub struct ImportRequest<'a> {
    /// The files, in any order.
    pub files: &'a [PathBuf],
    /// The source's name. It is created if it does not exist.
    pub source: &'a str,
    /// The date of a single file.
    pub taken: Option<&'a str>,
    /// Where dates come from, instead of the dump and then its name.
    pub date_from: Option<DateOrigin>,
    /// The profile of a new source.
    pub profile: Option<&'a str>,
    /// The keyring of a new source.
    pub keyring: Option<&'a Path>,
    /// The backup policy of a new source.
    pub terms: Terms,
    /// Where sandboxes are created.
    pub sandbox_dir: Option<&'a Path>,
}

/// The plan of an import, and then its result.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct ImportReport {
    /// The source's name.
    pub source: String,
    /// The files, oldest first.
    pub dumps: Vec<DumpReport>,
    /// The source's earlier snapshots that retention forgets after the import.
    pub forgets_earlier: Vec<SnapshotId>,
    /// False for a plan.
    pub done: bool,
}

/// One file.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct DumpReport {
    /// Its path.
    pub file: String,
    /// Its date.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub taken: WallTime,
    /// Where the date came from; null if it was given.
    pub date_from: Option<DateOrigin>,
    /// Whether it is skipped because the same contents with the same date are imported already.
    pub already_imported: bool,
    /// Whether the source's retention forgets its snapshot.
    pub forgotten_by_retention: bool,
    /// What was skipped or adapted, and the warnings of the capture.
    pub findings: Vec<Finding>,
    /// Its new snapshot.
    pub backup: Option<BackupReport>,
}

/// Files that are complete and dated, and a source that can take them.
pub struct Import<'a> {
    place: Place<'a>,
    request: &'a ImportRequest<'a>,
    destination: Destination<'a>,
    dumps: Vec<Dump<'a>>,
    /// What will happen.
    pub report: ImportReport,
}

impl<'a> Import<'a> {
    /// Reads every file to its end. Nothing is changed. `database` selects one of several in a file.
    #[doc(hidden)]
    pub fn plan_with(
        client: &'a Client,
        request: &'a ImportRequest<'a>,
        database: Option<&str>,
    ) -> Result<Self, Failure> {
        if request.taken.is_some() && request.files.len() > 1 {
            let what = format!("--taken gives one date, but there are {} files", request.files.len());
            return Err(Failure::new(Code::Usage, what).advise("Import them one at a time, or use --date-from."));
        }
        let mut destination = Destination::find(client, request)?;
        let place = Place { client, agent: destination.folder.clone(), parent: request.sandbox_dir };
        let (mut dated, mut bad) = (Vec::new(), BadFiles::default());
        for path in request.files {
            let Some(dump) = bad.keep(Dump::read(&place, path, database, destination.engine())) else { continue };
            destination.prepare(&dump)?;
            let found = date::of(request, path, dump.header.written.as_deref(), client.clock.wall());
            let Some((taken, date_from)) = bad.keep(destination.admit(&dump).and(found)) else { continue };
            let (file, findings) = (path.display().to_string(), Vec::new());
            let (already_imported, forgotten_by_retention) = (false, false);
            let report =
                DumpReport { file, taken, date_from, already_imported, forgotten_by_retention, findings, backup: None };
            dated.push((dump, report));
        }
        dated.sort_by_key(|(_, report)| report.taken);
        let imported = destination.imports.dumps.iter();
        let mut known: Vec<(WallTime, String)> = imported.map(|it| (it.taken, it.digest.clone())).collect();
        let named = |it: &Entry| (it.taken, format!("snapshot {} of {}", text::short(it.snapshot), request.source));
        let mut owners: BTreeMap<WallTime, String> = destination.snapshots().iter().map(named).collect();
        for (dump, report) in &mut dated {
            let identity = (report.taken, dump.digest());
            report.already_imported = known.contains(&identity);
            if !report.already_imported {
                bad.keep(require_own_date(report, owners.insert(report.taken, report.file.clone())));
                known.push(identity);
            }
        }
        let new = || dated.iter().filter(|(_, report)| !report.already_imported);
        if bad.has_unusable() && new().next().is_some() {
            client.observer.remark(&format!("{}. Checking that the other files load.", bad.first()));
            new().for_each(|(dump, report)| drop(bad.keep(dump.load(&place, report.taken))));
        }
        bad.conclude(request.files.len(), "nothing was imported")?;
        let copies = destination.reordering(new().next().map(|(_, report)| report.taken))?.copies;
        let (dumps, mut reports): (Vec<_>, Vec<_>) = dated.into_iter().unzip();
        let forgets_earlier = destination.forecast(&mut reports, &copies);
        let report = ImportReport { source: request.source.to_owned(), dumps: reports, forgets_earlier, done: false };
        let mut import = Self { place, request, destination, dumps, report };
        import.check_copies(&copies)?;
        crate::govern::erasure::imported::warn_of_erasures(client, request.source)?;
        Ok(import)
    }

    /// Checks that these later snapshots can be stored again and then forgotten, and announces it.
    fn check_copies(&mut self, copies: &[Entry]) -> Result<(), Failure> {
        let (client, name, Some(first)) = (self.place.client, self.request.source, copies.first()) else {
            return Ok(());
        };
        let later = text::plural(copies.len() as u64, "later dump", "later dumps");
        let what = format!("{later} of {name} must be stored again, to keep the snapshots in the order of their dates");
        if !self.report.forgets_earlier.is_empty() || self.report.dumps.iter().any(|it| it.forgotten_by_retention) {
            let next =
                format!("Keep every dump until then: strongroom source set {name} --keep last={DUMPS_KEPT_DEFAULT}");
            return Err(Failure::new(Code::Usage, format!("{what}, and retention would forget some")).advise(next));
        }
        let explained = |failure: Failure| {
            let next = failure.next().to_owned();
            Failure::because(failure.code(), &what, failure).advise(next)
        };
        self.destination
            .plan_to_forget(&copies.iter().map(|it| it.sequence).collect::<Vec<_>>(), true)
            .map_err(explained)?;
        SelectedSnapshot::open(client, &first.snapshot.to_string()).map_err(explained)?;
        client.warn(format!("{what}. Their snapshots get new ids"));
        Ok(())
    }

    /// Loads each new dump and, unless this is a plan, stores it. Files that don't load are reported at the end.
    pub fn run(self, is_plan: bool, on_dump: &mut dyn FnMut(&DumpReport)) -> Result<ImportReport, Failure> {
        let Self { place, request, destination, dumps, mut report } = self;
        let (client, mut bad) = (place.client, BadFiles::default());
        let (lock, resource) = (destination.folder.path().join("import.lock"), LockedResource { name: "the import" });
        let _lock = (!is_plan).then(|| file_lock::exclusive(&lock, &resource, client.clock.as_ref())).transpose()?;
        if Destination::find(client, request)?.next_sequence != destination.next_sequence {
            let what = format!("another import has added to {} in the meantime", request.source);
            return Err(Failure::new(Code::Busy, what).advise("Run the same command again."));
        }
        let mut store = (!is_plan).then(|| Store::new(&place, request, destination));
        for (dump, line) in dumps.iter().zip(&mut report.dumps).filter(|(_, line)| !line.already_imported) {
            let (mut scratch, staged) = match dump.load(&place, line.taken) {
                Err(failure) if failure.code() == Code::DumpUnusable => {
                    bad.keep::<()>(Err(failure));
                    continue;
                }
                loaded => loaded?,
            };
            line.findings.clone_from(&staged.findings);
            if let Some(store) = &mut store {
                let backup = store.add(dump.digest(), staged)?;
                let more = backup.details.findings.iter().filter(|it| it.severity != Severity::Info);
                let more: Vec<Finding> = more.filter(|it| !line.findings.contains(it)).cloned().collect();
                line.findings.extend(more);
                line.backup = Some(backup);
            }
            on_dump(line);
            scratch.remove().attempt(|| "can't remove the sandbox")?;
        }
        store.map(Store::finish).transpose()?;
        bad.conclude(dumps.len(), if is_plan { "the others can be imported" } else { "the others were imported" })?;
        Ok(ImportReport { done: !is_plan, ..report })
    }
}

/// A date selects one snapshot, so two dumps can't share it.
fn require_own_date(dump: &DumpReport, other: Option<String>) -> Result<(), Failure> {
    let Some(other) = other else { return Ok(()) };
    let what = format!("{} has the same date as {other}: {}", dump.file, text::time(dump.taken));
    Err(Failure::new(Code::Usage, what)
        .advise("Correct the date with --taken or --date-from, or give another --source."))
}
