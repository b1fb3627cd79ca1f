//! Captures a server or an archive. All entities are read when the view opens.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use strongroom_api::Side;
use strongroom_api::document::write_row;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, NativeBlob, PartRead, RowWriter, Source, SourceClass,
    SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::server::{Endpoint, Server};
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
            Self::Server(endpoint) => export_all(&Server::connect(endpoint, Side::Source)?)?,
            Self::Archive { path, scratch_dir } => read_archive(path, scratch_dir)?,
        };
        Ok(Box::new(AtlasView { classes: classes(&view.types, &view.spool.classes, &options.earlier), ..view }))
    }

    /// Does not export, which may take hours.
    fn inspect(&self) -> Result<Inspection, SourceError> {
        let (facts, types, counts) = match self {
            Self::Server(endpoint) => {
                let server = Server::connect(endpoint, Side::Source)?;
                (metadata(server.version()?, server.http.place()), server.types()?, server.counts()?)
            }
            Self::Archive { path, scratch_dir } => {
                read_archive(path, scratch_dir).map(|view| (view.facts, view.types, view.spool.classes))?
            }
        };
        let classes = classes(&types, &counts, &BTreeMap::new());
        Ok(Inspection { facts, classes, profile: None, product: None, refusals: Vec::new() })
    }
}

fn metadata(engine_version: String, database: String) -> SourceMetadata {
    SourceMetadata { engine: ENGINE.to_owned(), engine_version, database, ..SourceMetadata::default() }
}

fn classes(types: &Types, counts: &BTreeMap<String, u64>, earlier: &BTreeMap<String, ClassSchema>) -> Vec<SourceClass> {
    // A type whose last entity was deleted stays, as an empty class.
    let emptied = earlier.keys().filter(|class| types.document(class).is_some());
    let names = counts.keys().chain(emptied).map(String::as_str).chain([types::CLASS, entities::DELETED]);
    let class = |name: &str| {
        let (schema, count) = if name == types::CLASS {
            (types::schema(earlier.get(name)), Some(types.documents().count() as u64))
        } else {
            (entities::schema(name, types, earlier.get(name)), counts.get(name).copied())
        };
        SourceClass { schema, parts: 1, records_estimate: count.unwrap_or(0), bytes_estimate: 0, skipped: None }
    };
    names.collect::<BTreeSet<_>>().into_iter().map(class).collect()
}

fn read_archive(path: &Path, scratch_dir: &Path) -> Result<AtlasView, SourceError> {
    let subject = path.display().to_string();
    let file = File::open(path).map_err(|error| {
        SourceError::engine(Code::SourceUnreachable, &subject, format!("it can't be opened: {error}"))
            .advise("Correct the path, or let the agent's user read the file.")
    })?;
    let mut spool = Spool::new(scratch_dir)?;
    let archive::Contents { types, info, mut findings } = archive::read(file, &subject, &mut spool)?;
    let status = info.get("operationStatus").text();
    if !["", "SUCCESS"].contains(&status) {
        findings.push(Finding::incomplete(&subject, format!("is the result of an export that ended with {status}")));
    }
    let options = info.get("request").get("options");
    if options.get("fetchType").text() == "incremental"
        && options.get("changeMarker").count().is_some_and(|marker| marker > 0)
    {
        findings
            .push(Finding::warning(&subject, "is an incremental export: it holds only the entities that had changed"));
    }
    let facts = SourceMetadata { findings, ..metadata("export archive".to_owned(), subject) };
    Ok(AtlasView { facts, classes: Vec::new(), types: Types::new(&types), spool })
}

/// Exports every type. The server reports a type without entities as a failure, so the types that its index knows to
/// have entities are exported first, and must succeed. The others follow in case the index is stale.
pub(crate) fn export_all(server: &Server) -> Result<AtlasView, SourceError> {
    let (place, engine_version) = (server.http.place(), server.version()?);
    let (mut spool, mut findings, before) = (Spool::new(&server.endpoint.scratch_dir)?, Vec::new(), server.counts()?);
    let known = server.types()?;
    let (used, unused): (Vec<&str>, Vec<&str>) = known.entity_types().partition(|name| before.contains_key(*name));
    for (names, must_succeed) in [(used, true), (unused, false)].into_iter().filter(|(names, _)| !names.is_empty()) {
        let contents = server.export(&names, &mut spool)?;
        findings.extend(contents.findings);
        let problem = match contents.info.get("operationStatus").text() {
            "" => "broke its export off".to_owned(),
            status if status != "SUCCESS" && must_succeed => format!("ended its export with {status}"),
            _ => continue,
        };
        findings.push(Finding::incomplete(&place, format!("{problem}; its log has the cause")));
    }
    let after = server.counts()?;
    for (name, count) in &before {
        let (least, read) =
            (after.get(name).map_or(0, |after| *count.min(after)), spool.types.get(name).copied().unwrap_or(0));
        if read < least {
            findings.push(Finding::incomplete(
                name,
                format!("{read} entities were exported, but the server counts {least}"),
            ));
        }
    }
    let facts = SourceMetadata { findings, is_spread: true, ..metadata(engine_version, place) };
    // Types may have been added meanwhile.
    Ok(AtlasView { facts, classes: Vec::new(), types: server.types()?, spool })
}

pub(crate) struct AtlasView {
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
    types: Types,
    pub(crate) spool: Spool,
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
            self.spool.for_each(&schema.name, &mut |entity| write(entities::to_document(schema, entity)))?;
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }
}
