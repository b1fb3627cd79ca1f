//! Loads hidden, marked indices. They stay after a failure, so that the next restore of the snapshot continues there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::json;
use strongroom_api::Json;
use strongroom_api::document::{Document, from_record};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::{Comparison, Difference, Exemption};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, Source, SourceClass, SourceError, SourceMetadata,
};
use strongroom_connector::target::{Ending, Load, LoadPlan, RecordFeed, SetAside};
use strongroom_core::record::ClassSchema;

use super::keep::Replaced;
use super::settings::{self, LOADING, WRITE_BLOCK};
use super::{IndexPlan, RestorePlan, review, streams, swap};
use crate::bulk;
use crate::definitions::{Index, only};
use crate::server::{Server, isolate};
use crate::shared::SharedObjects;
use crate::source::{SearchView, class_of};

const BULK_BYTES: usize = 2 << 20;

/// An index is not restored if its mapping refuses more documents than this.
const REFUSED_MAX: usize = 1_000;

/// Documents that the server refuses, each with the reason. A mapping may have become stricter after they were indexed.
type Refused = Vec<(Document, String)>;

pub(super) struct SearchLoad {
    server: Arc<Server>,
    plan: RestorePlan,
    schemas: Vec<ClassSchema>,
    /// What the plan has reported about aliases.
    announced: Vec<Finding>,
    /// By class.
    refused: Mutex<BTreeMap<String, Refused>>,
    /// Classes that are not restored, each with the reason.
    rejected: Mutex<BTreeMap<String, String>>,
    /// Classes that are loaded, but differ from the snapshot.
    differing: Mutex<BTreeSet<String>>,
    is_read_back: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SearchLoad {
    pub(super) fn begin(server: Arc<Server>, plan: RestorePlan, load: &LoadPlan<'_>) -> Result<Self, SourceError> {
        let (announced, mut rejected) = (review::aliases(&server, &plan)?, BTreeMap::new());
        for (class, index) in &plan.indices {
            let outcome = prepare_staging(&server, index);
            if rejected.len() + 1 == plan.indices.len() {
                // If this one fails too, nothing can be restored.
                outcome?;
            } else if let Err(reason) = isolate(outcome)? {
                rejected.insert(class.clone(), reason);
            }
        }
        rejected.extend(plan.rejected.clone());
        Ok(Self {
            server,
            plan,
            schemas: load.classes.to_vec(),
            announced,
            refused: Mutex::default(),
            rejected: Mutex::new(rejected),
            differing: Mutex::default(),
            is_read_back: false.into(),
        })
    }

    fn refused(&self) -> MutexGuard<'_, BTreeMap<String, Refused>> {
        lock(&self.refused)
    }

    /// The plan of a class, unless it is not selected or was rejected.
    fn accepted(&self, class: &str) -> Option<&IndexPlan> {
        self.plan.indices.get(class).filter(|_| !lock(&self.rejected).contains_key(class))
    }

    fn send(&self, class: &str, documents: &[Document]) -> Result<(), SourceError> {
        let Some(index) = self.accepted(class) else { return Ok(()) };
        let actions: Vec<String> = documents.iter().map(|document| bulk::action("create", document)).collect();
        let rejections = bulk::send(&self.server, &index.staging, &actions).map_err(|error| {
            error.advise(format!(
                "Correct the cause and run the same command again: it continues in {0}. To give up, delete {0}.",
                index.staging
            ))
        })?;
        for (document, reason) in rejections.into_iter().filter_map(|(at, reason)| Some((documents.get(at)?, reason))) {
            let mut all = self.refused();
            let refused = all.entry(class.to_owned()).or_default();
            if refused.len() == REFUSED_MAX {
                let reason = format!(
                    "{reason}, and {REFUSED_MAX} documents before it. Relax the mapping of {} and restore this index \
                     again, or export the documents.",
                    index.staging
                );
                all.remove(class);
                lock(&self.rejected).insert(class.to_owned(), reason);
                break;
            }
            refused.push((document.clone(), reason));
        }
        Ok(())
    }

    /// Compares the mappings and settings of a loaded index with the snapshot's.
    fn compare(&self, class: &str, index: &IndexPlan, comparison: &mut Comparison) -> Result<(), SourceError> {
        let loaded = self.server.existing_index(&index.staging)?;
        let early = |index: &Index| only(&index.settings, |name| !settings::is_deferred(name));
        let parts = [
            ("mapping", index.wanted.mappings.clone(), loaded.mappings.clone()),
            ("configuration", early(&index.wanted), early(&loaded)),
        ];
        for (part, wanted, found) in parts {
            if !is_within(&wanted, &found) {
                lock(&self.differing).insert(class.to_owned());
                comparison.differences.push(Difference {
                    object: format!("the {part} of {class}"),
                    expected: Some(wanted.to_string()),
                    found: Some(found.to_string()),
                    ..Difference::default()
                });
            } else if wanted != found {
                let message = format!("a template or a default adds to its {part}: {}", additions(&wanted, &found));
                comparison.notes.push(Caveat::Adapted.finding(class, message));
            }
        }
        Ok(())
    }

    /// Whether publishing would put something incomplete in the place of documents. A rejected index replaces nothing,
    /// but its data stream does.
    fn would_degrade(&self, class: &str, index: &IndexPlan) -> bool {
        let differs = self.refused().contains_key(class) || lock(&self.differing).contains(class);
        match index.wanted.stream.as_ref().and_then(|stream| self.plan.streams.get(stream)) {
            Some(old) => (differs || self.accepted(class).is_none()) && old.iter().any(Replaced::holds_documents),
            None => differs && index.replaced.iter().any(Replaced::holds_documents),
        }
    }
}

fn prepare_staging(server: &Server, index: &IndexPlan) -> Result<(), SourceError> {
    index.leftovers.iter().try_for_each(|leftover| server.delete_index(leftover))?;
    if index.is_resumed {
        // The earlier restore may have begun to publish it.
        let loading = LOADING.into_iter().map(|(name, value)| (name, value.into()));
        return server.update_settings(&index.staging, Json::object(loading.chain([(WRITE_BLOCK, Json::Null)])));
    }
    let body = Json::object([
        ("settings", settings::for_loading(&index.wanted)),
        ("mappings", index.wanted.mappings.clone()),
        ("aliases", json!({ &index.marker: {} }).into()),
    ]);
    server.create_index(&index.staging, body)
}

impl Load for SearchLoad {
    fn load(&self, _: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        if self.accepted(&class.name).is_none() {
            return Ok(0);
        }
        let (mut documents, mut bytes) = (Vec::new(), 0);
        let records = feed(&mut |record| {
            let document = from_record(class, record)?;
            bytes += document.values().map(String::len).sum::<usize>();
            documents.push(document);
            if bytes < BULK_BYTES && documents.len() < self.server.page_size {
                return Ok(());
            }
            bytes = 0;
            self.send(&class.name, &std::mem::take(&mut documents))
        })?;
        self.send(&class.name, &documents)?;
        let refused = self.refused().get(&class.name).map_or(0, Vec::len) as u64;
        Ok(self.accepted(&class.name).map_or(0, |_| records - refused))
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let mut classes = Vec::new();
        for (schema, index) in self.schemas.iter().filter_map(|it| Some((it, self.accepted(&it.name)?))) {
            self.server.refresh(&index.staging)?;
            classes.push((class_of(schema.clone(), &index.wanted), self.server.existing_index(&index.staging)?));
        }
        let documents = |refused: &Refused| refused.iter().map(|(document, _)| document.clone()).collect();
        let refused = self.refused().iter().map(|(class, refused)| (class.clone(), documents(refused))).collect();
        Ok(Box::new(Loaded { server: Arc::clone(&self.server), classes, refused }))
    }

    fn allowed(&self) -> Vec<(String, u64)> {
        self.refused().iter().map(|(class, refused)| (class.clone(), refused.len() as u64)).collect()
    }

    fn finish(&self, _: &[NativeBlob], _: &[NativeBlob]) -> Result<Comparison, SourceError> {
        self.is_read_back.store(true, Ordering::Relaxed);
        let exemptions = self.plan.unselected.iter().chain(&self.plan.kept).cloned().map(Exemption::NotSelected);
        let mut comparison = Comparison { exemptions: exemptions.collect(), ..Comparison::default() };
        for (class, refused) in self.refused().iter() {
            comparison.differences.push(Difference {
                object: format!("the content of {class}"),
                expected: Some("all documents".to_owned()),
                found: Some(format!("all but {}", refused.len())),
                reason: Some(refused.iter().map(|(_, reason)| reason.as_str()).collect::<Vec<_>>().join("\n")),
                sql: None,
            });
        }
        for (class, reason) in lock(&self.rejected).iter() {
            comparison.exemptions.push(Exemption::NotLoaded(class.clone()));
            comparison.differences.push(Difference {
                object: format!("the index {class}"),
                expected: Some("its definition and its documents".to_owned()),
                reason: Some(reason.clone()),
                ..Difference::default()
            });
        }
        for (class, index) in self.plan.indices.iter().filter(|(class, _)| self.accepted(class).is_some()) {
            self.compare(class, index, &mut comparison)?;
        }
        Ok(comparison)
    }

    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        if !self.plan.indices.iter().any(|(class, index)| self.would_degrade(class, index)) {
            return self.publish().map(Ending::Published);
        }
        let loaded = self.plan.indices.keys().filter_map(|class| self.accepted(class));
        let name = loaded.map(|index| index.staging.as_str()).collect::<Vec<_>>().join(",");
        Ok(Ending::SetAside(SetAside { name, swap: "the same restore with --accept-differences".to_owned() }))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let Self { server, mut plan, announced, rejected, .. } = *self;
        plan.indices.retain(|class, _| !lock(&rejected).contains_key(class));
        let mut findings = SharedObjects::read(&server)?.create_missing(&server, &plan.snapshot.shared)?;
        let next = "The loaded indices are kept. Correct the cause, then run the same command again.";
        let swapped = swap::publish(&server, &plan).map_err(|error| error.advise(next))?;
        findings.extend(swapped.into_iter().filter(|finding| !announced.contains(finding)));
        findings.extend(streams::publish(&server, &plan));
        Ok(findings)
    }

    /// Indices that failed their verification are deleted; interrupted ones stay.
    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        let mut failed = self.plan.indices.values().filter(|_| self.is_read_back.load(Ordering::Relaxed));
        failed.try_for_each(|index| self.server.delete_index(&index.staging))
    }
}

/// Whether `found` has everything that `wanted` has.
fn is_within(wanted: &Json, found: &Json) -> bool {
    match wanted {
        Json::Object(_) => wanted.members().all(|(name, value)| is_within(value, found.get(name))),
        Json::Array(items) => items.iter().all(|item| found.items().contains(item)),
        other => other == found,
    }
}

/// The parts of `found` that `wanted` lacks.
fn additions(wanted: &Json, found: &Json) -> Json {
    let Json::Object(_) = wanted else { return found.clone() };
    let differing = found.members().filter(|(name, value)| wanted.get(name) != *value);
    Json::object(differing.map(|(name, value)| (name, additions(wanted.get(name), value))))
}

/// The loaded indices, read with the snapshot's schemas.
struct Loaded {
    server: Arc<Server>,
    classes: Vec<(SourceClass, Index)>,
    /// By class.
    refused: BTreeMap<String, Vec<Document>>,
}

impl Source for Loaded {
    fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let view =
            SearchView::new(Arc::clone(&self.server), SourceMetadata::default(), self.classes.clone(), Vec::new());
        Ok(Box::new(view.with_documents(self.refused.clone())))
    }
}
