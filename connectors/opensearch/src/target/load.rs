//! Loads hidden, marked indices. They stay after a failure, so that the next restore of the snapshot continues there.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::json;
use strongroom_api::document::{Document, from_record};
use strongroom_api::{Json, Request};
use strongroom_connector::comparison::{Comparison, Difference, Exemption};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, Source, SourceClass, SourceError, SourceMetadata,
};
use strongroom_connector::target::{Ending, Load, LoadPlan, RecordFeed, SetAside};
use strongroom_core::record::ClassSchema;

use super::swap::{self, WRITE_BLOCK};
use super::{IndexPlan, RestorePlan};
use crate::bulk;
use crate::definitions::{self, Index, MARKER};
use crate::server::Server;
use crate::source::{SearchView, class_of};

const BULK_BYTES: usize = 2 << 20;

/// A restore fails if an index's mapping refuses more documents than this.
const REFUSED_MAX: usize = 1_000;

const HIDDEN: &str = "index.hidden";

/// Settings while an index is loaded. They override those of the target's templates too.
const LOADING: [(&str, &str); 3] =
    [(HIDDEN, "true"), ("index.default_pipeline", "_none"), ("index.final_pipeline", "_none")];

/// Prefixes of further settings that are applied only after the load.
const DEFERRED: [&str; 4] =
    ["index.blocks.", "index.lifecycle.", "index.plugins.index_state_management.", "index.opendistro."];

fn is_deferred(setting: &str) -> bool {
    LOADING.iter().any(|(name, _)| *name == setting) || DEFERRED.iter().any(|prefix| setting.starts_with(prefix))
}

/// Documents that the server refuses, each with the reason. A mapping may have become stricter after they were indexed.
type Refused = Vec<(Document, String)>;

pub(super) struct SearchLoad {
    server: Arc<Server>,
    plan: RestorePlan,
    schemas: Vec<ClassSchema>,
    marker: String,
    /// By class.
    refused: Mutex<BTreeMap<String, Refused>>,
    is_read_back: AtomicBool,
}

impl SearchLoad {
    pub(super) fn begin(server: Arc<Server>, plan: RestorePlan, load: &LoadPlan<'_>) -> Result<Self, SourceError> {
        let (marker, schemas) = (format!("{MARKER}{}", load.content_id), load.classes.to_vec());
        let this = Self { server, plan, schemas, marker, refused: Mutex::default(), is_read_back: false.into() };
        for index in this.plan.indices.values() {
            index.leftovers.iter().try_for_each(|leftover| this.server.delete_index(leftover))?;
            if index.is_resumed {
                // The earlier restore may have begun to publish it.
                let loading = LOADING.into_iter().map(|(name, value)| (name, value.into()));
                this.server
                    .update_settings(&index.staging, Json::object(loading.chain([(WRITE_BLOCK, Json::Null)])))?;
            } else {
                this.create(index)?;
            }
        }
        Ok(this)
    }

    fn refused(&self) -> MutexGuard<'_, BTreeMap<String, Refused>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, class: &str, index: &IndexPlan, documents: &[Document]) -> Result<(), SourceError> {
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
                let error = self.server.http.error(format!("{reason}, and {REFUSED_MAX} documents before it"));
                return Err(error.about(class).advise(format!(
                    "Relax the mapping of {} and run the same command again, or export the documents.",
                    index.staging
                )));
            }
            refused.push((document.clone(), reason));
        }
        Ok(())
    }

    fn create(&self, index: &IndexPlan) -> Result<(), SourceError> {
        let early = index.wanted.settings.members().filter(|(name, _)| !is_deferred(name));
        let settings =
            early.map(|(name, value)| (name, value.clone())).chain(LOADING.map(|(name, it)| (name, it.into())));
        let body = Json::object([
            ("settings", Json::object(settings)),
            ("mappings", index.wanted.mappings.clone()),
            ("aliases", json!({ &self.marker: {} }).into()),
        ]);
        self.server.http.json(&Request::new("PUT", &[&index.staging]).json(body))?;
        // A template may have added aliases, through which applications would see the incomplete index.
        let created = self.described(index)?;
        let added = created.aliases.members().filter(|(alias, _)| *alias != self.marker);
        self.server.update_aliases(added.map(|(alias, _)| swap::remove_alias(&index.staging, alias)).collect())
    }

    fn described(&self, index: &IndexPlan) -> Result<Index, SourceError> {
        Ok(Index::new(&index.staging, self.server.indices(&index.staging)?.unwrap_or_default().get(&index.staging)))
    }
}

impl Load for SearchLoad {
    fn load(&self, _: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let Some(index) = self.plan.indices.get(&class.name) else { return Ok(0) };
        let (mut documents, mut bytes) = (Vec::new(), 0);
        let records = feed(&mut |record| {
            let document = from_record(class, record)?;
            bytes += document.values().map(String::len).sum::<usize>();
            documents.push(document);
            if bytes < BULK_BYTES && documents.len() < self.server.page_size {
                return Ok(());
            }
            bytes = 0;
            self.send(&class.name, index, &std::mem::take(&mut documents))
        })?;
        self.send(&class.name, index, &documents)?;
        Ok(records - self.refused().get(&class.name).map_or(0, Vec::len) as u64)
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let mut classes = Vec::new();
        for (schema, index) in self.schemas.iter().filter_map(|it| Some((it, self.plan.indices.get(&it.name)?))) {
            self.server.refresh(&index.staging)?;
            classes.push((class_of(schema.clone(), &index.wanted), index.staging.clone()));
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
        for (class, index) in &self.plan.indices {
            let (wanted, found) = (&index.wanted.mappings, self.described(index)?.mappings);
            if !is_within(wanted, &found) {
                let (object, expected, found) =
                    (format!("the mapping of {class}"), wanted.to_string(), found.to_string());
                comparison.differences.push(Difference {
                    object,
                    expected: Some(expected),
                    found: Some(found),
                    ..Difference::default()
                });
            } else if *wanted != found {
                comparison
                    .notes
                    .push(Finding::note(class, "has more mappings than in the snapshot, from a template or defaults"));
            }
        }
        Ok(comparison)
    }

    fn publish_unless_replacing(self: Box<Self>) -> Result<Ending, SourceError> {
        if self.plan.indices.values().flat_map(|index| &index.replaced).all(|old| !old.holds_documents) {
            return self.publish().map(Ending::Published);
        }
        let name = self.plan.indices.values().map(|index| index.staging.as_str()).collect::<Vec<_>>().join(",");
        Ok(Ending::SetAside(SetAside { name, swap: "the same restore with --accept-differences".to_owned() }))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let mut findings = definitions::create_shared(&self.server, &self.plan.shared)?;
        // Pipelines must apply to the first write. A visible index would match wildcards beside the one that it replaces,
        // and a block on metadata would prevent the swap.
        let is_late = |name: &str| name == HIDDEN || name.starts_with("index.blocks.");
        let settings = |index: &IndexPlan, late: bool| {
            let resets = LOADING.map(|(name, _)| name).into_iter().chain([WRITE_BLOCK]).map(|name| (name, Json::Null));
            let wanted = index.wanted.settings.members().filter(|(name, _)| is_deferred(name));
            let all = resets.chain(wanted.map(|(name, value)| (name, value.clone())));
            Json::object(all.filter(|(name, _)| is_late(name) == late))
        };
        for index in self.plan.indices.values() {
            self.server.update_settings(&index.staging, settings(index, false))?;
        }
        let next = "The loaded indices are kept. Correct the cause, then run the same command again.";
        findings
            .extend(swap::swap(&self.server, &self.plan.indices, &self.marker).map_err(|error| error.advise(next))?);
        for (class, index) in &self.plan.indices {
            let late = settings(index, true);
            if let Err(error) = self.server.update_settings(&index.published, late.clone()) {
                let message = format!("is still hidden: {error}. Send PUT /{}/_settings {late}", index.published);
                findings.push(Finding::warning(class, message));
            }
        }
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

/// The loaded indices, read with the snapshot's schemas.
struct Loaded {
    server: Arc<Server>,
    classes: Vec<(SourceClass, String)>,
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
