//! Read-only queries of the state: paginated listings, single items and counts.
//!
//! A page is bounded and returns the key after which the next page starts. No count needs a scan. The hash of a join
//! token's secret is never returned.

use std::cmp::Reverse;

use strongroom_core::audit::{AuditEvent, LeafIndex};
use strongroom_core::id::{
    AgentId, CertificateSerial, DepotId, HostGroup, PackId, RunId, SnapshotId, SourceId, TokenId,
};

use crate::id::{ClusterEpoch, MemberId};
use crate::state::audit::AuditEvents;
use crate::state::base::actor::Actor;
use crate::state::base::counters::{Counter, count};
pub use crate::state::base::rows::PAGE_ROWS_MAX;
use crate::state::base::rows::{Rows, Table, Unreadable};
use crate::state::base::tables;
use crate::state::base::text::{JurisdictionName, Name, SourceName, Subject};
use crate::state::catalog::copies::{CopyRow, PACK_COPIES_MAX, PackCopies};
use crate::state::catalog::heads::{HeadRow, Heads, SnapshotRow, Snapshots, SourceSnapshots};
use crate::state::catalog::packs::{LivePacks, PackDifference, PackRow, Packs};
use crate::state::catalog::snapshots::SnapshotPacks;
use crate::state::catalog::uploads::{EpochRow, Epochs, UploadRow, Uploads};
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapRow, Refoundings};
use crate::state::enrolment::tokens::{TokenRow, TokenState, TokenTerms, Tokens};
use crate::state::identity::certificates::{CertificateRow, Certificates};
use crate::state::identity::denials::{Denial, Denials, Denied};
use crate::state::registry::agents::{AgentRow, Agents};
use crate::state::registry::contracts::{BackupPolicyDocument, Contracts};
use crate::state::registry::depots::{DepotRow, Depots};
use crate::state::registry::members::{MemberRow, Members};
use crate::state::registry::operators::{OperatorIdentities, OperatorRow, Operators};
use crate::state::registry::places::{JurisdictionRow, Jurisdictions, RegionRow, Regions, SiteRow, Sites};
use crate::state::registry::sources::{RetiredRow, RetiredSources, SourceNames, SourceRow, Sources};
use crate::state::schedule::runs::{HostGroupRow, HostGroups, RunRow, Runs, ScheduleRow, Schedules, SourceRuns};
use crate::state::schedule::source_move::{MoveRow, Moves};

/// One page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<K, V> {
    /// Keys and rows, in the order of the listing.
    pub rows: Vec<(K, V)>,
    /// Whether the page is full, so that there may be more after its last key.
    pub has_more: bool,
}

/// The result of reading a page.
pub type Paged<K, V> = Result<Page<K, V>, Unreadable>;

fn page<T: Table>(rows: &Rows, prefix: &[u8], after: Option<&T::Key>, limit: usize) -> Paged<T::Key, T::Value> {
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let rows = rows.list::<T>(prefix, after, limit)?;
    let has_more = rows.len() == limit;
    Ok(Page { rows, has_more })
}

impl<K, V> Page<K, V> {
    fn try_map<K2, V2>(self, each: impl Fn(K, V) -> Result<Option<(K2, V2)>, Unreadable>) -> Paged<K2, V2> {
        let rows = self.rows.into_iter().filter_map(|(key, row)| each(key, row).transpose());
        Ok(Page { rows: rows.collect::<Result<_, _>>()?, has_more: self.has_more })
    }
}

macro_rules! listings {
    ($($(#[$doc:meta])* $list:ident, $one:ident: $table:ident, $key:ty => $row:ty;)*) => {
        $(
            $(#[$doc])*
            pub fn $list(rows: &Rows, after: Option<&$key>, limit: usize) -> Paged<$key, $row> {
                page::<$table>(rows, &[], after, limit)
            }

            /// Looks up one row of the table by its key.
            pub fn $one(rows: &Rows, key: &$key) -> Result<Option<$row>, Unreadable> {
                rows.get::<$table>(key)
            }
        )*
    };
}

listings! {
    /// Jurisdictions by name.
    jurisdictions, jurisdiction: Jurisdictions, JurisdictionName => JurisdictionRow;
    /// Regions by name.
    regions, region: Regions, Name => RegionRow;
    /// Sites by name.
    sites, site: Sites, Name => SiteRow;
    /// Members by id, including removed ones.
    members, member: Members, MemberId => MemberRow;
    /// Depots by id.
    depots, depot: Depots, DepotId => DepotRow;
    /// Agents by id, including retired ones.
    agents, agent: Agents, AgentId => AgentRow;
    /// Sources by id.
    sources, source: Sources, SourceId => SourceRow;
    /// Sources that were retired.
    retired_sources, retired_source: RetiredSources, SourceId => RetiredRow;
    /// Sources that have moved to another agent, or are moving.
    moves, source_moves: Moves, SourceId => MoveRow;
    /// The schedule state of each source.
    schedules, schedule: Schedules, SourceId => ScheduleRow;
    /// Host groups (sources that share a database host) that have had a run, or a limit of concurrent runs.
    host_groups, host_group: HostGroups, HostGroup => HostGroupRow;
    /// The newest manifest head of each source.
    heads, head: Heads, SourceId => HeadRow;
    /// The newest upload epoch of each source, which fences earlier uploads.
    epochs, epoch: Epochs, SourceId => EpochRow;
    /// Operators by name.
    operators, operator: Operators, Name => OperatorRow;
    /// The occasions on which a new cluster was forced, by cluster epoch.
    refoundings, refounding: Refoundings, ClusterEpoch => ForcedBootstrapRow;
    /// Certificates by serial number.
    certificates, certificate: Certificates, CertificateSerial => CertificateRow;
    /// The deny-list by version. Listing after a version returns the denials added since.
    denials, denial: Denials, u64 => Denial;
}

/// A join token without the hash of its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenView {
    /// The token's restrictions.
    pub terms: TokenTerms,
    /// The actor that minted the token.
    pub minted_by: Actor,
    /// Whether the token can be spent.
    pub state: TokenState,
}

impl From<TokenRow> for TokenView {
    fn from(row: TokenRow) -> Self {
        Self { terms: row.terms, minted_by: row.minted_by, state: row.state }
    }
}

/// Join tokens by id, without their secrets' hashes.
pub fn tokens(rows: &Rows, after: Option<&TokenId>, limit: usize) -> Paged<TokenId, TokenView> {
    page::<Tokens>(rows, &[], after, limit)?.try_map(|token, row| Ok(Some((token, row.into()))))
}

/// The source with this name.
pub fn source_named(rows: &Rows, name: &SourceName) -> Result<Option<(SourceId, SourceRow)>, Unreadable> {
    let Some(source) = rows.get::<SourceNames>(name)? else { return Ok(None) };
    Ok(rows.get::<Sources>(&source)?.map(|row| (source, row)))
}

/// The full backup policy of a source.
pub fn contract(rows: &Rows, source: &SourceId) -> Result<Option<BackupPolicyDocument>, Unreadable> {
    rows.get::<Contracts>(source)
}

/// Snapshots of a source, newest first, with sequence numbers below `after`.
pub fn snapshots(rows: &Rows, source: SourceId, after: Option<u64>, limit: usize) -> Paged<SnapshotId, SnapshotRow> {
    let after = after.map(|sequence| (source, Reverse(sequence)));
    let found = page::<SourceSnapshots>(rows, source.as_bytes(), after.as_ref(), limit)?;
    found.try_map(|_, snapshot| Ok(rows.get::<Snapshots>(&snapshot)?.map(|row| (snapshot, row))))
}

/// One snapshot.
pub fn snapshot(rows: &Rows, snapshot: &SnapshotId) -> Result<Option<SnapshotRow>, Unreadable> {
    rows.get::<Snapshots>(snapshot)
}

/// The difference between a snapshot's pack list and the previous snapshot's.
pub fn snapshot_packs(rows: &Rows, snapshot: &SnapshotId) -> Result<Option<PackDifference>, Unreadable> {
    rows.get::<SnapshotPacks>(snapshot)
}

/// The packs that a source's newest manifest head lists.
pub fn live_packs(rows: &Rows, source: SourceId, after: Option<PackId>, limit: usize) -> Paged<PackId, PackRow> {
    let after = after.map(|pack| (source, pack));
    let found = page::<LivePacks>(rows, source.as_bytes(), after.as_ref(), limit)?;
    found.try_map(|(_, pack), ()| Ok(rows.get::<Packs>(&pack)?.map(|row| (pack, row))))
}

/// Looks up a pack that any manifest head has listed.
pub fn pack(rows: &Rows, pack: &PackId) -> Result<Option<PackRow>, Unreadable> {
    rows.get::<Packs>(pack)
}

/// The depots that have given a receipt for a pack.
pub fn copies(rows: &Rows, pack: PackId) -> Result<Vec<(DepotId, CopyRow)>, Unreadable> {
    let copies = rows.list::<PackCopies>(pack.as_bytes(), None, PACK_COPIES_MAX)?;
    Ok(copies.into_iter().map(|((_, depot), copy)| (depot, copy)).collect())
}

/// Runs of a source, newest first, with ordinals below `after`.
pub fn runs(rows: &Rows, source: SourceId, after: Option<u64>, limit: usize) -> Paged<RunId, RunRow> {
    let after = after.map(|ordinal| (source, Reverse(ordinal)));
    let found = page::<SourceRuns>(rows, source.as_bytes(), after.as_ref(), limit)?;
    found.try_map(|_, run| Ok(rows.get::<Runs>(&run)?.map(|row| (run, row))))
}

/// One run.
pub fn run(rows: &Rows, run: &RunId) -> Result<Option<RunRow>, Unreadable> {
    rows.get::<Runs>(run)
}

/// A source's upload session with this upload epoch, if the session is still recorded.
pub fn upload(rows: &Rows, source: SourceId, epoch: u64) -> Result<Option<UploadRow>, Unreadable> {
    rows.get::<Uploads>(&(source, epoch))
}

/// The operator of an identity.
pub fn operator_of(rows: &Rows, subject: &Subject) -> Result<Option<(Name, OperatorRow)>, Unreadable> {
    let Some(name) = rows.get::<OperatorIdentities>(subject)? else { return Ok(None) };
    Ok(rows.get::<Operators>(&name)?.map(|row| (name, row)))
}

/// The version of the deny-list in which a certificate or identity was added to it.
pub fn denied_since(rows: &Rows, denial: &Denial) -> Result<Option<u64>, Unreadable> {
    rows.get::<Denied>(denial)
}

/// Audit events starting at index `from`. Each has its canonical bytes, which proofs cover, and its decoded form.
pub fn audit_events(rows: &Rows, from: LeafIndex, limit: usize) -> Paged<LeafIndex, (Vec<u8>, AuditEvent)> {
    let after = from.0.checked_sub(1).map(LeafIndex);
    page::<AuditEvents>(rows, &[], after.as_ref(), limit)?.try_map(|place, bytes| {
        let malformed = |_| Unreadable::Malformed { table: tables::AUDIT_EVENTS };
        let event = AuditEvent::decode(&bytes).map_err(malformed)?;
        Ok(Some((place, (bytes, event))))
    })
}

/// The values of all counters, in the order of [`Counter::ALL`].
pub fn counts(rows: &Rows) -> Result<Vec<(Counter, u64)>, Unreadable> {
    Counter::ALL.iter().map(|counter| Ok((*counter, count(rows, *counter)?))).collect()
}
