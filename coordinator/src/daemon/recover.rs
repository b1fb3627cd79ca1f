//! `coordinator recover`: replaces a failed cluster with a new one (a new *cluster epoch*), whose first member is
//! created from the old cluster's surviving state. The old state is only read.
//!
//! The steps are:
//!
//! 1. Run all checks against the old state, before anything is written.
//! 2. Create the member.
//! 3. Create its keys and certificates. This needs the root CA's key.
//! 4. Run the member briefly, alone and without a socket, to record its certificates.
//! 5. Write `config.toml`. A directory without this file is incomplete, and must be emptied before a retry.
//!
//! The new cluster's first operator must already be registered in the old state, and gets a new certificate for the
//! same id. Old members can never be part of the new cluster: their hosts join again from empty directories.

use std::path::Path;

use strongroom_platform::tls::{Region, RootAuthority, SpiffeId};

use super::initial_setup::{Keys, commit_alone, notes};
use super::{DaemonError, Machine, Settings, home};
use crate::member::{ForceNewClusterError, Member, MemberIdentity, RecoveredState};
use crate::state::base::rows::RawRows;
use crate::state::base::text::{Address, Name};
use crate::state::identity::denials::Denial;
use crate::state::registry::members::MemberDetails;
use crate::state::registry::operators::{OperatorRole, OperatorRow};
use crate::state::{Rows, Unreadable, query};

/// The parameters for the first member of a forced new cluster, validated against the old cluster's state.
pub struct Successor {
    root: RootAuthority,
    settings: Settings,
    details: MemberDetails,
    operator: SpiffeId,
}

/// The result of `coordinator recover`.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The ids of the cluster and its member.
    pub identity: MemberIdentity,
    /// The operator whose identity is stored in the member's directory.
    pub operator: SpiffeId,
}

impl Successor {
    /// Validates the new member's settings and operator against the old cluster's state, and checks that the root CA
    /// belongs to that cluster's trust domain. If `operator` is `None`, the state must have exactly one operator.
    /// `root_pem` is the root CA's certificate and key.
    pub fn check(rows: &Rows, settings: Settings, operator: Option<&str>, root_pem: &str) -> Result<Self, DaemonError> {
        let root = RootAuthority::from_pem(root_pem, root_pem).map_err(DaemonError::Authority)?;
        let details = details(&settings)?;
        if query::region(rows, &details.region).map_err(unreadable)?.is_none() {
            return Err(option("--region", format!("the cluster state has no region {}", details.region)));
        }
        let (name, row) = operator_of(rows, operator)?;
        let named = row.subject.as_str().parse();
        let operator: SpiffeId = named.map_err(|source| DaemonError::Name { option: "--operator", source })?;
        if operator.trust_domain != *root.trust_domain() {
            let what = format!("it is the root of {}, and {name} belongs to another trust domain", root.trust_domain());
            return Err(option("--root-key", what));
        }
        if query::denied_since(rows, &Denial::Identity(row.subject)).map_err(unreadable)?.is_some() {
            return Err(option("--operator", format!("{name} is on the deny-list")));
        }
        Ok(Self { root, settings, details, operator })
    }

    /// Returns the root certificate that was passed to `check`, in PEM.
    pub fn root_certificate(&self) -> String {
        self.root.certificate_pem()
    }

    /// The operator who will have access to the new cluster.
    pub const fn operator(&self) -> &SpiffeId {
        &self.operator
    }

    /// Creates the first member of the forced new cluster in an empty directory, from the old cluster's state rows.
    pub async fn begin<E>(
        self,
        path: &Path,
        heritage: &RecoveredState,
        pages: impl Iterator<Item = Result<RawRows, E>>,
        machine: &Machine,
    ) -> Result<Recovered, DaemonError>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let Self { root, settings, details, operator } = self;
        let home = home::create_empty(path)?;
        let region: Region =
            settings.region.parse().map_err(|source| DaemonError::Name { option: "--region", source })?;
        let (disk, config, entropy) = (home.data()?, settings.timing.member(), machine.entropy.as_ref());
        let wall = machine.clock.wall();
        let founded = Member::refound(&disk, heritage, pages, Some(details), wall, &config, entropy);
        let identity = founded.map_err(DaemonError::Refound)?;
        let keys = Keys::make(&root, (identity.member, &region), operator, machine)?;
        keys.write(&home, &root)?;
        let member = Member::open(&disk, config, entropy).map_err(DaemonError::Open)?;
        commit_alone(&home, member, notes([&keys.own, &keys.operator])?, machine).await?;
        home::write_settings(&home, &settings)?;
        Ok(Recovered { identity, operator: keys.operator.id().clone() })
    }
}

/// Returns the details to register for a member with these settings.
pub(super) fn details(settings: &Settings) -> Result<MemberDetails, DaemonError> {
    let word = |named: &'static str, text: &str| Name::new(text).map_err(|error| option(named, error.to_string()));
    let peer_address = Address::new(&settings.advertise);
    let peer_address = peer_address.map_err(|error| option("--advertise", error.to_string()))?;
    Ok(MemberDetails {
        name: word("--name", &settings.name)?,
        region: word("--region", &settings.region)?,
        api_address: peer_address.clone(),
        peer_address,
    })
}

/// Looks up the operator named `wanted`, or the cluster's only operator if `wanted` is `None`. The operator must have
/// the role `OperatorRole::Operator`.
fn operator_of(rows: &Rows, wanted: Option<&str>) -> Result<(Name, OperatorRow), DaemonError> {
    let is_able = |row: &OperatorRow| row.roles.contains(&OperatorRole::Operator);
    if let Some(wanted) = wanted {
        let name = Name::new(wanted).map_err(|error| option("--operator", error.to_string()))?;
        let row = query::operator(rows, &name).map_err(unreadable)?.filter(is_able);
        let row = row.ok_or_else(|| option("--operator", format!("{name} is not allowed to operate the cluster")))?;
        return Ok((name, row));
    }
    let page = query::operators(rows, None, query::PAGE_ROWS_MAX).map_err(unreadable)?;
    let mut able: Vec<(Name, OperatorRow)> = page.rows.into_iter().filter(|(_, row)| is_able(row)).collect();
    if page.has_more || able.len() > 1 {
        let names = able.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        return Err(option("--operator", format!("specify one of {names}")));
    }
    able.pop().ok_or_else(|| option("--operator", "the cluster state contains no operator".to_owned()))
}

fn option(option: &'static str, what: String) -> DaemonError {
    DaemonError::Option { option, what }
}

fn unreadable(error: Unreadable) -> DaemonError {
    DaemonError::Refound(ForceNewClusterError::Rows(Box::new(error)))
}
