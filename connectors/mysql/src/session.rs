//! One connection with a blocking interface, and the settings that make values identical on every server.
//!
//! Each session has its own single-threaded runtime, so no row crosses threads.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use mysql_async::binlog::events::Event;
use mysql_async::prelude::Queryable as _;
use mysql_async::{BinlogStream, BinlogStreamRequest, Conn, DriverError, Error, OptsBuilder, Row, Value};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio::runtime::{Builder, Runtime};

use crate::endpoint::{Address, Endpoint};
use crate::failure::{Failure, Side, number};
use crate::quote;
use crate::server::Server;
use crate::tls::Mode;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SETUP_TIMEOUT: Duration = Duration::from_mins(1);
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const BINLOG_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The protocol's limit. The server enforces its own.
const PACKET_BYTES_MAX: usize = 1 << 30;

/// The settings under which values are read and written. The SQL mode is not strict, because a table may hold values
/// that only such a mode accepts; every write is verified by reading it back.
pub(crate) const VALUE_SETTINGS: &str =
    "SET NAMES utf8mb4, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'";

/// Overrides server defaults that would truncate results or end a long run.
const LIMITS: &str = "SET SESSION autocommit = 1, sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, \
    sql_big_selects = 1, sql_safe_updates = 0, sql_auto_is_null = 0, completion_type = 0, wait_timeout = 86400, \
    net_write_timeout = 86400, net_read_timeout = 3600; SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";
const MARIADB_LIMITS: &str = "SET SESSION max_statement_time = 0, idle_transaction_timeout = 0, \
    idle_readonly_transaction_timeout = 0, idle_write_transaction_timeout = 0, system_versioning_asof = DEFAULT";
const MYSQL_LIMITS: &str =
    "SET SESSION max_execution_time = 0 /*!80030 , show_gipk_in_create_table_and_information_schema = 1 */";

/// A row of a catalog query.
#[derive(Debug)]
pub(crate) struct TextRow(Row);

impl TextRow {
    /// A column's bytes; `None` for NULL.
    pub(crate) fn bytes(&self, at: usize) -> Option<&[u8]> {
        match self.0.as_ref(at)? {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// A column's text; empty for NULL.
    pub(crate) fn text(&self, at: usize) -> String {
        String::from_utf8_lossy(self.bytes(at).unwrap_or_default()).into_owned()
    }

    pub(crate) fn number<N: std::str::FromStr>(&self, at: usize) -> Option<N> {
        self.text(at).parse().ok()
    }

    /// The position of the first column that has one of these names.
    pub(crate) fn position(&self, names: &[&str]) -> Option<usize> {
        self.0.columns_ref().iter().position(|column| names.contains(&column.name_str().as_ref()))
    }
}

/// A connection.
pub(crate) struct Session {
    /// `None` once it is lost or abandoned.
    connection: Option<Conn>,
    runtime: Runtime,
    side: Side,
    subject: String,
    pub(crate) server: Server,
    /// Limits each request.
    pub(crate) timeout: Option<Duration>,
}

impl Session {
    /// Connects and selects the endpoint's database.
    pub(crate) fn open(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let mut session = Self::open_server(endpoint, side)?;
        session.select(&endpoint.database)?;
        Ok(session)
    }

    /// Opens up to `count` further connections; fewer if the server or the login has a connection limit.
    pub(crate) fn open_more(endpoint: &Endpoint, side: Side, count: usize) -> Result<Vec<Self>, Failure> {
        let mut sessions = Vec::new();
        while sessions.len() < count {
            match Self::open(endpoint, side) {
                Err(failure) if failure.is(&number::TOO_MANY_CONNECTIONS) => break,
                opened => sessions.push(opened?),
            }
        }
        Ok(sessions)
    }

    /// Connects without selecting a database.
    pub(crate) fn open_server(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let subject = endpoint.to_string();
        if let Some((name, path)) = endpoint.tls.files().find(|(_, path)| std::fs::File::open(path).is_err()) {
            let error = SourceError::engine(Code::SourceTls, subject, format!("can't read {}", path.display()));
            return Err(error.advise(format!("Correct {name} in the URL, or the file's permissions.")).into());
        }
        let runtime = Builder::new_current_thread().enable_io().enable_time().build().map_err(|error| {
            SourceError::engine(Code::Internal, &subject, format!("failed to start the async runtime: {error}"))
        })?;
        let connection = wait(&runtime, CONNECT_TIMEOUT, connect(endpoint))
            .map_err(|error| Failure::new(Side::Connect, &subject, error))?;
        let mut session = Self {
            connection: Some(connection),
            runtime,
            side,
            subject,
            server: Server::default(),
            timeout: Some(SETUP_TIMEOUT),
        };
        session.server = Server::new(&session.value("SELECT VERSION()")?);
        if !session.server.is_supported() {
            let message = format!("{} is not supported", session.server.name());
            let error = SourceError::engine(Code::SourceVersion, &session.subject, message);
            return Err(error.advise("Upgrade the server to MySQL 8.0, MariaDB 10.6 or later.").into());
        }
        let own = if session.server.is_mariadb { MARIADB_LIMITS } else { MYSQL_LIMITS };
        session.execute(format!("{VALUE_SETTINGS}; {LIMITS}; {own}"))?;
        session.timeout = None;
        Ok(session)
    }

    /// Makes a database the default one.
    pub(crate) fn select(&mut self, database: &str) -> Result<(), Failure> {
        self.execute(format!("USE {}", quote::name(database)))
    }

    /// Limits the wait for table and row locks.
    pub(crate) fn set_lock_wait(&mut self, wait: Duration) -> Result<(), Failure> {
        let seconds = wait.as_secs().max(1);
        self.execute(format!("SET SESSION lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}"))
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.connection.is_some()
    }

    /// Runs one or more statements and discards their results.
    pub(crate) fn execute(&mut self, sql: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.request(async |connection| connection.query_drop(sql.as_ref()).await)
    }

    /// Runs a statement that the server may refuse. Returns its reason if it did.
    pub(crate) fn attempt(&mut self, sql: impl AsRef<[u8]>) -> Result<Option<String>, SourceError> {
        self.execute(sql).err().map(Failure::reason).transpose()
    }

    pub(crate) fn rows(&mut self, sql: &str) -> Result<Vec<TextRow>, Failure> {
        let rows: Vec<Row> = self.request(async |connection| connection.query(sql).await)?;
        Ok(rows.into_iter().map(TextRow).collect())
    }

    /// The rows of a query that the server may refuse; `None` if it did.
    pub(crate) fn optional_rows(&mut self, sql: &str) -> Result<Option<Vec<TextRow>>, SourceError> {
        self.rows(sql).map(Some).or_else(|failure| failure.reason().map(|_| None))
    }

    /// The first column of the first row; empty if there is none.
    pub(crate) fn value(&mut self, sql: &str) -> Result<String, Failure> {
        Ok(self.rows(sql)?.first().map_or_default(|row| row.text(0)))
    }

    /// Those of these global variables that the server has.
    pub(crate) fn variables(&mut self, names: &[&str]) -> Result<BTreeMap<String, String>, Failure> {
        let rows = self.rows(&format!("SHOW GLOBAL VARIABLES WHERE variable_name IN ('{}')", names.join("', '")))?;
        Ok(rows.iter().map(|row| (row.text(0), row.text(1))).collect())
    }

    /// The server's clock, in Unix seconds.
    pub(crate) fn unix_time(&mut self) -> Result<u64, Failure> {
        Ok(self.value("SELECT UNIX_TIMESTAMP()")?.parse().unwrap_or(0))
    }

    /// The warnings of the last statement, by number and message.
    pub(crate) fn warnings(&mut self) -> Result<Vec<(u16, String)>, Failure> {
        if self.connection.as_ref().is_none_or(|connection| connection.get_warnings() == 0) {
            return Ok(Vec::new());
        }
        Ok(self.rows("SHOW WARNINGS")?.iter().map(|row| (row.number(1).unwrap_or(0), row.text(2))).collect())
    }

    /// Passes on the rows of a query as they arrive. An error of `take` ends the connection, because the protocol can't
    /// cancel a result.
    pub(crate) fn stream(
        &mut self,
        sql: &[u8],
        take: &mut dyn FnMut(&TextRow) -> Result<(), SourceError>,
    ) -> Result<(), Failure> {
        let stopped = self.request(async |connection| {
            let mut result = connection.query_iter(sql).await?;
            while let Some(row) = result.next().await? {
                if let Err(error) = take(&TextRow(row)) {
                    return Ok(Some(error));
                }
            }
            Ok(None)
        })?;
        let Some(error) = stopped else { return Ok(()) };
        self.connection = None;
        Err(error.into())
    }

    /// Turns the connection into a stream of binlog events.
    pub(crate) fn dump(mut self, request: BinlogStreamRequest<'_>) -> Result<Dump, Failure> {
        let connection = self.connection.take().ok_or(Error::Driver(DriverError::ConnectionClosed));
        let stream = self.wait_for_binlog(async { connection?.get_binlog_stream(request).await })?;
        Ok(Dump { stream, session: self })
    }

    fn wait_for_binlog<T>(&self, reply: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
        wait(&self.runtime, BINLOG_TIMEOUT, reply).map_err(|error| Failure::new(self.side, &self.subject, error))
    }

    pub(crate) fn request<T>(
        &mut self,
        request: impl AsyncFnOnce(&mut Conn) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let result = match &mut self.connection {
            Some(connection) if let Some(timeout) = self.timeout => wait(&self.runtime, timeout, request(connection)),
            Some(connection) => self.runtime.block_on(request(connection)),
            None => Err(DriverError::ConnectionClosed.into()),
        };
        result.map_err(|error| {
            if !matches!(error, Error::Server(_)) {
                self.connection = None;
            }
            Failure::new(self.side, &self.subject, error)
        })
    }
}

impl Drop for Session {
    /// Rolls back and disconnects, so that locks are free on return and the server logs no aborted connection.
    fn drop(&mut self) {
        let Some(mut connection) = self.connection.take() else { return };
        let close = async {
            connection.query_drop("ROLLBACK; DO RELEASE_ALL_LOCKS()").await?;
            connection.disconnect().await
        };
        let _ = self.runtime.block_on(async { tokio::time::timeout(DISCONNECT_TIMEOUT, close).await });
    }
}

/// A connection on which the server sends its binlog.
pub(crate) struct Dump {
    stream: BinlogStream,
    /// Provides the runtime.
    session: Session,
}

impl Dump {
    /// `None` at the end of the log.
    pub(crate) fn next_event(&mut self) -> Result<Option<Event>, Failure> {
        self.session.wait_for_binlog(self.stream.try_next())
    }

    /// The next event of a stream that has no end; `None` if there is none within the timeout.
    pub(crate) fn poll_event(&mut self, timeout: Duration) -> Result<Option<Event>, Failure> {
        let Self { stream, session } = self;
        let reply = session.runtime.block_on(async { tokio::time::timeout(timeout, stream.try_next()).await });
        let event = reply.ok().map(|reply| reply?.ok_or(Error::Driver(DriverError::ConnectionClosed)));
        event.transpose().map_err(|error| Failure::new(session.side, &session.subject, error))
    }
}

fn wait<T>(runtime: &Runtime, timeout: Duration, reply: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    runtime
        .block_on(async { tokio::time::timeout(timeout, reply).await })
        .unwrap_or_else(|_| Err(std::io::Error::from(std::io::ErrorKind::TimedOut).into()))
}

async fn connect(endpoint: &Endpoint) -> Result<Conn, Error> {
    let options = OptsBuilder::default()
        .user(Some(&endpoint.user))
        .pass(endpoint.password.as_ref().map(|password| password.as_str()))
        .prefer_socket(false)
        .max_allowed_packet(Some(PACKET_BYTES_MAX))
        .wait_timeout(Some(0))
        .connect_attribute("program_name", "strongroom");
    let options = match &endpoint.address {
        Address::Socket(path) => return Conn::new(options.socket(Some(path.to_string_lossy()))).await,
        Address::Tcp { host, port } => options.ip_or_hostname(host).tcp_port(*port).tcp_keepalive(Some(KEEPALIVE)),
    };
    match Conn::new(options.clone().ssl_opts(endpoint.tls.client_options())).await {
        Err(Error::Driver(DriverError::NoClientSslFlagFromServer)) if endpoint.tls.mode == Mode::Preferred => {
            Conn::new(options).await
        }
        connected => connected,
    }
}

/// Waits before a retry.
pub(crate) fn pause(time: Duration) {
    let (_keep, never) = std::sync::mpsc::sync_channel::<()>(0);
    let _ = never.recv_timeout(time);
}
