//! Sends heartbeats with the depot's free space and problems, and verifies its data when the leader requests that after an outage.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::features::FeatureLevel;
use strongroom_host::Home;
use strongroom_platform::clock::pause;
use strongroom_platform::threads::beside;
use strongroom_proto::depots::v1::{HeartbeatRequest, Verification};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Settings;
use super::coordinator_client::CoordinatorClient;
use super::health::HealthPages;
use super::problems::DepotProblems;
use super::scrubbing::Progress;
use crate::server::{Capacity, Server};
use crate::storage::Storage;

/// The delay before the next heartbeat if the coordinator did not reply with an interval.
const RETRY: Duration = Duration::from_secs(3);

/// The heartbeat sender.
pub(super) struct Heartbeats {
    group: Arc<CoordinatorClient>,
    server: Arc<Server>,
    capacity: Arc<Capacity>,
    storage: Storage,
    free_bytes_min: u64,
    scrub: watch::Receiver<Progress>,
    entropy: Arc<dyn Entropy>,
    problems: DepotProblems,
}

impl Heartbeats {
    pub(super) fn new(of: &HealthPages, group: Arc<CoordinatorClient>, home: &Home, settings: &Settings) -> Self {
        Self {
            group,
            server: Arc::clone(&of.server),
            capacity: Arc::clone(&of.capacity),
            storage: of.storage.clone(),
            free_bytes_min: settings.free_bytes_min,
            scrub: of.scrub.clone(),
            problems: DepotProblems::new(of.clone(), home, settings),
            entropy: Arc::clone(&of.machine.entropy),
        }
    }

    /// Sends heartbeats in a loop. Never returns.
    pub(super) async fn send(mut self) {
        let (mut beat, mut verifying) = (HeartbeatRequest::default(), JoinSet::new());
        // Verify the stored data at every start: the disk might have been replaced, and a new leader does not know that
        // this depot was down.
        verifying.spawn(verify(Arc::clone(&self.group), Arc::clone(&self.server), false));
        let mut orders_version = 0;
        loop {
            beat.free_bytes = Some(self.free_bytes().await);
            beat.damaged_files = self.scrub.borrow().unrecorded;
            beat.feature_level = FeatureLevel::SUPPORTED.0;
            beat.journals = self.server.journal_tips();
            beat.problems = self.problems.current();
            let answer = self.group.heartbeat(&beat).await;
            let answer = answer.inspect_err(|refusal| tracing::debug!(%refusal, "heartbeat failed")).ok().flatten();
            if let Some(answer) = answer.as_ref().filter(|it| it.orders_version != orders_version) {
                orders_version = answer.orders_version;
                self.server.wake();
            }
            match (answer.as_ref().map(|it| it.needs_verification), beat.verification()) {
                (Some(true), Verification::Unspecified) => {
                    beat.set_verification(Verification::Running);
                    verifying.spawn(verify(Arc::clone(&self.group), Arc::clone(&self.server), true));
                }
                (Some(false), Verification::Passed | Verification::Failed) => {
                    beat.set_verification(Verification::Unspecified);
                }
                _ => {}
            }
            tokio::select! {
                () = pause(answer.map_or(RETRY, |it| it.interval)) => {}
                Some(result) = verifying.join_next() => {
                    let Some(result) = result.unwrap_or(Some(Verification::Failed)) else { continue };
                    beat.set_verification(result);
                    beat.failure_id = random_array::<16>(self.entropy.as_ref()).unwrap_or_default().to_vec();
                }
            }
        }
    }

    async fn free_bytes(&self) -> u64 {
        let storage = self.storage.clone();
        let on_volume = beside(move || storage.free_bytes()).await.ok().flatten();
        self.capacity.free_bytes(on_volume.map(|free| free.saturating_sub(self.free_bytes_min)))
    }
}

/// Checks that the depot still has all the data that it confirmed to the coordinator, and returns the result to report.
/// Unless the leader requested the check (`is_requested`), only the presence of the manifests is checked. Retries
/// during outages of the coordinator or the object store.
async fn verify(group: Arc<CoordinatorClient>, server: Arc<Server>, is_requested: bool) -> Option<Verification> {
    let sources = loop {
        match group.list_assignments(true).await {
            Ok(sources) => break sources,
            Err(_) => pause(RETRY).await,
        }
    };
    for (charge, confirmed) in sources {
        loop {
            let (copy, confirmed) = (charge.clone(), confirmed.clone());
            let checked = if is_requested {
                server.verify_stored(copy, confirmed).await
            } else {
                server.find_confirmed(copy, confirmed).await
            };
            let Err(refusal) = checked else { break };
            if !refusal.may_pass() {
                tracing::error!(
                    source = %charge.source,
                    %refusal,
                    finding = "copy_damaged",
                    "data that this depot has confirmed is missing or corrupt"
                );
                return Some(Verification::Failed);
            }
            pause(RETRY).await;
        }
    }
    is_requested.then(|| {
        tracing::info!("this depot's data is verified, and its copies count");
        Verification::Passed
    })
}
