//! Tests scheduler iterations on an overloaded member.

use strongroom_platform::clock::SystemClock;

use super::*;
use crate::id::MemberId;
use crate::member::Event;
use crate::server::api::tests::installation::Installation;

#[tokio::test(flavor = "multi_thread")]
async fn a_skipped_iteration_keeps_the_state_of_the_leader_term() {
    let it = Installation::start().await;
    let mut scheduler = SchedulerLoop::new(it.engine.clone(), Arc::default(), Arc::new(SystemClock));
    assert!(scheduler.turn().await);
    let is_whole =
        |scheduler: &SchedulerLoop| scheduler.leader_term.as_ref().is_some_and(|it| it.scheduler.roll.is_whole());
    assert!(is_whole(&scheduler));

    let (begun, begins) = tokio::sync::oneshot::channel();
    let (go_on, waits) = crossbeam_channel::bounded::<()>(0);
    let engine = it.engine.clone();
    let stuck = tokio::spawn(async move {
        let wait = move |_: &crate::member::Member| {
            begun.send(()).unwrap();
            waits.recv().ok();
        };
        engine.inspect(wait).await
    });
    begins.await.unwrap();
    let nobody = MemberId::from_number(77).unwrap();
    while it.engine.event(Event::Unreachable(nobody)).is_ok() {}
    assert!(scheduler.turn().await, "the member has not ended");
    assert!(is_whole(&scheduler), "the state of the leader term is kept");

    drop(go_on);
    stuck.await.unwrap().unwrap();
    let before = scheduler.outlook().borrow().as_of;
    while scheduler.outlook().borrow().as_of <= before {
        assert!(scheduler.turn().await);
    }
    assert!(is_whole(&scheduler));
}
