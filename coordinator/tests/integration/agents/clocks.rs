//! Tests of hosts that query a member for the time.

use std::time::Duration;

use strongroom_core::clock::{Skew, Unknown};
use strongroom_core::time::WallTime;
use strongroom_host::ClockProbe;
use strongroom_platform::clock::{Clock as _, SimClock};
use strongroom_platform::tls::Role;

use super::world::{NOON, World, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_learn_the_time_however_wrong_their_clocks_are() {
    let world = World::new().await;
    let noon = world.clock.wall();
    assert!(noon >= NOON);
    let year = Duration::from_hours(365 * 24);
    let wrong = [WallTime(noon.0 - 7_000_000), WallTime(noon.0 + i64::try_from(year.as_micros()).unwrap())];
    for (role, subject, wall) in [(Role::Agent, 1, wrong[0]), (Role::Depot, 9, wrong[1])] {
        let clock = SimClock::starting_at(wall);
        let (transport, address) = world.transport(role, subject, &clock);
        let probe = ClockProbe::new(&transport, &[address.clone(), address]).unwrap();
        let corrected = probe.corrected();
        assert_eq!(corrected.now().1, Err(Unknown::TooFew { answered: 0, asked: 1 }), "one member is asked once");
        let keeping = tokio::spawn(probe.keep());
        let mut estimate = corrected.estimate().clone();
        within(estimate.wait_for(|estimate| estimate.at(&clock.reading()).is_ok())).await.unwrap();
        let (now, interval) = corrected.now();
        let interval = interval.unwrap();
        assert!(interval.lo <= noon && noon <= interval.hi, "{interval:?} at {noon}");
        assert!(interval.width() < Duration::from_millis(20), "{interval:?}");
        assert!(matches!(Skew::of(now.wall, interval), Skew::FarOff(_)));
        keeping.abort();
    }
}
