//! Lets a host serve the health of all its roles (coordinator, depot, agent) on one port.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio::net::TcpListener;

use super::{Health, Page};

/// The object-safe form of [`Health`].
#[async_trait]
trait RoleHealth: Send + Sync {
    async fn is_alive(&self) -> Result<(), &'static str>;
    async fn is_ready(&self) -> Result<(), &'static str>;
    async fn metrics(&self) -> Result<Page, &'static str>;
}

#[async_trait]
impl<H: Health> RoleHealth for H {
    async fn is_alive(&self) -> Result<(), &'static str> {
        self.alive().await
    }

    async fn is_ready(&self) -> Result<(), &'static str> {
        self.ready().await
    }

    async fn metrics(&self) -> Result<Page, &'static str> {
        self.page().await
    }
}

const NOT_RUNNING: &str = "a role is starting, or waits for free space";

/// Gives a host's health port access to the health checks of one role (coordinator, depot or agent). While the role is
/// not running, the slot is empty and reports the role as alive but not ready.
#[derive(Clone, Default)]
pub struct HealthSlot {
    host_address: Option<String>,
    role: Arc<Mutex<Option<Arc<dyn RoleHealth>>>>,
}

/// A guard that empties a `HealthSlot` on drop, which happens when the slot's coordinator, depot or agent stops.
struct Occupied(HealthSlot);

impl Drop for Occupied {
    fn drop(&mut self) {
        self.0.set(None);
    }
}

impl HealthSlot {
    /// Creates an empty slot. `host_address` is the address of the host's health port, if it has one.
    pub fn of_host(host_address: Option<String>) -> Self {
        Self { host_address, role: Arc::default() }
    }

    /// Whether the host has a health port.
    pub const fn is_served(&self) -> bool {
        self.host_address.is_some()
    }

    /// The address on which a role should open its own health listener. This is `configured`, unless the host's shared
    /// health port already uses that address.
    pub fn own_address<'a>(&self, configured: Option<&'a str>) -> Option<&'a str> {
        configured.filter(|it| Some(*it) != self.host_address.as_deref())
    }

    /// Serves a role's health checks on the host's shared health port and on the role's own `listener`, until the
    /// future is dropped.
    pub async fn serve(self, health: impl Health, listener: Option<TcpListener>) {
        self.set(Some(Arc::new(health.clone())));
        let _occupied = Occupied(self);
        super::serve(health, listener).await;
    }

    fn set(&self, role: Option<Arc<dyn RoleHealth>>) {
        *self.role.lock().unwrap_or_else(PoisonError::into_inner) = role;
    }

    fn get(&self) -> Option<Arc<dyn RoleHealth>> {
        self.role.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Health for HealthSlot {
    async fn alive(&self) -> Result<(), &'static str> {
        let Some(role) = self.get() else { return Ok(()) };
        role.is_alive().await
    }

    async fn ready(&self) -> Result<(), &'static str> {
        self.get().ok_or(NOT_RUNNING)?.is_ready().await
    }

    async fn page(&self) -> Result<Page, &'static str> {
        self.get().ok_or(NOT_RUNNING)?.metrics().await
    }
}

impl fmt::Debug for HealthSlot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("HealthSlot").field("host_address", &self.host_address).finish_non_exhaustive()
    }
}
