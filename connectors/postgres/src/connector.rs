//! The connector for `postgres://` URLs and the other forms of a PostgreSQL connection string.

use std::path::Path;
use std::process::{Command, Stdio};

use strongroom_connector::checks::{Checks, TABLE_PLAN, table_lifecycle};
use strongroom_connector::dump::DumpLoader;
use strongroom_connector::export::SqlWriter;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::log::TransactionLog;
use strongroom_connector::paths::missing_file;
use strongroom_connector::sandbox::Sandboxes;
use strongroom_connector::sequence::Sequence;
use strongroom_connector::source::{NativeBlob, Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector, ToolCheck, WriteAccess};

use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::failure::Side;
use crate::import::PostgresDumps;
use crate::log::PostgresLog;
use crate::sandbox::PostgresSandboxes;
use crate::session::Session;
use crate::{Endpoint, PostgresLive, PostgresOptions, PostgresSource, PostgresTarget, conninfo, export, sequences};

/// The program that dumps definitions, and its key in [`ConnectOptions::tools`].
const PG_DUMP: &str = "pg_dump";

/// PostgreSQL.
#[derive(Clone, Copy, Debug)]
pub struct PostgresConnector;

impl Connector for PostgresConnector {
    fn engine(&self) -> &'static str {
        "postgresql"
    }

    fn url_form(&self) -> &'static str {
        "postgres://USER@HOST/DATABASE"
    }

    fn accepts(&self, url: &str) -> bool {
        conninfo::is_connection_string(url)
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(PostgresSource::new(url, options.into())?))
    }

    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        // libpq reads the slash as part of the name, and a restore would create that database.
        if url.split('?').next().is_some_and(|path| path.ends_with('/') && path.matches('/').count() > 3) {
            let error =
                SourceError::engine(Code::Usage, conninfo::redacted(url), "the database name ends with a slash");
            return Err(error.advise("Remove the slash, or write it as %2F if it is part of the name."));
        }
        Ok(Box::new(PostgresTarget::new(&conninfo::resolve(url)?, options.into())?))
    }

    fn live_target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Ok(Box::new(PostgresLive::new(&conninfo::resolve(url)?, &options.into())?))
    }

    fn transaction_log(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn TransactionLog>, SourceError> {
        Ok(Box::new(PostgresLog::new(url, &options.into())?))
    }

    fn redact(&self, url: &str) -> String {
        conninfo::redacted(url)
    }

    fn sandboxes(&self) -> Option<&dyn Sandboxes> {
        Some(&PostgresSandboxes)
    }

    fn dump_loader(&self) -> Option<&dyn DumpLoader> {
        Some(&PostgresDumps)
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        conninfo::resolve(url)
    }

    fn warnings(&self, url: &str) -> Vec<String> {
        let Ok(endpoint) = Endpoint::parse(url, None) else { return Vec::new() };
        let unencrypted = "the URL disables TLS, so anyone on the network path can read and alter the records. \
                           Remove sslmode, or better set sslmode=verify-full";
        let unencrypted = endpoint.shuns_tls().then(|| unencrypted.to_owned());
        endpoint.missing_file().map(missing_file).into_iter().chain(unencrypted).collect()
    }

    fn server(&self, url: &str) -> Result<Option<String>, SourceError> {
        Ok(Some(Endpoint::parse(url, None)?.servers()))
    }

    fn write_access(&self, url: &str, options: &ConnectOptions) -> Result<WriteAccess, SourceError> {
        const TABLES: &str = "FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
                              WHERE c.relkind IN ('r', 'p') AND n.nspname !~ '^(pg_|information_schema$)'";
        let endpoint = PostgresOptions::from(options).endpoint(&conninfo::resolve(url)?)?.for_writing();
        let mut session = Session::open(&endpoint, Side::Live)?;
        let may_write = session.texts(&format!(
            "SELECT (NOT pg_is_in_recovery() AND coalesce(bool_or(has_table_privilege(c.oid, 'UPDATE')), \
             has_database_privilege(current_database(), 'CREATE')))::text {TABLES}"
        ))?;
        if may_write == ["true"] {
            return Ok(WriteAccess::Allowed);
        }
        let owners = session.texts(&format!("SELECT DISTINCT c.relowner::regrole::text {TABLES} ORDER BY 1"))?;
        let create = "CREATE ROLE restore LOGIN CREATEDB PASSWORD 'change-me';".to_owned();
        let grants = owners.iter().map(|owner| format!("GRANT {owner} TO restore;"));
        Ok(WriteAccess::ReadOnly(std::iter::once(create).chain(grants).collect()))
    }

    fn has_roles(&self) -> bool {
        true
    }

    fn sequences(&self, blobs: &[NativeBlob]) -> Result<Vec<Sequence>, SourceError> {
        sequences::sequences(blobs)
    }

    fn database(&self, url: &str) -> Option<String> {
        Some(Endpoint::parse(url, None).ok()?.database().to_owned())
    }

    fn write_check_plan(&self) -> Option<&'static str> {
        Some(TABLE_PLAN)
    }

    fn check_writes(
        &self,
        url: &str,
        options: &ConnectOptions,
        marker: &str,
        checks: &mut Checks,
    ) -> Result<(), SourceError> {
        let endpoint = PostgresOptions::from(options).endpoint(&conninfo::resolve(url)?)?.for_writing();
        let mut session = Session::open(&endpoint, Side::Live)?;
        table_lifecycle(checks, self.live_target(url, options)?.as_ref(), &format!("public.{marker}"), &mut |sql| {
            session.batch(sql)
        })
    }

    fn advance_sequences(
        &self,
        blobs: &[NativeBlob],
        greatest: &mut dyn FnMut(&str, &str) -> Option<i64>,
    ) -> Result<Option<Vec<u8>>, SourceError> {
        sequences::advanced(blobs, greatest)
    }

    fn deferrable_classes(
        &self,
        blobs: &[NativeBlob],
        classes: &[&ClassSchema],
    ) -> Result<Option<Vec<String>>, SourceError> {
        crate::omission::deferrable_classes(blobs, classes).map(Some)
    }

    fn sql_writer(&self) -> Option<SqlWriter> {
        Some(export::write)
    }

    fn check_tools(&self, options: &ConnectOptions) -> Vec<ToolCheck> {
        let programs =
            options.tools.get(PG_DUMP).map_or_else(crate::blobs::installed_pg_dumps, |path| vec![path.clone()]);
        let mut versions: Vec<String> = programs.iter().filter_map(|program| version_of(program)).collect();
        versions.sort();
        versions.dedup();
        if !versions.is_empty() {
            return vec![ToolCheck { tool: PG_DUMP, message: versions.join(", "), remedy: None }];
        }
        let remedy = "Install postgresql-client in the server's version or newer, or name the program with --pg-dump.";
        let message = "not installed, so PostgreSQL can't be backed up".to_owned();
        vec![ToolCheck { tool: PG_DUMP, message, remedy: Some(remedy) }]
    }
}

impl From<&ConnectOptions> for PostgresOptions {
    fn from(options: &ConnectOptions) -> Self {
        Self {
            password: options.password.as_ref().map(|password| password.as_str().to_owned()),
            role: options.role.clone(),
            pg_dump: options.tools.get(PG_DUMP).cloned(),
            standby_behind_max: options.replica_lag_max,
            ..Self::default()
        }
    }
}

fn version_of(program: &Path) -> Option<String> {
    let mut command = Command::new(program);
    let output = command.arg("--version").env_remove("STRONGROOM_PASSPHRASE").stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace().find(|word| word.starts_with(|c: char| c.is_ascii_digit())).map(str::to_owned)
}
