//! Bootstraps a room's coordinator: one jurisdiction, one region, one site, one agent, one depot, one operator.
//!
//! They are named after the room's site, or `local`. The default backup policy requires one copy in the room's
//! jurisdiction, with an RPO of one day. Nothing is scheduled in a stopped room, but the policy still defines what
//! counts as protected.

use std::collections::BTreeSet;

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::state::base::bytes::PublicKey;
use strongroom_coordinator::state::enrolment::tokens::{
    Enrolment, JoinRole, KeyDigest, MintToken, SecretHash, SpendToken, TokenTerms,
};
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::{DepotFacts, NewDepot};
use strongroom_coordinator::state::registry::members::{MemberDetails, PutMember};
use strongroom_coordinator::state::registry::operators::AddOperator;
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::registry::sources::{RegisterSource, SourceFacts};
use strongroom_coordinator::state::{Actor, Command};
use strongroom_core::contract::Retention;
use strongroom_core::contract::built_in_group;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{HostGroup, SourceId, TokenId};
use strongroom_core::manifest::ClassTags;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::VerifyingKey;
use strongroom_model::constants::{LOCAL, NOWHERE};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::{Address, CountryCode, JurisdictionName, Name, SourceName, Subject};
use strongroom_model::registry::{Engine, OperatorRole};
use strongroom_operations::installation::stored_policy::contract;
use strongroom_platform::tls::{Role, SpiffeId};

use super::settings::{DepotPlace, Settings};

/// The placeholder address of in-process components.
const NO_ADDRESS: &str = "local:0";
/// Tokens are redeemed in the batch that creates them.
const TOKEN_LIFE_MS: u64 = 60_000;

/// The bootstrap commands, in dependency order.
pub(super) fn commands(
    settings: &Settings,
    member: MemberId,
    depot_key: &VerifyingKey,
    now_ms: u64,
    entropy: &dyn Entropy,
) -> Result<Vec<Command>, Failure> {
    let (address, depot_place) = (validated(Address::new(NO_ADDRESS))?, settings.own_depot());
    let agent_place = Settings { depot_place: None, ..settings.clone() }.own_depot();
    let agent = NewAgent {
        agent: settings.parts.agent,
        name: validated(Name::new(&settings.site))?,
        subject: subject(settings, "agent", settings.parts.agent.as_bytes())?,
    };
    let depot = NewDepot {
        depot: settings.parts.depot,
        name: validated(Name::new(&depot_place.name))?,
        subject: subject(settings, "depot", settings.parts.depot.as_bytes())?,
        facts: DepotFacts { capacity_bytes: u64::MAX, key: validated(PublicKey::new(depot_key.as_bytes()))?, address },
    };
    let roles = BTreeSet::from([OperatorRole::Operator, OperatorRole::Auditor]);
    let mut commands = places(&agent_place)?;
    if depot_place != agent_place {
        commands.extend(places(&depot_place)?);
    }
    commands.push(PutMember { member, details: member_details(settings)? }.into());
    let hosts = [
        (JoinRole::Agent, Enrolment::Agent(agent), &agent_place),
        (JoinRole::Depot, Enrolment::Depot(depot), &depot_place),
    ];
    for (role, enrolment, place) in hosts {
        let what = || "can't create a join token";
        let token = TokenId(random_array(entropy).attempt(what)?);
        // The secret never leaves this process, which redeems the token itself.
        let secret: [u8; 32] = random_array(entropy).attempt(what)?;
        let secret_hash = SecretHash(labelled_hash(CipherSuite::Fips, "join token", &secret));
        let expires_ms = now_ms.saturating_add(TOKEN_LIFE_MS);
        let terms = TokenTerms {
            role,
            region: validated(Name::new(&place.region))?,
            site: Some(validated(Name::new(&place.site))?),
            name_hint: Some(validated(Name::new(&place.name))?),
            renews: None,
            expires_ms,
        };
        commands.push(MintToken { token, secret_hash, terms }.into());
        // A new room has no network connections, so it needs no certificates or TLS keys.
        commands.push(SpendToken { token, secret_hash, key: KeyDigest([0; 32]), enrolment }.into());
    }
    let operator = AddOperator {
        name: validated(Name::new(LOCAL))?,
        subject: subject(settings, "operator", settings.domain.as_bytes())?,
        roles,
    };
    commands.push(operator.into());
    Ok(commands)
}

/// The commands that create a site with its region and jurisdiction.
fn places(place: &DepotPlace) -> Result<Vec<Command>, Failure> {
    let (jurisdiction, region) = (jurisdiction(&place.jurisdiction)?, validated(Name::new(&place.region))?);
    let own = if jurisdiction.country().is_some() { &place.jurisdiction } else { NOWHERE };
    let codes = built_in_group(&place.jurisdiction).unwrap_or_default();
    let codes = if codes.is_empty() { vec![own] } else { codes };
    let codes = codes.into_iter().map(|code| validated(CountryCode::new(code))).collect::<Result<_, _>>()?;
    Ok(vec![
        PutJurisdiction { name: jurisdiction.clone(), codes }.into(),
        PutRegion { name: region.clone(), jurisdiction }.into(),
        PutSite { name: validated(Name::new(&place.site))?, region }.into(),
    ])
}

/// The name and the region of the room's member, which has no address before the first `up`.
pub(crate) fn member_details(settings: &Settings) -> Result<MemberDetails, Failure> {
    let (name, region) = (validated(Name::new(&settings.site))?, validated(Name::new(&settings.region))?);
    let address = validated(Address::new(NO_ADDRESS))?;
    Ok(MemberDetails { name, region, peer_address: address.clone(), api_address: address })
}

/// A source that is to be registered.
pub(crate) struct SourceRegistration<'a> {
    /// Its id.
    pub(crate) source: SourceId,
    /// Its name.
    pub(crate) name: SourceName,
    /// What it is.
    pub(crate) engine: Engine,
    /// The host group that it shares with others; `None` if it has a host to itself.
    pub(crate) host_group: Option<HostGroup>,
    /// The key that its heads are signed with.
    pub(crate) signer: &'a VerifyingKey,
}

/// The registration of a source under the room's default backup policy.
pub(crate) fn registration(settings: &Settings, new: SourceRegistration<'_>) -> Result<RegisterSource, Failure> {
    let SourceRegistration { source, name, engine, host_group, signer } = new;
    let facts = SourceFacts {
        name,
        engine,
        domain: settings.domain,
        agent: settings.parts.agent,
        host_group: host_group.unwrap_or(HostGroup(source.0)),
        signer: validated(PublicKey::new(signer.as_bytes()))?,
        tags: ClassTags::default(),
    };
    let contract = BackupPolicyDocument::new(contract(&settings.jurisdiction)?);
    let contract =
        contract.map_err(|error| Failure::because(Code::Internal, "the default backup policy is not valid", error))?;
    Ok(RegisterSource { source, facts, contract })
}

/// The default policy of a source of imported dumps.
pub(super) fn for_imports(default: &BackupPolicyDocument) -> Result<BackupPolicyDocument, Failure> {
    let mut policy = default.contract().clone();
    policy.mark_imported();
    policy.retention =
        Retention { last: strongroom_operations::protect::import::DUMPS_KEPT_DEFAULT, ..Retention::default() };
    BackupPolicyDocument::new(policy)
        .map_err(|error| Failure::because(Code::Internal, "the default backup policy is not valid", error))
}

/// The actor of in-process commands: anyone with access to the room's files.
pub(super) fn operator(settings: &Settings) -> Result<Actor, Failure> {
    Ok(Actor::Identity(subject(settings, "operator", settings.domain.as_bytes())?))
}

/// The same identity, as the peer of an in-process connection.
pub(super) fn owner(settings: &Settings) -> Result<SpiffeId, Failure> {
    validated(subject(settings, "operator", settings.domain.as_bytes())?.as_str().parse())
}

/// The identity of the room's depot, or for any other role that of its agent.
pub(super) fn host(settings: &Settings, role: Role) -> Result<SpiffeId, Failure> {
    let (role, id) =
        if role == Role::Depot { ("depot", settings.parts.depot.0) } else { ("agent", settings.parts.agent.0) };
    validated(subject(settings, role, &id)?.as_str().parse())
}

/// The jurisdiction's name in policies and in the coordinator's state.
fn jurisdiction(name: &str) -> Result<JurisdictionName, Failure> {
    JurisdictionName::new(name).map_err(|error| {
        let what = format!("{name} is not a valid jurisdiction for a backup policy");
        Failure::because(Code::Usage, what, error).advise("Give a two-letter country code (ISO 3166), or `local`.")
    })
}

fn subject(settings: &Settings, role: &str, id: &[u8; 16]) -> Result<Subject, Failure> {
    let region = if role == "depot" { settings.own_depot().region } else { settings.region.clone() };
    validated(Subject::new(&format!("spiffe://{LOCAL}/{region}/{role}/{}", hex::encode(id))))
}

/// Treats an invalid name as an internal error, because this module chose it.
fn validated<T, E: std::error::Error + Send + Sync + 'static>(made: Result<T, E>) -> Result<T, Failure> {
    made.map_err(|error| Failure::because(Code::Internal, "can't bootstrap the room's coordinator", error))
}
