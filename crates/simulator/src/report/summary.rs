//! Runs the seeds, judges each source against its policy, and summarises the results.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_failover::plan;

use super::{Breach, BreachKind, DepotReport, FaultReport, Report, RunbookLink, SourceReport, Statistic};
use crate::document::Role;
use crate::scenario::{Scenario, Seeds, Source};
use crate::simulation::{CompliantDepots, Copies, Measures, Outcome, Runbook, Simulation};
use crate::table::{HostKey, SourceKey, Table};
use crate::text::duration_text;

/// How bad a seed is: the sources whose policy it breaks, and the sum of their [`strain`].
type Severity = (usize, u128);

/// Simulates a scenario once for each seed.
pub fn run(scenario: &Scenario, seeds: Seeds) -> Report {
    let (compliant, (first, last)) = (CompliantDepots::of(scenario), seeds.0.into_inner());
    let mut samples: Table<SourceKey, Vec<(u64, Measures)>> = scenario.sources.map(|_| Vec::new());
    let (mut repair_bytes, mut runbooks) = (Vec::new(), BTreeSet::new());
    let mut simulate = |seed| {
        let outcome = Simulation::run(scenario, &compliant, seed);
        for (key, measures) in outcome.measures.entries() {
            samples[key].push((seed, *measures));
        }
        repair_bytes.push((seed, outcome.journal.repair_bytes));
        runbooks.extend(outcome.journal.runbooks.iter().copied());
        (severity(scenario, &outcome), seed, outcome)
    };
    let start = simulate(first);
    let others = (first..=last).skip(1).map(simulate);
    let (_, timeline_seed, worst) = others.fold(start, |worst, next| if next.0 > worst.0 { next } else { worst });

    let report = |(key, source)| source_report(scenario, source, &samples[key], &worst.copies[key]);
    let mut sources: Vec<SourceReport> = scenario.sources.entries().map(report).collect();
    sources.sort_by_key(|it| {
        let rto = strain(it.rto_ms.map_or(0, |it| it.worst), it.policy_rto_ms);
        let kind = it.breaches.first().map(|it| it.kind);
        let is_spared = [it.rto_ms.is_none(), it.unprotected_ms.worst == 0];
        (kind.is_none(), kind, is_spared, Reverse(strain(it.rpo_ms.worst, it.policy_rpo_ms).max(rto)))
    });
    let homeless = sources.iter().filter(|it| it.no_compliant_home_ms.worst > 0);
    let no_compliant_home: Vec<String> = homeless.map(|it| it.name.clone()).collect();
    runbooks.extend(no_compliant_home.first().map(|_| Runbook::NoCompliantHome));
    runbooks.extend(sources.iter().find(|it| it.rpo_ms.worst > it.policy_rpo_ms).map(|_| Runbook::RpoMissed));
    let link = |(path, reason): (&str, &str)| RunbookLink { path: path.into(), reason: reason.into() };
    let faults = scenario.faults.rows();
    Report {
        duration_ms: scenario.duration_ms,
        seeds: (first..=last).collect(),
        faults: faults
            .map(|it| FaultReport { text: it.text.clone(), from_ms: it.at_ms, until_ms: it.until_ms })
            .collect(),
        sources_breaking_policy: sources.iter().filter(|it| !it.breaches.is_empty()).count(),
        sources,
        no_compliant_home,
        repair_bytes: statistic(repair_bytes).unwrap_or_default(),
        runbooks: runbooks.into_iter().map(Runbook::page).map(link).collect(),
        depots: depot_reports(scenario, &worst),
        timeline_seed,
        timeline: worst.journal.timeline,
        timeline_entries_omitted: worst.journal.entries_omitted,
        periods: worst.journal.periods,
    }
}

/// The share of an objective that is used, in millionths.
fn strain(measured_ms: u64, objective_ms: u64) -> u128 {
    u128::from(measured_ms) * 1_000_000 / u128::from(objective_ms)
}

fn severity(scenario: &Scenario, outcome: &Outcome) -> Severity {
    scenario.sources.entries().fold((0, 0), |(broken, sum), (key, source)| {
        let measures = &outcome.measures[key];
        let used = strain(measures.rpo_ms, source.rpo_ms) + strain(measures.database_down.longest_ms, source.rto_ms);
        (broken + usize::from(breaches(scenario, source, measures).next().is_some()), sum + used)
    })
}

fn statistic(mut samples: Vec<(u64, u64)>) -> Option<Statistic> {
    samples.sort_unstable_by_key(|(seed, value)| (*value, Reverse(*seed)));
    let ((_, median), (worst_seed, worst)) = (*samples.get(samples.len() / 2)?, *samples.last()?);
    Some(Statistic { median, worst, worst_seed })
}

fn breaches(scenario: &Scenario, source: &Source, measures: &Measures) -> impl Iterator<Item = BreachKind> + use<> {
    let Measures { no_home, database_down, .. } = measures;
    let delay_ms = u64::from(scenario.settings.repair_delay_s) * 1_000;
    let checks = [
        (BreachKind::HistoryLost, measures.has_lost_history),
        (BreachKind::NotRecovered, database_down.is_running()),
        (BreachKind::NoCompliantHome, no_home.is_running() || no_home.longest_ms > delay_ms),
        (BreachKind::Unprotected, measures.unprotected.is_running()),
        (BreachKind::Rpo, measures.rpo_ms > source.rpo_ms),
        (BreachKind::Rto, database_down.longest_ms > source.rto_ms),
    ];
    checks.into_iter().filter_map(|(kind, is_broken)| is_broken.then_some(kind))
}

fn describe(kind: BreachKind, source: &Source, measures: &Measures) -> String {
    match kind {
        BreachKind::HistoryLost => "every copy of its earlier snapshots is lost".into(),
        BreachKind::NotRecovered => {
            let reason = match measures.planned.map(plan::Outcome::obstacle) {
                Some(Some(obstacle)) => obstacle,
                Some(None) => "its restore does not finish before the scenario ends",
                None => "no failover starts, which needs a quorum, the whole region down, and an operator",
            };
            format!("its database is not recovered: {reason}")
        }
        BreachKind::NoCompliantHome => {
            format!(
                "it has no compliant home: too few depots with free space run in {}",
                source.jurisdictions.join(", ")
            )
        }
        BreachKind::Unprotected => "it ends with fewer copies than its policy requires".into(),
        BreachKind::Rpo if source.every_ms >= source.rpo_ms && !source.is_continuous => format!(
            "it exceeds its RPO of {} while each backup runs, because its interval is no shorter: set `every` to half of it",
            duration_text(source.rpo_ms)
        ),
        BreachKind::Rpo => format!("it exceeds its RPO of {}", duration_text(source.rpo_ms)),
        BreachKind::Rto => format!("it exceeds its RTO of {}", duration_text(source.rto_ms)),
    }
}

fn source_report(scenario: &Scenario, source: &Source, samples: &[(u64, Measures)], copies: &Copies) -> SourceReport {
    let across = |measure: fn(&Measures) -> Option<u64>| {
        statistic(samples.iter().filter_map(|(seed, measures)| Some((*seed, measure(measures)?))).collect())
    };
    let mut found = BTreeMap::new();
    for (seed, measures) in samples {
        for kind in breaches(scenario, source, measures) {
            let first = || Breach { kind, text: describe(kind, source, measures), seed: *seed, seed_count: 0 };
            found.entry(kind).or_insert_with(first).seed_count += 1;
        }
    }
    let name = |host: &HostKey| scenario.topology.hosts[*host].name.clone();
    let names = |hosts: &[HostKey]| hosts.iter().map(name).collect::<BTreeSet<_>>().into_iter().collect();
    SourceReport {
        name: source.name.clone(),
        owner: source.owner.clone(),
        jurisdictions: source.jurisdictions.clone(),
        copies: source.required.copies,
        regions: source.required.regions,
        policy_rpo_ms: source.rpo_ms,
        policy_rto_ms: source.rto_ms,
        rpo_ms: across(|it| Some(it.rpo_ms)).unwrap_or_default(),
        rto_ms: across(|it| Some(it.database_down.longest_ms).filter(|ms| *ms > 0)),
        restore_ms: across(|it| it.restore_ms),
        first_backup_ms: across(|it| it.first_backup_ms),
        data_loss_ms: across(|it| it.data_loss_ms),
        unprotected_ms: across(|it| Some(it.unprotected.longest_ms)).unwrap_or_default(),
        no_compliant_home_ms: across(|it| Some(it.no_home.longest_ms)).unwrap_or_default(),
        breaches: found.into_values().collect(),
        agent_before: name(&source.agent),
        agent_after: name(&copies.agent_after),
        depots_before: names(&copies.before),
        depots_after: names(&copies.after),
    }
}

fn depot_reports(scenario: &Scenario, outcome: &Outcome) -> Vec<DepotReport> {
    let topology = &scenario.topology;
    let report = |depot: HostKey| DepotReport {
        name: topology.hosts[depot].name.clone(),
        region: topology.region_of(depot).name.clone(),
        jurisdiction: topology.region_of(depot).jurisdiction.clone(),
        is_running: outcome.is_running[depot],
        sources_before: outcome.copies.rows().filter(|it| it.before.contains(&depot)).count(),
        sources_after: outcome.copies.rows().filter(|it| it.after.contains(&depot)).count(),
    };
    let mut depots: Vec<DepotReport> = topology.with_role(Role::Depot).map(report).collect();
    depots.sort_by(|one, other| one.region.cmp(&other.region));
    depots
}
