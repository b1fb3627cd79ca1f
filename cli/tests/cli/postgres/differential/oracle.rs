//! Restores a database twice, with Strongroom and with `pg_dump | psql`, and compares the results.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use strongroom_testkit::postgres::{Cluster, clusters};

use super::generator::{GLOBALS, has_icu};
use crate::harness::Place;

/// The contents of materialised views, which a dump leaves out.
const MATERIALISED_ROWS: &str = r#"
    SELECT format('SELECT %L, count(*), md5(string_agg(t::text, '','' ORDER BY t::text COLLATE "C")) FROM %s t',
        oid::regclass, oid::regclass)
    FROM pg_class WHERE relkind = 'm' AND relispopulated ORDER BY oid::regclass::text \gexec"#;

/// A database with a subscription can't be dropped.
const DROP_SUBSCRIPTIONS: &str = r"
    SELECT format('DROP SUBSCRIPTION %I', subname)
    FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid WHERE datname = current_database() \gexec";

/// Counts the ICU collations that were created in a database.
const ICU_COLLATIONS: &str =
    "SELECT count(*) FROM pg_collation WHERE collprovider = 'i' AND collnamespace <> 'pg_catalog'::regnamespace";

/// A source server and a target server of each version, the oldest first.
pub(super) struct Servers(Vec<Version>);

struct Version {
    source: std::sync::Arc<Cluster>,
    target: Cluster,
}

impl Servers {
    pub(super) fn start(test: &str) -> Self {
        let mut sources = clusters(test);
        sources.sort_by_cached_key(|server| server.version());
        let versions = sources.into_iter().map(|source| Version { target: source.again(), source });
        let versions: Vec<_> = versions.collect();
        for version in &versions {
            version.source.psql("postgres", GLOBALS);
            version.target.psql("postgres", GLOBALS);
        }
        Self(versions)
    }

    /// Fills a new database on each source server, and checks its restores into the same and into newer versions.
    pub(super) fn check(&self, name: &str, fill: impl Fn(&Cluster, &str)) {
        for (at, first) in self.0.iter().enumerate() {
            let original = first.source.database(&format!("{name}_from_{}", first.source.version()), "");
            fill(&first.source, &original);
            restore_and_compare(&first.source, &original, &first.target);
            // Not even `pg_dump` can move such a database into a build without ICU.
            let needs_icu = first.source.query(&original, ICU_COLLATIONS) != "0";
            let (mut server, mut database) = (first.source.as_ref(), original);
            for newer in self.0[at + 1..].iter().filter(|newer| !needs_icu || has_icu(&newer.target)) {
                database = restore_and_compare(server, &database, &newer.target);
                server = &newer.target;
            }
        }
    }
}

/// Returns the name of the database that Strongroom restored.
///
/// Between two versions, either server's `pg_dump` may be used, and their results differ in details such as the owner
/// of the schema `public`. The restore must have what all results that loaded without an error agree on, and nothing
/// that none of them has.
fn restore_and_compare(source: &Cluster, database: &str, target: &Cluster) -> String {
    let restored = format!("{database}_to_{}", target.version());
    let place = Place::empty();
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", &source.url(database)]).done();
    place.run(&["backup", "cmdb"]).done();
    let ran = place.run(&["restore", "cmdb@latest", "--to", &target.url(&restored), "--yes"]);

    let url = source.url(database);
    let mut oracles = vec![reload(source, &[&url], database, target)];
    if source.version() != target.version() {
        // The manual recommends this option between versions, whose keywords differ.
        oracles.push(reload(target, &["--quote-all-identifiers", &url], database, target));
    }
    assert_eq!(oracles.last().unwrap().as_ref().err(), None, "{restored}: the oracle itself failed");
    let oracles: Vec<_> = oracles.into_iter().flatten().collect();
    assert_eq!(
        ran.code,
        Some(0),
        "{restored}:
{}
{}",
        ran.out,
        ran.err
    );
    let found = entries(target, &restored);
    let lost =
        oracles[0].iter().filter(|entry| oracles.iter().all(|it| it.contains(*entry)) && !found.contains(*entry));
    let added = found.iter().filter(|entry| !oracles.iter().any(|it| it.contains(*entry)));
    let [lost, added] = [lost.cloned().collect::<String>(), added.cloned().collect()];
    assert!(
        lost.is_empty() && added.is_empty(),
        "{restored}
==== only pg_dump restored:
{lost}
==== only Strongroom restored:
{added}"
    );
    restored
}

/// The result of `pg_dump --create | psql` with the `pg_dump` of `tools`, or the errors that `psql` printed.
fn reload(tools: &Cluster, arguments: &[&str], database: &str, target: &Cluster) -> Result<BTreeSet<String>, String> {
    let mut dump = tools.client_tool("pg_dump").arg("--create").args(arguments).stdout(Stdio::piped()).spawn().unwrap();
    let mut psql = target.client_tool("psql");
    let loaded = psql.args(["-X", "-q", "postgres"]).stdin(dump.stdout.take().unwrap()).output().unwrap();
    assert!(dump.wait().unwrap().success() && loaded.status.success(), "{loaded:?}");
    let result = entries(target, database);
    target.psql(database, DROP_SUBSCRIPTIONS);
    target.psql("postgres", &format!("DROP DATABASE {database} (FORCE)"));
    let messages = String::from_utf8_lossy(&loaded.stderr);
    // A `pg_dump` that predates this internal column option copies it.
    let is_error = |line: &str| line.contains("ERROR:") && !line.contains("unrecognized parameter \"pg_attver\"");
    if messages.lines().any(is_error) { Err(messages.into_owned()) } else { Ok(result) }
}

/// The entries of a dump, without the database's name, and with the rows of each table sorted; then the
/// contents of the materialised views.
fn entries(server: &Cluster, database: &str) -> BTreeSet<String> {
    let dump = output(server.client_tool("pg_dump").args(["--create", database])).replace(database, "DATABASE");
    let entry = |text: &str| {
        let is_session_key = |line: &&str| line.starts_with("\\restrict ") || line.starts_with("\\unrestrict ");
        let mut lines: Vec<_> = text.lines().filter(|line| !is_session_key(line)).collect();
        if text.starts_with("Data for ") {
            lines[1..].sort_unstable();
        }
        lines.join("\n")
    };
    dump.split("\n--\n-- ").map(entry).chain([server.query(database, MATERIALISED_ROWS)]).collect()
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
