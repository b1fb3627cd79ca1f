//! Builds backup policies from options and files, validates them, and compares them.
//!
//! A policy is validated here with the coordinator's rules and this host's time zone data, before it is submitted.

use std::collections::BTreeSet;
use std::path::Path;
use strongroom_core::contract::Label;

use strongroom_core::contract::{Cadence, Contract, Every, Jurisdiction};
use strongroom_core::error::Code;

use super::parse::Text;
use crate::failure::{Attempt as _, Failure};

/// The longest file that is read: several times what a contract may have.
const FILE_BYTES_MAX: u64 = 256 * 1024;

/// Changes to a policy, as the command line writes them. What is not given stays as it is.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// The changes that a disaster may cost: 90s, 15m, 4h, 1d
    pub rpo: Option<String>,
    /// How long a restore may take
    pub rto: Option<String>,
    /// What is kept: `daily=14,weekly=8,monthly=12,yearly=7,days_min=30`
    pub keep: Option<String>,
    /// Where copies may lie: ISO 3166 codes in capitals, names of groups in small letters
    pub jurisdictions: Vec<String>,
    /// Copies of each pack
    pub copies: Option<u8>,
    /// Regions over which the copies are spread
    pub regions: Option<u8>,
    /// Run at equal distances, in whole minutes: 30m, 4h
    pub every: Option<String>,
    /// Run at times of the day, on some days, in a zone; days and zone may be left out: mon-fri 01:30,13:30 Europe/Berlin
    pub at: Option<String>,
    /// When runs may start, as sat,sun 22:00-06:00 Europe/Berlin; may be repeated, and takes the place of all windows; `none`
    pub window: Vec<String>,
    /// When none may: like a window, or "TIME..TIME" of RFC 3339; may be repeated, and takes the place of all; `none`
    pub blackout: Vec<String>,
    /// A run that takes longer is told, and goes on; in whole minutes
    pub run_max: Option<String>,
    /// Starts are spread over so much time after a slot
    pub jitter: Option<String>,
    /// Who goes first among sources in equal debt: 0 to 100
    pub priority: Option<u8>,
    /// Starts of one period at most
    pub attempts: Option<u32>,
    /// The environment that snapshots are bound to, such as `staging`; `none` restores the default, `production`
    pub environment: Option<String>,
    /// A tag for every snapshot; may be repeated, and replaces all tags; `none`
    pub tags: Vec<String>,
}

/// The contract that the group keeps.
pub fn decoded(bytes: &[u8]) -> Result<Contract, Failure> {
    serde_json::from_slice(bytes)
        .map_err(|error| Failure::because(Code::UnknownFormat, "the source's backup policy can't be read", error))
}

/// A contract with what the flags say instead.
pub(super) fn changed(mut contract: Contract, terms: &Terms) -> Result<Contract, Failure> {
    if let Some(text) = &terms.rpo {
        contract.rpo_s = Text::of("rpo", text).seconds()?;
    }
    if let Some(text) = &terms.rto {
        contract.rto_s = Text::of("rto", text).seconds()?;
    }
    if let Some(text) = &terms.keep {
        contract.retention = Text::of("keep", text).retention()?;
    }
    if !terms.jurisdictions.is_empty() {
        let read = |text: &String| text.parse::<Jurisdiction>().map_err(|error| unfit("jurisdictions", text, error));
        contract.jurisdictions = terms.jurisdictions.iter().map(read).collect::<Result<_, _>>()?;
    }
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
        contract.tags = terms.tags.iter().filter_map(|text| label("snapshot-tag", text)).collect::<Result<_, _>>()?;
    }
    timed(contract, terms)
}

/// The label in an option; `None` for the word `none`.
fn label(option: &str, text: &str) -> Option<Result<Label, Failure>> {
    (text != "none").then(|| Label::try_from(text.to_owned()).map_err(|error| unfit(option, text, error)))
}

/// What is said of when runs start.
fn timed(mut contract: Contract, terms: &Terms) -> Result<Contract, Failure> {
    if let Some(text) = &terms.every {
        contract.cadence = Cadence::Every(Every { minutes: Text::of("every", text).minutes()? });
    }
    if let Some(text) = &terms.at {
        contract.cadence = Cadence::Calendar(Text::of("at", text).calendar()?);
    }
    if !terms.window.is_empty() {
        contract.windows = list("window", &terms.window, Text::window)?;
    }
    if !terms.blackout.is_empty() {
        contract.blackouts = list("blackout", &terms.blackout, Text::blackout)?;
    }
    Ok(contract)
}

/// What an option that may be repeated says; `none` says nothing.
fn list<'a, T>(
    option: &'static str,
    texts: &'a [String],
    read: impl Fn(Text<'a>) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    texts.iter().map(|text| Text::of(option, text)).filter(|text| !text.is_none()).map(read).collect()
}

/// The contract in a file.
pub fn of_file(path: &Path) -> Result<Contract, Failure> {
    let what = || format!("can't read the backup policy {}", path.display());
    let bytes = std::fs::metadata(path).attempt(what)?.len();
    if bytes > FILE_BYTES_MAX {
        return Err(Failure::new(
            Code::Usage,
            format!("{} has {bytes} bytes, too many for a backup policy", path.display()),
        ));
    }
    let text = std::fs::read_to_string(path).attempt(what)?;
    of_toml(&text).map_err(|(place, why)| {
        Failure::new(Code::Usage, format!("{}:{place}: {why}", path.display()))
            .advise("Print a valid backup policy: strongroom schedule show NAME --toml")
    })
}

/// The contract of a text; or where it departs from one, with the key there, and how.
pub(super) fn of_toml(text: &str) -> Result<Contract, (String, String)> {
    toml::from_str(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let before = text.get(..at).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let begin = before.rfind('\n').map_or(0, |end| end + 1);
        let column = before.get(begin..).unwrap_or_default().chars().count() + 1;
        let shown = text.get(begin..).unwrap_or_default().lines().next().unwrap_or_default();
        let key = shown.split_once('=').map(|(key, _)| key.trim()).filter(|key| !key.is_empty());
        let key = key.map(|key| format!("{key}: ")).unwrap_or_default();
        (format!("{line}:{column}"), format!("{key}{}", error.message().lines().next().unwrap_or_default()))
    })
}

/// A contract as `--file` takes it.
pub fn to_toml(contract: &Contract) -> Result<String, Failure> {
    let unwritten = |error| Failure::because(Code::Internal, "the backup policy can't be written as TOML", error);
    // By way of a table, so that tables come behind plain keys.
    let table = toml::Table::try_from(contract).map_err(unwritten)?;
    toml::to_string_pretty(&table).map_err(unwritten)
}

/// Refuses a contract that can't be kept; the message names its key.
pub(super) fn checked(contract: &Contract) -> Result<(), Failure> {
    let refuse = |error| Failure::because(Code::Usage, "the backup policy is not valid", error);
    contract
        .validate(jiff::tz::db())
        .map(drop)
        .map_err(|error| refuse(error).advise("Correct the key that the message names."))
}

/// The keys that differ: key, before and after.
pub(super) fn differences(before: &Contract, after: &Contract) -> Vec<(String, String, String)> {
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

fn unfit(option: &str, text: &str, why: impl std::fmt::Display) -> Failure {
    Failure::new(Code::Usage, format!("--{option} {text:?}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = include_str!("../../../../docs/guides/schedule.md");

    /// The example of the manual.
    fn example() -> Contract {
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
        assert!(refused.chain()[1].contains("rpo_s"), "{:?}", refused.chain());
        let wrong = changed(example(), &Terms { jurisdictions: vec!["XX".into()], ..Terms::default() }).unwrap_err();
        assert!(wrong.to_string().starts_with("--jurisdictions \"XX\": "), "{wrong}");
    }
}
