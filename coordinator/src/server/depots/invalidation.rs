//! Invalidates the receipts of a depot that has failed its verification. The depot then signs new receipts for the
//! packs that it can read in full.
//!
//! That takes two Raft log entries: the depot is marked as lost, and then as active again. The leader or the depot can
//! stop between them. Both entries therefore use a client session whose id follows from the depot's generation, so that
//! any later leader can tell this loss from one that an operator has ordered, and finish it. A depot that stays away
//! until the session has expired remains lost.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{ClientSession, DepotId};
use strongroom_core::merkle::labelled_hash;
use strongroom_proto::common::v1::Failure;

use super::DepotService;
use crate::server::failure::refused;
use crate::server::requests::{ask, look, system_request};
use crate::state::cluster::session::{ClientSessions, OpenSession, outcomes};
use crate::state::registry::depots::{DepotRow, DepotState, SetDepotState};
use crate::state::{Outcome, Refusal, Request, ResourceKind, Sequence};

/// The session of the invalidation that gives a depot this generation.
fn session_of(depot: DepotId, generation: u32) -> ClientSession {
    let hash = labelled_hash(CipherSuite::Fips, "invalidation", &[&depot.0[..], &generation.to_be_bytes()].concat());
    ClientSession(hash.first_chunk().copied().unwrap_or_default())
}

impl DepotService {
    /// Invalidates a depot's receipts, unless that was done for this failure or the depot is not active.
    pub(super) async fn invalidate_receipts(
        &self,
        depot: DepotId,
        row: &DepotRow,
        failure: ClientSession,
    ) -> Result<(), Failure> {
        let is_handled = look(&self.engine, move |rows| Ok(Ok(rows.get::<ClientSessions>(&failure)?.is_some())));
        if row.state == DepotState::Active && !is_handled.await? {
            let generation = row.generation.saturating_add(1);
            self.set_state(generation, SetDepotState { depot, from: DepotState::Active, to: DepotState::Lost }).await?;
            self.finish_invalidation(depot, generation).await?;
        }
        // This session only records that the failure is handled, in case the depot misses the reply.
        ask(&self.engine, system_request(OpenSession { session: failure }.into())).await.map(drop)
    }

    /// Activates a lost depot, if an invalidation has given it this generation.
    pub(super) async fn finish_invalidation(&self, depot: DepotId, generation: u32) -> Result<(), Failure> {
        if self.outcomes(session_of(depot, generation)).await?.iter().any(|it| matches!(it, Outcome::Done(_))) {
            self.set_state(generation, SetDepotState { depot, from: DepotState::Lost, to: DepotState::Active }).await?;
            tracing::warn!(%depot, "a depot returned without data that it had confirmed: its copies are rebuilt");
        }
        Ok(())
    }

    /// A step is rejected if the operator has changed the depot's state in the meantime. That is no error.
    async fn set_state(&self, generation: u32, step: SetDepotState) -> Result<(), Failure> {
        let session = session_of(step.depot, generation);
        ask(&self.engine, system_request(OpenSession { session }.into())).await?;
        let sequence = Sequence(self.outcomes(session).await?.len() as u64);
        match ask(&self.engine, Request { session: Some((session, sequence)), ..system_request(step.into()) }).await {
            Err(failure) if failure == refused(&Refusal::Changed(ResourceKind::Depot)) => Ok(()),
            answer => answer.map(drop),
        }
    }

    async fn outcomes(&self, session: ClientSession) -> Result<Vec<Outcome>, Failure> {
        look(&self.engine, move |rows| Ok(Ok(outcomes(rows, session)?.into_iter().map(|(_, it)| it).collect()))).await
    }
}
