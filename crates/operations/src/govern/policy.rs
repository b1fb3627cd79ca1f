//! Builds backup policies from options and files, validates them, and compares them.
//!
//! A policy is validated here with the coordinator's rules and this host's time zone data, before it is submitted.

mod edit;
pub mod format;
mod parse;

use std::collections::BTreeSet;
use std::path::Path;

pub use parse::Text;
use strongroom_core::contract::{
    BackupPolicy, BackupPolicyError, CONTINUOUS_RPO_S_DEFAULT, Cadence, Every, Jurisdiction, Label, Owner, Retention,
    SetMembership, Snapshots,
};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_host::settings::plain_message;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::text_file;

use crate::Client;
pub(crate) use crate::installation::bad_value::BadValue;
use crate::installation::coordinator::sites::Places;

/// The size limit of a policy file: several times that of a stored policy.
const FILE_BYTES_MAX: u64 = 256 * 1024;
/// The longest interval that a policy may have.
const EVERY_MINUTES_MAX: u64 = 28 * 24 * 60;
/// The default interval between the snapshots of a continuous source.
const CONTINUOUS_EVERY_MINUTES: u32 = 60;
/// Its default recovery window.
const RECOVERY_WINDOW_DAYS: u32 = 7;

/// Changes to a policy, as the command line writes them. What is not given stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The maximum acceptable data loss: 90s, 15m, 4h, 1d
    pub rpo: Option<String>,
    /// How long a restore may take
    pub rto: Option<String>,
    /// What is kept: `daily=14,weekly=8,monthly=12,yearly=7,days_min=30`
    pub keep: Option<String>,
    /// The age at which a chain ends with a full snapshot, in whole days; `default`
    pub full_every: Option<String>,
    /// The most that the source may store in a depot; `unlimited` or `default`
    pub quota: Option<String>,
    /// Where copies may be stored: ISO 3166 codes in upper case, names of groups in lower case
    pub jurisdictions: Vec<String>,
    /// Where no copy may be stored; `none`
    pub forbidden: Vec<String>,
    /// Where snapshots may be decrypted; `none`
    pub restore_in: Vec<String>,
    /// Copies of each pack
    pub copies: Option<u8>,
    /// Regions over which the copies are spread
    pub regions: Option<u8>,
    /// Run at a fixed interval, in whole minutes: 30m, 4h
    pub every: Option<String>,
    /// Run at times of the day, on some days, in a zone; days and zone may be left out: mon-fri 01:30,13:30 Europe/Berlin
    pub at: Option<String>,
    /// When runs may start, as sat,sun 22:00-06:00 Europe/Berlin; may be repeated, and replaces all windows; `none`
    pub window: Vec<String>,
    /// When no run may start: like a window, or "TIME..TIME" of RFC 3339; may be repeated, and replaces all blackouts;
    /// `none`
    pub blackout: Vec<String>,
    /// A longer run is reported but not stopped; in whole minutes
    pub run_max: Option<String>,
    /// The maximum delay after the scheduled time, which spreads starts
    pub jitter: Option<String>,
    /// The order among equally overdue sources: 0 to 100
    pub priority: Option<u8>,
    /// The maximum attempts per scheduled run
    pub attempts: Option<u32>,
    /// The environment that snapshots are bound to, such as `staging`; `none` restores the default, `production`
    pub environment: Option<String>,
    /// A tag for every snapshot; may be repeated, and replaces all tags; `none`
    pub tags: Vec<String>,
    /// The delay after the first failed attempt, which each further failure doubles
    pub backoff: Option<String>,
    /// The longest delay between attempts
    pub backoff_max: Option<String>,
    /// Whom to contact about the source; `none`
    pub owner: Option<String>,
    /// The agent that takes over if the source's region is lost; `none`
    pub standby: Option<String>,
    /// The recovery set; `none`
    pub set: Option<String>,
    /// The source's place in the set's restore order
    pub set_order: Option<u8>,
}

impl Terms {
    /// Warns if a time of day has no zone, and this host's clock is not on UTC.
    pub fn warn_of_zones(&self, client: &Client) {
        let now = text::zoned(client.clock.wall(), jiff::tz::TimeZone::system());
        let lacks_zone = |text: &&String| {
            let last = text.rsplit(' ').next().unwrap_or_default();
            last.starts_with(|c: char| c.is_ascii_digit()) && !last.contains(['T', 'Z', '+'])
        };
        let mut texts = self.at.iter().chain(&self.window).chain(&self.blackout);
        if let Some(text) = texts.find(lacks_zone).filter(|_| !now.offset().is_zero()) {
            let zone = now.time_zone().iana_name().unwrap_or("Europe/Berlin");
            client.warn(format!("{text:?} has no time zone and means UTC; for local time, write \"{text} {zone}\""));
        }
    }
}

/// What the settings of a policy are interpreted against.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The cluster's jurisdictions.
    pub places: &'a Places,
    /// The time, for relative dates.
    pub now: WallTime,
}

/// The interval that meets an RPO even if a run is slow or has to be repeated: half of it.
pub fn fitting_cadence(rpo_s: u64) -> Cadence {
    Cadence::Every(Every { minutes: u32::try_from((rpo_s / 120).clamp(1, EVERY_MINUTES_MAX)).unwrap_or(1) })
}

/// Turns continuous protection on, with its default RPO, interval and recovery window, or off.
pub fn switched(mut policy: BackupPolicy, is_continuous: bool) -> BackupPolicy {
    if policy.is_continuous() == is_continuous {
        return policy;
    }
    if !is_continuous {
        return policy.without_journal();
    }
    let mut snapshots = policy.cadence.snapshots();
    if let Snapshots::Every(every) = &mut snapshots {
        every.minutes = every.minutes.min(CONTINUOUS_EVERY_MINUTES);
    }
    if !has_recovery_window(policy.retention) {
        let days_max = Some(policy.retention.days_max).filter(|days| *days > 0).unwrap_or(u32::MAX);
        policy.retention.days_min = RECOVERY_WINDOW_DAYS.min(days_max);
    }
    BackupPolicy { rpo_s: CONTINUOUS_RPO_S_DEFAULT, cadence: Cadence::Continuous(snapshots), ..policy }
}

/// Whether every snapshot is kept for some days. A lone `days_max` does that too.
pub(crate) fn has_recovery_window(kept: Retention) -> bool {
    kept.days_min > 0 || kept == Retention { days_max: kept.days_max, ..Retention::default() }
}

/// The default policy in a jurisdiction, with `terms` applied. An RPO without a schedule gets the fitting one.
pub fn initial(default: BackupPolicy, terms: &Terms, context: Context<'_>) -> Result<BackupPolicy, BadValue> {
    let mut policy = changed(default, terms, context)?;
    if terms.jurisdictions.is_empty() {
        policy = policy.with_defaults(&context.places.defaults, true);
    }
    if terms.rpo.is_some() && terms.every.is_none() && terms.at.is_none() && !policy.is_continuous() {
        policy.cadence = fitting_cadence(policy.rpo_s);
    }
    Ok(policy)
}

/// Applies the options to a policy.
pub(crate) fn changed(
    mut contract: BackupPolicy,
    terms: &Terms,
    context: Context<'_>,
) -> Result<BackupPolicy, BadValue> {
    if let Some(text) = &terms.rpo {
        contract.rpo_s = Text::of("rpo", text).seconds()?;
        if matches!(&contract.cadence, Cadence::Every(every) if u64::from(every.minutes) * 60 >= contract.rpo_s) {
            contract.cadence = fitting_cadence(contract.rpo_s);
        }
    }
    if let Some(text) = &terms.rto {
        contract.rto_s = Text::of("rto", text).seconds()?;
    }
    set_retention(&mut contract, terms)?;
    contract.copies = terms.copies.unwrap_or(contract.copies);
    contract.regions = terms.regions.unwrap_or(contract.regions);
    contract.priority = terms.priority.unwrap_or(contract.priority);
    contract.retries.attempts_max = terms.attempts.unwrap_or(contract.retries.attempts_max);
    if let Some(text) = &terms.run_max {
        contract.run_minutes_max = Text::of("run-max", text).minutes()?;
    }
    if let Some(text) = &terms.jitter {
        contract.jitter_s = Text::of("jitter", text).seconds_short()?;
    }
    if let Some(text) = &terms.environment {
        contract.environment = label("environment", text).transpose()?;
    }
    if !terms.tags.is_empty() {
        let rules = contract.tag_rules();
        contract.tags = terms.tags.iter().filter_map(|text| label("snapshot-tag", text)).collect::<Result<_, _>>()?;
        contract.set_tag_rules(&rules);
    }
    if let Some(text) = &terms.backoff {
        contract.retries.backoff_base_s = Text::of("backoff", text).seconds_short()?;
    }
    if let Some(text) = &terms.backoff_max {
        contract.retries.backoff_max_s = Text::of("backoff-max", text).seconds_short()?;
    }
    if let Some(text) = &terms.owner {
        let owner = (text != "none").then(|| Owner::try_from(text.clone())).transpose();
        contract.owner = owner.map_err(|error| BadValue::new("owner", text, error))?;
    }
    if let Some(text) = &terms.standby {
        contract.standby = label("standby", text).transpose()?;
    }
    if let Some(text) = &terms.set {
        let order = terms.set_order.unwrap_or(1);
        contract.set = label("set", text).transpose()?.map(|name| SetMembership { name, order });
    } else if let Some(order) = terms.set_order {
        return Err(BadValue::new("set-order", &order.to_string(), "it needs `set`, the name of a recovery set"));
    }
    timed(placed(contract, terms, context.places)?, terms, context.now)
}

/// The jurisdictions in an option; `none` names none.
pub(crate) fn jurisdictions(
    option: &'static str,
    texts: &[String],
    places: &Places,
) -> Result<BTreeSet<Jurisdiction>, BadValue> {
    let read = |text| places.jurisdiction(text).map_err(|error| BadValue::new(option, text, error));
    let texts = texts.iter().flat_map(|text| text.split(','));
    texts.filter(|text| !text.trim().eq_ignore_ascii_case("none")).map(read).collect()
}

/// Applies the residency settings, and then the defaults of the policy's environment and tags.
fn placed(mut contract: BackupPolicy, terms: &Terms, places: &Places) -> Result<BackupPolicy, BadValue> {
    let wants_default = terms.jurisdictions == ["default"];
    let inherits = wants_default || (terms.jurisdictions.is_empty() && contract.inherits_jurisdictions());
    for (option, texts, setting) in [
        ("jurisdictions", if wants_default { &[][..] } else { &terms.jurisdictions }, &mut contract.jurisdictions),
        ("forbidden", &terms.forbidden, &mut contract.forbidden),
        ("restore-in", &terms.restore_in, &mut contract.restore_in),
    ] {
        if !texts.is_empty() {
            *setting = jurisdictions(option, texts, places)?;
        }
    }
    let contract = contract.with_defaults(&places.defaults, inherits);
    if wants_default && !contract.inherits_jurisdictions() {
        return Err(BadValue::new(
            "jurisdictions",
            "default",
            "no default of the source's environment or tags has any",
        ));
    }
    Ok(contract)
}

fn set_retention(contract: &mut BackupPolicy, terms: &Terms) -> Result<(), BadValue> {
    if let Some(text) = &terms.keep {
        let (retention, tag_rules) = Text::of("keep", text).retention()?;
        contract.retention = retention;
        contract.set_tag_rules(&tag_rules);
    }
    if let Some(text) = &terms.full_every {
        contract.full_every_days = (text != "default").then(|| Text::of("full-every", text).days()).transpose()?;
    }
    if let Some(text) = &terms.quota {
        contract.quota_bytes = (text != "default").then(|| Text::of("quota", text).quota()).transpose()?;
    }
    Ok(())
}

/// The label in an option; `None` for the word `none`.
fn label(option: &'static str, text: &str) -> Option<Result<Label, BadValue>> {
    (text != "none").then(|| Label::try_from(text.to_owned()).map_err(|error| BadValue::new(option, text, error)))
}

/// Applies the schedule options.
fn timed(mut contract: BackupPolicy, terms: &Terms, now: WallTime) -> Result<BackupPolicy, BadValue> {
    if let Some(text) = &terms.every {
        let every = Every { minutes: Text::of("every", text).minutes()? };
        contract.cadence = Cadence::new(Snapshots::Every(every), contract.is_continuous());
    }
    if let Some(text) = &terms.at {
        contract.cadence =
            Cadence::new(Snapshots::Calendar(Text::of("at", text).calendar()?), contract.is_continuous());
    }
    if !terms.window.is_empty() {
        contract.windows = list("window", &terms.window, Text::window)?;
    }
    if !terms.blackout.is_empty() {
        contract.blackouts = list("blackout", &terms.blackout, |text| text.blackout(now))?;
    }
    Ok(contract)
}

/// Parses a repeatable option; `none` gives an empty list.
fn list<'a, T>(
    option: &'static str,
    texts: &'a [String],
    read: impl Fn(Text<'a>) -> Result<T, BadValue>,
) -> Result<Vec<T>, BadValue> {
    texts.iter().map(|text| Text::of(option, text)).filter(|text| !text.is_none()).map(read).collect()
}

/// Reads a policy file.
pub fn of_file(path: &Path) -> Result<BackupPolicy, Failure> {
    let what = || format!("can't read the backup policy {}", path.display());
    let text = text_file::read(path, FILE_BYTES_MAX).attempt(what)?;
    of_toml(&text).map_err(|(place, why)| {
        Failure::new(Code::Usage, format!("{}:{place}: {why}", path.display()))
            .advise("Print a valid backup policy: strongroom schedule show NAME --toml")
    })
}

/// Parses a policy. An error has the position, the key and the problem.
pub(super) fn of_toml(text: &str) -> Result<BackupPolicy, (String, String)> {
    toml::from_str(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let before = text.get(..at).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let begin = before.rfind('\n').map_or(0, |end| end + 1);
        let column = before.get(begin..).unwrap_or_default().chars().count() + 1;
        let shown = text.get(begin..).unwrap_or_default().lines().next().unwrap_or_default();
        let key = shown.split_once('=').map(|(key, _)| key.trim()).filter(|key| !key.is_empty());
        let key = key.map_or_default(|key| format!("{key}: "));
        (format!("{line}:{column}"), format!("{key}{}", plain_message(&error)))
    })
}

/// A policy as `--file` takes it.
pub fn to_toml(contract: &BackupPolicy) -> Result<String, Failure> {
    let unwritten = |error| Failure::because(Code::Internal, "the backup policy can't be written as TOML", error);
    // Converting to a table first puts nested tables after plain keys.
    let table = toml::Table::try_from(contract).map_err(unwritten)?;
    toml::to_string_pretty(&table).map_err(unwritten)
}

/// Refuses an invalid policy, and names the offending key.
pub(crate) fn checked(contract: &BackupPolicy) -> Result<(), Failure> {
    let refuse = |error| Failure::because(Code::Usage, "the backup policy is not valid", error);
    contract.validate(jiff::tz::db()).map(drop).map_err(|error| {
        let next = match &error {
            BackupPolicyError::CadenceBeyondRpo { .. } => "Run more often (`every` or `at`), or allow a longer `rpo`.",
            BackupPolicyError::OutOfBounds { key, found, least, .. } if key == "rpo_s" && found < least => {
                "Give an RPO of at least 1m, or of at least 15s with `strongroom source set NAME --continuous`."
            }
            _ => "Correct the key that the message names.",
        };
        refuse(error).advise(next)
    })
}

/// The keys that differ: key, before and after.
pub(super) fn differences(before: &BackupPolicy, after: &BackupPolicy) -> Vec<(String, String, String)> {
    let keys = |contract| match serde_json::to_value(contract) {
        Ok(serde_json::Value::Object(keys)) => keys,
        _ => serde_json::Map::new(),
    };
    let (before, after) = (keys(before), keys(after));
    let text = |value: Option<&serde_json::Value>| value.map_or_else(|| "-".to_owned(), ToString::to_string);
    let all: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differing = all.into_iter().filter(|key| before.get(*key) != after.get(*key));
    differing.map(|key| (key.clone(), text(before.get(key)), text(after.get(key)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = include_str!("../../../../docs/guides/schedule.md");

    fn changed(policy: BackupPolicy, terms: &Terms) -> Result<BackupPolicy, Failure> {
        Ok(super::changed(policy, terms, Context { places: &Places::default(), now: WallTime(0) })?)
    }

    /// The example of the manual.
    fn example() -> BackupPolicy {
        let json = WHOLE.split("```json\n").nth(1).unwrap().split("```").next().unwrap();
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn what_is_shown_as_toml_is_taken_as_a_file() {
        let plain = changed(example(), &Terms { every: Some("1h".into()), ..Terms::default() }).unwrap();
        for contract in [example(), plain] {
            assert_eq!(of_toml(&to_toml(&contract).unwrap()).unwrap(), contract);
        }
    }

    #[test]
    fn a_file_that_is_no_contract_is_refused_with_key_and_place() {
        let text = to_toml(&example()).unwrap();
        let cases = [
            ("rpo_s = 90000", "rpo_s = \"1h\"", "rpo_s: "),
            ("priority = 70", "priority = 70\nprio = 1", "prio = 1".split_once(' ').unwrap().0),
            ("\"DE\"", "\"XX\"", "jurisdiction"),
        ];
        for (from, to, key) in cases {
            assert!(text.contains(from), "{text}");
            let (place, why) = of_toml(&text.replacen(from, to, 1)).unwrap_err();
            assert!(why.contains(key) && place.contains(':'), "{place}: {why}");
        }
        assert_eq!(of_toml("rpo_s = 1\nrto_s = x").unwrap_err().0, "2:9");
    }

    #[test]
    fn flags_change_what_they_name_and_nothing_else() {
        let terms = Terms {
            rpo: Some("1h".into()),
            window: vec!["22:00-06:00 UTC".into(), "sat 00:00-24:00".into()],
            blackout: vec!["none".into()],
            jurisdictions: vec!["FR".into()],
            ..Terms::default()
        };
        let after = changed(example(), &terms).unwrap();
        assert_eq!((after.rpo_s, after.windows.len(), after.blackouts.len()), (3_600, 2, 0));
        let keys: Vec<String> = differences(&example(), &after).into_iter().map(|(key, _, _)| key).collect();
        assert_eq!(keys, ["blackouts", "jurisdictions", "rpo_s", "windows"]);
        let untouched = changed(example(), &Terms::default()).unwrap();
        assert!(differences(&example(), &untouched).is_empty());
    }

    #[test]
    fn a_contract_that_can_not_be_kept_names_its_key() {
        let after = changed(example(), &Terms { rpo: Some("1m".into()), ..Terms::default() }).unwrap();
        let refused = checked(&after).unwrap_err();
        assert_eq!(refused.code(), Code::Usage);
        assert!(refused.chain()[1].contains("the RPO is 1m"), "{:?}", refused.chain());
        let wrong = changed(example(), &Terms { jurisdictions: vec!["XX".into()], ..Terms::default() }).unwrap_err();
        assert!(wrong.to_string().starts_with("--jurisdictions \"XX\": "), "{wrong}");
    }
}
