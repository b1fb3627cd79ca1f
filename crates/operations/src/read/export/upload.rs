//! Writes chosen records of one class as CSV for the bulk upload wizard of Informatica Axon.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Write};
use std::path::Path;

use serde::Serialize;
use strongroom_backup::snapshot::export::{ExportJob, Format, with_dump};
use strongroom_backup::snapshot::masking::MaskCheck;
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ClassView, SnapshotView, compare, key_text, parse_key};
use strongroom_connector::Connector;
pub use strongroom_connector::upload::Template;
use strongroom_connector::upload::{UploadChoice, UploadTable};
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{Cells, ClassSchema};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::{csv, text};
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::disclosure::{self, Details};
use crate::read::masking::Masking;
use crate::read::reader::SelectedSnapshot;
use crate::read::record_names::{class_failure, split};
use crate::read::record_selector::{NOT_FOUND, is_key, resolve};

const FORMAT: &str = "axon";

/// The most edits that a warning names.
const EDITS_SHOWN_MAX: usize = 20;

type Class<'v> = ClassView<'v, DepotStore>;

/// The records to export.
#[derive(Clone, Copy, Debug, Default)]
pub struct UploadRequest<'a> {
    /// The class, unless `records` name it.
    pub class: Option<&'a str>,
    /// Only these, each as `CLASS:KEY`, `CLASS:COLUMN=VALUE` or `CLASS:NAME`.
    pub records: &'a [String],
    /// Only the records that this snapshot has changed or, for [`Template::Create`], lacks.
    pub against: Option<&'a str>,
    /// With `against`, only changes of these columns count.
    pub fields: &'a [String],
    /// What the upload does.
    pub template: Template,
    /// Whether texts that a spreadsheet would evaluate are written without an apostrophe in front.
    pub is_verbatim: bool,
    /// How to mask the records, if at all.
    pub masking: Option<Masking<'a>>,
}

/// The result of an export for an upload wizard.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct UploadReport {
    pub snapshot: SnapshotId,
    #[schemars(extend("const" = "axon"))]
    pub format: &'static str,
    pub output: String,
    pub classes: u64,
    pub records: u64,
    pub bytes: u64,
    pub duration_ms: u64,
    /// How to upload the file.
    pub next: String,
}

/// Writes the records to a stream. A reader that closes the stream early is not an error.
pub fn to_stream(
    client: &Client,
    selected: SelectedSnapshot,
    request: &UploadRequest<'_>,
    mut out: impl Write,
) -> Result<(), Failure> {
    let table = table(client, selected, request, super::STREAM.to_owned())?;
    match out.write_all(encode(&table, request).as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.attempt(|| "can't write the export"),
    }
}

/// Writes the records to a new file.
pub fn to_file(
    client: &Client,
    selected: SelectedSnapshot,
    request: &UploadRequest<'_>,
    path: &Path,
) -> Result<UploadReport, Failure> {
    let (began, snapshot, output) = (client.clock.monotonic(), selected.head().snapshot, path.display().to_string());
    let (UploadTable { rows, next, .. }, bytes) = super::create_file(path, |out| {
        let table = table(client, selected, request, super::audited_path(path))?;
        out.write_all(encode(&table, request).as_bytes()).attempt(|| format!("can't write {output}"))?;
        Ok(table)
    })?;
    let (records, duration_ms) = (rows.len() as u64, text::ms(client.clock.monotonic().since(began)));
    Ok(UploadReport { snapshot, format: FORMAT, output, classes: 1, records, bytes, duration_ms, next })
}

fn encode(table: &UploadTable, request: &UploadRequest<'_>) -> String {
    let field = if request.is_verbatim { csv::verbatim } else { csv::field };
    std::iter::once(&table.headings).chain(&table.rows).map(|row| csv::joined(row.iter().map(|it| field(it)))).collect()
}

fn table(
    client: &Client,
    mut selected: SelectedSnapshot,
    request: &UploadRequest<'_>,
    target: String,
) -> Result<UploadTable, Failure> {
    let engine = &selected.snapshot.body.engine;
    let writer = client.connectors.for_engine(engine).and_then(Connector::upload_writer);
    let writer = writer.ok_or_else(|| super::unsupported("Axon", engine))?;
    let (progress, _tracker) = super::begin(client, &mut selected.snapshot, Operation::Stream);
    if let Some(warning) = crate::read::suspect::warning(&selected) {
        client.warn(warning);
    }
    let view = selected.snapshot.view()?;
    let (class, named) = named_records(&view, request)?;
    let differing = request.against.map(|other| differing(client, &selected, other, &class, request)).transpose()?;
    let includes = |record: &[u8]| {
        let key = key(class.schema(), record);
        (named.is_empty() || named.contains(&key)) && differing.as_ref().is_none_or(|keys| keys.contains(&key))
    };
    let (check, choice) = (
        super::masker(client, request.masking, &selected)?,
        UploadChoice { template: request.template, includes: &includes },
    );
    let (only, masker) = (Some(class.name()), check.as_ref().map(MaskCheck::masker));
    let job = ExportJob { view: &view, class: only, format: Format::JsonLines, masker, progress: &progress };
    let table = with_dump(&job, |dump| writer(dump, &choice)).map_err(super::failed)?;
    if table.rows.is_empty() {
        return Err(Failure::new(Code::NotFound, format!("no record of {} is selected", class.name()))
            .advise("See the classes with `strongroom show SNAPSHOT`, and their changes with `strongroom diff`."));
    }
    super::report(client, &check.map_or_default(|it| it.result(false)));
    table.warnings.iter().for_each(|warning| client.warn(warning));
    let guarded = table.rows.iter().flatten().filter(|value| csv::is_formula(value)).count() as u64;
    if guarded > 0 && !request.is_verbatim {
        client.warn(format!(
            "an apostrophe was put before {} that a spreadsheet would evaluate. For a file that you upload without \
             opening it in one, add --verbatim",
            text::plural(guarded, "value", "values")
        ));
    }
    let classes = [(class.name().to_owned(), table.rows.len() as u64)].into();
    disclosure::export(client, &selected, FORMAT, request.masking, Details { target, classes, ..Details::default() })?;
    Ok(table)
}

fn key(schema: &ClassSchema, record: &[u8]) -> String {
    key_text(schema, record).ok().flatten().unwrap_or_default()
}

/// A selector with its facet in upper case. Ids are stored as text, so a name has to be marked as one.
fn normalized(view: &SnapshotView<'_, DepotStore>, selector: &str) -> String {
    let Some((facet, text)) = selector.split_once(':') else { return selector.to_owned() };
    let Ok(class) = view.class(&facet.to_ascii_uppercase()) else { return selector.to_owned() };
    let is_name = !text.contains('=') && text.contains(char::is_alphabetic) && !is_key(&class, text);
    let column = ["fullName", "name"].into_iter().find(|it| is_name && class.schema().column_named(it).is_some());
    format!("{}:{}{text}", class.name(), column.map_or_default(|it| format!("{it}=")))
}

/// The one class of a request, and the keys of its `records`.
fn named_records<'v>(
    view: &'v SnapshotView<'_, DepotStore>,
    request: &UploadRequest<'_>,
) -> Result<(Class<'v>, BTreeSet<String>), Failure> {
    let mut only = request.class.map(|name| class_failure(view.class(&name.to_ascii_uppercase()))).transpose()?;
    let mut keys = BTreeSet::new();
    let one_class =
        |next: String| Failure::new(Code::Usage, "the upload wizard takes one class at a time").advise(next);
    for selector in request.records {
        for name in resolve(view, &normalized(view, selector))? {
            let (class, text) = split(view, &name)?;
            if let Some(other) = only.as_ref().filter(|it| it.name() != class.name()) {
                return Err(one_class(format!("Export {} and {} separately.", other.name(), class.name())));
            }
            let candidates = parse_key(class.schema(), text).unwrap_or_default();
            let found = candidates.iter().find_map(|key| class.find(&mut class.reader(), key).transpose());
            let found = found.transpose().attempt(|| format!("can't look up {selector}"))?.ok_or_else(|| {
                Failure::new(Code::NotFound, format!("no record of the snapshot matches {selector}")).advise(NOT_FOUND)
            })?;
            keys.insert(key(class.schema(), &found.record));
            only = Some(class);
        }
    }
    let class = only.ok_or_else(|| {
        let names: Vec<&str> = view.classes().filter(|it| it.entry().records > 0).map(|it| it.name()).collect();
        one_class(format!("Give --record CLASS:KEY, or --class with one of these: {}.", names.join(", ")))
    })?;
    Ok((class, keys))
}

/// The keys of the records that another snapshot has changed or lacks, whichever the template can restore.
fn differing(
    client: &Client,
    selected: &SelectedSnapshot,
    selector: &str,
    class: &Class<'_>,
    request: &UploadRequest<'_>,
) -> Result<BTreeSet<String>, Failure> {
    let (manifests, schema, what) = (selected.reader.manifests(), class.schema(), || "can't compare the snapshots");
    let manifest = manifests.select(selector)?;
    if manifest.head().source != selected.head().source {
        let failure = Failure::new(Code::Usage, format!("{selector} is not a snapshot of {}", selected.source));
        return Err(failure.advise("Name two snapshots of one source."));
    }
    if !manifest.head().complete {
        client.warn(format!("{selector} is incomplete, so records that it lacks may still exist"));
    }
    let other = selected.reader.decryptor().snapshot(manifests, manifest)?;
    let (before, after) = (selected.snapshot.view()?, other.view()?);
    let later = class_failure(after.class(class.name()))?.schema();
    let rule = RecordRule::of(&current_profile_of(&before).attempt(what)?.unwrap_or_default().records, class.name());
    let columns = compared_columns(schema, &rule, request)?;
    let (mut changed, mut missing) = (BTreeSet::new(), BTreeSet::new());
    let mut visit = |_: &str, _, old: Option<&[u8]>, new: Option<&[u8]>| match (old, new) {
        (Some(old), None) => missing.extend([key(schema, old)]),
        (Some(old), Some(new)) if columns.iter().any(|it| cell(schema, old, it) != cell(later, new, it)) => {
            changed.insert(key(schema, old));
        }
        _ => {}
    };
    compare(&before, &after, Some(class.name()), &Progress::default(), Some(&mut visit)).attempt(what)?;
    let (chosen, others, verb, template) = match request.template {
        Template::Update => (changed, missing, "lacks", "create"),
        Template::Create => (missing, changed, "has changed", "update"),
    };
    if !others.is_empty() {
        let count = text::plural(others.len() as u64, "record", "records");
        client.warn(format!("{selector} {verb} {count} of {}, which only --template {template} exports", class.name()));
    }
    if request.template == Template::Update {
        let newest = manifests.newest(selected.head().source)?.unwrap_or(manifest);
        let newest = selected.reader.decryptor().snapshot(manifests, newest)?;
        let all = compared_columns(schema, &rule, &UploadRequest::default())?;
        let unselected: Vec<&str> = all.iter().copied().filter(|it| !columns.contains(it)).collect();
        let mut lost = edits([&before, &after], class.name(), &chosen, &unselected)?;
        lost.extend(edits([&after, &newest.view()?], class.name(), &chosen, &all)?);
        if !lost.is_empty() {
            let examples: Vec<&str> = lost.iter().take(EDITS_SHOWN_MAX).map(String::as_str).collect();
            client.warn(format!(
                "an upload of all changed records also overwrites {}, such as {}. To keep an edit, copy it into the \
                 file, or leave its column unmapped",
                text::plural(lost.len() as u64, "other edit", "other edits"),
                examples.join(", ")
            ));
        }
    }
    Ok(chosen)
}

/// Names the values of some records and columns that differ between two snapshots.
fn edits(
    [before, after]: [&SnapshotView<'_, DepotStore>; 2],
    class: &str,
    keys: &BTreeSet<String>,
    columns: &[&str],
) -> Result<BTreeSet<String>, Failure> {
    let mut found = BTreeSet::new();
    let (Ok(earlier), Ok(later)) = (before.class(class), after.class(class)) else { return Ok(found) };
    let (earlier, later) = (earlier.schema(), later.schema());
    let mut visit = |_: &str, _, old: Option<&[u8]>, new: Option<&[u8]>| {
        if let Some(((old, new), key)) = old.zip(new).zip(old.and_then(|old| keys.get(&key(earlier, old)))) {
            let changed = columns.iter().filter(|it| cell(earlier, old, it) != cell(later, new, it));
            found.extend(changed.map(|column| format!("{column} of {class}:{key}")));
        }
    };
    compare(before, after, Some(class), &Progress::default(), Some(&mut visit))
        .attempt(|| "can't compare the snapshots")?;
    Ok(found)
}

fn compared_columns<'s>(
    schema: &'s ClassSchema,
    rule: &RecordRule,
    request: &UploadRequest<'_>,
) -> Result<Vec<&'s str>, Failure> {
    let all = || schema.columns.iter().map(|column| column.name.as_str());
    if request.fields.is_empty() {
        return Ok(all().filter(|it| !rule.is_stamp(it) && !rule.is_derived(it) && !rule.is_volatile(it)).collect());
    }
    if request.template == Template::Create {
        let failure = Failure::new(Code::Usage, "--field selects changed records, and --template create missing ones");
        return Err(failure.advise("Leave one of them out."));
    }
    let column = |field: &String| {
        let name = field.strip_prefix(&format!("{}.", schema.name)).unwrap_or(field);
        let found = schema.column_named(name).or_else(|| schema.column_ignoring_case(name));
        found.map(|column| column.name.as_str()).ok_or_else(|| {
            Failure::new(Code::Usage, format!("--field {field}: {} has no such column", schema.name))
                .advise(format!("Name one of these columns: {}.", all().collect::<Vec<_>>().join(", ")))
        })
    };
    request.fields.iter().map(column).collect()
}

fn cell<'r>(schema: &ClassSchema, record: &'r [u8], column: &str) -> Option<&'r [u8]> {
    let id = schema.column_named(column)?.id;
    Cells::new(record).map_while(Result::ok).find(|cell| cell.column == id).map(|cell| cell.bytes)
}
