//! Interrupts the coordinator at each point of its reaction to a depot's failed verification.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use strongroom_coordinator::state::query;
use strongroom_coordinator::state::registry::depots::{DepotState, SetDepotState};
use strongroom_core::id::DepotId;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::Unsynced;
use strongroom_proto::depots::v1::depots_server::Depots;
use strongroom_proto::depots::v1::{HeartbeatRequest, Verification};

use super::cluster::request;
use super::network::Region;
use super::{Installation, Plan, on_virtual_time};

/// Runs a test on a cluster in which no depot's process sends heartbeats.
fn on_cluster<T>(test: impl AsyncFnOnce(&mut Installation) -> T) -> T {
    let run = async {
        let mut installation = Installation::new(Plan::from_seed(1))?;
        let cluster = std::sync::Arc::clone(&installation.cluster);
        tokio::spawn(async move { cluster.keep_ticking().await });
        installation.install().await?;
        Ok(test(&mut installation).await)
    };
    on_virtual_time(run).unwrap()
}

impl Installation {
    fn lyon(&self) -> DepotId {
        self.depots().find(|(region, _)| *region == Region::Lyon).unwrap().1.id
    }

    fn state_of_lyon(&self) -> (DepotState, u32) {
        let row = self.cluster.inspect(|member| query::depot(member.machine().rows(), &self.lyon()));
        row.unwrap().unwrap().map(|row| (row.state, row.generation)).unwrap()
    }

    /// Sends a heartbeat, and drops the call after so many polls. Returns whether it was answered.
    fn beat(&self, failure: Option<u8>, polls: usize) -> bool {
        let mut beat = HeartbeatRequest::default();
        if let Some(id) = failure {
            beat.set_verification(Verification::Failed);
            beat.failure_id = vec![id; 16];
        }
        let identity = Region::Lyon.identity("depot", self.lyon().0).unwrap();
        let answer = self.cluster.call(Region::Lyon, async |services| {
            let (mut call, mut left) =
                (pin!(Depots::heartbeat(&services.depots, request(&identity, beat.clone()))), 0..polls);
            let limited = poll_fn(|cx| left.next().map_or(Poll::Ready(None), |_| call.as_mut().poll(cx).map(Some)));
            limited.await.map(Ok)
        });
        answer.is_ok()
    }

    async fn restart_members(&self) {
        for region in Region::OF_MEMBERS {
            self.cluster.stop(region, Unsynced::Lost);
            self.cluster.start(region).unwrap();
        }
        pause(Duration::from_secs(30)).await;
    }
}

#[test]
fn an_interrupted_invalidation_leaves_the_depot_active() {
    // After its restart, the depot reports no failure, or another one.
    for next_failure in [None, Some(2)] {
        let mut was_left_lost = false;
        for polls in 1.. {
            let is_answered = on_cluster(async |it| {
                let is_answered = it.beat(Some(1), polls);
                pause(Duration::from_secs(1)).await;
                it.restart_members().await;
                was_left_lost |= it.state_of_lyon().0 == DepotState::Lost;
                assert!(it.beat(next_failure, usize::MAX));
                let (state, generation) = it.state_of_lyon();
                assert_eq!(state, DepotState::Active, "after {polls} polls, then {next_failure:?}");
                assert!(generation > 0 || (!is_answered && next_failure.is_none()), "after {polls} polls");
                is_answered
            });
            if is_answered {
                break;
            }
        }
        assert!(was_left_lost, "no interruption fell between the two steps");
    }
}

#[test]
fn each_failure_invalidates_the_receipts_once() {
    on_cluster(async |it| {
        for (failure, generation) in [(1, 1), (1, 1), (2, 2), (2, 2)] {
            assert!(it.beat(Some(failure), usize::MAX));
            assert_eq!(it.state_of_lyon(), (DepotState::Active, generation));
        }
    });
}

#[test]
fn a_depot_that_the_operator_has_marked_as_lost_stays_lost() {
    on_cluster(async |it| {
        assert!(it.beat(Some(1), usize::MAX));
        let lose = SetDepotState { depot: it.lyon(), from: DepotState::Active, to: DepotState::Lost };
        assert!(it.submit(Region::Berlin, lose.into()).is_some());
        for failure in [None, Some(1), Some(2)] {
            assert!(it.beat(failure, usize::MAX));
            assert_eq!(it.state_of_lyon(), (DepotState::Lost, 2));
        }
    });
}
