//! A virtual address on loopback: new connections go to its present target, and open ones stay where they are.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

/// A port that forwards to another one, until the process ends.
pub struct Forwarder {
    port: u16,
    target: Arc<AtomicU16>,
    delay_ms: Arc<AtomicU16>,
}

impl Forwarder {
    /// Starts forwarding to a port.
    pub fn to(target: u16) -> Self {
        let listener = crate::port::hold().unwrap();
        let port = listener.local_addr().unwrap().port();
        let forwarder = Self { port, target: Arc::new(target.into()), delay_ms: Arc::default() };
        let (target, delay_ms) = (Arc::clone(&forwarder.target), Arc::clone(&forwarder.delay_ms));
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if let Ok(server) = TcpStream::connect(("127.0.0.1", target.load(Ordering::SeqCst))) {
                    copy(client.try_clone().unwrap(), server.try_clone().unwrap(), Arc::default());
                    copy(server, client, Arc::clone(&delay_ms));
                }
            }
        });
        forwarder
    }

    /// The port on which it listens.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Sends later connections to another port.
    pub fn point_at(&self, target: u16) {
        self.target.store(target, Ordering::SeqCst);
    }

    /// Delays what the target sends from now on, on all connections.
    pub fn delay_answers(&self, milliseconds: u16) {
        self.delay_ms.store(milliseconds, Ordering::SeqCst);
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream, delay_ms: Arc<AtomicU16>) {
    to.set_nodelay(true).ok();
    std::thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            // The link's latency is the time itself, so no condition ends it.
            let _ = crate::wait::holds_within(Duration::from_millis(delay_ms.load(Ordering::SeqCst).into()), || false);
            if to.write_all(buffer.split_at(length).0).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both).ok();
    });
}
