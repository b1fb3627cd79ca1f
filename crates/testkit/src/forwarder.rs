//! A virtual address on loopback: new connections go to its present target, and open ones stay where they are.

use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

/// A port that forwards to another one, until the process ends.
pub struct Forwarder {
    port: u16,
    target: Arc<AtomicU16>,
}

impl Forwarder {
    /// Starts forwarding to a port.
    pub fn to(target: u16) -> Self {
        let listener = crate::port::hold().unwrap();
        let forwarder = Self { port: listener.local_addr().unwrap().port(), target: Arc::new(target.into()) };
        let target = Arc::clone(&forwarder.target);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if let Ok(server) = TcpStream::connect(("127.0.0.1", target.load(Ordering::SeqCst))) {
                    copy(client.try_clone().unwrap(), server.try_clone().unwrap());
                    copy(server, client);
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
}

fn copy(mut from: TcpStream, mut to: TcpStream) {
    to.set_nodelay(true).ok();
    std::thread::spawn(move || {
        std::io::copy(&mut from, &mut to).ok();
        to.shutdown(Shutdown::Both).ok();
    });
}
