//! Reads the records of each kind, all of them or by key.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_api::document::{Document, Key, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_api::{Json, Request, Side};
use strongroom_connector::source::SourceError;

use crate::kinds::{Kind, OBJECT, OBJECT_CLASS, OTHER};
use crate::paging::{Page, Pager};
use crate::records::{self, from_object};
use crate::server::{Endpoint, Server};

/// The most ids in the query of one request.
const IDS_MAX: usize = 100;

/// The ids of a kind, each with the built-in name of a field or the [`creation`] of another object.
type Index = HashMap<String, String>;

/// Whether the login can list a kind.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Readable,
    /// The server lacks the endpoint.
    Absent,
    Forbidden(String),
}

pub(crate) struct Catalog {
    pub(crate) server: Server,
    /// `None` for a kind that the login may not read.
    indexes: Mutex<BTreeMap<Kind, Option<Arc<Index>>>>,
}

pub(crate) fn list_request(kind: Kind) -> Request {
    Request::path("GET", &kind.path())
}

fn rules_request(domain: &str, exclude: bool) -> Request {
    let ids = Json::Array(vec![Json::from_cell(domain)]);
    let body = Json::object([("domain_id", ids), ("exclude", Json::Raw(exclude.to_string()))]);
    Request::path("POST", &format!("{}view_rules/", Kind::Member.path())).json(body)
}

/// Version 2 lists the data sources of connectors, and version 1 the native and virtual ones.
fn data_source_requests() -> [Request; 2] {
    let native = Request::path("GET", "integration/v1/datasource/").query("include_undeployed", "true");
    [list_request(Kind::DataSource), native].map(|request| request.query("include_hidden", "true"))
}

impl Catalog {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        Ok(Self { server: Server::connect(endpoint, side)?, indexes: Mutex::default() })
    }

    pub(crate) fn access(&self, kind: Kind) -> Result<Access, SourceError> {
        match kind {
            Kind::DataSource => {
                let [current, native] = data_source_requests();
                self.probe(current).and_then(|it| if it == Access::Absent { self.probe(native) } else { Ok(it) })
            }
            Kind::Member => {
                let response = self.server.read(&list_request(Kind::Domain).query("limit", "1"))?;
                match response.json().unwrap_or_default().items().first() {
                    Some(domain) => self.probe(rules_request(domain.get("id").text(), false)),
                    None => self.access(Kind::Domain),
                }
            }
            _ => self.probe(list_request(kind)),
        }
    }

    fn probe(&self, request: Request) -> Result<Access, SourceError> {
        let response = self.server.read(&request.query("limit", "1"))?;
        Ok(match response.status {
            403 => Access::Forbidden(response.reason()),
            404 | 405 | 410 => Access::Absent,
            _ => Access::Readable,
        })
    }

    /// Visits all records of a kind.
    pub(crate) fn scan(&self, kind: Kind, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        match kind {
            Kind::DataSource => {
                let mut seen = HashSet::new();
                let mut once = |it: Document| if seen.insert(records::key(kind, &it)) { visit(it) } else { Ok(()) };
                for request in data_source_requests() {
                    if self.probe(request.clone())? != Access::Absent {
                        self.list(kind, &request, &mut once)?;
                    }
                }
                Ok(())
            }
            // With document hubs, a term is also listed as a document. A restore must not create it twice.
            Kind::Term => {
                let documents = self.index(Kind::Document)?.unwrap_or_default();
                let is_document = |it: &Document| documents.get(field(it, "id")) == Some(&creation(it));
                self.list(kind, &list_request(kind), &mut |it| if is_document(&it) { Ok(()) } else { visit(it) })
            }
            Kind::Member => self.all(Kind::Domain)?.iter().try_for_each(|it| self.members(field(it, "id"), visit)),
            Kind::Tagging => self.all(Kind::Tag)?.iter().try_for_each(|it| self.tagged(field(it, "name"), visit)),
            Kind::Lineage => self.direct_lineage(visit),
            _ => self.list(kind, &list_request(kind), visit),
        }
    }

    /// Visits what the endpoints of a kind list, which for terms includes documents.
    pub(crate) fn scan_endpoint(&self, kind: Kind, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        if kind == Kind::Term { self.list(kind, &list_request(kind), visit) } else { self.scan(kind, visit) }
    }

    pub(crate) fn all(&self, kind: Kind) -> Result<Vec<Document>, SourceError> {
        let mut found = Vec::new();
        self.scan(kind, &mut |record| {
            found.push(record);
            Ok(())
        })?;
        Ok(found)
    }

    /// The records with these keys.
    pub(crate) fn get(&self, kind: Kind, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let (mut wanted, mut found): (HashSet<&Key>, _) = (keys.iter().collect(), Vec::new());
        let mut keep = |record: Document| {
            found.extend(wanted.remove(&records::key(kind, &record)).then_some(record));
            Ok(())
        };
        let firsts: BTreeSet<&String> = keys.iter().filter_map(|key| key.first()).collect();
        match kind {
            _ if keys.is_empty() => {}
            Kind::Schema | Kind::Table | Kind::Column => {
                for request in among(&list_request(kind), "id", firsts) {
                    self.list(kind, &request, &mut keep)?;
                }
            }
            Kind::Value => {
                for otype in firsts {
                    let ids = keys.iter().filter(|key| key.first() == Some(otype)).filter_map(|key| key.get(1));
                    for request in among(&list_request(kind).query("otype", otype), "oid", ids.collect()) {
                        self.list(kind, &request, &mut keep)?;
                    }
                }
            }
            Kind::Member => {
                let domains = self.index(Kind::Domain)?;
                let mut existing =
                    firsts.into_iter().filter(|id| domains.as_ref().is_none_or(|it| it.contains_key(*id)));
                existing.try_for_each(|id| self.members(id, &mut keep))?;
            }
            Kind::Tagging => firsts.into_iter().try_for_each(|tag| self.tagged(tag, &mut keep))?,
            _ => self.scan_endpoint(kind, &mut keep)?,
        }
        Ok(found)
    }

    fn members(&self, domain: &str, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let mut seen = HashSet::new();
        let mut once = |it: Document| if seen.insert(records::key(Kind::Member, &it)) { visit(it) } else { Ok(()) };
        [true, false].into_iter().try_for_each(|it| self.list(Kind::Member, &rules_request(domain, it), &mut once))
    }

    fn tagged(&self, tag: &str, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        self.list(
            Kind::Tagging,
            &Request::new("GET", &["integration", "tag", tag, "subject", ""]),
            &mut |mut record| {
                record.insert("tag".to_owned(), tag.to_owned());
                visit(record)
            },
        )
    }

    /// The paths without a dataflow that come with the pages of dataflows.
    fn direct_lineage(&self, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let (kind, mut paths) = (Kind::Dataflow, BTreeSet::new());
        let mut fetch = |skip: usize| {
            let (body, has_next) = self.fetch(kind, &list_request(kind), Some(("skip", skip.to_string())))?;
            let direct = body.get("paths").items().iter().filter(|path| dataflows_in(path).is_empty());
            paths.extend(direct.map(Json::to_string));
            self.page(kind, body, has_next)
        };
        Pager { kind, limit: self.server.endpoint.page_size }.by_offset(&mut fetch, &mut |_| Ok(()))?;
        paths.into_iter().try_for_each(|path| visit(Document::from([("path".to_owned(), path)])))
    }

    /// Visits the records that a request lists, on all its pages.
    pub(crate) fn list(
        &self,
        kind: Kind,
        request: &Request,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let pager = Pager { kind, limit: self.server.endpoint.page_size };
        let mut current = |record: Document| self.current(kind, record)?.map_or(Ok(()), &mut *visit);
        let fetch = |request: &Request, position| {
            self.fetch(kind, request, position).and_then(|(body, has_next)| self.page(kind, body, has_next))
        };
        if kind.is_relational() {
            let request = request.clone().query("order_by", "id");
            pager.by_id(&mut |last| fetch(&request, last.map(|id| ("id__gt", id.to_string()))), &mut current)
        } else {
            pager.by_offset(&mut |skip| fetch(request, Some(("skip", skip.to_string()))), &mut current)
        }
    }

    /// The body of one page, and whether it names a next one.
    fn fetch(
        &self,
        kind: Kind,
        list: &Request,
        position: Option<(&'static str, String)>,
    ) -> Result<(Json, bool), SourceError> {
        let mut request = list.clone().query("limit", self.server.endpoint.page_size.to_string());
        if let Some((name, value)) = position {
            request = request.query(name, value);
        }
        let mut response = self.server.read(&request)?;
        match (kind, response.status) {
            // The SDK does not page dataflows, so the parameters may be unknown.
            (Kind::Dataflow, 400) => response = self.server.read(list)?,
            // The tag or domain no longer exists.
            (Kind::Tagging | Kind::Member, 404) => return Ok((Json::Array(Vec::new()), false)),
            _ => {}
        }
        let has_next = response.header("x-next-page").is_some_and(|path| !path.is_empty());
        Ok((response.json()?, has_next))
    }

    fn page(&self, kind: Kind, body: Json, has_next: bool) -> Result<Page, SourceError> {
        let Json::Array(objects) = (if kind == Kind::Dataflow { with_paths(body) } else { body }) else {
            let error = self.server.http.error(format!("the response from /{} is not a list", kind.path()));
            return Err(error.advise("Check that the URL leads to Alation."));
        };
        Ok(Page { records: objects.into_iter().map(|object| from_object(kind, object)).collect(), has_next })
    }

    /// Drops a record that is deleted, empty, or attached to a deleted object, and adds the class of that object.
    fn current(&self, kind: Kind, mut record: Document) -> Result<Option<Document>, SourceError> {
        if !Kind::ATTACHED.contains(&kind) {
            let is_deleted = Json::from_cell(field(&record, OTHER)).get("deleted").is_true();
            let lacks_profile = kind == Kind::Group && !record.contains_key("profile_id");
            return Ok((!is_deleted && !lacks_profile).then_some(record));
        }
        if kind == Kind::Value && !record.contains_key("value") {
            return Ok(None);
        }
        let candidates = Kind::of_otype(field(&record, "otype"));
        let mut is_unknown = candidates.is_empty();
        for owner in candidates {
            if owner.is_deleted_softly() {
                let index = self.index(*owner)?;
                is_unknown |= index.is_none();
                if !index.is_some_and(|index| index.contains_key(field(&record, "oid"))) {
                    continue;
                }
            }
            record.insert(OBJECT_CLASS.to_owned(), owner.class().to_owned());
            record.insert(OBJECT.to_owned(), format!("{}:{}", owner.class(), field(&record, "oid")));
            // The title and the description are built-in fields, and columns of their object.
            let fields = if kind == Kind::Value { self.index(Kind::Field)? } else { None };
            let name = fields.as_ref().and_then(|fields| fields.get(field(&record, "field_id")));
            return Ok((!name.is_some_and(|name| owner.curated().contains(name))).then_some(record));
        }
        Ok(is_unknown.then_some(record))
    }

    pub(crate) fn index(&self, kind: Kind) -> Result<Option<Arc<Index>>, SourceError> {
        let mut indexes = self.indexes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = indexes.get(&kind) {
            return Ok(known.clone());
        }
        let mut index = Index::new();
        let is_known = !self.server.endpoint.excluded.contains(&kind)
            && match self.access(kind)? {
                Access::Forbidden(_) => false,
                Access::Absent => true,
                Access::Readable => {
                    self.list(kind, &list_request(kind), &mut |it| {
                        let detail =
                            if kind == Kind::Field { field(&it, "builtin_name").to_owned() } else { creation(&it) };
                        index.insert(field(&it, "id").to_owned(), detail);
                        Ok(())
                    })?;
                    true
                }
            };
        Ok(indexes.entry(kind).or_insert(is_known.then(|| Arc::new(index))).clone())
    }

    /// Must be called after objects were created or deleted.
    pub(crate) fn forget_indexes(&self) {
        self.indexes.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }
}

/// What a term and a document with the same id share if they are one object.
fn creation(record: &Document) -> String {
    format!("{} {}", field(record, "ts_created"), field(record, "title"))
}

/// Requests that together filter by all these ids.
fn among(request: &Request, name: &'static str, ids: BTreeSet<&String>) -> Vec<Request> {
    let ids = Vec::from_iter(ids);
    ids.chunks(IDS_MAX).map(|ids| ids.iter().fold(request.clone(), |request, id| request.query(name, *id))).collect()
}

/// The external ids in a path. They are not case-sensitive.
fn dataflows_in(path: &Json) -> BTreeSet<String> {
    let nodes = path.items().iter().flat_map(Json::items).filter(|node| node.get("otype").text() == "dataflow");
    nodes.map(|node| node.get("key").text().to_lowercase()).collect()
}

/// The dataflows of a response, each with the paths that lead through it.
fn with_paths(mut body: Json) -> Json {
    let mut paths: HashMap<String, Vec<Json>> = HashMap::new();
    for path in body.get("paths").items() {
        for id in dataflows_in(path) {
            paths.entry(id).or_default().push(path.clone());
        }
    }
    if records::is_empty(&body) {
        return Json::Array(Vec::new());
    }
    let mut flows = body.take("dataflow_objects");
    if let Json::Array(flows) = &mut flows {
        for flow in flows {
            let own = paths.remove(&flow.get("external_id").text().to_lowercase());
            flow.set("paths", Json::Array(own.unwrap_or_default()));
        }
    }
    flows
}
