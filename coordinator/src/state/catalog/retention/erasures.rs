//! Stores each source's list of erased records. The entries are encrypted, and whoever reads a snapshot must leave out
//! the listed records.

use serde::{Deserialize, Serialize};
use strongroom_access::approval::Confidential;
use strongroom_core::id::SourceId;
use strongroom_retention::erasures::{ErasureEntry, ErasureList, LIST_BYTES_MAX};

use super::{Forgotten, RetentionSettings, Tracked, holds, tracking};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::registry::settings::announce;
use crate::state::registry::sources::{RetiredSources, Sources};

tables! {
    /// Each source's erasures, by ascending id.
    Erasures = ERASURES: SourceId => Vec<ErasureEntry>;
}

/// Adds an entry to a source's list of erased records, or withdraws an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeErasure {
    /// The source, registered or removed.
    pub source: SourceId,
    /// The erasure's id.
    pub id: u64,
    /// The encrypted content of the erasure entry; `None` to withdraw the erasure.
    pub encrypted: Option<String>,
    /// The records to erase and the reason, shown to the operator who approves the request.
    pub details: Option<Confidential>,
}

/// Copies an entry of a source's erasure list from a depot to a recovered coordinator, unless the coordinator has a
/// newer version of that entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportErasure {
    /// The source.
    pub source: SourceId,
    /// The entry.
    pub entry: ErasureEntry,
}

impl Effect for ChangeErasure {
    fn audited(&self) -> Option<Audited> {
        let action = if self.encrypted.is_some() { "erasure.add" } else { "erasure.withdraw" };
        Some(Audited { action, object: format!("{} {:016x}", self.source, self.id) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        // When replicas of the erasure list are merged, the entry with the later `changed` time wins. So that time must
        // increase even if the clock went back.
        let earlier = read(&cx.change, self.source)?.entries.into_iter().find(|it| it.id == self.id);
        let changed = earlier.map_or(cx.wall, |it| cx.wall.max(strongroom_retention::later(it.changed, 1)));
        store(cx, self.source, ErasureEntry { id: self.id, changed, encrypted: self.encrypted.clone() })
    }
}

impl Effect for ImportErasure {
    fn audited(&self) -> Option<Audited> {
        let state = if self.entry.encrypted.is_some() { "active" } else { "withdrawn" };
        Some(Audited { action: "erasure.recover", object: format!("{} {:016x} {state}", self.source, self.entry.id) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        if read(&cx.change, self.source)?.covers(&self.entry) {
            return Ok(Answer::Applied);
        }
        store(cx, self.source, self.entry.clone())
    }
}

fn store(cx: &mut Context<'_>, source: SourceId, entry: ErasureEntry) -> ApplyResult {
    if cx.change.get::<Sources>(&source)?.is_none() {
        cx.need::<RetiredSources>(&source, ResourceKind::Source)?;
    }
    let mut list = read(&cx.change, source)?;
    list.put(entry);
    require(list.bytes() <= LIST_BYTES_MAX, Refusal::TooLong)?;
    cx.put::<Erasures>(&source, &list.entries)?;
    // Make sure that the source has a `Tracked` row, because depots get deletion orders only for such sources.
    let now = tracking::now(cx, false)?;
    let tracked = tracking::load(cx, source, now)?;
    cx.put::<Tracked>(&source, &tracked)?;
    publish(cx, source).map(|()| Answer::Applied)
}

/// Increments the version of a source's deletion order, so that depots store the source's erasure list again and
/// confirm it. If the whole source is erased, removes the erasure list instead.
pub(super) fn publish(cx: &mut Context<'_>, source: SourceId) -> Result<(), Fault> {
    let mut deletions = cx.change.get::<Forgotten>(&source)?.unwrap_or_default();
    if cx.change.get::<Erasures>(&source)?.is_none() {
        return Ok(());
    }
    if deletions.erased.is_some() {
        cx.change.remove::<Erasures>(&source);
    } else {
        deletions.version = deletions.version.saturating_add(1);
        cx.put::<Forgotten>(&source, &deletions)?;
        let settings = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default();
        announce(cx, settings)?;
    }
    Ok(())
}

pub(crate) fn read(rows: &impl Lookup, source: SourceId) -> Result<ErasureList, Unreadable> {
    let Some(entries) = rows.row::<Erasures>(&source)? else { return Ok(ErasureList::default()) };
    Ok(ErasureList { entries, holds: holds(rows, source)?.iter().map(|hold| hold.scope).collect() })
}

/// A source's erasure list. It is empty once the whole source is erased.
pub fn list(rows: &Rows, source: SourceId) -> Result<ErasureList, Unreadable> {
    // An earlier release would show the erased records of held snapshots.
    Ok(ErasureList { holds: Vec::new(), ..read(rows, source)? })
}
