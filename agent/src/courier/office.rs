//! What a courier asks of the group: the seam at which a simulation puts its own.

use async_trait::async_trait;
use strongroom_core::id::RunId;
use strongroom_core::incident::Incident;
use strongroom_residency::messages::HostReport;
use strongroom_retention::suspects::ComparisonReport;

use crate::group::{BaseState, Destination, GroupError, OpenedUpload, Route, SourceGroup};

/// The group, as a courier needs it.
#[async_trait]
pub trait Office: Send {
    /// The depots that packs of the source are to be brought to.
    async fn depots(&self) -> Result<Vec<Destination>, GroupError>;

    /// The same, and where the snapshot with the sequence number `base` is stored, if that is known.
    async fn route(&mut self, _base: u64) -> Result<Route, GroupError> {
        Ok(Route { depots: self.depots().await?, base: BaseState::Unspecified, policy: None })
    }

    /// Opens an upload, and fences the one before.
    async fn open_upload(&mut self, run: Option<RunId>) -> Result<OpenedUpload, GroupError>;

    /// Has a snapshot made part of the source's chain; says whether it is protected.
    async fn commit(&mut self, upload: OpenedUpload, head: &[u8], cut_age_ms: u64) -> Result<bool, GroupError>;

    /// Reports how the snapshot that is committed next compares with the one before it.
    async fn report_comparison(&mut self, _report: &ComparisonReport) -> Result<(), GroupError> {
        Ok(())
    }

    /// Closes an upload.
    async fn close_upload(&mut self, upload: OpenedUpload) -> Result<(), GroupError>;

    /// Has an incident written into the audit log, if the group is there.
    async fn report(&mut self, incident: Incident);

    /// Records the result of the agent's own check of a residency policy that a route has brought.
    async fn report_policy(&mut self, _report: HostReport) -> Result<(), GroupError> {
        Ok(())
    }
}

#[async_trait]
impl Office for SourceGroup {
    async fn depots(&self) -> Result<Vec<Destination>, GroupError> {
        Self::depots(self).await
    }

    async fn route(&mut self, base: u64) -> Result<Route, GroupError> {
        Self::route(self, base).await
    }

    async fn open_upload(&mut self, run: Option<RunId>) -> Result<OpenedUpload, GroupError> {
        Self::open_upload(self, run).await
    }

    async fn commit(&mut self, upload: OpenedUpload, head: &[u8], cut_age_ms: u64) -> Result<bool, GroupError> {
        Self::commit(self, upload, head, cut_age_ms).await
    }

    async fn report_comparison(&mut self, report: &ComparisonReport) -> Result<(), GroupError> {
        Self::report_comparison(self, report).await
    }

    async fn close_upload(&mut self, upload: OpenedUpload) -> Result<(), GroupError> {
        Self::close_upload(self, upload).await
    }

    async fn report(&mut self, incident: Incident) {
        Self::report(self, incident).await;
    }

    async fn report_policy(&mut self, report: HostReport) -> Result<(), GroupError> {
        Self::report_policy(self, report).await
    }
}
