//! Builds the requests that write records. Items with the same route can share a request.

use std::collections::{BTreeMap, HashMap};

use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_api::{Json, Request};

use crate::kinds::Kind;
use crate::records::{changed, member, to_object};

/// How a request's body holds its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Body {
    Empty,
    Single,
    List,
    /// A list in the member with this name.
    Member(&'static str),
    /// The lists `dataflow_objects` and `paths`.
    Lineage,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    method: &'static str,
    kind: Kind,
    /// The segments after the kind's path.
    below: Vec<String>,
    query: Option<(&'static str, String)>,
    body: Body,
}

/// A part of a write.
pub(crate) type Call = (Route, Json);

impl Route {
    fn new(method: &'static str, kind: Kind, below: &[&str], body: Body) -> Self {
        Self { method, kind, below: below.iter().map(|it| (*it).to_owned()).collect(), query: None, body }
    }

    fn relational(method: &'static str, kind: Kind, record: &Document) -> Self {
        let source = field(record, "key").split('.').next().unwrap_or_default();
        Self { query: Some(("ds_id", source.to_owned())), ..Self::new(method, kind, &[], Body::List) }
    }

    pub(crate) const fn items_max(&self) -> usize {
        match self.body {
            Body::Empty | Body::Single => 1,
            Body::Lineage => 100,
            Body::List | Body::Member(_) => usize::MAX,
        }
    }

    pub(crate) fn request(&self, mut items: Vec<Json>) -> Request {
        let path = self.kind.path();
        let segments: Vec<&str> =
            path.split_terminator('/').chain(self.below.iter().map(String::as_str)).chain([""]).collect();
        let mut request = Request::new(self.method, &segments);
        if let Some((name, value)) = &self.query {
            request = request.query(name, value);
        }
        match self.body {
            Body::Empty => request,
            Body::Single => request.json(items.pop().unwrap_or_default()),
            Body::List => request.json(Json::Array(items)),
            Body::Member(name) => request.json(Json::object([(name, Json::Array(items))])),
            Body::Lineage => {
                let paths = items.iter_mut().flat_map(|item| item.take("paths").into_items());
                let paths: BTreeMap<String, Json> = paths.map(|path| (path.to_string(), path)).collect();
                items.retain(|item| item.members().next().is_some());
                let lists = [("dataflow_objects", Json::Array(items)), ("paths", paths.into_values().collect())];
                request.json(Json::object(lists.into_iter().filter(|(_, list)| !list.items().is_empty())))
            }
        }
    }
}

/// The call that creates a record, or why there is none.
pub(crate) fn creation(kind: Kind, record: &Document) -> Result<Call, String> {
    let columns = kind.fixed().all().chain(kind.curated().all()).chain(kind.technical().all());
    let mut item = to_object(record, columns.filter(|name| record.contains_key(*name)));
    let post = |body| Route::new("POST", kind, &[], body);
    let route = match kind {
        Kind::User | Kind::Group | Kind::Template => return Err("create it in Alation, then restore again".to_owned()),
        Kind::Tag => return Err("Alation creates a tag only with its first assignment (--with-owned)".to_owned()),
        Kind::DataSource if !record.contains_key("connector_id") => {
            return Err("create this native or virtual data source in Alation with the same title, then restore again"
                .to_owned());
        }
        Kind::DataSource => {
            item.set("db_username", member(record, "db_username"));
            post(Body::Single)
        }
        Kind::Schema | Kind::Table | Kind::Column => Route::relational("POST", kind, record),
        Kind::Field => {
            if field(record, "field_type") != "OBJECT_SET" {
                let _ = item.take("allow_multiple");
            }
            post(Body::List)
        }
        Kind::Folder | Kind::Document | Kind::Term | Kind::Policy | Kind::Domain => post(Body::List),
        Kind::Dataflow => post(Body::Lineage),
        Kind::Lineage => {
            item.set("paths", Json::Array(vec![member(record, "path")]));
            post(Body::Lineage)
        }
        Kind::Value => return Ok(field_value(record, member(record, "value"))),
        Kind::Member => {
            item.set("id", member(record, "domain_id"));
            item.set("otype", member(record, "otype"));
            item.set("oid", Json::Array(vec![member(record, "oid")]));
            post(Body::Single)
        }
        Kind::Flag => {
            let subject = Json::object([("otype", item.take("otype")), ("id", item.take("oid"))]);
            item.set("subject", subject);
            post(Body::Single)
        }
        Kind::Tagging => {
            item = to_object(record, ["otype", "oid"]);
            Route::new("POST", kind, &[field(record, "tag"), "subject"], Body::Single)
        }
    };
    Ok((route, item))
}

/// The calls of a write, or why there are none. `fields` has the built-in name of each field, by id.
pub(crate) fn calls(kind: Kind, write: &Write, fields: &HashMap<String, String>) -> Result<Vec<Call>, String> {
    let (wanted, found) = match write {
        Write::Create(record) => return creation(kind, record).map(|call| vec![call]),
        Write::Delete(record) => return deletion(kind, record).map(|call| vec![call]),
        Write::Update { wanted, found } => (wanted, found),
    };
    let (columns, id) = (changed(kind.curated().all(), wanted, found), field(found, "id"));
    if columns.is_empty() {
        return Err("Alation's API can't change that".to_owned());
    }
    let changes = to_object(wanted, columns.iter().copied());
    let with_id = to_object(wanted, columns.iter().copied().chain(["id"]));
    let call = match kind {
        Kind::Schema | Kind::Table | Kind::Column => (Route::relational("PATCH", kind, found), with_id),
        Kind::Folder | Kind::Document | Kind::Term | Kind::Policy => {
            (Route::new("PUT", kind, &[], Body::List), with_id)
        }
        Kind::Dataflow if !columns.contains(&"paths") => (Route::new("PATCH", kind, &[], Body::List), with_id),
        Kind::DataSource | Kind::Flag => (Route::new("PUT", kind, &[id], Body::Single), changes),
        Kind::Tag => (Route::new("PATCH", kind, &[id], Body::Single), changes),
        Kind::Domain => return columns.iter().map(|column| domain_change(wanted, column, fields)).collect(),
        _ => creation(kind, wanted)?,
    };
    Ok(vec![call])
}

/// The endpoint of domains only moves them. Their titles and descriptions are values of built-in fields.
fn domain_change(domain: &Document, column: &str, fields: &HashMap<String, String>) -> Result<Call, String> {
    let id = field(domain, "id");
    if column == "parent_id" {
        return Ok((Route::new("PATCH", Kind::Domain, &[id], Body::Single), to_object(domain, [column])));
    }
    let built_in = fields.iter().find(|(_, name)| *name == column);
    let (field_id, _) = built_in.ok_or_else(|| format!("the server lists no built-in field {column}"))?;
    let key = [("otype", "domain"), ("oid", id), ("field_id", field_id)];
    Ok(field_value(&key.map(|(name, text)| (name.to_owned(), text.to_owned())).into(), member(domain, column)))
}

fn field_value(key: &Document, value: Json) -> Call {
    let mut item = to_object(key, Kind::Value.key().all());
    item.set("value", value);
    (Route::new("PUT", Kind::Value, &["async"], Body::List), item)
}

fn deletion(kind: Kind, record: &Document) -> Result<Call, String> {
    if let Some(reason) = kind.undeletable() {
        return Err(reason.to_owned());
    }
    let delete = |below: &[&str], body| Route::new("DELETE", kind, below, body);
    let route = match kind {
        Kind::Value => {
            let is_list = matches!(member(record, "value"), Json::Array(_));
            return Ok(field_value(record, if is_list { Json::Array(Vec::new()) } else { "".into() }));
        }
        Kind::Tagging => {
            delete(&[field(record, "tag"), "subject", field(record, "otype"), field(record, "oid")], Body::Empty)
        }
        Kind::Flag => delete(&[field(record, "id")], Body::Empty),
        Kind::Dataflow => Route { query: Some(("keyField", "id".to_owned())), ..delete(&[], Body::List) },
        Kind::Folder | Kind::Policy => delete(&[], Body::Member("ids")),
        _ => delete(&[], Body::Member("id")),
    };
    Ok((route, member(record, "id")))
}
