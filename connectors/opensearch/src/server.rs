//! A cluster's URL, and a connection that knows which product answers.

use serde_json::json;
use strongroom_api::{HttpClient, HttpEndpoint, Json, Parameters, Request, Side, decoded};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::definitions::Index;

/// A cluster and some of its indices.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    /// Names and wildcards, separated by commas; a leading `-` excludes.
    pub(crate) pattern: String,
    /// The most documents per request.
    pub(crate) page_size: usize,
}

impl Endpoint {
    pub(crate) fn parse(url: &str, form: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, form)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        if let Some(file) = parameters.path("api_key_file") {
            http.use_token("ApiKey", file);
        }
        let path = parameters.url.path().trim_end_matches('/').to_owned();
        let (prefix, pattern) = path.rsplit_once('/').unwrap_or_default();
        http.base.set_path(prefix);
        let pattern = decoded(if pattern.is_empty() { "*" } else { pattern }).replace(' ', "");
        if pattern.starts_with('_') {
            return Err(parameters
                .error(format!("{pattern} is not an index"))
                .advise("Name indices, as in /logs-*,users."));
        }
        let size = |text: &str| text.parse().ok().filter(|size| (1..=10_000).contains(size));
        let page_size = parameters.value("page_size", "a number from 1 to 10000", size)?.unwrap_or(2_000);
        parameters.finish()?;
        Ok(Self { http, pattern, page_size })
    }

    /// Whether the pattern selects an index that has these names.
    pub(crate) fn selects(&self, names: &[&str]) -> bool {
        self.pattern.split(',').fold(false, |is_selected, part| match part.strip_prefix('-') {
            Some(excluded) => is_selected && !names.iter().any(|name| matches(excluded, name)),
            None => is_selected || names.iter().any(|name| matches(part, name)),
        })
    }

    pub(crate) fn excludes(&self, name: &str) -> bool {
        let mut exclusions = self.pattern.split(',').filter_map(|part| part.strip_prefix('-'));
        exclusions.any(|excluded| matches(excluded, name)) && !self.selects(&[name])
    }

    pub(crate) fn names_exactly(&self, name: &str) -> bool {
        self.pattern.split(',').any(|part| part == name)
    }

    /// The alias through which the pattern selects an index, if it does so only through aliases with a filter.
    pub(crate) fn filtered_alias<'i>(&self, index: &'i Index) -> Option<&'i str> {
        let (plain, filtered): (Vec<&str>, Vec<&str>) =
            index.names().into_iter().partition(|name| index.aliases.get(name).get("filter").is_null());
        filtered.into_iter().find(|alias| self.selects(&[alias]) && !self.selects(&plain))
    }
}

pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut rest) = name.strip_prefix(head) else { return false };
    let (middle, last) = tail.rsplit_once('*').unwrap_or(("", tail));
    for part in middle.split('*') {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

/// What a backup must be allowed to do.
#[derive(Clone, Copy)]
pub(crate) enum Privilege {
    Read,
    Refresh,
    Statistics,
    ClusterState,
    Pipelines,
    Templates,
}

/// A product and its release series.
#[derive(Clone, Copy)]
pub(crate) struct Product {
    pub(crate) is_opensearch: bool,
    series: (u32, u32),
}

impl Product {
    pub(crate) fn new(description: &str, version: &str) -> Option<Self> {
        let mut parts = version.split('.').map_while(|part| part.parse().ok());
        Some(Self { is_opensearch: description.contains("OpenSearch"), series: parts.next().zip(parts.next())? })
    }

    pub(crate) fn has_search_pipelines(self) -> bool {
        self.is_opensearch && self.series >= (2, 9)
    }

    /// Whether a search accepts `_source.exclude_vectors`, which came in 9.1 and was backported to 8.19.
    pub(crate) fn can_exclude_vectors(self) -> bool {
        !self.is_opensearch && self.series >= (8, 19) && self.series != (9, 0)
    }

    /// Whether new indices exclude vectors from `_source` by default.
    pub(crate) fn excludes_vectors(self) -> bool {
        !self.is_opensearch && self.series >= (9, 2)
    }

    /// How to grant a privilege on some indices, or on the cluster if `indices` is empty.
    pub(crate) fn grant(self, privilege: Privilege, indices: &str) -> String {
        let (opensearch, elasticsearch): (&[&str], &[&str]) = match privilege {
            Privilege::Read => {
                (&["read", "indices:admin/get", "indices:admin/data_stream/get"], &["read", "view_index_metadata"])
            }
            Privilege::Refresh => (&["indices:admin/refresh*"], &["maintenance"]),
            Privilege::Statistics => (&["indices:monitor/stats"], &["monitor"]),
            Privilege::ClusterState => (&["cluster_monitor"], &["monitor"]),
            Privilege::Pipelines => (&["cluster:admin/*/pipeline/get"], &["read_pipeline"]),
            Privilege::Templates => (&["*:admin/*template/get"], &["manage_index_templates"]),
        };
        let names: Vec<&str> = indices.split(',').filter(|part| !part.starts_with('-')).collect();
        let addition = match (self.is_opensearch, indices.is_empty()) {
            (true, true) => json!({ "cluster_permissions": opensearch }),
            (true, false) => {
                json!({ "index_permissions": [{ "index_patterns": names, "allowed_actions": opensearch }] })
            }
            (false, true) => json!({ "cluster": elasticsearch }),
            (false, false) => json!({ "indices": [{ "names": names, "privileges": elasticsearch }] }),
        };
        let path = if self.is_opensearch { "_plugins/_security/api/roles" } else { "_security/role" };
        format!("Add this to the login's role, with PUT /{path}/ROLE: {addition}")
    }
}

/// Separates the server's refusal of one object, which must not stop the others, from a failed connection or login.
pub(crate) fn isolate<T>(outcome: Result<T, SourceError>) -> Result<Result<T, String>, SourceError> {
    match outcome {
        Err(SourceError::Engine {
            code: Code::SourcePrivilege | Code::SourceFailed | Code::TargetFailed | Code::SourceUnsupported,
            message,
            ..
        }) => Ok(Err(message)),
        other => other.map(Ok),
    }
}

/// The number of writes in the result of [`Server::statistics`].
pub(crate) fn writes_in(statistics: &Json) -> u64 {
    let indexing = statistics.get("primaries").get("indexing");
    ["index_total", "delete_total"].iter().filter_map(|name| indexing.get(name).count()).sum()
}

pub(crate) fn remove_alias(index: &str, alias: &str) -> Json {
    json!({ "remove": { "index": index, "alias": alias } }).into()
}

/// A connection.
pub(crate) struct Server {
    pub(crate) http: HttpClient,
    pub(crate) product: Product,
    /// The product and its version.
    pub(crate) version: String,
    pub(crate) cluster: String,
    pub(crate) page_size: usize,
}

impl Server {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        let http = HttpClient::new(&endpoint.http, side)?;
        let root = http.json(&Request::new("GET", &[]))?;
        let number = root.get("version").get("number").text();
        let Some(product) = Product::new(root.get("tagline").text(), number) else {
            let error =
                SourceError::engine(Code::SourceUnreachable, http.place(), "it is not OpenSearch or Elasticsearch");
            return Err(error.advise("Check the URL's port and path; the REST API usually listens on 9200."));
        };
        let (name, oldest) = if product.is_opensearch { ("OpenSearch", (2, 4)) } else { ("Elasticsearch", (7, 15)) };
        if product.series < oldest {
            let message = format!("{name} {number} can't read a point in time in slices");
            let error = SourceError::engine(Code::SourceVersion, http.place(), message);
            return Err(error.advise(format!("Upgrade to {name} {}.{} or later.", oldest.0, oldest.1)));
        }
        let (version, cluster) = (format!("{name} {number}"), root.get("cluster_name").text().to_owned());
        Ok(Self { http, product, version, cluster, page_size: endpoint.page_size })
    }

    /// The indices that a name or pattern stands for, hidden ones included. There are none if a name does not exist.
    pub(crate) fn indices(&self, pattern: &str) -> Result<Vec<Index>, SourceError> {
        let request = Request::new("GET", &[pattern]).query("flat_settings", "true");
        let described = self.http.optional_json(&request.query("expand_wildcards", "all"))?.unwrap_or_default();
        Ok(described.members().map(|(name, index)| Index::new(name, index)).collect())
    }

    /// The index that has this name, and not as an alias.
    pub(crate) fn index_named(&self, name: &str) -> Result<Option<Index>, SourceError> {
        Ok(self.indices(name)?.into_iter().find(|index| index.name == name))
    }

    pub(crate) fn existing_index(&self, name: &str) -> Result<Index, SourceError> {
        self.index_named(name)?.ok_or_else(|| self.http.error(format!("the index {name} no longer exists")))
    }

    pub(crate) fn data_stream(&self, name: &str) -> Result<Json, SourceError> {
        let mut listed = self.http.json(&Request::new("GET", &["_data_stream", name]))?;
        listed
            .take("data_streams")
            .into_items()
            .pop()
            .ok_or_else(|| self.http.error(format!("{name} is not a data stream")))
    }

    pub(crate) fn write_index(&self, stream: &str) -> Result<String, SourceError> {
        let last = self.data_stream(stream)?.take("indices").into_items().pop().unwrap_or_default();
        Ok(last.get("index_name").text().to_owned())
    }

    /// The counters of an index, under `primaries` and `total`.
    pub(crate) fn statistics(&self, index: &str) -> Result<Json, SourceError> {
        Ok(self.http.json(&Request::new("GET", &[index, "_stats", "docs,indexing,get,search"]))?.take("_all"))
    }

    /// The number of primary shards that the cluster reports as unavailable.
    pub(crate) fn lost_shards(&self, index: &Index) -> Result<usize, SourceError> {
        let request = Request::new("GET", &["_cluster", "health", &index.name]);
        let health = isolate(self.http.json(&request))?.unwrap_or_default();
        let active = health.get("active_primary_shards").text().parse().unwrap_or(usize::MAX);
        Ok(if health.get("status").text() == "red" { index.shards().saturating_sub(active) } else { 0 })
    }

    /// The reason why an index can't be read, with the grant if a privilege is missing.
    pub(crate) fn explain_refusal(&self, reason: &str, index: &str) -> String {
        if reason.contains("security_exception") {
            format!("{reason}. {}", self.product.grant(Privilege::Read, index))
        } else {
            reason.to_owned()
        }
    }

    /// Makes all acknowledged writes visible to searches. False if the login may not.
    pub(crate) fn refresh(&self, index: &str) -> Result<bool, SourceError> {
        Ok(self.http.send(&Request::new("POST", &[index, "_refresh"]))?.status != 403)
    }

    /// Creates an index without the aliases of matching templates, through which applications would see it.
    pub(crate) fn create_index(&self, name: &str, body: Json) -> Result<(), SourceError> {
        let wanted = body.get("aliases").clone();
        self.http.json(&Request::new("PUT", &[name]).json(body))?;
        let created = self.existing_index(name)?;
        let added = created.aliases.members().filter(|(alias, _)| wanted.get(alias).is_null());
        self.update_aliases(added.map(|(alias, _)| remove_alias(name, alias)).collect())
    }

    /// Clones an index that refuses writes, and waits until the original is no longer needed.
    pub(crate) fn clone_index(&self, original: &str, copy: &str, shards: usize, body: Json) -> Result<(), SourceError> {
        self.http.json(&Request::new("POST", &[original, "_clone", copy]).json(body))?;
        let health =
            Request::new("GET", &["_cluster", "health", copy]).query("wait_for_active_shards", shards.to_string());
        let health = health.query("wait_for_no_initializing_shards", "true").query("timeout", "30m");
        self.http.json(&health.long_running()).map(drop)
    }

    pub(crate) fn update_settings(&self, index: &str, settings: impl Into<Json>) -> Result<(), SourceError> {
        self.http.json(&Request::new("PUT", &[index, "_settings"]).json(settings)).map(drop)
    }

    /// Applies alias actions, all or none.
    pub(crate) fn update_aliases(&self, actions: Vec<Json>) -> Result<(), SourceError> {
        if actions.is_empty() {
            return Ok(());
        }
        let body = Json::object([("actions", Json::Array(actions))]);
        self.http.json(&Request::new("POST", &["_aliases"]).json(body)).map(drop)
    }

    pub(crate) fn delete_index(&self, index: &str) -> Result<(), SourceError> {
        self.http.optional_json(&Request::new("DELETE", &[index])).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_selects_by_wildcards_and_exclusions() {
        let endpoint = Endpoint::parse("opensearch+http://localhost/gateway/*index_v2*,users,-tmp*", "").unwrap();
        assert_eq!(endpoint.http.place(), "http://localhost/gateway");
        let selected = ["chartindex_v2_17", "users", "users2", "tmpindex_v2"].map(|name| endpoint.selects(&[name]));
        assert_eq!(selected, [true, true, false, false]);
    }
}
