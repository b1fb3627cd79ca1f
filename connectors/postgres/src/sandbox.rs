//! Throwaway PostgreSQL servers for drills. They listen on a Unix socket in a private directory only.

mod locales;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use strongroom_connector::ConnectOptions;
use strongroom_connector::comparison::Difference;
use strongroom_connector::sandbox::query::QuerySession;
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch, StopSignal, failed};
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_connector::target::PRIVILEGES;
use tokio_postgres::types::Type;

use crate::failure::Side;
use crate::names::quoted;
use crate::session::Session;
use crate::target::is_about_access;
use crate::target::location::maintenance;
use crate::{Endpoint, PostgresOptions, conninfo};

/// Subscriptions of the restored database must not connect to their publishers, and a killed server must leave no
/// shared memory behind. A restore locks every table in one transaction.
const SETTINGS: [&str; 7] = [
    "listen_addresses=",
    "port=5432",
    "max_logical_replication_workers=0",
    "dynamic_shared_memory_type=mmap",
    "max_locks_per_transaction=1024",
    "max_wal_size=4GB",
    "maintenance_work_mem=256MB",
];

/// With these, a load writes no WAL, and nothing waits for the disk.
const VOLATILE: [&str; 4] = ["wal_level=minimal", "max_wal_senders=0", "fsync=off", "full_page_writes=off"];

pub(crate) struct PostgresSandboxes;

impl Sandboxes for PostgresSandboxes {
    fn describe(&self, request: &SandboxRequest<'_>) -> Result<String, SourceError> {
        Ok(format!("a temporary PostgreSQL {} server", installation(request)?.0))
    }

    fn start(&self, request: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError> {
        start_server(request, scratch, &[])
    }

    fn start_volatile(&self, request: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError> {
        start_server(request, scratch, &VOLATILE)
    }

    fn exists(&self, url: &str, options: &ConnectOptions) -> Result<bool, SourceError> {
        let endpoint = endpoint(url, options)?;
        let sql = "SELECT 1 FROM pg_catalog.pg_database WHERE datname = $1::name";
        Ok(!maintenance(&endpoint)?.rows(sql, &[(&endpoint.database(), Type::TEXT)])?.is_empty())
    }

    fn remove(&self, url: &str, options: &ConnectOptions) -> Result<(), SourceError> {
        let endpoint = endpoint(url, options)?;
        maintenance(&endpoint)?.batch(&format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", quoted(endpoint.database())))
    }

    fn read_only_session(&self, url: &str) -> Result<Box<dyn QuerySession>, SourceError> {
        crate::query::open(url)
    }

    fn match_source(
        &self,
        source: &SourceMetadata,
        session: &mut dyn QuerySession,
    ) -> Result<Vec<String>, SourceError> {
        crate::query::differences(source, session)
    }

    fn query(
        &self,
        url: &str,
        options: &ConnectOptions,
        sql: &str,
        timeout: Duration,
    ) -> Result<Option<String>, SourceError> {
        let mut session = Session::open(&endpoint(url, options)?, Side::Target)?;
        // The query runs with the database's own settings, as one of the application would.
        session.batch(&format!(
            "RESET search_path; RESET row_security; SET statement_timeout TO {}",
            timeout.as_millis()
        ))?;
        let sql = sql.trim().trim_end_matches(';');
        let rows =
            session.rows(&format!("SELECT value IS NULL, value::text FROM ({sql}\n) AS q(value) LIMIT 1"), &[])?;
        match rows.first() {
            Some(row) if !session.cell::<bool>(row, 0)? => session.text(row, 1).map(Some),
            _ => Ok(None),
        }
    }

    fn privilege_problems(&self, differences: &[Difference], findings: &[Finding]) -> Option<Vec<String>> {
        let refused = findings.iter().filter(|it| it.subject == PRIVILEGES).map(|it| it.message.clone());
        Some(differences.iter().filter(|it| is_about_access(it)).map(Difference::summary).chain(refused).collect())
    }
}

fn start_server(request: &SandboxRequest<'_>, scratch: &mut Scratch, more: &[&str]) -> Result<String, SourceError> {
    let (_, programs) = installation(request)?;
    let directory = scratch.path().to_owned();
    let data = directory.join("data");
    let options = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync", "-D"];
    let installed = locales::Installed::list();
    let case_rules = installed.has(locales::UNICODE).then(|| format!("--lc-ctype={}", locales::UNICODE));
    scratch.run(Command::new(programs.join("initdb")).args(options).arg(&data).args(case_rules))?;
    let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let host = encoded(&directory.to_string_lossy());
    let url = format!("postgres://postgres@{host}:5432/{}", encoded(&request.metadata.database));
    let endpoint = Endpoint::parse(&url, None)?;
    let mut server = Command::new("/usr/bin/env");
    server.args(installed.compile_missing(request.metadata, scratch)).arg(programs.join("postgres"));
    server.arg("-D").arg(&data).arg("-k").arg(&directory).args(SETTINGS.iter().chain(more).flat_map(|it| ["-c", it]));
    let is_ready = || directory.join(".s.PGSQL.5432").exists() && maintenance(&endpoint).is_ok();
    scratch.serve(&mut server, StopSignal::Quit, is_ready)?;
    Ok(url)
}

/// Creates a login without any rights in a sandbox, and returns its URL. The name must need no quoting.
pub(crate) fn create_named_login(admin_url: &str, name: &str) -> Result<String, SourceError> {
    maintenance(&Endpoint::parse(admin_url, None)?)?.batch(&format!("CREATE ROLE {name} LOGIN"))?;
    Ok(admin_url.replacen("//postgres@", &format!("//{name}@"), 1))
}

/// The `pg_restore` of the newest installed server, which also reads the archives of older versions.
pub(crate) fn pg_restore() -> PathBuf {
    let found = program_directories().into_iter().filter_map(|it| Some((version_in(&it)?, it.join("pg_restore"))));
    found.filter(|(_, path)| path.is_file()).max().map_or_else(|| "pg_restore".into(), |(_, path)| path)
}

fn endpoint(url: &str, options: &ConnectOptions) -> Result<Endpoint, SourceError> {
    PostgresOptions::from(options).endpoint(&conninfo::resolve(url)?).map(Endpoint::for_writing)
}

/// The installed server of the snapshot's major version, or else of the next newer one.
fn installation(request: &SandboxRequest<'_>) -> Result<(u32, PathBuf), SourceError> {
    let wanted = major_version(&request.metadata.engine_version).unwrap_or(0);
    let directories = request.programs.map_or_else(program_directories, |directory| vec![directory.to_owned()]);
    let found: Vec<(u32, PathBuf)> = directories.into_iter().filter_map(|it| Some((version_in(&it)?, it))).collect();
    let usable = found.iter().filter(|(version, _)| *version >= wanted).min_by_key(|(version, _)| *version);
    usable.cloned().ok_or_else(|| {
        let place = request.programs.map_or_else(|| "this host".to_owned(), |it| it.display().to_string());
        let newest = found.iter().map(|(version, _)| version).max();
        let newest = newest.map_or_default(|version| format!(", only version {version}"));
        failed(place, format!("has no PostgreSQL server of version {wanted} or newer{newest}")).advise(format!(
            "Install the package postgresql-{wanted}, name the directory of initdb with `programs` in a playbook, or \
             give a database on another server with --to URL."
        ))
    })
}

/// The major version of the newest installed server, if that is older than `version`.
pub(crate) fn newest_if_older_than(version: &str) -> Option<u32> {
    let wanted = major_version(version)?;
    program_directories().iter().filter_map(|it| version_in(it)).max().filter(|newest| *newest < wanted)
}

fn program_directories() -> Vec<PathBuf> {
    crate::programs::directories_with("initdb")
}

fn version_in(directory: &Path) -> Option<u32> {
    directory.join("initdb").is_file().then_some(())?;
    let output = Command::new(directory.join("postgres")).arg("--version").stdin(Stdio::null()).output().ok()?;
    String::from_utf8_lossy(&output.stdout).split_whitespace().find_map(major_version)
}

fn major_version(version: &str) -> Option<u32> {
    version.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_mention_owners_or_privileges_are_not_privilege_problems() {
        let differences = [
            ("index public.privileges_idx", "CREATE INDEX privileges_idx ON public.device (owner)"),
            ("relation public.device", "kind: r; owner: app"),
        ]
        .map(|(object, expected)| Difference {
            object: object.to_owned(),
            expected: Some(expected.to_owned()),
            found: Some("none".to_owned()),
            ..Difference::default()
        });
        let findings = [Finding::warning(PRIVILEGES, "refused"), Finding::warning("tablespace fast", "is missing")];
        let problems = PostgresSandboxes.privilege_problems(&differences, &findings).unwrap();
        assert_eq!(problems, ["relation public.device differs", "refused"]);
    }
}
