//! Connects a depot's process to the coordinator's depot service and to the reachable peer depots.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use strongroom_core::id::{DepotId, HeadHash, PackId, SourceId};
use strongroom_core::incident::{Incident, Suspect};
use strongroom_core::upload::Opening;
use strongroom_depot::Depot;
use strongroom_depot::daemon::replies;
use strongroom_depot::server::{
    Assignment, ExtendedSourceOrder, Group, Neighbours, Refusal, Server, SignedReceipt, SourceCheck, SourceInfo,
};
use strongroom_host::Unanswered;
use strongroom_host::residency::source_report;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Fault, Unsynced};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::depots::v1::depots_server::Depots;
use strongroom_proto::depots::v1::{
    GetChargesRequest, GetConfirmedRequest, GetCopiesRequest, GetHeadRequest, GetOrdersRequest, HeartbeatRequest,
    HeldPack, JudgeUploadRequest, RegainSnapshotRequest, RegisterReceiptRequest, ReleaseCopiesRequest,
    ReportCollectionRequest, Verification, change_reply, get_charges_reply, get_confirmed_reply, get_copies_reply,
    get_head_reply, get_orders_reply, heartbeat_reply, judge_upload_reply,
};
use strongroom_retention::integrity::{ConfirmedPage, DamageReport, Extent};
use strongroom_retention::order::Report;

use super::Installation;
use super::checks::Checker;
use super::cluster::{Cluster, request, rpc};
use super::damage::REPORTED;
use super::network::{Network, Region};
use crate::installation::id;
use crate::invariants::InvariantViolation;
use crate::sites::depot::PeerDisks;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// A depot process's access to the coordinator and its peers.
struct DepotEnvironment {
    region: Region,
    identity: PeerIdentity,
    cluster: Arc<Cluster>,
    network: Arc<Network>,
    checker: Arc<Checker>,
    peers: PeerDisks,
    regions: Vec<(DepotId, Region)>,
    has_retention: bool,
}

impl Installation {
    pub(super) fn start_depot(&self, region: Region) -> Result<(), InvariantViolation> {
        self.start_depot_with(region, None)
    }

    /// Starts a region's depot, optionally with a fault at one of its disk operations.
    pub(super) fn start_depot_with(
        &self,
        region: Region,
        fault: Option<(usize, Fault)>,
    ) -> Result<(), InvariantViolation> {
        let Some((_, host)) = self.depots().find(|(its, host)| *its == region && !host.is_up()) else { return Ok(()) };
        let around = Arc::new(DepotEnvironment {
            region,
            identity: region.identity("depot", host.id.0)?,
            cluster: Arc::clone(&self.cluster),
            network: Arc::clone(&self.network),
            checker: Arc::clone(&self.checker),
            peers: PeerDisks(self.depots.iter().map(Arc::downgrade).collect()),
            regions: self.depots().map(|(region, host)| (host.id, region)).collect(),
            has_retention: self.plan.has_retention,
        });
        host.start_with(Arc::clone(&around) as _, Arc::clone(&around) as _, self.network.clock(region), fault)?;
        host.spawn(|server| async move { around.send_heartbeats(&server).await });
        Ok(())
    }

    pub(super) fn stop_depot(&self, region: Region, unsynced: Unsynced) {
        for (_, host) in self.depots().filter(|(its, _)| *its == region) {
            host.stop(unsynced);
            self.agents.iter().for_each(|agent| agent.links.cut(host.id));
        }
    }
}

fn refusal(unanswered: &Unanswered) -> Refusal {
    Refusal::new(unanswered.code(), unanswered.to_string())
}

/// Retries a failed request twice, without backoff, because replication can't sleep on the simulation's only thread.
fn retried<T>(ask: impl Fn() -> Result<T, Unanswered>) -> Result<T, Refusal> {
    ask().or_else(|_| ask()).or_else(|_| ask()).map_err(|error| refusal(&error))
}

impl DepotEnvironment {
    async fn send_heartbeats(&self, server: &Server) {
        let (mut beat, mut has_listed) = (HeartbeatRequest::default(), false);
        loop {
            if let Some(stored) = (!has_listed).then(|| self.list(true).ok()).flatten() {
                has_listed = true;
                for (charge, confirmed) in stored {
                    if server.find_confirmed(charge, confirmed).await.is_err() {
                        beat.set_verification(Verification::Failed);
                        beat.failure_id = id(10, self.checker.count("failed verification")).to_vec();
                    }
                }
            }
            let needs_verification = self.cluster.call(self.region, async |services| {
                let reply = Depots::heartbeat(&services.depots, request(&self.identity, beat.clone())).await.ok()?;
                let reply = reply.into_inner();
                matches!(reply.result?, heartbeat_reply::Result::IntervalMs(_)).then_some(Ok(reply.needs_verification))
            });
            match (needs_verification, beat.verification()) {
                (Ok(true), Verification::Unspecified) | (_, Verification::Running) => {
                    beat.set_verification(self.verify(server).await);
                    beat.failure_id = id(9, self.checker.count("verification")).to_vec();
                }
                (Ok(false), _) => beat.set_verification(Verification::Unspecified),
                _ => {}
            }
            pause(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn verify(&self, server: &Server) -> Verification {
        let Ok(stored) = self.list(true) else { return Verification::Running };
        for (charge, confirmed) in stored {
            if server.verify_stored(charge, confirmed).await.is_err() {
                self.checker.count("failed verification");
                return Verification::Failed;
            }
        }
        Verification::Passed
    }

    fn list(&self, is_for_verification: bool) -> Result<Vec<(Assignment, Vec<u64>)>, Refusal> {
        let asked = GetChargesRequest { after: Vec::new(), sends_heartbeats: true, is_for_verification };
        let page = retried(|| rpc!(self, Depots::get_charges, depots, asked.clone(), get_charges_reply::Charges))?;
        let rate = page.repair_bytes_per_s;
        page.charges.into_iter().map(|it| Ok((replies::charge(it.clone(), rate)?, it.confirmed))).collect()
    }
}

impl Neighbours for DepotEnvironment {
    fn holders(&self, charge: &Assignment) -> Vec<(DepotId, Depot)> {
        let is_reached =
            |depot| self.regions.iter().any(|(id, region)| *id == depot && self.network.connects(self.region, *region));
        self.peers.holders(charge).into_iter().filter(|(depot, _)| is_reached(*depot)).collect()
    }
}

#[async_trait]
impl Group for DepotEnvironment {
    async fn judge(&self, agent: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal> {
        let asked = JudgeUploadRequest {
            source: opening.source.0.to_vec(),
            upload: opening.upload.0.to_vec(),
            epoch: opening.epoch,
            names: vec![agent.id.to_string()],
            serials: Vec::new(),
        };
        retried(|| rpc!(self, Depots::judge_upload, depots, asked.clone(), judge_upload_reply::Welcome))
            .and_then(replies::welcome)
    }

    async fn judge_reading(&self, _: &PeerIdentity, _: SourceId, _: bool) -> Result<SourceInfo, Refusal> {
        Err(refusal(&Unanswered::Silent { last: "simulated depots read each other's disks".to_owned() }))
    }

    async fn charges(&self) -> Result<Vec<Assignment>, Refusal> {
        Ok(self.list(false)?.into_iter().map(|(charge, _)| charge).collect())
    }

    async fn is_committed(&self, source: SourceId, sequence: u64, head: HeadHash) -> Result<bool, Refusal> {
        let asked = GetHeadRequest { source: source.0.to_vec(), sequence };
        Ok(retried(|| rpc!(self, Depots::get_head, depots, asked.clone(), get_head_reply::Head))? == head.0)
    }

    async fn regain(&self, signed_head: &[u8]) -> Result<(), Refusal> {
        let asked = RegainSnapshotRequest { signed_head: signed_head.to_vec() };
        retried(|| rpc!(self, Depots::regain_snapshot, depots, asked.clone(), change_reply::Done)).map(drop)
    }

    async fn signers_of(&self, pack: PackId) -> Result<Vec<DepotId>, Refusal> {
        let asked = GetCopiesRequest { pack: pack.0.to_vec() };
        let copies = retried(|| rpc!(self, Depots::get_copies, depots, asked.clone(), get_copies_reply::Copies))?;
        Ok(copies.depots.into_iter().filter_map(|id| id.try_into().ok().map(DepotId)).collect())
    }

    async fn report(&self, incident: Incident) {
        if let Suspect::Depot(depot) = incident.suspect {
            self.checker.accuse(depot, &incident);
        }
    }

    async fn extended_orders(&self) -> Result<Vec<ExtendedSourceOrder>, Refusal> {
        if !self.has_retention {
            return Ok(Vec::new());
        }
        let page =
            retried(|| rpc!(self, Depots::get_orders, depots, GetOrdersRequest::default(), get_orders_reply::Orders))?;
        page.orders.into_iter().map(replies::extended_order).collect()
    }

    async fn checks(&self) -> Result<Vec<SourceCheck>, Refusal> {
        let page =
            retried(|| rpc!(self, Depots::get_checks, depots, GetOrdersRequest::default(), get_orders_reply::Orders))?;
        page.orders.into_iter().map(replies::check).collect()
    }

    async fn confirmed(&self, source: SourceId, extent: Extent, after: u64) -> Result<ConfirmedPage, Refusal> {
        let asked =
            GetConfirmedRequest { source: source.0.to_vec(), after, is_newest_chain: extent == Extent::NewestChain };
        replies::confirmed(&retried(|| {
            rpc!(self, Depots::get_confirmed, depots, asked.clone(), get_confirmed_reply::Page)
        })?)
    }

    async fn report_damage(&self, source: SourceId, report: DamageReport) -> Result<(), Refusal> {
        let asked = source_report(source, &report);
        retried(|| rpc!(self, Depots::report_damage, depots, asked.clone(), change_reply::Done))?;
        self.checker.count(if report.damaged.is_empty() { "finished check or repair" } else { REPORTED });
        Ok(())
    }

    async fn report_collection(&self, source: SourceId, report: Report) -> Result<(), Refusal> {
        let asked = ReportCollectionRequest {
            source: source.0.to_vec(),
            report: serde_json::to_vec(&report).unwrap_or_default(),
        };
        retried(|| rpc!(self, Depots::report_collection, depots, asked.clone(), change_reply::Done)).map(drop)
    }

    async fn release_copies(&self, source: SourceId, first: u64, last: u64) -> Result<(), Refusal> {
        let asked = ReleaseCopiesRequest { source: source.0.to_vec(), first, last };
        retried(|| rpc!(self, Depots::release_copies, depots, asked.clone(), change_reply::Done))?;
        self.checker.count("released copies");
        Ok(())
    }

    async fn register(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        let packs = receipt.packs.iter().map(|(pack, root)| HeldPack { pack: pack.0.to_vec(), root: root.0.to_vec() });
        let (source, signature) = (receipt.source.0.to_vec(), receipt.signature.to_vec());
        let asked = RegisterReceiptRequest { source, epoch: receipt.epoch, packs: packs.collect(), signature };
        retried(|| rpc!(self, Depots::register_receipt, depots, asked.clone(), change_reply::Done)).map(drop)
    }
}
