//! One connection to the server: statements, queries and `COPY` in both directions.
//!
//! Every session runs under fixed settings, so that text has the same meaning for any server, login or database. Once a
//! session has failed, it stays failed and reports that.

use std::io::Cursor;
use std::pin::{Pin, pin};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, CopyInSink, Error, Row, SimpleQueryMessage};

use super::driver::{Connected, Driver, Refusal};
use super::endpoint::Endpoint;
use super::failure::{Side, failed};
use super::names::quoted;
use super::pooler;
use super::raw_text::{self, RawText};
use super::route::Route;
use super::socket::Tail;

/// Bytes of `COPY … FROM STDIN` that are sent as one message.
const COPY_IN_BYTES: usize = 256 * 1024;

/// Settings under which text is the same on every server and for every login. `search_path` is empty so that every name
/// in values (`regclass` and its kin) is qualified.
const PINS: &str = "SET statement_timeout TO 0; SET search_path TO ''; SET lock_timeout TO 0;\
    SET TimeZone TO 'UTC'; SET DateStyle TO 'ISO, YMD'; SET IntervalStyle TO 'iso_8601'; SET extra_float_digits TO 1;\
    SET bytea_output TO 'hex'; SET lc_monetary TO 'C'; SET xmlbinary TO 'base64'; SET xmloption TO 'content';\
    SET quote_all_identifiers TO off; SET array_nulls TO on; SET standard_conforming_strings TO on;\
    SET row_security TO off; SET default_transaction_isolation TO 'read committed'; SET idle_in_transaction_session_timeout TO 0;\
    SET synchronize_seqscans TO off; SET max_parallel_workers_per_gather TO 0; SET jit TO off;\
    SET client_min_messages TO warning";

/// Timeouts that later versions added, with the first version that has each.
const LATER_TIMEOUTS: [(i32, &str); 2] = [(14, "idle_session_timeout"), (17, "transaction_timeout")];

/// Connections that the limits of the login and of the database still allow; NULL if neither applies.
const SPARE_CONNECTIONS: &str = "SELECT least(
        nullif(r.rolconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity a WHERE a.usesysid = r.oid),
        nullif(d.datconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity a WHERE a.datid = d.oid))
    FROM pg_roles r, pg_database d WHERE r.rolname = session_user AND d.datname = current_database() AND NOT r.rolsuper";

/// A server process counts against connection limits for a moment after its client has left.
pub(crate) const SLOT_ATTEMPTS: u32 = 10;
pub(crate) const SLOT_PAUSE: Duration = Duration::from_millis(100);

/// Waits without holding anything.
pub(crate) fn pause(time: Duration) {
    let (_keep, never) = sync_channel::<()>(0);
    let _ = never.recv_timeout(time);
}

/// The statements that pin the settings on a server of this major version.
pub(crate) fn pinned_settings(version: i32) -> String {
    let timeouts = LATER_TIMEOUTS.iter().filter(|(since, _)| version >= *since);
    let timeouts: Vec<String> = timeouts.map(|(_, name)| format!("SET {name} TO 0")).collect();
    format!("{PINS}; {}", timeouts.join("; "))
}

/// A connection.
pub(crate) struct Session {
    driver: Driver,
    client: Option<Client>,
    tail: Tail,
    route: Route,
    side: Side,
    subject: String,
    pid: i32,
    version: i32,
    is_ascii: bool,
    copy_error: Option<SqlState>,
    last_error: Option<SqlState>,
}

impl Session {
    /// Connects and pins the settings.
    pub(crate) fn open(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        Self::try_open(endpoint, side).map_err(|refusal| refusal.error)
    }

    /// As [`Session::open`], for callers that look at the SQLSTATE.
    pub(crate) fn try_open(endpoint: &Endpoint, side: Side) -> Result<Self, Refusal> {
        let mut session = Self::connect(endpoint, side)?;
        pooler::refuse_transaction_pooling(&mut session, endpoint)?;
        session.try_batch(&pinned_settings(session.version))?;
        if session.is_ascii {
            session.pass_bytes(true)?;
        }
        if let Some(role) = endpoint.role() {
            let next = format!("Make the login a member of the role (GRANT {} TO …), or omit --role.", quoted(role));
            session.batch(&format!("SET ROLE {}", quoted(role))).map_err(|error| error.advise(next))?;
        }
        Ok(session)
    }

    /// Connects without changing any setting.
    pub(super) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, Refusal> {
        let mut attempts = 1;
        let Connected { driver, client, route, tail, version, is_ascii, announced_pid } = loop {
            match Driver::connect(endpoint) {
                Err(Refusal { state: Some(SqlState::TOO_MANY_CONNECTIONS), .. }) if attempts < SLOT_ATTEMPTS => {
                    attempts += 1;
                    pause(SLOT_PAUSE);
                }
                connected => break connected?,
            }
        };
        let (subject, pid) = (endpoint.to_string(), announced_pid.unwrap_or_default());
        Ok(Self {
            driver,
            client: Some(client),
            tail,
            route,
            side,
            subject,
            pid,
            version,
            is_ascii,
            copy_error: None,
            last_error: None,
        })
    }

    /// Asks which server process runs this session's statements now, and remembers it. Returns whether that is another
    /// one than before, or than the one announced at login.
    pub(super) fn backend_changed(&mut self) -> Result<bool, SourceError> {
        let row = self.one("SELECT pg_catalog.pg_backend_pid()", &[])?;
        let pid = self.cell(&row, 0)?;
        Ok(std::mem::replace(&mut self.pid, pid) != pid)
    }

    /// Closes the connection if a later request takes longer than this.
    pub(crate) const fn set_response_timeout(&mut self, timeout: Duration) {
        self.driver.timeout = Some(timeout);
    }

    /// Switches between text in UTF-8 and the database's own bytes, unconverted.
    pub(crate) fn pass_bytes(&mut self, is_raw: bool) -> Result<(), SourceError> {
        self.is_ascii = is_raw;
        self.batch(if is_raw { "SET client_encoding TO 'SQL_ASCII'" } else { "SET client_encoding TO 'UTF8'" })
    }

    /// Notes that a rollback will take back [`Self::pass_bytes`].
    pub(crate) const fn forget_raw_bytes(&mut self) {
        self.is_ascii = false;
    }

    /// How many more connections the limits of login and database allow.
    pub(crate) fn spare_connections(&mut self) -> Result<usize, SourceError> {
        let rows = self.rows(SPARE_CONNECTIONS, &[])?;
        let spare: Option<i64> = rows.first().map(|row| self.cell(row, 0)).transpose()?.flatten();
        Ok(spare.map_or(usize::MAX, |spare| usize::try_from(spare).unwrap_or(0)))
    }

    /// The first column of a query's rows, as text.
    pub(crate) fn texts(&mut self, sql: &str) -> Result<Vec<String>, SourceError> {
        let rows = self.rows(sql, &[])?;
        rows.iter().map(|row| self.text(row, 0)).collect()
    }

    /// The server's process that serves this session.
    pub(crate) const fn pid(&self) -> i32 {
        self.pid
    }

    /// The server's major version.
    pub(crate) const fn version(&self) -> i32 {
        self.version
    }

    /// How the session gets to its server.
    pub(crate) const fn route(&self) -> &Route {
        &self.route
    }

    /// Whether the database holds bytes in no known encoding, which are passed on as they are.
    pub(crate) const fn is_ascii(&self) -> bool {
        self.is_ascii
    }

    /// Whether the connection has broken.
    pub(crate) const fn is_broken(&self) -> bool {
        !self.driver.is_open() || self.client.is_none()
    }

    /// Runs statements without parameters, parted by semicolons.
    pub(crate) fn batch(&mut self, sql: &str) -> Result<(), SourceError> {
        self.try_batch(sql).map_err(|refusal| refusal.error)
    }

    /// As [`Session::batch`], for callers that look at the SQLSTATE.
    pub(crate) fn try_batch(&mut self, sql: &str) -> Result<(), Refusal> {
        let Some(client) = &self.client else { return Err(Refusal { state: None, error: self.lost() }) };
        let sql = if self.is_ascii { raw_text::sendable(sql, "SQL_ASCII") } else { sql.into() };
        let answer = self.driver.drive(client.batch_execute(&sql));
        answer.map_err(|error| Refusal { state: error.code().cloned(), error: self.fail(error) })
    }

    /// The name of the database, which a pooler may offer under another.
    pub(crate) fn database(&mut self) -> Result<String, SourceError> {
        let row = self.one("SELECT current_database()", &[])?;
        self.text(&row, 0)
    }

    /// Why the server refused the rows of the last `COPY FROM`, if it did.
    pub(crate) const fn take_copy_error(&mut self) -> Option<SqlState> {
        self.copy_error.take()
    }

    /// The SQLSTATE of the last failure since this was last called.
    pub(crate) const fn take_last_error(&mut self) -> Option<SqlState> {
        self.last_error.take()
    }

    /// The server's warnings about each `GRANT` and `REVOKE` that had no effect, but for those about single columns.
    pub(crate) fn ignored_grants(&self) -> impl Iterator<Item = &String> {
        self.driver.ignored_grants.iter().filter(|warning| !warning.contains(" for column "))
    }

    /// Runs statements inside the open transaction and undoes them. Returns the server's refusal, if it refused.
    pub(crate) fn probe(&mut self, sql: &str) -> Result<Option<Refusal>, SourceError> {
        let refusal = self.try_batch(&format!("SAVEPOINT probe; {sql}")).err();
        self.batch("ROLLBACK TO probe; RELEASE probe")?;
        Ok(refusal)
    }

    /// Runs a query. Parameters carry their types, so that one round trip is enough.
    pub(crate) fn rows(
        &mut self,
        sql: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Vec<Row>, SourceError> {
        let Some(client) = &self.client else { return Err(self.lost()) };
        let answer = self.driver.drive(client.query_typed(sql, parameters));
        answer.map_err(|error| self.fail(error))
    }

    /// Runs statements, and returns their rows as text. The inner error is the request's.
    pub(crate) fn simple_query(&mut self, sql: &str) -> Result<Result<Vec<SimpleQueryMessage>, Error>, SourceError> {
        let Some(client) = &self.client else { return Err(self.lost()) };
        Ok(self.driver.drive(client.simple_query(sql)))
    }

    /// Runs a query that gives one row.
    pub(crate) fn one(&mut self, sql: &str, parameters: &[(&(dyn ToSql + Sync), Type)]) -> Result<Row, SourceError> {
        self.rows(sql, parameters)?
            .pop()
            .ok_or_else(|| SourceError::engine(Code::SourceFailed, self.subject.clone(), "a query returned no row"))
    }

    /// One value of a row.
    pub(crate) fn cell<'a, T: tokio_postgres::types::FromSql<'a>>(
        &self,
        row: &'a Row,
        at: usize,
    ) -> Result<T, SourceError> {
        row.try_get(at).map_err(|error| failed(self.side, &self.subject, error))
    }

    /// The text of a row at this place, whatever bytes it holds; empty for NULL.
    pub(crate) fn text(&self, row: &Row, at: usize) -> Result<String, SourceError> {
        Ok(self.decode(self.cell::<Option<RawText<'_>>>(row, at)?.map_or(&[][..], |text| text.0)))
    }

    /// Bytes of the database as text. If it is in no known encoding, [`Session::batch`] turns the text back into just
    /// these bytes; else they are UTF-8, but for names that were given in databases of another encoding.
    pub(crate) fn decode(&self, bytes: &[u8]) -> String {
        if self.is_ascii { raw_text::from_bytes(bytes) } else { String::from_utf8_lossy(bytes).into_owned() }
    }

    /// Runs `COPY … TO STDOUT` and hands on its bytes as they come. Returns the number of rows that the server says it
    /// sent. After an error of the consumer the session is broken, since the rest of the answer is not waited for.
    pub(crate) fn copy_out(
        &mut self,
        sql: &str,
        consume: &mut dyn FnMut(&[u8]) -> Result<(), SourceError>,
    ) -> Result<Option<u64>, SourceError> {
        let Some(client) = &self.client else { return Err(self.lost()) };
        let mut refused = None;
        let answer = self.driver.drive(async {
            let mut stream = pin!(client.copy_out(sql).await?);
            while let Some(message) = stream.next().await {
                if let Err(error) = consume(&message?) {
                    refused = Some(error);
                    return Ok(());
                }
            }
            // The completion tag and the readiness follow; the library calls them unexpected, but for errors.
            for _ in 0..2 {
                if let Some(Err(error)) = stream.next().await
                    && (error.is_closed() || error.as_db_error().is_some())
                {
                    return Err(error);
                }
            }
            Ok(())
        });
        if let Some(error) = refused {
            self.client = None;
            self.driver.cut();
            return Err(error);
        }
        answer.map_err(|error| self.fail(error))?;
        Ok(self.tail.copied_rows())
    }

    /// Begins `COPY … FROM STDIN`.
    pub(crate) fn copy_in(&mut self, sql: &str) -> Result<CopyIn<'_>, SourceError> {
        let Some(client) = &self.client else { return Err(self.lost()) };
        let opened = self.driver.drive(client.copy_in::<_, Cursor<Vec<u8>>>(sql));
        let sink = Box::pin(opened.map_err(|error| self.fail(error))?);
        Ok(CopyIn { session: self, sink, buffer: Vec::with_capacity(COPY_IN_BYTES * 2) })
    }

    /// Ends the session politely.
    pub(crate) fn close(&mut self) {
        self.client = None;
        self.driver.close();
    }

    /// A failure of this session as the caller's error.
    pub(crate) fn fail(&mut self, error: Error) -> SourceError {
        self.last_error = error.code().cloned();
        failed(self.side, &self.subject, error)
    }

    fn lost(&self) -> SourceError {
        SourceError::engine(Code::SourceLost, self.subject.clone(), "the connection to the server is closed")
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}

/// A `COPY … FROM STDIN` under way. Dropping it makes the server fail the `COPY`.
pub(crate) struct CopyIn<'s> {
    session: &'s mut Session,
    sink: Pin<Box<CopyInSink<Cursor<Vec<u8>>>>>,
    buffer: Vec<u8>,
}

impl<'s> CopyIn<'s> {
    /// Where the next bytes are put; [`CopyIn::passed`] then sends them when there are enough.
    pub(crate) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Sends what was put into the buffer, if it is enough for a message.
    #[inline]
    pub(crate) fn passed(&mut self) -> Result<(), SourceError> {
        if self.buffer.len() < COPY_IN_BYTES { Ok(()) } else { self.send() }
    }

    fn send(&mut self) -> Result<(), SourceError> {
        let full = std::mem::replace(&mut self.buffer, Vec::with_capacity(COPY_IN_BYTES * 2));
        let sent = self.session.driver.drive(self.sink.send(Cursor::new(full)));
        sent.map_err(|error| self.session.fail(error))
    }

    /// Ends the `COPY` and returns the session and the number of rows that the server took.
    pub(crate) fn finish(mut self) -> Result<(&'s mut Session, u64), SourceError> {
        if !self.buffer.is_empty() {
            self.send()?;
        }
        let Self { session, mut sink, .. } = self;
        let taken = session.driver.drive(sink.as_mut().finish());
        session.copy_error = taken.as_ref().err().and_then(Error::code).cloned();
        taken.map_err(|error| session.fail(error)).map(|taken| (session, taken))
    }
}
