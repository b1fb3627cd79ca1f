//! Measures the state machine's throughput in commands per second, and the time to choose depots for sources. An
//! in-memory store replaces the state store.
//!
//! Raft log entries are applied in batches of 1,000. Each batch is flushed to the in-memory store, outside the measured
//! time. Run `cargo bench -p strongroom-coordinator --bench apply` on an otherwise idle machine. `-- --json FILE`
//! writes the results.

#[path = "apply/placement.rs"]
mod placement;

use std::sync::Arc;

use strongroom_coordinator::id::{LogIndex, Position, Term};
use strongroom_coordinator::state::base::bytes::{PublicKey, Signature};
use strongroom_coordinator::state::base::text::{
    Address, CountryCode, JurisdictionName, Name, ProgramVersion, SourceName, Subject,
};
use strongroom_coordinator::state::catalog::heads::SnapshotFacts;
use strongroom_coordinator::state::catalog::packs::{AddedPack, PackDifference};
use strongroom_coordinator::state::catalog::receipts::RegisterReceipt;
use strongroom_coordinator::state::catalog::snapshots::CommitSnapshot;
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::enrolment::tokens::{
    Enrolment, JoinRole, KeyDigest, MintToken, SecretHash, SpendToken, TokenTerms,
};
use strongroom_coordinator::state::registry::agents::{NewAgent, ReportAgent};
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::{DepotFacts, NewDepot};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::registry::sources::{Engine, PauseSource, RegisterSource, SourceFacts};
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_coordinator::state::{Actor, Command, Decision, Machine, MemoryBase, Outcome, Request, Sequence, Stamp};
use strongroom_core::id::{
    AgentId, ClientSession, DepotId, DomainId, HeadHash, HostGroup, MerkleRoot, PackId, PolicyHash, SnapshotId,
    SnapshotRoot, SourceId, TokenId, UploadId,
};
use strongroom_core::manifest::ClassTags;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, SystemClock};

const BATCH: u64 = 1_000;
const BATCHES: u64 = 50;

struct Bench {
    machine: Machine,
    base: Arc<MemoryBase>,
    clock: SystemClock,
    index: u64,
    sequence: u64,
}

type Failure = Box<dyn std::error::Error>;

impl Bench {
    fn new() -> Result<Self, Failure> {
        let base = Arc::new(MemoryBase::default());
        let machine = Machine::open(Arc::<MemoryBase>::clone(&base))?;
        let mut bench = Self { machine, base, clock: SystemClock, index: 0, sequence: 0 };
        bench.apply(OpenSession { session: SESSION }.into())?;
        Ok(bench)
    }

    fn entry(&mut self, command: Command) -> Result<(Position, Vec<u8>), Failure> {
        self.index += 1;
        self.sequence += 1;
        let is_open = matches!(command, Command::OpenSession(_));
        let request = Request {
            session: (!is_open).then_some((SESSION, Sequence(self.sequence))),
            acknowledged_below: Sequence(self.sequence.saturating_sub(16)),
            actor: Actor::Identity(Subject::new("spiffe://example.org/berlin/agent/00000000000000000000000000000001")?),
            decision: Decision { policy_hash: PolicyHash([1; 32]), ..Decision::default() },
            stamp: Stamp { accrued_ms: self.index, wall: WallTime(1_700_000_000_000_000) },
            command,
        };
        Ok((Position { index: LogIndex(self.index), term: Term(1) }, request.encode()?))
    }

    fn apply(&mut self, command: Command) -> Result<(), Failure> {
        let (at, bytes) = self.entry(command)?;
        match self.machine.apply(at, &bytes)? {
            Outcome::Done(_) => Ok(()),
            Outcome::Rejected(refusal) => Err(refusal.into()),
        }
    }

    fn flush(&mut self) {
        if let Some(frozen) = self.machine.freeze() {
            self.base.flush(&frozen.layer);
            self.machine.thaw();
        }
    }

    fn enrol(&mut self, number: u8, region: &Name, site: &Name, enrolment: Enrolment) -> Result<(), Failure> {
        let role = if matches!(enrolment, Enrolment::Agent(_)) { JoinRole::Agent } else { JoinRole::Depot };
        let (token, secret_hash) = (TokenId([number; 8]), SecretHash([number; 32]));
        let (region, site) = (region.clone(), Some(site.clone()));
        let terms = TokenTerms { role, region, site, name_hint: None, renews: None, expires_ms: 60_000 };
        self.apply(MintToken { token, secret_hash, terms }.into())?;
        self.apply(SpendToken { token, secret_hash, key: KeyDigest([1; 32]), enrolment }.into())
    }

    /// Applies batches of one kind of command; prints and returns the commands per second.
    fn measure(&mut self, what: &str, make: impl Fn(u64) -> Result<Command, Failure>) -> Result<u128, Failure> {
        let mut nanos = 0;
        let mut number = 0;
        for _ in 0..BATCHES {
            let mut entries = Vec::new();
            for _ in 0..BATCH {
                entries.push(self.entry(make(number)?)?);
                number += 1;
            }
            let before = self.clock.monotonic();
            for (at, bytes) in &entries {
                if let Outcome::Rejected(refusal) = self.machine.apply(*at, bytes)? {
                    return Err(refusal.into());
                }
            }
            nanos += self.clock.monotonic().since(before).as_nanos();
            self.flush();
        }
        let commands_per_s = u128::from(BATCH * BATCHES) * 1_000_000_000 / nanos.max(1);
        print(what, commands_per_s, "commands/s");
        Ok(commands_per_s)
    }
}

const SESSION: ClientSession = ClientSession([7; 16]);
const CONTRACT: &str = r#"{"rpo_s": 14400, "rto_s": 7200, "retention": {"daily": 7}, "jurisdictions": ["DE"],
    "copies": 1, "regions": 1, "cadence": {"every": {"minutes": 60}}}"#;
const SOURCE: SourceId = SourceId([1; 16]);

#[expect(clippy::print_stdout, reason = "a bench is there to print")]
fn print(what: &str, figure: u128, unit: &str) {
    println!("{what:<40} {figure:>9} {unit}");
}

fn id(number: u64) -> [u8; 16] {
    let mut id = [0; 16];
    // Scramble the number, so that the ids are distributed like random ids.
    id[..8].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    id
}

fn hash(number: u64) -> [u8; 32] {
    *blake3::hash(&number.to_be_bytes()).as_bytes()
}

fn source_facts() -> Result<SourceFacts, Failure> {
    Ok(SourceFacts {
        name: SourceName::new("berlin")?,
        engine: Engine::PostgreSql,
        domain: DomainId([1; 16]),
        agent: AgentId([1; 16]),
        host_group: HostGroup([1; 16]),
        signer: PublicKey::new(&[1; 32])?,
        tags: ClassTags::TIER_1,
    })
}

fn install(bench: &mut Bench) -> Result<(), Failure> {
    let name = Name::new("berlin")?;
    let codes = [CountryCode::new("DE")?].into();
    let country = JurisdictionName::new("DE")?;
    bench.apply(PutJurisdiction { name: country.clone(), codes }.into())?;
    bench.apply(PutRegion { name: name.clone(), jurisdiction: country }.into())?;
    bench.apply(PutSite { name: name.clone(), region: name.clone() }.into())?;
    let subject = Subject::new("spiffe://example.org/berlin/agent/00000000000000000000000000000001")?;
    let agent = NewAgent { agent: AgentId([1; 16]), name: name.clone(), subject: subject.clone() };
    let facts =
        DepotFacts { capacity_bytes: 1 << 40, key: PublicKey::new(&[1; 32])?, address: Address::new("depot:7000")? };
    let depot = NewDepot { depot: DepotId([1; 16]), name: name.clone(), subject, facts };
    bench.enrol(1, &name, &name, Enrolment::Agent(agent))?;
    bench.enrol(2, &name, &name, Enrolment::Depot(depot))?;
    let facts = source_facts()?;
    let contract = BackupPolicyDocument::decode(CONTRACT.as_bytes())?;
    bench.apply(RegisterSource { source: SOURCE, facts, contract }.into())?;
    let upload = UploadId([1; 16]);
    bench.apply(OpenUpload { upload, source: SOURCE, agent: AgentId([1; 16]), run: None }.into())
}

fn receipt(number: u64) -> Result<Command, Failure> {
    let command = RegisterReceipt {
        depot: DepotId([1; 16]),
        source: SOURCE,
        epoch: 1,
        root: MerkleRoot(hash(number)),
        packs: vec![PackId(id(number))],
        signature: Signature::new(&[1; 64])?,
    };
    Ok(command.into())
}

fn snapshot_facts(number: u64) -> SnapshotFacts {
    SnapshotFacts {
        sequence: number + 1,
        head: HeadHash(hash(number)),
        previous: number.checked_sub(1).map(|before| HeadHash(hash(before))),
        root: SnapshotRoot(hash(number)),
        manifest_bytes: 900,
        plaintext_bytes: 1 << 30,
        records: 600_000,
        classes: 40,
        tags: ClassTags::TIER_1,
        is_complete: true,
        interval: None,
    }
}

/// Builds the command that commits a snapshot. The snapshot adds one pack and drops the previous snapshot's pack.
fn commit(number: u64) -> Command {
    let facts = snapshot_facts(number);
    let added = vec![AddedPack { pack: PackId(id(number)), bytes: 1 << 20, root: MerkleRoot(hash(number)) }];
    let dropped = number.checked_sub(1).map(|before| PackId(id(before))).into_iter().collect();
    let packs = PackDifference { restarts: false, added, dropped };
    let (upload, snapshot) = (UploadId([1; 16]), SnapshotId(id(number)));
    CommitSnapshot { source: SOURCE, upload, epoch: 1, snapshot, facts, packs, cut_age_ms: 0 }.into()
}

fn main() -> Result<(), Failure> {
    let mut bench = Bench::new()?;
    install(&mut bench)?;
    let version = ProgramVersion::new("0.1.0")?;
    let figures = [
        bench.measure("report of an agent (not audited)", |boot| {
            Ok(ReportAgent { agent: AgentId([1; 16]), version: version.clone(), boot }.into())
        })?,
        bench.measure("pause or resume a source (audited)", |number| {
            Ok(PauseSource { source: SOURCE, is_paused: number % 2 == 0 }.into())
        })?,
        bench.measure("receipt over one pack", receipt)?,
        bench.measure("head with one pack in and one out", |number| Ok(commit(number)))?,
    ];
    print("place 10,000 sources over 50 sites", placement::measure()?.as_millis(), "ms");
    let arguments: Vec<String> = std::env::args().collect();
    if let Some(file) = arguments.iter().position(|it| it == "--json").and_then(|at| arguments.get(at + 1)) {
        std::fs::write(file, format!("{{\"commands_per_s\":{figures:?}}}\n"))?;
    }
    Ok(())
}
