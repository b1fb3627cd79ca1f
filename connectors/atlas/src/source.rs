//! Captures a server or an archive. All entities are read when the view opens.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use rawzip::FileReader;
use strongroom_api::document::write_row;
use strongroom_api::{JsonText, Side};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, NativeBlob, PartRead, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::capture::export_all;
use crate::endpoint::Endpoint;
use crate::entities::PROPAGATION;
use crate::propagation::{self, Captured};
use crate::server::Server;
use crate::spool::Spool;
use crate::types::{self, Types};
use crate::{ENGINE, archive, entities};

pub(crate) enum AtlasSource {
    Server(Box<Endpoint>),
    Archive { path: PathBuf, scratch_dir: PathBuf },
}

impl Source for AtlasSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let view = match self {
            Self::Server(endpoint) => read_server(endpoint, options)?,
            Self::Archive { path, scratch_dir } => read_archive(path, scratch_dir)?,
        };
        let classes = classes(&view.types, &view.spool.classes, view.propagation.is_some(), &options.earlier);
        Ok(Box::new(AtlasView { classes, ..view }))
    }

    /// Does not export, which may take hours.
    fn inspect(&self) -> Result<Inspection, SourceError> {
        let (facts, types, counts) = match self {
            Self::Server(endpoint) => {
                let server = Server::connect(endpoint, Side::Source)?;
                let mut facts = metadata(server.version()?, endpoint.http.place());
                let (types, counts) = (server.types()?, server.counts()?);
                server.record_clock(&mut facts.position);
                (facts, types, counts)
            }
            Self::Archive { path, scratch_dir } => {
                read_archive(path, scratch_dir).map(|view| (view.facts, view.types, view.spool.classes))?
            }
        };
        let has_propagation = matches!(self, Self::Server(endpoint) if endpoint.reads_propagation);
        let classes = classes(&types, &counts, has_propagation, &BTreeMap::new());
        Ok(Inspection { facts, classes, profile: None, product: None, refusals: Vec::new() })
    }
}

fn metadata(engine_version: String, database: String) -> SourceMetadata {
    SourceMetadata { engine: ENGINE.to_owned(), engine_version, database, ..SourceMetadata::default() }
}

fn classes(
    types: &Types,
    counts: &BTreeMap<String, u64>,
    has_propagation: bool,
    earlier: &BTreeMap<String, ClassSchema>,
) -> Vec<SourceClass> {
    // A type whose last entity was deleted stays, as an empty class.
    let emptied = earlier.keys().filter(|class| types.document(class).is_some());
    let names = counts.keys().chain(emptied).map(String::as_str).chain([types::CLASS, entities::DELETED]);
    let class = |name: &str| {
        let (schema, count) = if name == types::CLASS {
            (types::schema(earlier.get(name)), Some(types.documents().count() as u64))
        } else {
            (entities::schema(name, types, has_propagation, earlier.get(name)), counts.get(name).copied())
        };
        SourceClass { schema, parts: 1, records_estimate: count.unwrap_or(0), bytes_estimate: 0, skipped: None }
    };
    names.collect::<BTreeSet<_>>().into_iter().map(class).collect()
}

fn read_archive(path: &Path, scratch_dir: &Path) -> Result<AtlasView, SourceError> {
    let subject = path.display().to_string();
    let (size, file) = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file))).map_err(|error| {
        SourceError::engine(Code::SourceUnreachable, &subject, format!("it can't be opened: {error}"))
            .advise("Correct the path, or let the agent's user read the file.")
    })?;
    let mut spool = Spool::new(scratch_dir)?;
    let archive::Contents { types, info, mut findings } =
        archive::read(&FileReader::from(file), size, &subject, &mut spool)?;
    let info = JsonText::new(&info);
    let status = info.get("operationStatus").text();
    if !["", "SUCCESS"].contains(&&*status) {
        findings.push(Finding::incomplete(&subject, format!("is the result of an export that ended with {status}")));
    }
    let options = info.get("request").get("options");
    if options.get("fetchType").text() == "incremental"
        && options.get("changeMarker").text().parse().is_ok_and(|marker: u64| marker > 0)
    {
        findings
            .push(Finding::warning(&subject, "is an incremental export: it holds only the entities that had changed"));
    }
    findings.push(Caveat::NotCaptured.note(propagation::SUBJECT, "an archive does not hold these settings"));
    let facts = SourceMetadata { findings, ..metadata("export archive".to_owned(), subject) };
    Ok(AtlasView { facts, classes: Vec::new(), types, spool, propagation: None, is_server: false })
}

fn read_server(endpoint: &Endpoint, options: &CaptureOptions) -> Result<AtlasView, SourceError> {
    let server = Server::connect(endpoint, Side::Source)?;
    let mut facts = SourceMetadata { is_spread: true, ..metadata(server.version()?, endpoint.http.place()) };
    let spool = export_all(&server, &mut facts.findings)?;
    // Types may have been added during the export.
    let types = server.types()?;
    let is_needed = !options.is_comparison || options.earlier.values().any(|it| it.column_named(PROPAGATION).is_some());
    let read = || Captured::read(&server, &types, &spool, &mut facts.findings);
    let propagation = (endpoint.reads_propagation && is_needed).then(read).transpose()?;
    if !endpoint.reads_propagation {
        facts.findings.push(Caveat::NotCaptured.note(propagation::SUBJECT, "the URL sets skip_propagation"));
    }
    server.record_clock(&mut facts.position);
    Ok(AtlasView { facts, classes: Vec::new(), types, spool, propagation, is_server: true })
}

struct AtlasView {
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
    types: Types,
    spool: Spool,
    propagation: Option<Captured>,
    is_server: bool,
}

impl ConsistentView for AtlasView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, class: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let Some(SourceClass { schema, .. }) = self.classes.get(class) else { return Ok(PartRead::default()) };
        let mut bytes = 0;
        let mut write = |document| write_row(rows, schema, &document).map(|size| bytes += size);
        if schema.name == types::CLASS {
            self.types.documents().try_for_each(write)?;
        } else {
            self.spool.for_each(&schema.name, &mut |entity| {
                let mut document = entities::to_document(schema, entity);
                if self.is_server {
                    entities::drop_superseded_links(&mut document, entity);
                }
                document.extend(self.propagation.as_ref().and_then(|settings| settings.column(entity)));
                write(document)
            })?;
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }
}
