//! Restores a snapshot into a sandbox, and runs read-only SQL on it. It is authorised and audited as an export.

mod needs;
mod on_demand;
mod single_scan;

use std::io::{self, Write};
use std::path::Path;

#[doc(hidden)]
pub use on_demand::OnDemandSandbox;
use serde::Serialize;
use strongroom_backup::snapshot::restore::Sketch;
use strongroom_connector::Connector;
use strongroom_connector::sandbox::query::QuerySession;
pub use strongroom_connector::sandbox::query::ResultSet;
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch};
use strongroom_connector::source::{Finding, Severity};
use strongroom_connector::target::{OnDifference, PRIVILEGES, RestoreOptions};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::{csv, text};
use strongroom_operations::Client;
use strongroom_operations::read::disclosure::{self, Details};
use strongroom_operations::read::masking::Masking;
use strongroom_operations::read::point::RecoveryPoint;
use strongroom_operations::read::reader::{SelectedSnapshot, note_omitted_columns};
use strongroom_operations::restore::Destination;
use strongroom_operations::restore::full::{FullRequest, FullRestore};

/// The most characters of SQL in an audit event.
const AUDITED_CHARS_MAX: usize = 4_000;

const NO_SANDBOX: &str = "can't start a sandbox";

/// How to open a snapshot for SQL.
#[derive(Clone, Copy, Debug)]
pub struct QueryRequest<'a> {
    /// The SQL, for the audit log; `None` for an interactive session.
    pub sql: Option<&'a str>,
    /// The directory in which the sandbox is created, instead of the temporary directory.
    pub directory: Option<&'a Path>,
    /// How to mask the records, if at all.
    pub masking: Option<Masking<'a>>,
}

/// The results of SQL on a snapshot.
#[derive(Serialize, schemars::JsonSchema)]
pub struct QueryReport {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    /// Whether the backup captured everything.
    pub complete: bool,
    /// One result for each statement that has columns.
    pub results: Vec<ResultSet>,
}

impl QueryReport {
    /// Writes the results as CSV, with an empty line between them. A reader that closes the stream early is not an error.
    pub fn write_csv(&self, is_verbatim: bool, out: impl Write) -> Result<(), Failure> {
        let mut out = io::BufWriter::new(out);
        let written = self.results.iter().enumerate().try_for_each(|(at, result)| {
            let heading = csv::joined(result.columns.iter().map(|it| csv::value(Some(it), is_verbatim)));
            let rows =
                result.rows.iter().map(|row| csv::joined(row.iter().map(|it| csv::value(it.as_deref(), is_verbatim))));
            let separator = (at > 0).then(|| "\r\n".to_owned());
            separator.into_iter().chain([heading]).chain(rows).try_for_each(|line| out.write_all(line.as_bytes()))
        });
        match written.and_then(|()| out.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            written => written.attempt(|| "can't write the result"),
        }
    }
}

/// A restored snapshot. The sandbox is removed when this is dropped.
pub struct QuerySandbox {
    snapshot: SnapshotId,
    point: Option<RecoveryPoint>,
    is_complete: bool,
    session: Box<dyn QuerySession>,
    /// It is dropped last, because it stops the server.
    _scratch: Scratch,
}

/// How much of a snapshot is loaded.
enum Extent {
    All,
    /// Some classes read as empty, or one lacks columns.
    Part(Option<Sketch>),
}

fn sandboxes<'c>(client: &'c Client, selected: &SelectedSnapshot) -> Result<&'c dyn Sandboxes, Failure> {
    let engine = &selected.snapshot.body.engine;
    let connector = client.connectors.for_engine(engine).filter(|it| it.sql_writer().is_some());
    connector.and_then(Connector::sandboxes).ok_or_else(|| {
        Failure::new(Code::Usage, format!("{engine} snapshots can't be queried with SQL"))
            .advise("Use `strongroom search`, or `strongroom export` with --format csv or jsonl.")
    })
}

/// Checks that this host can start a sandbox, records the export, and warns of what the snapshot lacks.
fn admit(client: &Client, selected: &SelectedSnapshot, request: QueryRequest<'_>) -> Result<(), Failure> {
    let (sandboxes, metadata) = (sandboxes(client, selected)?, selected.metadata()?);
    let described = sandboxes.describe(&SandboxRequest { metadata: &metadata, programs: None });
    let install = "Install the database server on this host, or add the directory of its programs to PATH.";
    described.attempt(|| NO_SANDBOX).map_err(|failure| failure.advise(install))?;
    let sql: String = request.sql.unwrap_or("interactive").trim().chars().take(AUDITED_CHARS_MAX).collect();
    let details = Details::of_snapshot(selected, None, format!("query: {sql}"));
    disclosure::export(client, selected, "query", request.masking, details)?;
    if !selected.head().complete {
        client.warn("the snapshot is incomplete, so results may be incomplete too");
    }
    let excluded: Vec<_> =
        selected.snapshot.body.classes.iter().filter(|it| !it.captured).map(|it| text::shown(&it.name)).collect();
    if !excluded.is_empty() {
        client.warn(format!("the snapshot excludes the rows of {}", excluded.join(", ")));
    }
    note_omitted_columns(client, &selected.snapshot, |_| true);
    Ok(())
}

impl QuerySandbox {
    /// Records the export, starts a sandbox, and restores the whole snapshot.
    pub fn open(client: &Client, selected: SelectedSnapshot, request: QueryRequest<'_>) -> Result<Self, Failure> {
        admit(client, &selected, request)?;
        Self::start(client, selected, request, Extent::All)?.0.ok_or_else(|| Failure::new(Code::Internal, NO_SANDBOX))
    }

    /// Starts a sandbox and restores into it. There is no sandbox if a part of the snapshot can't be loaded without the
    /// rest.
    fn start(
        client: &Client,
        selected: SelectedSnapshot,
        request: QueryRequest<'_>,
        extent: Extent,
    ) -> Result<(Option<Self>, SelectedSnapshot), Failure> {
        let (sandboxes, metadata) = (sandboxes(client, &selected)?, selected.metadata()?);
        let token = hex::encode(random_array::<4>(client.entropy.as_ref()).attempt(|| NO_SANDBOX)?);
        let parent = request.directory.map_or_else(std::env::temp_dir, Path::to_owned);
        let next = "Name a writable directory with enough space: --sandbox-dir DIR.";
        let mut scratch = Scratch::create(&parent, &token).attempt(|| NO_SANDBOX).map_err(|it| it.advise(next))?;
        let server = SandboxRequest { metadata: &metadata, programs: None };
        let url = sandboxes.start_volatile(&server, &mut scratch).attempt(|| NO_SANDBOX)?;
        let (snapshot, is_complete) = (selected.head().snapshot, selected.head().complete);
        let point = RecoveryPoint::of(&selected.snapshot);
        let (is_loaded, selected) = load(client, selected, &url, request.masking, extent)?;
        let session = is_loaded.then(|| sandboxes.read_only_session(&url)).transpose();
        let mut session = session.attempt(|| "can't log in to the sandbox")?;
        let differences = session.as_mut().map(|it| sandboxes.match_source(&metadata, it.as_mut())).transpose();
        for difference in differences.attempt(|| "can't apply the source's settings")?.into_iter().flatten() {
            client.warn(text::shown(&difference));
        }
        Ok((session.map(|session| Self { snapshot, point, is_complete, session, _scratch: scratch }), selected))
    }

    /// Runs statements. After a failure with [`Code::Usage`], others can follow.
    pub fn run(&mut self, sql: &str) -> Result<QueryReport, Failure> {
        let Self { snapshot, is_complete: complete, .. } = *self;
        let results = self.session.run(sql).attempt(|| "the query failed").map_err(|failure| {
            let next = format!(
                "Correct the SQL, which may only read. List the tables: strongroom ls {}",
                text::short(snapshot)
            );
            let restart = "Check the free memory and the space in --sandbox-dir, and run the query again.";
            if failure.code() == Code::Usage { failure.advise(next) } else { failure.advise(restart) }
        })?;
        Ok(QueryReport { snapshot, point: self.point.clone(), complete, results })
    }
}

/// Restores and verifies the snapshot, and warns of whatever could make a result differ from the source's. Returns false
/// if a partial load lacks rows.
fn load(
    client: &Client,
    selected: SelectedSnapshot,
    url: &str,
    masking: Option<Masking<'_>>,
    extent: Extent,
) -> Result<(bool, SelectedSnapshot), Failure> {
    let (is_partial, sketch) = match extent {
        Extent::All => (false, None),
        Extent::Part(sketch) => (true, sketch),
    };
    let lacks_indexes = sketch.is_some();
    let to = Destination {
        url,
        password_file: None,
        password: None,
        role: None,
        environment: None,
        may_cross_environments: false,
    };
    let options = RestoreOptions { on_difference: OnDifference::Accept, ..RestoreOptions::default() };
    let request = FullRequest { to, replace: false, loaders: None, options, masking, ignores_app_version: true };
    let prepared = FullRestore::prepare(client, selected, request)?;
    let planned = prepared.plan().findings.clone();
    let (outcome, selected) = prepared.rehearse_for_query(sketch)?;
    let is_loaded = outcome.published && outcome.verdict.has_all_rows();
    if is_partial && !(is_loaded && outcome.verdict.not_loaded.is_empty()) {
        return Ok((false, selected));
    }
    let is_shown = |subject: &str, cause: &str| !is_partial || !may_need_other_tables(&format!("{subject} {cause}"));
    let findings = planned.iter().chain(outcome.findings.iter().filter(|it| !planned.contains(it)));
    for it in findings.filter(|it| it.severity > Severity::Info && !is_about_logins(it)) {
        if is_shown(&it.subject, &it.message) {
            client.warn(text::shown(&format!("{}: {}", it.subject, it.message)));
        }
    }
    let mut differences = outcome.verdict.differences;
    differences.retain(|it| !(lacks_indexes && it.object.starts_with("index ")));
    differences.retain(|it| {
        is_shown(&it.object, &[&it.reason, &it.expected].map(|it| it.as_deref().unwrap_or_default()).join(" "))
    });
    for difference in strongroom_connector::similar::merge_differences(&differences) {
        client.warn(text::shown(&format!("the sandbox differs from the snapshot: {}", difference.summary())));
    }
    if is_loaded {
        return Ok((true, selected));
    }
    let (source, id) = (&selected.source, text::short(selected.head().snapshot));
    Err(Failure::new(Code::VerdictFailed, "the rows in the sandbox differ from the snapshot's, so no query was run")
        .advise(format!("List the differences: strongroom drill run {source} --snapshot {id}")))
}

/// Whether a problem can come from tables that were left empty. A foreign key changes no result, and a query of a
/// materialized view that could not be filled fails.
fn may_need_other_tables(problem: &str) -> bool {
    ["foreign key", "refer to missing rows", "materialized view"].iter().any(|it| problem.to_lowercase().contains(it))
}

/// The application never logs in to the sandbox.
fn is_about_logins(finding: &Finding) -> bool {
    finding.subject == PRIVILEGES
        || finding.subject.starts_with("account ")
        || finding.message.contains("creates the role")
}
