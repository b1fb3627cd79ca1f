//! Each scenario in `docs/scenarios` does what its header says.

use strongroom_simulator::report::BreachKind;
use strongroom_simulator::{Report, Scenario, Seeds, run};

use crate::{MINUTE, breaches, simulate, source, time_of};

pub(crate) const REGION_LOSS: &str = include_str!("../../../../docs/scenarios/region-loss.toml");

fn runbooks(report: &Report) -> Vec<&str> {
    report.runbooks.iter().map(|it| it.path.as_str()).collect()
}

fn without_faults(text: &str) -> &str {
    text.split_once("[[faults]]").unwrap().0
}

#[test]
fn region_loss() {
    let report = simulate(REGION_LOSS);
    assert!(!report.breaks_policy(), "{report:#?}");
    for name in ["cmdb", "ipam"] {
        assert_eq!(source(&report, name).agent_after, "paris");
        assert_eq!(source(&report, name).depots_after, ["amsterdam", "paris"]);
    }
    assert!(time_of(&report, "cmdb is restored") < time_of(&report, "ipam is restored"));
    assert!(report.repair_bytes.median >= 4_800_000_000);
    assert_eq!(source(&report, "us-assets").rto_ms, None);
    assert_eq!(runbooks(&report), ["docs/runbooks/region-loss.md"]);
}

#[test]
fn clock_skew() {
    let text = include_str!("../../../../docs/scenarios/clock-skew.toml");
    let report = simulate(text);
    assert!(!report.breaks_policy());
    assert_eq!(time_of(&report, "raises an alert"), 60 * MINUTE);
    assert_eq!(report.sources, simulate(without_faults(text)).sources);
}

#[test]
fn lossy_link() {
    let text = include_str!("../../../../docs/scenarios/lossy-link.toml");
    let report = simulate(text);
    assert_eq!((breaches(&report, "cmdb"), breaches(&report, "ipam")), (vec![BreachKind::Rpo], vec![]));
    assert!(!simulate(without_faults(text)).breaks_policy());
}

#[test]
fn full_depot() {
    let report = simulate(include_str!("../../../../docs/scenarios/full-depot.toml"));
    assert_eq!(source(&report, "cmdb").depots_after, ["amsterdam", "berlin"]);
    assert_eq!(breaches(&report, "cmdb"), []);
    assert_eq!(breaches(&report, "payroll"), [BreachKind::NoCompliantHome, BreachKind::Rpo]);
    assert_eq!(source(&report, "payroll").depots_after, ["berlin", "paris"]);
    assert_eq!(report.no_compliant_home, ["payroll"]);
    assert_eq!(runbooks(&report)[0], "docs/runbooks/alerts.md#strongroomdepotfull");
}

#[test]
fn lost_quorum() {
    let report = simulate(include_str!("../../../../docs/scenarios/lost-quorum.toml"));
    assert_eq!((breaches(&report, "cmdb"), breaches(&report, "ipam")), (vec![BreachKind::Rpo], vec![]));
    assert!((120 * MINUTE..151 * MINUTE).contains(&source(&report, "cmdb").rpo_ms.worst));
    assert_eq!(report.repair_bytes.worst, 0);
    assert!(report.sources.iter().all(|it| it.depots_before == it.depots_after));
    assert_eq!(runbooks(&report)[0], "docs/runbooks/lost-quorum.md");
}

/// With a hundredth of the sources, because tests are not optimised.
#[test]
fn large() {
    let text = include_str!("../../../../docs/scenarios/large.toml");
    assert!(Scenario::parse(text).is_ok());
    let report = run(&Scenario::parse(&text.replace("count = 200", "count = 2")).unwrap(), Seeds::only(1));
    assert_eq!((report.sources.len(), report.depots.len(), report.duration_ms), (100, 50, 7 * 24 * 60 * MINUTE));
    assert_eq!(report.sources.iter().filter(|it| it.restore_ms.is_some()).count(), 4);
    assert!(!report.breaks_policy());
    assert!(report.timeline.iter().filter(|it| it.text.contains("start to rebuild")).count() <= 3, "pauses are joined");
}
