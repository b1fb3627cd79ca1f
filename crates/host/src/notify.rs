//! Communication with the service manager: the `sd_notify(3)` protocol, and signals.
//!
//! Each message is one datagram to the socket that the environment names. Without a socket nothing is sent, and a
//! message that can't be sent is dropped silently.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use strongroom_platform::clock::pause;
use tokio::signal::unix::{SignalKind, signal};

use crate::health::HealthSlot;

/// Sends notifications to the service manager.
#[derive(Debug, Default)]
pub struct Notify {
    socket: Option<(UnixDatagram, SocketAddr)>,
    watchdog: Option<Duration>,
    /// Whether this notifier belongs to one role (coordinator, depot or agent), which may stop while the process keeps
    /// running.
    is_for_role: bool,
    health: HealthSlot,
}

impl Notify {
    /// The notifier that this process's environment configures.
    pub fn of_this_process() -> Self {
        let variable = |name| std::env::var(name).ok();
        Self::new(variable("NOTIFY_SOCKET").as_deref(), variable("WATCHDOG_USEC").as_deref())
    }

    /// A notifier for these values of `NOTIFY_SOCKET` and `WATCHDOG_USEC`.
    pub fn new(socket: Option<&str>, watchdog_us: Option<&str>) -> Self {
        let address = socket.and_then(|name| match name.strip_prefix('@') {
            Some(name) => SocketAddr::from_abstract_name(name).ok(),
            None => SocketAddr::from_pathname(name).ok(),
        });
        let watchdog = watchdog_us.and_then(|text| text.parse().ok()).map(Duration::from_micros);
        Self {
            socket: UnixDatagram::unbound().ok().zip(address),
            watchdog,
            is_for_role: false,
            health: HealthSlot::default(),
        }
    }

    /// Configures the notifier for a role (coordinator, depot or agent) that can be restarted within its process. The
    /// notifier then does not tell the service manager when the role stops.
    #[must_use]
    pub fn for_role(self) -> Self {
        Self { is_for_role: true, ..self }
    }

    /// Sets the `HealthSlot` through which the host's shared health port reaches this daemon's health checks.
    #[must_use]
    pub fn with_health(self, health: HealthSlot) -> Self {
        Self { health, ..self }
    }

    /// The `HealthSlot` in which this daemon registers its health checks for the host's shared health port.
    pub fn health(&self) -> HealthSlot {
        self.health.clone()
    }

    /// The interval between watchdog pings: half the watchdog timeout.
    pub fn beat(&self) -> Option<Duration> {
        self.watchdog.filter(|_| self.socket.is_some()).map(|timeout| timeout / 2)
    }

    /// Reports that the daemon is ready for requests.
    pub fn ready(&self) {
        self.send("READY=1");
    }

    /// Reports that the daemon is shutting down.
    pub fn stopping(&self) {
        if !self.is_for_role {
            self.send("STOPPING=1");
        }
    }

    /// Sends a watchdog ping.
    pub fn alive(&self) {
        self.send("WATCHDOG=1");
    }

    /// Sends watchdog pings periodically. Never returns.
    pub async fn keep_alive(&self) {
        let Some(beat) = self.beat() else { return std::future::pending().await };
        loop {
            self.alive();
            pause(beat).await;
        }
    }

    fn send(&self, message: &str) {
        if let Some((socket, address)) = &self.socket {
            drop(socket.send_to_addr(message.as_bytes(), address));
        }
    }
}

/// Resolves when the process receives SIGTERM or SIGINT.
pub async fn told_to_stop() {
    let (terminate, interrupt) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()));
    match (terminate, interrupt) {
        (Ok(mut terminate), Ok(mut interrupt)) => {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        }
        // A signal handler could not be installed. Wait forever, because the signal's default action ends the process.
        _ => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_manager_receives_the_notifications() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        let notify = Notify::new(path.to_str(), Some("10000000"));
        assert_eq!(notify.beat(), Some(Duration::from_secs(5)));
        notify.ready();
        notify.alive();
        let mut heard = [0; 64];
        for message in ["READY=1", "WATCHDOG=1"] {
            let len = manager.recv(&mut heard).unwrap();
            assert_eq!(&heard[..len], message.as_bytes());
        }
    }

    #[test]
    fn notifications_are_dropped_without_a_service_manager() {
        assert_eq!(Notify::new(None, Some("10")).beat(), None);
        Notify::new(Some("/there/is/no/such/socket"), None).ready();
    }
}
