//! Sources behind an API, through a remote cluster.

use std::sync::Arc;

use crate::api::installation::Services;
use crate::cluster::site::Site;
use crate::harness::Place;
use crate::support::daemons::Daemons;

#[test]
fn slow_catalogs_are_backed_up_restored_and_monitored_in_a_cluster() {
    let (place, services) = (Arc::new(Place::empty()), Services::start());
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    site.enrol_agent("a1");
    services.set_token_days(20);
    for (name, url) in services.sources() {
        site.protect(name, &url, "a1", 1);
    }
    let run = |line: &str| site.daemons.ask(&line.split(' ').collect::<Vec<_>>());
    run("source set axon --time-zone Asia/Tokyo --agent=a1").done();
    let snapshots = Services::back_up(&run);
    Services::assert_time_zone(&|line| run(&format!("{line} --key=keys/DE.key")));
    services.assert_restores(&|line| run(&format!("{line} --key=keys/DE.key --agent=a1")), &snapshots);

    let is_reported = || run("status --json").out.contains("login_expiring");
    site.daemons.wait_for("the warning", |_| is_reported());
    services.set_token_days(60);
    run("backup alation").done();
    site.daemons.wait_for("the end of the warning", |_| !is_reported());
}
