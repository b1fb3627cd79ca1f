//! Measures the time to choose depots for 10,000 sources among 50 sites after the loss of a region.
//!
//! Ten regions in five countries have five sites each, with one depot per site. Each source allows three countries,
//! requires three copies in three regions, and has a snapshot of four packs in its depots.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_coordinator::state::base::bytes::{PublicKey, Signature};
use strongroom_coordinator::state::base::text::{Address, CountryCode, JurisdictionName, Name, SourceName, Subject};
use strongroom_coordinator::state::catalog::packs::{AddedPack, PackDifference};
use strongroom_coordinator::state::catalog::receipts::RegisterReceipt;
use strongroom_coordinator::state::catalog::snapshots::CommitSnapshot;
use strongroom_coordinator::state::enrolment::tokens::Enrolment;
use strongroom_coordinator::state::placement::{ActiveDepots, DepotConditions, Placement};
use strongroom_coordinator::state::query;
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::{DepotFacts, NewDepot};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::registry::sources::{RegisterSource, SourceFacts};
use strongroom_coordinator::state::schedule::open_upload::OpenUpload;
use strongroom_core::id::{AgentId, DepotId, MerkleRoot, PackId, SnapshotId, SourceId, UploadId};
use strongroom_failover::detector::{Assessment, Liveness};
use strongroom_platform::clock::Clock;

use super::{Bench, Failure, hash, id, snapshot_facts, source_facts};

const COUNTRIES: [&str; 5] = ["DE", "FR", "NL", "CH", "US"];
const SITES: u8 = 50;
const SITES_PER_REGION: u8 = 5;
const SOURCES: u64 = 10_000;
const PACKS: u64 = 4;

fn add_site(bench: &mut Bench, number: u8) -> Result<(), Failure> {
    let country = COUNTRIES.get(usize::from(number / SITES_PER_REGION) % COUNTRIES.len()).ok_or("no country")?;
    let (region, name) = (Name::new(&format!("r{}", number / SITES_PER_REGION))?, Name::new(&format!("s{number}"))?);
    let jurisdiction = JurisdictionName::new(country)?;
    bench.apply(PutJurisdiction { name: jurisdiction.clone(), codes: [CountryCode::new(country)?].into() }.into())?;
    bench.apply(PutRegion { name: region.clone(), jurisdiction }.into())?;
    bench.apply(PutSite { name: name.clone(), region: region.clone() }.into())?;
    let subject = |role| Subject::new(&format!("spiffe://example.org/{region}/{role}/{number:032x}"));
    let agent = NewAgent { agent: AgentId([number; 16]), name: name.clone(), subject: subject("agent")? };
    let (key, address) = (PublicKey::new(&[number; 32])?, Address::new(&format!("{name}:7000"))?);
    let facts = DepotFacts { capacity_bytes: 1 << 40, key, address };
    let depot = NewDepot { depot: DepotId([number; 16]), name: name.clone(), subject: subject("depot")?, facts };
    bench.enrol(number, &region, &name, Enrolment::Agent(agent))?;
    bench.enrol(SITES + number, &region, &name, Enrolment::Depot(depot))
}

fn add_source(bench: &mut Bench, number: u64) -> Result<(), Failure> {
    let site = u8::try_from(number % u64::from(SITES))?;
    let allowed: Vec<_> = COUNTRIES.iter().cycle().skip(usize::from(site / SITES_PER_REGION)).take(3).collect();
    let policy = serde_json::json!({"rpo_s": 14_400, "rto_s": 7_200, "retention": {"daily": 7},
        "jurisdictions": allowed, "copies": 3, "regions": 3, "cadence": {"every": {"minutes": 60}}});
    let (source, upload, agent) = (SourceId(id(number)), UploadId(id(number)), AgentId([site; 16]));
    let facts = SourceFacts { name: SourceName::new(&format!("source-{number}"))?, agent, ..source_facts()? };
    bench.apply(
        RegisterSource { source, facts, contract: BackupPolicyDocument::new(serde_json::from_value(policy)?)? }.into(),
    )?;
    bench.apply(OpenUpload { upload, source, agent, run: None }.into())?;
    let numbers = number * PACKS..(number + 1) * PACKS;
    let pack = |it| AddedPack { pack: PackId(id(it)), bytes: 1 << 20, root: MerkleRoot(hash(it)) };
    let mut added: Vec<_> = numbers.map(pack).collect();
    added.sort_by_key(|it| it.pack);
    let ids: Vec<_> = added.iter().map(|it| it.pack).collect();
    let (packs, snapshot) = (PackDifference { restarts: false, added, dropped: Vec::new() }, SnapshotId(id(number)));
    let facts = snapshot_facts(0);
    bench.apply(CommitSnapshot { source, upload, epoch: 1, snapshot, facts, packs, cut_age_ms: 0 }.into())?;
    let rows = bench.machine.rows();
    for depot in place(bench, &ActiveDepots::read(rows)?, number, &DepotConditions::default())? {
        let (root, signature) = (MerkleRoot(hash(number)), Signature::new(&[1; 64])?);
        bench.apply(RegisterReceipt { depot, source, epoch: 1, root, packs: ids.clone(), signature }.into())?;
    }
    Ok(())
}

/// Returns the depots that should hold a source's copies.
fn place(bench: &Bench, depots: &ActiveDepots, number: u64, now: &DepotConditions) -> Result<Vec<DepotId>, Failure> {
    let (rows, source) = (bench.machine.rows(), SourceId(id(number)));
    let row = query::source(rows, &source)?.ok_or("a source is missing")?;
    Ok(Placement::among(depots, rows, source, &row, now)?.replicas().into_iter().map(|(depot, _)| depot).collect())
}

/// Returns the time taken to choose depots for all sources. Also checks that every source gets three depots outside the
/// lost region.
pub(super) fn measure() -> Result<Duration, Failure> {
    let mut bench = Bench::new()?;
    (0..SITES).try_for_each(|number| add_site(&mut bench, number))?;
    (0..SOURCES).try_for_each(|number| add_source(&mut bench, number))?;
    bench.flush();
    let lost: BTreeSet<_> = (0..SITES_PER_REGION).map(|number| DepotId([number; 16])).collect();
    let down = Assessment { liveness: Liveness::Down, silence: Duration::from_hours(24), ..Assessment::default() };
    let now = DepotConditions {
        heard: lost.iter().map(|depot| (*depot, down)).collect(),
        unheard: Assessment { liveness: Liveness::Up, ..Assessment::default() },
        ..DepotConditions::default()
    };
    let before = bench.clock.monotonic();
    let depots = ActiveDepots::read(bench.machine.rows())?;
    let placed = (0..SOURCES).map(|number| place(&bench, &depots, number, &now)).collect::<Result<Vec<_>, _>>()?;
    let took = bench.clock.monotonic().since(before);
    let is_complete = placed.iter().all(|depots| depots.iter().filter(|it| !lost.contains(it)).count() == 3);
    if is_complete { Ok(took) } else { Err("a source lacks a depot".into()) }
}
