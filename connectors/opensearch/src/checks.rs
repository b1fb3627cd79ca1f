//! The checks of `source test`: what this connector assumes of a cluster.

use serde_json::json;
use strongroom_api::{InPlace, Json, Side};
use strongroom_connector::checks::{Checks, Outcome, TestRecord, record_lifecycle};
use strongroom_connector::source::{CaptureOptions, SourceError};

use crate::definitions::Index;
use crate::documents::ID;
use crate::point_in_time::PointInTime;
use crate::server::{Endpoint, Server};
use crate::{bulk, selection};

pub(crate) const WRITE_PLAN: &str = "Creates one index, writes and deletes documents in it, and deletes the index.";

pub(crate) fn reads(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let server = Server::connect(endpoint, Side::Source)?;
    let (definitions, _) = selection::read(&server, endpoint, &CaptureOptions::default(), &mut Vec::new())?;
    checks.run("search.by_id", "A search by id returns the same document as a listing", || {
        for index in definitions.indices.values() {
            let page = server.http.json(&server.search_request(&[&index.name, "_search"], json!({ "size": 1 })))?;
            let Some(listed) = page.get("hits").get("hits").items().first() else { continue };
            let found = server.hits_by_id(index, &[listed.get(ID).text()])?;
            let is_same = found.iter().any(|hit| hit.get("_source") == listed.get("_source"));
            return Ok(Outcome::require(is_same, "it is missing or differs, so record restores can't compare it"));
        }
        Ok(Outcome::NotRun("needs at least one document"))
    });
    Ok(())
}

pub(crate) fn writes(endpoint: &Endpoint, marker: &str, checks: &mut Checks) -> Result<(), SourceError> {
    let server = Server::connect(endpoint, Side::Target)?;
    let definition = json!({
        "settings": { "number_of_shards": 2, "number_of_replicas": 0 },
        "mappings": { "properties": { "name": { "type": "keyword" }, "note": { "type": "text" } } },
    });
    server.create_index(marker, definition.into())?;
    let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let fields = vec![field(ID, marker), field("name", marker), field("note", "Zürich, 東京")];
    let record = TestRecord { class: marker.to_owned(), fields, change: field("note", "changed") };
    record_lifecycle(checks, &InPlace(endpoint.clone()), &record);
    checks.run("search.point_in_time", "A point in time does not show later writes", || {
        is_isolated(&server, &server.existing_index(marker)?)
    });
    checks.run("search.delete_index", "The test index can be deleted", || {
        server.delete_index(marker).map(|()| Outcome::Passed)
    });
    Ok(())
}

fn is_isolated(server: &Server, index: &Index) -> Result<Outcome, SourceError> {
    let failed = |why: String| server.http.error(why);
    let add = |id: &str| {
        let action = bulk::action("index", &[(ID.to_owned(), id.to_owned())].into());
        match bulk::send(server, &index.name, &[action])?.pop() {
            Some((_, why)) => Err(failed(why)),
            None => server.refresh(&index.name),
        }
    };
    if !add("earlier")? {
        return Ok(Outcome::NotRun("the login may not refresh the test index"));
    }
    let mut point = PointInTime::open(server, index)?.map_err(failed)?;
    let mut ids = Vec::new();
    let mut visit = |hit: Json| {
        ids.push(hit.get(ID).text().to_owned());
        Ok(())
    };
    let read = add("later").and_then(|_| {
        (0..index.shards()).try_for_each(|slice| point.read(server, slice, &mut visit)?.map(drop).map_err(failed))
    });
    point.close(server);
    read.map(|()| {
        Outcome::require(ids == ["earlier"], "its slices return other documents than it had when it was opened")
    })
}
