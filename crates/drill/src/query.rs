//! Restores a snapshot into a sandbox, and runs read-only SQL on it. It is authorised and audited as an export.

use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use strongroom_connector::Connector;
use strongroom_connector::sandbox::query::QuerySession;
pub use strongroom_connector::sandbox::query::ResultSet;
use strongroom_connector::sandbox::{SandboxRequest, Scratch};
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

impl QuerySandbox {
    /// Starts a sandbox, records the export, and restores the snapshot.
    pub fn open(client: &Client, selected: SelectedSnapshot, request: QueryRequest<'_>) -> Result<Self, Failure> {
        let engine = &selected.snapshot.body.engine;
        let connector = client.connectors.for_engine(engine).filter(|it| it.sql_writer().is_some());
        let sandboxes = connector.and_then(Connector::sandboxes).ok_or_else(|| {
            Failure::new(Code::Usage, format!("{engine} snapshots can't be queried with SQL"))
                .advise("Use `strongroom search`, or `strongroom export` with --format csv or jsonl.")
        })?;
        let (metadata, what) = (crate::sandbox::metadata(&selected)?, || "can't start a sandbox");
        let server = SandboxRequest { metadata: &metadata, programs: None };
        let install = "Install the database server on this host, or add the directory of its programs to PATH.";
        sandboxes.describe(&server).attempt(what).map_err(|failure| failure.advise(install))?;
        let token = hex::encode(random_array::<4>(client.entropy.as_ref()).attempt(what)?);
        let parent = request.directory.map_or_else(std::env::temp_dir, Path::to_owned);
        let next = "Name a writable directory with enough space: --sandbox-dir DIR.";
        let mut scratch = Scratch::create(&parent, &token).attempt(what).map_err(|failure| failure.advise(next))?;
        let url = sandboxes.start(&server, &mut scratch).attempt(what)?;

        let sql: String = request.sql.unwrap_or("interactive").trim().chars().take(AUDITED_CHARS_MAX).collect();
        let details = Details::of_snapshot(&selected, None, format!("query: {sql}"));
        disclosure::export(client, &selected, "query", request.masking, details)?;

        let (snapshot, is_complete) = (selected.head().snapshot, selected.head().complete);
        let point = RecoveryPoint::of(&selected.snapshot);
        load(client, selected, &url, request.masking)?;
        let session = sandboxes.read_only_session(&url).attempt(|| "can't log in to the sandbox")?;
        Ok(Self { snapshot, point, is_complete, session, _scratch: scratch })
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

/// Restores and verifies the snapshot, and warns of whatever could make a result differ from the source's.
fn load(client: &Client, selected: SelectedSnapshot, url: &str, masking: Option<Masking<'_>>) -> Result<(), Failure> {
    if !selected.head().complete {
        client.warn("the snapshot is incomplete, so results may be incomplete too");
    }
    let excluded: Vec<_> =
        selected.snapshot.body.classes.iter().filter(|it| !it.captured).map(|it| text::shown(&it.name)).collect();
    if !excluded.is_empty() {
        client.warn(format!("the snapshot excludes the rows of {}", excluded.join(", ")));
    }
    note_omitted_columns(client, &selected.snapshot, |_| true);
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
    let (outcome, selected) = prepared.rehearse()?;
    let findings = planned.iter().chain(outcome.findings.iter().filter(|it| !planned.contains(it)));
    for finding in findings.filter(|it| it.severity > Severity::Info && !is_about_logins(it)) {
        client.warn(text::shown(&format!("{}: {}", finding.subject, finding.message)));
    }
    for difference in strongroom_connector::similar::merge_differences(&outcome.verdict.differences) {
        client.warn(text::shown(&format!("the sandbox differs from the snapshot: {}", difference.summary())));
    }
    if outcome.published && outcome.verdict.has_all_rows() {
        return Ok(());
    }
    let (source, id) = (&selected.source, text::short(selected.head().snapshot));
    Err(Failure::new(Code::VerdictFailed, "the rows in the sandbox differ from the snapshot's, so no query was run")
        .advise(format!("List the differences: strongroom drill run {source} --snapshot {id}")))
}

/// The application never logs in to the sandbox.
fn is_about_logins(finding: &Finding) -> bool {
    finding.subject == PRIVILEGES
        || finding.subject.starts_with("account ")
        || finding.message.contains("creates the role")
}
