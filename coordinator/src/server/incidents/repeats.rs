//! How often the same incident was seen within the hour.
//!
//! Owns the counts, which a restart forgets. An incident is told whenever its count has doubled, so that a million attempts are
//! twenty events. The source is no part of what makes two the same: whoever tries can name any.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::incident::{IncidentKind, Suspect};
use strongroom_platform::clock::MonotonicTime;

use crate::state::audit::incidents::ReportIncident;
use crate::state::base::text::Reason;

const WINDOW: Duration = Duration::from_hours(1);
/// Different incidents of one caller that are kept apart; the others are counted together.
const APART_MAX: usize = 256;

/// What makes two incidents the same; nothing for those that are not kept apart.
type Same = Option<(IncidentKind, Suspect, Reason)>;

/// Counts by the host whose call it was.
#[derive(Default)]
pub(super) struct Repeats {
    since: Option<MonotonicTime>,
    counts: BTreeMap<Suspect, BTreeMap<Same, u64>>,
}

impl Repeats {
    /// Counts an incident; gives the count if it is to be told.
    pub(super) fn count(&mut self, caller: Suspect, seen: &ReportIncident, now: MonotonicTime) -> Option<u64> {
        if self.since.is_none_or(|since| now.since(since) >= WINDOW) {
            *self = Self { since: Some(now), counts: BTreeMap::new() };
        }
        let counts = self.counts.entry(caller).or_default();
        let same = Some((seen.kind, seen.suspect, seen.reason.clone()));
        let is_apart = counts.len() < APART_MAX || counts.contains_key(&same);
        let count = counts.entry(same.filter(|_| is_apart)).or_default();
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
    fn nobody_fills_the_log_or_silences_another_witness() {
        let (mut repeats, now) = (Repeats::default(), MonotonicTime::ORIGIN);
        let told: Vec<u64> = (0..20).filter_map(|_| repeats.count(depot(1), &by(7), now)).collect();
        assert_eq!(told, [1, 2, 4, 8, 16]);
        let invented = (0..100_000).filter_map(|number| repeats.count(depot(2), &by(number), now)).count();
        assert_eq!(invented, APART_MAX + 17);
        assert_eq!(repeats.count(depot(3), &by(7), now), Some(1));
        assert_eq!(repeats.count(depot(1), &by(7), now.plus(WINDOW)), Some(1));
    }
}
