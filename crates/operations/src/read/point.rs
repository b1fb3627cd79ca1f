//! Names and describes a point in the journal of a continuous source.
//!
//! ```text
//!   NAME@at:TIME      the state at a time           NAME@before:ID    the state before a transaction
//!   NAME@at:latest    the newest recovery point     NAME@after:ID     the state after it
//! ```
//!
//! An id can be followed by `/SNAPSHOT`. Later snapshots are then ignored, in whose intervals the id may be used again.
//!
//! [`crate::read::reader::SnapshotReader::snapshot`] opens these selectors like those of snapshots.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_backup::snapshot::replay::{Target, Transaction};
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_core::input::parse_moment;
use strongroom_core::manifest::JournalCheck;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::manifests::selector::{refuse_url, split_point};

/// The newest recovery point, after a source's name.
pub const LATEST: &str = "at:latest";

/// The subject of findings about a point.
const SUBJECT: &str = "journal";

/// The selector of a point, such as `at:TIME`, in a source.
pub fn selector(source: &str, point: &str) -> Result<String, Failure> {
    refuse_url(source)?;
    if source.contains('@') || source == "latest" {
        let name = source.split_once('@').map_or("SOURCE", |(name, _)| name);
        return Err(Failure::new(
            Code::Usage,
            format!("--at and --before need a source, but {source} selects a snapshot"),
        )
        .advise(format!("Write only the source's name: {name}")));
    }
    Ok(format!("{source}@{point}"))
}

/// The selector with which the repository is found: for a point, that of the source's newest snapshot.
pub(crate) fn anchor(selector: &str) -> String {
    split_point(selector).map_or_else(|| selector.to_owned(), |(name, _)| format!("{name}@latest"))
}

/// Splits `before:ID/SNAPSHOT` and `after:ID/SNAPSHOT` into the point and the snapshot.
pub(crate) fn split_base(point: &str) -> (&str, Option<&str>) {
    let split = point.rsplit_once('/').filter(|_| !point.starts_with("at:"));
    split.map_or((point, None), |(point, base)| (point, Some(base)))
}

/// Parses the part of a selector after the source's name.
pub(crate) fn parse(point: &str, now: WallTime) -> Result<Target, Failure> {
    let id = |id: &str| {
        id.parse().map_err(|error| {
            Failure::because(Code::Usage, "the transaction is not valid", error)
                .advise("Take an id from `strongroom log SOURCE`, or give a time with --at.")
        })
    };
    match point.split_once(':').unwrap_or(("at", point)) {
        ("before", text) => id(text).map(Target::Before),
        ("after", text) => id(text).map(Target::After),
        (_, "latest") => Ok(Target::Latest),
        (_, text) => instant(text, now).map(Target::At),
    }
}

/// `14:05` is 14:05:00, so that nothing later is restored. A fraction of a second includes the digits that were cut off, so
/// that a printed commit time selects its transaction.
fn instant(time: &str, now: WallTime) -> Result<WallTime, Failure> {
    let parse = |time: &str| parse_moment(time, &text::zoned(now, TimeZone::system()), jiff::tz::db());
    // `2h` is a time ago, but `25:00:00` is a mistake.
    let ago = || parse(&format!("{time} ago")).ok().filter(|_| !time.contains(':'));
    let moment = parse(time).or_else(|error| ago().ok_or(error)).map_err(|error| {
        Failure::because(Code::Usage, format!("{time} is not a valid time"), error)
            .advise("Give a time, or `latest` for the newest point. Select a transaction with --before ID.")
    })?;
    if moment.is_day {
        return Err(Failure::new(Code::Usage, format!("{time} is a whole day, not a point in time"))
            .advise("Add the time of day, as in '2026-12-25 18:30 UTC'."));
    }
    Ok(if moment.last.0.saturating_sub(moment.first.0) < 1_000 { moment.last } else { moment.first })
}

/// A point in the journal that was opened.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct RecoveryPoint {
    /// The corrected time at which the source had this state.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
    /// The error bound of the corrected times; 0 if no journal has measured the clock.
    pub uncertainty_ms: u64,
    /// The snapshot over which the journal was replayed.
    pub base: SnapshotId,
    /// The number of replayed transactions.
    pub transactions: u64,
    /// The last of them.
    pub last_included: Option<PointTransaction>,
    /// The transaction after the point, if it is known.
    pub first_excluded: Option<PointTransaction>,
    /// Whether replaying this interval of the journal reproduced the next snapshot.
    pub checked: bool,
    /// Why the interval was not checked.
    pub unchecked_reason: Option<String>,
    /// For the newest point: why the journal ends here, if that is a gap.
    pub gap: Option<String>,
    /// Whether the source's catalog may have changed since the base snapshot, whose definitions the point has.
    pub definitions_changed: bool,
    /// The classes that the journal does not cover, each with the reason. They have the base snapshot's records.
    pub from_base_snapshot: BTreeMap<String, String>,
}

/// A transaction next to a point.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct PointTransaction {
    /// Its id.
    pub id: String,
    /// Its corrected commit time.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
}

impl RecoveryPoint {
    /// The point at which a snapshot was opened, if any.
    pub fn of(snapshot: &OpenSnapshot) -> Option<Self> {
        let point = snapshot.point.as_ref()?;
        let transaction = |it: Transaction| PointTransaction { id: it.id.to_string(), time: it.time };
        let unchecked_reason = match &point.check {
            JournalCheck::Passed => None,
            JournalCheck::Unchecked(reason) | JournalCheck::Failed(reason) => Some(reason.clone()),
        };
        // The printed time of `--before` must not select the excluded transaction when it is given to `--at`.
        let is_at_next = point.next.is_some_and(|next| next.time == point.time);
        Some(Self {
            time: if is_at_next { WallTime(point.time.0.saturating_sub(1_000)) } else { point.time },
            uncertainty_ms: point.error_us.div_ceil(1_000),
            base: snapshot.manifest.head().snapshot,
            transactions: point.transactions,
            last_included: point.last.map(transaction),
            first_excluded: point.next.map(transaction),
            checked: unchecked_reason.is_none(),
            unchecked_reason,
            gap: point.gap.clone(),
            definitions_changed: point.follows_catalog_change,
            from_base_snapshot: snapshot.uncovered.clone(),
        })
    }

    /// A selector that keeps naming this state while the journal grows.
    pub fn exact_selector(&self, source: &str) -> String {
        self.last_included.as_ref().map_or_else(|| text::short(self.base), |last| format!("{source}@after:{}", last.id))
    }

    /// The transactions on both sides of the point.
    pub fn boundaries(&self) -> Vec<Finding> {
        let sides =
            [("last transaction included", &self.last_included), ("first transaction left out", &self.first_excluded)];
        let notes = sides.into_iter().filter_map(|(side, transaction)| {
            let PointTransaction { id, time } = transaction.as_ref()?;
            Some(Finding::note(side, format!("{id}, committed {}", text::fine_time(*time))))
        });
        notes.collect()
    }

    /// Whether the interval was checked, and what the point lacks.
    pub fn caveats(&self) -> Vec<Finding> {
        let check = self.unchecked_reason.as_ref().map_or_else(
            || "checked: replaying this interval reproduced the next snapshot".to_owned(),
            |reason| format!("not checked: {reason}"),
        );
        let gap =
            self.gap.iter().map(|gap| Finding::warning(SUBJECT, format!("later changes are not included: {gap}")));
        let definitions = self.definitions_changed.then(|| {
            let message = format!(
                "are those of the earlier snapshot {}: the catalog has changed since. `strongroom log` lists the change",
                text::short(self.base)
            );
            Finding::warning("definitions", message)
        });
        let uncovered = self.from_base_snapshot.iter();
        let uncovered =
            uncovered.map(|(class, reason)| Finding::warning(class, format!("from the base snapshot: {reason}")));
        [Finding::note(SUBJECT, check)].into_iter().chain(gap).chain(definitions).chain(uncovered).collect()
    }
}

/// `2026-12-25 18:30:00.000Z ± 3 ms (snapshot 3f9c… and 12 transactions)`.
impl std::fmt::Display for RecoveryPoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&text::fine_time(self.time))?;
        if self.uncertainty_ms > 0 {
            write!(f, " ± {}", text::length(self.uncertainty_ms))?;
        }
        let count = text::plural(self.transactions, "transaction", "transactions");
        write!(f, " (snapshot {} and {count})", text::short(self.base))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_selects_nothing_later_except_for_digits_that_were_cut_off() {
        let at = |time: &str| instant(time, WallTime(0)).map(|it| it.0).map_err(|it| it.code());
        assert_eq!(at("1970-01-01 00:01 UTC"), Ok(60_000_000));
        assert_eq!(at("1970-01-01 00:01:02Z"), Ok(62_000_000));
        assert_eq!(at("1970-01-01 00:01:02.003Z"), Ok(62_003_999));
        assert_eq!(at(&WallTime(62_003_000).to_rfc3339()), Ok(62_003_000));
        assert_eq!(at("2m"), Ok(-120_000_000));
        assert_eq!(at("1970-01-01"), Err(Code::Usage));
    }

    #[test]
    fn a_plain_time_still_selects_a_snapshot() {
        assert_eq!(anchor("cmdb@14:05"), "cmdb@14:05");
        assert_eq!(anchor("cmdb@at:14:05"), "cmdb@latest");
        assert_eq!(anchor("cmdb@before:12:3456"), "cmdb@latest");
    }
}
