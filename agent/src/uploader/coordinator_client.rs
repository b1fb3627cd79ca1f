//! The uploader's requests to the coordinator, as an interface that a simulation can replace.

use async_trait::async_trait;
use strongroom_core::id::RunId;
use strongroom_core::incident::Incident;
use strongroom_residency::messages::HostReport;
use strongroom_retention::suspects::ComparisonReport;

use crate::group::{BaseState, Destination, GroupError, OpenedUpload, Route, SourceClient};

/// The coordinator client that an uploader needs.
#[async_trait]
pub trait CoordinatorClient: Send {
    /// The depots to which the source's packs must be uploaded.
    async fn depots(&self) -> Result<Vec<Destination>, GroupError>;

    /// Returns the depots to upload to and, if known, whether the snapshot with sequence number `base` is available to
    /// them.
    async fn route(&mut self, _base: u64) -> Result<Route, GroupError> {
        Ok(Route { depots: self.depots().await?, base: BaseState::Unspecified, policy: None })
    }

    /// Opens an upload. The source's previous upload is fenced, so it can no longer commit.
    async fn open_upload(&mut self, run: Option<RunId>) -> Result<OpenedUpload, GroupError>;

    /// Commits a snapshot to the source's chain. Returns whether the snapshot is protected.
    async fn commit(&mut self, upload: OpenedUpload, head: &[u8], cut_age_ms: u64) -> Result<bool, GroupError>;

    /// Reports how the snapshot that is about to be committed compares with the previous snapshot.
    async fn report_comparison(&mut self, _report: &ComparisonReport) -> Result<(), GroupError> {
        Ok(())
    }

    /// Closes an upload.
    async fn close_upload(&mut self, upload: OpenedUpload) -> Result<(), GroupError>;

    /// Records an incident in the audit log, if the coordinator is reachable.
    async fn report(&mut self, incident: Incident);

    /// Reports to the coordinator the result of the agent's own residency check of the assigned depots.
    async fn report_policy(&mut self, _report: HostReport) -> Result<(), GroupError> {
        Ok(())
    }
}

#[async_trait]
impl CoordinatorClient for SourceClient {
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
