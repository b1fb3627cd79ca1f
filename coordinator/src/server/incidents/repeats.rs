//! Counts repetitions of an incident within an hour, so that they don't flood the audit log.
//!
//! An incident is recorded whenever its count doubles, so a million attempts produce twenty events. Incidents that
//! differ only in their backup source share a count, because an attacker could name a new source each time. The counts
//! do not survive a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::incident::{IncidentKind, Suspect};
use strongroom_platform::clock::MonotonicTime;

use crate::state::audit::incidents::ReportIncident;
use crate::state::base::text::Reason;

const WINDOW: Duration = Duration::from_hours(1);
/// Maximum distinct incidents counted per caller. All further incidents from that caller share one overflow counter.
const DISTINCT_MAX: usize = 256;

/// The key that identifies repeats of an incident. Once a caller has `DISTINCT_MAX` distinct incidents, its further
/// incidents share the key `None`.
type IncidentKey = Option<(IncidentKind, Suspect, Reason)>;

/// Incident counts by calling host.
#[derive(Default)]
pub(super) struct Repeats {
    since: Option<MonotonicTime>,
    counts: BTreeMap<Suspect, BTreeMap<IncidentKey, u64>>,
}

impl Repeats {
    /// Counts an incident. Returns the count if it is a power of two, since only those occurrences go into the audit
    /// log.
    pub(super) fn count(&mut self, caller: Suspect, seen: &ReportIncident, now: MonotonicTime) -> Option<u64> {
        if self.since.is_none_or(|since| now.since(since) >= WINDOW) {
            *self = Self { since: Some(now), counts: BTreeMap::new() };
        }
        let counts = self.counts.entry(caller).or_default();
        let same = Some((seen.kind, seen.suspect, seen.reason.clone()));
        let is_distinct = counts.len() < DISTINCT_MAX || counts.contains_key(&same);
        let count = counts.entry(same.filter(|_| is_distinct)).or_default();
        *count += 1;
        count.is_power_of_two().then_some(*count)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::DepotId;

    use super::*;

    fn depot(number: u128) -> Suspect {
        Suspect::Depot(DepotId(number.to_be_bytes()))
    }

    fn by(number: u128) -> ReportIncident {
        let reason = Reason::new("SR0026").unwrap();
        ReportIncident { kind: IncidentKind::FalseCopy, suspect: depot(number), source: None, reason, times: 1 }
    }

    #[test]
    fn a_host_cannot_fill_the_log_or_suppress_other_reporters() {
        let (mut repeats, now) = (Repeats::default(), MonotonicTime::ORIGIN);
        let recorded: Vec<u64> = (0..20).filter_map(|_| repeats.count(depot(1), &by(7), now)).collect();
        assert_eq!(recorded, [1, 2, 4, 8, 16]);
        let invented = (0..100_000).filter_map(|number| repeats.count(depot(2), &by(number), now)).count();
        assert_eq!(invented, DISTINCT_MAX + 17);
        assert_eq!(repeats.count(depot(3), &by(7), now), Some(1));
        assert_eq!(repeats.count(depot(1), &by(7), now.plus(WINDOW)), Some(1));
    }
}
