//! OpenSearch against a real server, and Elasticsearch against its stand-in.

mod changed_targets;
mod differential;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::{Value, json};
use strongroom_testkit::http::Http;
use strongroom_testkit::opensearch::OpenSearch;
use strongroom_testkit::standin::StandIn;

use super::{Room, call, control, counter, get};
use crate::mysql::assert_prints;

const NAMES: [&str; 3] = ["assets", "users", "routed"];

/// Sends one request for each line: a method, a path, and optionally a body.
#[track_caller]
fn send_all(http: Http, requests: &str) {
    for line in requests.trim().lines() {
        let mut words = line.trim().splitn(3, ' ');
        http.send(words.next().unwrap(), words.next().unwrap(), words.next().unwrap_or_default());
    }
}

/// `assets` is an alias, and `routed` has the same id in several shards.
fn fill(http: Http) {
    let properties = json!({"name": {"type": "keyword"}, "size": {"type": "long"}});
    let mappings = json!({"dynamic": "false", "properties": properties});
    let aliases = json!({"assets": {}, "large": {"filter": {"range": {"size": {"gt": 100}}}}});
    call(
        http,
        "PUT",
        "/assets_17",
        &json!({"settings": {"number_of_shards": 3}, "mappings": mappings, "aliases": aliases}),
    );
    call(http, "PUT", "/users", &json!({"mappings": mappings}));
    call(http, "PUT", "/routed", &json!({"settings": {"number_of_shards": 4}}));
    let bulk = |index: &str, count: u64, line: &dyn Fn(u64) -> (Value, Value)| {
        let mut body = String::new();
        (0..count)
            .map(line)
            .for_each(|(address, source)| writeln!(body, "{}\n{source}", json!({ "index": address })).unwrap());
        assert!(!http.send("POST", &format!("/{index}/_bulk"), &body).contains("\"error\""));
    };
    bulk("assets", 700, &|n| {
        (json!({"_id": format!("a/{n}")}), json!({"name": format!("asset {n}"), "size": n, "extra": {"n": [n, null]}}))
    });
    bulk("users", 3, &|n| {
        (json!({"_id": format!("u{n}"), "routing": "eu"}), json!({"name": n.to_string(), "a.b": true, "size": null}))
    });
    bulk("routed", 9, &|n| (json!({"_id": "same", "routing": n.to_string()}), json!({})));
}

/// The documents of an index or alias, by id and routing.
fn documents(http: Http, name: &str) -> BTreeMap<String, Value> {
    http.send("POST", &format!("/{name}/_refresh"), "");
    let found = call(http, "POST", &format!("/{name}/_search"), &json!({"size": 5_000}));
    let document = |hit: &Value| (format!("{} {}", hit["_id"], hit["_routing"]), hit["_source"].clone());
    found["hits"]["hits"].as_array().unwrap().iter().map(document).collect()
}

/// Backs up a filled cluster, and restores all of it and parts of it.
fn round_trip(http: Http, url: &str) -> Room {
    let all = || NAMES.map(|name| documents(http, name));
    let (room, intact) = (Room::backed_up(url, &[]), all());
    let definition = |name: &str| {
        let index =
            get(http, &format!("/{name}?flat_settings=true")).as_object().unwrap().values().next().unwrap().clone();
        let settings = ["number_of_shards", "hidden", "default_pipeline", "final_pipeline"]
            .map(|it| index["settings"][format!("index.{it}")].clone());
        (index["mappings"].clone(), settings, index["aliases"]["large"].clone())
    };
    let definitions = NAMES.map(definition);
    assert_prints(&room.run(&["search", "app@latest", "asset 123"]).done(), &["assets", "a/123"]);

    let damage = "{\"delete\":{\"_id\":\"a/1\"}}\n{\"index\":{\"_id\":\"a/2\"}}\n{\"name\":\"x\"}\n{\"index\":{\"_id\":\"new\"}}\n{}\n";
    room.assert_repairs(
        all,
        || drop(http.send("POST", "/assets/_bulk", damage)),
        &["--class", "assets", "--delete-extra"],
    );
    let rerouted = "{\"delete\":{\"_id\":\"u1\",\"routing\":\"eu\"}}\n{\"index\":{\"_id\":\"u1\"}}\n{}\n";
    room.assert_repairs(all, || drop(http.send("POST", "/users/_bulk", rerouted)), &["--record", "users:u1"]);

    // Over indices in use: the names stay, and so do the classes of the next snapshot.
    http.send("POST", "/assets/_bulk", damage);
    let damaged = documents(http, "assets");
    assert_prints(&room.restore("app", &[]).ended_with(2), &["SR0050", "--replace"]);
    let replaced = room.restore("app", &["--replace"]).done();
    let kept = replaced
        .out
        .split_whitespace()
        .find(|word| word.starts_with("strongroom-before-") && word.ends_with("assets_17"));
    assert_eq!(documents(http, kept.unwrap()), damaged);
    assert_eq!((all(), NAMES.map(definition)), (intact.clone(), definitions.clone()));
    assert_eq!(documents(http, "assets_17"), intact[0]);
    room.run(&["drift", "app"]).done();

    // Into a cluster that has lost them.
    for name in get(http, &format!("/{}", NAMES.join(","))).as_object().unwrap().keys() {
        http.send("DELETE", &format!("/{name}"), "");
    }
    room.restore("app", &[]).done();
    assert_eq!((all(), NAMES.map(definition)), (intact, definitions));
    assert!(get(http, "/assets")["assets_17"].is_object());
    room
}

/// Reverts a bad ingestion run, after which another member of a damaged document was edited.
fn revert(http: Http, url: &str) {
    let bulk = |lines: &str| drop(http.send("POST", "/datasets/_bulk", lines));
    call(http, "PUT", "/datasets", &json!({}));
    bulk("{\"index\":{\"_id\":\"1\"}}\n{\"about\":{\"owner\":\"ann\"}}\n{\"index\":{\"_id\":\"2\"}}\n{\"size\":2}\n");
    let set = |member: &str, value: &str| {
        let mut document = documents(http, "datasets").into_values().next().unwrap();
        document["about"][member] = value.into();
        bulk(&format!("{}\n{document}\n", json!({"index": {"_id": "1"}})));
    };
    let damage = || {
        set("owner", "");
        bulk("{\"delete\":{\"_id\":\"2\"}}\n{\"index\":{\"_id\":\"3\"}}\n{}\n");
    };
    Room::new(url, &[]).assert_reverts(|| documents(http, "datasets"), damage, |note| set("note", note));
}

#[test]
fn a_document_that_was_indexed_again_under_another_id_is_a_namesake() {
    let (server, files) = (StandIn::start("elasticsearch"), crate::harness::Place::empty());
    let profile = files.path("profile.toml");
    let rules = "name = 'own'\nproduct = 'Own'\nclasses.hosts = { natural_keys = [['serial'], ['number']] }";
    std::fs::write(&profile, rules).unwrap();
    let properties =
        json!({"serial": {"type": "text", "fields": {"raw": {"type": "keyword"}}}, "number": {"type": "long"}});
    call(server.http, "PUT", "/hosts", &json!({"mappings": {"properties": properties}}));
    let bulk = |lines: &str| drop(server.http.send("POST", "/hosts/_bulk", lines));
    let index = |id: &str, source: &Value| bulk(&format!("{}\n{source}\n", json!({"index": {"_id": id}})));
    index("old", &json!({"serial": "X1", "number": 1}));
    index("other", &json!({"serial": "X2", "number": 2}));
    let room = Room::backed_up(&server.url(), &["--profile", profile.to_str().unwrap()]);
    let intact = documents(server.http, "hosts");
    bulk("{\"delete\":{\"_id\":\"old\"}}\n");
    index("searched", &json!({"serial": "X1"}));
    index("scanned", &json!({"number": 1}));
    room.assert_replaces_namesake("hosts:old");
    assert_eq!(documents(server.http, "hosts"), intact);
}

#[test]
fn slow_a_revert_keeps_a_later_edit_of_the_same_document() {
    let server = StandIn::start("elasticsearch");
    revert(server.http, &server.url());
}

#[test]
fn slow_opensearch_indices_are_captured_and_restored_with_their_definitions() {
    let Some(server) = OpenSearch::start("opensearch_indices_are_captured_and_restored_with_their_definitions") else {
        return;
    };
    let http = server.http;
    revert(http, &server.url("datasets"));
    Room::new(&server.url("datasets"), &[]).run(&["source", "test", "app", "--details"]).done();
    super::source_test::assert_search_cluster_passes(&server.url(""));
    http.send("DELETE", "/datasets", "");
    fill(http);
    let numbers = r#"{"big":123456789012345678901234567890,"name":"n","scaled":1.10,"tiny":1E-400}"#;
    http.send("PUT", "/users/_doc/numbers", numbers);
    // If the pipeline ran during a restore, the verification would fail.
    call(
        http,
        "PUT",
        "/_ingest/pipeline/stamp",
        &json!({"processors": [{"set": {"field": "stamped", "value": true}}]}),
    );
    call(http, "PUT", "/assets/_settings", &json!({"default_pipeline": "stamp"}));
    call(http, "PUT", "/_component_template/small", &json!({"template": {"settings": {"number_of_replicas": 0}}}));
    let template =
        json!({"index_patterns": ["users*"], "composed_of": ["small"], "template": {"aliases": {"people": {}}}});
    call(http, "PUT", "/_index_template/people", &template);
    let shared = || {
        ["/_ingest/pipeline/stamp", "/_component_template/small", "/_index_template/people"].map(|path| get(http, path))
    };
    let before = shared();

    let room = round_trip(http, &server.url(&NAMES.map(|name| format!("{name}*")).join(",")));
    assert_eq!(http.send("GET", "/users/_source/numbers", ""), numbers);
    http.send(
        "PUT",
        "/users/_doc/numbers",
        r#"{"tiny":1E-400, "scaled":1.10, "name":"\u006e", "big":123456789012345678901234567890}"#,
    );
    room.run(&["drift", "app"]).done();

    for path in
        ["/assets_17,users,routed", "/_index_template/people", "/_component_template/small", "/_ingest/pipeline/stamp"]
    {
        http.send("DELETE", path, "");
    }
    room.restore("app", &[]).done();
    assert_eq!(shared(), before);

    call(http, "PUT", "/users-blind", &json!({"mappings": {"_source": {"enabled": false}}}));
    call(http, "PUT", "/users-closed", &json!({}));
    http.send("POST", "/users-closed/_close", "");
    call(
        http,
        "PUT",
        "/users-lost?wait_for_active_shards=0",
        &json!({"settings": {"routing.allocation.require.zone": "none"}}),
    );
    let incomplete = Room::new(&format!("{}?retries=0", server.url("users*")), &[]).backup().ended_with(3);
    assert_prints(&incomplete, &["users-blind", "_source disabled", "users-closed", "is closed", "users-lost"]);
    assert_eq!(get(http, "/_search/point_in_time/_all")["pits"], json!([]));
}

#[test]
fn slow_opensearch_restores_one_index_and_copes_with_rollovers_blocks_and_stricter_mappings() {
    const TEST: &str = "opensearch_restores_one_index_and_copes_with_rollovers_blocks_and_stricter_mappings";
    let Some(server) = OpenSearch::start(TEST) else { return };
    let http = server.http;
    let index = |name: &str| call(http, "POST", &format!("/{name}/_doc?refresh"), &json!({"old": name}));
    call(http, "PUT", "/log-000001", &json!({"aliases": {"log": {"is_write_index": true}}}));
    call(http, "PUT", "/strict", &json!({"mappings": {"dynamic": "false"}}));
    for name in ["log", "frozen", "strict"] {
        index(name);
    }
    call(http, "PUT", "/strict/_doc/valid", &json!({}));
    call(http, "PUT", "/strict/_mapping", &json!({"dynamic": "strict"}));
    call(http, "PUT", "/frozen/_settings", &json!({"blocks.read_only": true}));
    let room = Room::backed_up(&server.url("log*,frozen*,strict*"), &[]);
    assert_prints(&room.run(&["show", "app@latest"]).done(), &["server clock"]);

    http.send("POST", "/log/_rollover", "");
    room.restore(&server.url("log*,frozen"), &["--replace"]).done();
    assert_eq!(index("log")["_index"], "log-000002");
    assert_eq!(["log", "frozen", "strict"].map(|name| documents(http, name).len()), [2, 1, 2]);
    assert_eq!(http.try_send("PUT", "/frozen/_doc/1", "{}").unwrap().0, 403);
    assert_prints(&room.restore(&server.url("other"), &[]).ended_with(2), &["matches none", "frozen, log"]);

    // An application has written to an alias that was lost, which created an index with that name.
    for name in get(http, "/log,strict").as_object().unwrap().keys() {
        http.send("DELETE", &format!("/{name}"), "");
    }
    index("log");
    room.restore(&server.url("log-000001"), &[]).ended_with(2);
    room.restore(&server.url("log-000001"), &["--replace"]).done();
    assert_eq!(index("log")["_index"], "log-000001");

    assert_prints(&room.restore("app", &["--class", "strict"]).ended_with(1), &["end the URL with /strict"]);
    assert_prints(&room.restore(&server.url("strict"), &[]).ended_with(3), &["all but 1", "dynamic introduction"]);
    assert_eq!(documents(http, "strict").len(), 1);
}

#[test]
fn elasticsearch_indices_are_captured_and_restored_in_its_dialect() {
    let server = StandIn::start("elasticsearch");
    fill(server.http);
    round_trip(server.http, &server.url());
    assert_eq!(counter(&server, "open_points"), 0);
}

#[test]
fn a_failed_shard_or_a_short_page_makes_the_snapshot_incomplete() {
    let (server, folder) = (StandIn::start("elasticsearch"), tempfile::tempdir().unwrap());
    fill(server.http);
    std::fs::write(folder.path().join("key"), "a2V5\n").unwrap();
    let url = format!(
        "elasticsearch+http://127.0.0.1:{}/assets?api_key_file={}/key",
        server.http.port,
        folder.path().display()
    );
    let room = Room::new(&url, &[]);
    control(&server, &json!({"failed_shards": 1}));
    assert_prints(&room.backup().ended_with(3), &["1 of 3 shards failed: node left"]);
    control(&server, &json!({"lossy_pages": 1}));
    assert_prints(&room.backup().ended_with(3), &["699 documents were read, but the server counts 700"]);
}

#[test]
fn slow_an_interrupted_restore_continues_in_its_indices() {
    let (source, target) = (StandIn::start("elasticsearch"), StandIn::start("elasticsearch"));
    fill(source.http);
    let (room, url) =
        (Room::backed_up(&format!("{}/assets", source.url()), &[]), format!("{}?page_size=100", target.url()));
    control(&target, &json!({"bulks_left": 4, "rejected_items": 30}));
    room.restore(&url, &[]).ended_with(1);
    assert_eq!(counter(&target, "indexed"), 300);
    for name in ["/assets", "/assets_17"] {
        assert_eq!(target.http.try_send("GET", name, "").unwrap().0, 404);
    }
    control(&target, &json!({"bulks_left": null}));
    assert_prints(&room.restore(&url, &[]).done(), &["continues the interrupted restore"]);
    assert_eq!(
        (counter(&target, "indexed"), documents(target.http, "assets")),
        (700, documents(source.http, "assets"))
    );
}

#[test]
fn slow_a_catalogs_recovery_set_includes_its_indices() {
    let (source, target) = (StandIn::start("elasticsearch"), StandIn::start("elasticsearch"));
    fill(source.http);
    let room = Room::new(&source.url(), &[]);
    room.0.change(
        "aspects.db",
        "CREATE TABLE aspect (urn TEXT PRIMARY KEY); INSERT INTO aspect VALUES ('urn:li:tag:pii')",
    );
    room.run(&["source", "add", "aspects", "sqlite:aspects.db"]).done();
    room.run(&["set", "add", "catalog", "aspects", "app"]).done();
    assert_eq!(room.0.json(&["backup", "--set", "catalog"])["complete"], true);
    room.run(&[
        "restore",
        "--set",
        "catalog",
        "--to",
        "aspects=sqlite:new.db",
        "--to",
        &format!("app={}", target.url()),
    ])
    .done();
    assert_eq!(documents(target.http, "assets"), documents(source.http, "assets"));
}

const VECTORS: &str = r#"
    PUT /terms {"settings":{"lifecycle.name":"expire"},"mappings":{"properties":{"embedding":{"type":"dense_vector"}}}}
"#;

fn with_one_vector(options: &Value) -> StandIn {
    let server = StandIn::start("elasticsearch");
    send_all(server.http, VECTORS);
    server.http.send("POST", "/terms/_bulk", "{\"index\":{\"_id\":\"1\"}}\n{\"embedding\":[0.5]}\n");
    control(&server, options);
    server
}

#[test]
fn vectors_are_requested_from_the_versions_that_can_exclude_them() {
    let server = with_one_vector(&json!({"version": "7.14.2"}));
    let room = Room::new(&server.url(), &[]);
    assert_prints(&room.backup(), &["Upgrade to Elasticsearch 7.15"]);
    for version in ["9.2.0", "9.0.3", "8.18.0"] {
        control(&server, &json!({ "version": version }));
        room.backup().done();
        assert!(room.records()[0].to_string().contains("[0.5]"), "{version}");
    }
    control(&server, &json!({"version": "9.2.0"}));
    assert_prints(&room.restore("app", &["--replace"]).done(), &["exclude_source_vectors"]);
}

#[test]
fn what_a_search_login_cannot_see_is_reported() {
    let server = with_one_vector(&json!({"forbidden": ["_stats", "state"]}));
    let room = Room::new(&server.url(), &[]);
    assert_prints(&room.backup().done(), &["not confirmed", "statistics", "_scripts", r#"{"cluster":["monitor"]}"#]);
    control(&server, &json!({"forbidden": [], "unsearchable": 2}));
    assert_prints(&room.backup().ended_with(3), &["the shards hold 3"]);
}

#[test]
fn a_replaced_index_is_kept_within_the_roles_pattern_and_without_its_lifecycle_policy() {
    let server = with_one_vector(&json!({"forbidden": ["strongroom-*"]}));
    let room = Room::backed_up(&format!("{}/terms*", server.url()), &[]);
    room.restore("app", &["--replace"]).done();
    let indices = get(server.http, "/terms*?expand_wildcards=all");
    let policy = |index: &Value| index["settings"]["index.lifecycle.name"].clone();
    let kept = indices.as_object().unwrap().iter().find(|(name, _)| name.starts_with("terms-strongroom-before-"));
    assert_eq!([policy(&indices["terms"]), policy(kept.unwrap().1)], [json!("expire"), Value::Null]);
    room.run(&["drift", "app"]).done();
}

#[test]
fn slow_the_name_of_an_index_in_use_becomes_an_alias() {
    for options in [json!({"busy": true}), json!({"created_before_clone": "terms"})] {
        let server = with_one_vector(&options);
        let room = Room::backed_up(&server.url(), &[]);
        assert_prints(&room.restore("app", &["--replace"]).done(), &["DELETE /terms-restored-"]);
        room.run(&["drift", "app"]).done();
    }
}
