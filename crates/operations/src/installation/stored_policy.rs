//! Reads a source's backup policy from the coordinator.

use serde::Serialize;
use serde_json::json;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::client::Said;
use strongroom_proto::common::v1::Failure as Refused;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{GetSourceRequest, SourceDetails, SourceRow, get_source_reply};
use tonic::transport::Channel;

use crate::installation::coordinator::Coordinator;

/// A backup policy setting, before and after the change.
#[derive(Clone, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct KeyChange {
    pub key: String,
    pub before: String,
    pub after: String,
}

pub(crate) async fn ask_source(mut client: OperatorsClient<Channel>, request: GetSourceRequest) -> Said<SourceDetails> {
    Ok(match client.get_source(request).await?.into_inner().result {
        Some(get_source_reply::Result::Source(source)) => Ok(source),
        Some(get_source_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Refused::default()),
    })
}

/// A source's row and policy.
pub(crate) fn read_source(coordinator: &mut Coordinator, source: &str) -> Result<(SourceRow, BackupPolicy), Failure> {
    let (request, what) =
        (GetSourceRequest { source: source.to_owned() }, format!("can't look up the source {source}"));
    let details = coordinator.read(&what, |rpc| ask_source(rpc, request.clone()))?;
    Ok((details.row.ok_or_else(|| Failure::new(Code::GroupRefused, what))?, decoded(&details.contract)?))
}

/// The default backup policy: one copy in one jurisdiction, and two snapshots a day for an RPO of one day.
pub fn contract(jurisdiction: &str) -> Result<BackupPolicy, Failure> {
    let terms = json!({
        "rpo_s": 86_400, "rto_s": 86_400, "retention": { "daily": 30, "weekly": 12, "monthly": 12 },
        "jurisdictions": [jurisdiction], "copies": 1, "regions": 1,
        "cadence": { "every": { "minutes": 720 } },
    });
    let what = || format!("the jurisdiction {jurisdiction} is not valid in a backup policy");
    serde_json::from_value(terms).attempt(what)
}

/// Decodes a policy from the coordinator.
pub fn decoded(bytes: &[u8]) -> Result<BackupPolicy, Failure> {
    serde_json::from_slice(bytes)
        .map_err(|error| Failure::because(Code::UnknownFormat, "the source's backup policy can't be read", error))
}
