//! Sends and receives protocol messages on a replication connection, which `tokio-postgres` does not support.

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use postgres_protocol::message::backend::{COPY_DATA_TAG, ErrorResponseBody, Header, Message};
use postgres_protocol::message::frontend;
use strongroom_journal::ENTRY_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::fallible_iterator::FallibleIterator as _;

use super::RESPONSE_TIMEOUT;
use crate::endpoint::Endpoint;
use crate::route::Route;
use crate::socket::{NoSocket, Socket, Tail};
use crate::tls::Way;

const READ_BYTES: usize = 64 << 10;
const HEADER_BYTES: usize = 5;

/// What is kept of an oversized message: enough for the table's name.
const PREFIX_BYTES: usize = 1024;

/// `postgres-protocol` does not parse `CopyBothResponse`.
const COPY_BOTH_TAG: u8 = b'W';

/// A failure of a replication connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum WireError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{message} (SQLSTATE {state})")]
    Server { state: String, message: String },
    #[error("the server sent an unexpected message")]
    Unexpected,
    #[error("the server's authentication method is not supported")]
    Method,
    #[error("the server did not use channel binding, which the URL requires")]
    NoChannelBinding,
}

/// A message from the server, other than an error or a notice.
pub(super) enum Frame {
    Message(Message),
    /// Streaming has started.
    CopyBoth,
    /// The beginning of a `CopyData` message that is too large for the journal. The rest is discarded.
    Oversized(Bytes),
}

/// A connection with blocking calls.
pub(super) struct Wire {
    socket: Socket,
    runtime: Runtime,
    input: BytesMut,
    /// The bytes of an oversized message that are still to be discarded.
    discard: usize,
}

impl Wire {
    /// Connects to the same server as an ordinary session, and as securely.
    pub(super) fn connect(endpoint: &Endpoint, route: &Route) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_io().enable_time().build()?;
        let way = if route.is_encrypted { Way::Tls } else { Way::Clear };
        let connect = Socket::connect(&route.address, way, endpoint, Tail::default());
        match runtime.block_on(async { timeout(endpoint.connect_wait(), connect).await })? {
            Ok(socket) => Ok(Self { socket, runtime, input: BytesMut::new(), discard: 0 }),
            Err(NoSocket::Io(error)) => Err(error),
            Err(NoSocket::Tls(error)) => Err(io::Error::other(error)),
        }
    }

    pub(super) const fn socket(&self) -> &Socket {
        &self.socket
    }

    /// Sends the messages that `write` encodes.
    pub(super) fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> io::Result<()> {
        let mut output = BytesMut::new();
        write(&mut output)?;
        let send = async {
            self.socket.write_all(&output).await?;
            self.socket.flush().await
        };
        self.runtime.block_on(async { timeout(RESPONSE_TIMEOUT, send).await })?
    }

    /// Waits for more input, and returns whether any arrived.
    pub(super) fn fill(&mut self, wait: Duration) -> io::Result<bool> {
        if self.input.capacity() == self.input.len() {
            self.input.reserve(READ_BYTES);
        }
        match self.runtime.block_on(async { timeout(wait, self.socket.read_buf(&mut self.input)).await }) {
            Ok(Ok(0)) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
            Ok(read) => read.map(|_| true),
            Err(_) => Ok(false),
        }
    }

    /// The next message, if it has arrived completely.
    pub(super) fn buffered(&mut self) -> Result<Option<Frame>, WireError> {
        loop {
            let discarded = self.discard.min(self.input.len());
            self.input.advance(discarded);
            self.discard -= discarded;
            let Some(header) = Header::parse(&self.input)? else { return Ok(None) };
            let length = header.len().unsigned_abs() as usize + 1;
            if header.tag() == COPY_BOTH_TAG {
                self.discard = length;
                return Ok(Some(Frame::CopyBoth));
            }
            if length > ENTRY_BYTES_MAX {
                if header.tag() != COPY_DATA_TAG {
                    return Err(WireError::Unexpected);
                }
                let Some(prefix) = self.input.get(HEADER_BYTES..PREFIX_BYTES) else { return Ok(None) };
                self.discard = length;
                return Ok(Some(Frame::Oversized(Bytes::copy_from_slice(prefix))));
            }
            match Message::parse(&mut self.input)? {
                Some(Message::NoticeResponse(_) | Message::ParameterStatus(_)) => {}
                Some(Message::ErrorResponse(body)) => return Err(server_error(&body)),
                message => return Ok(message.map(Frame::Message)),
            }
        }
    }

    /// Waits for the next message.
    pub(super) fn receive(&mut self) -> Result<Frame, WireError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(frame);
            }
            if !self.fill(RESPONSE_TIMEOUT)? {
                return Err(io::Error::from(io::ErrorKind::TimedOut).into());
            }
        }
    }

    /// Skips messages until the server is ready for a statement.
    pub(super) fn wait_until_ready(&mut self) -> Result<(), WireError> {
        while !matches!(self.receive()?, Frame::Message(Message::ReadyForQuery(_))) {}
        Ok(())
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        let _ = self.send(|out| {
            frontend::terminate(out);
            Ok(())
        });
    }
}

fn server_error(body: &ErrorResponseBody) -> WireError {
    let field = |kind: u8| {
        let found = body.fields().find(|field| Ok(field.type_() == kind)).ok().flatten();
        found.map_or_default(|field| String::from_utf8_lossy(field.value_bytes()).into_owned())
    };
    WireError::Server { state: field(b'C'), message: field(b'M') }
}
