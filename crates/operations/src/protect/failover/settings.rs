//! Reads and changes the settings of automatic storage failover.

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::input::{parse_bytes, seconds_or_duration};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::FailoverSettings;
use strongroom_proto::operators::v1::execute_request::Command;

use crate::govern::policy::format::duration;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::stored_policy::KeyChange;

/// Settings as they are typed: `[failover]` in a file for `apply`, or the options of `failover set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SettingsUpdate {
    /// Whether new snapshots and copies leave a depot that is down. Default: `true`.
    pub automatic: Option<bool>,
    /// How long a depot is silent before its copies are rebuilt elsewhere. Default: `10m`.
    pub repair_delay: Option<String>,
    /// The bytes per second at which each depot copies from others, or `unlimited`. Default: `50MB`.
    pub repair_rate: Option<String>,
}

/// The settings, and how they were changed.
#[derive(Clone, Serialize, schemars::JsonSchema)]
pub struct SettingsReport {
    /// Whether new snapshots and copies leave a depot that is down.
    pub automatic: bool,
    /// How long a depot is silent before its copies are rebuilt elsewhere.
    pub repair_delay_ms: u64,
    /// The rate at which each depot copies from others; null for no limit.
    pub repair_bytes_per_s: Option<u64>,
    /// The settings that differ from before.
    pub changes: Vec<KeyChange>,
    /// Whether the changes were made.
    pub done: bool,
    #[serde(skip)]
    settings: FailoverSettings,
}

fn defaults() -> FailoverSettings {
    let strongroom_failover::placement::Settings { is_automatic, repair_delay_s, repair_bytes_per_s } =
        strongroom_failover::placement::Settings::default();
    FailoverSettings { is_automatic, repair_delay_s, repair_bytes_per_s }
}

/// The cluster's settings; the defaults if its leader is too old to have any.
pub fn read(coordinator: &mut Coordinator) -> Result<FailoverSettings, Failure> {
    Ok(coordinator.read("can't read the failover settings", ask_leader)?.failover.unwrap_or_else(defaults))
}

impl SettingsUpdate {
    /// The settings that differ from the defaults.
    pub fn of(settings: FailoverSettings) -> Self {
        let default = defaults();
        let rate = if settings.repair_bytes_per_s == 0 {
            "unlimited".to_owned()
        } else {
            settings.repair_bytes_per_s.to_string()
        };
        Self {
            automatic: Some(settings.is_automatic).filter(|it| *it != default.is_automatic),
            repair_delay: (settings.repair_delay_s != default.repair_delay_s)
                .then(|| duration(settings.repair_delay_s.into())),
            repair_rate: (settings.repair_bytes_per_s != default.repair_bytes_per_s).then_some(rate),
        }
    }

    /// Applies it to settings. An error comes with the key.
    fn applied(&self, mut to: FailoverSettings) -> Result<FailoverSettings, (&'static str, Failure)> {
        let bad = |key, text: &str, why: String| {
            let failure = Failure::new(Code::Usage, format!("the value {text:?} can't be used: {why}"));
            (key, failure.advise("Write a repair delay such as 10m, and a repair rate such as 50MB or unlimited."))
        };
        to.is_automatic = self.automatic.unwrap_or(to.is_automatic);
        if let Some(text) = &self.repair_delay {
            let seconds = seconds_or_duration(text).map_err(|error| bad("repair_delay", text, error.to_string()))?;
            to.repair_delay_s =
                u32::try_from(seconds).map_err(|_| bad("repair_delay", text, "it is too long".into()))?;
        }
        if let Some(text) = &self.repair_rate {
            to.repair_bytes_per_s = match parse_bytes(text.trim().trim_end_matches("/s")) {
                _ if text.trim().eq_ignore_ascii_case("unlimited") => 0,
                Ok(0) => return Err(bad("repair_rate", text, "nothing would be copied".into())),
                rate => rate.map_err(|error| bad("repair_rate", text, error.to_string()))?,
            };
        }
        Ok(to)
    }

    /// Plans the settings of a file: the defaults, with these.
    pub fn plan_from_defaults(&self, current: FailoverSettings) -> Result<SettingsReport, (&'static str, Failure)> {
        Ok(SettingsReport::new(current, self.applied(defaults())?))
    }

    /// Plans a change of the current settings.
    pub fn plan(&self, coordinator: &mut Coordinator) -> Result<SettingsReport, Failure> {
        let current = read(coordinator)?;
        Ok(SettingsReport::new(current, self.applied(current).map_err(|(_, failure)| failure)?))
    }
}

fn lines(settings: FailoverSettings) -> [(&'static str, String); 3] {
    let rate = Some(settings.repair_bytes_per_s).filter(|rate| *rate > 0).map(|rate| format!("{}/s", text::size(rate)));
    [
        ("automatic", if settings.is_automatic { "on" } else { "off" }.to_owned()),
        ("repair_delay", duration(settings.repair_delay_s.into())),
        ("repair_rate", rate.unwrap_or_else(|| "unlimited".to_owned())),
    ]
}

impl SettingsReport {
    fn new(before: FailoverSettings, settings: FailoverSettings) -> Self {
        let differs = [
            before.is_automatic != settings.is_automatic,
            before.repair_delay_s != settings.repair_delay_s,
            before.repair_bytes_per_s != settings.repair_bytes_per_s,
        ];
        let pairs = lines(before).into_iter().zip(lines(settings)).zip(differs).filter(|(_, differs)| *differs);
        Self {
            automatic: settings.is_automatic,
            repair_delay_ms: u64::from(settings.repair_delay_s) * 1_000,
            repair_bytes_per_s: Some(settings.repair_bytes_per_s).filter(|rate| *rate > 0),
            changes: pairs
                .map(|(((key, before), (_, after)), _)| KeyChange { key: key.to_owned(), before, after })
                .collect(),
            done: false,
            settings,
        }
    }

    /// Each setting with its value.
    pub fn lines(&self) -> [(&'static str, String); 3] {
        lines(self.settings)
    }

    /// The settings after the changes.
    pub const fn settings(&self) -> FailoverSettings {
        self.settings
    }

    /// Makes the changes, if there are any.
    pub fn apply(&mut self, coordinator: &mut Coordinator) -> Result<(), Failure> {
        if !self.changes.is_empty() {
            coordinator.execute(Command::SetFailover(self.settings), "the failover settings were not changed")?;
            self.done = true;
        }
        Ok(())
    }
}
