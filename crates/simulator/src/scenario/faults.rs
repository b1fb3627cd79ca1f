//! Validates faults: each has one subject, one thing that happens to it, and a time.

use strongroom_core::contract::TimeOfDay;
use strongroom_core::input::seconds_or_duration;

use super::error::{Invalid, KeyPath};
use super::links::loss_ppm;
use super::{Links, Topology};
use crate::document::{self, Role, Seconds};
use crate::limits::{self, DAY_S};
use crate::table::{FaultKey, HostKey, LinkKey, SiteKey, Table};
use crate::text::{duration_text, time_text};

#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) at_ms: u64,
    pub(crate) until_ms: Option<u64>,
    pub(crate) effect: Effect,
    /// What is wrong while it lasts, as a sentence without its full stop.
    pub(crate) text: String,
}

#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// The hosts stop, and so do the databases at the sites.
    Gone {
        hosts: Vec<HostKey>,
        sites: Vec<SiteKey>,
    },
    Full(HostKey),
    Clock {
        hosts: Vec<HostKey>,
        ahead_s: i64,
    },
    Loss {
        links: [LinkKey; 2],
        ppm: u64,
    },
    QuorumLost,
}

pub(super) fn validate(
    tables: &[document::Fault],
    topology: &Topology,
    links: &Links,
    duration_ms: u64,
) -> Result<Table<FaultKey, Fault>, Invalid> {
    KeyPath::of("faults").at_most(tables.len(), limits::FAULTS_MAX, "faults")?;
    let mut faults = Table::default();
    for (position, table) in tables.iter().enumerate() {
        let entry = Entry { path: KeyPath::of("faults").item(position), table, topology, links };
        let (effect, text) = entry.effect()?;
        let at = entry.path.key("at");
        let at_ms = parse_time(&table.at)
            .ok_or_else(|| at.invalid(format!("{:?} is not a time; write \"02:00\" or \"day 2 02:00\"", table.at)))?;
        if at_ms >= duration_ms {
            let end = time_text(duration_ms);
            return Err(at.invalid(format!("the scenario ends at {end}; give an earlier time or a longer `duration`")));
        }
        let lasts_s = table.lasts.map(|it| entry.path.key("for").seconds(Some(it), 0, 1..=366 * DAY_S)).transpose()?;
        faults.push(Fault { at_ms, until_ms: lasts_s.map(|it| at_ms + it * 1_000), effect, text });
    }
    Ok(faults)
}

/// Parses `2:00`, `02:00` or `day 2 02:00` into milliseconds.
fn parse_time(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase().replace(',', " ");
    let (day, clock) = match text.split_whitespace().collect::<Vec<_>>().as_slice() {
        [clock] => (1, *clock),
        ["day", day, clock] => (day.parse::<u32>().ok()?, *clock),
        _ => return None,
    };
    let time: TimeOfDay = format!("{clock:0>5}").parse().ok().filter(|_| clock.len() >= 4)?;
    Some((u64::from(day.checked_sub(1)?) * DAY_S + u64::from(time.minutes()) * 60) * 1_000)
}

struct Entry<'a> {
    path: KeyPath,
    table: &'a document::Fault,
    topology: &'a Topology,
    links: &'a Links,
}

impl Entry<'_> {
    /// The only one of some keys that the entry has, with its value.
    fn one_of<'k>(&self, keys: &[(&'k str, Option<&'k str>)]) -> Result<(&'k str, &'k str), Invalid> {
        let mut given = keys.iter().filter_map(|(key, value)| Some((*key, (*value)?)));
        let choices = || keys.iter().map(|(key, _)| *key).collect::<Vec<_>>().join(", ");
        match (given.next(), given.next()) {
            (Some(only), None) => Ok(only),
            (None, _) => Err(self.path.invalid(format!("the fault needs one of these keys: {}", choices()))),
            (Some((first, _)), Some((second, _))) => {
                Err(self.path.key(second).invalid(format!("the fault already has `{first}`; write two faults")))
            }
        }
    }

    fn effect(&self) -> Result<(Effect, String), Invalid> {
        let table = self.table;
        let (subject, name) = self.one_of(&[
            ("region", table.region.as_deref()),
            ("site", table.site.as_deref()),
            ("coordinator", table.coordinator.as_deref()),
            ("agent", table.agent.as_deref()),
            ("depot", table.depot.as_deref()),
            ("link", table.link.as_ref().map(|_| "")),
            ("quorum", table.quorum.as_deref()),
        ])?;
        let predicates =
            [("is", table.is.as_deref()), ("clock", table.clock.as_deref()), ("loss", table.loss.as_deref())];
        let applies = |key: &str| subject != "quorum" && (subject == "link") == (key == "loss");
        let (allowed, others): (Vec<_>, Vec<_>) = predicates.into_iter().partition(|(key, _)| applies(key));
        if let Some((key, _)) = others.iter().find(|(_, value)| value.is_some()) {
            let rule = "a link takes `loss`, the quorum nothing, and the others `is` or `clock`";
            return Err(self.path.key(key).invalid(format!("it does not apply to `{subject}`; {rule}")));
        }
        match subject {
            "quorum" if name == "lost" => Ok((Effect::QuorumLost, "The quorum of coordinators is lost".into())),
            "quorum" => Err(self.path.key(subject).invalid("the only value is \"lost\"")),
            "link" => {
                let (sites, (_, loss)) = (table.link.as_deref().unwrap_or_default(), self.one_of(&allowed)?);
                let links = self.links.find(&self.path.key(subject), sites, self.topology)?;
                let text = format!("The link between {} loses {} of its packets", sites.join(" and "), loss.trim());
                Ok((Effect::Loss { links, ppm: loss_ppm(&self.path.key("loss"), loss)? }, text))
            }
            _ => self.effect_on_hosts(subject, name, &allowed),
        }
    }

    fn effect_on_hosts(
        &self,
        subject: &str,
        name: &str,
        predicates: &[(&str, Option<&str>)],
    ) -> Result<(Effect, String), Invalid> {
        let (path, topology) = (self.path.key(subject), self.topology);
        let sites: Vec<SiteKey> = match subject {
            "region" => {
                let region = path.find(subject, name, &topology.region_names)?;
                topology.sites.keys().filter(|site| topology.sites[*site].region == region).collect()
            }
            "site" => vec![path.find(subject, name, &topology.site_names)?],
            _ => Vec::new(),
        };
        let hosts = match [Role::Coordinator, Role::Agent, Role::Depot].into_iter().find(|it| it.word() == subject) {
            Some(role) => vec![topology.find_host(&path, role, name)?],
            None => topology.hosts.keys().filter(|host| sites.contains(&topology.hosts[*host].site)).collect(),
        };
        match (self.one_of(predicates)?, hosts.first()) {
            (("is", "gone"), _) => Ok((Effect::Gone { hosts, sites }, format!("The {subject} {name} is gone"))),
            (("is", "full"), Some(depot)) if subject == "depot" => {
                Ok((Effect::Full(*depot), format!("The depot {name} is full")))
            }
            (("is", _), _) => Err(self.path.key("is").invalid("give \"gone\", or \"full\" for a depot")),
            ((_, error), _) => {
                let (ahead_s, error) = clock_error(&self.path.key("clock"), error)?;
                Ok((Effect::Clock { hosts, ahead_s }, format!("The clock of the {subject} {name} is {error}")))
            }
        }
    }
}

/// Parses `7m ahead` or `7m behind` into seconds, and the words for it.
fn clock_error(path: &KeyPath, text: &str) -> Result<(i64, String), Invalid> {
    let parsed = text.trim().rsplit_once(' ').and_then(|(amount, way)| Some((seconds_or_duration(amount).ok()?, way)));
    let Some((seconds, way @ ("ahead" | "behind"))) = parsed else {
        return Err(path.invalid(format!("{text:?} is not a clock error; write \"7m ahead\" or \"30s behind\"")));
    };
    let seconds = path.seconds(Some(Seconds(seconds)), 0, limits::CLOCK_ERROR_S)?;
    let sign = if way == "ahead" { 1 } else { -1 };
    Ok((sign * seconds.cast_signed(), format!("{} {way}", duration_text(seconds * 1_000))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_an_optional_day() {
        let hours = |text| parse_time(text).map(|ms| ms / 3_600_000);
        assert_eq!(["2:00", "02:00", "Day 2, 02:00"].map(hours), [Some(2), Some(2), Some(26)]);
        assert_eq!(["", ":00", "25:00", "day 0 02:00", "day 99999999999 2:00", "noon"].map(hours), [None; 6]);
    }
}
