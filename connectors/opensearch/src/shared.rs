//! Cluster-wide objects that indices depend on: stored scripts, pipelines and templates.

use std::collections::BTreeMap;

use strongroom_api::{Json, Request};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use crate::definitions::MARKER;
use crate::server::{Privilege, Server, isolate, matches};

const SCRIPTS: &str = "_scripts";
pub(crate) const INGEST_PIPELINES: &str = "_ingest/pipeline";
pub(crate) const SEARCH_PIPELINES: &str = "_search/pipeline";
const COMPONENT_TEMPLATES: &str = "_component_template";
pub(crate) const INDEX_TEMPLATES: &str = "_index_template";

/// The path of each kind, in the order in which they depend on each other.
const KINDS: [(&str, Privilege); 6] = [
    (SCRIPTS, Privilege::ClusterState),
    (INGEST_PIPELINES, Privilege::Pipelines),
    (SEARCH_PIPELINES, Privilege::Pipelines),
    (COMPONENT_TEMPLATES, Privilege::Templates),
    (INDEX_TEMPLATES, Privilege::Templates),
    ("_template", Privilege::Templates),
];

/// The objects of one cluster.
#[derive(Default)]
pub(crate) struct SharedObjects {
    /// By path and name.
    objects: Json,
    /// The kinds that could not be listed, by path.
    unreadable: BTreeMap<&'static str, Unreadable>,
}

struct Unreadable {
    reason: String,
    /// Hosted services disable some APIs for every login, which no privilege changes.
    is_denied: bool,
}

impl SharedObjects {
    pub(crate) fn read(server: &Server) -> Result<Self, SourceError> {
        let mut this = Self::default();
        for (path, privilege) in KINDS {
            let request = match path {
                SEARCH_PIPELINES if !server.product.has_search_pipelines() => continue,
                SCRIPTS => Request::new("GET", &["_cluster", "state", "metadata"])
                    .query("filter_path", "metadata.stored_scripts"),
                _ => Request::new("GET", &path.split('/').collect::<Vec<_>>()),
            };
            let response = server.http.send(&request)?;
            let (reason, is_denied) = match response.status {
                404 => continue,
                403 => (format!("{}. {}", response.reason(), server.product.grant(privilege, "")), true),
                400 | 405 | 410 => (response.reason(), false),
                _ => {
                    this.objects.set(path, by_name(path, &response.json()?));
                    continue;
                }
            };
            this.unreadable.insert(path, Unreadable { reason, is_denied });
        }
        Ok(this)
    }

    /// What a snapshot stores: the objects that the product does not manage itself.
    pub(crate) fn capture(&self, findings: &mut Vec<Finding>) -> Json {
        for (path, Unreadable { reason, is_denied }) in &self.unreadable {
            findings.push(if *is_denied {
                let message = format!("that the indices need none of these objects, which can't be read: {reason}");
                Caveat::NotConfirmed.finding(*path, message)
            } else {
                Caveat::NotCaptured.finding(*path, format!("the server does not list these objects: {reason}"))
            });
        }
        let own = |objects: &Json| {
            let named = objects.members().filter(|(name, _)| !name.starts_with('.') && !name.starts_with(MARKER));
            let own = named.filter(|(_, object)| !object.get("_meta").get("managed").is_true());
            Json::object(own.map(|(name, object)| (name, object.clone())))
        };
        Json::object(self.objects.members().map(|(path, objects)| (path, own(objects))))
    }

    /// Whether an object is known not to exist.
    pub(crate) fn lacks(&self, path: &str, name: &str) -> bool {
        !self.unreadable.contains_key(path) && self.objects.get(path).get(name).is_null()
    }

    /// Whether a template reserves a name for data streams, so that no index can be created with it.
    pub(crate) fn is_stream_name(&self, name: &str) -> bool {
        let templates = self.objects.get(INDEX_TEMPLATES).members().filter(|(name, _)| !name.starts_with(MARKER));
        let matching = templates
            .map(|(_, template)| template)
            .filter(|template| template.get("index_patterns").items().iter().any(|it| matches(it.text(), name)));
        matching.max_by_key(|it| it.get("priority").count()).is_some_and(|it| !it.get("data_stream").is_null())
    }

    /// What a restore of `wanted` does. Existing objects may serve other applications, so they stay.
    pub(crate) fn plan(&self, wanted: &Json) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (path, objects) in wanted.members().filter(|(_, objects)| objects.members().next().is_some()) {
            if let Some(Unreadable { reason, .. }) = self.unreadable.get(path) {
                findings.push(Caveat::LeftOut.finding(path, format!("the target's objects can't be listed: {reason}")));
                continue;
            }
            let mut missing = Vec::new();
            for (name, definition) in objects.members() {
                match self.objects.get(path).get(name) {
                    Json::Null => missing.push(name),
                    found if found == definition => {}
                    _ => findings.push(Caveat::LeftOut.finding(
                        format!("{path}/{name}"),
                        format!("the target's version is left as it is; the snapshot has {definition}"),
                    )),
                }
            }
            if !missing.is_empty() {
                findings.push(Finding::note(path, format!("will be created: {}", missing.join(", "))));
            }
        }
        findings
    }

    /// Creates the objects that the cluster lacks, and reports those that it rejects.
    pub(crate) fn create_missing(&self, server: &Server, wanted: &Json) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        for (path, _) in KINDS {
            for (name, definition) in wanted.get(path).members().filter(|(name, _)| self.lacks(path, name)) {
                let segments: Vec<&str> = path.split('/').chain([name]).collect();
                let request = Request::new("PUT", &segments).json(definition.clone());
                if let Err(reason) = isolate(server.http.json(&request))? {
                    let message = format!(
                        "could not be created: {reason}. Correct the cause, then send PUT /{path}/{name} {definition}"
                    );
                    findings.push(Finding::incomplete(format!("{path}/{name}"), message));
                }
            }
        }
        Ok(findings)
    }
}

/// Converts a listing to the bodies that create its objects.
fn by_name(path: &str, listed: &Json) -> Json {
    let without_dates = |object: &Json| {
        let mut members = object.clone().into_members();
        members.retain(|name, _| !name.starts_with("created_date") && !name.starts_with("modified_date"));
        Json::Object(members)
    };
    match path {
        SCRIPTS => {
            let scripts = listed.get("metadata").get("stored_scripts").members();
            Json::object(scripts.map(|(name, script)| (name, Json::object([("script", script.clone())]))))
        }
        COMPONENT_TEMPLATES | INDEX_TEMPLATES => {
            let kind = path.trim_start_matches('_');
            let items = listed.get(&format!("{kind}s")).items().iter();
            Json::object(items.map(|item| (item.get("name").text(), without_dates(item.get(kind)))))
        }
        _ => Json::object(listed.members().map(|(name, object)| (name, without_dates(object)))),
    }
}
