//! Validates and converts the coordinator's replies about sources.

use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, DomainId, RunId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_proto::depots::v1 as depots;
use strongroom_retention::integrity::ConfirmedPage;

use crate::server::{
    Assignment, ExtendedSourceOrder, Holder, Refusal, SourceCheck, SourceInfo, SourceOrder, SourcePolicy,
};

pub(super) fn invalid_response() -> Refusal {
    Refusal::new(Code::Internal, "invalid response from the coordinator about a source")
}

/// Decodes a source's keys, domain, quota and residency policy from the coordinator's reply.
pub fn welcome(reply: depots::Welcome) -> Result<SourceInfo, Refusal> {
    let key = |bytes: &Vec<u8>| VerifyingKey::read(bytes).map_err(|_| invalid_response());
    let policy = (!reply.policy.is_empty()).then(|| serde_json::from_slice(&reply.policy));
    let keys = (!reply.keys.is_empty()).then(|| serde_json::from_slice(&reply.keys));
    Ok(SourceInfo {
        keys: keys.transpose().map_err(|_| invalid_response())?,
        policy: policy.transpose().map_err(|_| invalid_response())?,
        signer: key(&reply.signer)?,
        former_signers: reply.former_signers.iter().map(key).collect::<Result<_, _>>()?,
        domain: DomainId(reply.domain.try_into().map_err(|_| invalid_response())?),
        quota_left: (reply.quota_bytes > 0).then(|| reply.quota_bytes.saturating_sub(reply.stored_bytes)),
        run: reply.run.try_into().ok().map(RunId),
    })
}

/// Decodes the assignment of a source to this depot from the coordinator's reply. `bytes_per_s_max` is the rate limit
/// for replicating the source.
pub fn charge(reply: depots::Charge, bytes_per_s_max: u64) -> Result<Assignment, Refusal> {
    let (signer, domain, former_signers) = (reply.signer, reply.domain, reply.former_signers);
    let holder = |it: depots::Holder| {
        let depot = DepotId(it.depot.try_into().map_err(|_| invalid_response())?);
        Ok(Holder { depot, name: it.name, address: it.address })
    };
    Ok(Assignment {
        source: SourceId(reply.source.try_into().map_err(|_| invalid_response())?),
        welcome: welcome(depots::Welcome { signer, domain, former_signers, ..depots::Welcome::default() })?,
        newest: reply.newest,
        epoch: reply.epoch,
        is_uncounted: reply.is_uncounted,
        unsigned: reply.unsigned,
        unconfirmed: reply.unconfirmed,
        is_elsewhere: reply.is_elsewhere,
        urgency: reply.urgency,
        bytes_per_s_max,
        holders: reply.holders.into_iter().map(holder).collect::<Result<_, Refusal>>()?,
    })
}

/// Decodes a source's deletion order from the coordinator's reply.
pub fn order(reply: depots::SourceOrder) -> Result<SourceOrder, Refusal> {
    let (source, welcome, order) = decode(reply)?;
    Ok(SourceOrder { source, welcome, order })
}

/// Decodes a source's deletion order like [`order`], but includes the additional fields of `ExtendedOrder`.
pub fn extended_order(reply: depots::SourceOrder) -> Result<ExtendedSourceOrder, Refusal> {
    let (source, welcome, order) = decode(reply)?;
    Ok(SourceOrder { source, welcome, order })
}

/// Decodes a source's residency policy from the coordinator's reply, with the actions that the coordinator requests of
/// this depot under that policy.
pub fn policy(reply: depots::SourceOrder) -> Result<SourcePolicy, Refusal> {
    let (source, welcome, directive) = decode(reply)?;
    Ok(SourcePolicy { source, welcome, directive })
}

/// Decodes the coordinator's request to check this depot's copy of a source.
pub fn check(reply: depots::SourceOrder) -> Result<SourceCheck, Refusal> {
    let (source, welcome, state) = decode(reply)?;
    Ok(SourceCheck { source, welcome, state })
}

/// Parses one page of the coordinator's list of the snapshots that this depot has confirmed as stored.
pub fn confirmed(json: &[u8]) -> Result<ConfirmedPage, Refusal> {
    serde_json::from_slice(json).map_err(|_| invalid_response())
}

fn decode<T: serde::de::DeserializeOwned>(reply: depots::SourceOrder) -> Result<(SourceId, SourceInfo, T), Refusal> {
    let source = SourceId(reply.source.try_into().map_err(|_| invalid_response())?);
    let document = serde_json::from_slice(&reply.order).map_err(|_| invalid_response())?;
    Ok((source, welcome(reply.welcome.ok_or_else(invalid_response)?)?, document))
}
