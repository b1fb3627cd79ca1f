//! Tests random policies, topologies and faults, with each of the three residency checks (the coordinator's, the
//! agent's and the depot's) disabled in turn.
//!
//! The state machine and the hosts' policy stores are the production code. The expected result is computed from the
//! operator's settings alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{RngSeed, TestRunner};
use serde_json::json;
use strongroom_core::digest::CipherSuite;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, DepotId, SourceId};
use strongroom_core::incident::Suspect;
use strongroom_core::seal::SigningKey;
use strongroom_failover::detector::{Assessment, Liveness};
use strongroom_host::residency::PolicyStore;
use strongroom_platform::disk::SimDisk;
use strongroom_residency::lock::{Lock, LockedDepot, SignedLock};
use strongroom_residency::messages::{Change, PolicyUpdate};
use strongroom_residency::{Location, Policy};
use strongroom_testkit::sweep::sampled_or_complete;

use super::world::{World, codes, jurisdiction_name, name, register, source_id};
use crate::state::base::text::Name;
use crate::state::cluster::features::EnableFeatures;
use crate::state::placement::{DepotConditions, Placement};
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::depots::{DepotState, SetDepotState};
use crate::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use crate::state::registry::policies::ChangeResidency;
use crate::state::registry::sources::{RegisterSource, SetContract};
use crate::state::{query, residency};

const SOURCE: SourceId = source_id(1);

/// Each jurisdiction has one region and one site, which are named after it.
const JURISDICTIONS: [&str; 6] = ["DE", "FR", "CH", "US", "eu", "dach"];

fn countries(jurisdiction: &'static str) -> Vec<&'static str> {
    match jurisdiction {
        "eu" => vec!["DE", "FR"],
        "dach" => vec!["CH", "DE"],
        country => vec![country],
    }
}

fn site(jurisdiction: &str) -> Name {
    name(&format!("{}-1", jurisdiction.to_lowercase()))
}

#[derive(Clone, Debug)]
struct Settings {
    allowed: Vec<&'static str>,
    forbidden: Vec<&'static str>,
    forbidden_by_default: Vec<&'static str>,
    copies: u8,
}

impl Settings {
    fn permits(&self, jurisdiction: &'static str) -> bool {
        let names = |list: &[&'static str], country| list.iter().any(|it| countries(it).contains(&country));
        let is_forbidden = |country| names(&self.forbidden, country) || names(&self.forbidden_by_default, country);
        countries(jurisdiction).into_iter().all(|country| names(&self.allowed, country) && !is_forbidden(country))
    }

    fn document(&self) -> BackupPolicyDocument {
        let default = json!({"scope": {"environment": "production"}, "forbidden": self.forbidden_by_default});
        let text = json!({
            "rpo_s": 14_400, "rto_s": 7200, "retention": {"daily": 7}, "cadence": {"every": {"minutes": 60}},
            "copies": self.copies, "regions": 1, "jurisdictions": self.allowed, "forbidden": self.forbidden,
            "environment": "production", "defaults": [default],
        });
        BackupPolicyDocument::new(serde_json::from_value(text).unwrap()).unwrap()
    }
}

/// What a compromised coordinator sends in place of the policy lock, together with empty residency rules and a false
/// location.
#[derive(Clone, Copy, Debug)]
enum Forgery {
    NoLock,
    FirstVersion,
    OtherKey,
    AlteredText,
}

#[derive(Clone, Debug)]
enum Step {
    SetPolicy(Settings),
    Lock,
    AddDepot(&'static str),
    SetLiveness(usize, Liveness),
    LoseDepot(usize),
    /// The host with this index crashes. Host 0 is the agent, and the others are depots.
    Crash(usize),
    CorruptPolicy(usize),
    Compromise(Forgery),
    /// The agent fetches the list of depots to upload to. The list may be outdated by the time of the upload.
    Route,
    Upload,
    Replicate,
}

#[derive(Clone, Debug)]
struct Case {
    settings: Settings,
    depots: Vec<&'static str>,
    steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Coordinator,
    Agent,
    Depot,
}

struct Host {
    disk: Arc<SimDisk>,
    policies: PolicyStore,
    /// The number of bits flipped in the host's policy file. Flipping the same bit again would repair the file.
    flipped: u64,
}

impl Host {
    fn on(disk: Arc<SimDisk>) -> Self {
        Self { policies: PolicyStore::new(Arc::<SimDisk>::clone(&disk), b"host"), disk, flipped: 0 }
    }

    fn crash(&mut self) {
        self.disk.crash();
        *self = Self { flipped: self.flipped, ..Self::on(Arc::clone(&self.disk)) };
    }
}

/// The agent and the depots of a cluster in which some residency checks are disabled.
struct Installation {
    disabled: &'static [Check],
    hosts: Vec<Host>,
    /// The depots that passed the agent's residency check, each with whether the operator's settings really permitted
    /// it at that time.
    route: Vec<(usize, bool)>,
    holders: BTreeSet<usize>,
    forbidden_writes: usize,
    writes: usize,
}

impl Installation {
    fn new(disabled: &'static [Check]) -> Self {
        Self {
            disabled,
            hosts: Vec::new(),
            route: Vec::new(),
            holders: BTreeSet::new(),
            forbidden_writes: 0,
            writes: 0,
        }
    }

    fn has(&self, check: Check) -> bool {
        !self.disabled.contains(&check)
    }

    fn add_host(&mut self) {
        self.hosts.push(Host::on(Arc::new(SimDisk::from_seed(self.hosts.len() as u64))));
    }

    fn fetch_route(&mut self, cluster: &Cluster) {
        let is_honest = self.has(Check::Coordinator);
        let local = self.hosts[0].policies.update(SOURCE, Some(&cluster.update(0, is_honest)));
        let passes = |depot: &usize| {
            let location = cluster.update(*depot, is_honest).location;
            !self.has(Check::Agent)
                || local.as_ref().is_ok_and(|it| it.upload_to(depot_id(*depot), Some(&location)).is_allowed())
        };
        let assigned = cluster.assign(is_honest, Placement::uploads);
        self.route = assigned.into_iter().filter(passes).map(|depot| (depot, cluster.permits(depot))).collect();
    }

    fn upload(&mut self, cluster: &Cluster) {
        for (depot, was_permitted) in self.route.clone() {
            // If the policy changed after the agent fetched its list of depots, only the depot's own check can notice.
            let is_permitted = if self.has(Check::Depot) { cluster.permits(depot) } else { was_permitted };
            self.store(cluster, depot, is_permitted);
        }
    }

    fn replicate(&mut self, cluster: &Cluster) {
        let is_honest = self.has(Check::Coordinator);
        for depot in cluster.assign(is_honest, Placement::replicas) {
            let serves = |holder: &usize| {
                let local = self.hosts[*holder].policies.update(SOURCE, Some(&cluster.update(*holder, is_honest)));
                !self.has(Check::Depot) || local.is_ok_and(|it| it.residency.depot(depot_id(depot), None).is_allowed())
            };
            if !self.holders.contains(&depot) && self.holders.iter().any(serves) {
                self.store(cluster, depot, cluster.permits(depot));
            }
        }
    }

    fn store(&mut self, cluster: &Cluster, depot: usize, is_permitted: bool) {
        let update = cluster.update(depot, self.has(Check::Coordinator));
        let local = self.hosts[depot].policies.update(SOURCE, Some(&update));
        if !self.has(Check::Depot) || local.is_ok_and(|it| it.own_storage(depot_id(depot)).is_allowed()) {
            self.holders.insert(depot);
            self.writes += 1;
            self.forbidden_writes += usize::from(!is_permitted);
        }
    }
}

fn depot_id(host: usize) -> DepotId {
    DepotId([u8::try_from(host).unwrap(); 16])
}

fn policy_key(seed: u8) -> SigningKey {
    SigningKey::from_seed(CipherSuite::Blake3, &[seed; 32]).unwrap()
}

/// The coordinator, and the operator's settings.
struct Cluster {
    world: World,
    settings: Settings,
    /// The jurisdiction of each host.
    hosts: Vec<&'static str>,
    conditions: DepotConditions,
    locks: Vec<SignedLock>,
    /// The number of hosts that were enrolled when the newest policy lock was signed.
    locked_hosts: usize,
    /// The forged policy lock that a compromised coordinator sends.
    forged: Option<(Forgery, SignedLock)>,
}

impl Cluster {
    fn new(settings: &Settings) -> Self {
        let mut world = World::new();
        for it in JURISDICTIONS {
            let region = name(&it.to_lowercase());
            world.done(PutJurisdiction { name: jurisdiction_name(it), codes: codes(&countries(it)) });
            world.done(PutRegion { name: region.clone(), jurisdiction: jurisdiction_name(it) });
            world.done(PutSite { name: site(it), region });
        }
        world.join_agent(1, "de");
        world.done(EnableFeatures { level: FeatureLevel::RESIDENCY });
        world.done(RegisterSource { contract: settings.document(), ..register(1) });
        let (settings, conditions) = (settings.clone(), DepotConditions::default());
        Self { world, settings, hosts: vec!["DE"], conditions, locks: Vec::new(), locked_hosts: 0, forged: None }
    }

    fn permits(&self, depot: usize) -> bool {
        self.settings.permits(self.hosts[depot])
    }

    /// The depots that the coordinator assigns to the source. Unless `is_honest` is set, the coordinator skips its
    /// residency check and assigns every depot.
    fn assign<T>(&self, is_honest: bool, choose: fn(&Placement) -> Vec<(DepotId, T)>) -> Vec<usize> {
        if !is_honest {
            return (1..self.hosts.len()).collect();
        }
        let rows = self.world.machine.rows();
        let row = query::source(rows, &SOURCE).unwrap().unwrap();
        let placement = Placement::read(rows, SOURCE, &row, &self.conditions).unwrap();
        choose(&placement).into_iter().map(|(depot, _)| depot.0[0].into()).collect()
    }

    fn update(&self, host: usize, is_honest: bool) -> PolicyUpdate {
        let id = if host == 0 { Suspect::Agent(AgentId([1; 16])) } else { Suspect::Depot(depot_id(host)) };
        let rows = self.world.machine.rows();
        let mut update = residency::update(rows, SOURCE, id, &site(self.hosts[host])).unwrap().unwrap();
        if let Some((forgery, lock)) = self.forged.as_ref().filter(|_| !is_honest) {
            update.copy.policy = Policy::default();
            update.copy.lock = (!matches!(forgery, Forgery::NoLock)).then(|| lock.clone());
            update.location = Location::country(countries(self.settings.allowed[0])[0]);
        }
        update
    }

    fn new_lock(&self, policy: Policy) -> Lock {
        let rows = self.world.machine.rows();
        let locked = |(host, jurisdiction): (usize, &&str)| {
            let location = residency::site_location(rows, &site(jurisdiction)).unwrap().unwrap();
            (depot_id(host), LockedDepot { name: host.to_string(), site: site(jurisdiction).to_string(), location })
        };
        let depots: BTreeMap<_, _> = self.hosts.iter().enumerate().skip(1).map(locked).collect();
        Lock { source: SOURCE, version: self.locks.len() as u64 + 1, policy, depots }
    }

    fn lock(&mut self) {
        let rules = residency::of_contract(self.world.machine.rows(), self.settings.document().contract()).unwrap();
        let lock = self.new_lock(rules.policy).sign(&policy_key(1)).unwrap();
        self.world.done(ChangeResidency(Change::Lock { source: SOURCE, lock: lock.clone(), replaces_key: false }));
        self.locks.push(lock);
        self.locked_hosts = self.hosts.len();
    }

    /// Makes the coordinator send forged policies. Does nothing if the source has no policy lock, because only a lock
    /// protects against a compromised coordinator.
    fn compromise(&mut self, forgery: Forgery) {
        let Some(first) = self.locks.first().cloned() else { return };
        let wide = Lock { version: 1_000, ..self.new_lock(Policy::default()) }.sign(&policy_key(2)).unwrap();
        let lock = match forgery {
            Forgery::NoLock | Forgery::FirstVersion => first,
            Forgery::OtherKey => wide,
            Forgery::AlteredText => SignedLock { text: wide.text, ..first },
        };
        self.forged = Some((forgery, lock));
    }
}

fn apply(step: &Step, cluster: &mut Cluster, installations: &mut [Installation]) {
    let (hosts, locks) = (cluster.hosts.len(), cluster.locks.len());
    let depot = |number: &usize| depot_id(1 + number % (hosts - 1));
    match step {
        Step::SetPolicy(settings) => {
            cluster.settings = settings.clone();
            if locks > 0 {
                cluster.lock();
            }
            cluster.world.done(SetContract { source: SOURCE, contract: settings.document() });
        }
        Step::Lock => cluster.lock(),
        Step::AddDepot(jurisdiction) => {
            cluster.world.join_depot(depot_id(hosts).0[0], &jurisdiction.to_lowercase());
            cluster.hosts.push(jurisdiction);
        }
        Step::SetLiveness(number, liveness) => {
            cluster.conditions.heard.insert(depot(number), Assessment { liveness: *liveness, ..Assessment::default() });
        }
        Step::LoseDepot(number) => {
            cluster.world.ask(SetDepotState { depot: depot(number), from: DepotState::Active, to: DepotState::Lost });
        }
        Step::Compromise(forgery) => cluster.compromise(*forgery),
        _ => {}
    }
    for it in installations {
        match step {
            Step::AddDepot(_) => it.add_host(),
            Step::Crash(host) => it.hosts[host % hosts].crash(),
            Step::CorruptPolicy(host) => {
                let host = &mut it.hosts[host % hosts];
                if host.disk.flip_bit(&format!("residency/{SOURCE}.json"), host.flipped).is_ok() {
                    host.flipped += 1;
                    host.crash();
                }
            }
            Step::Route => it.fetch_route(cluster),
            Step::Upload => it.upload(cluster),
            Step::Replicate => it.replicate(cluster),
            _ => {}
        }
        // A new policy lock takes effect once the hosts have stored it, so send it to every host now.
        if cluster.locks.len() > locks {
            for (number, host) in it.hosts.iter().enumerate() {
                drop(host.policies.update(SOURCE, Some(&cluster.update(number, true))));
            }
        }
    }
}

fn run(case: &Case, disabled: &[&'static [Check]]) -> Vec<Installation> {
    let mut cluster = Cluster::new(&case.settings);
    let mut installations: Vec<_> = disabled.iter().map(|it| Installation::new(it)).collect();
    installations.iter_mut().for_each(Installation::add_host);
    let start = case.depots.iter().map(|it| Step::AddDepot(it)).chain([Step::Route, Step::Upload]);
    for step in
        start.chain(case.steps.iter().cloned()).chain([Step::Upload, Step::Route, Step::Upload, Step::Replicate])
    {
        apply(&step, &mut cluster, &mut installations);
    }
    // The depots are directed to remove exactly the copies that are forbidden now.
    for depot in 1..cluster.hosts.len() {
        let rows = cluster.world.machine.rows();
        let directive = residency::directive(rows, SOURCE, depot_id(depot), 0, &cluster.conditions).unwrap();
        let is_listed = cluster.locks.is_empty() || depot < cluster.locked_hosts;
        assert_eq!(directive.is_allowed, is_listed && cluster.permits(depot), "depot {depot} in {case:?}");
    }
    installations
}

fn settings() -> impl Strategy<Value = Settings> {
    let some = |count| subsequence(JURISDICTIONS.to_vec(), count);
    (some(1..=5), some(0..=1), some(0..=1), 1..=4_u8).prop_map(|(allowed, forbidden, forbidden_by_default, copies)| {
        Settings { allowed, forbidden, forbidden_by_default, copies }
    })
}

fn cases() -> impl Strategy<Value = Case> {
    use proptest::sample::select;
    let forgeries = [Forgery::NoLock, Forgery::FirstVersion, Forgery::OtherKey, Forgery::AlteredText];
    let liveness = select(vec![Liveness::Up, Liveness::Suspect, Liveness::Down]);
    let step = prop_oneof![
        3 => settings().prop_map(Step::SetPolicy),
        2 => Just(Step::Lock),
        1 => select(JURISDICTIONS.to_vec()).prop_map(Step::AddDepot),
        2 => (0..8_usize, liveness).prop_map(|(depot, liveness)| Step::SetLiveness(depot, liveness)),
        1 => (0..8_usize).prop_map(Step::LoseDepot),
        2 => (0..8_usize).prop_map(Step::Crash),
        1 => (0..8_usize).prop_map(Step::CorruptPolicy),
        3 => select(forgeries.to_vec()).prop_map(Step::Compromise),
        2 => select(vec![Step::Route, Step::Upload, Step::Replicate]),
    ];
    let depots = prop::collection::vec(select(JURISDICTIONS.to_vec()), 1..=5);
    (settings(), depots, prop::collection::vec(step, 0..10)).prop_map(|(settings, depots, steps)| Case {
        settings,
        depots,
        steps,
    })
}

/// The runner for one quarter of the cases. Each quarter derives a seed of its own from a fixed seed.
fn runner(quarter: u64, seed: RngSeed, cases: u32) -> TestRunner {
    let rng_seed = match seed {
        RngSeed::Fixed(seed) => RngSeed::Fixed(seed.wrapping_mul(4).wrapping_add(quarter)),
        RngSeed::Random => RngSeed::Random,
    };
    TestRunner::new(ProptestConfig { failure_persistence: None, rng_seed, ..ProptestConfig::with_cases(cases) })
}

#[test]
fn the_quarters_try_different_cases() {
    let first =
        |quarter| format!("{:?}", cases().new_tree(&mut runner(quarter, RngSeed::Fixed(1), 1)).unwrap().current());
    assert_eq!((0..4).map(first).collect::<BTreeSet<_>>().len(), 4);
}

/// Runs a quarter of the 10,000 cases, or of a sample of 400.
fn no_forbidden_write(quarter: u64) {
    let count = sampled_or_complete(100, 2_500);
    let writes = std::cell::Cell::new(0);
    let mut runner = runner(quarter, ProptestConfig::default().rng_seed, count);
    let result = runner.run(&cases(), |case| {
        for it in run(&case, &[&[Check::Coordinator], &[Check::Agent], &[Check::Depot]]) {
            prop_assert_eq!(it.forbidden_writes, 0, "without {:?}", it.disabled);
            writes.set(writes.get() + it.writes);
        }
        Ok(())
    });
    result.unwrap();
    assert!(writes.get() > 4 * count as usize, "only {} writes were accepted", writes.get());
}

#[test]
fn sweep_two_checks_keep_data_out_of_forbidden_places_1() {
    no_forbidden_write(0);
}

#[test]
fn slow_sweep_two_checks_keep_data_out_of_forbidden_places_2() {
    no_forbidden_write(1);
}

#[test]
fn slow_sweep_two_checks_keep_data_out_of_forbidden_places_3() {
    no_forbidden_write(2);
}

#[test]
fn slow_sweep_two_checks_keep_data_out_of_forbidden_places_4() {
    no_forbidden_write(3);
}

#[test]
fn the_model_detects_forbidden_writes() {
    let settings = Settings { allowed: vec!["eu"], forbidden: vec![], forbidden_by_default: vec![], copies: 2 };
    let case = Case { settings, depots: vec!["DE", "US"], steps: vec![] };
    let all = &[Check::Coordinator, Check::Agent, Check::Depot];
    let results = run(&case, &[all, &[Check::Coordinator, Check::Depot], &[Check::Coordinator, Check::Agent], &[]]);
    let found: Vec<_> = results.iter().map(|it| (it.forbidden_writes, it.holders.len())).collect();
    // The agent takes no part in replication, so its residency check can't prevent a forbidden replica.
    assert_eq!(found, [(3, 2), (1, 2), (0, 1), (0, 1)]);
}

#[test]
fn a_host_whose_policy_file_was_corrupt_during_a_lock_refuses_a_forged_policy() {
    let settings = Settings { allowed: vec!["eu"], forbidden: vec![], forbidden_by_default: vec!["eu"], copies: 1 };
    let (corrupt, forge) = (Step::CorruptPolicy(0), Step::Compromise(Forgery::OtherKey));
    let steps = vec![corrupt.clone(), Step::Lock, corrupt, Step::AddDepot("DE"), forge];
    let results = run(&Case { settings, depots: vec!["DE"; 4], steps }, &[&[Check::Coordinator]]);
    assert_eq!(results[0].forbidden_writes, 0);
}
