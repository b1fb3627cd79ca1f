//! Lists the results of drills, and the drills that this host runs on a schedule.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_model::drills::{DRILL_ACTION, ReportDrill};
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::{Coordinator, history, rows};
use strongroom_operations::protect::failover::warm;
use strongroom_operations::protect::status::drills::{self, DrillSeen};

use crate::schedule::{self, ScheduledLine};

/// The result of a drill for one source.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct DrillLine {
    /// The source's name.
    pub source: String,
    /// The result.
    #[serde(flatten)]
    pub result: DrillSeen,
    /// Who ran it; only in the history.
    pub operator: Option<String>,
    /// The position of its event in the audit log; only in the history.
    pub event: Option<u64>,
}

/// What is known about drills.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct DrillListing {
    /// The results, the newest first.
    pub results: Vec<DrillLine>,
    /// The sources for which no drill is recorded.
    pub untested: Vec<String>,
    /// The drills that this host runs on a schedule.
    pub scheduled: Vec<ScheduledLine>,
}

/// The newest result of each drill or, with `is_history`, all results in the audit log.
pub fn list(client: &Client, source: Option<&str>, is_history: bool) -> Result<DrillListing, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let mut sources = coordinator.sources()?;
    if let Some(name) = source.filter(|name| !sources.contains_key(*name)) {
        return Err(rows::unknown(name, &sources.into_keys().collect::<Vec<_>>()));
    }
    sources.retain(|name, _| source.is_none_or(|wanted| wanted == name));
    let untested =
        sources.iter().filter(|(_, row)| drills::results(row).next().is_none()).map(|(name, _)| name.clone()).collect();
    let mut scheduled = schedule::list(client)?;
    scheduled
        .retain(|it| sources.iter().any(|(name, row)| source.is_none() || [name, &row.set].contains(&&it.subject)));
    let mut results = Vec::new();
    if is_history {
        let removed = if source.is_none() { coordinator.removed_sources()? } else { Vec::new() };
        let rows = sources.values().chain(&removed);
        let names: BTreeMap<&str, &str> = rows.map(|row| (row.source.as_str(), rows::name(row))).collect();
        history::read_period(&mut coordinator, None, |entry| {
            let report =
                Some(&entry).filter(|it| it.action == DRILL_ACTION).and_then(|it| ReportDrill::from_object(&it.object));
            results.extend(report.filter(|it| it.kind.as_str() != warm::NAME).and_then(|report| {
                Some(DrillLine {
                    source: (*names.get(report.source.to_string().as_str())?).to_owned(),
                    result: DrillSeen::of_event(&report, entry.time),
                    operator: Some(entry.actor),
                    event: Some(entry.number),
                })
            }));
        })?;
    } else {
        for (source, row) in sources {
            let line = |result| DrillLine { source: source.clone(), result, operator: None, event: None };
            results.extend(drills::results(&row).map(line));
        }
    }
    results.sort_by_key(|line| std::cmp::Reverse(line.result.time));
    Ok(DrillListing { results, untested, scheduled })
}
