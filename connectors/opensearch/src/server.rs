//! A cluster's URL, and a connection that knows which product answers.

use serde_json::json;
use strongroom_api::{HttpClient, HttpEndpoint, Json, Parameters, Request, Side, decoded};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::point_in_time::shard_failure;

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
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut rest) = name.strip_prefix(head) else { return false };
    let (middle, last) = tail.rsplit_once('*').unwrap_or(("", tail));
    for part in middle.split('*') {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

/// A connection.
pub(crate) struct Server {
    pub(crate) http: HttpClient,
    pub(crate) is_opensearch: bool,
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
        let is_opensearch = root.get("tagline").text().contains("OpenSearch");
        let mut parts = number.split('.').map_while(|part| part.parse::<u32>().ok());
        let Some(series) = parts.next().zip(parts.next()) else {
            let error =
                SourceError::engine(Code::SourceUnreachable, http.place(), "it is not OpenSearch or Elasticsearch");
            return Err(error.advise("Check the URL's port and path; the REST API usually listens on 9200."));
        };
        let (product, oldest) = if is_opensearch { ("OpenSearch", (2, 4)) } else { ("Elasticsearch", (7, 14)) };
        if series < oldest {
            let message = format!("{product} {number} can't read a point in time in slices");
            let error = SourceError::engine(Code::SourceVersion, http.place(), message);
            return Err(error.advise(format!("Upgrade to {product} {}.{} or later.", oldest.0, oldest.1)));
        }
        let (version, cluster) = (format!("{product} {number}"), root.get("cluster_name").text().to_owned());
        Ok(Self { http, is_opensearch, version, cluster, page_size: endpoint.page_size })
    }

    /// The indices that a name or pattern stands for, each with its aliases, mappings and settings.
    pub(crate) fn indices(&self, pattern: &str) -> Result<Option<Json>, SourceError> {
        let request = Request::new("GET", &[pattern]).query("flat_settings", "true");
        self.http.optional_json(&request.query("expand_wildcards", "open,closed"))
    }

    /// Makes all acknowledged writes visible to searches. False if the login may not.
    pub(crate) fn refresh(&self, index: &str) -> Result<bool, SourceError> {
        Ok(self.http.send(&Request::new("POST", &[index, "_refresh"]))?.status != 403)
    }

    /// The number of documents that match a query. The inner error describes shards that can't be read.
    pub(crate) fn count(&self, index: &str, query: &serde_json::Value) -> Result<Result<u64, String>, SourceError> {
        let response = self.http.send(&Request::new("POST", &[index, "_count"]).json(json!({ "query": query })))?;
        if response.status >= 500 {
            return Ok(Err(response.reason()));
        }
        let counted = response.json()?;
        Ok(shard_failure(&counted).map_or_else(|| Ok(counted.get("count").count().unwrap_or(0)), Err))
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
