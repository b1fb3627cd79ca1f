//! The streaming replication protocol: decoded WAL and keepalives from the server, and status updates to it.

use std::io;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend::{self, CopyData};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_journal::{Gap, Position};
use tokio_postgres::fallible_iterator::FallibleIterator as _;
use tokio_postgres::types::PgLsn;

use super::login::log_in;
use super::wire::{Frame, Wire, WireError};
use super::{RESPONSE_TIMEOUT, Stop};
use crate::endpoint::Endpoint;
use crate::session::{Session, pinned_settings};

/// The tag, two positions and a time precede the data of `XLogData`.
const DATA_OFFSET: usize = 25;

/// Prefixes of the SQLSTATEs that would recur at the same place: bad data, a program limit, missing WAL, corruption.
const PERMANENT: [&str; 4] = ["22", "54", "58P01", "XX"];

/// What the server streams.
pub(super) enum Event {
    /// One message of the plugin. For a commit, `position` is the end of its WAL record.
    Data { position: Position, text: Bytes, is_complete: bool },
    /// The server has sent every transaction that was committed before this position.
    Progress(Position),
}

/// Opens a replication connection to a session's server, with the settings that scans use.
pub(super) fn connect(session: &Session, endpoint: &Endpoint, slot: &str) -> Result<Wire, WireError> {
    let mut wire = Wire::connect(endpoint, session.route())?;
    log_in(&mut wire, &endpoint.config(&session.route().address), slot)?;
    wire.send(|out| frontend::query(&pinned_settings(session.version()), out))?;
    wire.wait_until_ready()?;
    Ok(wire)
}

/// The history file of a timeline; `None` if the server can't provide it.
pub(super) fn timeline_history(
    session: &Session,
    endpoint: &Endpoint,
    slot: &str,
    timeline: u32,
) -> Result<Option<String>, SourceError> {
    let read = connect(session, endpoint, slot).and_then(|mut wire| {
        wire.send(|out| frontend::query(&format!("TIMELINE_HISTORY {timeline}"), out))?;
        loop {
            match wire.receive() {
                Ok(Frame::Message(Message::DataRow(row))) => {
                    let content = row.ranges().last()?.flatten().and_then(|range| row.buffer().get(range));
                    return Ok(content.map(|it| String::from_utf8_lossy(it).into_owned()));
                }
                Ok(Frame::Message(Message::ReadyForQuery(_))) | Err(WireError::Server { .. }) => return Ok(None),
                other => drop(other?),
            }
        }
    });
    read.map_err(|error| lost(&endpoint.to_string(), &error))
}

/// A slot that is being streamed.
pub(super) struct Stream {
    wire: Wire,
    subject: String,
    /// The position in the last keepalive.
    received: Position,
    silence: Duration,
}

impl Stream {
    /// Streams the transactions that were committed after `from`, including those without row changes.
    pub(super) fn start(session: &Session, endpoint: &Endpoint, slot: &str, from: Position) -> Result<Self, Stop> {
        let from = PgLsn::from(from.0);
        let command = format!("START_REPLICATION SLOT {slot} LOGICAL {from} (\"include-timestamp\" 'on')");
        let started = connect(session, endpoint, slot).and_then(|mut wire| {
            wire.send(|out| frontend::query(&command, out))?;
            matches!(wire.receive()?, Frame::CopyBoth).then_some(wire).ok_or(WireError::Unexpected)
        });
        let subject = endpoint.to_string();
        let wire = started.map_err(|error| stop(&subject, &error))?;
        Ok(Self { wire, subject, received: Position(0), silence: Duration::ZERO })
    }

    /// Makes the server release the slot.
    pub(super) fn close(&mut self) {
        drop(self.wire.send(|out| {
            frontend::terminate(out);
            Ok(())
        }));
        // A server that is still sending reads nothing.
        while self.wire.fill(RESPONSE_TIMEOUT).is_ok_and(|has_arrived| has_arrived) {
            while self.wire.buffered().is_ok_and(|frame| frame.is_some()) {}
        }
    }

    /// The next event, if it has arrived completely.
    pub(super) fn buffered(&mut self) -> Result<Option<Event>, Stop> {
        self.parse().map_err(|error| stop(&self.subject, &error))
    }

    fn parse(&mut self) -> Result<Option<Event>, WireError> {
        let (data, is_complete) = match self.wire.buffered()? {
            None => return Ok(None),
            Some(Frame::Message(Message::CopyData(body))) => (body.into_bytes(), true),
            Some(Frame::Oversized(prefix)) => (prefix, false),
            Some(Frame::Message(Message::CopyDone | Message::CommandComplete(_))) => {
                return Err(io::Error::other("the server is shutting down").into());
            }
            Some(_) => return Err(WireError::Unexpected),
        };
        let [tag, position @ ..] = *data.first_chunk::<9>().ok_or(WireError::Unexpected)?;
        let position = Position(u64::from_be_bytes(position));
        match tag {
            b'w' if data.len() >= DATA_OFFSET => {
                Ok(Some(Event::Data { position, text: data.slice(DATA_OFFSET..), is_complete }))
            }
            b'k' => {
                self.received = position;
                if data.last() == Some(&1) {
                    self.wire.send(|out| status(out, position, None, false))?;
                }
                Ok(Some(Event::Progress(position)))
            }
            _ => Err(WireError::Unexpected),
        }
    }

    /// Waits for more input. Fails if the server has not answered [`Self::ping`] for too long.
    pub(super) fn fill(&mut self, wait: Duration) -> Result<(), SourceError> {
        let has_arrived = self.wire.fill(wait).map_err(|error| lost(&self.subject, &error))?;
        self.silence = if has_arrived { Duration::ZERO } else { self.silence + wait };
        if self.silence > RESPONSE_TIMEOUT {
            return Err(lost(&self.subject, &io::Error::from(io::ErrorKind::TimedOut)));
        }
        Ok(())
    }

    /// Requests a keepalive, and resets the server's `wal_sender_timeout`.
    pub(super) fn ping(&mut self) -> Result<(), SourceError> {
        self.wire.send(|out| status(out, self.received, None, true)).map_err(|error| lost(&self.subject, &error))
    }

    /// Advances the slot, and withdraws the flush position again.
    ///
    /// While a client has a flush position, the server may choose it as a synchronous standby, and does not shut down
    /// until that position reaches the end of the WAL.
    pub(super) fn acknowledge(&mut self, position: Position) -> Result<(), SourceError> {
        let sent = self.wire.send(|out| {
            status(out, self.received, Some(position), false)?;
            status(out, self.received, None, false)
        });
        sent.map_err(|error| lost(&self.subject, &error))
    }
}

/// Encodes a standby status update, without an apply position or a time.
fn status(out: &mut BytesMut, received: Position, flushed: Option<Position>, wants_reply: bool) -> io::Result<()> {
    let mut body = vec![b'r'];
    for field in [received.0, flushed.unwrap_or_default().0, 0, 0] {
        body.put_u64(field);
    }
    body.push(u8::from(wants_reply));
    CopyData::new(body.as_slice())?.write(out);
    Ok(())
}

fn stop(subject: &str, error: &WireError) -> Stop {
    match error {
        // The server's message may quote a row.
        WireError::Server { state, .. } if PERMANENT.iter().any(|prefix| state.starts_with(prefix)) => {
            Gap::log_lost(format!("the server failed to decode its WAL (SQLSTATE {state}): see its log")).into()
        }
        _ => lost(subject, error).into(),
    }
}

fn lost(subject: &str, cause: &dyn std::error::Error) -> SourceError {
    SourceError::engine(Code::SourceLost, subject, format!("the replication connection failed: {cause}")).advise(
        "The agent reconnects by itself. If this repeats, run `strongroom source set NAME --continuous --plan`.",
    )
}
