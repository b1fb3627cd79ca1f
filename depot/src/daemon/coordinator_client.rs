//! The depot's client of the coordinator.
//!
//! Builds the depot's requests and interprets the responses. Every request is idempotent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_access::messages::KeyReport;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, HeadHash, PackId, SourceId};
use strongroom_core::incident::Incident;
use strongroom_core::seal::VerifyingKey;
use strongroom_core::upload::Opening;
use strongroom_host::members::AttemptResult;
use strongroom_host::residency::source_report;
use strongroom_host::{Home, Members, incidents};
use strongroom_model::restrictions;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1 as depots;
use strongroom_proto::depots::v1::depots_client::DepotsClient;
use strongroom_proto::depots::v1::{
    AnnounceRequest, ChangeReply, GetChargesRequest, GetCopiesRequest, GetHeadRequest, GetOrdersRequest,
    HeartbeatRequest, HeldPack, JudgeReadingRequest, JudgeUploadRequest, OpenSessionRequest, Orders,
    RegainSnapshotRequest, RegisterReceiptRequest, ReleaseCopiesRequest, ReportCollectionRequest, Session,
    change_reply, get_charges_reply, get_copies_reply, get_head_reply, get_orders_reply, heartbeat_reply,
    judge_reading_reply, judge_upload_reply,
};
use strongroom_proto::operators::v1::backup_part::Part;
use strongroom_proto::operators::v1::{BackupPart, BackupRequest};
use strongroom_residency::inventory::SignedInventory;
use strongroom_residency::messages::HostReport;
use strongroom_retention::erasures::ErasureEntry;
use strongroom_retention::integrity::{ConfirmedPage, DamageReport, Extent};
use strongroom_retention::order::Report;
use tonic::Streaming;
use tonic::transport::Channel;

use super::Settings;
use super::replies::{charge, check, confirmed, extended_order, invalid_response, policy, welcome};
use super::restrictions::Restrictions;
use crate::server::{
    self, Assignment, ExtendedSourceOrder, Refusal, SignedReceipt, SourceCheck, SourceInfo, SourcePolicy,
};

/// Timeout of a request including its retries. It is shorter than an agent's timeout for the depot's first response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of pages in a listing of sources, far more than one depot needs.
const PAGES_MAX: usize = 65_536;

/// A client of the coordinator's members.
pub(crate) struct CoordinatorClient {
    members: Members,
    /// Whether this depot should store backups of the cluster state, according to the coordinator's latest response.
    keeps_state: AtomicBool,
    restrictions: Option<Restrictions>,
}

/// The leader's reply to a heartbeat.
pub(super) struct HeartbeatAnswer {
    /// The time until the next heartbeat.
    pub(super) interval: Duration,
    /// Whether the leader is waiting for this depot to verify that it still has its copies of snapshots.
    pub(super) needs_verification: bool,
    /// A number that changes whenever the coordinator has new orders.
    pub(super) orders_version: u64,
}

impl CoordinatorClient {
    pub(crate) const fn new(members: Members) -> Self {
        Self { members, keeps_state: AtomicBool::new(false), restrictions: None }
    }

    /// Makes the client keep the cluster's restrictions in the depot's directory.
    pub(super) fn keeping_restrictions(self, home: &Home) -> Self {
        Self { restrictions: Some(Restrictions::open(home)), ..self }
    }

    /// Returns `None` if the coordinator is too old to support it.
    pub(super) async fn sync_restrictions(
        &self,
        request: &restrictions::Request,
    ) -> Result<Option<restrictions::Reply>, Refusal> {
        let request = &depots::SyncRestrictionsRequest { request: serde_json::to_vec(request).unwrap_or_default() };
        self.ask(|mut client| async move {
            Ok(match client.sync_restrictions(request.clone()).await.map(|reply| reply.into_inner().result) {
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
                result => match result? {
                    Some(depots::sync_restrictions_reply::Result::Reply(json)) => {
                        serde_json::from_slice(&json).map(Some).map_err(|_| Failure::default())
                    }
                    Some(depots::sync_restrictions_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                },
            })
        })
        .await
    }

    /// Must precede each request whose reply contains rules or orders.
    async fn settle(&self) -> Result<(), Refusal> {
        match &self.restrictions {
            Some(restrictions) => restrictions.settle(self).await,
            None => Ok(()),
        }
    }

    /// Whether this depot should store backups of the cluster state, according to the coordinator's latest response.
    pub(super) fn keeps_state(&self) -> bool {
        self.keeps_state.load(Ordering::Relaxed)
    }

    /// Requests a backup of the cluster state from the leader. The data must not be trusted before the stream has
    /// ended.
    pub(super) async fn request_state_backup(&self) -> Result<Streaming<BackupPart>, Refusal> {
        self.ask(|mut client| async move {
            let mut parts = client.backup(BackupRequest {}).await?.into_inner();
            Ok(match parts.message().await?.and_then(|part| part.part) {
                Some(Part::Piece(_)) => Ok(parts),
                Some(Part::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        })
        .await
    }

    /// Reports this depot's address and capacity, which may have changed in its settings.
    pub(super) async fn announce(
        &self,
        of: &Settings,
        key: &VerifyingKey,
        entropy: &dyn Entropy,
    ) -> Result<(), Refusal> {
        let id: [u8; 16] = random_array(entropy).map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
        let session = Session { id: id.to_vec(), sequence: 1, acknowledged_below: 1 };
        let asked = AnnounceRequest {
            session: Some(session),
            capacity_bytes: of.capacity_bytes,
            key: key.as_bytes().to_vec(),
            address: of.advertise.clone(),
        };
        self.ask(|mut client| async move {
            Ok(change_result(client.open_session(OpenSessionRequest { id: id.to_vec() }).await?.into_inner()))
        })
        .await?;
        self.ask(|mut client| {
            let asked = asked.clone();
            async move { Ok(change_result(client.announce(asked).await?.into_inner())) }
        })
        .await
    }

    /// Sends a heartbeat. Returns `None` if the coordinator is too old to support heartbeats.
    pub(super) async fn heartbeat(&self, beat: &HeartbeatRequest) -> Result<Option<HeartbeatAnswer>, Refusal> {
        self.ask(|mut client| async move {
            let reply = match client.heartbeat(beat.clone()).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(None)),
                reply => reply?.into_inner(),
            };
            Ok(match reply.result {
                Some(heartbeat_reply::Result::IntervalMs(ms)) => Ok(Some(HeartbeatAnswer {
                    interval: Duration::from_millis(ms.into()),
                    needs_verification: reply.needs_verification,
                    orders_version: reply.orders_version,
                })),
                Some(heartbeat_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        })
        .await
    }

    /// Lists the sources that are assigned to this depot. With `is_for_verification`, instead lists the sources that
    /// this depot stores. Each source then comes with the sequence numbers of the manifests that this depot has
    /// confirmed as stored.
    pub(super) async fn list_assignments(
        &self,
        is_for_verification: bool,
    ) -> Result<Vec<(Assignment, Vec<u64>)>, Refusal> {
        let (mut charges, mut after) = (Vec::new(), Vec::new());
        for _ in 0..PAGES_MAX {
            let asked = GetChargesRequest { after, sends_heartbeats: true, is_for_verification };
            let page = self.ask(|mut client| {
                let asked = asked.clone();
                async move {
                    Ok(match client.get_charges(asked).await?.into_inner().result {
                        Some(get_charges_reply::Result::Charges(charges)) => Ok(charges),
                        Some(get_charges_reply::Result::Failure(failure)) => Err(failure),
                        None => Err(Failure::default()),
                    })
                }
            });
            let page = page.await?;
            self.keeps_state.store(page.keeps_state, Ordering::Relaxed);
            for mut info in page.charges {
                let confirmed = std::mem::take(&mut info.confirmed);
                charges.push((charge(info, page.repair_bytes_per_s)?, confirmed));
            }
            if page.next_after.is_empty() {
                return Ok(charges);
            }
            after = page.next_after;
        }
        Err(invalid_response())
    }

    /// Fetches all pages of a listing of orders. The result is empty if the coordinator is too old to support the
    /// listing.
    async fn list_orders<F>(
        &self,
        get: impl Fn(DepotsClient<Channel>, GetOrdersRequest) -> F + Send + Sync,
    ) -> Result<Vec<depots::SourceOrder>, Refusal>
    where
        F: Future<Output = Result<tonic::Response<depots::GetOrdersReply>, tonic::Status>> + Send,
    {
        let (mut orders, mut after) = (Vec::new(), Vec::new());
        for _ in 0..PAGES_MAX {
            let page = self.ask(|client| {
                let reply = get(client, GetOrdersRequest { after: after.clone() });
                async move {
                    let reply = match reply.await {
                        Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(Orders::default())),
                        reply => reply?.into_inner(),
                    };
                    Ok(match reply.result {
                        Some(get_orders_reply::Result::Orders(orders)) => Ok(orders),
                        Some(get_orders_reply::Result::Failure(failure)) => Err(failure),
                        None => Err(Failure::default()),
                    })
                }
            });
            let page = page.await?;
            orders.extend(page.orders);
            if page.next_after.is_empty() {
                return Ok(orders);
            }
            after = page.next_after;
        }
        Err(invalid_response())
    }

    async fn ask<T, F>(&self, ask: impl Fn(DepotsClient<Channel>) -> F + Send + Sync) -> Result<T, Refusal>
    where
        F: Future<Output = AttemptResult<T>> + Send,
        T: Send,
    {
        let asked = self.members.ask(REQUEST_TIMEOUT, |channel| ask(DepotsClient::new(channel))).await;
        asked.map_err(|unanswered| Refusal::new(unanswered.code(), unanswered.to_string()))
    }
}

#[async_trait]
impl server::Group for CoordinatorClient {
    async fn judge(&self, agent: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal> {
        self.settle().await?;
        let (names, serials) = certificate_ids(agent);
        let asked = JudgeUploadRequest {
            source: opening.source.0.to_vec(),
            upload: opening.upload.0.to_vec(),
            epoch: opening.epoch,
            names,
            serials,
        };
        let judged = self.ask(|mut client| {
            let asked = asked.clone();
            async move {
                Ok(match client.judge_upload(asked).await?.into_inner().result {
                    Some(judge_upload_reply::Result::Welcome(welcome)) => Ok(welcome),
                    Some(judge_upload_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                })
            }
        });
        let info = judged.await?;
        welcome(info)
    }

    async fn judge_reading(
        &self,
        reader: &PeerIdentity,
        source: SourceId,
        begins: bool,
    ) -> Result<SourceInfo, Refusal> {
        if begins {
            self.settle().await?;
        }
        let (names, serials) = certificate_ids(reader);
        let asked = JudgeReadingRequest { source: source.0.to_vec(), names, serials, begins };
        let judged = self.ask(|mut client| {
            let asked = asked.clone();
            async move {
                Ok(match client.judge_reading(asked).await?.into_inner().result {
                    Some(judge_reading_reply::Result::Welcome(welcome)) => Ok(welcome),
                    Some(judge_reading_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                })
            }
        });
        let info = judged.await?;
        welcome(info)
    }

    async fn charges(&self) -> Result<Vec<Assignment>, Refusal> {
        Ok(self.list_assignments(false).await?.into_iter().map(|(charge, _)| charge).collect())
    }

    async fn is_committed(&self, source: SourceId, sequence: u64, head: HeadHash) -> Result<bool, Refusal> {
        let asked = GetHeadRequest { source: source.0.to_vec(), sequence };
        let committed = self.ask(|mut client| {
            let asked = asked.clone();
            async move {
                Ok(match client.get_head(asked).await?.into_inner().result {
                    Some(get_head_reply::Result::Head(head)) => Ok(head),
                    Some(get_head_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                })
            }
        });
        Ok(committed.await? == head.0)
    }

    async fn regain(&self, signed_head: &[u8]) -> Result<(), Refusal> {
        self.ask(|mut client| {
            let asked = RegainSnapshotRequest { signed_head: signed_head.to_vec() };
            async move { Ok(change_result(client.regain_snapshot(asked).await?.into_inner())) }
        })
        .await
    }

    async fn signers_of(&self, pack: PackId) -> Result<Vec<DepotId>, Refusal> {
        let copies = self.ask(|mut client| async move {
            Ok(match client.get_copies(GetCopiesRequest { pack: pack.0.to_vec() }).await?.into_inner().result {
                Some(get_copies_reply::Result::Copies(copies)) => Ok(copies),
                Some(get_copies_reply::Result::Failure(failure)) => Err(failure),
                None => Err(Failure::default()),
            })
        });
        copies.await?.depots.into_iter().map(|id| id.try_into().map(DepotId).map_err(|_| invalid_response())).collect()
    }

    async fn report(&self, incident: Incident) {
        incidents::report(&self.members, incident).await;
    }

    async fn extended_orders(&self) -> Result<Vec<ExtendedSourceOrder>, Refusal> {
        self.settle().await?;
        let all = self.list_orders(|mut client, request| async move { client.get_orders(request).await }).await?;
        all.into_iter().map(extended_order).collect()
    }

    async fn policies(&self) -> Result<Vec<SourcePolicy>, Refusal> {
        self.settle().await?;
        let all = self.list_orders(|mut client, request| async move { client.get_policies(request).await }).await?;
        if let Some(restrictions) = &self.restrictions {
            restrictions.refresh(self).await?;
        }
        all.into_iter().map(policy).collect()
    }

    async fn checks(&self) -> Result<Vec<SourceCheck>, Refusal> {
        let all = self.list_orders(|mut client, request| async move { client.get_checks(request).await }).await?;
        all.into_iter().map(check).collect()
    }

    async fn confirmed(&self, source: SourceId, extent: Extent, after: u64) -> Result<ConfirmedPage, Refusal> {
        let is_newest_chain = extent == Extent::NewestChain;
        let page = self.ask(|mut client| async move {
            let request = depots::GetConfirmedRequest { source: source.0.to_vec(), after, is_newest_chain };
            Ok(match client.get_confirmed(request).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
                reply => match reply?.into_inner().result {
                    Some(depots::get_confirmed_reply::Result::Page(json)) => Ok(Some(json)),
                    Some(depots::get_confirmed_reply::Result::Failure(failure)) => Err(failure),
                    None => Err(Failure::default()),
                },
            })
        });
        Ok(page.await?.as_deref().map(confirmed).transpose()?.unwrap_or_default())
    }

    async fn report_damage(&self, source: SourceId, report: DamageReport) -> Result<(), Refusal> {
        let request = &source_report(source, &report);
        self.ask(
            |mut client| async move { Ok(change_result(client.report_damage(request.clone()).await?.into_inner())) },
        )
        .await
    }

    async fn restore_erasures(&self, source: SourceId, entries: &[ErasureEntry]) -> Result<(), Refusal> {
        let request = &source_report(source, &entries);
        self.ask(
            |mut client| async move { Ok(change_result(client.restore_erasures(request.clone()).await?.into_inner())) },
        )
        .await
    }

    async fn report_inventory(&self, source: SourceId, inventory: SignedInventory) -> Result<(), Refusal> {
        let request = &source_report(source, &inventory);
        self.ask(
            |mut client| async move { Ok(change_result(client.report_inventory(request.clone()).await?.into_inner())) },
        )
        .await
    }

    async fn report_policy(&self, source: SourceId, report: HostReport) -> Result<(), Refusal> {
        let request = &source_report(source, &report);
        self.ask(
            |mut client| async move { Ok(change_result(client.report_policy(request.clone()).await?.into_inner())) },
        )
        .await
    }

    async fn report_keys(&self, report: KeyReport) -> Result<(), Refusal> {
        let request = &depots::ReportKeysRequest { report: serde_json::to_vec(&report).unwrap_or_default() };
        self.ask(|mut client| async move { Ok(change_result(client.report_keys(request.clone()).await?.into_inner())) })
            .await
    }

    async fn report_collection(&self, source: SourceId, report: Report) -> Result<(), Refusal> {
        let report = serde_json::to_vec(&report).map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
        self.ask(|mut client| {
            let request = ReportCollectionRequest { source: source.0.to_vec(), report: report.clone() };
            async move { Ok(change_result(client.report_collection(request).await?.into_inner())) }
        })
        .await
    }

    async fn release_copies(&self, source: SourceId, first: u64, last: u64) -> Result<(), Refusal> {
        self.ask(|mut client| async move {
            let request = ReleaseCopiesRequest { source: source.0.to_vec(), first, last };
            Ok(change_result(client.release_copies(request).await?.into_inner()))
        })
        .await
    }

    async fn register(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        let held = receipt.packs.iter().map(|(pack, root)| HeldPack { pack: pack.0.to_vec(), root: root.0.to_vec() });
        let asked = RegisterReceiptRequest {
            source: receipt.source.0.to_vec(),
            epoch: receipt.epoch,
            packs: held.collect(),
            signature: receipt.signature.to_vec(),
        };
        self.ask(|mut client| {
            let asked = asked.clone();
            async move { Ok(change_result(client.register_receipt(asked).await?.into_inner())) }
        })
        .await
    }
}

fn change_result(reply: ChangeReply) -> Result<(), Failure> {
    match reply.result {
        Some(change_reply::Result::Done(_)) => Ok(()),
        Some(change_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Failure::default()),
    }
}

/// Returns the SPIFFE ids and certificate serial numbers of a peer and of its issuer.
fn certificate_ids(peer: &PeerIdentity) -> (Vec<String>, Vec<Vec<u8>>) {
    let names = vec![peer.id.to_string(), peer.issuer.to_string()];
    (names, vec![peer.serial.as_bytes().to_vec(), peer.issuer_serial.as_bytes().to_vec()])
}
