//! Owners, accounts and grants at a standby, and the way back with a read-only backup login.

use strongroom_testkit::{mysql, postgres};

use super::moves::{RUN, with_standby};
use super::site::Site;
use crate::harness::Ran;

/// A cluster in which only the source `app` has a standby.
fn protected(url: &str, standby_url: &str) -> Site {
    let site = with_standby();
    site.daemons.wait_for("a removal", |it| it.ask(&["source", "rm", "cmdb", "--yes"]).code == Some(0));
    site.protect("app", url, "a1", 2);
    site.daemons.ask(&["source", "set", "app", "--jurisdictions", "DE,FR", "--copies", "3", "--standby", "a2"]).done();
    site.daemons.ask(&["source", "set", "app", "--agent", "a2", "--standby-url", standby_url]).done();
    site.daemons.ask(&["backup", "app", "--timeout", "2m"]).done();
    site
}

fn plan(site: &Site) -> Ran {
    site.daemons.ask(&[&RUN[..], &["--plan"]].concat())
}

/// Follows the SQL in the plan's warnings, after which the plan must pass.
#[track_caller]
fn follow_plan(site: &Site, statements: &[&str], execute: impl Fn(&str)) {
    for sql in statements {
        let ran = plan(site).ended_with(3);
        assert!(ran.err.contains(sql), "{sql}: {ran:?}");
        execute(sql);
    }
    plan(site).done();
}

/// Two servers, on the second of which the login `restore` is not a member of the owner `app`.
fn postgres_pair(test: &str) -> Option<(postgres::Cluster, postgres::Cluster, Site)> {
    let shared = postgres::clusters(test).into_iter().find(|it| it.version() >= 14)?;
    let (home, standby) = (shared.again(), shared.again());
    home.psql("postgres", "CREATE ROLE app LOGIN; CREATE ROLE backup LOGIN IN ROLE pg_read_all_data");
    home.psql("postgres", "CREATE DATABASE app OWNER app");
    home.psql("app", "SET ROLE app; CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (1)");
    standby.psql("postgres", "CREATE ROLE app; CREATE ROLE restore LOGIN CREATEDB IN ROLE pg_read_all_data");
    let site = protected(&home.url_as("backup", "app"), &standby.url_as("restore", "app"));
    Some((home, standby, site))
}

#[test]
fn a_postgres_plan_that_passes_keeps_the_owner_there_and_back() {
    let Some((home, standby, site)) = postgres_pair("owners at a standby") else { return };
    let drill = || site.daemons.ask(&[&["drill", "run", "app", "--kind", "region-loss"], &RUN[5..]].concat());
    let failed = drill().ended_with(26);
    assert!(failed.out.contains("will not own its objects"), "{failed:?}");
    let statements = [r#"GRANT "app" TO "restore""#, r#"ALTER ROLE "app" LOGIN"#];
    follow_plan(&site, &statements, |sql| standby.psql("postgres", sql));
    drill().done();
    site.daemons.ask(&RUN).done();
    standby.psql("app", "SET ROLE app; INSERT INTO device VALUES (2)");

    let back = ["source", "move", "app", "--replace", "--yes", "--agent", "a1", "--key", "keys/DE.key"];
    assert!(site.daemons.ask(&back).err.contains("--restore-url"));
    let back_as = |url: &str| site.daemons.ask(&[&back[..], &["--restore-url", url]].concat());
    back_as(&home.url("other")).ended_with(2);
    back_as(&standby.url("app")).ended_with(2);
    back_as(&format!("{}&dbname=other", home.url("app"))).ended_with(2);
    let moved = back_as(&home.url("app")).done();
    assert!(moved.out.contains("backup"), "{moved:?}");
    home.psql("app", "SET ROLE app; INSERT INTO device VALUES (3)");
    assert_eq!(home.query("app", "SELECT count(*) FROM device").trim(), "3");
    home.psql("postgres", "ALTER ROLE postgres NOLOGIN");
    assert_eq!(site.daemons.json(&["backup", "app", "--timeout", "2m"])["complete"], true);
}

#[test]
fn an_incomplete_failover_shows_the_sql_that_finishes_it() {
    let Some((_home, _standby, site)) = postgres_pair("an incomplete failover") else { return };
    let ran = site.daemons.ask(&RUN).ended_with(3);
    assert!(ran.err.contains("to finish: ") && ran.err.contains("OWNER TO"), "{ran:?}");
}

#[test]
fn a_mysql_plan_that_passes_keeps_the_grants() {
    let Some(installation) = mysql::installations("grants at a standby").pop() else { return };
    let (home, standby) = (installation.start(&[]), installation.start(&[]));
    home.create("app", "CREATE TABLE device (id int PRIMARY KEY); INSERT INTO device VALUES (1)");
    home.query("mysql", "CREATE USER app@localhost; GRANT SELECT ON app.* TO app@localhost");
    standby.query("mysql", "CREATE USER loader@localhost; GRANT ALL ON app.* TO loader@localhost");
    let site = protected(&home.url("app"), &standby.url_as("loader", "app"));
    let statements = [
        "GRANT SELECT ON mysql.* TO `loader`@`localhost`",
        "CREATE USER `app`@`localhost`",
        "GRANT ALL ON `app`.* TO `loader`@`localhost` WITH GRANT OPTION",
    ];
    follow_plan(&site, &statements, |sql| drop(standby.query("mysql", sql)));
    site.daemons.ask(&RUN).done();
    assert!(standby.query("mysql", "SHOW GRANTS FOR app@localhost").contains("GRANT SELECT ON `app`.*"));
}
