//! The model behaves as the cluster does.

use std::fmt::Write;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use strongroom_simulator::Report;
use strongroom_simulator::report::BreachKind::{HistoryLost, NoCompliantHome, NotRecovered, Rpo, Rto, Unprotected};
use strongroom_simulator::report::Condition;

use crate::{CLUSTER, MINUTE, breaches, gone, simulate, source, time_of};

const FAULT: u64 = 120 * MINUTE;

fn region_loss(keys: &str, more: &str) -> String {
    format!("{CLUSTER}standby = \"paris\"\nrpo = \"1h\"\n{keys}\n{}{more}", gone("region", "de", "02:00"))
}

fn length_of(report: &Report, condition: Condition) -> u64 {
    report.periods.iter().filter(|it| it.condition == condition).map(|it| it.until_ms - it.from_ms).sum()
}

#[test]
fn without_faults_the_rpo_is_the_interval_and_the_backup() {
    let report = simulate(&format!("{CLUSTER}rpo = \"1h\"\nrecords = 3_000_000\nchange_per_day = 0"));
    let cmdb = source(&report, "cmdb");
    assert_eq!(
        (cmdb.rpo_ms.median, cmdb.rpo_ms.worst, cmdb.rto_ms),
        (30 * MINUTE + 10_000, 30 * MINUTE + 10_000, None)
    );
    assert!(report.timeline.is_empty() && report.runbooks.is_empty() && !report.breaks_policy());
}

#[test]
fn copies_are_rebuilt_after_the_delay_at_the_repair_rate() {
    let quiet = "rpo = \"8w\"\nchange_per_day = 0\nhistory = \"3GB\"\n[failover]\nrepair_rate = \"1MB/s\"";
    let report = simulate(&format!("seeds = 1\n{CLUSTER}{quiet}{}", gone("depot", "paris", "02:00")));
    assert!((FAULT + 17_000..=FAULT + 21_000).contains(&time_of(&report, "paris is reported down")));
    assert!(time_of(&report, "start to rebuild").abs_diff(FAULT + 10 * MINUTE) <= 3_000);
    assert_eq!((length_of(&report, Condition::Repairing), report.repair_bytes.worst), (50 * MINUTE, 3_000_000_000));
    assert_eq!(source(&report, "cmdb").depots_after, ["berlin", "vienna"]);
}

#[test]
fn a_new_snapshot_starts_the_repair_before_the_delay() {
    let report = simulate(&format!("{CLUSTER}rpo = \"4m\"\nrecords = 1{}", gone("depot", "paris", "02:00")));
    assert!(time_of(&report, "start to rebuild") < FAULT + 3 * MINUTE);
}

#[test]
fn the_source_with_the_higher_priority_is_repaired_first() {
    let other = CLUSTER.split_once("[sources.cmdb]").unwrap().1;
    let quiet = "rpo = \"8w\"\npriority";
    let text = format!(
        "seeds = 1\n{CLUSTER}{quiet} = 10\n[sources.urgent]{other}{quiet} = 90{}",
        gone("depot", "paris", "02:00")
    );
    let report = simulate(&text);
    assert!(source(&report, "urgent").unprotected_ms.worst + MINUTE < source(&report, "cmdb").unprotected_ms.worst);
}

#[test]
fn nothing_moves_without_automatic_failover() {
    let report =
        simulate(&format!("{CLUSTER}rpo = \"1h\"\n[failover]\nautomatic = false{}", gone("depot", "paris", "02:00")));
    assert_eq!((breaches(&report, "cmdb"), report.repair_bytes.worst), (vec![Unprotected, Rpo], 0));
}

#[test]
fn a_depot_that_returns_counts_after_its_verification() {
    let text = format!("{CLUSTER}rpo = \"1h\"{}for = \"5m\"", gone("depot", "paris", "02:00"))
        .replace("\"EU\"", "\"DE\", \"FR\"");
    let report = simulate(&text);
    let verified = time_of(&report, "verified");
    assert!((FAULT + 5 * MINUTE + 2_000..FAULT + 5 * MINUTE + 12_000).contains(&verified));
    assert_eq!(time_of(&report, "required copies again"), verified);
    assert_eq!((breaches(&report, "cmdb"), report.no_compliant_home), (vec![], vec!["cmdb".to_owned()]));
}

#[test]
fn a_depot_takes_no_more_than_its_capacity() {
    let with_capacity = |capacity: &str| {
        let depot = format!("[depots.small]\nsite = \"vienna\"\ncapacity = \"{capacity}\"\nused = \"1GB\"");
        let text = format!("{CLUSTER}rpo = \"4h\"\ncount = 3\n{depot}{}", gone("depot", "paris", "02:00"));
        let report = simulate(&text.replace("\"coordinator\", \"depot\"", "\"coordinator\""));
        (report.depots.iter().find(|it| it.name == "small").unwrap().sources_after, report.breaks_policy())
    };
    assert_eq!(["5GB", "3.5GB", "1GB"].map(with_capacity), [(3, false), (2, true), (0, true)]);
}

#[test]
fn the_only_copy_is_replaced_by_a_full_snapshot() {
    let single = CLUSTER.replace("= 2", "= 1").replace("[\"berlin\", \"paris\"]", "[\"paris\"]");
    let report = simulate(&format!("{single}rpo = \"1h\"{}", gone("depot", "paris", "02:00")));
    assert_eq!(breaches(&report, "cmdb"), [HistoryLost]);
    assert_eq!((source(&report, "cmdb").depots_after.len(), report.repair_bytes.worst), (1, 0));
}

#[test]
fn a_restore_takes_the_estimated_time_after_the_operator_reacts() {
    let rates = "[rates]\nrestore_overhead = \"5s\"\nrestore_records_per_s = 1000\nbackup_records_per_s = 2000";
    let report = simulate(&region_loss("records = 60_000\nsize = \"125MB\"", rates));
    let cmdb = source(&report, "cmdb");
    assert_eq!((cmdb.restore_ms.unwrap().worst, cmdb.first_backup_ms.unwrap().worst), (65_000, 96_000));
    let rto = cmdb.rto_ms.unwrap();
    assert!(8 * MINUTE < rto.median && rto.median < rto.worst && rto.worst < 25 * MINUTE, "{rto:?}");
    assert!(cmdb.data_loss_ms.unwrap().worst <= 31 * MINUTE);
    assert!(!report.breaks_policy());
    assert_eq!(breaches(&simulate(&region_loss("rto = \"5m\"", "")), "cmdb"), [Rto]);
}

#[test]
fn a_restore_from_another_region_is_limited_by_the_link() {
    let restore = |more: &str| {
        let text = region_loss("records = 1\n[failover]\nautomatic = false", more);
        source(&simulate(&text.replace("\"berlin\", \"paris\"", "\"berlin\", \"vienna\"")), "cmdb")
            .restore_ms
            .unwrap()
            .worst
    };
    assert_eq!(restore(""), 82_000);
    assert_eq!(restore("[rates]\ndownload_rate = \"10MB/s\""), 102_000);
    assert_eq!(restore("[[links]]\nbetween = [\"paris\", \"vienna\"]\nbandwidth = \"1MB/s\""), 1_000_000);
}

#[test]
fn the_planner_says_why_a_source_is_not_recovered() {
    let reason = |text: String| {
        let report = simulate(&text);
        let breach = source(&report, "cmdb").breaches.iter().find(|it| it.kind == NotRecovered).unwrap();
        breach.text.clone()
    };
    assert!(reason(region_loss("", "").replace("standby = \"paris\"", "")).ends_with("it has no standby"));
    assert!(reason(region_loss("", &gone("agent", "paris", "01:00"))).ends_with("its standby does not respond"));
    assert!(reason(region_loss("", &gone("coordinator", "paris", "01:00"))).contains("needs a quorum"));
    assert!(reason(region_loss("", "").replace("\"EU\"", "\"DE\", \"AT\"")).contains("forbids the jurisdiction"));
}

#[test]
fn a_failover_waits_for_the_quorum() {
    let report = simulate(&region_loss("", "[[faults]]\nquorum = \"lost\"\nat = \"02:01\"\nfor = \"1h\""));
    let start = time_of(&report, "An operator starts");
    assert!(
        (FAULT + 61 * MINUTE + 50_000..FAULT + 62 * MINUTE).contains(&start),
        "a new leader detects the loss again"
    );
    assert_eq!(source(&report, "cmdb").agent_after, "paris");
}

#[test]
fn a_region_that_returns_in_time_is_not_failed_over() {
    let report = simulate(&region_loss("", "for = \"5m\""));
    let cmdb = source(&report, "cmdb");
    assert_eq!((cmdb.rto_ms.unwrap().worst, cmdb.restore_ms, cmdb.agent_after.as_str()), (5 * MINUTE, None, "berlin"));
}

#[test]
fn a_lost_agent_stops_backups_but_not_the_database() {
    let report = simulate(&format!("{CLUSTER}standby = \"paris\"\nrpo = \"1h\"{}", gone("agent", "berlin", "02:00")));
    assert_eq!((breaches(&report, "cmdb"), source(&report, "cmdb").rto_ms), (vec![Rpo], None));
}

#[test]
fn data_waits_rather_than_leave_its_jurisdictions() {
    let report = simulate(&region_loss("", "").replace("\"EU\"", "\"DE\", \"FR\""));
    assert_eq!(breaches(&report, "cmdb"), [NoCompliantHome, Unprotected, Rpo]);
    assert_eq!(source(&report, "cmdb").depots_after, ["paris"]);
}

#[test]
fn a_wrong_time_on_most_coordinators_is_not_detected() {
    let fault = |site| format!("[[faults]]\nsite = \"{site}\"\nclock = \"7m behind\"\nat = \"01:00\"\n");
    let report = simulate(&format!("{CLUSTER}rpo = \"1h\"\n{}{}", fault("berlin"), fault("paris")));
    assert_eq!(time_of(&report, "not detected"), 60 * MINUTE);
}

#[test]
fn protection_returns_after_any_faults_end() {
    let subjects = [
        "region = \"de\"\nis = \"gone\"",
        "region = \"fr\"\nis = \"gone\"",
        "site = \"vienna\"\nis = \"gone\"",
        "depot = \"berlin\"\nis = \"gone\"",
        "depot = \"paris\"\nis = \"gone\"",
        "depot = \"paris\"\nis = \"full\"",
        "agent = \"paris\"\nis = \"gone\"",
        "quorum = \"lost\"",
        "link = [\"berlin\", \"paris\"]\nloss = \"20%\"",
    ];
    for seed in 0..150 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |limit: usize| rng.next_u32() as usize % limit;
        let mut text =
            format!("seeds = 2\nduration = \"8h\"\n{CLUSTER}standby = \"paris\"\nrpo = \"20m\"\ncount = 3\n");
        for _ in 0..=below(6) {
            let (subject, at, lasts) =
                (subjects[below(subjects.len())], below(60), [10, 40, 300, 1_200, 3_600][below(5)]);
            writeln!(text, "[[faults]]\n{subject}\nat = \"01:{at:02}\"\nfor = {lasts}").unwrap();
        }
        let report = simulate(&text);
        for source in &report.sources {
            let mut kinds = source.breaches.iter().map(|it| it.kind);
            assert!(!kinds.any(|it| [HistoryLost, NotRecovered, Unprotected].contains(&it)), "{text}{report:#?}");
            assert!(source.rpo_ms.worst < 180 * MINUTE, "{text}{report:#?}");
        }
        assert!(report.periods.iter().all(|it| it.until_ms < report.duration_ms), "{text}{report:#?}");
    }
}

#[test]
fn a_continuous_source_loses_seconds_unless_its_agent_stopped_earlier() {
    let measure = |faults: &str| {
        let report = simulate(&format!("{CLUSTER}standby = \"paris\"\ncontinuous = true\n{faults}"));
        let cmdb = source(&report, "cmdb");
        (cmdb.data_loss_ms.map(|it| it.worst), cmdb.rpo_ms.worst)
    };
    let region = gone("region", "de", "02:00");
    assert_eq!(measure(""), (None, 6_000));
    assert_eq!(measure(&region).0, Some(6_000));
    assert_eq!(measure(&format!("{}{region}", gone("agent", "berlin", "01:50"))).0, Some(10 * MINUTE + 6_000));
}
