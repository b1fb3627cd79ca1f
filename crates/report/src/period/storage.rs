//! The sections on stored snapshots: retention, holds and placement.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::contract::built_in_group;
use strongroom_core::time::WallTime;
use strongroom_model::constants::{LOCAL, NOWHERE};
use strongroom_model::evidence::{CatalogState, RetentionMode, field};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::format;
use strongroom_operations::govern::retention::holds;
use strongroom_residency::events::Event;
use strongroom_retention::change::Change;
use strongroom_retention::{DAY_MS, elapsed_ms, rules};

use super::evidence::{Evidence, row};
use super::source::Source;
use super::{DAY_US, cells};
use crate::{Cell, Section};

/// A source's snapshots that are not forgotten.
struct Retained {
    count: u64,
    oldest: Option<WallTime>,
    overdue: Option<u64>,
    result: String,
}

impl Retained {
    fn now(source: &Source) -> Self {
        let (state, history) = (&source.retention.state, &source.retention.history);
        let forgotten = state.deletions.tombstones().forgotten;
        let kept = || history.iter().filter(|it| !forgotten.contains(it.sequence));
        // Deletions run hourly, or with a stopped room's next backup, so only what was due a day ago is overdue.
        let mut earlier = state.clone();
        earlier.expiry.now.wall.0 -= DAY_US;
        (earlier.is_active, earlier.pause) = (true, None);
        let then = earlier.expiry.now.wall;
        earlier.policy = source.policy_at(then).cloned();
        let known: Vec<rules::Entry> = history.iter().copied().filter(|it| it.taken <= then).collect();
        let unwanted = state.decide_with_tags(history, &source.retention.tags, jiff::tz::db(), state.expiry.now.wall);
        let due = earlier.scheduled_with_tags(&known, &source.retention.tags, jiff::tz::db());
        let was_due =
            |number| due.iter().any(|it| matches!(it, Change::Forget { sequences, .. } if sequences.contains(number)));
        let overdue = unwanted.iter().filter(|(it, reason)| !reason.keeps() && was_due(it.sequence)).count() as u64;
        let result = match &state.pause {
            _ if !state.is_active => "inactive".to_owned(),
            Some(pause) => format!("paused: {pause}"),
            None if overdue > 0 => "deletion is due".to_owned(),
            None => "followed".to_owned(),
        };
        Self { count: kept().count() as u64, oldest: kept().map(|it| it.taken).min(), overdue: Some(overdue), result }
    }

    fn recorded(source: &Source, state: CatalogState) -> Self {
        let days_max = source.policy().map(|it| u64::from(it.retention.days_max)).filter(|days| *days > 0);
        let is_too_old =
            state.oldest.zip(days_max).is_some_and(|(it, days)| elapsed_ms(it, source.period.to) / DAY_MS > days);
        let is_held = source.ever(&["hold.add"]).count() > source.ever(&["hold.release"]).count();
        let result = match state.retention {
            RetentionMode::Active if is_too_old && !is_held && (state.kept > 1 || source.is_removed()) => {
                "deletion is due"
            }
            RetentionMode::Active => "followed",
            mode => mode.word(),
        };
        Self { count: state.kept, oldest: state.oldest, overdue: None, result: result.to_owned() }
    }
}

pub(super) fn retention(evidence: &Evidence) -> Section {
    let note = if evidence.is_closed {
        "Whether retention was being applied at the period's end, and whether the oldest snapshot was within `days_max`."
    } else {
        "The state now. A snapshot is overdue if the rule no longer keeps it, and a scheduled deletion has missed it."
    };
    let columns = [
        ("source", "source"),
        ("rule", "rule"),
        ("snapshots", "#kept"),
        ("oldest", "oldest"),
        ("overdue", "#overdue"),
        ("result", "result"),
    ];
    let mut section = Section::new("retention", "Retention", note, &columns);
    for source in &evidence.sources {
        let Retained { count, oldest, overdue, result } =
            source.final_state().map_or_else(|| Retained::now(source), |state| Retained::recorded(source, state));
        let cited = source.ever(&["source.register", "retention.activate"]).chain(source.during(&[
            "snapshot.forget",
            "snapshot.undo",
            "retention.collect",
            "retention.resume",
            "source.erase",
        ]));
        let cited = row(result != "followed", cited);
        let cells = [
            source.label(),
            cells::optional(source.policy(), |policy| Cell::text(format::keep(policy))),
            cells::count(count),
            cells::optional(oldest, cells::time),
            cells::optional(overdue, cells::count),
            Cell::text(result),
        ];
        section.push(cells, cited);
    }
    section
}

pub(super) fn holds(client: &Client, evidence: &Evidence) -> Result<Section, Failure> {
    let note = "Legal holds that were in force during the period, with their state at its end.";
    let columns = [
        ("source", "source"),
        ("hold", "hold"),
        ("added", "added"),
        ("added_by", "by"),
        ("reason", "reason"),
        ("state", "state"),
    ];
    let mut section = Section::new("holds", "Legal holds", note, &columns);
    let current = if evidence.is_closed { Vec::new() } else { holds::list(client, None)? };
    for source in &evidence.sources {
        for added in source.ever(&["hold.add"]) {
            let words: Vec<&str> = added.object.splitn(3, ' ').collect();
            let [_, id, reason] = words[..] else { continue };
            let released = source.ever(&["hold.release"]).find(|it| it.object.split([' ', ':']).nth(1) == Some(id));
            if released.is_some_and(|it| it.time < evidence.period.from || added.time > evidence.period.to) {
                continue;
            }
            let (scope, reason) = reason.split_once(": ").unwrap_or(("", reason));
            let line = current.iter().find(|it| id.starts_with(&it.hold));
            let state = match (released, line) {
                (Some(it), _) => format!("released at {} by {}", text::time(it.time), it.actor),
                (None, Some(line)) => format!("in force: {}", line.covers),
                (None, None) if evidence.is_closed => format!("in force: {scope}"),
                (None, None) => "not in force".to_owned(),
            };
            let is_lost = state == "not in force";
            let cells = [
                source.label(),
                Cell::text(id),
                cells::time(added.time),
                Cell::text(&added.actor),
                Cell::text(reason),
                Cell::text(state),
            ];
            section.push(cells, row(is_lost, [added].into_iter().chain(released)));
        }
    }
    Ok(section)
}

/// A source's copies.
struct Placement {
    /// The depots, each with its jurisdiction.
    depots: Vec<String>,
    forbidden: Vec<String>,
    /// The depots for which the audit log does not show whether they were allowed.
    unchecked: Vec<String>,
    count: u64,
    lacks_copies: bool,
}

impl Placement {
    fn now(evidence: &Evidence, source: &Source) -> Self {
        let it = &source.row;
        let places = source.snapshots.iter().flat_map(|row| row.places.iter().chain(&row.unreachable_places));
        let places: BTreeSet<&String> = places.chain(&it.forbidden_depots).collect();
        let depots = evidence.topology.depots.iter().filter(|depot| places.contains(&depot.name));
        let jurisdiction = |site: &str| evidence.topology.jurisdiction_of_site(site).unwrap_or("unknown");
        let depots: Vec<String> =
            depots.map(|depot| format!("{} ({})", depot.name, jurisdiction(&depot.site))).collect();
        let (count, lacks_copies) = (it.copies_reachable.into(), it.unprotected_ms.is_some());
        Self { depots, forbidden: it.forbidden_depots.clone(), unchecked: Vec::new(), count, lacks_copies }
    }

    fn recorded(evidence: &Evidence, source: &Source) -> Self {
        let mut holders = BTreeMap::new();
        for entry in source.ever(&["placement.begin", "placement.end"]) {
            match Event::decode(source.retention.state.source, &entry.action, &entry.object) {
                Some(Event::Begin { depot, name, jurisdiction }) => {
                    holders.insert(depot.to_string(), (name, jurisdiction))
                }
                Some(Event::End(depot, _)) => holders.remove(&depot.to_string()),
                _ => None,
            };
        }
        holders.retain(|depot, _| {
            let mut own = evidence.events.iter().filter(|it| it.refusal.is_none() && it.object == *depot);
            own.rfind(|it| ["depot.lose", "depot.activate"].contains(&it.action.as_str()))
                .is_none_or(|it| it.action != "depot.lose")
        });
        let holders: BTreeMap<String, String> = holders.into_values().collect();
        let allowed = source.ever(&["policy.set"]).last().and_then(|it| field(&it.object, "storage"));
        let with_result = |result: Option<bool>| {
            let found = holders.iter().filter(|(_, it)| allowed.is_some_and(|list| is_allowed(it, list) == result));
            found.map(|(name, _)| name.clone()).collect()
        };
        Self {
            depots: holders.iter().map(|(name, jurisdiction)| format!("{name} ({jurisdiction})")).collect(),
            forbidden: with_result(Some(false)),
            unchecked: with_result(None),
            count: holders.len() as u64,
            lacks_copies: false,
        }
    }
}

/// Whether a recorded list of countries covers a jurisdiction; `None` if that is unknown. The audit log has neither the
/// countries of a custom group nor the end of a very long list.
fn is_allowed(jurisdiction: &str, allowed: &str) -> Option<bool> {
    if jurisdiction == LOCAL && allowed.contains(NOWHERE) {
        return Some(true);
    }
    let is_country = jurisdiction.bytes().all(|it| it.is_ascii_uppercase());
    let countries = if is_country { vec![jurisdiction] } else { built_in_group(jurisdiction)? };
    let is_covered = countries.iter().all(|it| allowed.contains(it));
    (is_covered || !allowed.ends_with('.')).then_some(is_covered)
}

/// The longest time in the period for which the newest snapshot lacked copies, if that exceeded the RPO of its day.
fn longest_shortage_ms(source: &Source) -> Option<u64> {
    let (mut since, mut longest) = (None, None);
    let changes = source.states().map(|(entry, state)| (entry.time, state.lacks_copies));
    for (time, lacks_copies) in changes.chain([(source.period.to, false)]) {
        if lacks_copies {
            since = since.or(Some(time));
        } else if let Some(since) = since.take().filter(|_| time > source.period.from) {
            let rpo_ms = source.policy_at(since)?.snapshot_rpo_s().saturating_mul(1_000);
            longest = longest.max(Some(elapsed_ms(since, time)).filter(|ms| *ms > rpo_ms));
        }
    }
    longest
}

pub(super) fn placement(evidence: &Evidence) -> Section {
    let note = "Where copies were at the period's end, and whether new snapshots lacked copies for longer than the RPO before \
                that. `strongroom placement SOURCE --at TIME` gives signed evidence for any time.";
    let columns = [
        ("source", "source"),
        ("allowed", "allowed in"),
        ("depots", "stored in"),
        ("copies_required", "#copies required"),
        ("copies", "#copies"),
        ("result", "result"),
    ];
    let mut section = Section::new("placement", "Placement", note, &columns);
    for source in evidence.sources.iter().filter(|it| !it.is_removed()) {
        let required = source.policy().map_or(0, |policy| u64::from(policy.copies));
        let Placement { depots, forbidden, unchecked, count, lacks_copies } = if source.final_state().is_some() {
            Placement::recorded(evidence, source)
        } else {
            Placement::now(evidence, source)
        };
        let result = if !forbidden.is_empty() {
            format!("forbidden copy in {}", forbidden.join(", "))
        } else if count < required || lacks_copies {
            "lacks copies".to_owned()
        } else if let Some(ms) = longest_shortage_ms(source) {
            format!("lacked copies for {}", text::length(ms))
        } else if unchecked.is_empty() {
            "compliant".to_owned()
        } else {
            format!("jurisdiction not checked for {}", unchecked.join(", "))
        };
        let cited = source.during(&["placement.confirm"]).last().into_iter();
        let cited = row(
            result != "compliant",
            cited.chain(source.ever(&[
                "policy.set",
                "policy.widen",
                "policy.lock",
                "placement.begin",
                "placement.end",
            ])),
        );
        let cells = [
            source.label(),
            cells::optional(source.policy(), |policy| Cell::text(format::jurisdictions(&policy.jurisdictions))),
            Cell::text(depots.join(", ")),
            cells::count(required),
            cells::count(count),
            Cell::text(result),
        ];
        section.push(cells, cited);
    }
    section
}

#[cfg(test)]
mod tests {
    use super::is_allowed;

    #[test]
    fn a_jurisdiction_that_the_log_does_not_settle_is_unknown() {
        assert_eq!(is_allowed("DE", "DE,FR"), Some(true));
        assert_eq!(is_allowed("local", "ZZ"), Some(true));
        assert_eq!(is_allowed("US", "DE,FR"), Some(false));
        assert_eq!(is_allowed("DE", "DE,FR..."), Some(true));
        assert_eq!(is_allowed("US", "DE,FR..."), None);
        assert_eq!(is_allowed("our-offices", "DE,FR"), None);
    }
}
