//! Records incidents in the audit log. An incident is suspicious behaviour by an agent or depot.
//!
//! This member learns of an incident in one of two ways:
//!
//! - It refuses a call that no honest host would make. The `watch` module detects these calls.
//! - An agent or depot reports another host. This module defines which hosts may report which incidents.
//!
//! Only the 1st, 2nd, 4th, 8th … occurrence of an incident is recorded, with the command `ReportIncident`. So no host
//! can flood the audit log. The `repeats` module counts occurrences separately for each calling host, so one host can't
//! suppress another's reports.

mod repeats;
mod watch;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use repeats::Repeats;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, DepotId, SourceId};
use strongroom_core::incident::{IncidentKind, Suspect};
use strongroom_host::incidents::suspect_of;
use strongroom_platform::clock::Clock;
use strongroom_platform::rng::SystemEntropy;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::incidents::v1::incidents_server::Incidents;
use strongroom_proto::incidents::v1::{ReportReply, ReportRequest, report_request};
use tonic::{Request, Response, Status};
pub(super) use watch::{DetectedIncident, Watched, answer};

use super::engine::Engine;
use super::failure::rejected;
use super::forward::Forwarder;
use super::peers::Links;
use super::requests::{ask, fixed, look, sessionless, system_request};
use super::{agents, depots, features};
use crate::state::audit::incidents::ReportIncident;
use crate::state::base::text::Reason;
use crate::state::catalog::damage::RequestCheck;
use crate::state::{Actor, Outcome};

/// How long a refused caller may be kept waiting while the incident is recorded.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

/// The gRPC service that records incidents.
#[derive(Clone)]
pub(super) struct IncidentService {
    engine: Engine,
    forwarder: Arc<Forwarder>,
    links: Arc<Links>,
    clock: Arc<dyn Clock>,
    repeats: Arc<Mutex<Repeats>>,
}

impl IncidentService {
    pub(super) fn new(engine: Engine, links: Arc<Links>, clock: Arc<dyn Clock>) -> Self {
        // A leader reports as the system actor. Any other member is identified by its connection to the leader.
        let forwarder =
            Arc::new(Forwarder::new(engine.clone(), Arc::clone(&links), Actor::System, Arc::new(SystemEntropy)));
        Self { engine, forwarder, links, clock, repeats: Arc::default() }
    }

    /// Counts an incident under the calling host. Returns the incident if this occurrence (the 1st, 2nd, 4th, 8th …)
    /// belongs in the audit log.
    fn count(&self, caller: Suspect, seen: ReportIncident) -> Option<ReportIncident> {
        let now = self.clock.monotonic();
        let times = self.repeats.lock().unwrap_or_else(PoisonError::into_inner).count(caller, &seen, now)?;
        tracing::warn!(kind = seen.kind.word(), suspect = %seen.suspect, reason = %seen.reason, %caller, times, "an incident");
        Some(ReportIncident { times, ..seen })
    }

    /// Records an incident that this member has observed itself.
    async fn witness(&self, kind: IncidentKind, suspect: Suspect, reason: Reason) {
        let Some(seen) = self.count(suspect, ReportIncident { kind, suspect, source: None, reason, times: 1 }) else {
            return;
        };
        if !matches!(self.forwarder.ask_plain(seen.into(), RECORD_TIMEOUT).await, Ok(Outcome::Done(_))) {
            tracing::warn!(kind = kind.word(), %suspect, "failed to record an incident in the audit log");
        }
    }

    /// Records an incident that a host reports, if that host could have observed it.
    async fn record_report(&self, peer: PeerIdentity, witness: Suspect, asked: ReportRequest) -> Result<(), Failure> {
        use IncidentKind::{FalseCopy, FalseReceipt, MissingCopy, RefusedReading, RefusedUpload};
        let seen = read(asked)?;
        let (kind, source, caller) = (seen.kind, seen.source, peer.clone());
        look(&self.engine, move |rows| {
            Ok(match (witness, kind, source) {
                (Suspect::Agent(_), FalseReceipt, Some(source)) => agents::own_source(rows, &caller, source)?.map(drop),
                (Suspect::Depot(_), RefusedUpload | RefusedReading | FalseCopy | MissingCopy, _) => {
                    depots::registered(rows, &caller)?.map(drop)
                }
                _ => Err(rejected("not-yours", "the caller could not have observed this incident")),
            })
        })
        .await?;
        let Some(seen) = self.count(witness, seen) else { return Ok(()) };
        let suspect = seen.suspect;
        ask(&self.engine, sessionless(seen.into(), &peer)?).await?;
        if let (FalseCopy | MissingCopy, Suspect::Depot(depot), Some(source)) = (kind, suspect, source)
            && let Err(failure) = self.request_check(source, depot).await
        {
            tracing::warn!(%source, %depot, error = failure.message, "a depot was not asked to check its copy");
        }
        Ok(())
    }

    async fn request_check(&self, source: SourceId, depot: DepotId) -> Result<(), Failure> {
        features::ensure_implicitly(&self.engine, Some(&self.links), FeatureLevel::DAMAGE).await?;
        ask(&self.engine, system_request(RequestCheck { source, depot: Some(depot) }.into())).await.map(drop)
    }
}

fn read(asked: ReportRequest) -> Result<ReportIncident, Failure> {
    let malformed = || rejected("malformed", "an incident must have a known kind, suspect and code");
    let suspect = match asked.suspect.ok_or_else(malformed)? {
        report_request::Suspect::Agent(id) => Suspect::Agent(AgentId(fixed(&id, "an agent's id")?)),
        report_request::Suspect::Depot(id) => Suspect::Depot(DepotId(fixed(&id, "a depot's id")?)),
    };
    let source = if asked.source.is_empty() { None } else { Some(SourceId(fixed(&asked.source, "a source's id")?)) };
    let code = u16::try_from(asked.code).ok().and_then(Code::of_number).ok_or_else(malformed)?;
    let reason = Reason::new(&code.to_string()).map_err(|_| malformed())?;
    Ok(ReportIncident {
        kind: IncidentKind::of_word(&asked.kind).ok_or_else(malformed)?,
        suspect,
        source,
        reason,
        times: 1,
    })
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Incidents for IncidentService {
    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportReply>, Status> {
        let host =
            request.extensions().get::<PeerIdentity>().and_then(|peer| Some((peer.clone(), suspect_of(&peer.id)?)));
        let (peer, witness) =
            host.ok_or_else(|| Status::permission_denied("only agents and depots may report incidents"))?;
        Ok(answer(self.record_report(peer, witness, request.into_inner()).await, |heard| ReportReply {
            failure: heard.err(),
        }))
    }
}
