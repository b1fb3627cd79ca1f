//! `coordinator init`: creates a trust domain, a single-member cluster and its first operator.
//!
//! Keys and certificates are created first, then the member commits its initial commands (see `initial_setup`).
//! `config.toml` is written last: a directory without it is incomplete, is never served, and must be emptied before a
//! retry.

use std::collections::BTreeMap;
use std::path::Path;

use strongroom_core::contract::built_in_group;
use strongroom_host::HostError;
use strongroom_platform::rng::random_array;
use strongroom_platform::tls::{Region, Role, RootAuthority, SpiffeId, SubjectId, TrustDomain};

use super::initial_setup::{Keys, commit_alone, notes};
use super::{DaemonError, Machine, Settings, home};
use crate::id::MemberId;
use crate::member::{Member, MemberIdentity, MemberOrigin};
use crate::state::Command;
use crate::state::base::text::{Address, CountryCode, JurisdictionName, Name, Subject};
use crate::state::registry::members::{MemberDetails, PutMember};
use crate::state::registry::operators::{AddOperator, OperatorRole};
use crate::state::registry::places::{PutJurisdiction, PutRegion, PutSite};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{BootstrapOptions as Beginning, Bootstrapped as Founded};

/// The parameters of a new cluster.
#[derive(Clone, Debug)]
pub struct BootstrapOptions {
    /// The SPIFFE trust domain of all identities in the cluster.
    pub trust_domain: String,
    /// A country's code, or the name of a group of countries.
    pub jurisdiction: String,
    /// The countries in the group that `jurisdiction` names. Empty if `jurisdiction` is a single country.
    pub countries: Vec<String>,
    /// The name of the first site. Defaults to the region's name.
    pub site: Option<String>,
    /// The first operator's name.
    pub operator: String,
    /// The member's names and addresses.
    pub settings: Settings,
}

/// The result of a bootstrap.
#[derive(Clone, Debug)]
pub struct Bootstrapped {
    /// The ids of the cluster and its member.
    pub identity: MemberIdentity,
    /// The first operator's id.
    pub operator: SpiffeId,
}

/// The validated form of `BootstrapOptions`. Validation happens before anything is written to disk.
struct Checked {
    trust_domain: TrustDomain,
    region: Region,
    region_name: Name,
    site: Name,
    jurisdiction: PutJurisdiction,
    operator: Name,
    details: MemberDetails,
}

/// Bootstraps a single-member cluster in an empty directory.
pub async fn found(path: &Path, beginning: &BootstrapOptions, machine: &Machine) -> Result<Bootstrapped, DaemonError> {
    let checked = check(beginning)?;
    let home = home::create_empty(path)?;
    let now = machine.clock.wall();
    let root = RootAuthority::found(&checked.trust_domain, now, machine.entropy.as_ref());
    let root = root.map_err(DaemonError::Authority)?;
    let (disk, config) = (home.data()?, beginning.settings.timing.member());
    let identity = Member::create(&disk, MemberOrigin::Group, &config, machine.entropy.as_ref());
    let identity = identity.map_err(DaemonError::Open)?;
    let subject = SubjectId(random_array(machine.entropy.as_ref()).map_err(HostError::Entropy)?);
    let (trust_domain, region) = (checked.trust_domain.clone(), checked.region.clone());
    let operator = SpiffeId { trust_domain, region, role: Role::Operator, subject };
    let keys = Keys::make(&root, (identity.member, &checked.region), operator, machine)?;
    home::write_root(&home, &root)?;
    keys.write(&home, &root)?;
    let commands = commands(&checked, identity.member, &keys)?;
    let member = Member::open(&disk, config, machine.entropy.as_ref()).map_err(DaemonError::Open)?;
    commit_alone(&home, member, commands, machine).await?;
    home::write_settings(&home, &beginning.settings)?;
    Ok(Bootstrapped { identity, operator: keys.operator.id().clone() })
}

fn check(beginning: &BootstrapOptions) -> Result<Checked, DaemonError> {
    let settings = &beginning.settings;
    let word = |option: &'static str, text: &str| {
        Name::new(text).map_err(|error| DaemonError::Option { option, what: error.to_string() })
    };
    let address = |option: &'static str, text: &str| {
        Address::new(text).map_err(|error| DaemonError::Option { option, what: error.to_string() })
    };
    let spiffe = |option: &'static str| move |source| DaemonError::Name { option, source };
    let region_name = word("--region", &settings.region)?;
    // Without a list of countries, the jurisdiction must name a country or a built-in country group, and is
    // case-insensitive.
    let built_in =
        built_in_group(&beginning.jurisdiction.to_ascii_lowercase()).filter(|_| beginning.countries.is_empty());
    let jurisdiction = JurisdictionName::new(&match built_in {
        Some(_) => beginning.jurisdiction.to_ascii_lowercase(),
        None if beginning.countries.is_empty() && beginning.jurisdiction.len() == 2 => {
            beginning.jurisdiction.to_ascii_uppercase()
        }
        None => beginning.jurisdiction.clone(),
    });
    let jurisdiction =
        jurisdiction.map_err(|error| DaemonError::Option { option: "--jurisdiction", what: error.to_string() })?;
    let country = |code: &str| CountryCode::new(&code.trim().to_ascii_uppercase());
    let codes = match jurisdiction.country() {
        Some(country) if beginning.countries.is_empty() => Ok([country].into()),
        Some(_) => {
            let what = "a country code can cover only that country".to_owned();
            return Err(DaemonError::Option { option: "--countries", what });
        }
        None => {
            beginning.countries.iter().map(String::as_str).chain(built_in.unwrap_or_default()).map(country).collect()
        }
    };
    let codes = codes.map_err(|error| DaemonError::Option { option: "--countries", what: error.to_string() })?;
    let peer_address = address("--advertise", &settings.advertise)?;
    Ok(Checked {
        trust_domain: beginning.trust_domain.parse().map_err(spiffe("--trust-domain"))?,
        region: settings.region.parse().map_err(spiffe("--region"))?,
        region_name: region_name.clone(),
        site: word("--site", beginning.site.as_ref().unwrap_or(&settings.region))?,
        jurisdiction: PutJurisdiction { name: jurisdiction, codes },
        operator: word("--operator", &beginning.operator)?,
        details: MemberDetails {
            name: word("--name", &settings.name)?,
            region: region_name,
            api_address: peer_address.clone(),
            peer_address,
        },
    })
}

/// Returns the first commands that the new cluster commits.
fn commands(checked: &Checked, member: MemberId, keys: &Keys) -> Result<Vec<Command>, DaemonError> {
    let subject = Subject::new(&keys.operator.id().to_string());
    let subject = subject.map_err(|_| HostError::Senseless { what: "the operator's name is too long" })?;
    let roles = [OperatorRole::Operator].into();
    let mut commands: Vec<Command> = vec![
        checked.jurisdiction.clone().into(),
        PutRegion { name: checked.region_name.clone(), jurisdiction: checked.jurisdiction.name.clone() }.into(),
        PutSite { name: checked.site.clone(), region: checked.region_name.clone() }.into(),
        PutMember { member, details: checked.details.clone() }.into(),
        // Register the operator first, because the cluster records certificates only for registered identities.
        AddOperator { name: checked.operator.clone(), subject, roles }.into(),
    ];
    commands.extend(notes([&keys.own, &keys.operator])?);
    Ok(commands)
}

/// Converts member addresses to the form that the settings file stores.
pub(super) fn known(members: &[(MemberId, String)]) -> BTreeMap<String, String> {
    members.iter().map(|(id, address)| (id.to_string(), address.clone())).collect()
}
