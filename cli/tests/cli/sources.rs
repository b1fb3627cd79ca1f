//! Sources that come and go: what is forgotten with one, and what is not.

mod readopt;

use strongroom_testkit::postgres::clusters;

use crate::harness::{Place, files_below};

#[test]
fn slow_a_source_with_a_wrong_url_gives_its_name_back() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("right", "CREATE TABLE a (id INTEGER PRIMARY KEY); INSERT INTO a VALUES (1)");
    place.run(&["source", "add", "cmdb", "postgres://nobody@127.0.0.1:1/none"]).done();
    place.run(&["source", "add", "cmdb", "postgres://nobody@127.0.0.1:1/other"]).ended_with(2);

    // Nobody is there to ask.
    let refused = place.run(&["source", "rm", "cmdb"]).ended_with(2);
    assert!(refused.err.contains("--yes"), "{}", refused.err);
    let planned = place.json(&["source", "rm", "cmdb", "--plan"]);
    assert_eq!((&planned["removed"], &planned["snapshots"]), (&false.into(), &0.into()));
    let removed = place.json(&["source", "rm", "cmdb", "--yes"]);
    assert_eq!((&removed["removed"], &removed["source"]), (&true.into(), &"cmdb".into()));
    place.run(&["source", "rm", "cmdb", "--yes"]).ended_with(1);
    place.run(&["source", "add", "cmdb", &place.url("right.db")]).done();
    place.run(&["backup", "cmdb"]).done();
}

#[test]
fn snapshots_outlive_their_source() {
    let place = Place::with_sample();
    let taken = place.json(&["backup", "cmdb"]);
    let id = place.json(&["source", "ls"])[0]["id"].as_str().unwrap().to_owned();
    let told = place.run(&["source", "rm", "cmdb", "--yes"]).done().out;
    assert!(told.contains(&format!("strongroom snapshots {id}")) && told.contains("1 snapshot stays"), "{told}");

    assert_eq!(place.json(&["source", "ls"]), serde_json::json!([]));
    let kept = place.room().join("state/agent");
    assert_eq!((files_below(&kept).len(), place.room().join("cache").join(&id).exists()), (0, false));
    place.run(&["backup", "cmdb"]).ended_with(1);

    // All that needs no new snapshot goes on.
    assert_eq!(place.json(&["snapshots", &id])[0]["snapshot"], taken["snapshot"]);
    assert_eq!(place.json(&["verify", "--read-data"])["ok"], true);
    let restored = place.json(&["restore", &format!("{id}@latest"), "--to", &place.url("back.db")]);
    assert_eq!(restored["verdict_equal"], true);

    // Registered again, it begins a line of its own beside the old one.
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    let again = place.json(&["backup", "cmdb"]);
    assert_eq!((&again["sequence"], &again["records"]), (&1.into(), &taken["records"]));
    assert_eq!(place.json(&["verify"])["snapshots"], 2);
}

#[test]
fn what_a_url_asks_of_tls_is_read_before_it_is_shown() {
    let place = Place::empty();
    place.run(&["init"]).done();
    // No URL that is shown can hold several ports.
    let several = "postgres://one.example:5432,two.example:5433/cmdb?sslmode=disable";
    assert!(place.run(&["source", "add", "several", several]).done().err.contains("disables TLS"));
}

#[test]
fn slow_a_pg_dump_is_taken_from_where_it_is_named() {
    for cluster in clusters("a_pg_dump_is_taken_from_where_it_is_named") {
        let place = Place::empty();
        place.run(&["init"]).done();
        let database = cluster.database("named", "CREATE TABLE a (id int PRIMARY KEY)");
        place.run(&["source", "add", "cmdb", &cluster.url(&database)]).done();
        let none = "/no/such/pg_dump";
        let refused = place.run(&["backup", "cmdb", "--pg-dump", none]).ended_with(24);
        assert!(refused.err.contains("--pg-dump") && refused.err.contains(none), "{}", refused.err);
        let seen = place.json(&["source", "inspect", "cmdb", "--pg-dump", none]);
        assert_eq!(seen["refusals"][0]["code"], "SR0033", "{seen:#}");
        assert_eq!(place.json(&["source", "inspect", "cmdb"])["refusals"], serde_json::json!([]));
        place.run(&["doctor"]).done();
        let doctor = place.run(&["doctor", "--pg-dump", none]).ended_with(1).out;
        assert!(doctor.contains("not installed") && doctor.contains("a backup of cmdb would be refused"), "{doctor}");
        let by_variable = place.command(&["backup", "cmdb"]).env("STRONGROOM_PG_DUMP", none).output().unwrap();
        assert_eq!(by_variable.status.code(), Some(24));
        std::fs::write(place.path("config.toml"), format!("pg_dump = \"{none}\"")).unwrap();
        let config = place.path("config.toml").display().to_string();
        place.run(&["backup", "cmdb", "--config", &config]).ended_with(24);
        // The command line beats the file.
        let tool = cluster.client_tool("pg_dump");
        let tool = tool.get_program().to_str().unwrap();
        place.run(&["backup", "cmdb", "--config", &config, "--pg-dump", tool]).done();
    }
}
