//! Owners, accounts and grants at a standby, and the way back with a read-only backup login.

use strongroom_testkit::{mysql, postgres};

use super::moves::{RUN, with_standby};
use crate::cluster::site::Site;
use crate::harness::Ran;

/// A cluster in which only the source `app` has a standby.
pub(super) fn protected(url: &str, standby_url: &str) -> Site {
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
fn a_postgres_plan_fails_until_the_standby_can_continue_the_journal() {
    let Some(home) = postgres::logical_clusters("a standby's journal").next() else { return };
    let standby = postgres::clusters("a standby's journal").remove(0).again();
    home.psql("postgres", "CREATE DATABASE app");
    home.psql("app", "CREATE TABLE device (id int PRIMARY KEY)");
    let site = protected(&home.url("app"), &standby.url("app"));
    plan(&site).done();
    site.daemons.ask(&["source", "set", "app", "--continuous"]).done();
    let ran = plan(&site).ended_with(3);
    assert!(ran.err.contains("continuous protection would stop") && ran.err.contains("SET wal_level"), "{ran:?}");
}

#[test]
fn slow_a_mysql_plan_fails_while_the_standby_has_no_binlog() {
    let Some(installation) = mysql::installations("a standby's binlog").pop() else { return };
    let home = installation.start(&["--log-bin=binlog", "--binlog-format=ROW", "--server-id=1"]);
    let standby = installation.start(&["--skip-log-bin"]);
    home.create("app", "CREATE TABLE device (id int PRIMARY KEY)");
    let site = protected(&home.url("app"), &standby.url("app"));
    site.daemons.ask(&["source", "set", "app", "--continuous"]).done();
    let ran = plan(&site).ended_with(3);
    assert!(ran.err.contains("continuous protection would stop") && ran.err.contains("log_bin"), "{ran:?}");
}

#[test]
fn slow_a_postgres_plan_that_passes_keeps_the_owner_there_and_back() {
    let Some((home, standby, site)) = postgres_pair("owners at a standby") else { return };
    let drill = || site.daemons.ask(&[&["drill", "run", "app", "--kind", "region-loss"], &RUN[5..]].concat());
    let failed = drill().ended_with(26);
    assert!(failed.out.contains("will not own its objects"), "{failed:?}");
    let statements = [r#"GRANT "app" TO "restore""#, r#"ALTER ROLE "app" LOGIN"#];
    follow_plan(&site, &statements, |sql| standby.psql("postgres", sql));
    for said in [drill().done().out, plan(&site).done().err] {
        assert!(said.contains("not checked: ") && said.contains("can't read pg_hba_file_rules"), "{said}");
    }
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
fn slow_a_postgres_plan_fails_until_a_group_member_can_connect() {
    let Some(shared) = postgres::clusters("logins at a standby").into_iter().next() else { return };
    let (home, standby) = (shared.again(), shared.again());
    home.psql("postgres", "CREATE ROLE writers; CREATE ROLE team IN ROLE writers; CREATE ROLE web LOGIN IN ROLE team");
    home.psql("postgres", "CREATE ROLE retired LOGIN VALID UNTIL '2001-01-01' IN ROLE team");
    home.psql("postgres", "CREATE DATABASE app");
    home.psql("app", "CREATE TABLE device (id int PRIMARY KEY); GRANT ALL ON device TO writers, retired");
    let site = protected(&home.url("app"), &standby.url("app"));
    let fails_with = |expected: &[&str]| {
        let ran = plan(&site).ended_with(3);
        assert!(expected.iter().all(|it| ran.err.contains(it)), "{expected:?}: {ran:?}");
    };
    let set_rules = |rules: &str| {
        let file = standby.query("postgres", "SHOW hba_file");
        std::fs::write(file.trim(), format!("{rules}\nlocal all all trust\n")).unwrap();
    };
    fails_with(&[r#"CREATE ROLE "web" LOGIN"#, r#"CREATE ROLE "writers"; GRANT "writers" TO "web""#]);
    standby.psql("postgres", "CREATE ROLE writers; CREATE ROLE web LOGIN NOINHERIT CONNECTION LIMIT 0 IN ROLE writers");
    set_rules("local app +writers reject\nhost other web all md5");
    fails_with(&["does not inherit", "CONNECTION LIMIT -1", "pg_hba.conf does not admit it to app"]);
    standby.psql("postgres", "DROP ROLE web; CREATE ROLE web LOGIN VALID UNTIL '2001-01-01' IN ROLE writers");
    set_rules("host app web 10.1.0.0/16 md5");
    fails_with(&["has no password", "has an expired password"]);
    standby.psql("postgres", "ALTER ROLE web PASSWORD 'secret' VALID UNTIL 'infinity'");
    let passed = plan(&site).done();
    assert!(passed.err.contains("where web connects from (pg_hba.conf admits 10.1.0.0/16"), "{passed:?}");
    site.daemons.ask(&RUN).done();
    standby.psql("app", "SET ROLE web; INSERT INTO device VALUES (1)");
}

#[test]
fn slow_an_incomplete_failover_shows_the_sql_that_finishes_it() {
    let Some((_home, _standby, site)) = postgres_pair("an incomplete failover") else { return };
    let ran = site.daemons.ask(&RUN).ended_with(3);
    assert!(ran.err.contains("to finish: ") && ran.err.contains("OWNER TO"), "{ran:?}");
}

#[test]
fn slow_a_mysql_plan_that_passes_keeps_the_grants() {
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
    assert!(plan(&site).done().err.contains("should have a password"));
    standby.query("mysql", "ALTER USER app@localhost IDENTIFIED BY 'old'; ALTER USER app@localhost PASSWORD EXPIRE");
    standby.query("mysql", "ALTER USER app@localhost ACCOUNT LOCK");
    let statements = ["ALTER USER `app`@`localhost` ACCOUNT UNLOCK", "ALTER USER `app`@`localhost` IDENTIFIED BY '…'"];
    follow_plan(&site, &statements, |sql| drop(standby.query("mysql", sql)));
    site.daemons.ask(&RUN).done();
    assert!(standby.query("mysql", "SHOW GRANTS FOR app@localhost").contains("GRANT SELECT ON `app`.*"));
}
