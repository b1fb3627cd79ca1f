//! Rebuilds a data stream from loaded and verified indices.
//!
//! OpenSearch 2 can't attach an index to a stream, and creates backing indices only from a template. So a temporary
//! template gives each generation its own mappings and settings, its documents are copied through the stream and
//! compared again, and a rollover starts the next. The loaded indices stay until all of that has succeeded.

use std::collections::BTreeMap;

use serde_json::json;
use strongroom_api::{Json, Request};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use super::keep::{Content, Replaced};
use super::settings::{self, DEFAULT_PIPELINE};
use super::{IndexPlan, RestorePlan};
use crate::bulk;
use crate::definitions::{HIDDEN, Index, MARKER, generation, only};
use crate::documents::{ID, ROUTING};
use crate::server::Server;
use crate::shared::{INDEX_TEMPLATES, SharedObjects};

/// Publishes all streams. One that fails is reported, and does not stop the others.
pub(super) fn publish(server: &Server, plan: &RestorePlan) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, replaced) in &plan.streams {
        let stream = Rebuild { server, plan, name, definition: plan.snapshot.streams.get(name) };
        let order = stream.definition.get("indices").items().iter();
        let backing: Vec<&IndexPlan> =
            order.filter_map(|name| plan.indices.values().find(|it| it.wanted.name == name.text())).collect();
        if let Err(error) = stream.run(&backing, replaced, &mut findings) {
            let loaded = backing.iter().map(|index| index.staging.as_str()).collect::<Vec<_>>().join(", ");
            let message = format!(
                "the data stream could not be rebuilt: {error}. Its documents are in {loaded}. Correct the cause, then \
                 restore again with --replace and a URL that ends with /{name}"
            );
            findings.push(Finding::incomplete(name, message));
        }
    }
    findings
}

struct Rebuild<'a> {
    server: &'a Server,
    plan: &'a RestorePlan,
    name: &'a str,
    definition: &'a Json,
}

impl Rebuild<'_> {
    fn run(&self, backing: &[&IndexPlan], old: &[Replaced], findings: &mut Vec<Finding>) -> Result<(), SourceError> {
        let Some(first) = backing.first() else { return Ok(()) };
        if !SharedObjects::read(self.server)?.is_stream_name(self.name) {
            return Err(self.server.http.error("no index template with data_stream matches its name"));
        }
        let current = self.prepare_for_cloning(old)?;
        self.set_template(&first.wanted)?;
        let rebuilt = self.remove(&current, findings).and_then(|()| self.fill(backing, findings));
        rebuilt.and(self.remove_template())?;
        backing.iter().try_for_each(|index| self.server.delete_index(&index.staging))
    }

    /// Rolls an existing stream over, so that its documents are in indices that can be cloned. Returns its indices.
    fn prepare_for_cloning(&self, planned: &[Replaced]) -> Result<Vec<Replaced>, SourceError> {
        if planned.iter().any(|old| old.index.stream.is_some() && old.holds_documents()) {
            self.roll_over()?;
        }
        let inspect = |index: Index| -> Result<Replaced, SourceError> {
            let content = planned.iter().find(|old| old.index.name == index.name).map(|old| old.content);
            let mut old = Replaced::inspect(self.server, index, &self.plan.copy_names)?;
            old.content = content.unwrap_or(Content::Empty);
            Ok(old)
        };
        self.server.indices(self.name)?.into_iter().map(inspect).collect()
    }

    /// Keeps copies of the indices that have the stream's name, and deletes them.
    fn remove(&self, current: &[Replaced], findings: &mut Vec<Finding>) -> Result<(), SourceError> {
        let Some(any) = current.first() else { return Ok(()) };
        let writer = any.index.stream.as_ref().map(|stream| self.server.write_index(stream)).transpose()?;
        let kept = current.iter().try_for_each(|old| {
            old.keep(self.server, Some(&old.index.name) != writer.as_ref()).map(|finding| findings.extend(finding))
        });
        kept.inspect_err(|_| current.iter().for_each(|old| drop(old.put_back(self.server))))?;
        let path: &[&str] = if writer.is_some() { &["_data_stream", self.name] } else { &[self.name] };
        let response = self.server.http.send(&Request::new("DELETE", path))?;
        // After any other failure, an index with the same name may be a new one, and the copies must stay.
        if matches!(response.status, 400 | 403) {
            for old in current {
                drop(old.put_back(self.server));
            }
        }
        if response.status == 404 { Ok(()) } else { response.success().map(drop) }
    }

    fn fill(&self, backing: &[&IndexPlan], findings: &mut Vec<Finding>) -> Result<(), SourceError> {
        let created = self.server.http.send(&Request::new("PUT", &["_data_stream", self.name]))?;
        // A write by an application may have created it first.
        if !created.reason().contains("resource_already_exists") {
            created.success()?;
        }
        let mut filled = Vec::new();
        for index in backing {
            if !filled.is_empty() {
                self.set_template(&index.wanted)?;
                self.roll_over()?;
            }
            let name = self.advance_to(&index.wanted.name)?;
            let loaded = self.server.existing_index(&index.staging)?;
            bulk::copy(self.server, &loaded, self.name)?;
            self.compare(&loaded, &name)?;
            if name != index.wanted.name {
                findings.push(Caveat::Adapted.finding(&index.wanted.name, format!("the server has named it {name}")));
            }
            filled.push((name, &index.wanted));
        }
        filled.into_iter().try_for_each(|(name, wanted)| {
            self.server.update_settings(&name, settings::before_swap(wanted))?;
            self.server.update_settings(&name, settings::after_swap(wanted))
        })
    }

    /// Skips the generations that retention had deleted, so that a backing index gets its original name. That is not
    /// possible in Elasticsearch, whose names contain the date. Returns the write index.
    fn advance_to(&self, original: &str) -> Result<String, SourceError> {
        loop {
            let current = self.server.write_index(self.name)?;
            let is_behind = generation(&current).zip(generation(original)).is_some_and(|(now, wanted)| now < wanted);
            if !is_behind || !self.server.product.is_opensearch {
                return Ok(current);
            }
            self.roll_over()?;
            let skipped = Replaced::inspect(self.server, self.server.existing_index(&current)?, &self.plan.copy_names)?;
            if !skipped.holds_documents() {
                self.server.delete_index(&current)?;
            }
        }
    }

    /// Checks that a backing index has every loaded document. Applications may have added others.
    fn compare(&self, loaded: &Index, name: &str) -> Result<(), SourceError> {
        fn key(hit: &Json) -> (&str, &str) {
            (hit.get(ID).text(), hit.get(ROUTING).text())
        }
        self.server.refresh(name)?;
        let backing = self.server.existing_index(name)?;
        self.server.scroll(loaded, &mut |hits| {
            let found = self.server.hits_by_id(&backing, &hits.iter().map(|hit| key(hit).0).collect::<Vec<_>>())?;
            let found: BTreeMap<_, _> = found.iter().map(|hit| (key(hit), hit.get("_source"))).collect();
            match hits.iter().find(|hit| found.get(&key(hit)) != Some(&hit.get("_source"))) {
                Some(hit) => Err(self.server.http.error(format!("document {} differs in {name}", key(hit).0))),
                None => Ok(()),
            }
        })
    }

    fn roll_over(&self) -> Result<(), SourceError> {
        self.server.http.json(&Request::new("POST", &[self.name, "_rollover"])).map(drop)
    }

    /// Makes the next backing index like `index`. The copy bypasses the default pipeline, which applications still need.
    fn set_template(&self, index: &Index) -> Result<(), SourceError> {
        let early =
            only(&index.settings, |name| [DEFAULT_PIPELINE, HIDDEN].contains(&name) || !settings::is_deferred(name));
        let aliases = if self.server.product.is_opensearch { &index.aliases } else { self.definition.get("aliases") };
        let parts = [
            ("settings", early),
            ("mappings", index.mappings.clone()),
            ("aliases", aliases.clone()),
            ("lifecycle", self.definition.get("lifecycle").clone()),
        ];
        let mut template = Json::from(json!({ "index_patterns": [self.name], "priority": i32::MAX }));
        template.set("data_stream", self.definition.get("options").clone());
        template.set("template", Json::object(parts.into_iter().filter(|(_, part)| part.members().next().is_some())));
        self.server.http.json(&self.template_request("PUT").json(template)).map(drop)
    }

    /// The server refuses to delete a template that matches a stream.
    fn remove_template(&self) -> Result<(), SourceError> {
        let unused = json!({ "index_patterns": [format!("{MARKER}{}", self.name)], "priority": i32::MAX });
        self.server.http.json(&self.template_request("PUT").json(unused))?;
        self.server.http.optional_json(&self.template_request("DELETE")).map(drop)
    }

    fn template_request(&self, method: &'static str) -> Request {
        Request::new(method, &[INDEX_TEMPLATES, &format!("{MARKER}{}", self.name)])
    }
}
