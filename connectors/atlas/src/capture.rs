//! Exports a whole catalog, and checks the result against the server's counts.

use serde_json::json;
use strongroom_api::JsonText;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;

use crate::archive::{self, Contents};
use crate::encrypted_file::EncryptedFile;
use crate::server::{Server, request};
use crate::spool::Spool;

/// How often a group of types is halved after an interruption. Each half may contain the whole connected graph again.
const SPLITS_MAX: u32 = 8;

/// Exports every type. The server reports a type without entities as a failure, so the types that its index knows to
/// have entities are exported first, and must succeed. The others follow in case the index is stale.
pub(crate) fn export_all(server: &Server, findings: &mut Vec<Finding>) -> Result<Spool, SourceError> {
    let (place, mut spool) = (server.endpoint.http.place(), Spool::new(&server.endpoint.scratch_dir)?);
    let (before, known) = (server.counts()?, server.types()?);
    let (used, unused): (Vec<&str>, Vec<&str>) = known.entity_types().partition(|name| before.contains_key(*name));
    let (mut parts, mut interruptions) = (vec![(unused.as_slice(), false), (used.as_slice(), true)], 0);
    parts.retain(|(names, _)| !names.is_empty());
    while let Some((names, must_succeed)) = parts.pop() {
        let may_split = names.len() > 1 && interruptions < SPLITS_MAX;
        let Some(contents) = export(server, names, may_split, &mut spool)? else {
            parts.extend(names.chunks(names.len().div_ceil(2)).map(|half| (half, must_succeed)));
            interruptions += 1;
            continue;
        };
        findings.extend(contents.findings);
        let problem = match &*JsonText::new(&contents.info).get("operationStatus").text() {
            "" => "broke its export off".to_owned(),
            status if status != "SUCCESS" && must_succeed => format!("ended its export with {status}"),
            _ => continue,
        };
        findings.push(Finding::incomplete(&place, format!("{problem}; its log has the cause")));
    }
    if interruptions > 0 {
        let message = "an export was interrupted. Atlas can't resume one, so its types were exported again in smaller \
                       groups. If this recurs, raise the timeout of any proxy in front of Atlas";
        findings.push(Finding::warning(&place, message));
    }
    let after = server.counts()?;
    for (name, count) in &before {
        let least = after.get(name).map_or(0, |after| *count.min(after));
        let read = spool.types.get(name).copied().unwrap_or(0);
        if read < least {
            let message = format!("{read} entities were exported, but the server counts {least}");
            findings.push(Finding::incomplete(name, message));
        }
    }
    Ok(spool)
}

/// Exports the entities of some types, and all that they are connected to. With `may_split`, an interrupted export is
/// not repeated, and the result is `None`.
pub(crate) fn export(
    server: &Server,
    types: &[&str],
    may_split: bool,
    spool: &mut Spool,
) -> Result<Option<Contents>, SourceError> {
    let items: Vec<_> = types.iter().map(|name| json!({ "typeName": name })).collect();
    // A request that has `skipLineage`, whatever its value, does not take the server's lock (`AdminResource.export`).
    let options = json!({ "fetchType": "full", "matchType": "forType", "skipLineage": false });
    let request = request("POST", &["admin", "export"]).long_running();
    let request = request.json(json!({ "itemsToExport": items, "options": options }));
    let request = if may_split { request.not_idempotent() } else { request };
    let mut file = EncryptedFile::new(&server.endpoint.scratch_dir)?;
    match server.download(&request, &mut file) {
        Err(error) if may_split && error.code() == Code::SourceLost => return Ok(None),
        Ok(response) if may_split && matches!(response.status, 502 | 504) => return Ok(None),
        response => response?.success()?,
    };
    archive::read(&file, file.size(), &format!("the export of {}", server.endpoint.http.place()), spool).map(Some)
}
