//! A TCP proxy that forwards one member's connections to another and can be cut.
//!
//! A cut link drops no data and reports no error: the bytes wait, as they do when a peer is unreachable. Each direction
//! between two members has its own link, because each member opens its own stream to the other.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Size of the copy buffer.
const BUFFER_BYTES: usize = 64 * 1024;

/// A proxy for the connections from one sender to one member.
pub struct Link {
    /// The proxy's listening address, which the sender dials.
    pub address: String,
    is_open: watch::Sender<bool>,
}

impl Link {
    /// Starts a proxy that forwards to the address `to`.
    pub async fn new(to: &str) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (is_open, open) = watch::channel(true);
        let to = to.to_owned();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(forward(near, to.clone(), open.clone()));
            }
        });
        Ok(Self { address, is_open })
    }

    /// Cuts or restores the link.
    pub fn set(&self, is_open: bool) {
        self.is_open.send_replace(is_open);
    }
}

async fn forward(near: TcpStream, to: String, mut open: watch::Receiver<bool>) -> io::Result<()> {
    until_open(&mut open).await?;
    let far = TcpStream::connect(&to).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((near_read, near_write), (far_read, far_write)) = (near.into_split(), far.into_split());
    // Close both directions when either ends, because a half-open connection is of no use here.
    tokio::select! {
        ended = pump(near_read, far_write, open.clone()) => ended,
        ended = pump(far_read, near_write, open) => ended,
    }
}

async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut open: watch::Receiver<bool>) -> io::Result<()> {
    let mut piece = vec![0; BUFFER_BYTES];
    loop {
        let len = from.read(&mut piece).await?;
        until_open(&mut open).await?;
        match piece.get(..len) {
            Some(read) if len > 0 => to.write_all(read).await?,
            _ => return Ok(()),
        }
    }
}

async fn until_open(open: &mut watch::Receiver<bool>) -> io::Result<()> {
    open.wait_for(|is_open| *is_open).await.map(|_| ()).map_err(|_| io::Error::other("the link is gone"))
}
