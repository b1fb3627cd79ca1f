//! The checks of `source test`: what the connector assumes of Alation.

use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_api::{InPlace, Json, Request, Side};
use strongroom_connector::checks::{Checks, Outcome, TestRecord, record_lifecycle};
use strongroom_connector::source::SourceError;

use crate::catalog::{Access, Catalog, list_request};
use crate::kinds::{Kind, OTHER};
use crate::records::{changed, from_object, is_empty, key};
use crate::server::Endpoint;
use crate::writer::Writer;

/// The id of a record that the server has not created yet.
const PLACEHOLDER_ID: &str = "2000000000";

/// The first records of a list.
fn sample(catalog: &Catalog, kind: Kind, request: Request) -> Result<Vec<Document>, SourceError> {
    let objects = catalog.server.read(&request.query("limit", "20"))?.json()?.into_items();
    Ok(objects.into_iter().map(|object| from_object(kind, object)).collect())
}

pub(crate) fn reads(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let catalog = Catalog::connect(endpoint, Side::Source)?;
    let columns = list_request(Kind::Column).query("order_by", "id");
    checks.run("alation.keyset", "Columns can be paged by id", || {
        let found = sample(&catalog, Kind::Column, columns.clone())?;
        let [first, second, ..] = found.as_slice() else { return Ok(Outcome::NotRun("needs two columns")) };
        let following = sample(&catalog, Kind::Column, columns.clone().query("id__gt", field(first, "id")))?;
        let is_sorted = found.is_sorted_by_key(|it| field(it, "id").parse::<u64>().ok());
        Ok(Outcome::require(
            is_sorted && following.first() == Some(second),
            "order_by or id__gt is ignored, so backups are incomplete",
        ))
    });
    checks.run("alation.id_filter", "Several columns can be read by their ids", || {
        let keys: Vec<_> =
            sample(&catalog, Kind::Column, columns.clone())?.iter().map(|it| key(Kind::Column, it)).collect();
        if keys.len() < 2 {
            return Ok(Outcome::NotRun("needs two columns"));
        }
        Ok(Outcome::count(keys.len() as u64, catalog.get(Kind::Column, &keys)?.len() as u64))
    });
    checks.run("alation.offset", "Lists that are paged by skip keep their order", || {
        let mut outcome = Outcome::NotRun("needs a list with two objects");
        for kind in [Kind::Field, Kind::Value, Kind::Folder, Kind::Document, Kind::Term, Kind::Policy, Kind::Flag] {
            if catalog.access(kind)? == Access::Readable
                && let [_, rest @ ..] = sample(&catalog, kind, list_request(kind))?.as_slice()
                && !rest.is_empty()
            {
                if !sample(&catalog, kind, list_request(kind).query("skip", "1"))?.starts_with(rest) {
                    return Ok(Outcome::Failed(
                        "a list changed its order or ignored skip, so backups may miss objects",
                    ));
                }
                outcome = Outcome::Passed;
            }
        }
        Ok(outcome)
    });
    checks
        .run("alation.field_values", "The list of field values has those that objects show", || field_values(&catalog));
    checks.run("alation.tag_counts", "Each tag that counts objects lists some", || {
        let mut tags = sample(&catalog, Kind::Tag, list_request(Kind::Tag))?;
        tags.retain(|tag| Json::from_cell(field(tag, OTHER)).get("number_of_objects_tagged").count() > Some(0));
        let mut listed = 0;
        for tag in &tags {
            let request = Request::new("GET", &["integration", "tag", field(tag, "name"), "subject", ""]);
            listed += u64::from(sample(&catalog, Kind::Tagging, request)?.iter().any(|it| it.contains_key("oid")));
        }
        Ok(if tags.is_empty() {
            Outcome::NotRun("needs a tagged object")
        } else {
            Outcome::count(tags.len() as u64, listed)
        })
    });
    Ok(())
}

fn field_values(catalog: &Catalog) -> Result<Outcome, SourceError> {
    let mut keys = Vec::new();
    for (kind, otype) in [(Kind::Schema, "schema"), (Kind::Table, "table"), (Kind::Column, "attribute")] {
        for object in sample(catalog, kind, list_request(kind))? {
            for value in Json::from_cell(field(&object, "custom_fields")).items() {
                if !is_empty(value.get("value")) {
                    keys.push([otype, field(&object, "id"), value.get("field_id").text()].map(str::to_owned).to_vec());
                }
            }
        }
    }
    if keys.is_empty() {
        return Ok(Outcome::NotRun("none of the first schemas, tables and columns has a field value"));
    }
    Ok(Outcome::count(keys.len() as u64, catalog.get(Kind::Value, &keys)?.len() as u64))
}

fn record(columns: &[(&str, &str)]) -> Document {
    columns.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

fn links_column(kind: Kind) -> &'static str {
    if kind == Kind::Term { "glossary_ids" } else { "nav_link_folder_ids" }
}

/// Sets a link to another object and removes it, as a restore may have to. Alation's own SDK never sends the removal.
fn clear_link(
    catalog: &Catalog,
    kind: Kind,
    found: Document,
    column: &str,
    linked: Kind,
) -> Result<Outcome, SourceError> {
    let others = if catalog.access(linked)? == Access::Readable {
        sample(catalog, linked, list_request(linked))?
    } else {
        Vec::new()
    };
    let Some(id) = others.last().map(|it| field(it, "id")) else {
        return Ok(Outcome::NotRun("there is nothing to link to"));
    };
    let mut with_link = found.clone();
    with_link.insert(column.to_owned(), if column.ends_with("_ids") { format!("[{id}]") } else { id.to_owned() });
    if !takes_effect(catalog, kind, &Write::Update { wanted: with_link.clone(), found: found.clone() })
        .unwrap_or_default()
    {
        return Ok(Outcome::NotRun("the server does not accept this link for the test object"));
    }
    let is_cleared = takes_effect(catalog, kind, &Write::Update { wanted: found, found: with_link })?;
    Ok(Outcome::require(is_cleared, "the link stayed, so a restore can't remove it"))
}

pub(crate) fn writes(endpoint: &Endpoint, marker: &str, checks: &mut Checks) -> Result<(), SourceError> {
    let catalog = Catalog::connect(endpoint, Side::Target)?;
    let (mut kind, mut page) =
        (Kind::Term, record(&[("id", PLACEHOLDER_ID), ("title", marker), ("description", "<p>one</p>")]));
    if catalog.access(Kind::Folder)? == Access::Readable
        && let Some(folder) = sample(&catalog, Kind::Folder, list_request(Kind::Folder))?.first()
    {
        kind = Kind::Document;
        page.extend(record(&[
            ("parent_folder_id", field(folder, "id")),
            ("document_hub_id", field(folder, "document_hub_id")),
        ]));
    }
    let (fields, change) = (page.clone().into_iter().collect(), ("description".to_owned(), "<p>two</p>".to_owned()));
    checks.leaves("Alation keeps the test documents or terms as deleted objects.");
    record_lifecycle(
        checks,
        &InPlace(endpoint.clone()),
        &TestRecord { class: kind.class().to_owned(), fields, change },
    );
    checks.run("alation.clear_text", "An empty description clears the old one", || {
        with_object(&catalog, kind, &page, |found| {
            let mut wanted = found.clone();
            wanted.remove("description");
            let is_cleared = takes_effect(&catalog, kind, &Write::Update { wanted, found })?;
            Ok(Outcome::require(is_cleared, "the text stayed, so a restore can't remove a description"))
        })
    });
    for (name, title, column, linked) in [
        ("alation.clear_template", "A null clears a template", "template_id", Kind::Template),
        ("alation.clear_list", "An empty list clears the linked folders", links_column(kind), Kind::Folder),
    ] {
        checks.run(name, title, || {
            with_object(&catalog, kind, &page, |found| clear_link(&catalog, kind, found, column, linked))
        });
    }
    checks.run("alation.clear_value", "A field value can be set and removed", || {
        with_object(&catalog, kind, &page, |found| steward(&catalog, field(&found, "id")))
    });
    checks.run("alation.flag", "A flag can be created and deleted", || {
        with_object(&catalog, kind, &page, |found| {
            let flag = [
                ("flag_type", "WARNING"),
                ("flag_reason", marker),
                ("otype", "glossary_term"),
                ("oid", field(&found, "id")),
            ];
            with_object(&catalog, Kind::Flag, &record(&flag), |_| Ok(Outcome::Passed))
        })
    });
    checks.run("alation.replace_paths", "Replacing a dataflow replaces its lineage", || {
        let id = format!("api/{marker}");
        let node = |otype: &str, end: &str| format!(r#"[{{"key":"{id}{end}","otype":"{otype}"}}]"#);
        let paths = |end| format!("[[{},{},{}]]", node("external", "_a"), node("dataflow", ""), node("external", end));
        with_object(&catalog, Kind::Dataflow, &record(&[("external_id", &id), ("paths", &paths("_b"))]), |found| {
            let mut wanted = found.clone();
            wanted.insert("paths".to_owned(), paths("_c"));
            let is_replaced = takes_effect(&catalog, Kind::Dataflow, &Write::Update { wanted, found })?;
            Ok(Outcome::require(
                is_replaced,
                "the paths differ; delete a dataflow with wrong lineage before restoring it",
            ))
        })
    });
    Ok(())
}

fn steward(catalog: &Catalog, document: &str) -> Result<Outcome, SourceError> {
    let steward = catalog.all(Kind::Field)?.into_iter().find(|it| field(it, "builtin_name") == "steward");
    let users = if catalog.access(Kind::User)? == Access::Readable { catalog.all(Kind::User)? } else { Vec::new() };
    let Some((steward, user)) = steward.zip(users.first()) else {
        return Ok(Outcome::NotRun("needs the built-in field steward, and a user"));
    };
    let users = format!(r#"[{{"oid":{},"otype":"user"}}]"#, field(user, "id"));
    let value = record(&[
        ("otype", "glossary_term"),
        ("oid", document),
        ("field_id", field(&steward, "id")),
        ("value", &users),
    ]);
    if !takes_effect(catalog, Kind::Value, &Write::Create(value.clone()))? {
        return Ok(Outcome::Failed("the value was not set when its jobs had ended"));
    }
    let is_removed = takes_effect(catalog, Kind::Value, &Write::Delete(value))?;
    Ok(Outcome::require(is_removed, "an empty value was not accepted, so a restore can't remove field values"))
}

/// Runs a check on a new object, and deletes the object.
fn with_object(
    catalog: &Catalog,
    kind: Kind,
    object: &Document,
    check: impl FnOnce(Document) -> Result<Outcome, SourceError>,
) -> Result<Outcome, SourceError> {
    let ids = Writer::default().create(catalog, kind, std::slice::from_ref(object))?;
    let keys: Vec<_> = ids.into_iter().flatten().map(|id| vec![id]).collect();
    let Some(found) = catalog.get(kind, &keys)?.pop() else {
        return Ok(Outcome::Failed("the test object was not created"));
    };
    let outcome = check(found.clone());
    if takes_effect(catalog, kind, &Write::Delete(found))? {
        outcome
    } else {
        Ok(Outcome::Failed("the test object was not deleted"))
    }
}

fn takes_effect(catalog: &Catalog, kind: Kind, write: &Write) -> Result<bool, SourceError> {
    Writer::default().write(catalog, kind, std::slice::from_ref(write))?;
    let found = catalog.get(kind, &[key(kind, write.document())])?.pop();
    Ok(match write {
        Write::Delete(_) => found.is_none(),
        _ => found.is_some_and(|found| changed(kind.curated().all(), write.document(), &found).is_empty()),
    })
}
