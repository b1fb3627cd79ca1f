//! Lists the keys of each key domain, and warns about their places.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;
use strongroom_core::id::DomainId;
use strongroom_core::seal::{KeyInfo, Keyring};
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::domain::{LocalKeyring, newest, pending_depots, published};
use super::epochs::{EpochStatus, may_hide_revocation, missing_epoch};
use super::placement::{refusals, single_region};
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::depots::depots;
use crate::installation::coordinator::topology::Topology;

/// One key.
#[derive(Clone, Serialize, schemars::JsonSchema)]
pub struct ListedKey {
    /// The id of a key file, or a provider's URL without credentials.
    pub key: String,
    /// `key-file`, `vault`, `aws-kms`, `azure-key-vault` or `pkcs11`.
    pub provider: String,
    /// Where it is kept.
    pub jurisdiction: String,
    /// The region whose loss would lose it; null if that was not declared.
    pub region: Option<String>,
    /// Whether a rotation has replaced it. It works until it is revoked.
    pub superseded: bool,
}

impl From<KeyInfo> for ListedKey {
    fn from(KeyInfo { kind, id: key, jurisdiction, region, is_superseded: superseded }: KeyInfo) -> Self {
        Self { key, provider: kind.0, jurisdiction, region, superseded }
    }
}

/// The keys of one key domain.
#[derive(Serialize, schemars::JsonSchema)]
pub struct DomainKeys {
    /// The domain.
    pub domain: DomainId,
    /// The revision of its signed keyring; 0 if the keyring is unsigned.
    pub revision: u64,
    /// The number of its registered and removed sources.
    pub sources: u64,
    /// Its keys.
    pub keys: Vec<ListedKey>,
    /// The depots that have not applied this revision.
    pub pending_depots: Vec<String>,
    /// Keys that would be lost with a single region, and keys in locations that a policy does not allow.
    pub warnings: Vec<String>,
}

impl DomainKeys {
    pub(super) fn of(
        client: &Client,
        coordinator: &mut Coordinator,
        keyring: &Keyring,
        room_revision: Option<u64>,
    ) -> Result<Self, Failure> {
        let (domain, keys) = (keyring.domain(), keyring.keys());
        let sources = coordinator.sources_of(domain)?;
        let pending_depots =
            if sources.is_empty() { Vec::new() } else { pending_depots(client, coordinator, keyring, room_revision)? };
        let refused = refusals(coordinator, &keys, &sources)?.into_iter().map(|failure| failure.to_string());
        Ok(Self {
            domain,
            revision: keyring.revision(),
            sources: sources.len() as u64,
            pending_depots,
            warnings: single_region(&keys).into_iter().chain(refused).collect(),
            keys: keys.into_iter().map(Into::into).collect(),
        })
    }
}

fn keyrings(coordinator: &mut Coordinator, local: &LocalKeyring) -> Result<Vec<Keyring>, Failure> {
    let sets = coordinator.key_sets()?;
    let own = local.keyring.clone().map(|keyring| newest(&sets, keyring));
    let others: Vec<_> =
        published(&sets).filter(|it| own.as_ref().is_none_or(|own| own.domain() != it.domain())).collect();
    Ok(own.into_iter().chain(others).collect())
}

/// The keys of one key domain, and its newest epoch.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct ListedDomain {
    /// The keys.
    #[serde(flatten)]
    pub keys: DomainKeys,
    /// The epoch.
    #[serde(flatten)]
    pub epoch: EpochStatus,
}

/// The domain of this host or of a given keyring, and all domains that have a signed keyring, each with its epoch.
pub fn list(client: &Client, keyring: Option<&Path>) -> Result<Vec<ListedDomain>, Failure> {
    let local = LocalKeyring::read(client, keyring)?;
    let mut coordinator = Coordinator::look(client)?;
    let keyrings = keyrings(&mut coordinator, &local)?;
    let describe = |keyring: &Keyring| {
        let keys = DomainKeys::of(client, &mut coordinator, keyring, local.room_revision)?;
        Ok(ListedDomain { keys, epoch: EpochStatus::read(client, &mut coordinator, keyring)? })
    };
    keyrings.iter().map(describe).collect()
}

/// The warnings for `status`. Keys in one region are no concern while all depots are in one region too.
pub fn warnings(client: &Client) -> Result<Vec<String>, Failure> {
    let local = LocalKeyring::read(client, None)?;
    let mut coordinator = Coordinator::look(client)?;
    let (topology, mut warnings) = (Topology::read(&mut coordinator)?, Vec::new());
    let regions: BTreeSet<_> = depots(&mut coordinator)?
        .iter()
        .filter_map(|depot| topology.places.sites.get(&depot.site))
        .map(|site| &site.region)
        .collect();
    for keyring in keyrings(&mut coordinator, &local)? {
        let mut keys = DomainKeys::of(client, &mut coordinator, &keyring, local.room_revision)?;
        let of_region = single_region(&keyring.keys());
        keys.warnings.retain(|warning| keys.sources > 0 && (regions.len() > 1 || of_region.as_ref() != Some(warning)));
        // Without a sign of a revocation, this is no finding.
        if may_hide_revocation(&keyring) && !EpochStatus::of(&keyring).needs_new_epoch {
            let missing = missing_epoch();
            keys.warnings.push(format!("{missing}. {}", missing.next()));
        }
        let pending = (!keys.pending_depots.is_empty())
            .then(|| format!("these depots lack its newest keyring: {}", keys.pending_depots.join(", ")));
        warnings.extend(
            keys.warnings.into_iter().chain(pending).map(|it| format!("key domain {}: {it}", text::short(keys.domain))),
        );
    }
    Ok(warnings)
}
