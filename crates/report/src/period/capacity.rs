//! The capacity report: growth of sources and depots, and a linear forecast.

use std::collections::BTreeMap;

use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::coordinator::history::Entry;
use strongroom_operations::coordinator::rows::is_in;
use strongroom_operations::status::model::DepotSeen;
use strongroom_operations::status::retention;
use strongroom_residency::events::Event;
use strongroom_retention::rules;

use super::evidence::{Evidence, Source, row};
use super::{DAY_US, cells};
use crate::{Cell, Figure, Section};

/// A depot that is full within this many days needs attention.
const WARNING_DAYS: u64 = 90;
/// A later forecast has no date.
const HORIZON_DAYS: u64 = 3_650;

/// Bytes a day; `None` over less than a day, which says too little.
fn daily(bytes: i128, from: WallTime, to: WallTime) -> Option<i64> {
    let span_us = Some(to.0.saturating_sub(from.0)).filter(|span_us| *span_us >= DAY_US)?;
    i64::try_from(bytes * i128::from(DAY_US) / i128::from(span_us)).ok()
}

/// The growth of one source.
struct Growth<'a> {
    source: &'a Source,
    snapshots: u64,
    added_bytes: u64,
    /// The manifests of its retained snapshots.
    manifest_bytes: u64,
    /// What its backups add each day, without its first snapshot.
    gross: Option<i64>,
}

impl<'a> Growth<'a> {
    fn of(source: &'a Source) -> Self {
        let (history, lifetime) = (&source.retention.history, source.lifetime());
        let added = || history.iter().filter(|it| lifetime.contains(it.taken));
        // Only a retained snapshot has a size that includes its manifest.
        let retained: BTreeMap<u64, u64> = source.snapshots.iter().map(|it| (it.sequence, it.stored_bytes)).collect();
        let bytes =
            |it: &rules::Entry| retained.get(&it.sequence).map_or(it.pack_bytes, |bytes| it.pack_bytes.max(*bytes));
        let later_bytes: u64 = added().filter(|it| it.sequence > 1).map(bytes).sum();
        let since = history.first().map_or(lifetime.to, |first| first.taken.max(lifetime.from));
        Self {
            source,
            snapshots: added().count() as u64,
            added_bytes: added().map(bytes).sum(),
            manifest_bytes: history.iter().map(|it| bytes(it) - it.pack_bytes).sum(),
            gross: if source.is_removed() { Some(0) } else { daily(later_bytes.into(), since, lifetime.to) },
        }
    }

    /// What counts towards its quota.
    fn pack_bytes(&self) -> u64 {
        self.source.row.retention.as_ref().map_or(0, |it| it.stored_bytes)
    }

    fn stored_bytes(&self) -> u64 {
        self.pack_bytes().saturating_add(self.manifest_bytes)
    }

    /// The daily growth in a depot. Its inventories also show deletions, so they are preferred if they span a day.
    fn in_depot(&self, depot: &DepotSeen) -> (Option<i64>, Vec<&'a Entry>) {
        let inventory =
            |entry: &'a Entry| match Event::decode(self.source.retention.state.source, &entry.action, &entry.object)? {
                Event::Confirm(id, inventory) if id.to_string() == depot.depot && inventory.snapshots > 0 => {
                    Some((entry, inventory.bytes))
                }
                _ => None,
            };
        let all: Vec<(&Entry, u64)> = self.source.during(&["placement.confirm"]).filter_map(inventory).collect();
        let net = all.first().zip(all.last()).and_then(|((first, before), (last, after))| {
            Some((daily(i128::from(*after) - i128::from(*before), first.time, last.time)?, vec![*first, *last]))
        });
        net.map_or_else(
            || (self.gross, all.last().map(|(entry, _)| *entry).into_iter().collect()),
            |(rate, cited)| (Some(rate), cited),
        )
    }
}

/// The days until a depot is full, or why there is no such day.
fn forecast(free_bytes: Option<u64>, growth: Option<i64>) -> Result<u64, &'static str> {
    match (free_bytes, growth) {
        (Some(0), _) => Ok(0),
        (_, None) => Err("less than a day of history"),
        (_, Some(..=0)) => Err("not growing"),
        (None, _) => Err("free space unknown"),
        (Some(free), Some(growth)) => {
            Some(free / growth.unsigned_abs()).filter(|days| *days <= HORIZON_DAYS).ok_or("in more than ten years")
        }
    }
}

pub(super) fn build(client: &Client, evidence: &Evidence) -> (Vec<Figure>, Vec<Section>) {
    let growths: Vec<Growth<'_>> = evidence.sources.iter().map(Growth::of).collect();
    let note = "A linear forecast from the period's growth. Growth is net of deletions where a depot's inventories span a day, \
                and otherwise what backups have added. Other users of the same volume are not forecast.";
    let columns = [
        ("depot", "depot"),
        ("site", "site"),
        ("stored_bytes", "#stored"),
        ("free_bytes", "#free"),
        ("daily_bytes", "#growth a day"),
        ("days_left", "#days left"),
        ("full", "full"),
    ];
    let mut depots = Section::new("depots", "Depots", note, &columns);
    let (mut total_bytes, mut soonest) = (0, None::<(u64, &str)>);
    for depot in evidence.overview.depots.iter().filter(|depot| depot.state != "lost") {
        let held: Vec<&Growth<'_>> =
            growths.iter().filter(|it| it.source.snapshots.iter().any(|row| is_in(row, &depot.name))).collect();
        let (rates, cited): (Vec<_>, Vec<_>) = held.iter().map(|it| it.in_depot(depot)).unzip();
        let growth = if held.is_empty() { Some(0) } else { rates.into_iter().flatten().reduce(i64::saturating_add) };
        let stored_bytes: u64 = held.iter().map(|it| it.stored_bytes()).sum();
        let free_bytes = depot.free_bytes.or_else(|| client.installation().depots.unreported_free_bytes(client));
        let days = forecast(free_bytes, growth);
        let date = |days: u64| {
            cells::time(WallTime(evidence.overview.now.0.saturating_add(i64::try_from(days).unwrap_or(0) * DAY_US)))
        };
        let cells = [
            Cell::text(&depot.name),
            Cell::text(&depot.site),
            cells::size(stored_bytes),
            cells::optional(free_bytes, cells::size),
            cells::optional(growth, cells::change),
            cells::optional(days.ok(), cells::count),
            days.map_or_else(Cell::text, date),
        ];
        depots.push(cells, row(days.is_ok_and(|days| days <= WARNING_DAYS), cited.into_iter().flatten()));
        total_bytes += stored_bytes;
        soonest = soonest.into_iter().chain(days.ok().map(|days| (days, depot.name.as_str()))).min();
    }
    let soonest = soonest
        .map_or_else(|| "-".to_owned(), |(days, depot)| format!("{} ({depot})", text::plural(days, "day", "days")));
    let added = text::size(growths.iter().map(|it| it.added_bytes).sum());
    let summary = vec![
        Figure { label: "stored in all depots", value: text::size(total_bytes), section: "depots", attention: false },
        Figure { label: "added in the period, for each copy", value: added, section: "sources", attention: false },
        Figure {
            label: "until the first depot is full",
            value: soonest,
            section: "depots",
            attention: depots.attention() > 0,
        },
    ];
    (summary, vec![depots, sources(&growths)])
}

fn sources(growths: &[Growth<'_>]) -> Section {
    let note = "Sizes of one copy, compressed and encrypted. The daily figure leaves out a source's first snapshot, and deletions.";
    let columns = [
        ("source", "source"),
        ("records", "#records"),
        ("stored_bytes", "#stored"),
        ("quota_bytes", "#quota"),
        ("snapshots", "#new snapshots"),
        ("added_bytes", "#added"),
        ("daily_bytes", "#added a day"),
    ];
    let mut section = Section::new("sources", "Sources", note, &columns);
    for it in growths {
        let quota = it.source.row.retention.clone().and_then(|row| retention::RetentionSeen::from(row).quota_bytes);
        let left = forecast(quota.map(|quota| quota.saturating_sub(it.pack_bytes())), it.gross);
        let cells = [
            it.source.label(),
            cells::optional(it.source.snapshots.first(), |newest| cells::count(newest.records)),
            cells::size(it.stored_bytes()),
            cells::optional(quota, cells::size),
            cells::count(it.snapshots),
            cells::size(it.added_bytes),
            cells::optional(it.gross, cells::change),
        ];
        section.push(cells, row(left.is_ok_and(|days| days <= WARNING_DAYS), it.source.runs().map(|(entry, _)| entry)));
    }
    section
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forecast_needs_growth_over_a_day_and_the_free_space() {
        assert_eq!(daily(3_000, WallTime(0), WallTime(3 * DAY_US)), Some(1_000));
        assert_eq!(daily(3_000, WallTime(0), WallTime(DAY_US - 1)), None);
        assert_eq!(forecast(Some(10_500), Some(1_000)), Ok(10));
        assert_eq!(forecast(Some(0), None), Ok(0));
        assert_eq!(forecast(Some(5), Some(-1)), Err("not growing"));
        assert_eq!(forecast(None, Some(1)), Err("free space unknown"));
        assert_eq!(forecast(Some(u64::MAX), Some(1)), Err("in more than ten years"));
    }
}
