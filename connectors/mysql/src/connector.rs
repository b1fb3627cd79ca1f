//! The connector for `mysql://` and `mariadb://` URLs.

use strongroom_connector::WriteAccess;
use strongroom_connector::checks::{Checks, TABLE_PLAN, table_lifecycle};
use strongroom_connector::dump::DumpLoader;
use strongroom_connector::export::SqlWriter;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::log::TransactionLog;
use strongroom_connector::paths::missing_file;
use strongroom_connector::sandbox::Sandboxes;
use strongroom_connector::source::{NativeBlob, Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::record::ClassSchema;

use crate::endpoint::{Endpoint, has_scheme};
use crate::failure::Side;
use crate::import::MysqlDumps;
use crate::log::MysqlLog;
use crate::sandbox::MysqlSandboxes;
use crate::session::Session;
use crate::{ENGINE, MysqlLive, MysqlSource, MysqlTarget, export};

/// MySQL and MariaDB. The server says which of the two it is; both URL schemes work for either.
#[derive(Clone, Copy, Debug)]
pub struct MysqlConnector;

impl Connector for MysqlConnector {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn url_form(&self) -> &'static str {
        "mysql://USER@HOST/DATABASE"
    }

    fn accepts(&self, url: &str) -> bool {
        has_scheme(url)
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(MysqlSource::new(url, options.into())?))
    }

    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(MysqlTarget::new(url, options.into())?))
    }

    fn live_target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Ok(Box::new(MysqlLive::new(url, &options.into())?))
    }

    fn transaction_log(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn TransactionLog>, SourceError> {
        Ok(Box::new(MysqlLog::new(url, options.into())?))
    }

    fn sandboxes(&self) -> Option<&dyn Sandboxes> {
        Some(&MysqlSandboxes)
    }

    fn dump_loader(&self) -> Option<&dyn DumpLoader> {
        Some(&MysqlDumps)
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        Ok(Endpoint::parse(url, None)?.stored_url())
    }

    fn warnings(&self, url: &str) -> Vec<String> {
        let Ok(endpoint) = Endpoint::parse(url, None) else { return Vec::new() };
        let unencrypted = "the URL disables TLS, so anyone on the network path can read and alter the records. \
                           Remove ssl-mode, or better set ssl-mode=verify-identity";
        let unencrypted = (endpoint.tls.is_disabled() && !endpoint.is_local()).then(|| unencrypted.to_owned());
        let missing = endpoint.tls.files().map(|(_, path)| path).filter(|path| !path.exists());
        missing.map(missing_file).chain(unencrypted).collect()
    }

    fn server(&self, url: &str) -> Result<Option<String>, SourceError> {
        Ok(Some(Endpoint::parse(url, None)?.address.to_string()))
    }

    fn database(&self, url: &str) -> Option<String> {
        Some(Endpoint::parse(url, None).ok()?.database)
    }

    fn write_access(&self, url: &str, options: &ConnectOptions) -> Result<WriteAccess, SourceError> {
        let endpoint = Endpoint::parse(url, options.password.as_ref())?;
        // This view includes the privileges of active roles. A database without tables is no evidence.
        let may_write = Session::open(&endpoint, Side::Target)?.value(
            "SELECT COALESCE(MAX(PRIVILEGES LIKE '%update%'), 1) FROM information_schema.COLUMNS \
             WHERE TABLE_SCHEMA = DATABASE()",
        )?;
        if may_write == "1" {
            return Ok(WriteAccess::Allowed);
        }
        let pattern = endpoint.database.replace('`', "``").replace('_', "\\_").replace('%', "\\%");
        Ok(WriteAccess::ReadOnly(vec![
            "CREATE USER restore IDENTIFIED BY 'change-me';".to_owned(),
            format!("GRANT ALL ON `{pattern}`.* TO restore;"),
            format!("GRANT ALL ON `{pattern}\\_%`.* TO restore;"),
        ]))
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
        let mut session = Session::open(&Endpoint::parse(url, options.password.as_ref())?, Side::Target)?;
        table_lifecycle(checks, self.live_target(url, options)?.as_ref(), marker, &mut |sql| Ok(session.execute(sql)?))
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
}
