//! An agent of a cluster reads only the changed rows of a PostgreSQL source.

use std::sync::Arc;

use strongroom_testkit::postgres::clusters;

use crate::cluster::site::Site;
use crate::harness::Place;
use crate::support::daemons::Daemons;

#[test]
fn slow_an_agent_fetches_only_changed_rows_from_postgres() {
    for cluster in clusters("an_agent_fetches_only_changed_rows_from_postgres") {
        let script = "CREATE TABLE device (id int PRIMARY KEY, name text);
            INSERT INTO device SELECT n, md5(n::text) FROM generate_series(1, 500) n";
        let database = cluster.database("cmdb", script);
        let place = Arc::new(Place::empty());
        let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
        site.enrol_depot("d1");
        site.enrol_agent("a1");
        site.protect("cmdb", &cluster.url(&database), "a1", 1);
        site.wait_for("cmdb", 1);

        cluster.psql(&database, "UPDATE device SET name = 'new' WHERE id < 3; DELETE FROM device WHERE id = 9");
        let scan_of = |arguments: &[&str]| {
            let output = site.daemons.ask(arguments).done().out;
            serde_json::from_str::<serde_json::Value>(output.lines().last().unwrap()).unwrap()["scan"].take()
        };
        let scan = scan_of(&["backup", "cmdb", "--json", "--key=keys/DE.key"]);
        assert!(scan["method"] == "row_versions" && scan["records_read"] == 2, "{scan}");
        let audit = scan_of(&["backup", "cmdb", "--json", "--key=keys/DE.key", "--full-scan"]);
        assert!(audit["method"] == "full_scan" && audit["classes_audited"] == 1, "{audit}");
        assert!(audit["missed"].as_array().is_none_or(Vec::is_empty), "{audit}");

        let copy = cluster.name("copy");
        site.daemons.ask(&["restore", "cmdb@latest", "--to", &cluster.url(&copy), "--key=keys/DE.key"]).done();
        cluster.assert_same_dump(&database, &copy);
    }
}
