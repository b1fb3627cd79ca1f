//! Reads and changes a policy's settings by name, as a form does.

use std::str::FromStr;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::{BadValue, Terms};

impl Terms {
    /// The text of a setting; empty if it has no value.
    pub fn get(&self, key: &str) -> String {
        self.lines().into_iter().find(|(name, value)| *name == key && value != "-").map_or_default(|(_, it)| it)
    }

    /// Sets what [`Self::get`] returns. An empty text removes a setting that is optional.
    pub fn set(&mut self, key: &'static str, text: &str) -> Result<(), Failure> {
        let text = text.trim();
        let or = |empty: &str| if text.is_empty() { empty.to_owned() } else { text.to_owned() };
        let list = |separator: char, empty: &str| {
            or(empty).split(separator).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect::<Vec<_>>()
        };
        let value = Some(text.to_owned());
        match key {
            // Each of these two replaces the other.
            "every" => self.every = value.filter(|it| !it.is_empty()),
            "at" => self.at = value.filter(|it| !it.is_empty()),
            "jurisdictions" => self.jurisdictions = list(',', "default"),
            "forbidden" => self.forbidden = list(',', "none"),
            "restore_in" => self.restore_in = list(',', "none"),
            "tags" => self.tags = list(',', "none"),
            "windows" => self.window = list(';', "none"),
            "blackouts" => self.blackout = list(';', "none"),
            "full_every" => self.full_every = Some(or("default")),
            "quota" => self.quota = Some(or("default")),
            "environment" => self.environment = Some(or("none")),
            "owner" => self.owner = Some(or("none")),
            "standby" => self.standby = Some(or("none")),
            _ if text.is_empty() => return Err(BadValue::new(key, text, "it needs a value").into()),
            "rpo" => self.rpo = value,
            "rto" => self.rto = value,
            "keep" => self.keep = value,
            "run_max" => self.run_max = value,
            "jitter" => self.jitter = value,
            "backoff" => self.backoff = value,
            "backoff_max" => self.backoff_max = value,
            "copies" => self.copies = Some(number(key, text)?),
            "regions" => self.regions = Some(number(key, text)?),
            "priority" => self.priority = Some(number(key, text)?),
            "attempts" => self.attempts = Some(number(key, text)?),
            _ => return Err(Failure::new(Code::Internal, format!("the setting {key} can't be changed by name"))),
        }
        if self.every.is_some() && self.at.is_some() {
            return Err(BadValue::new(key, text, "give either an interval or times of day").into());
        }
        Ok(())
    }
}

fn number<T: FromStr>(key: &'static str, text: &str) -> Result<T, BadValue> {
    text.parse().map_err(|_| BadValue::new(key, text, "it is not a whole number, or is too large"))
}
