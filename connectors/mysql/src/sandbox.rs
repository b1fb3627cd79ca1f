//! Throwaway MariaDB and MySQL servers. They listen on a Unix socket in a private directory only.

mod installation;

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use strongroom_connector::ConnectOptions;
use strongroom_connector::comparison::Difference;
use strongroom_connector::sandbox::query::QuerySession;
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch, StopSignal};
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_connector::target::PRIVILEGES;

use self::installation::Installation;
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::quote;
use crate::session::Session;

/// Scheduled events of the restored database must not change it.
const SETTINGS: [&str; 4] =
    ["--skip-networking", "--event-scheduler=OFF", "--max-allowed-packet=1G", "--innodb-buffer-pool-size=512M"];

const MYSQL_SETTINGS: [&str; 3] = ["--loose-mysqlx=OFF", "--skip-log-bin", "--secure-file-priv=NULL"];

pub(crate) struct MysqlSandboxes;

impl Sandboxes for MysqlSandboxes {
    fn describe(&self, request: &SandboxRequest<'_>) -> Result<String, SourceError> {
        let product = if Installation::find(request)?.installer.is_some() { "MariaDB" } else { "MySQL" };
        Ok(format!("a temporary {product} server"))
    }

    fn start(&self, request: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError> {
        let (data, socket) = (option("--datadir=", &scratch.path().join("data")), scratch.path().join("mysql.sock"));
        let Installation { server, installer } = Installation::find(request)?;
        let case = crate::query::folds_names(request.metadata).then_some("--lower-case-table-names=1");
        let mut install = Command::new(installer.as_ref().unwrap_or(&server));
        install.arg("--no-defaults").arg(&data).args(case);
        scratch.run(match installer {
            Some(_) => install.args(["--auth-root-authentication-method=normal", "--skip-test-db", "--force"]),
            None => install.args(["--initialize-insecure", "--innodb-doublewrite=OFF"]),
        })?;
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let (database, path) = (encoded(&request.metadata.database), encoded(&socket.to_string_lossy()));
        // Neither the operator's option file nor MYSQL_PWD applies to this server.
        let url = format!("mysql://root@localhost/{database}?socket={path}&password=&defaults-file=/dev/null");
        let endpoint = Endpoint::parse(&url, None)?;
        let mut server = Command::new(server);
        server.arg("--no-defaults").arg(data).arg(option("--socket=", &socket)).args(SETTINGS).args(case);
        server.args(MYSQL_SETTINGS.iter().filter(|_| installer.is_none()));
        let is_ready = || socket.exists() && Session::open_server(&endpoint, Side::Target).is_ok();
        scratch.serve(&mut server, StopSignal::Kill, is_ready)?;
        Ok(url)
    }

    fn exists(&self, url: &str, options: &ConnectOptions) -> Result<bool, SourceError> {
        let endpoint = Endpoint::parse(url, options.password.as_ref())?;
        let databases = Session::open_server(&endpoint, Side::Target)?.rows("SHOW DATABASES")?;
        // Some servers ignore the case of database names.
        Ok(databases.iter().any(|row| row.text(0).to_lowercase() == endpoint.database.to_lowercase()))
    }

    fn remove(&self, url: &str, options: &ConnectOptions) -> Result<(), SourceError> {
        let endpoint = Endpoint::parse(url, options.password.as_ref())?;
        let sql = format!("DROP DATABASE IF EXISTS {}", quote::name(&endpoint.database));
        Ok(Session::open_server(&endpoint, Side::Target)?.execute(sql)?)
    }

    fn read_only_session(&self, url: &str) -> Result<Box<dyn QuerySession>, SourceError> {
        crate::query::open(url)
    }

    fn match_source(
        &self,
        source: &SourceMetadata,
        session: &mut dyn QuerySession,
    ) -> Result<Vec<String>, SourceError> {
        crate::query::match_source(source, session)
    }

    fn query(
        &self,
        url: &str,
        options: &ConnectOptions,
        sql: &str,
        timeout: Duration,
    ) -> Result<Option<String>, SourceError> {
        let mut session = Session::open(&Endpoint::parse(url, options.password.as_ref())?, Side::Target)?;
        let limit = if session.server.is_mariadb {
            format!("max_statement_time = {}", timeout.as_secs_f64())
        } else {
            format!("max_execution_time = {}", timeout.as_millis())
        };
        session.execute(format!("SET SESSION {limit}, sql_select_limit = 1"))?;
        Ok(session.rows(sql)?.first().filter(|row| row.bytes(0).is_some()).map(|row| row.text(0)))
    }

    fn privilege_problems(&self, _: &[Difference], findings: &[Finding]) -> Option<Vec<String>> {
        Some(findings.iter().filter(|it| it.subject == PRIVILEGES).map(|it| it.message.clone()).collect())
    }
}

/// Creates a login without any rights in a sandbox, and returns its URL. The name must need no quoting.
pub(crate) fn create_named_login(admin_url: &str, name: &str) -> Result<String, SourceError> {
    Session::open_server(&Endpoint::parse(admin_url, None)?, Side::Target)?
        .execute(format!("CREATE USER {name}@localhost"))?;
    Ok(admin_url.replacen("//root@", &format!("//{name}@"), 1))
}

fn option(name: &str, path: &Path) -> OsString {
    let mut option = OsString::from(name);
    option.push(path);
    option
}
