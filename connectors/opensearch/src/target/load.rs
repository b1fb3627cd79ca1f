//! Loads hidden, marked indices. They stay after a failure, so that the next restore of the snapshot continues there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use strongroom_api::document::from_record;
use strongroom_api::{Json, Request};
use strongroom_connector::comparison::{Comparison, Difference};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, Source, SourceClass, SourceError, SourceMetadata,
};
use strongroom_connector::target::{Ending, Load, LoadPlan, RecordFeed, SetAside};
use strongroom_core::record::ClassSchema;

use super::{IndexPlan, swap};
use crate::bulk;
use crate::definitions::{self, Index, MARKER};
use crate::server::Server;
use crate::source::{SearchView, class_of};

const BULK_BYTES: usize = 2 << 20;

/// Settings while an index is loaded. They override those of the target's templates too.
const LOADING: [(&str, &str); 3] =
    [("index.hidden", "true"), ("index.default_pipeline", "_none"), ("index.final_pipeline", "_none")];

/// Prefixes of further settings that are applied only after the load.
const DEFERRED: [&str; 4] =
    ["index.blocks.", "index.lifecycle.", "index.plugins.index_state_management.", "index.opendistro."];

fn is_deferred(setting: &str) -> bool {
    LOADING.iter().any(|(name, _)| *name == setting) || DEFERRED.iter().any(|prefix| setting.starts_with(prefix))
}

pub(super) struct SearchLoad {
    server: Arc<Server>,
    shared: Json,
    /// By class.
    indices: BTreeMap<String, IndexPlan>,
    schemas: Vec<ClassSchema>,
    marker: String,
    is_read_back: AtomicBool,
}

impl SearchLoad {
    pub(super) fn begin(
        server: Arc<Server>,
        shared: Json,
        indices: BTreeMap<String, IndexPlan>,
        plan: &LoadPlan<'_>,
    ) -> Result<Self, SourceError> {
        let (marker, schemas) = (format!("{MARKER}{}", plan.content_id), plan.classes.to_vec());
        let this = Self { server, shared, indices, schemas, marker, is_read_back: AtomicBool::new(false) };
        for index in this.indices.values() {
            index.leftovers.iter().try_for_each(|leftover| this.server.delete_index(leftover))?;
            if !index.is_resumed {
                this.create(index)?;
            }
        }
        Ok(this)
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
        self.server.http.json(&Request::new("PUT", &[&index.name]).json(body))?;
        // A template may have added aliases, through which applications would see the incomplete index.
        let created = self.described(index)?;
        let added = created.aliases.members().filter(|(alias, _)| *alias != self.marker);
        self.server.update_aliases(added.map(|(alias, _)| swap::remove_alias(&index.name, alias)).collect())
    }

    fn described(&self, index: &IndexPlan) -> Result<Index, SourceError> {
        Ok(Index::new(&index.name, self.server.indices(&index.name)?.unwrap_or_default().get(&index.name)))
    }
}

impl Load for SearchLoad {
    fn load(&self, _: usize, class: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        let Some(index) = self.indices.get(&class.name) else { return Ok(0) };
        let send = |actions: Vec<String>| match bulk::send(&self.server, &index.name, &actions)?.into_iter().next() {
            None => Ok(()),
            Some((_, reason)) => Err(self.server.http.error(reason).about(&class.name).advise(format!(
                "Correct the cause and run the same command again: it continues in {0}. To give up, delete {0}.",
                index.name
            ))),
        };
        let (mut actions, mut bytes) = (Vec::new(), 0);
        let records = feed(&mut |record| {
            let action = bulk::action("create", &from_record(class, record)?);
            bytes += action.len();
            actions.push(action);
            if bytes < BULK_BYTES && actions.len() < self.server.page_size {
                return Ok(());
            }
            bytes = 0;
            send(std::mem::take(&mut actions))
        })?;
        send(actions).map(|()| records)
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        let mut classes = Vec::new();
        for (schema, index) in self.schemas.iter().filter_map(|it| Some((it, self.indices.get(&it.name)?))) {
            self.server.refresh(&index.name)?;
            classes.push((class_of(schema.clone(), &index.wanted), index.name.clone()));
        }
        Ok(Box::new(Loaded { server: Arc::clone(&self.server), classes }))
    }

    fn finish(&self, _: &[NativeBlob], _: &[NativeBlob]) -> Result<Comparison, SourceError> {
        self.is_read_back.store(true, Ordering::Relaxed);
        let mut comparison = Comparison::default();
        for (class, index) in &self.indices {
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
        if self.indices.values().flat_map(|index| &index.replaced).all(|(_, copy)| copy.is_none()) {
            return self.publish().map(Ending::Published);
        }
        let name = self.indices.values().map(|index| index.name.as_str()).collect::<Vec<_>>().join(",");
        Ok(Ending::SetAside(SetAside { name, swap: "the same restore with --accept-differences".to_owned() }))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let mut findings = definitions::create_shared(&self.server, &self.shared)?;
        let settings = |index: &IndexPlan, blocks: bool| {
            let resets = LOADING.into_iter().filter(|_| !blocks).map(|(name, _)| (name, Json::Null));
            let wanted = index
                .wanted
                .settings
                .members()
                .filter(|(name, _)| is_deferred(name) && name.contains(".blocks.") == blocks);
            Json::object(resets.chain(wanted.map(|(name, value)| (name, value.clone()))))
        };
        self.indices.values().try_for_each(|index| self.server.update_settings(&index.name, settings(index, false)))?;
        swap::swap(&self.server, &self.indices, &self.marker)?;
        // A block on metadata would have prevented the swap.
        for (class, index) in self.indices.iter().filter(|(_, index)| settings(index, true).members().next().is_some())
        {
            let failure = self.server.update_settings(&index.name, settings(index, true)).err();
            findings
                .extend(failure.map(|error| Finding::warning(class, format!("its blocks could not be set: {error}"))));
        }
        Ok(findings)
    }

    /// Indices that failed their verification are deleted; interrupted ones stay.
    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        let mut failed = self.indices.values().filter(|_| self.is_read_back.load(Ordering::Relaxed));
        failed.try_for_each(|index| self.server.delete_index(&index.name))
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
}

impl Source for Loaded {
    fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        Ok(Box::new(SearchView::new(
            Arc::clone(&self.server),
            SourceMetadata::default(),
            self.classes.clone(),
            Vec::new(),
        )))
    }
}
