//! Counts documents by a second route. Searches may be filtered, for example by document-level security, while the
//! statistics of the shards are not.

use std::time::Duration;

use serde_json::json;
use strongroom_api::{Json, pause};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;

use crate::definitions::Index;
use crate::search::total_hits;
use crate::server::{Privilege, Server, isolate, writes_in};

/// A write that is on its way to a replica makes the counts differ for a moment.
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(500);

/// Refreshes an index, and reports documents that searches by this login don't return.
pub(crate) fn refresh_and_check(server: &Server, class: &str, index: &Index) -> Result<Option<Finding>, SourceError> {
    let unconfirmed = |what: &str, privilege| {
        let grant = server.product.grant(privilege, &index.name);
        Ok(Some(Caveat::NotConfirmed.finding(class, format!("{what}. {grant}"))))
    };
    let mut counts = (0, 0);
    for attempt in 0..ATTEMPTS {
        pause(PAUSE * attempt);
        let before = server.statistics(&index.name);
        if !server.refresh(&index.name)? {
            let what = "that the newest writes are captured, because the login may not refresh the index";
            return unconfirmed(what, Privilege::Refresh);
        }
        if before.as_ref().is_err_and(|error| error.code() == Code::SourcePrivilege) {
            let what = "that searches return all documents, because the login may not read the index's statistics";
            return unconfirmed(what, Privilege::Statistics);
        }
        match isolate(before.and_then(|before| shortfall(server, index, &before)))? {
            Ok(None) => return Ok(None),
            Ok(Some(differing)) => counts = differing,
            Err(why) => return Ok(Some(Finding::note(class, format!("was counted by a search only: {why}")))),
        }
    }
    let (visible, stored) = counts;
    let message = format!(
        "searches by this login find {visible} documents, but the shards hold {stored}. Use a role without \
         document-level security"
    );
    Ok(Some(Finding::incomplete(class, message)))
}

/// The numbers of visible and of stored documents, unless the writes since `before` can explain their difference.
fn shortfall(server: &Server, index: &Index, before: &Json) -> Result<Option<(u64, u64)>, SourceError> {
    // The statistics count each nested object as a document.
    let nested = index.fields_of_type(&["nested"]);
    let aggregation = |(at, path): (usize, &String)| (at.to_string(), json!({ "nested": { "path": path } }).into());
    let mut query = Json::from(json!({ "size": 0, "track_total_hits": true }));
    query.set("aggs", Json::object(nested.iter().enumerate().map(aggregation)));
    let mut request = server.search_request(&[&index.name, "_search"], query);
    if index.settings.get("index.replication.type").text() == "SEGMENT" {
        request = request.query("preference", "_primary");
    }
    let found = server.http.json(&request)?;
    let objects = found.get("aggregations").members().filter_map(|(_, it)| it.get("doc_count").count());
    let visible: u64 = objects.chain(total_hits(&found)).sum();
    let after = server.statistics(&index.name)?;
    let stored = after.get("primaries").get("docs").get("count").count().unwrap_or(0);
    let writes = writes_in(&after).abs_diff(writes_in(before));
    let is_explained = stored <= visible + writes || (writes > 0 && !nested.is_empty());
    Ok((!is_explained).then_some((visible, stored)))
}
