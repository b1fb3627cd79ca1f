//! `simulate`: its exit code, its replay, its errors, and the export of a real installation.

use crate::harness::Place;

const REGION_LOSS: &str = include_str!("../../../docs/scenarios/region-loss.toml");

fn with_scenario(text: &str) -> Place {
    let place = Place::empty();
    std::fs::write(place.path("s.toml"), text).unwrap();
    place
}

#[test]
fn the_guide_shows_what_its_example_prints() {
    let place = with_scenario(REGION_LOSS);
    let printed = place.run(&["simulate", "s.toml", "--html", "report.html"]).done().out;
    assert!(include_str!("../../../docs/guides/simulate.md").contains(&printed), "{printed}");
    assert!(std::fs::read_to_string(place.path("report.html")).unwrap().contains("us-assets"));
}

#[test]
fn a_broken_policy_exits_with_26_and_its_seed_replays() {
    let place = with_scenario(&REGION_LOSS.replace("rto = \"1h\"", "rto = \"10m\""));
    let report = |options: &[&str]| {
        place.run(&[&["simulate", "s.toml", "--json"], options].concat()).ended_with(26).documents().remove(0)
    };
    let rto = report(&["--seeds", "20"])["sources"][0]["rto_ms"].clone();
    assert_eq!(report(&["--seed", &rto["worst_seed"].to_string()])["sources"][0]["rto_ms"]["median"], rto["worst"]);
    let ran = place.run(&["simulate", "s.toml"]).ended_with(26);
    assert!(ran.out.contains("BROKEN") && ran.err.contains("SR0102"), "{ran:?}");
}

#[test]
fn wrong_input_is_named_and_overwrites_nothing() {
    let text = REGION_LOSS.replace("standby = \"paris\"", "standby = \"pariss\"");
    let (place, line) = (with_scenario(&text), text.lines().position(|line| line.contains("pariss")).unwrap() + 1);
    let error = place.run(&["simulate", "s.toml"]).ended_with(2).err;
    assert!(error.contains(&format!("line {line}, key sources.cmdb.standby")), "{error}");

    let place = with_scenario(REGION_LOSS);
    place.run(&["simulate", "s.toml", "--seeds", "0"]).ended_with(2);
    place.run(&["simulate", "s.toml", "--html", "./s.toml"]).ended_with(2);
    assert_eq!(std::fs::read_to_string(place.path("s.toml")).unwrap(), REGION_LOSS);
    assert!(place.run(&["simulate", "missing.toml"]).err.contains("simulate export"));
}

#[test]
fn an_export_runs_as_it_is_and_with_its_example_faults() {
    let place = Place::with_sample();
    place.run(&["source", "set", "cmdb", "--rpo", "4h"]).done();
    let records = place.json(&["backup", "cmdb"])["records"].clone();
    let text = place.json(&["simulate", "export"])["toml"].as_str().unwrap().to_owned();
    assert!(text.contains(&format!("records = {records}")) && text.contains("rpo = \"4h\""), "{text}");
    std::fs::write(place.path("s.toml"), &text).unwrap();
    place.run(&["simulate", "s.toml"]).done();

    let (scenario, faults) = text.split_at(text.find("# [[faults]]").unwrap());
    std::fs::write(place.path("s.toml"), format!("{scenario}{}", faults.replace("# ", ""))).unwrap();
    assert!(place.run(&["simulate", "s.toml"]).ended_with(26).out.contains("not recovered"));
}
