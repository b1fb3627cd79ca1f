//! A table that is large enough to be loaded by several connections.

use crate::continuous::database::Database;
use crate::harness::Place;
use crate::tiers::{protect, run};

/// Makes 100,000 rows.
const TABLES: &str = "
    CREATE TABLE digit (n int PRIMARY KEY); INSERT INTO digit VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
    CREATE TABLE device (id int PRIMARY KEY, rack int, FOREIGN KEY (rack) REFERENCES digit (n));
    INSERT INTO device SELECT a.n + 10 * b.n + 100 * c.n + 1000 * d.n + 10000 * e.n, a.n
        FROM digit a, digit b, digit c, digit d, digit e;";

fn restores_every_row_once(server: &Database) {
    let place = Place::empty();
    protect(&place, &server.url("cmdb"), "name = \"plain\"\nproduct = \"Plain\"\n");
    let line = format!("restore cmdb@latest --to {} --loaders 3 --json", server.url("copy"));
    assert_eq!(run(&place, &line).done().documents().pop().unwrap()["root_equal"], true);
    assert_eq!(server.query("copy", "SELECT count(*), sum(id), sum(rack) FROM device"), "100000|4999950000|450000");
}

#[test]
fn a_large_table_is_loaded_in_parallel_in_postgres() {
    Database::postgres("a_large_table_in_postgres", TABLES).for_each(|server| restores_every_row_once(&server));
}

#[test]
fn a_large_table_is_loaded_in_parallel_in_mysql() {
    Database::mysql("a_large_table_in_mysql", TABLES).for_each(|server| restores_every_row_once(&server));
}
