//! `show`: all that a snapshot's manifest says.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use strongroom_backup::capture::comparison::{Anomaly, Comparison};
use strongroom_backup::capture::scan::{self, Scan};
use strongroom_connector::server_clock::ServerClock;
use strongroom_core::id::{ClassRoot, HeadHash};
use strongroom_core::manifest::{
    AbsorbedJournal, BlobEntry, ClassEntry, Finding, IntegrationState, JournalCheck, ManifestBody, Severity,
};
use strongroom_model::failure::Failure;
use strongroom_operations::read::list::{self, SnapshotDetails, SnapshotFacts};
use strongroom_operations::read::suspect::{self, Assessment, SuspectChange};

use crate::app::App;
use crate::args::Show;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Manifest<'a> {
    #[serde(flatten)]
    facts: SnapshotFacts,
    head_hash: HeadHash,
    engine: &'a str,
    engine_version: &'a str,
    product: &'a Option<String>,
    /// The profile that was in use.
    profile: &'a Option<String>,
    /// Application versions by name.
    application_versions: &'a BTreeMap<String, String>,
    /// The system's integrations with other systems.
    integrations: &'a [IntegrationState],
    /// Settings of the engine and the database, by name.
    environment: &'a BTreeMap<String, String>,
    /// The source's position at the snapshot time, by name.
    position: &'a BTreeMap<String, String>,
    /// How the source was read. Snapshots of earlier releases do not record it.
    scan: Option<Scan>,
    /// The journal before the snapshot, for a continuous source.
    #[serde(skip_serializing_if = "Option::is_none")]
    journal: Option<Journal>,
    host: &'a str,
    tags: &'a [String],
    packs_needed: Option<u64>,
    packs_needed_bytes: Option<u64>,
    class_list: Vec<Class<'a>>,
    blobs: &'a [BlobEntry],
    findings: &'a [Finding],
    /// The unusual changes that made it suspect.
    anomalies: Vec<Anomaly>,
    /// The shell commands that revert them.
    revert_commands: &'a [String],
}

#[derive(Serialize, schemars::JsonSchema)]
struct Class<'a> {
    #[serde(rename = "class")]
    name: &'a str,
    records: u64,
    expected: Option<u64>,
    captured: bool,
    reason: &'a Option<String>,
    root: Option<ClassRoot>,
}

impl<'a> From<&'a ClassEntry> for Class<'a> {
    fn from(entry: &'a ClassEntry) -> Self {
        Self {
            name: &entry.name,
            records: entry.records,
            expected: entry.expected,
            captured: entry.captured,
            reason: &entry.reason,
            root: entry.captured.then_some(entry.root),
        }
    }
}

#[derive(Serialize, schemars::JsonSchema)]
struct Journal {
    /// The number of the snapshot at which it starts.
    base_sequence: u64,
    /// Its size before compression.
    bytes: u64,
    /// The comparison of its replay with this snapshot: `passed`, `unchecked` or `failed`.
    check: &'static str,
    /// Why the check did not pass.
    reason: Option<String>,
}

impl From<AbsorbedJournal> for Journal {
    fn from(journal: AbsorbedJournal) -> Self {
        let (check, reason) = match journal.check {
            JournalCheck::Passed => ("passed", None),
            JournalCheck::Unchecked(reason) => ("unchecked", journal.gap.or(Some(reason))),
            JournalCheck::Failed(reason) => ("failed", Some(reason)),
        };
        let bytes = journal.parts.iter().map(|part| part.bytes).fold(0, u64::saturating_add);
        Self { base_sequence: journal.base_sequence, bytes, check, reason }
    }
}

impl Journal {
    fn text(&self) -> String {
        let reason = self.reason.as_ref().map_or_default(|reason| format!(" ({reason})"));
        format!("{} since number {}; replay {}{reason}", text::size(self.bytes), self.base_sequence, self.check)
    }
}

/// Shows a snapshot.
pub(super) fn run(options: &Show, app: &App) -> Result<Exit, Failure> {
    let app = &app.reading(&options.stored);
    let SnapshotDetails { facts, head_hash, mut body, packs_needed, packs_needed_bytes } =
        list::details(app, &app.snapshot(&options.snapshot))?;
    let anomalies = Comparison::of(&body).unwrap_or_default().anomalies;
    body.source_position.remove(strongroom_backup::capture::comparison::MANIFEST_KEY);
    let scan = Scan::of(&body);
    body.source_position.remove(scan::MANIFEST_KEY);
    let journal = body.journal().map(Journal::from);
    body.source_position.remove(AbsorbedJournal::MANIFEST_KEY);
    let change = if anomalies.is_empty() { None } else { suspect::changes(app, &[facts.snapshot])?.pop() };
    let document = Manifest {
        facts,
        head_hash,
        engine: &body.engine,
        engine_version: &body.engine_version,
        product: &body.product,
        profile: &body.profile,
        application_versions: &body.application_versions,
        integrations: &body.integrations,
        environment: &body.environment,
        position: &body.source_position,
        scan,
        journal,
        host: &body.host,
        tags: &body.tags,
        packs_needed,
        packs_needed_bytes,
        class_list: body.classes.iter().map(Class::from).collect(),
        blobs: &body.blobs,
        findings: &body.findings,
        anomalies,
        revert_commands: change.as_ref().map_or_default(|it| it.revert_commands.as_slice()),
    };
    show(&app.output, &document, &body);
    if let Some(change) = &change {
        show_change(&app.output, change, &document.facts);
    }
    app.output.document(Schema::Manifest, &document);
    Ok(Exit::Done)
}

fn show(output: &Output, manifest: &Manifest<'_>, body: &ManifestBody) {
    let facts = &manifest.facts;
    output.result(format!("Snapshot {} of {}", facts.snapshot, text::shown(&facts.source)));
    let state = match (facts.complete, facts.unconfirmed) {
        (false, _) => "INCOMPLETE",
        (true, true) => "unconfirmed",
        (true, false) => "complete",
    };
    let places = facts.places.join(", ");
    let mut lines = vec![
        ("taken", format!("{} to {}", facts.started, facts.finished.as_deref().unwrap_or("?"))),
        ("state", format!("{state}, number {} of its source", facts.sequence)),
        ("comparison", facts.comparison.text().to_owned()),
        ("root", facts.root.to_string()),
        ("engine", format!("{} {}", body.engine, body.engine_version)),
        ("product", product(body)),
        ("host", body.host.clone()),
        ("stored at", places),
        ("stored", text::size(facts.bytes_stored)),
    ];
    if let Some(interval) = &facts.interval {
        lines.push(("true time", format!("{} to {}", interval.lo, interval.hi)));
    }
    if let (Some(packs), Some(bytes)) = (manifest.packs_needed, manifest.packs_needed_bytes) {
        lines.push(("needs", format!("{}, {}", text::plural(packs, "pack", "packs"), text::size(bytes))));
    }
    if !body.tags.is_empty() {
        lines.push(("tags", body.tags.join(", ")));
    }
    lines.extend(manifest.scan.iter().flat_map(Scan::lines));
    lines.extend(manifest.journal.iter().map(|journal| ("journal", journal.text())));
    let mut position = body.source_position.clone();
    lines.extend(ServerClock::take(&mut position).map(|clock| ("server clock", clock_text(clock))));
    for (name, value) in lines.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(position) {
        output.result(format!("  {:<18} {}", text::shown(&name), text::shown(&value)));
    }
    show_state(output, body);
    let mut table = Table::new(&["class", "#records", "captured"]);
    for class in &manifest.class_list {
        let captured = match (class.captured, class.reason) {
            (true, None) => "yes".to_owned(),
            (true, Some(reason)) => format!("partial: {reason}"),
            (false, reason) => format!("no: {}", reason.as_deref().unwrap_or("no reason was given")),
        };
        table.row([class.name.to_owned(), text::count(class.records), captured]);
    }
    output.table(&table);
    for finding in manifest.findings {
        let word = match finding.severity {
            Severity::Info => "note",
            Severity::Warning => "warning",
            Severity::Error => "INCOMPLETE",
        };
        output.say(format!("  {word}: {}: {}", text::shown(&finding.subject), text::shown(&finding.message)));
    }
}

fn show_change(output: &Output, change: &SuspectChange, facts: &SnapshotFacts) {
    output.result("Unusual changes:");
    for description in &change.descriptions {
        output.result(format!("  {}", text::shown(description)));
    }
    if facts.comparison == Assessment::Suspect {
        output.result(text::shown(&change.advice(&facts.source)));
    }
}

/// The product, and how it was known.
fn product(body: &ManifestBody) -> String {
    match (&body.product, &body.profile) {
        (Some(product), Some(profile)) => format!("{product}, using the profile {profile}"),
        (Some(product), None) => product.clone(),
        _ => "none known".to_owned(),
    }
}

/// Versions, environment, and what connected the system with others.
fn show_state(output: &Output, body: &ManifestBody) {
    let lines = |what: &str, values: &BTreeMap<String, String>| {
        if !values.is_empty() {
            output.result(format!("  {what}"));
        }
        for (name, value) in values {
            output.result(format!("    {:<24} {}", text::shown(name), text::shown(value)));
        }
    };
    lines("environment", &body.environment);
    lines("versions", &body.application_versions);
    for state in body.integrations.iter().filter(|state| !state.values.is_empty()) {
        output.result(format!("  {} ({})", text::shown(&state.name), text::shown(&state.class)));
        for row in &state.values {
            let row: Vec<String> =
                row.iter().map(|value| value.as_deref().map_or_else(|| "NULL".to_owned(), text::shown)).collect();
            output.result(format!("    {}", row.join(", ")));
        }
        if state.is_cut {
            output.result("    … and more");
        }
    }
}

fn clock_text(clock: ServerClock) -> String {
    let span = |micros: u64| text::span(Duration::from_millis(micros.div_ceil(1_000)));
    let (offset, error) = (clock.ahead_us.unsigned_abs(), clock.error_us);
    if offset <= error {
        return format!("within {} of the host's", span(offset.saturating_add(error)));
    }
    let direction = if clock.ahead_us > 0 { "ahead of" } else { "behind" };
    format!("{} {direction} the host's (± {})", span(offset), span(error))
}
