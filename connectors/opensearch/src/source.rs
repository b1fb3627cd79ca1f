//! Captures the indices that a pattern selects. Each is consistent in itself, and has its own point in time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::json;
use strongroom_api::document::{Document, write_row};
use strongroom_api::{Json, Side};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::definitions::{self, Definitions, Index, MARKER};
use crate::documents;
use crate::point_in_time::PointInTime;
use crate::server::{Endpoint, Server};

pub(crate) struct SearchSource {
    pub(crate) endpoint: Endpoint,
    pub(crate) engine: &'static str,
}

impl Source for SearchSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let (server, pattern) = (Server::connect(&self.endpoint, Side::Source)?, &self.endpoint.pattern);
        let mut findings = Vec::new();
        let indices = select(&server, pattern, &mut findings)?;
        let mut definitions =
            Definitions { shared: definitions::read_shared(&server, &mut findings)?, ..Definitions::default() };
        definitions.indices.extend(indices.iter().map(|index| (index.class(&indices), index.clone())));
        let mut classes = Vec::new();
        for (class, index) in &definitions.indices {
            // A refresh would wait for a missing shard. Reading the index reports it.
            let counted = server.count(&index.name, &json!({ "match_all": {} }))?;
            if counted.is_ok() && !server.refresh(&index.name)? {
                let message = "can't be refreshed by this login, so its newest writes may be missing";
                findings.push(Finding::note(class, message));
            }
            let is_routed = index.shards() > 1
                && (index.mappings.get("_routing").get("required").is_true()
                    || server
                        .count(&index.name, &json!({ "exists": { "field": "_routing" } }))?
                        .is_ok_and(|count| count > 0));
            let schema = documents::schema(class, &index.mappings, is_routed, options.earlier.get(class));
            let skipped = source_problem(class, &index.mappings, &mut findings);
            let records_estimate = counted.unwrap_or(0);
            classes.push((SourceClass { records_estimate, skipped, ..class_of(schema, index) }, index.name.clone()));
        }
        let facts = SourceMetadata {
            engine: self.engine.to_owned(),
            engine_version: server.version.clone(),
            database: pattern.clone(),
            position: BTreeMap::from([("cluster".to_owned(), server.cluster.clone())]),
            findings,
            is_spread: true,
            ..SourceMetadata::default()
        };
        Ok(Box::new(SearchView::new(Arc::new(server), facts, classes, vec![definitions.to_blob()])))
    }
}

/// The indices of a pattern that can be read. The others are reported.
fn select(server: &Server, pattern: &str, findings: &mut Vec<Finding>) -> Result<Vec<Index>, SourceError> {
    let described = server.indices(pattern)?.unwrap_or_default();
    let wants_system = pattern.split(',').any(|part| part.starts_with('.'));
    let mut indices = Vec::new();
    for (name, index) in described.members() {
        let (stream, exclude) = (index.get("data_stream").text(), "or exclude it in the URL with ,-");
        let problem = if !stream.is_empty() {
            format!("belongs to a data stream, which can't be captured. Use the server's snapshots {exclude}{stream}*")
        } else if name.starts_with('.') && !wants_system {
            continue;
        } else if index.get("settings").get("index.verified_before_close").is_true() {
            format!("is closed. Open it, {exclude}{name}")
        } else if index.get("aliases").members().any(|(alias, _)| alias.starts_with(MARKER)) {
            "is being restored, or its restore was interrupted".to_owned()
        } else {
            indices.push(Index::new(name, index));
            continue;
        };
        findings.push(Finding::incomplete(name, problem));
    }
    if indices.is_empty() && findings.is_empty() {
        let error = SourceError::engine(
            Code::NotFound,
            server.http.place(),
            format!("{pattern} matches no index, or names one that does not exist"),
        );
        return Err(error.advise("Correct the end of the URL; GET /_cat/indices lists the indices."));
    }
    Ok(indices)
}

/// Reports a mapping that keeps documents from being read in full. Returns the reason if they can't be read at all.
fn source_problem(class: &str, mappings: &Json, findings: &mut Vec<Finding>) -> Option<String> {
    let source = mappings.get("_source");
    if source.get("enabled").text() == "false" {
        let message = "has _source disabled, so only its definition is captured. Exclude it in the URL with ,-NAME";
        findings.push(Finding::incomplete(class, message));
        return Some("its mapping disables _source".to_owned());
    }
    if ["includes", "excludes"].iter().any(|filter| !source.get(filter).items().is_empty()) {
        findings.push(Finding::warning(class, "omits fields from _source; after a restore they can't be searched"));
    }
    None
}

pub(crate) fn class_of(schema: ClassSchema, index: &Index) -> SourceClass {
    SourceClass { schema, parts: index.shards(), records_estimate: 0, bytes_estimate: 0, skipped: None }
}

/// An index while its slices are being read.
#[derive(Default)]
struct Reading {
    /// Opened for the first slice and closed after the last, since a node allows only a few hundred.
    point: Option<Result<PointInTime, String>>,
    slices_done: usize,
    documents: u64,
    failure: Option<String>,
}

pub(crate) struct SearchView {
    server: Arc<Server>,
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
    /// The index of each class.
    indices: Vec<(String, Mutex<Reading>)>,
    blobs: Vec<NativeBlob>,
    /// By class, documents that are read as if the index had them.
    added: BTreeMap<String, Vec<Document>>,
    findings: Mutex<Vec<Finding>>,
}

impl SearchView {
    /// A view of classes, each with the name of its index.
    pub(crate) fn new(
        server: Arc<Server>,
        facts: SourceMetadata,
        classes: Vec<(SourceClass, String)>,
        blobs: Vec<NativeBlob>,
    ) -> Self {
        let (classes, indices) = classes.into_iter().map(|(class, index)| (class, (index, Mutex::default()))).unzip();
        Self { server, facts, classes, indices, blobs, added: BTreeMap::new(), findings: Mutex::default() }
    }

    pub(crate) fn with_documents(mut self, added: BTreeMap<String, Vec<Document>>) -> Self {
        self.added = added;
        self
    }

    fn finish(&self, class: &SourceClass, reading: Reading) {
        let Reading { point, documents, failure, .. } = reading;
        let point = point.and_then(Result::ok).inspect(|point| point.close(&self.server));
        let miscounted =
            point.filter(|point| point.total != documents).map(|it| format!("the server counts {}", it.total));
        if let Some(problem) = failure.or(miscounted) {
            let finding =
                Finding::incomplete(&class.schema.name, format!("{documents} documents were read, but {problem}"));
            self.findings.lock().unwrap_or_else(PoisonError::into_inner).push(finding);
        }
    }
}

impl ConsistentView for SearchView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let Some((class, (index, reading))) = self.classes.get(class).zip(self.indices.get(class)) else {
            return Ok(PartRead::default());
        };
        let state = || reading.lock().unwrap_or_else(PoisonError::into_inner);
        let point = match &mut state().point {
            Some(point) => point.clone(),
            unopened => unopened.insert(PointInTime::open(&self.server, index, class.parts)?).clone(),
        };
        let mut write = |hit| write_row(rows, &class.schema, &documents::from_hit(&class.schema, hit)).map(drop);
        let read = match point {
            Ok(mut point) => point.read(&self.server, part, &mut write)?,
            Err(failure) => Err(failure),
        };
        let documents = rows.rows();
        for document in self.added.get(&class.schema.name).into_iter().flatten().filter(|_| part == 0) {
            write_row(rows, &class.schema, document)?;
        }
        let mut state = state();
        state.slices_done += 1;
        state.documents += documents;
        state.failure = state.failure.take().or(read.clone().err());
        if state.slices_done == class.parts {
            self.finish(class, std::mem::take(&mut state));
        }
        Ok(PartRead { captured: rows.rows(), expected: None, bytes: read.unwrap_or(0) })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(self.blobs.clone())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(std::mem::take(&mut self.findings.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl Drop for SearchView {
    fn drop(&mut self) {
        for (_, reading) in &mut self.indices {
            if let Some(Ok(point)) = &reading.get_mut().unwrap_or_else(PoisonError::into_inner).point {
                point.close(&self.server);
            }
        }
    }
}
