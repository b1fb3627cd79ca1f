//! Makes snapshots of existing dump files, with their original dates.
//!
//! ```text
//!   all files: read to the end ─► date ─► sort     each file: sandbox ─► load ─► the agent captures the sandbox
//! ```
//!
//! The capture is an ordinary run, so it is encrypted, placed and audited like any other.

mod date;
mod destination;
mod sandbox;

use std::path::{Path, PathBuf};

pub use date::DateOrigin;
use serde::Serialize;
use strongroom_agent_state::imports::{DumpEntry, StagedDump};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use self::destination::Destination;
use self::sandbox::Dump;
use crate::Client;
use crate::govern::policy::Terms;
use crate::installation::agents::{BackupReport, BackupRequest};
use crate::installation::client::new_run;
use crate::installation::file_lock::{self, LockedResource};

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
    client: &'a Client,
    request: &'a ImportRequest<'a>,
    destination: Destination<'a>,
    dumps: Vec<Dump<'a>>,
    /// What will happen.
    pub report: ImportReport,
}

impl<'a> Import<'a> {
    /// Reads every file to its end. Nothing is changed.
    pub fn plan(client: &'a Client, request: &'a ImportRequest<'a>) -> Result<Self, Failure> {
        let mut destination = Destination::find(client, request)?;
        let mut dated = Vec::new();
        for path in request.files {
            let dump = Dump::read(client, path)?;
            destination.admit(&dump)?;
            let (taken, date_from) = date::of(request, path, dump.header.written.as_deref(), client.clock.wall())?;
            let report = DumpReport {
                file: path.display().to_string(),
                taken,
                date_from,
                already_imported: false,
                forgotten_by_retention: false,
                findings: Vec::new(),
                backup: None,
            };
            dated.push((dump, report));
        }
        dated.sort_by_key(|(_, report)| report.taken);
        let imported = destination.imports.dumps.iter();
        let mut known: Vec<(WallTime, String)> = imported.map(|it| (it.taken, it.digest.clone())).collect();
        let mut newest = destination.newest().map(|time| (time, format!("the newest snapshot of {}", request.source)));
        for (dump, report) in &mut dated {
            let identity = (report.taken, dump.file.digest.clone());
            report.already_imported = known.contains(&identity);
            if !report.already_imported {
                require_later(report, newest.replace((report.taken, report.file.clone())))?;
                known.push(identity);
            }
        }
        let (dumps, mut reports): (Vec<_>, Vec<_>) = dated.into_iter().unzip();
        let forgets_earlier = destination.forecast(&mut reports);
        crate::govern::erasure::imported::warn_of_erasures(client, request.source)?;
        let report = ImportReport { source: request.source.to_owned(), dumps: reports, forgets_earlier, done: false };
        Ok(Self { client, request, destination, dumps, report })
    }

    /// Loads each new dump and, unless this is a plan, stores it. It stops at the first failure, because no older dump
    /// can be added after a newer one.
    pub fn run(self, is_plan: bool, on_dump: &mut dyn FnMut(&DumpReport)) -> Result<ImportReport, Failure> {
        let Self { client, request, mut destination, dumps, mut report } = self;
        let (lock, resource) = (destination.folder.path().join("import.lock"), LockedResource { name: "the import" });
        let _lock = (!is_plan).then(|| file_lock::exclusive(&lock, &resource, client.clock.as_ref())).transpose()?;
        if Destination::find(client, request)?.next_sequence != destination.next_sequence {
            let what = format!("another import has added to {} in the meantime", request.source);
            return Err(Failure::new(Code::Busy, what).advise("Run the same command again."));
        }
        for (dump, line) in dumps.iter().zip(&mut report.dumps).filter(|(_, line)| !line.already_imported) {
            let (mut scratch, loaded) = dump.load(client, &destination.folder, request.sandbox_dir)?;
            line.findings.clone_from(&loaded.findings);
            if !is_plan {
                let file = dump.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                let staged = StagedDump { url: loaded.url, file, taken: line.taken, findings: loaded.findings };
                let backup = capture(client, request.source, &mut destination, &dump.file.digest, staged)?;
                let more = backup.details.findings.iter().filter(|it| it.severity != Severity::Info);
                let more: Vec<Finding> = more.filter(|it| !line.findings.contains(it)).cloned().collect();
                line.findings.extend(more);
                line.backup = Some(backup);
            }
            on_dump(line);
            scratch.remove().attempt(|| "can't remove the sandbox")?;
        }
        Ok(ImportReport { done: !is_plan, ..report })
    }
}

/// A source's snapshots form a chain, in which dates must ascend.
fn require_later(dump: &DumpReport, newest: Option<(WallTime, String)>) -> Result<(), Failure> {
    let Some((time, other)) = newest.filter(|(time, _)| *time >= dump.taken) else { return Ok(()) };
    let what = format!("{} ({}) is not newer than {other} ({})", dump.file, text::time(dump.taken), text::time(time));
    Err(Failure::new(Code::Usage, what).advise(
        "A source takes dumps oldest first. Correct the date with --taken or --date-from, or give another --source.",
    ))
}

/// Has the agent take a snapshot of a loaded dump.
fn capture(
    client: &Client,
    source: &str,
    destination: &mut Destination<'_>,
    digest: &str,
    staged: StagedDump,
) -> Result<BackupReport, Failure> {
    let (id, agents) = (destination.register()?, &client.installation().agents);
    let Destination { folder, imports, next_sequence, .. } = destination;
    let what = || format!("can't save the imports of {source}");
    agents.wait_until_idle(client, source)?;
    imports.dumps.push(DumpEntry { sequence: *next_sequence, digest: digest.to_owned(), taken: staged.taken });
    imports.staged = Some(staged);
    folder.set_imports(id, Some(imports)).attempt(what)?;
    let backup = agents.backup(client, &BackupRequest { source, ..BackupRequest::default() }, new_run(client)?);
    imports.staged = None;
    let saved = folder.set_imports(id, Some(imports)).attempt(what);
    let backup = backup?;
    *next_sequence = backup.totals.sequence + 1;
    saved.map(|()| backup)
}
