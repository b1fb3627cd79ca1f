//! Backup policies of continuous sources. Such a source meets its RPO through its journal, so its snapshots may be far
//! apart.

use jiff::tz::TimeZoneDatabase;

use super::{BackupPolicy, Cadence, Calendar, Snapshots, ZoneName, bounds};

impl Cadence {
    /// A schedule of snapshots, with or without a journal.
    pub fn new(snapshots: Snapshots, is_continuous: bool) -> Self {
        match snapshots {
            _ if is_continuous => Self::Continuous(snapshots),
            Snapshots::Every(every) => Self::Every(every),
            Snapshots::Calendar(calendar) => Self::Calendar(calendar),
        }
    }

    /// When snapshots are taken.
    pub fn snapshots(&self) -> Snapshots {
        match self {
            Self::Every(every) => Snapshots::Every(*every),
            Self::Calendar(calendar) => Snapshots::Calendar(calendar.clone()),
            Self::Continuous(snapshots) => snapshots.clone(),
        }
    }
}

impl BackupPolicy {
    /// Whether the agent keeps a journal between snapshots.
    pub const fn is_continuous(&self) -> bool {
        matches!(self.cadence, Cadence::Continuous(_))
    }

    /// The age at which the newest snapshot is overdue, in seconds. Without a journal, this is the RPO. With a journal,
    /// the age is at least twice the longest interval between snapshots, plus a week if windows or blackouts can delay
    /// a run.
    pub fn snapshot_rpo_s(&self) -> u64 {
        let Cadence::Continuous(snapshots) = &self.cadence else { return self.rpo_s };
        let interval_s = match snapshots {
            Snapshots::Every(every) => u64::from(every.minutes) * 60,
            Snapshots::Calendar(calendar) => {
                let in_utc = Cadence::Calendar(Calendar { zone: ZoneName::utc(), ..calendar.clone() });
                in_utc.recurrence(&TimeZoneDatabase::none()).map_or(0, |it| it.gaps_s().1.unsigned_abs())
            }
        };
        let closed_s = if self.windows.is_empty() && self.blackouts.is_empty() { 0 } else { 7 * 86_400 };
        (2 * interval_s + closed_s).max(self.rpo_s).max(bounds::RPO_S.0)
    }

    /// Returns the policy with its journal turned off. The snapshot schedule stays the same, and the RPO becomes a
    /// value that snapshots alone can meet.
    #[must_use]
    pub fn without_journal(self) -> Self {
        Self { rpo_s: self.snapshot_rpo_s(), cadence: Cadence::new(self.cadence.snapshots(), false), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::FeatureLevel;

    #[test]
    fn only_a_journal_allows_an_rpo_of_seconds_and_older_agents_get_a_valid_policy() {
        let zones = TimeZoneDatabase::none();
        for (json, rpo_s) in [(r#"{"every":{"minutes":60}}"#, 7_200), (r#"{"calendar":{"at":["02:00"]}}"#, 172_800)] {
            let policy = |rpo_s, is_continuous| BackupPolicy {
                rpo_s,
                cadence: Cadence::new(serde_json::from_str(json).unwrap(), is_continuous),
                ..crate::contract::tests::contract()
            };
            let valid = [policy(15, true), policy(14, true), policy(15, false)].map(|it| it.validate(&zones).is_ok());
            assert_eq!(valid, [true, false, false]);
            assert_eq!(policy(15, true).feature_level(), FeatureLevel::CONTINUOUS);
            let older = policy(15, true).limited_to(FeatureLevel::DRILLS);
            assert_eq!(older.validate(&zones).unwrap().contract(), &policy(rpo_s, false));
        }
    }
}
