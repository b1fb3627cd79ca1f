//! Captures the indices that a pattern selects. Each is consistent in itself, and has its own point in time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::json;
use strongroom_api::document::{Document, write_row};
use strongroom_api::{Request, Side};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::record::ClassSchema;
use strongroom_core::time::WallTime;

use crate::definitions::Index;
use crate::point_in_time::PointInTime;
use crate::server::{Endpoint, Server, isolate};
use crate::{cross_check, documents, selection};

pub(crate) struct SearchSource {
    pub(crate) endpoint: Endpoint,
    pub(crate) engine: &'static str,
}

impl Source for SearchSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let (server, pattern) = (Server::connect(&self.endpoint, Side::Source)?, &self.endpoint.pattern);
        let mut findings = Vec::new();
        let (definitions, unreadable) = selection::read(&server, &self.endpoint, options, &mut findings)?;
        let mut classes = Vec::new();
        for (class, index) in &definitions.indices {
            classes.push((examine(&server, class, index, options.earlier.get(class), &mut findings)?, index.clone()));
        }
        // Without a class, such an index would count as deleted.
        for class in &unreadable {
            let (index, earlier) = (Index::default(), options.earlier.get(class));
            let schema = earlier.cloned().unwrap_or_else(|| documents::schema(class, &index.mappings, false, None));
            let skipped = Some("its index was closed or unreadable".to_owned());
            classes.push((SourceClass { skipped, ..class_of(schema, &index) }, index));
        }
        classes.sort_by(|(a, _), (b, _)| a.schema.name.cmp(&b.schema.name));
        let facts = SourceMetadata {
            engine: self.engine.to_owned(),
            engine_version: server.version.clone(),
            database: pattern.clone(),
            position: position(&server),
            findings,
            is_spread: true,
            ..SourceMetadata::default()
        };
        Ok(Box::new(SearchView::new(Arc::new(server), facts, classes, vec![definitions.to_blob()])))
    }
}

/// The cluster's name and clock. The servers send no `Date` header, unless a proxy adds one, but their statistics have a
/// timestamp. A login that may not read those leaves the clock unmeasured.
fn position(server: &Server) -> BTreeMap<String, String> {
    let mut position = BTreeMap::from([("cluster".to_owned(), server.cluster.clone())]);
    let request = Request::path("GET", "_nodes/_local/stats/http").query("filter_path", "nodes.*.timestamp");
    let time = || {
        let statistics = server.http.json(&request.not_idempotent()).ok()?;
        let milliseconds: i64 = statistics.get("nodes").members().next()?.1.get("timestamp").text().parse().ok()?;
        Some(WallTime(milliseconds.checked_mul(1_000)?).to_rfc3339())
    };
    if ServerClock::measure(&mut position, || time().ok_or(())).is_err() {
        server.http.record_clock(&mut position);
    }
    position
}

/// The class of an index. Whatever keeps its documents from being read in full is reported.
fn examine(
    server: &Server,
    class: &str,
    index: &Index,
    earlier: Option<&ClassSchema>,
    findings: &mut Vec<Finding>,
) -> Result<SourceClass, SourceError> {
    let counted = server.count_all(&index.name)?;
    let mut skipped = None;
    if index.mappings.get("_source").get("enabled").text() == "false" {
        let message = "has _source disabled, so only its definition is captured. Exclude it in the URL with ,-NAME";
        findings.push(Finding::incomplete(class, message));
        skipped = Some("its mapping disables _source".to_owned());
    } else if let Some(failure) = counted.failure {
        // A refresh would wait for a missing shard. If other shards have documents, reading them reports the failure.
        if counted.documents == 0 {
            let reason = server.explain_refusal(&failure, &index.name);
            findings.push(Finding::incomplete(class, format!("can't be read: {reason}")));
            skipped = Some(failure);
        }
    } else {
        findings.extend(cross_check::refresh_and_check(server, class, index)?);
    }
    findings.extend(index.omitted_fields().map(|fields| Caveat::NotCaptured.finding(class, fields)));
    for (_, policy) in
        index.settings.members().filter(|(name, _)| *name == "index.lifecycle.name" || name.ends_with(".policy_id"))
    {
        let finding = Caveat::NotCaptured.finding(policy.text(), "the definition of this lifecycle policy");
        if !policy.text().is_empty() && !findings.contains(&finding) {
            findings.push(finding);
        }
    }
    let is_routed = index.shards() > 1
        && skipped.is_none()
        && (index.mappings.get("_routing").get("required").is_true()
            || server.count(&index.name, &json!({ "exists": { "field": "_routing" } }))?.documents > 0);
    let schema = documents::schema(class, &index.mappings, is_routed, earlier);
    Ok(SourceClass { records_estimate: counted.documents, skipped, ..class_of(schema, index) })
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
    indices: Vec<(Index, Mutex<Reading>)>,
    blobs: Vec<NativeBlob>,
    /// By class, documents that are read as if the index had them.
    added: BTreeMap<String, Vec<Document>>,
    findings: Mutex<Vec<Finding>>,
}

impl SearchView {
    /// A view of classes, each with its index.
    pub(crate) fn new(
        server: Arc<Server>,
        facts: SourceMetadata,
        classes: Vec<(SourceClass, Index)>,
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
            unopened => unopened.insert(PointInTime::open(&self.server, index)?).clone(),
        };
        let mut write = |hit| write_row(rows, &class.schema, &documents::from_hit(&class.schema, hit)).map(drop);
        let read = match point {
            Ok(mut point) => point.read(&self.server, part, &mut write)?,
            Err(failure) => {
                if part == 0 {
                    // The class is reported as incomplete, however much of it this saves.
                    drop(isolate(self.server.scroll(index, &mut |hits| hits.into_iter().try_for_each(&mut write)))?);
                }
                Err(failure)
            }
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
