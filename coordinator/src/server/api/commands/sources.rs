//! Converts the commands about sources and their backup policies.
//!
//! A backup policy that exceeds the size limit is rejected before it is parsed.

use strongroom_core::manifest::ClassTags;
use strongroom_proto::operators::v1::{
    ChangeSource, PauseSource, RegisterSource, SetContract, SourceFacts as WireFacts,
};

use super::{Malformed, id, words};
use crate::state::Command;
use crate::state::base::bytes::PublicKey;
use crate::state::base::text::SourceName;
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::sources;
use crate::state::registry::sources::SourceFacts;

pub(super) fn register(it: &RegisterSource) -> Result<Command, Malformed> {
    let facts = facts(it.facts.as_ref().ok_or("the source's definition is missing")?)?;
    Ok(sources::RegisterSource { source: id(&it.source)?, facts, contract: contract(&it.contract)? }.into())
}

pub(super) fn change(it: &ChangeSource) -> Result<Command, Malformed> {
    let facts = facts(it.facts.as_ref().ok_or("the source's definition is missing")?)?;
    Ok(crate::state::schedule::source_lifecycle::ChangeSource { source: id(&it.source)?, facts }.into())
}

pub(super) fn set_contract(it: &SetContract) -> Result<Command, Malformed> {
    Ok(sources::SetContract { source: id(&it.source)?, contract: contract(&it.contract)? }.into())
}

pub(super) fn pause(it: &PauseSource) -> Result<Command, Malformed> {
    Ok(sources::PauseSource { source: id(&it.source)?, is_paused: it.is_paused }.into())
}

fn facts(it: &WireFacts) -> Result<SourceFacts, Malformed> {
    Ok(SourceFacts {
        name: SourceName::new(&it.name).map_err(|_| "a source name may contain only letters, digits, - _ and .")?,
        engine: words::engine(&it.engine).ok_or("the engine is unknown")?,
        domain: id(&it.domain)?,
        agent: id(&it.agent)?,
        host_group: id(&it.host_group)?,
        signer: PublicKey::new(&it.signer).map_err(|_| "the signer's key has an unsupported length")?,
        tags: tags(it.tags).ok_or("a tag is unknown")?,
    })
}

fn contract(bytes: &[u8]) -> Result<BackupPolicyDocument, Malformed> {
    BackupPolicyDocument::decode(bytes).map_err(|_| "the backup policy is malformed or too long")
}

/// The individual `ClassTags` flags, in bit order.
pub(crate) const TAGS: [ClassTags; 6] = [
    ClassTags::TIER_1,
    ClassTags::TIER_2,
    ClassTags::TIER_3,
    ClassTags::HISTORY,
    ClassTags::PERSONAL,
    ClassTags::SECRET,
];

fn tags(bits: u32) -> Option<ClassTags> {
    let set = TAGS.iter().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1);
    let tags = set.fold(ClassTags::default(), |all, (_, tag)| all.with(*tag));
    (bits >> TAGS.len() == 0).then_some(tags)
}
