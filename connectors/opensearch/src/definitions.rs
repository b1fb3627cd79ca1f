//! Everything in a snapshot other than documents: indices with their mappings, settings and aliases, templates, and
//! ingest pipelines.

use std::collections::BTreeMap;

use strongroom_api::{Json, Request};
use strongroom_connector::source::{Finding, NativeBlob, SourceError};
use strongroom_core::error::Code;

use crate::server::Server;

const ROLE: &str = "definitions";

/// An alias with this prefix marks an index that a restore has not finished.
pub(crate) const MARKER: &str = "strongroom-restoring-";

/// Prefixes of the settings that describe one index on one cluster, and can't be given to a new one.
const LOCAL_SETTINGS: [&str; 11] = [
    "index.uuid",
    "index.creation_date",
    "index.provided_name",
    "index.version.",
    "index.history.uuid",
    "index.resize.",
    "index.shrink.",
    "index.routing.allocation.",
    "index.remote_store.",
    "index.verified_",
    "index.blocks.read_only_allow_delete",
];

/// The path of each kind of cluster-wide object, in the order in which they depend on each other. For a kind that is
/// listed as an array, the name of the array and of the definition in each item.
const SHARED: [(&str, Option<(&str, &str)>); 4] = [
    ("_ingest/pipeline", None),
    ("_component_template", Some(("component_templates", "component_template"))),
    ("_index_template", Some(("index_templates", "index_template"))),
    ("_template", None),
];

/// One index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) mappings: Json,
    pub(crate) settings: Json,
    pub(crate) aliases: Json,
}

impl Index {
    /// From the server's description, with flat settings.
    pub(crate) fn new(name: &str, described: &Json) -> Self {
        let is_portable = |name: &str| !LOCAL_SETTINGS.iter().any(|prefix| name.starts_with(prefix));
        let settings = described.get("settings").members().filter(|(name, _)| is_portable(name));
        Self {
            name: name.to_owned(),
            mappings: described.get("mappings").clone(),
            settings: Json::object(settings.map(|(name, value)| (name, value.clone()))),
            aliases: described.get("aliases").clone(),
        }
    }

    /// Its name and its aliases.
    pub(crate) fn names(&self) -> Vec<&str> {
        std::iter::once(self.name.as_str()).chain(self.aliases.members().map(|(alias, _)| alias)).collect()
    }

    pub(crate) fn shards(&self) -> usize {
        self.settings.get("index.number_of_shards").text().parse().unwrap_or(1)
    }

    /// Its class: the name by which applications know it. That is an alias if the index's name only extends it, as
    /// `users_17` extends `users`, and no other index has it. The class then survives reindexing and restores.
    pub(crate) fn class(&self, all: &[Self]) -> String {
        let is_own = |alias: &str| all.iter().filter(|index| !index.aliases.get(alias).is_null()).count() == 1;
        let plain = self.aliases.members().filter(|(_, definition)| definition.members().next().is_none());
        let candidates = plain.map(|(alias, _)| alias).filter(|alias| self.name.starts_with(alias) && is_own(alias));
        candidates.max_by_key(|alias| alias.len()).unwrap_or(&self.name).to_owned()
    }
}

/// The definitions of a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Definitions {
    /// By class.
    pub(crate) indices: BTreeMap<String, Index>,
    /// Templates and pipelines, by path and name.
    pub(crate) shared: Json,
}

impl Definitions {
    pub(crate) fn to_blob(&self) -> NativeBlob {
        let index = |(class, index): (&String, &Index)| {
            let Index { name, mappings, settings, aliases } = index.clone();
            let members =
                [("name", Json::String(name)), ("mappings", mappings), ("settings", settings), ("aliases", aliases)];
            (class.clone(), Json::object(members))
        };
        let all =
            Json::object([("indices", Json::object(self.indices.iter().map(index))), ("shared", self.shared.clone())]);
        NativeBlob { role: ROLE.to_owned(), content: all.to_string().into_bytes() }
    }

    pub(crate) fn from_blobs(blobs: &[NativeBlob]) -> Result<Self, SourceError> {
        let blob = blobs.iter().find(|blob| blob.role == ROLE).and_then(|blob| Json::parse(&blob.content).ok());
        let all =
            blob.ok_or_else(|| SourceError::engine(Code::Damaged, "the snapshot", "it has no index definitions"))?;
        let index = |(class, index): (&str, &Json)| (class.to_owned(), Index::new(index.get("name").text(), index));
        Ok(Self { indices: all.get("indices").members().map(index).collect(), shared: all.get("shared").clone() })
    }
}

/// Reads the templates and pipelines that the product does not manage itself.
pub(crate) fn read_shared(server: &Server, findings: &mut Vec<Finding>) -> Result<Json, SourceError> {
    let mut shared = Json::Null;
    for (path, array) in SHARED {
        let response = server.http.send(&Request::new("GET", &path.split('/').collect::<Vec<_>>()))?;
        let listed = match response.status {
            404 => continue,
            403 => {
                findings.push(Finding::warning(path, format!("can't be read: {}", response.reason())));
                continue;
            }
            _ => response.json()?,
        };
        let objects: Vec<(&str, &Json)> = match array {
            Some((list, item)) => {
                listed.get(list).items().iter().map(|it| (it.get("name").text(), it.get(item))).collect()
            }
            None => listed.members().collect(),
        };
        let own = objects
            .into_iter()
            .filter(|(name, it)| !name.starts_with('.') && !it.get("_meta").get("managed").is_true());
        let without_dates = |object: &Json| {
            let members = object
                .members()
                .filter(|(name, _)| !name.starts_with("created_date") && !name.starts_with("modified_date"));
            Json::object(members.map(|(name, value)| (name, value.clone())))
        };
        shared.set(path, Json::object(own.map(|(name, object)| (name, without_dates(object)))));
    }
    Ok(shared)
}

/// Creates the templates and pipelines that the target lacks. Others may serve other applications, so they stay.
pub(crate) fn create_shared(server: &Server, wanted: &Json) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    let existing = read_shared(server, &mut findings)?;
    for (path, _) in
        SHARED.into_iter().filter(|(path, _)| findings.iter().all(|it| it.subject != *path)).collect::<Vec<_>>()
    {
        for (name, definition) in wanted.get(path).members() {
            let problem = match existing.get(path).get(name) {
                Json::Null => {
                    let segments: Vec<&str> = path.split('/').chain([name]).collect();
                    let response = server.http.send(&Request::new("PUT", &segments).json(definition.clone()))?;
                    (!response.is_success()).then(|| format!("could not be created: {}", response.reason()))
                }
                found => (found != definition).then(|| format!("is left as it is; the snapshot has {definition}")),
            };
            findings.extend(problem.map(|problem| Finding::warning(format!("{path}/{name}"), problem)));
        }
    }
    Ok(findings)
}
