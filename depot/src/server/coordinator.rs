//! The requests that a depot sends to the coordinator.

use async_trait::async_trait;
use strongroom_access::messages::KeyReport;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, HeadHash, PackId, SourceId};
use strongroom_core::incident::Incident;
use strongroom_core::upload::Opening;
use strongroom_platform::tls::PeerIdentity;
use strongroom_residency::inventory::SignedInventory;
use strongroom_residency::messages::HostReport;
use strongroom_retention::erasures::ErasureEntry;
use strongroom_retention::integrity::{ConfirmedPage, DamageReport, Extent};
use strongroom_retention::order::Report;

use super::{
    Assignment, ExtendedSourceOrder, Refusal, SignedReceipt, SourceCheck, SourceInfo, SourceOrder, SourcePolicy,
};

/// The coordinator interface that a depot depends on.
#[async_trait]
pub trait Group: Send + Sync {
    /// Checks whether an agent is currently authorised for this upload. Called again periodically during the upload.
    async fn judge(&self, agent: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal>;

    /// Checks whether a peer may read a source from this depot. If `begins` is set, the coordinator records the read.
    async fn judge_reading(&self, reader: &PeerIdentity, source: SourceId, begins: bool)
    -> Result<SourceInfo, Refusal>;

    /// Lists the sources that are assigned to this depot.
    async fn charges(&self) -> Result<Vec<Assignment>, Refusal>;

    /// Whether the manifest committed at `sequence` has the head hash `head`. Fails if the coordinator has no snapshot
    /// with that sequence number.
    async fn is_committed(&self, source: SourceId, sequence: u64, head: HeadHash) -> Result<bool, Refusal>;

    /// Re-registers a manifest head that the cluster might have lost.
    async fn regain(&self, signed_head: &[u8]) -> Result<(), Refusal>;

    /// Registers this depot's signed receipt for packs.
    async fn register(&self, receipt: SignedReceipt) -> Result<(), Refusal>;

    /// Confirms to the coordinator that this depot stores certain manifests. The confirmation is a receipt that lists
    /// manifests instead of packs.
    async fn register_manifests(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        self.register(receipt).await
    }

    /// Lists the depots that have a valid receipt for a pack.
    async fn signers_of(&self, pack: PackId) -> Result<Vec<DepotId>, Refusal>;

    /// Records an incident in the audit log, if the coordinator is reachable.
    async fn report(&self, incident: Incident);

    /// Lists this depot's deletion orders. A coordinator that does not support retention returns an empty list.
    async fn orders(&self) -> Result<Vec<SourceOrder>, Refusal> {
        Ok(Vec::new())
    }

    /// Lists this depot's deletion orders with their extended fields, which is the form that the depot executes. The
    /// default implementation converts the result of [`Self::orders`].
    async fn extended_orders(&self) -> Result<Vec<ExtendedSourceOrder>, Refusal> {
        Ok(self.orders().await?.into_iter().map(Into::into).collect())
    }

    /// The residency policies of all sources. A coordinator that does not support residency returns an empty list.
    async fn policies(&self) -> Result<Vec<SourcePolicy>, Refusal> {
        Ok(Vec::new())
    }

    /// Lists the sources to check for damage: those with snapshots that this depot has confirmed as stored. A
    /// coordinator that does not track damage returns an empty list.
    async fn checks(&self) -> Result<Vec<SourceCheck>, Refusal> {
        Ok(Vec::new())
    }

    /// Returns the next page of a source's snapshots that this depot has confirmed.
    async fn confirmed(&self, _source: SourceId, _extent: Extent, _after: u64) -> Result<ConfirmedPage, Refusal> {
        Ok(ConfirmedPage::default())
    }

    /// Records the result of a check of this depot's copy.
    async fn report_damage(&self, _source: SourceId, _report: DamageReport) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator does not record damage"))
    }

    /// Records what this depot stores of a source.
    async fn report_inventory(&self, _source: SourceId, _inventory: SignedInventory) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator has sent no policies"))
    }

    /// Records the result of this depot's own check of a source's residency policy.
    async fn report_policy(&self, _source: SourceId, _report: HostReport) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator has sent no policies"))
    }

    /// Records that a signed keyring was applied.
    async fn report_keys(&self, _report: KeyReport) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator has sent no keys"))
    }

    /// Re-registers record erasures, and withdrawals of erasures, that the cluster has lost.
    async fn restore_erasures(&self, _source: SourceId, _entries: &[ErasureEntry]) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator stores no erasures"))
    }

    /// Reports this depot's progress in executing a deletion order.
    async fn report_collection(&self, _source: SourceId, _report: Report) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator has given no orders"))
    }

    /// Asks the coordinator to stop counting this depot's copies of the snapshots from `first` to `last`. It does so
    /// only if the backup policy does not need those copies.
    async fn release_copies(&self, _source: SourceId, _first: u64, _last: u64) -> Result<(), Refusal> {
        Err(Refusal::new(Code::GroupRefused, "the coordinator has given no orders"))
    }
}
