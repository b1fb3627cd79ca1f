//! The registry of active and retired sources, and the commands that register, pause and disable one or set its policy.
//!
//! A source here is an id, a name and metadata; its address, credentials and class names stay with the agent. Its home
//! domain never changes, because it determines the keys that encrypt the packs. `contracts` defines backup policies,
//! and `schedule::source_lifecycle` has the commands that change and retire a source.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{AgentId, DepotId, DomainId, HostGroup, SourceId};
use strongroom_core::manifest::ClassTags;
pub use strongroom_model::registry::Engine;

use super::contracts::{BackupPolicyDocument, EnforcedTerms, JURISDICTION_ROWS_MAX};
use super::policies::policy_changes;
use crate::state::base::bytes::PublicKey;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::SourceName;

/// Maximum number of sources in a cluster.
pub const SOURCES_MAX: u64 = 65_536;

tables! {
    /// Sources.
    Sources = SOURCES: SourceId => SourceRow;
    /// Source ids by name.
    SourceNames = SOURCE_NAMES: SourceName => SourceId;
    /// Sources that were retired.
    RetiredSources = RETIRED_SOURCES: SourceId => RetiredRow;
}

/// A source's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFacts {
    /// The name that an operator gave the source.
    pub name: SourceName,
    /// The kind of database or other system that is backed up.
    pub engine: Engine,
    /// The home domain, whose keys encrypt the source.
    pub domain: DomainId,
    /// The agent that backs up the source.
    pub agent: AgentId,
    /// The database host that the source shares with other sources.
    pub host_group: HostGroup,
    /// The key that verifies the source's manifest heads.
    pub signer: PublicKey,
    /// The class tags that policies may evaluate.
    pub tags: ClassTags,
}

/// A source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceRow {
    /// The source's metadata.
    pub facts: SourceFacts,
    /// The parts of the source's backup policy that the state machine enforces.
    pub terms: EnforcedTerms,
    /// Incremented whenever the source's policy changes. Packs whose copies were checked against an older version of
    /// the policy are checked again.
    pub terms_version: u32,
    /// Whether scheduled runs are suspended.
    pub is_paused: bool,
    /// Cluster time at which the source was registered.
    pub created_ms: u64,
    /// Whether all runs are blocked, including manual ones. A disabled source is never overdue.
    pub is_disabled: bool,
}

/// A retired source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredRow {
    /// The source's last metadata. Another source may have taken its name since.
    pub facts: SourceFacts,
    /// Cluster time at which the source was registered.
    pub created_ms: u64,
    /// Cluster time at which the source was retired.
    pub retired_ms: u64,
}

/// Registers a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterSource {
    /// The source.
    pub source: SourceId,
    /// The source's metadata.
    pub facts: SourceFacts,
    /// The source's backup policy.
    pub contract: BackupPolicyDocument,
}

/// Changes a source's backup policy. Snapshots marked as protected keep that mark; later snapshots must meet the new
/// policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetContract {
    /// The source.
    pub source: SourceId,
    /// The new backup policy.
    pub contract: BackupPolicyDocument,
}

/// Pauses or resumes a source's scheduled runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseSource {
    /// The source.
    pub source: SourceId,
    /// Whether scheduled runs are suspended.
    pub is_paused: bool,
}

/// Records a read of a source's packs from a depot. The packs are encrypted, so the reader also needs a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadSource {
    /// The source.
    pub source: SourceId,
    /// The depot that is read.
    pub depot: DepotId,
}

/// Disables or enables a source. A run in progress continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisableSource {
    /// The source.
    pub source: SourceId,
    /// Whether all runs are blocked, including manual ones.
    pub is_disabled: bool,
}

impl Effect for RegisterSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("source.register", &self.source))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + JURISDICTION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Sources>(&self.source, ResourceKind::Source)?;
        require(cx.change.get::<RetiredSources>(&self.source)?.is_none(), Refusal::Retired(ResourceKind::Source))?;
        cx.need_none::<SourceNames>(&self.facts.name, ResourceKind::Source)?;
        require(cx.count(Counter::Sources)? < SOURCES_MAX, Refusal::TooMany(ResourceKind::Source))?;
        let terms = EnforcedTerms::of(&self.contract)?;
        terms.refer(cx)?;
        cx.refer_to_agent(self.facts.agent)?;
        policy_changes(cx, self.source, self.facts.name.as_str(), None, self.contract.contract())?;
        cx.count_up(Counter::Sources)?;
        cx.put::<SourceNames>(&self.facts.name, &self.source)?;
        super::contracts::store(cx, self.source, &self.contract)?;
        let facts = self.facts.clone();
        let is_paused = self.contract.contract().is_imported();
        if is_paused {
            cx.count_up(Counter::SourcesPaused)?;
        }
        let row = SourceRow { facts, terms, terms_version: 0, is_paused, created_ms: cx.now_ms, is_disabled: false };
        cx.put::<Sources>(&self.source, &row)?;
        Ok(Answer::Applied)
    }
}

impl Effect for PauseSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new(if self.is_paused { "source.pause" } else { "source.resume" }, &self.source))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        require(self.is_paused || !super::contracts::is_imported(cx, self.source)?, Refusal::Paused)?;
        match (row.is_paused, self.is_paused) {
            (false, true) => drop(cx.count_up(Counter::SourcesPaused)?),
            (true, false) => cx.count_down(Counter::SourcesPaused)?,
            _ => {}
        }
        cx.put::<Sources>(&self.source, &SourceRow { is_paused: self.is_paused, ..row })?;
        Ok(Answer::Applied)
    }
}

impl Effect for ReadSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "source.read", object: format!("{} at {}", self.source, self.depot) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        Ok(Answer::Applied)
    }
}

impl Effect for DisableSource {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new(if self.is_disabled { "source.disable" } else { "source.enable" }, &self.source))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        cx.put::<Sources>(&self.source, &SourceRow { is_disabled: self.is_disabled, ..row })?;
        Ok(Answer::Applied)
    }
}
