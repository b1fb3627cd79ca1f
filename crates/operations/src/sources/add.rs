//! Plans the registration of a source with its backup policy, and tests its connection.

use super::remove::Removal;
use crate::installation::login::Login;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::connection::Connection;
use super::registration::{self, DepotKeyring, Draft};
use super::{NewSource, Registration};
use crate::Client;
use crate::govern::policy::{self, Context, Terms};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::sites::Step;
use crate::installation::coordinator::topology::Topology;
use crate::installation::stored_policy;

/// A validated new source.
pub struct Addition {
    /// Its URL without secrets.
    pub url: String,
    /// Its backup policy.
    pub policy: BackupPolicy,
    /// The jurisdictions that have to be created first.
    pub steps: Vec<Step>,
    /// Whether the connection test found no problem. A problem is a warning: the database may not be ready yet.
    pub is_reachable: bool,
}

/// The policy to which a source's `terms` are applied. It has a copy in each further store of its agent's jurisdiction.
#[doc(hidden)]
pub fn default_policy(client: &Client, jurisdiction: &str, terms: &Terms) -> Result<BackupPolicy, Failure> {
    let mut default = stored_policy::contract(jurisdiction)?;
    if terms.jurisdictions.is_empty() && terms.forbidden.is_empty() {
        default.copies += client.installation().host.further_stores(client, jurisdiction);
    }
    Ok(default)
}

impl Addition {
    /// Validates a source and its policy. For continuous protection, the server must be ready.
    pub fn plan_with(
        client: &Client,
        new: &NewSource<'_>,
        terms: &Terms,
        is_continuous: bool,
    ) -> Result<Self, Failure> {
        let name = new.name.unwrap_or("the source");
        let (addition, connection) = Self::untested(client, new, terms, is_continuous)?;
        if is_continuous {
            super::continuous::require_ready(client, name, Some(&connection))?;
        }
        Ok(Self { is_reachable: connection.test(client, name), ..addition })
    }

    /// Validates everything that needs no connection to the source.
    pub(crate) fn untested(
        client: &Client,
        new: &NewSource<'_>,
        terms: &Terms,
        is_continuous: bool,
    ) -> Result<(Self, Connection), Failure> {
        let name = new.name.unwrap_or("the source");
        new.name.map(registration::fit_name).transpose()?;
        let Draft { folder, keyring, .. } = Draft::new(client, new, &DepotKeyring::default())?;
        let agent = folder.agent();
        let connection = Connection::of_new(client, new)?;
        let is_taken = Coordinator::look(client)?.source_named(name)?.is_some();
        if is_taken && !corrects(client, name, &connection) {
            let next = format!("Choose another name, or change it: strongroom source set {name} --url URL");
            return Err(Failure::new(Code::Usage, format!("a source {name} already exists")).advise(next));
        }
        let mut coordinator = Coordinator::look(client)?;
        let mut topology = Topology::read(&mut coordinator)?;
        let keys = crate::govern::keys::domain::newest(&coordinator.key_sets()?, keyring).keys();
        drop(coordinator);
        let jurisdiction = topology.jurisdiction_of_agent(agent)?;
        let default = policy::switched(default_policy(client, jurisdiction, terms)?, is_continuous);
        let policy = policy::initial(default, terms, Context { places: &topology.places, now: client.clock.wall() })?;
        terms.warn_of_zones(client);
        let steps = crate::govern::policy_change::validate(client, name, &policy, &mut topology)?;
        topology.agent(&agent.to_string()).map_or(Ok(()), |agent| topology.require_agent(name, &policy, agent))?;
        keys.iter().try_for_each(|key| {
            crate::govern::keys::placement::require_allowed(key, name, &topology.rules(&policy), &topology)
        })?;
        Ok((Self { url: client.redact(&connection.url), policy, steps, is_reachable: false }, connection))
    }

    /// Registers the source together with its policy, so that its first run already follows that.
    pub fn apply(&self, client: &Client, new: &NewSource<'_>) -> Result<Registration, Failure> {
        if let Some(name) = new.name.filter(|name| is_correction(client, name, new)) {
            Removal::plan(client, name)?.unregister(client, false)?;
        }
        if !self.steps.is_empty() {
            Coordinator::open(client)?.add_site(self.steps.clone())?;
        }
        let registration = super::register(client, new, Some(&self.policy))?;
        if self.policy.is_continuous() {
            super::log::policy_changed(client, &registration.source.source, registration.source.id, true);
        }
        Ok(registration)
    }
}

fn is_correction(client: &Client, name: &str, new: &NewSource<'_>) -> bool {
    Connection::of_new(client, new).is_ok_and(|connection| corrects(client, name, &connection))
}

/// Whether new connection details replace those of a source that has never worked: it has no snapshots, this host can't
/// connect with its details, and it can with the new ones.
fn corrects(client: &Client, name: &str, new: &Connection) -> bool {
    let has_no_snapshots = || -> Result<bool, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        Ok(coordinator.source_named(name)?.is_some() && coordinator.newest_snapshot(name)?.is_none())
    };
    let works = |login: Login| login.inspect(client, None).is_ok();
    has_no_snapshots().unwrap_or(false)
        && Login::find(client, name, None).is_ok_and(|old| !works(old))
        && new.login().is_ok_and(works)
}
