//! PostgreSQL as a source at the command line: looking at one, and reaching one over TLS.

use strongroom_testkit::certificates::Authority;
use strongroom_testkit::port;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;

const DEVICES: &str =
    "CREATE TABLE device (id int PRIMARY KEY, name text); INSERT INTO device VALUES (1, 'a'), (2, 'b');";

#[test]
fn inspecting_tells_what_a_backup_would_be_refused_for() {
    for cluster in clusters("inspecting_tells_what_a_backup_would_be_refused_for") {
        let (place, role) = (Place::empty(), cluster.name("curious"));
        let database = cluster.database("inspected", &format!("{DEVICES} CREATE ROLE {role} LOGIN"));
        let url = cluster.url_as(&role, &database);
        let holder = cluster.hold(&database, "BEGIN; LOCK TABLE device IN ACCESS EXCLUSIVE MODE;");
        let seen = place.json(&["source", "inspect", &url]);
        let refusals = seen["refusals"].as_array().unwrap();
        assert_eq!((refusals.len(), &refusals[0]["code"]), (1, &"SR0032".into()), "{seen:#}");
        assert_eq!(seen["classes"][0]["class"], "public.device");
        let told = place.run(&["source", "inspect", &url]).done().out;
        assert!(told.contains("A backup would be refused (SR0032)") && told.contains("public.device"), "{told}");
        drop(holder);

        cluster.psql(&database, &format!("GRANT SELECT ON device TO {role}"));
        assert_eq!(place.json(&["source", "inspect", &url])["refusals"], serde_json::json!([]));
    }
}

#[test]
fn a_source_is_backed_up_and_restored_over_tls() {
    for cluster in clusters("a_source_is_backed_up_and_restored_over_tls") {
        let held = port::hold().unwrap();
        let port = held.local_addr().unwrap().port();
        drop(held);
        let (place, server, authority) = (Place::empty(), cluster.listening(port), Authority::new("acme"));
        let shown = authority.sign("db", &["db.example"], |_| ());
        let (certificate, key) = (server.give("server.pem", &shown.certificate), server.give("server.key", &shown.key));
        let files = format!("ssl = on\nssl_cert_file = '{certificate}'\nssl_key_file = '{key}'");
        server.configure(&files, "hostssl all all all trust");
        let database = server.database("cmdb", DEVICES);
        let url = |host: &str, database: &str, query: &str| {
            format!("postgres://postgres@{host}:{port}/{database}?hostaddr=127.0.0.1&{query}")
        };

        place.run(&["init"]).done();
        let plain = place.run(&["source", "add", "plain", &url("db.example", &database, "sslmode=disable")]).done();
        assert!(!plain.err.contains("disables TLS"), "it stays on this machine: {}", plain.err);
        let open = place.run(&["source", "add", "open", "postgres://db.example/cmdb?sslmode=disable"]).done();
        assert!(open.err.contains("disables TLS"), "{}", open.err);
        let far =
            format!("postgres://db.example/cmdb?sslmode=verify-ca&sslrootcert={}/no.pem", place.path("").display());
        assert!(place.run(&["source", "add", "far", &far]).done().err.contains("no.pem does not exist"));
        let refused = place.run(&["source", "add", "half", "postgres://db.example/cmdb?sslmode=verify-full"]);
        assert!(refused.ended_with(2).err.contains("sslrootcert=system"));

        // The system's own authorities are what OpenSSL takes for them.
        let run = |arguments: &[&str]| {
            let mut command = place.command(arguments);
            // The URL outranks the environment, for pg_dump too.
            command.env("SSL_CERT_FILE", authority.file()).env("PGSSLMODE", "disable").env("PGHOSTADDR", "127.0.0.2");
            crate::harness::Ran::from(command.output().unwrap())
        };
        run(&["source", "add", "cmdb", &url("db.example", &database, "sslrootcert=system")]).done();
        run(&["backup", "cmdb"]).done();
        run(&["restore", "cmdb@latest", "--to", &url("db.example", "copy", "sslrootcert=system"), "--yes"]).done();
        assert_eq!(server.query("copy", "SELECT string_agg(name, ',' ORDER BY id) FROM device"), "a,b");

        let refused = run(&["backup", &url("other.example", &database, "sslrootcert=system")]).ended_with(1);
        assert!(
            refused.err.contains("SR0040") && refused.err.contains("certificate is for db.example"),
            "{}",
            refused.err
        );
    }
}
