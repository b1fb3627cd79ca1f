//! The capacity report: growth of sources and depots, and a linear forecast.

use std::collections::BTreeMap;

use strongroom_core::time::WallTime;
use strongroom_model::evidence::{CATALOG_ACTION, CatalogState, RetentionMode};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::history::Entry;
use strongroom_operations::installation::coordinator::rows::is_in;
use strongroom_operations::protect::status::model::DepotSeen;
use strongroom_operations::protect::status::retention;
use strongroom_residency::events::Event;
use strongroom_retention::rules;
use strongroom_retention::state::QUOTA_BYTES_DEFAULT;

use super::evidence::{Evidence, row};
use super::source::Source;
use super::{CHART_INTERVALS, DAY_US, Period, cells};
use crate::chart::{Chart, Mark, Series, Unit};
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
    /// What counts towards its quota.
    pack_bytes: u64,
    /// The size of its packs and manifests.
    stored_bytes: u64,
    /// What its backups add each day, without its first snapshot.
    gross: Option<i64>,
}

/// The size of a source's copy in one depot.
struct Usage<'a> {
    /// Its size after each change, in order.
    sizes: Vec<(WallTime, u64)>,
    daily: Option<i64>,
    inventories: Vec<&'a Entry>,
}

impl Usage<'_> {
    fn at(&self, time: WallTime) -> u64 {
        self.sizes.iter().rfind(|it| it.0 <= time).map_or(0, |it| it.1)
    }
}

impl<'a> Growth<'a> {
    fn of(source: &'a Source) -> Self {
        let lifetime = source.lifetime();
        // Without recorded states, only a retained snapshot has a size that includes its manifest.
        let retained: BTreeMap<u64, u64> = source.snapshots.iter().map(|it| (it.sequence, it.stored_bytes)).collect();
        let bytes =
            |it: &rules::Entry| retained.get(&it.sequence).map_or(it.pack_bytes, |bytes| it.pack_bytes.max(*bytes));
        let mut all = BTreeMap::new();
        for (entry, state) in source.states() {
            all.entry(state.newest).or_insert((state.taken.unwrap_or(entry.time), state.added_bytes));
        }
        for it in source.listed() {
            all.entry(it.sequence).or_insert((it.taken, bytes(it)));
        }
        let since = all.values().next().map_or(lifetime.to, |(taken, _)| lifetime.from.max(*taken));
        all.retain(|_, (taken, _)| lifetime.contains(*taken));
        let later_bytes: u64 = all.range(2..).map(|(_, (_, bytes))| bytes).sum();
        let in_catalog = || {
            let packs: u64 = source.listed().map(|it| it.pack_bytes).sum();
            (packs, source.listed().map(bytes).sum())
        };
        let recorded = source.states().last().map(|(_, it)| (it.pack_bytes, it.pack_bytes + it.manifest_bytes));
        let (pack_bytes, stored_bytes) = recorded.unwrap_or_else(in_catalog);
        Self {
            source,
            snapshots: all.len() as u64,
            added_bytes: all.values().map(|(_, bytes)| bytes).sum(),
            pack_bytes,
            stored_bytes,
            gross: if source.is_removed() { Some(0) } else { daily(later_bytes.into(), since, lifetime.to) },
        }
    }

    /// Its usage of a depot, if it has a copy there. The catalog counts packs and manifests, also those in the trash. The
    /// depot's inventories add the journal, and packs that are orphaned or locked.
    fn in_depot(&self, depot: &DepotSeen) -> Option<Usage<'a>> {
        let (source, period) = (self.source, self.source.period);
        let (mut sizes, mut inventories) = (Vec::new(), Vec::new());
        let (mut state, mut extra_bytes, mut is_held) = (None, 0, None);
        for entry in source.ever(&[CATALOG_ACTION, "placement.begin", "placement.confirm", "placement.end"]) {
            match Event::decode(source.retention.state.source, &entry.action, &entry.object) {
                Some(Event::Begin { depot: id, .. }) if id.to_string() == depot.depot => is_held = Some(true),
                Some(Event::End(id, _)) if id.to_string() == depot.depot => is_held = Some(false),
                Some(Event::Confirm(id, inventory)) if id.to_string() == depot.depot => {
                    let same = state.filter(|it: &CatalogState| it.newest == inventory.newest);
                    extra_bytes = same.map_or(extra_bytes, |it| inventory.bytes.saturating_sub(it.pack_bytes));
                    inventories.push(entry);
                }
                Some(_) => continue,
                None => state = CatalogState::from_object(&entry.object),
            }
            let size = |(it, is_held): (CatalogState, bool)| {
                u64::from(is_held) * (it.pack_bytes + it.manifest_bytes + extra_bytes)
            };
            sizes.extend(state.zip(is_held).map(|it| (entry.time.min(period.to), size(it))));
        }
        let is_listed = || source.final_state().is_none() && source.snapshots.iter().any(|row| is_in(row, &depot.name));
        if !is_held.unwrap_or_else(is_listed) {
            return (!sizes.is_empty()).then_some(Usage { sizes, daily: Some(0), inventories });
        }
        let Some(since) = sizes.first().map(|it| it.0.max(period.from)) else {
            return Some(Usage { sizes: vec![(period.from, self.stored_bytes)], daily: self.gross, inventories });
        };
        let usage = Usage { sizes, daily: None, inventories };
        let net = daily(i128::from(usage.at(period.to)) - i128::from(usage.at(since)), since, period.to);
        Some(Usage { daily: net.filter(|_| !source.is_removed()).or(self.gross), ..usage })
    }
}

/// A depot's size during the period, and its forecast until it is full or for [`WARNING_DAYS`].
fn chart(
    depot: &DepotSeen,
    held: &[Usage<'_>],
    period: Period,
    growth: Option<i64>,
    free_bytes: Option<u64>,
) -> Option<Chart> {
    let from = held.iter().filter_map(|it| Some(it.sizes.first()?.0)).min()?.max(period.from);
    let point = |time| (time, held.iter().map(|it| it.at(time)).sum::<u64>());
    let times = (0..=CHART_INTERVALS)
        .rev()
        .map(|index| WallTime(period.to.0 - (period.to.0 - from.0) / CHART_INTERVALS * index));
    let mut series = vec![Series { label: "stored", mark: Mark::Line, points: times.map(point).collect() }];
    let (last, days_left) = (point(period.to), forecast(free_bytes, growth).ok().filter(|days| *days <= WARNING_DAYS));
    let days = i64::try_from(days_left.unwrap_or(WARNING_DAYS)).ok()?;
    let end = WallTime(period.to.0.saturating_add(days * DAY_US));
    if let Some(growth) = growth {
        let points = vec![last, (end, last.1.saturating_add_signed(growth.saturating_mul(days)))];
        series.push(Series { label: "forecast", mark: Mark::Forecast, points });
    }
    if let Some(full) = days_left.and(free_bytes).map(|free| free.saturating_add(last.1)) {
        series.push(Series { label: "full", mark: Mark::Limit, points: vec![(from, full), (end, full)] });
    }
    Some(Chart { section: "depots", title: format!("{}: stored size", depot.name), unit: Unit::Bytes, series })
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

pub(super) fn build(client: &Client, evidence: &Evidence, charts: &mut Vec<Chart>) -> (Vec<Figure>, Vec<Section>) {
    let former = evidence.former_sources.iter().map(Growth::of).filter(|it| it.stored_bytes > 0);
    let growths: Vec<Growth<'_>> = evidence.sources.iter().map(Growth::of).chain(former).collect();
    let note = "Packs, manifests, journals and the trash, also of removed sources. The forecast applies the period's growth, net \
                of deletions, to today's free space. Other users of the same volume are not forecast.";
    let mut ranked = Vec::new();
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
        let held: Vec<Usage<'_>> = growths.iter().filter_map(|it| it.in_depot(depot)).collect();
        let cited = held.iter().filter_map(|it| it.inventories.last().copied());
        let growth =
            if held.is_empty() { Some(0) } else { held.iter().filter_map(|it| it.daily).reduce(i64::saturating_add) };
        let stored_bytes: u64 = held.iter().map(|it| it.at(evidence.period.to)).sum();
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
        depots.push(cells, row(days.is_ok_and(|days| days <= WARNING_DAYS), cited));
        ranked.extend(chart(depot, &held, evidence.period, growth, free_bytes).map(|it| (days, it)));
        total_bytes += stored_bytes;
        soonest = soonest.into_iter().chain(days.ok().map(|days| (days, depot.name.as_str()))).min();
    }
    ranked.sort_by_key(|(days, _)| *days);
    charts.extend(ranked.into_iter().map(|(_, chart)| chart));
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

/// A source's quota at the period's end. The default applies if retention was active from the registration on.
fn quota_bytes(source: &Source) -> Option<u64> {
    let Some(state) = source.final_state() else {
        return retention::RetentionSeen::from(source.row.retention.clone()?).quota_bytes;
    };
    let has_default =
        state.retention != RetentionMode::Inactive && source.ever(&["retention.activate"]).next().is_none();
    source.policy()?.quota_bytes.or(has_default.then_some(QUOTA_BYTES_DEFAULT)).filter(|bytes| *bytes > 0)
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
        let quota = quota_bytes(it.source);
        let records =
            it.source.final_state().map(|it| it.records).or_else(|| Some(it.source.snapshots.first()?.records));
        let left = forecast(quota.map(|quota| quota.saturating_sub(it.pack_bytes)), it.gross);
        let cells = [
            it.source.label(),
            cells::optional(records, cells::count),
            cells::size(it.stored_bytes),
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
