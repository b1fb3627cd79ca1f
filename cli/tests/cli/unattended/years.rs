//! Years without an administrator, with restarts and absences.

use super::{
    HOSTS, assert_backup_arrives_and_restores, assert_healthy, single_host, start_on_day, take_root_key_offline,
    three_sites,
};

#[test]
fn a_single_host_needs_nobody_and_outlives_its_issuer_and_its_root() {
    let (place, running) = single_host();
    drop(running);
    // More steps than the daily limit of certificates, and absences beyond the limit for a renewal.
    for day in [1, 3, 31, 89, 91, 180, 365, 500, 730, 1_096, 1_500, 2_000, 3_400, 5_500] {
        let _running = start_on_day(&place, day, &["room"]);
        assert_backup_arrives_and_restores(&place, day);
        assert_healthy(&place);
    }
}

#[test]
fn three_sites_with_an_offline_root_need_nobody_for_three_years() {
    let (place, hosts) = three_sites();
    take_root_key_offline(&place);
    drop(hosts);
    // Ohio misses two steps, and the whole cluster is off for up to 395 days.
    for (day, present) in [(2, 3), (91, 2), (200, 2), (365, 3), (760, 3), (1_096, 3)] {
        let _hosts = start_on_day(&place, day, &HOSTS[..present]);
        assert_backup_arrives_and_restores(&place, day);
        if present == HOSTS.len() {
            assert_healthy(&place);
        }
    }
}
