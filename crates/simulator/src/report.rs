//! The result of a simulation. Times are counted from midnight of the scenario's first day.

mod summary;

use schemars::JsonSchema;
use serde::Serialize;

pub use summary::run;

use crate::text::{counted, grouped};

/// What a scenario does to each source, across all seeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "SimulationReport")]
pub struct Report {
    /// The simulated time.
    pub duration_ms: u64,
    /// The seeds that were run.
    pub seeds: Vec<u64>,
    /// The faults of the scenario.
    pub faults: Vec<FaultReport>,
    /// The number of sources whose policy is broken with at least one seed.
    pub sources_breaking_policy: usize,
    /// The sources, the most affected first: those whose policy is broken, then those with an outage or missing copies.
    pub sources: Vec<SourceReport>,
    /// The sources for which the running depots with free space were, at some time, too few for the policy.
    pub no_compliant_home: Vec<String>,
    /// The bytes that depots copied from each other.
    pub repair_bytes: Statistic,
    /// The pages to follow, the most urgent first.
    pub runbooks: Vec<RunbookLink>,
    /// The seed with the worst result. The timeline, the periods and the places of copies are those of this seed.
    pub timeline_seed: u64,
    /// What happened, in order; at most 1,000 entries.
    pub timeline: Vec<Entry>,
    /// The number of later entries that the timeline leaves out.
    pub timeline_entries_omitted: u64,
    /// When the cluster was in each condition. After 1,000 periods, later ones are joined.
    pub periods: Vec<Period>,
    /// The depots, by region and name.
    pub depots: Vec<DepotReport>,
}

impl Report {
    /// Whether any seed breaks any source's policy.
    pub const fn breaks_policy(&self) -> bool {
        self.sources_breaking_policy > 0
    }

    /// The result in one sentence.
    pub fn verdict(&self) -> String {
        match (self.sources_breaking_policy, self.sources.len()) {
            (_, 0) => "The scenario has no sources, so no policy is tested.".into(),
            (0, _) => "Every source would keep its backup policy.".into(),
            (broken, all) => format!(
                "The backup policy of {} of {} would be broken.",
                grouped(broken as u64),
                counted(all, "source")
            ),
        }
    }
}

/// One measure across the seeds, in the unit of the field that has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Statistic {
    /// The median; of two middle values, the higher.
    pub median: u64,
    /// The highest value.
    pub worst: u64,
    /// The first seed that gives the highest value.
    pub worst_seed: u64,
}

/// What happens to one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SourceReport {
    /// Its name.
    pub name: String,
    /// The contact in its policy.
    pub owner: Option<String>,
    /// Where its copies may be stored.
    pub jurisdictions: Vec<String>,
    /// The copies that its policy requires.
    pub copies: usize,
    /// The regions that its policy requires.
    pub regions: usize,
    /// The recovery point objective of its policy.
    pub policy_rpo_ms: u64,
    /// The recovery time objective of its policy.
    pub policy_rto_ms: u64,
    /// The longest span of changes that no protected snapshot had. It does not grow while the database is down.
    pub rpo_ms: Statistic,
    /// The longest outage of its database, from the fault to the verified restore or the return of the site. Without
    /// either, it runs to the end of the scenario. Null if the database never stops.
    pub rto_ms: Option<Statistic>,
    /// The time from the start of `failover run` to its verified restore; null if it is never restored.
    pub restore_ms: Option<Statistic>,
    /// The time from the start of `failover run` until a depot has the standby's first backup; null if none does.
    pub first_backup_ms: Option<Statistic>,
    /// The span of changes that the restored snapshot lacks; null if it is never restored.
    pub data_loss_ms: Option<Statistic>,
    /// The longest time in which no snapshot had the required copies.
    pub unprotected_ms: Statistic,
    /// The longest time without a compliant home.
    pub no_compliant_home_ms: Statistic,
    /// How its policy is broken; empty if it is kept with every seed.
    pub breaches: Vec<Breach>,
    /// Its agent at the start.
    pub agent_before: String,
    /// Its agent at the end.
    pub agent_after: String,
    /// The depots that hold it at the start.
    pub depots_before: Vec<String>,
    /// The reachable depots that hold its newest protected snapshot at the end or, if it has none, any snapshot.
    pub depots_after: Vec<String>,
}

/// One way in which a policy is broken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Breach {
    /// What is broken.
    pub kind: BreachKind,
    /// The same in words, for the first seed that shows it.
    pub text: String,
    /// The first seed that shows it.
    pub seed: u64,
    /// The number of seeds that show it.
    pub seed_count: usize,
}

/// What is broken, from the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BreachKind {
    /// At the end, no running depot holds the snapshots from before the scenario.
    HistoryLost,
    /// Its database is still down at the end.
    NotRecovered,
    /// It has no compliant home at the end, or had none for longer than the repair delay.
    NoCompliantHome,
    /// No snapshot has the required copies at the end.
    Unprotected,
    /// Its RPO is exceeded.
    Rpo,
    /// Its RTO is exceeded.
    Rto,
}

/// A fault of the scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FaultReport {
    /// What is wrong.
    pub text: String,
    /// When it starts.
    pub from_ms: u64,
    /// When it ends; null if it never does.
    pub until_ms: Option<u64>,
}

/// A page of the documentation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RunbookLink {
    /// Its path, such as `docs/runbooks/region-loss.md`, with `#` and a section if only that applies.
    pub path: String,
    /// Why it applies.
    pub reason: String,
}

/// An entry of the timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Entry {
    /// When it happened.
    pub at_ms: u64,
    /// What it is about.
    pub kind: EntryKind,
    /// What happened.
    pub text: String,
}

/// The subject of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    /// A fault starts or ends.
    Fault,
    /// The quorum, the leader, or what the leader notices.
    Detection,
    /// Copies and depots.
    Storage,
    /// Databases and their restores.
    Failover,
}

/// A time during which a condition held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Period {
    /// The condition.
    pub condition: Condition,
    /// Its start.
    pub from_ms: u64,
    /// Its end, or the end of the scenario.
    pub until_ms: u64,
}

/// A condition of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The coordinators have no quorum.
    NoQuorum,
    /// The database of some source is down.
    DatabaseDown,
    /// A standby restores a source.
    Restoring,
    /// Some source has no snapshot with the required copies.
    Unprotected,
    /// Some source has no compliant home.
    NoCompliantHome,
    /// A depot copies from another.
    Repairing,
}

impl Condition {
    pub(crate) const ALL: [Self; 6] = [
        Self::NoQuorum,
        Self::DatabaseDown,
        Self::Restoring,
        Self::Unprotected,
        Self::NoCompliantHome,
        Self::Repairing,
    ];
}

/// A depot on the map of copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DepotReport {
    /// Its name.
    pub name: String,
    /// Its region.
    pub region: String,
    /// The jurisdiction of its region.
    pub jurisdiction: String,
    /// Whether it runs at the end.
    pub is_running: bool,
    /// The number of sources whose `depots_before` name it.
    pub sources_before: usize,
    /// The number of sources whose `depots_after` name it.
    pub sources_after: usize,
}
