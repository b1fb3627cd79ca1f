//! Writes a backup policy in the form in which its settings are typed, so that the text can be parsed again.

use std::collections::BTreeSet;

use strongroom_core::contract::{
    BackupPolicy, Blackout, Jurisdiction, ResidencyDefault, Retention, Snapshots, Weekday, Window,
};
pub use strongroom_model::text::duration_setting as duration;
use strongroom_model::text::{plural, size_setting};

use super::Terms;
use super::parse::DAY_NAMES;
use crate::installation::stored_policy::KeyChange;

/// The days followed by a space, or nothing for all seven.
fn days(weekdays: &BTreeSet<Weekday>) -> String {
    let chosen = DAY_NAMES.iter().zip(Weekday::ALL).filter(|(_, day)| weekdays.contains(day));
    let names: Vec<&str> = chosen.filter_map(|(name, _)| name.get(..3)).collect();
    if names.len() == DAY_NAMES.len() { String::new() } else { format!("{} ", names.join(",")) }
}

fn window(Window { weekdays, from, to, zone }: &Window) -> String {
    format!("{}{from}-{to} {zone}", days(weekdays))
}

/// Retention as `--keep` takes it.
pub fn retention(kept: &Retention) -> String {
    let Retention { last, hourly, daily, weekly, monthly, yearly, days_min, days_max } = *kept;
    let keys = ["last", "hourly", "daily", "weekly", "monthly", "yearly", "days_min", "days_max"];
    let counts = keys.into_iter().zip([last, hourly, daily, weekly, monthly, yearly, days_min, days_max]);
    counts.filter(|(_, count)| *count > 0).map(|(key, count)| format!("{key}={count}")).collect::<Vec<_>>().join(",")
}

/// A policy's retention with its rules for tags, as `--keep` takes them.
pub fn keep(policy: &BackupPolicy) -> String {
    let tags = policy.tag_rules().into_iter().map(|(tag, days)| format!("tag:{}={days}d", tag.as_str()));
    std::iter::once(retention(&policy.retention)).chain(tags).collect::<Vec<_>>().join(",")
}

/// A quota in its largest whole unit.
pub fn quota(bytes: u64) -> String {
    if bytes == 0 { "unlimited".to_owned() } else { size_setting(bytes) }
}

impl Terms {
    /// All settings of a policy.
    pub fn of(policy: &BackupPolicy) -> Self {
        let (every, at) = match policy.cadence.snapshots() {
            Snapshots::Every(every) => (Some(duration(u64::from(every.minutes) * 60)), None),
            Snapshots::Calendar(it) => {
                let times: Vec<String> = it.at.iter().map(ToString::to_string).collect();
                (None, Some(format!("{}{} {}", days(&it.weekdays), times.join(","), it.zone)))
            }
        };
        let blackout = |blackout: &Blackout| match blackout {
            Blackout::Weekly(weekly) => window(weekly),
            Blackout::Once(span) => format!("{}..{}", span.from, span.until).replace(".000000+00:00", "Z"),
        };
        Self {
            rpo: Some(duration(policy.rpo_s)),
            rto: Some(duration(policy.rto_s)),
            keep: Some(keep(policy)),
            full_every: policy.full_every_days.map(|days| format!("{days}d")),
            quota: policy.quota_bytes.map(quota),
            jurisdictions: policy.jurisdictions.iter().map(ToString::to_string).collect(),
            forbidden: policy.forbidden.iter().map(ToString::to_string).collect(),
            restore_in: policy.restore_in.iter().map(ToString::to_string).collect(),
            copies: Some(policy.copies),
            regions: Some(policy.regions),
            every,
            at,
            window: policy.windows.iter().map(window).collect(),
            blackout: policy.blackouts.iter().map(blackout).collect(),
            run_max: Some(duration(u64::from(policy.run_minutes_max) * 60)),
            jitter: Some(duration(policy.jitter_s.into())),
            priority: Some(policy.priority),
            attempts: Some(policy.retries.attempts_max),
            backoff: Some(duration(policy.retries.backoff_base_s.into())),
            backoff_max: Some(duration(policy.retries.backoff_max_s.into())),
            environment: policy.environment.as_ref().map(|label| label.as_str().to_owned()),
            tags: policy.tags_with(&[]),
            owner: policy.owner.as_ref().map(|owner| owner.as_str().to_owned()),
            standby: policy.standby.as_ref().map(|agent| agent.as_str().to_owned()),
            set: policy.set.as_ref().map(|set| set.name.as_str().to_owned()),
            set_order: policy.set.as_ref().map(|set| set.order),
        }
    }

    /// Each setting with its value, or `-` if it has none.
    pub(super) fn lines(&self) -> [(&'static str, String); 26] {
        fn one(value: Option<&impl ToString>) -> String {
            value.map_or_else(|| "-".to_owned(), ToString::to_string)
        }
        let many =
            |values: &[String], separator| one(Some(values.join(separator)).filter(|it| !it.is_empty()).as_ref());
        [
            ("rpo", one(self.rpo.as_ref())),
            ("rto", one(self.rto.as_ref())),
            ("every", one(self.every.as_ref())),
            ("at", one(self.at.as_ref())),
            ("jurisdictions", many(&self.jurisdictions, ", ")),
            ("forbidden", many(&self.forbidden, ", ")),
            ("restore_in", many(&self.restore_in, ", ")),
            ("copies", one(self.copies.as_ref())),
            ("regions", one(self.regions.as_ref())),
            ("keep", one(self.keep.as_ref())),
            ("full_every", one(self.full_every.as_ref())),
            ("quota", one(self.quota.as_ref())),
            ("windows", many(&self.window, "; ")),
            ("blackouts", many(&self.blackout, "; ")),
            ("run_max", one(self.run_max.as_ref())),
            ("jitter", one(self.jitter.as_ref())),
            ("priority", one(self.priority.as_ref())),
            ("attempts", one(self.attempts.as_ref())),
            ("backoff", one(self.backoff.as_ref())),
            ("backoff_max", one(self.backoff_max.as_ref())),
            ("environment", one(self.environment.as_ref())),
            ("tags", many(&self.tags, ", ")),
            ("owner", one(self.owner.as_ref())),
            ("standby", one(self.standby.as_ref())),
            ("set", one(self.set.as_ref())),
            ("set_order", one(self.set_order.as_ref())),
        ]
    }
}

/// Jurisdictions separated by commas.
pub fn jurisdictions(names: &BTreeSet<Jurisdiction>) -> String {
    names.iter().map(Jurisdiction::as_str).collect::<Vec<_>>().join(", ")
}

/// The settings of a residency default: `in eu; not in HU`.
pub fn default(default: &ResidencyDefault) -> String {
    let settings =
        [("in", &default.jurisdictions), ("not in", &default.forbidden), ("restore in", &default.restore_in)];
    let given = settings.into_iter().filter(|(_, names)| !names.is_empty());
    given.map(|(words, names)| format!("{words} {}", jurisdictions(names))).collect::<Vec<_>>().join("; ")
}

/// The settings that differ between two policies.
pub fn differences(before: &BackupPolicy, after: &BackupPolicy) -> Vec<KeyChange> {
    let lines = |policy: &BackupPolicy| {
        let all: Vec<String> = policy.defaults.iter().map(|it| format!("{} ({})", it.scope, default(it))).collect();
        std::iter::once(("continuous", policy.is_continuous().to_string()))
            .chain(Terms::of(policy).lines())
            .chain([("defaults", if all.is_empty() { "-".to_owned() } else { all.join("; ") })])
    };
    let pairs = lines(before).zip(lines(after));
    let differing = pairs.filter(|((_, before), (_, after))| before != after);
    differing.map(|((key, before), (_, after))| KeyChange { key: key.to_owned(), before, after }).collect()
}

/// A policy in a few words: `every 2h, RPO 4h, 2 copies in DE, FR`.
pub fn summary(policy: &BackupPolicy) -> String {
    let Terms { every, at, jurisdictions, .. } = Terms::of(policy);
    let when = every.map_or_else(|| format!("at {}", at.unwrap_or_default()), |every| format!("every {every}"));
    let when = if policy.is_continuous() { format!("{when} and a continuous journal") } else { when };
    let copies = plural(policy.copies.into(), "copy", "copies");
    let standby = policy.standby.as_ref().map_or_default(|agent| format!(", standby {}", agent.as_str()));
    let forbidden =
        policy.forbidden.iter().chain(policy.defaults.iter().flat_map(|it| &it.forbidden)).cloned().collect();
    let except =
        Some(self::jurisdictions(&forbidden)).filter(|it| !it.is_empty()).map_or_default(|it| format!(" but not {it}"));
    format!("{when}, RPO {}, {copies} in {}{except}{standby}", duration(policy.rpo_s), jurisdictions.join(", "))
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;
    use crate::govern::policy::{Context, initial};
    use crate::installation::coordinator::sites::Places;

    fn policy(terms: &Terms) -> BackupPolicy {
        let default = crate::installation::stored_policy::contract("DE").unwrap();
        initial(default, terms, Context { places: &Places::default(), now: WallTime(0) }).unwrap()
    }

    #[test]
    fn typed_settings_are_written_in_one_form_that_parses_to_the_same_policy() {
        let typed = policy(&Terms {
            rpo: Some("1w".into()),
            at: Some("Mon-Wed, Saturday 2:00, 14:30 Europe/Berlin".into()),
            window: vec!["22:00 - 6:00 utc".into(), "sun 1:00-23:00 -05:00".into()],
            blackout: vec!["2026-12-31..2027-01-02".into()],
            jurisdictions: vec!["de, Fr".into(), "EEA".into()],
            owner: Some("Network team <noc@example.org>".into()),
            ..Terms::default()
        });
        let written = Terms::of(&typed);
        assert_eq!(written.at.as_deref(), Some("mon,tue,wed,sat 02:00,14:30 Europe/Berlin"));
        assert_eq!(written.window, ["22:00-06:00 UTC", "sun 01:00-23:00 -05:00"]);
        assert_eq!(written.blackout, ["2026-12-31T00:00:00Z..2027-01-03T00:00:00Z"]);
        assert_eq!(written.jurisdictions, ["DE", "FR", "eea"]);
        assert_eq!(policy(&written), typed);
    }

    #[test]
    fn an_rpo_alone_sets_half_of_it_as_the_interval() {
        for (rpo, expected) in
            [("4h", "every 2h, RPO 4h"), ("90s", "every 1m, RPO 90s"), ("365d", "every 28d, RPO 365d")]
        {
            let policy = policy(&Terms { rpo: Some(rpo.into()), ..Terms::default() });
            assert_eq!(summary(&policy), format!("{expected}, 1 copy in DE"));
        }
    }
}
