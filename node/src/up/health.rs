//! The health and the metrics of all of a host's roles, on one port.

mod recovery;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use recovery::RecoveryMetrics;
use strongroom_core::error::Code;
use strongroom_host::health::{Health, HealthSlot, Page};
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use tokio::net::TcpListener;

use crate::layout::HostRole;
use crate::layout::joined::JoinedHost;

/// A host is alive, or ready, if all its roles are.
#[derive(Clone)]
pub(super) struct HostHealth {
    roles: BTreeMap<HostRole, HealthSlot>,
    recovery: Option<Arc<RecoveryMetrics>>,
}

pub(super) async fn listen(address: &str) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::because(Code::Usage, format!("can't serve the health endpoints on {address}"), error)
            .advise("Give --health a free address of this host, such as 127.0.0.1:7412.")
    })
}

impl HostHealth {
    pub(super) fn new(directory: &Path, address: Option<&str>) -> Result<Self, Failure> {
        let all = || [HostRole::Coordinator, HostRole::Depot, HostRole::Agent].into();
        let roles = JoinedHost::of(directory)?.map_or_else(all, |host| host.settings.roles);
        let slots = roles.into_iter().map(|role| (role, HealthSlot::of_host(address.map(str::to_owned))));
        Ok(Self { roles: slots.collect(), recovery: None })
    }

    /// Also exports the cluster's restores and drills, which are read with the identity of the host's member.
    pub(super) fn add_recovery_metrics(&mut self, client: &Client, endpoint: String, identity: PathBuf) {
        self.recovery = Some(Arc::new(RecoveryMetrics::new(client, endpoint, identity)));
    }

    pub(super) fn slot(&self, role: HostRole) -> HealthSlot {
        self.roles.get(&role).cloned().unwrap_or_default()
    }
}

impl Health for HostHealth {
    async fn alive(&self) -> Result<(), &'static str> {
        for slot in self.roles.values() {
            slot.alive().await?;
        }
        Ok(())
    }

    async fn ready(&self) -> Result<(), &'static str> {
        for slot in self.roles.values() {
            slot.ready().await?;
        }
        Ok(())
    }

    async fn page(&self) -> Result<Page, &'static str> {
        let mut page = match self.recovery.clone() {
            Some(recovery) => tokio::task::spawn_blocking(move || recovery.page()).await.unwrap_or_default(),
            None => Page::default(),
        };
        for (role, slot) in &self.roles {
            let own = slot.page().await;
            page.put_of(
                "strongroom_role_up",
                "Whether a role of this host is running.",
                &[("role", role.word())],
                own.is_ok().into(),
            );
            page.add_role(role.word(), own.unwrap_or_default());
        }
        Ok(page)
    }
}
