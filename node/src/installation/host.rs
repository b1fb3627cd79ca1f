//! Gives operations the files and the notifications of this host.

use crate::stores::{self, FurtherStore, own_room};
use std::any::Any;
use std::sync::Arc;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::Failure;
use strongroom_model::restores::RestoreKind;
use strongroom_operations::Client;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::installation::host::{Host, SafetyDirectory};
use strongroom_repository::manifests::{Manifests, RunFacts};

use crate::room::{self, Room};

pub(super) struct ThisHost;

/// The client's room while it is `up`, if its depot is a directory that this user may read.
fn running_room(client: &Client) -> Option<Room> {
    let is_local = client.installation().defaults.has_owner && room::has_local_depot(client.location.room.as_ref()?);
    is_local.then(|| Room::beside_daemons(client).ok())?
}

impl Host for ThisHost {
    fn manifests(&self, client: &Client) -> Result<Option<Manifests>, Failure> {
        if client.has_scheduler() {
            // The depot daemon reports its own damage.
            return Ok(running_room(client).and_then(|room| room.manifests_without_catalog().ok()));
        }
        Room::of(client)?.manifests().map(Some)
    }

    fn run_facts(&self, client: &Client, source: SourceId) -> Vec<(SnapshotId, RunFacts)> {
        running_room(client).map_or_default(|room| room.runs_of(source))
    }

    fn safety_copies(&self, client: &Client, is_exclusive: bool) -> Result<SafetyDirectory, Failure> {
        super::safety_copies::open(is_exclusive, client)
    }

    fn notify(&self, client: &Client) {
        strongroom_notify::check_stopped_room(client);
    }

    fn delivery_problems(&self, client: &Client) -> Vec<Finding> {
        strongroom_notify::delivery_problems(client)
    }

    fn further_stores(&self, client: &Client, jurisdiction: &str) -> u8 {
        let stores = own_room(client).map_or_default(|root| FurtherStore::all(&root));
        u8::try_from(stores.iter().filter(|it| it.place.jurisdiction == jurisdiction).count()).unwrap_or(0)
    }

    fn own_depot(&self, client: &Client) -> Option<String> {
        Some(room::settings::Settings::of_room(&own_room(client)?).ok()??.depot_name().to_owned())
    }

    fn explain_stores(&self, client: &Client, findings: &mut Vec<Finding>) {
        stores::findings::explain(client, findings);
    }

    fn report_restore(
        &self,
        client: &Client,
        source: &str,
        kind: RestoreKind,
        snapshot: SnapshotId,
        progress: &Arc<Progress>,
    ) -> Box<dyn Any> {
        Box::new(strongroom_notify::progress::Reporter::start(client, source, kind, snapshot, progress))
    }
}
