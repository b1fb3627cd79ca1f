//! Members, depots and agents on hosts of their own, killed again and again while snapshots are on their way: over QUIC at
//! first, then behind a firewall that lets no UDP through.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use rusqlite::Connection;
use strongroom_testkit::not_run::not_run;
use strongroom_testkit::postgres::{Cluster, clusters};

use super::rows_lacking;
use super::site::Site;
use crate::harness::{Place, sample};
use crate::support::daemons::Daemons;
use crate::support::network::Network;

/// How often a process is killed.
const KILLS: u64 = 100;
/// After so many kills new snapshots must be protected.
const KILLS_PER_REST: u64 = 10;
/// After so many kills no UDP comes through any more.
const KILLS_OVER_QUIC: u64 = 50;

const MEMBERS: [&str; 3] = ["m0", "m1", "m2"];
const DEPOTS: [&str; 3] = ["v1", "v2", "v3"];
const AGENTS: [&str; 2] = ["a1", "a2"];

/// What is drawn for a kill: whom it hits, or after how many changes on the disks.
fn dice(kill: u64, sides: usize) -> usize {
    let mut hasher = DefaultHasher::new();
    (kill, sides).hash(&mut hasher);
    usize::try_from(hasher.finish() % sides as u64).unwrap()
}

#[test]
fn slow_whatever_is_killed_and_whenever_every_snapshot_that_was_acknowledged_comes_back() {
    let test = "whatever_is_killed_and_whenever_every_snapshot_that_was_acknowledged_comes_back";
    let Some(server) = clusters(test).into_iter().next() else { return };
    let network = Network::new();
    if network.is_none() {
        not_run("kills on hosts of their own, over QUIC and TCP", "root, and the packages iproute2 and nftables");
    }
    let place = Arc::new(Place::on(network));
    sample(&place);
    let crm = server.database("crm", "CREATE TABLE deal (id serial PRIMARY KEY, what text)");
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), MEMBERS[0]));
    for depot in DEPOTS {
        site.enrol_depot(depot);
    }
    for agent in AGENTS {
        site.enrol_agent(agent);
    }
    for member in &MEMBERS[1..] {
        site.daemons.join(member);
    }
    site.protect("cmdb", &place.url("cmdb.db"), "a1", 3);
    site.protect("crm", &server.url(&crm), "a2", 3);

    // Members have loops of their own in the chaos tests.
    let parts = ["a1", "v1", "a2", "v2", "a1", "v3", "a2", "v1", "m0", "m1", "m2"];
    let mut acknowledged: BTreeMap<&str, BTreeMap<String, String>> = BTreeMap::new();
    for kill in 0..KILLS {
        if let Some(network) = place.network().filter(|_| kill == KILLS_OVER_QUIC) {
            restore_over_the_network(&site, "quic.db");
            restore_postgres(&site, &server);
            for depot in DEPOTS {
                network.block_udp(depot);
            }
        }
        place.day(kill);
        server.psql(&crm, &format!("INSERT INTO deal (what) VALUES ('deal {kill}')"));
        for source in ["cmdb", "crm"] {
            // Nobody may be there who takes the order, or there is one already.
            site.daemons.ask(&["schedule", "run", source]);
        }
        site.wait_for_changes(dice(kill, 12));
        site.hit(parts[dice(kill, parts.len())]);
        if kill % KILLS_PER_REST == KILLS_PER_REST - 1 {
            for source in ["cmdb", "crm"] {
                site.run_until_protected(source);
                let known = site.snapshots(source);
                let known = known.iter().map(|it| (it["snapshot"].to_string(), it["root"].to_string()));
                acknowledged.entry(source).or_default().extend(known);
            }
        }
    }
    let is_over_tcp = AGENTS.iter().all(|agent| site.log(agent).contains("this connection goes over TCP"));
    assert!(place.network().is_none() || is_over_tcp, "an agent found no other way");
    restore_over_the_network(&site, "tcp.db");
    restore_postgres(&site, &server);
    site.stop_all();
    for (source, acknowledged) in acknowledged {
        assert!(acknowledged.len() as u64 >= KILLS / KILLS_PER_REST, "{source}: {acknowledged:?}");
        for depot in DEPOTS {
            let target =
                if source == "crm" { server.url(&server.name("back")) } else { place.url(&format!("{depot}.db")) };
            look_into(&site, (depot, source), &acknowledged, &target);
        }
    }
    for file in DEPOTS.map(|depot| format!("{depot}.db")) {
        assert_eq!((rows_lacking(&site, "cmdb.db", &file), rows_lacking(&site, &file, "cmdb.db")), (0, 0));
    }
}

/// An operator gets all of a source back, and one record of it into the database that is now in use.
fn restore_over_the_network(site: &Site, file: &str) {
    let (key, target) = (["--key", "keys/DE.key"], site.place.url(file));
    let whole = site.daemons.json(&[&["restore", "cmdb@latest", "--to", &target], &key[..]].concat());
    assert_eq!(whole["root_equal"], true, "{whole}");
    let found = site.daemons.json(&[&["find", "cmdb@latest", "device:1"], &key[..]].concat());
    assert_eq!(found["records"].as_array().map(Vec::len), Some(1), "{found}");
    let database = Connection::open(site.place.path(file)).unwrap();
    let name =
        || database.query_row("SELECT name FROM device WHERE id = 1", [], |row| row.get::<_, String>(0)).unwrap();
    let before = name();
    database.execute("UPDATE device SET name = 'spoilt' WHERE id = 1", []).unwrap();
    let one = ["restore", "cmdb@latest", "--record", "device:1", "--to", &target, "--yes"];
    site.daemons.ask(&[&one[..], &key[..]].concat()).done();
    assert_eq!(name(), before);
}

/// The same of the source in PostgreSQL.
fn restore_postgres(site: &Site, server: &Cluster) {
    let database = server.name("whole");
    let restore = ["restore", "crm@latest", "--key", "keys/DE.key", "--to", &server.url(&database)];
    assert_eq!(site.daemons.json(&restore)["root_equal"], true);
    server.psql(&database, "DELETE FROM deal WHERE id = 1");
    site.daemons.ask(&[&restore[..], &["--record", "deal:1", "--yes"]].concat()).done();
    assert_eq!(server.query(&database, "SELECT what FROM deal WHERE id = 1"), "deal 0");
}

/// A depot has every snapshot of a source that was acknowledged, and gives the newest back.
fn look_into(site: &Site, (depot, source): (&str, &str), acknowledged: &BTreeMap<String, String>, target: &str) {
    let folder = site.depot_of(depot, source).display().to_string();
    let from = ["rescue", "--depot", &folder, "--key", "keys/DE.key"];
    let listed = site.place.json(&[&from[..], &["--ls", "--read-data"]].concat());
    let there = listed["snapshots"].as_array().unwrap().iter();
    let whole: BTreeMap<_, _> = there
        .filter(|it| it["state"] == "whole")
        .map(|it| (it["snapshot"].to_string(), it["root"].to_string()))
        .collect();
    let lost: Vec<_> = acknowledged.iter().filter(|(id, root)| whole.get(*id) != Some(root)).collect();
    assert!(lost.is_empty(), "{depot} lacks {lost:?} of {source}: {listed}");
    let restored = site.place.json(&[&from[..], &["--to", target]].concat());
    assert_eq!(restored["root_equal"], true, "{restored}");
}
