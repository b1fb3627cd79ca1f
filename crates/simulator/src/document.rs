//! A scenario as it is written in TOML. `docs/guides/simulate.md` gives the default of each key that may be left out.

mod quantity;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use quantity::{Bytes, BytesPerSecond, Seconds};

/// A scenario file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Document {
    /// The simulated time, from midnight of day 1.
    pub duration: Option<Seconds>,
    /// The number of runs.
    pub seeds: Option<u64>,
    /// Groups of countries, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub jurisdictions: BTreeMap<String, Vec<String>>,
    /// The settings of failover.
    #[serde(skip_serializing_if = "is_default")]
    pub failover: Failover,
    /// The speed of backups and restores.
    #[serde(skip_serializing_if = "is_default")]
    pub rates: Rates,
    /// The link between any two sites.
    #[serde(skip_serializing_if = "is_default")]
    pub network: Network,
    /// The links that differ from `network`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The sites, by name.
    pub sites: BTreeMap<String, Site>,
    /// The voting members of the coordinator cluster beside those of the sites' `roles`, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub coordinators: BTreeMap<String, Host>,
    /// The agents beside those of the sites' `roles`, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub agents: BTreeMap<String, Host>,
    /// The depots beside those of the sites' `roles`, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub depots: BTreeMap<String, Depot>,
    /// The sources, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, Source>,
    /// What goes wrong.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
}

/// The table `[warm_standbys]`, which is read beside the rest of a [`Document`].
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WarmStandbys {
    /// The recovery time of each source that has a warm standby.
    pub warm_standbys: BTreeMap<String, Seconds>,
}

/// The table `[failover]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// Whether depots that are down are replaced.
    pub automatic: Option<bool>,
    /// How long a depot is silent before its copies are rebuilt elsewhere.
    pub repair_delay: Option<Seconds>,
    /// The rate at which each depot copies from others; 0 for no limit.
    pub repair_rate: Option<BytesPerSecond>,
    /// The mean time from the detection of a lost region to the start of `failover run`.
    pub reaction: Option<Seconds>,
}

/// The table `[rates]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rates {
    /// The time that a restore takes whatever its size.
    pub restore_overhead: Option<Seconds>,
    /// Records that a restore loads and verifies per second.
    pub restore_records_per_s: Option<u64>,
    /// Records that a backup reads per second.
    pub backup_records_per_s: Option<u64>,
    /// The highest rate at which a restore downloads from another region.
    pub download_rate: Option<BytesPerSecond>,
}

/// The table `[network]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Network {
    /// The bandwidth in each direction.
    pub bandwidth: Option<BytesPerSecond>,
    /// The round-trip time.
    pub rtt_ms: Option<u64>,
    /// The packet loss, such as `0.1%`.
    pub loss: Option<String>,
}

/// An entry of `[[links]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Link {
    /// Two sites. The same site twice stands for its local network.
    pub between: Vec<String>,
    /// The bandwidth in each direction.
    pub bandwidth: Option<BytesPerSecond>,
    /// The round-trip time.
    pub rtt_ms: Option<u64>,
    /// The packet loss, such as `0.1%`.
    pub loss: Option<String>,
}

/// A table `[sites.NAME]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Site {
    /// Its region.
    pub region: String,
    /// The jurisdiction of the region: a country code or a group. One site of each region must give it.
    pub jurisdiction: Option<String>,
    /// Hosts that are named after the site. Such a depot has no capacity limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<Role>,
}

/// What a host does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It is a voting member of the coordinator cluster.
    Coordinator,
    /// It backs up sources.
    Agent,
    /// It stores copies.
    Depot,
}

impl Role {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Agent => "agent",
            Self::Depot => "depot",
        }
    }
}

/// A table `[coordinators.NAME]` or `[agents.NAME]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Host {
    /// Its site.
    pub site: String,
}

/// A table `[depots.NAME]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Depot {
    /// Its site.
    pub site: String,
    /// The most that it stores.
    pub capacity: Option<Bytes>,
    /// What it stores at the start, including the sources whose `depots` name it.
    pub used: Option<Bytes>,
}

/// A table `[sources.NAME]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// The agent that backs it up. Its database is at the agent's site.
    pub agent: String,
    /// The agent that can take over.
    pub standby: Option<String>,
    /// Whom to contact.
    pub owner: Option<String>,
    /// Where copies may be stored: country codes and groups.
    pub jurisdictions: Option<Vec<String>>,
    /// The number of copies.
    pub copies: Option<u64>,
    /// The number of regions over which they are spread.
    pub regions: Option<u64>,
    /// The recovery point objective.
    pub rpo: Option<Seconds>,
    /// The recovery time objective.
    pub rto: Option<Seconds>,
    /// Whether a journal is kept between backups.
    pub continuous: Option<bool>,
    /// The interval between backups.
    pub every: Option<Seconds>,
    /// The priority, from 0 to 100.
    pub priority: Option<u64>,
    /// The stored size of a full snapshot.
    pub size: Option<Bytes>,
    /// The stored size of all its snapshots at the start.
    pub history: Option<Bytes>,
    /// The records of a snapshot.
    pub records: Option<u64>,
    /// The stored size of one day's increments.
    pub change_per_day: Option<Bytes>,
    /// The depots that hold it at the start; empty if none does. Without the key, placement chooses them.
    pub depots: Option<Vec<String>>,
    /// The number of sources that the table stands for.
    pub count: Option<u64>,
}

/// An entry of `[[faults]]`: one subject, what happens to it, and when.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// A region, with its hosts and databases.
    pub region: Option<String>,
    /// A site, with its hosts and databases.
    pub site: Option<String>,
    /// A member of the coordinator cluster.
    pub coordinator: Option<String>,
    /// An agent, without its databases.
    pub agent: Option<String>,
    /// A depot.
    pub depot: Option<String>,
    /// The link between two sites.
    pub link: Option<Vec<String>>,
    /// `lost`.
    pub quorum: Option<String>,
    /// `gone`, or `full` for a depot.
    pub is: Option<String>,
    /// The error of the subject's clocks, such as `7m ahead`.
    pub clock: Option<String>,
    /// The packet loss of a link, such as `5%`.
    pub loss: Option<String>,
    /// When it starts: `02:00` or `day 2 02:00`.
    pub at: String,
    /// How long it lasts.
    #[serde(rename = "for")]
    pub lasts: Option<Seconds>,
}

fn is_default<T: Default + PartialEq>(table: &T) -> bool {
    *table == T::default()
}

impl Document {
    /// The document as TOML, followed by example faults in comments.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        self.to_toml_with(&WarmStandbys::default())
    }

    /// The same with the warm standbys of its sources.
    #[doc(hidden)]
    pub fn to_toml_with(&self, warm: &WarmStandbys) -> Result<String, toml::ser::Error> {
        let mut text = toml::to_string(self)?;
        if !warm.warm_standbys.is_empty() {
            text = format!("{text}\n{}", toml::to_string(warm)?);
        }
        text.push_str("\n# Example faults. Uncomment those to rehearse; docs/guides/simulate.md lists all keys.\n");
        for fault in self.example_faults() {
            text.push_str("\n# [[faults]]\n");
            text.extend(toml::to_string(&fault)?.lines().flat_map(|line| ["# ", line, "\n"]));
        }
        Ok(text)
    }

    /// One fault of each kind, with names from this document.
    fn example_faults(&self) -> Vec<Fault> {
        let word = |word: &str| Some(word.to_owned());
        let fault =
            |at: &str, lasts: Option<u64>| Fault { at: at.into(), lasts: lasts.map(Seconds), ..Fault::default() };
        let agent = self.sources.values().next().map(|source| &source.agent);
        let site = agent.map(|name| self.agents.get(name).map_or(name, |agent| &agent.site));
        let site = site.and_then(|name| self.sites.get_key_value(name)).or(self.sites.first_key_value());
        let with_depot = self.sites.iter().filter(|(_, site)| site.roles.contains(&Role::Depot));
        let depot = self.depots.keys().chain(with_depot.map(|(name, _)| name)).next();
        let mut faults = Vec::new();
        if let Some((name, site)) = site {
            faults.push(Fault { region: word(&site.region), is: word("gone"), ..fault("02:00", None) });
            faults.push(Fault { site: word(name), clock: word("7m ahead"), ..fault("00:30", None) });
            let link = self.sites.keys().find(|other| *other != name).map(|other| vec![name.clone(), other.clone()]);
            faults.extend(link.map(|link| Fault { link: Some(link), loss: word("5%"), ..fault("01:00", Some(7_200)) }));
        }
        faults.extend(depot.map(|name| Fault { depot: word(name), is: word("full"), ..fault("04:00", None) }));
        faults.push(Fault { quorum: word("lost"), ..fault("06:00", Some(1_800)) });
        faults
    }
}
