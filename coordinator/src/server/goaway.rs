//! Sends an HTTP/2 `GOAWAY` to an authenticated client that has too many connections.
//!
//! Writes the frames directly (RFC 9113, sections 3.4, 6.5 and 6.8): the server's initial `SETTINGS`, then a `GOAWAY`
//! with the code `ENHANCE_YOUR_CALM`. The frame's message text starts with a fixed prefix, which tells the client that
//! no request was processed. A gRPC client sees a refusal that it may retry later. The client's data is then read and
//! discarded for a while, because unread data would make the kernel reset the connection and lose the `GOAWAY`.

use std::io;
use std::time::Duration;

use strongroom_proto::client::NOT_BEGUN;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Timeout for sending the frames and draining the connection.
const TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum bytes drained from the client: its preface and a few requests.
const READ_BYTES_MAX: u64 = 64 * 1024;
/// An empty `SETTINGS` frame on stream 0.
const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
/// The frame type of `GOAWAY`.
const GOAWAY: u8 = 7;
/// The HTTP/2 error code for excessive load.
const ENHANCE_YOUR_CALM: u32 = 0xb;
/// Maximum length of the explanatory text in a `GOAWAY` frame.
const WHY_BYTES_MAX: usize = 200;

/// Refuses and closes a connection on which nothing has been sent yet.
pub(super) async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(stream: &mut S, why: &str) -> io::Result<()> {
    let sending = async {
        stream.write_all(&frames(why)).await?;
        stream.flush().await?;
        stream.shutdown().await?;
        let mut rest = stream.take(READ_BYTES_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.map(drop)
    };
    tokio::time::timeout(TIME_MAX, sending).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

fn frames(why: &str) -> Vec<u8> {
    let why: Vec<u8> = NOT_BEGUN.bytes().chain(why.bytes()).take(WHY_BYTES_MAX).collect();
    let length = u32::try_from(2 * size_of::<u32>() + why.len()).unwrap_or_default();
    let [_, length @ ..] = length.to_be_bytes();
    let mut bytes = SETTINGS.to_vec();
    bytes.extend(length);
    // No flags, stream 0, and last stream id 0: no stream was processed.
    bytes.extend([GOAWAY, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    bytes.extend(ENHANCE_YOUR_CALM.to_be_bytes());
    bytes.extend(why);
    bytes
}
