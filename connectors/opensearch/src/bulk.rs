//! Writes documents through the bulk API. Items that the server rejects under load are sent again.

use std::time::Duration;

use strongroom_api::document::{Document, field};
use strongroom_api::store::Rejections;
use strongroom_api::{Json, Request, pause};
use strongroom_connector::source::SourceError;

use crate::definitions::Index;
use crate::documents::{ID, ROUTING, source_of};
use crate::server::Server;

const RETRIES: u32 = 8;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The lines of one action: `index`, `delete`, or `create`, which leaves an existing document as it is.
pub(crate) fn action(verb: &str, document: &Document) -> String {
    lines(verb, address(field(document, ID), field(document, ROUTING)), &source_of(document))
}

pub(crate) fn address(id: &str, routing: &str) -> Json {
    let mut address = Json::object([(ID, id.into())]);
    if !routing.is_empty() {
        address.set("routing", routing.into());
    }
    address
}

pub(crate) fn lines(verb: &str, address: Json, body: &Json) -> String {
    let head = Json::object([(verb, address)]);
    if verb == "delete" { format!("{head}\n") } else { format!("{head}\n{body}\n") }
}

/// Copies the documents of an index's available shards into another index or a data stream.
pub(crate) fn copy(server: &Server, from: &Index, to: &str) -> Result<(), SourceError> {
    let create = |hit: &Json| lines("create", address(hit.get(ID).text(), hit.get(ROUTING).text()), hit.get("_source"));
    server.scroll(from, &mut |hits| {
        if hits.iter().any(|hit| hit.get("_source").is_null()) {
            return Err(server.http.error("its documents have no _source, and can't be copied").about(&from.name));
        }
        match send(server, to, &hits.iter().map(create).collect::<Vec<_>>())?.pop() {
            Some((_, reason)) => Err(server.http.error(reason).about(to)),
            None => Ok(()),
        }
    })
}

/// Sends actions, bypassing the index's default pipeline: the documents have been through it already. Returns the
/// documents that the server finds invalid; any other refusal is an error.
pub(crate) fn send(server: &Server, index: &str, actions: &[String]) -> Result<Rejections, SourceError> {
    let (mut pending, mut rejections): (Vec<(usize, &String)>, _) = (actions.iter().enumerate().collect(), Vec::new());
    for attempt in 0..=RETRIES {
        if pending.is_empty() {
            break;
        }
        pause(RETRY_PAUSE * (2_u32.pow(attempt) - 1));
        let body: String = pending.iter().map(|(_, action)| action.as_str()).collect();
        let request = Request::new("POST", &[index, "_bulk"]).query("pipeline", "_none");
        let request = request.query("filter_path", "items.*._id,items.*.status,items.*.error");
        let response = server.http.json(&request.body("application/x-ndjson", body.into_bytes()))?;
        let results = response.get("items").items().iter().flat_map(Json::members);
        for ((at, action), (verb, result)) in std::mem::take(&mut pending).into_iter().zip(results) {
            match (verb, result.get("status").text()) {
                (_, "429") if attempt < RETRIES => pending.push((at, action)),
                ("create", "409") => {}
                _ if result.get("error").is_null() => {}
                (_, status) => {
                    let (id, reason) = (result.get(ID).text(), result.get("error").get("reason").text());
                    let message = format!("the server refused document {id}: {reason}");
                    if status != "400" {
                        return Err(server.http.error(message).about(index));
                    }
                    rejections.push((at, message));
                }
            }
        }
    }
    Ok(rejections)
}
