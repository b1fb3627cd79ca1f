//! Differential tests: a PostgreSQL restore must equal what `pg_dump | psql` produces from the same database.
//!
//! Each database is restored into a new server of its own version. With several servers in `STRONGROOM_PG_SERVERS`, it
//! also moves through every newer version in turn. `STRONGROOM_SEEDS=a..b` selects other random combinations.

mod generator;
mod oracle;

use strongroom_testkit::corpora;
use strongroom_testkit::postgres::Cluster;

use oracle::Servers;

#[test]
fn every_object_kind_restores_as_pg_dump_restores_it() {
    Servers::start("every_object_kind_restores_as_pg_dump_restores_it").check("kinds", |server, database| {
        let script = generator::every_kind(server);
        let all = format!("{}{script}", generator::GLOBALS);
        let mut missing = create_commands(server);
        missing.retain(|command| !all.contains(command.as_str()));
        assert!(missing.is_empty(), "objects.sql needs a sample of: {missing:?}");
        server.psql(database, &script);
    });
}

#[test]
fn slow_random_combinations_restore_as_pg_dump_restores_them() {
    let servers = Servers::start("random_combinations_restore_as_pg_dump_restores_them");
    for seed in seeds() {
        servers.check(&format!("seed_{seed}"), |server, database| {
            let applied = server.query(database, &generator::combination(seed, server));
            let applied = applied.lines().filter(|line| *line == generator::APPLIED).count();
            assert!(applied * 2 > generator::SAMPLES_PER_COMBINATION, "seed {seed}: only {applied} samples applied");
        });
    }
}

#[test]
fn slow_names_that_became_keywords_restore_as_pg_dump_restores_them() {
    const SCRIPT: &str = r#"
        CREATE TABLE "json_table" (id serial PRIMARY KEY, "system_user" text CHECK ("system_user" <> ''), "json" json);
        CREATE INDEX ON "json_table" ("system_user");
        INSERT INTO "json_table" VALUES (DEFAULT, 'root', '{}');
        CREATE VIEW "merge_action" AS SELECT "system_user", "json" AS "json_value" FROM "json_table";
        CREATE FUNCTION "json_exists" ("json" jsonb, "json_query" text) RETURNS json LANGUAGE sql AS 'SELECT $1::json';
        COMMENT ON COLUMN "json_table"."json" IS 'json';"#;
    Servers::start("names_that_became_keywords_restore_as_pg_dump_restores_them")
        .check("keywords", |server, database| server.psql(database, SCRIPT));
}

#[test]
fn slow_zabbix_restores_as_pg_dump_restores_it() {
    const TEST: &str = "zabbix_restores_as_pg_dump_restores_it";
    let Some(script) = corpora::zabbix(TEST) else { return };
    Servers::start(TEST).check("zabbix", |server, database| server.psql(database, &script));
}

fn seeds() -> std::ops::Range<u64> {
    let Ok(range) = std::env::var("STRONGROOM_SEEDS") else { return 0..6 };
    let (first, end) = range.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

/// The `CREATE` commands of the SQL reference, as the server's own `psql` lists them.
fn create_commands(server: &Cluster) -> Vec<String> {
    let mut psql = server.client_tool("psql");
    let help = String::from_utf8(psql.args(["-X", "-c", r"\help CREATE"]).output().unwrap().stdout).unwrap();
    let commands: Vec<_> =
        help.lines().filter_map(|line| line.strip_prefix("Command:")).map(|name| name.trim().to_owned()).collect();
    assert!(commands.len() > 40, "{help}");
    commands
}
