//! What `source test` checks on an Atlas server: the behaviour that this connector takes from Atlas's source.

use serde_json::json;
use strongroom_api::document::Document;
use strongroom_api::store::{Service as _, Write};
use strongroom_api::{InPlace, Json, JsonText, Side};
use strongroom_connector::checks::{Checks, Outcome, TestRecord, record_lifecycle};
use strongroom_connector::source::SourceError;

use crate::cascade::deletes_processes;
use crate::endpoint::Endpoint;
use crate::entities::{self, Entity, GUID, PROPAGATION, QUALIFIED_NAME, RELATIONSHIPS, to_document};
use crate::model::Model;
use crate::propagation::{self, DIRECTION};
use crate::server::{Server, request};
use crate::spool::Spool;
use crate::{capture, compare};

type Checked = Result<Outcome, SourceError>;

pub(crate) fn reads(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let server = Server::connect(endpoint, Side::Source)?;
    let types = server.types()?;
    let model = Model::new(&types);
    checks.run("atlas.status", "The server that answers reports itself as active", || {
        Ok(Outcome::require(
            server.role()? == "ACTIVE",
            "admin/status is not ACTIVE, so a change of roles can't be followed",
        ))
    });
    checks.run("atlas.unknown_guid", "An unknown GUID is reported as not found", || {
        let found = server.by_guids(&["00000000-0000-4000-8000-000000000000"])?;
        Ok(Outcome::require(found.is_empty(), "the server returned an entity, so a restore would not re-create one"))
    });
    let sample = sample(&server, &model)?;
    let sample = sample.as_deref().map(Entity::new);
    checks.run("atlas.export_matches", "An exported entity equals the one that the Entity API returns", || {
        let Some(exported) = &sample else { return Ok(Outcome::NotRun("needs an active entity")) };
        let schema = entities::schema(exported.class(), &types, false, None);
        let read = server.by_guids(&[&exported.guid])?.pop().unwrap_or_default();
        let [exported, read] = [exported, &Entity::new(&read)].map(|it| to_document(&schema, it));
        let is_equal =
            compare::comparing(&model, &schema, &read, &exported, |it| it.fields().is_empty() && it.links().is_empty());
        Ok(Outcome::require(
            is_equal && exported.get(GUID) == read.get(GUID),
            "they differ; unless it was just edited, a restore can't be verified",
        ))
    });
    checks.run("atlas.relationship", "The Relationship API returns the propagation of an exported link", || {
        let Some(link) = sample.iter().flat_map(Entity::links).find(|it| !it.relationship_guid().is_empty()) else {
            return Ok(Outcome::NotRun("needs two related entities"));
        };
        let read = propagation::relationship(&server, &link.relationship_guid())?;
        Ok(Outcome::require(
            read.is_ok_and(|it| !it.get(DIRECTION).is_null()),
            "it does not, so these settings are not captured",
        ))
    });
    Ok(())
}

/// An exported entity, with a relationship if possible. The rarest types are tried first.
fn sample(server: &Server, model: &Model) -> Result<Option<String>, SourceError> {
    let mut counts = Vec::from_iter(server.counts()?);
    counts.sort_by_key(|(name, count)| (model.of(name).ends.is_empty(), *count));
    let (mut sample, mut has_link) = (None, false);
    for (name, _) in &counts {
        let mut spool = Spool::new(&server.endpoint.scratch_dir)?;
        capture::export(server, &[name], false, &mut spool)?;
        spool.for_each(name, &mut |entity| {
            if !has_link {
                has_link = entity.links().any(|link| !link.relationship_guid().is_empty());
                sample = Some(entity.json.to_string());
            }
            Ok(())
        })?;
        if has_link {
            break;
        }
    }
    Ok(sample)
}

pub(crate) fn writes(endpoint: &Endpoint, marker: &str, checks: &mut Checks) -> Result<(), SourceError> {
    let server = Server::connect(endpoint, Side::Target)?;
    let guids @ [process, input, output, record] =
        &["process", "input", "output", "record"].map(|it| format!("{marker}_{it}"));
    let fields = [
        (GUID, record.as_str()),
        (QUALIFIED_NAME, record),
        ("name", record),
        ("__typeName", "DataSet"),
        ("__status", "ACTIVE"),
    ];
    let record = TestRecord {
        class: "DataSet".to_owned(),
        fields: fields.map(|(column, text)| (column.to_owned(), text.to_owned())).into(),
        change: ("name".to_owned(), format!("{record}_changed")),
    };
    record_lifecycle(checks, &InPlace(endpoint.clone()), &record);
    let job = |inputs: &[&String]| {
        let link = |guid: &String| json!({"guid": guid, "typeName": "DataSet"});
        let links = json!({"inputs": inputs.iter().copied().map(link).collect::<Vec<_>>(), "outputs": [link(output)]});
        JsonText::new(&entity("Process", process)).with(&[(RELATIONSHIPS, &links.to_string())])
    };
    let is_ready = checks.run("atlas.import_lineage", "An import creates a process with its lineage", || {
        let imported = server.import(&[&entity("DataSet", input), &entity("DataSet", output), &job(&[input])])?;
        let links = server.by_guid(process)?.map(|it| Entity::new(&it).links().count());
        Ok(Outcome::require(imported.is_ok() && links == Some(2), "the import was refused, or dropped a link"))
    });
    checks.run_if(is_ready, "atlas.remove_lineage", "An input is removed", || restore(&server, &job(&[]), None));
    checks.run_if(is_ready, "atlas.restore_lineage", "A removed input comes back with its tag propagation", || {
        restore(&server, &job(&[input]), Some(json!({ format!("inputs:{input}"): {DIRECTION: "NONE"} }).to_string()))
    });
    checks.run_if(is_ready, "atlas.cascade", "No process is deleted with its output unless the plan says so", || {
        server.send(&request("DELETE", &["v2", "entity", "guid", output]))?.success()?;
        let remains = server.by_guid(process)?.is_some_and(|it| !Entity::new(&it).is_deleted);
        Ok(Outcome::require(
            remains || deletes_processes(&server.version()?),
            "the process was deleted; avoid --delete-extra for tables",
        ))
    });
    if !remove(&server, guids).unwrap_or(false) {
        checks.leaves("The test entities could not all be deleted and purged, which needs the privilege admin-purge.");
    }
    checks.leaves("Atlas keeps its audit entries of the imports and the purge.");
    Ok(())
}

fn entity(type_name: &str, guid: &str) -> String {
    json!({"guid": guid, "typeName": type_name, "status": "ACTIVE", "attributes": {"name": guid, QUALIFIED_NAME: guid}})
        .to_string()
}

/// Overwrites an entity as a restore does, and reads it back.
fn restore(server: &Server, entity: &str, propagation: Option<String>) -> Checked {
    let (mut store, entity) = (server.endpoint.connect()?, Entity::new(entity));
    let (schema, key) =
        (entities::schema(entity.class(), &server.types()?, true, None), [vec![entity.guid.to_string()]]);
    let mut wanted: Document = to_document(&schema, &entity);
    wanted.extend(propagation.map(|settings| (PROPAGATION.to_owned(), settings)));
    let found = store.get(&schema, &key)?.pop().unwrap_or_default();
    let rejections = store.write(&schema, &[Write::Update { wanted: wanted.clone(), found }])?;
    let found = store.get(&schema, &key)?.pop().unwrap_or_default();
    let is_restored = rejections.is_empty() && store.differing(&schema, &wanted, &found)?.is_empty();
    Ok(Outcome::require(
        is_restored,
        "the Relationship API refused or ignored the change, so lineage can't be restored",
    ))
}

/// Whether the entities are gone.
fn remove(server: &Server, guids: &[String]) -> Result<bool, SourceError> {
    let guids: Vec<&str> = guids.iter().map(String::as_str).collect();
    for guid in &guids {
        server.send(&request("DELETE", &["v2", "entity", "guid", guid]))?;
    }
    server.send(&request("PUT", &["admin", "purge"]).json(guids.iter().copied().collect::<Json>()))?;
    Ok(server.by_guids(&guids)?.is_empty())
}
