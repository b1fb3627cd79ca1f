//! Validates sources and their backup policies. The defaults of a policy are those of `apply`.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_core::contract::{CONTINUOUS_RPO_S_DEFAULT, CONTINUOUS_RPO_S_MIN, COPIES_MAX, JURISDICTIONS_MAX};
use strongroom_failover::estimate::Size;
use strongroom_failover::placement::Spread;

use super::error::{Invalid, KeyPath};
use super::topology::{Countries, Topology};
use crate::document::{self, Document, Role, WarmStandbys};
use crate::limits::{self, DAY_S};
use crate::table::{HostKey, RegionKey, SourceKey, Table};
use crate::text::grouped;

const SIZE_DEFAULT: u64 = 1_000_000_000;
/// The stored size of a record, for a source that does not give their number.
const RECORD_BYTES: u64 = 100;

#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) name: String,
    pub(crate) owner: Option<String>,
    pub(crate) agent: HostKey,
    pub(crate) standby: Option<HostKey>,
    /// The recovery time of its warm standby.
    pub(crate) warm: Option<Duration>,
    pub(crate) jurisdictions: Vec<String>,
    /// Whether all countries of a region's jurisdiction are among those of the policy.
    pub(crate) allows: Table<RegionKey, bool>,
    pub(crate) required: Spread,
    pub(crate) rpo_ms: u64,
    pub(crate) rto_ms: u64,
    pub(crate) every_ms: u64,
    pub(crate) is_continuous: bool,
    pub(crate) priority: u8,
    pub(crate) size: Size,
    pub(crate) history_bytes: u64,
    pub(crate) change_bytes_per_day: u64,
    pub(crate) depots: Option<BTreeSet<HostKey>>,
}

pub(super) fn validate(
    document: &Document,
    warm: &WarmStandbys,
    topology: &Topology,
) -> Result<Table<SourceKey, Source>, Invalid> {
    for (name, time) in &warm.warm_standbys {
        let path = KeyPath::of("warm_standbys").key(name);
        path.seconds(Some(*time), 0, 0..=*limits::RTO_S.end())?;
        if document.sources.get(name).is_none_or(|source| source.standby.is_none()) {
            return Err(path.invalid("give the name of a table in `sources` that has a `standby`"));
        }
    }
    let (mut sources, mut names) = (Table::default(), BTreeSet::new());
    for (name, table) in &document.sources {
        let path = KeyPath::of("sources").key(name);
        let count = path.key("count").number(table.count, 1, 1..=limits::SOURCES_MAX)?;
        if sources.len() as u64 + count > limits::SOURCES_MAX {
            return Err(path.invalid(format!("at most {} sources are allowed", grouped(limits::SOURCES_MAX))));
        }
        let (source, width) = (source(&path, name, table, topology)?, count.to_string().len());
        let source = Source { warm: warm.warm_standbys.get(name).map(|it| Duration::from_secs(it.0)), ..source };
        for number in 1..=count {
            let name = if table.count.is_some() { format!("{name}-{number:0width$}") } else { name.clone() };
            if !names.insert(name.clone()) {
                return Err(path.invalid(format!("a table with `count` also defines the source {name}; rename one")));
            }
            sources.push(Source { name, ..source.clone() });
        }
    }
    Ok(sources)
}

fn source(path: &KeyPath, name: &str, table: &document::Source, topology: &Topology) -> Result<Source, Invalid> {
    let find_agent = |key, name: &String| topology.find_host(&path.key(key), Role::Agent, name);
    let agent = find_agent("agent", &table.agent)?;
    let (jurisdictions, countries) = jurisdictions(&path.key("jurisdictions"), table, agent, topology)?;
    let copies = path.key("copies").number(table.copies, 1, 1..=COPIES_MAX.into())?;
    let regions = path.key("regions").number(table.regions, 1, 1..=copies)?;
    let is_continuous = table.continuous == Some(true);
    let rpo_s = if is_continuous {
        path.key("rpo").seconds(table.rpo, CONTINUOUS_RPO_S_DEFAULT, CONTINUOUS_RPO_S_MIN..=*limits::RPO_S.end())?
    } else {
        path.key("rpo").seconds(table.rpo, DAY_S, limits::RPO_S)?
    };
    let half_rpo_s = (rpo_s / 120 * 60).clamp(*limits::EVERY_S.start(), *limits::EVERY_S.end());
    let default_s = if is_continuous { 3_600 } else { table.rpo.map_or(DAY_S, |_| half_rpo_s) };
    let every_s = path.key("every").seconds(table.every, default_s, limits::EVERY_S)?;
    let priority = path.key("priority").number(table.priority, 50, limits::PRIORITY)?;
    let stored_bytes = path.key("size").bytes(table.size, SIZE_DEFAULT, limits::SOURCE_BYTES)?;
    let records = path.key("records").number(table.records, stored_bytes / RECORD_BYTES, limits::RECORDS)?;
    if table.owner.as_ref().is_some_and(|it| it.len() > limits::OWNER_BYTES_MAX || it.contains(char::is_control)) {
        let problem = format!("an owner has at most {} bytes and no control characters", limits::OWNER_BYTES_MAX);
        return Err(path.key("owner").invalid(problem));
    }
    let find_depot = |name: &String| topology.find_host(&path.key("depots"), Role::Depot, name);
    let small = |number| u8::try_from(number).unwrap_or(u8::MAX);
    Ok(Source {
        name: path.name(name)?,
        owner: table.owner.clone(),
        agent,
        standby: table.standby.as_ref().map(|name| find_agent("standby", name)).transpose()?,
        warm: None,
        jurisdictions,
        allows: topology.regions.map(|region| region.countries.is_subset(&countries)),
        required: Spread { copies: small(copies).into(), regions: small(regions).into() },
        rpo_ms: rpo_s * 1_000,
        rto_ms: path.key("rto").seconds(table.rto, DAY_S, limits::RTO_S)? * 1_000,
        every_ms: every_s * 1_000,
        is_continuous,
        priority: small(priority),
        size: Size { records, stored_bytes },
        history_bytes: path.key("history").bytes(table.history, stored_bytes, limits::SOURCE_BYTES)?.max(stored_bytes),
        change_bytes_per_day: path.key("change_per_day").bytes(
            table.change_per_day,
            stored_bytes / 100,
            limits::SOURCE_BYTES,
        )?,
        depots: table.depots.as_ref().map(|names| names.iter().map(find_depot).collect()).transpose()?,
    })
}

/// The names of a policy's jurisdictions, and all their countries.
fn jurisdictions(
    path: &KeyPath,
    table: &document::Source,
    agent: HostKey,
    topology: &Topology,
) -> Result<(Vec<String>, Countries), Invalid> {
    let Some(given) = &table.jurisdictions else {
        let home = topology.region_of(agent);
        return Ok((vec![home.jurisdiction.clone()], home.countries.clone()));
    };
    if given.is_empty() || given.len() > JURISDICTIONS_MAX {
        return Err(path.invalid(format!("give 1 to {JURISDICTIONS_MAX} jurisdictions, such as [\"DE\", \"FR\"]")));
    }
    let resolved = given.iter().map(|text| topology.jurisdiction(path, text)).collect::<Result<Vec<_>, _>>()?;
    let (names, countries): (Vec<_>, Vec<_>) = resolved.into_iter().unzip();
    Ok((names, countries.into_iter().flatten().collect()))
}
