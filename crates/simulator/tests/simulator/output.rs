//! Reports are reproducible, the page is self-contained, and an exported document is a scenario.

use strongroom_simulator::document::{Bytes, BytesPerSecond, Depot, Host, Seconds, Site, Source};
use strongroom_simulator::{Document, Report, Scenario, Seeds, html, run};

use crate::shipped::REGION_LOSS;
use crate::{CLUSTER, gone, simulate, source};

#[test]
fn a_seed_gives_the_same_result_alone_as_among_others() {
    let (scenario, all) = (Scenario::parse(REGION_LOSS).unwrap(), simulate(REGION_LOSS));
    assert_eq!(serde_json::to_string(&all).unwrap(), serde_json::to_string(&simulate(REGION_LOSS)).unwrap());
    assert_eq!(run(&scenario, Seeds::only(all.timeline_seed)).timeline, all.timeline);
    let rto = source(&all, "cmdb").rto_ms.unwrap();
    assert_eq!(source(&run(&scenario, Seeds::only(rto.worst_seed)), "cmdb").rto_ms.unwrap().median, rto.worst);
    assert_eq!(run(&scenario, Seeds::only(u64::MAX)).seeds, [u64::MAX]);
    assert_eq!(run(&scenario, scenario.first_seeds(3).unwrap()).seeds, [1, 2, 3]);
}

#[test]
fn the_schema_describes_each_field_of_a_report() {
    let (schema, report) = (schemars::schema_for!(Report), serde_json::to_value(simulate(REGION_LOSS)).unwrap());
    for key in report.as_object().unwrap().keys() {
        assert!(schema.as_value()["properties"][key]["description"].is_string(), "{key}");
    }
}

#[test]
fn the_page_shows_the_text_of_users_as_text() {
    let text = format!("{CLUSTER}owner = \"<script>\"\n{}", gone("region", "de", "02:00"));
    let text = text
        .replace("berlin = ", "\"berlin\" = ")
        .replace("\"berlin\"", "\"<script>b\"")
        .replace("\"de\"", "\"<script>r\"");
    let page = html(&simulate(&text.replace("sources.cmdb", "sources.\"<script>s\"")));
    assert!(page.contains("&lt;script&gt;s") && page.contains("would be broken"));
    for markup in ["<script", "src=", "href=", "url(", "@import"] {
        assert!(!page.contains(markup), "{markup}");
    }
}

#[test]
fn the_page_stays_small_with_many_sources() {
    let page = html(&simulate(&format!("seeds = 1\nduration = \"1h\"\n{CLUSTER}count = 10000")));
    assert!(page.len() < 100_000 && page.contains("most affected of 10,000 sources"));
}

#[test]
fn an_exported_document_and_its_example_faults_are_a_scenario() {
    let mut document = Document::default();
    document.failover.repair_rate = Some(BytesPerSecond(50_000_000));
    for name in ["berlin", "paris"] {
        let site = Site { region: format!("{name}-region"), jurisdiction: Some("EU".into()), roles: Vec::new() };
        document.sites.insert(name.into(), site);
        let depot = Depot { site: name.into(), capacity: Some(Bytes(4 << 40)), used: Some(Bytes(1_234_567)) };
        document.depots.insert(format!("{name}.depot"), depot);
    }
    document.coordinators.insert("m1".into(), Host { site: "paris".into() });
    document.agents.insert("a1".into(), Host { site: "berlin".into() });
    let source =
        Source { agent: "a1".into(), rpo: Some(Seconds(5_400)), depots: Some(Vec::new()), ..Source::default() };
    document.sources.insert("cmdb".into(), source);

    let text = document.to_toml().unwrap();
    assert_eq!(toml::from_str::<Document>(&text).unwrap(), document);
    assert!(text.contains("rpo = \"90m\"") && !simulate(&text).breaks_policy(), "{text}");
    let (plain, examples) = text.split_once("# [[faults]]").unwrap();
    assert_eq!(simulate(&format!("{plain}[[faults]]{}", examples.replace("# ", ""))).faults.len(), 5);
}
