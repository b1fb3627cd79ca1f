//! Schema changes among transactions: each point before one is exact, and each point after it is exact or refused.

use super::database::Database;
use super::fixture::Continuous;
use crate::up::Running;

const SCRIPT: &str = "CREATE TABLE device (id int PRIMARY KEY, name varchar(20), size int, spare int, old int);
    CREATE TABLE port (id int PRIMARY KEY, speed int); CREATE TABLE doomed (id int PRIMARY KEY);
    CREATE TABLE moved (id int PRIMARY KEY); CREATE TABLE emptied (id int PRIMARY KEY);
    CREATE TABLE event (id int PRIMARY KEY) PARTITION BY RANGE (id) PARTITIONS;
    INSERT INTO device VALUES (0, 'zero', 1, 2, 3); INSERT INTO port VALUES (0, 10), (1, 10); INSERT INTO event VALUES (1);
    INSERT INTO doomed VALUES (1); INSERT INTO moved VALUES (1); INSERT INTO emptied VALUES (1);";

/// Whether a change must leave the journal without a gap, and its statement for PostgreSQL and, if it differs, for MySQL.
const CHANGES: [(bool, &str, &str); 18] = [
    (false, "DROP TABLE doomed", ""),
    (true, "CREATE INDEX by_name ON device (name)", ""),
    (false, "ALTER TABLE device DROP COLUMN spare", ""),
    (true, "GRANT SELECT ON device TO visitor", ""),
    (true, "CREATE VIEW ids AS SELECT id FROM device", ""),
    (true, "COMMENT ON TABLE port IS 'ports'", "ALTER TABLE port COMMENT 'ports'"),
    (
        true,
        "CREATE TABLE event_2 PARTITION OF event FOR VALUES FROM (10) TO (20)",
        "ALTER TABLE event ADD PARTITION (PARTITION p2 VALUES LESS THAN (20))",
    ),
    (true, "CLUSTER port USING port_pkey", "OPTIMIZE TABLE port"),
    (true, "CREATE TABLE fresh (id int PRIMARY KEY)", ""),
    (false, "ALTER TABLE port ADD CONSTRAINT positive CHECK (speed > 0)", ""),
    (false, "ALTER TABLE device ADD COLUMN extra int DEFAULT 7", ""),
    (false, "ALTER TABLE device RENAME COLUMN old TO new_name", ""),
    (false, "ALTER TABLE device ALTER size TYPE int USING size + 1", "ALTER TABLE device MODIFY size decimal(9, 2)"),
    (false, "ALTER TABLE moved RENAME TO renamed", ""),
    (false, "TRUNCATE emptied", ""),
    (false, "CREATE TABLE copied AS SELECT id FROM port", ""),
    (false, "ALTER TABLE port ALTER speed SET DEFAULT 5", ""),
    (false, "ALTER TABLE device DROP CONSTRAINT device_pkey", "ALTER TABLE device DROP PRIMARY KEY"),
];

/// The rows of all tables, as the server prints them.
fn digest(it: &Continuous, database: &str) -> Vec<String> {
    let tables = format!(
        "SELECT table_name FROM information_schema.tables \
         WHERE table_schema IN ('public', '{database}') AND table_type = 'BASE TABLE'"
    );
    let tables = it.database.query(database, &tables);
    let selects: Vec<String> = tables.lines().map(|table| format!("SELECT '{table}', t.* FROM {table} t;")).collect();
    let mut rows: Vec<String> = it.database.query(database, &selects.concat()).lines().map(str::to_owned).collect();
    rows.sort();
    rows
}

/// Applies changes between transactions. The agent is stopped during those for which `is_away` holds.
fn migrate(database: Database, order: &[usize], is_away: impl Fn(usize) -> bool) {
    let is_postgres = matches!(database, Database::Postgres(_));
    database.query("cmdb", "CREATE USER visitor");
    let mut it = Continuous::up(database);
    for (round, (is_harmless, standard, mysql)) in order.iter().map(|at| CHANGES[*at]).enumerate() {
        let change = if is_postgres || mysql.is_empty() { standard } else { mysql };
        if is_away(round) {
            it.running = None;
        }
        let mut points = Vec::new();
        for step in 1..=4 {
            let id = round * 4 + step;
            let write =
                format!("INSERT INTO device (id, name) VALUES ({id}, 'n'); UPDATE port SET speed = {id} WHERE id = 0");
            let before = digest(&it, "cmdb");
            points.push((it.database.commit(if step == 2 { change } else { &write }), before));
        }
        if it.running.is_none() {
            it.running = Some(Running::again(&it.place));
        }
        // The snapshot that closes a gap may be delayed. Each round starts from one that has the previous change.
        let backup = || it.run("backup cmdb");
        (!is_harmless).then(backup);
        it.sync();
        let log = it.json("log cmdb --limit 1000");
        let listed = log["transactions"].as_array().unwrap().iter().find(|entry| entry["id"] == points[1].0);
        assert!(listed.is_some(), "{change} is not listed as {}: {log}", points[1].0);
        for (step, (transaction, expected)) in points.iter().enumerate().filter(|(step, _)| step % 2 == 1) {
            let target = format!("point_{round}_{step}");
            let ran = it.run(&format!("restore cmdb --before {transaction} --to {}", it.database.url(&target)));
            if ran.code == Some(0) {
                assert_eq!(&digest(&it, &target), expected, "{change}, step {step}: {ran:?}");
            } else {
                assert!(step > 1 && !is_harmless && ran.err.contains("journal"), "{change}, step {step}: {ran:?}");
            }
        }
        is_harmless.then(backup);
        it.sync();
    }
}

fn postgres(test: &str, run: impl Fn(Database)) {
    let script = SCRIPT.replace("PARTITIONS", "; CREATE TABLE event_1 PARTITION OF event FOR VALUES FROM (0) TO (10)");
    Database::postgres(test, &script).for_each(run);
}

fn mysql(test: &str, run: impl Fn(Database)) {
    Database::mysql(test, &SCRIPT.replace("PARTITIONS", "(PARTITION p1 VALUES LESS THAN (10))")).for_each(run);
}

fn common_changes(database: Database) {
    migrate(database, &[0, 1, 2], |round| round == 2);
}

#[test]
fn the_point_before_a_postgres_migration_is_exact() {
    postgres("the_point_before_a_postgres_migration_is_exact", common_changes);
}

#[test]
fn the_point_before_a_mysql_migration_is_exact() {
    mysql("the_point_before_a_mysql_migration_is_exact", common_changes);
}

mod slow {
    use super::*;

    /// `STRONGROOM_SEED` chooses the order, and when the agent is away.
    fn all_changes(database: Database) {
        let seed: u64 = std::env::var("STRONGROOM_SEED").map_or(1, |it| it.parse().unwrap());
        let random = |at: usize| (seed + 1).wrapping_mul(at as u64 * 2 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        let mut order: Vec<usize> = (0..CHANGES.len()).collect();
        order.sort_by_key(|at| random(*at));
        migrate(database, &order, |round| random(round + CHANGES.len()) % 2 == 0);
    }

    #[test]
    fn every_kind_of_postgres_ddl_keeps_the_points_exact() {
        postgres("every_kind_of_postgres_ddl_keeps_the_points_exact", all_changes);
    }

    #[test]
    fn every_kind_of_mysql_ddl_keeps_the_points_exact() {
        mysql("every_kind_of_mysql_ddl_keeps_the_points_exact", all_changes);
    }
}
