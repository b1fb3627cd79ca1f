//! Names, ids and metadata of the simulated cluster's hosts and source.

use std::collections::BTreeSet;

use strongroom_coordinator::state::Command;
use strongroom_coordinator::state::base::bytes::PublicKey;
use strongroom_coordinator::state::base::text::{Address, CountryCode, JurisdictionName, Name, SourceName, Subject};
use strongroom_coordinator::state::enrolment::tokens::{
    Enrolment, JoinRole, KeyDigest, MintToken, SecretHash, SpendToken, TokenTerms,
};
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::{DepotFacts, NewDepot};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::registry::sources::{Engine, RegisterSource, SourceFacts};
use strongroom_core::contract::{BackupPolicy, Cadence, Every, Retention, Retries};
use strongroom_core::id::{AgentId, DepotId, DomainId, HostGroup, SourceId, TokenId};
use strongroom_core::manifest::ClassTags;

/// The only source.
pub(crate) const SOURCE: SourceId = SourceId([1; 16]);
/// The key domain that encrypts the source.
pub(crate) const DOMAIN: DomainId = DomainId([1; 16]);
/// The source's agent.
pub(crate) const AGENT: AgentId = AgentId([1; 16]);
/// Two depots, each in its own region.
pub(crate) const DEPOTS: [DepotId; 2] = [DepotId([1; 16]), DepotId([2; 16])];
/// The regions, and the jurisdiction that contains both.
pub(crate) const REGIONS: [&str; 2] = ["lab-a", "lab-b"];
pub(crate) const JURISDICTION: &str = "lab";

/// The lifetime of join tokens. It allows for clocks that run at double speed and for requests delayed until all faults
/// have ended.
const TOKEN_LIFE_MS: u64 = 40 * 60 * 1_000;

/// Builds a 16-byte id from a kind and a number.
pub(crate) fn id(kind: u8, number: u64) -> [u8; 16] {
    ((u128::from(kind) << 120) | u128::from(number)).to_be_bytes()
}

pub(crate) fn name(text: &str) -> Option<Name> {
    Name::new(text).ok()
}

pub(crate) fn subject(role: &str, id: [u8; 16]) -> Option<Subject> {
    Subject::new(&format!("spiffe://example.org/lab-a/{role}/{:032x}", u128::from_be_bytes(id))).ok()
}

pub(crate) fn mint(token: TokenId, role: JoinRole, region: &str, now_ms: u64) -> Option<MintToken> {
    let terms = TokenTerms {
        role,
        region: name(region)?,
        site: Some(name(&format!("{region}-1"))?),
        name_hint: None,
        renews: None,
        expires_ms: now_ms + TOKEN_LIFE_MS,
    };
    Some(MintToken { token, secret_hash: secret(token), terms })
}

pub(crate) fn spend(token: TokenId, key: u8, enrolment: Enrolment) -> SpendToken {
    SpendToken { token, secret_hash: secret(token), key: KeyDigest([key; 32]), enrolment }
}

fn secret(TokenId(token): TokenId) -> SecretHash {
    let mut hash = [0; 32];
    for (place, byte) in hash.iter_mut().zip(token) {
        *place = byte;
    }
    SecretHash(hash)
}

pub(crate) fn agent(AgentId(id): AgentId) -> Option<NewAgent> {
    let name = name(&format!("agent-{:x}", u128::from_be_bytes(id)))?;
    Some(NewAgent { agent: AgentId(id), name, subject: subject("agent", id)? })
}

/// Describes a depot that signs its receipts with `key`.
pub(crate) fn depot(DepotId(id): DepotId, key: &[u8]) -> Option<NewDepot> {
    let address = Address::new("depot:7000").ok()?;
    let facts = DepotFacts { capacity_bytes: 1 << 40, key: PublicKey::new(key).ok()?, address };
    let name = name(&format!("depot-{:x}", u128::from_be_bytes(id)))?;
    Some(NewDepot { depot: DepotId(id), name, subject: subject("depot", id)?, facts })
}

/// Builds the command that registers the source, whose manifest heads are signed with `signer`.
pub(crate) fn source(signer: &[u8], copies: u8) -> Option<RegisterSource> {
    let facts = SourceFacts {
        name: SourceName::new("inventory").ok()?,
        engine: Engine::PostgreSql,
        domain: DOMAIN,
        agent: AGENT,
        host_group: HostGroup([1; 16]),
        signer: PublicKey::new(signer).ok()?,
        tags: ClassTags::TIER_1,
    };
    Some(RegisterSource { source: SOURCE, facts, contract: contract(7, copies)? })
}

/// Returns the set-up commands in dependency order: the jurisdiction and its regions, the agent, the depots with their
/// keys (assigned to the regions round-robin), and the source.
pub(crate) fn install(depots: &[(DepotId, &[u8])], (signer, copies): (&[u8], u8), now_ms: u64) -> Option<Vec<Command>> {
    let territory = JurisdictionName::new(JURISDICTION).ok()?;
    let codes = BTreeSet::from([CountryCode::new("DE").ok()?]);
    let mut commands: Vec<Command> = vec![PutJurisdiction { name: territory.clone(), codes }.into()];
    for region in REGIONS {
        commands.push(PutRegion { name: name(region)?, jurisdiction: territory.clone() }.into());
    }
    for region in REGIONS {
        commands.push(PutSite { name: name(&format!("{region}-1"))?, region: name(region)? }.into());
    }
    let mut joining = vec![(JoinRole::Agent, REGIONS[0], Enrolment::Agent(agent(AGENT)?))];
    for ((id, key), region) in depots.iter().zip(REGIONS.iter().cycle()) {
        joining.push((JoinRole::Depot, region, Enrolment::Depot(depot(*id, key)?)));
    }
    for (number, (role, region, enrolment)) in (3..).zip(joining) {
        let token = TokenId([number; 8]);
        commands.push(mint(token, role, region, now_ms)?.into());
        commands.push(spend(token, 1, enrolment).into());
    }
    commands.push(source(signer, copies)?.into());
    Some(commands)
}

/// Returns a backup policy that requires `copies` copies across two regions and keeps `daily` daily snapshots.
pub(crate) fn contract(daily: u32, copies: u8) -> Option<BackupPolicyDocument> {
    let contract = BackupPolicy {
        rpo_s: 14_400,
        rto_s: 7_200,
        retention: Retention { daily, ..Retention::default() },
        jurisdictions: BTreeSet::from([JURISDICTION.parse().ok()?]),
        copies,
        regions: 2,
        cadence: Cadence::Every(Every { minutes: 60 }),
        windows: Vec::new(),
        blackouts: Vec::new(),
        run_minutes_max: 60,
        jitter_s: 0,
        priority: 50,
        retries: Retries::default(),
        environment: None,
        owner: None,
        standby: None,
        set: None,
        full_every_days: None,
        quota_bytes: None,
        forbidden: BTreeSet::new(),
        restore_in: BTreeSet::new(),
        defaults: Vec::new(),
        tags: Vec::new(),
    };
    BackupPolicyDocument::new(contract).ok()
}
