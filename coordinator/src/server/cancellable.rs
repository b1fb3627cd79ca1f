//! A stream wrapper that can be cancelled from outside, whatever the peer does.
//!
//! The caller supplies the reason: the deadline for unauthenticated peers ([`Timed`]), or a peer that is no longer
//! authorised ([`super::open`]). Cancellation applies to the whole connection. Every read, write, flush and shutdown
//! checks for it, and a pending one is woken. So a peer that stops sending or reading is disconnected too.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// The reason for which a stream is cancelled. The value is held for the stream's lifetime.
pub trait Reason: Unpin {
    /// The error that operations return after cancellation.
    const ERROR: io::ErrorKind;

    /// Called once, when the stream notices its cancellation.
    fn tell(&self) {}
}

/// A stream that is cancelled when the sender of a channel is dropped.
pub struct CancellableStream<S, R> {
    stream: S,
    end: oneshot::Receiver<()>,
    has_ended: bool,
    reason: R,
}

/// A stream with a deadline.
pub(super) type Timed<S> = CancellableStream<S, DeadlinePassed>;

/// The cancellation reason of a stream whose deadline has passed.
pub(super) struct DeadlinePassed;

impl Reason for DeadlinePassed {
    const ERROR: io::ErrorKind = io::ErrorKind::TimedOut;
}

impl<S> Timed<S> {
    /// Wraps a stream with a deadline `time_max` from now.
    pub(super) fn new(stream: S, time_max: Duration) -> Self {
        let (mut at_the_end, end) = oneshot::channel();
        tokio::spawn(async move { drop(tokio::time::timeout(time_max, at_the_end.closed()).await) });
        Self::until(end, stream, DeadlinePassed)
    }
}

impl<S, R: Reason> CancellableStream<S, R> {
    /// Wraps a stream, which is cancelled when the sender of `end` is dropped.
    pub(super) const fn until(end: oneshot::Receiver<()>, stream: S, reason: R) -> Self {
        Self { stream, end, has_ended: false, reason }
    }

    /// Fails if the stream is cancelled. Otherwise registers the task to be woken on cancellation.
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if !self.has_ended && Pin::new(&mut self.end).poll(cx).is_ready() {
            self.reason.tell();
            self.has_ended = true;
        }
        if self.has_ended { Err(io::Error::from(R::ERROR)) } else { Ok(()) }
    }
}

impl<S: AsyncRead + Unpin, R: Reason> AsyncRead for CancellableStream<S, R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin, R: Reason> AsyncWrite for CancellableStream<S, R> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A test timeout that is ample for any operation that does not wait for the peer.
    const LIMIT: Duration = Duration::from_secs(20);

    /// Starts an operation that waits for the peer, expires the deadline, and returns the operation's error.
    async fn cut_off(step: impl AsyncFnOnce(Timed<tokio::io::DuplexStream>) -> io::Result<()>) -> io::ErrorKind {
        let (near, _far) = tokio::io::duplex(1);
        let (time, is_over) = oneshot::channel::<()>();
        let mut step = Box::pin(step(Timed::until(is_over, near, DeadlinePassed)));
        let is_waiting = std::future::poll_fn(|cx| Poll::Ready(step.as_mut().poll(cx).is_pending()));
        assert!(is_waiting.await, "the step does not wait for the other end");
        drop(time);
        tokio::time::timeout(LIMIT, step).await.expect("a step outlived the stream's time").unwrap_err().kind()
    }

    #[tokio::test]
    async fn the_deadline_interrupts_blocked_reads_and_writes() {
        let read = cut_off(async |mut stream| stream.read_u8().await.map(drop)).await;
        let write = cut_off(async |mut stream| stream.write_all(&[0; 64]).await).await;
        assert_eq!((read, write), (io::ErrorKind::TimedOut, io::ErrorKind::TimedOut));
    }

    #[tokio::test]
    async fn every_operation_fails_after_the_deadline() {
        let (near, _far) = tokio::io::duplex(64);
        let (time, is_over) = oneshot::channel::<()>();
        let mut stream = Timed::until(is_over, near, DeadlinePassed);
        stream.write_all(&[0]).await.unwrap();
        drop(time);
        for _ in 0..2 {
            assert_eq!(stream.flush().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(stream.shutdown().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
    }
}
