//! Compares a restore with the restore of the server's own snapshot.

use serde_json::{Value, json};
use strongroom_testkit::http::Http;
use strongroom_testkit::opensearch::OpenSearch;

use super::send_all;
use crate::api::{Room, call, get};

const CLUSTER: &str = r#"
    PUT /_scripts/stamp {"script":{"lang":"painless","source":"ctx.passes = (ctx.passes ?: 0) + 1"}}
    PUT /_scripts/find {"script":{"lang":"mustache","source":{"query":{"term":{"name":"{{name}}"}}}}}
    PUT /_ingest/pipeline/intake {"processors":[{"script":{"id":"stamp"}}]}
    PUT /_search/pipeline/current {"request_processors":[{"filter_query":{"query":{"term":{"retired":false}}}}],"response_processors":[{"rename_field":{"field":"name","target_field":"label"}}]}
    PUT /_component_template/small {"template":{"settings":{"number_of_replicas":0,"final_pipeline":"intake"}}}
    PUT /_template/legacy {"index_patterns":["unused*"],"settings":{"number_of_shards":2}}
    PUT /assets {"settings":{"default_pipeline":"intake","search.default_pipeline":"current","number_of_replicas":0,"max_result_window":10},"aliases":{"retired":{"filter":{"term":{"retired":true}}},"all":{}}}
    PUT /assets/_doc/a {"name":"a","retired":false}
    PUT /assets/_doc/b {"name":"b","retired":true}
    PUT /state {"settings":{"hidden":true,"auto_expand_replicas":"0-2"}}
    PUT /state/_doc/1 {"n":1}
    PUT /state/_settings {"blocks.write":true}
    PUT /racks {"settings":{"number_of_shards":2,"analysis":{"analyzer":{"default":{"tokenizer":"whitespace"}}}},"mappings":{"properties":{"units":{"type":"nested","properties":{"ports":{"type":"nested"}}}}},"aliases":{"all":{}}}
    PUT /racks/_doc/1?routing=eu {"units":[{"ports":[{"n":1},{"n":2}]},{"ports":[]}]}
    PUT /events/_doc/1 {"n":1}
    PUT /_index_template/events {"index_patterns":["events-*"],"composed_of":["small"],"data_stream":{"timestamp_field":{"name":"at"}}}
    PUT /_data_stream/events-idle
    PUT /events-web/_create/expired {"at":1}
    POST /events-web/_rollover
    DELETE /.ds-events-web-000001
    PUT /events-web/_create/same {"at":2,"code":200}
    POST /events-web/_rollover
    PUT /events-web/_create/same {"at":3,"code":"OK"}
"#;

const LOSS: &str = "
    DELETE /_data_stream/*
    DELETE /*?expand_wildcards=all
    DELETE /_index_template/events
    DELETE /_component_template/small
    DELETE /_template/legacy
    DELETE /_search/pipeline/current
    DELETE /_ingest/pipeline/intake
    DELETE /_scripts/stamp
    DELETE /_scripts/find
";

/// Settings that record where an index came from.
const ORIGIN: [&str; 6] = ["uuid", "creation_date", "version", "resize", "initial_recovery", "routing_partition_size"];

fn state(http: Http) -> Vec<Value> {
    http.send("POST", "/_refresh?expand_wildcards=all", "");
    let mut state = Vec::new();
    let mut indices = get(http, "/*,-strongroom-before-*?expand_wildcards=all&flat_settings=true");
    for (name, index) in indices.as_object_mut().unwrap() {
        let settings = index["settings"].as_object_mut().unwrap();
        settings.retain(|name, _| !ORIGIN.iter().any(|part| name.contains(part)));
        let hits = |query: &str| get(http, &format!("/{name}/_search?sort=_id{query}"))["hits"].clone();
        state.push(json!([name, index, hits(""), hits("&search_pipeline=_none")]));
    }
    let others = [
        "/_cluster/state/metadata?filter_path=metadata.stored_scripts,metadata.*template*",
        "/_ingest/pipeline",
        "/_search/pipeline",
        "/_data_stream?filter_path=-**.index_uuid",
    ];
    state.extend(others.map(|path| get(http, path)));
    state
}

/// Needs an empty cluster, and leaves one.
pub(super) fn a_restore_equals_that_of_the_servers_own_snapshot(server: &OpenSearch) {
    let http = server.http;
    send_all(http, CLUSTER);
    let room = Room::backed_up(&server.url(""), &[]);
    call(http, "PUT", "/_snapshot/own", &json!({"type": "fs", "settings": {"location": "own"}}));
    http.send("PUT", "/_snapshot/own/all?wait_for_completion=true", "");
    send_all(http, LOSS);
    // Without a pattern, the server restores only the data streams.
    let everything = json!({"indices": "*", "include_global_state": true});
    call(http, "POST", "/_snapshot/own/all/_restore?wait_for_completion=true", &everything);
    let expected = state(http);

    send_all(http, LOSS);
    for arguments in [&[][..], &["--replace"]] {
        room.restore("app", arguments).done();
        let found = state(http);
        for (found, expected) in found.iter().zip(&expected) {
            assert_eq!(found, expected, "{arguments:?}");
        }
        assert_eq!(found.len(), expected.len());
        room.run(&["drift", "app"]).done();
    }
    let hidden_document = || http.try_send("GET", "/assets/_source/b", "").unwrap();
    room.assert_repairs(hidden_document, || send_all(http, "DELETE /assets/_doc/b"), &["--record", "assets:b"]);
    send_all(http, LOSS);
}
