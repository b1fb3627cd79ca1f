//! Sends events and metrics to a Datadog agent, in its `DogStatsD` protocol over UDP or a Unix socket.

use std::fmt::Display;
use std::os::unix::net::UnixDatagram;

use strongroom_core::time::WallTime;
use strongroom_model::runs::RunOutcome;
use strongroom_model::text;
use strongroom_operations::protect::status::model::Overview;

use crate::activity::Operation;
use crate::address::{Address, Syntax};
use crate::alerts::{Event, RECOVERED, WARNING};
use crate::settings::Target;
use crate::transport::{self, TIMEOUT, Undelivered};

pub(super) const USAGE: &str = "Give udp://HOST:8125 or unix:///PATH, optionally followed by ?tags=env:prod,team:dba.";
const SYNTAX: Syntax =
    Syntax { schemes: &[("udp", Some(8125)), ("unix", None)], options: &["tags"], has_user: false, has_path: false };
/// Metrics share datagrams of a size that fits one Ethernet frame.
const DATAGRAM_BYTES: usize = 1432;
/// Keeps an event below the agent's limit of 8 KiB.
const TEXT_CHARS_MAX: usize = 1500;

fn is_tag_character(character: char) -> bool {
    character.is_alphanumeric() || "_-:/.".contains(character)
}

fn tag(name: &str, value: &str) -> String {
    format!("{name}:{}", value.replace(|it| !is_tag_character(it), "_"))
}

/// One value of a metric.
pub(super) struct Sample {
    /// The name, the value and the type.
    head: String,
    tags: Vec<String>,
}

impl Sample {
    fn gauge(name: &str, value: impl Display, tags: Vec<String>) -> Self {
        Self { head: format!("strongroom.{name}:{value}|g"), tags }
    }

    /// Whether the cluster's status can be read.
    pub(super) fn up(is_up: bool) -> Self {
        Self::gauge("up", u8::from(is_up), Vec::new())
    }

    /// The gauges of a status.
    pub(super) fn of_status(overview: &Overview, findings: usize) -> Vec<Self> {
        let mut samples = vec![Self::up(true), Self::gauge("findings", findings, Vec::new())];
        let mut add = |prefix: &str, tag: String, values: &[(&str, Option<u64>)]| {
            let gauge = |(name, value): &(&str, Option<u64>)| {
                Some(Self::gauge(&format!("{prefix}.{name}"), (*value)?, vec![tag.clone()]))
            };
            samples.extend(values.iter().filter_map(gauge));
        };
        for it in overview.sources.iter().filter(|it| !it.disabled && !it.imported) {
            let values = [
                ("protected", Some(it.protected.into())),
                ("snapshot_age_seconds", it.age_ms.map(|ms| ms / 1_000)),
                ("journal_lag_seconds", it.journal.as_ref().and_then(|it| it.lag_ms).map(|ms| ms / 1_000)),
                ("rpo_seconds", Some(it.rpo_ms / 1_000)),
                ("rpo_debt_seconds", Some(it.debt_ms.div_ceil(1_000))),
                ("consecutive_failures", Some(it.failures.into())),
            ];
            add("source", tag("backup_source", &it.name), &values);
        }
        for it in overview.depots.iter().filter(|it| it.state != "lost") {
            let values = [("up", it.liveness.as_deref().map(|it| (it == "up").into())), ("free_bytes", it.free_bytes)];
            add("depot", tag("depot", &it.name), &values);
        }
        samples
    }

    /// Counts a backup or a restore.
    pub(super) fn of_operation(operation: &Operation) -> Self {
        let (name, result) = match operation {
            Operation::Backup(backup) => match backup.outcome {
                RunOutcome::Succeeded { .. } | RunOutcome::Durable { .. } => ("backups", "succeeded"),
                RunOutcome::Failed { .. } => ("backups", "failed"),
                RunOutcome::Abandoned => ("backups", "abandoned"),
            },
            Operation::Restore(restore) => {
                ("restores", if restore.report.failed == 0 { "succeeded" } else { "failed" })
            }
        };
        let tags = vec![tag("backup_source", operation.source()), tag("result", result)];
        Self { head: format!("strongroom.{name}:1|c"), tags }
    }
}

/// An agent's socket, and the tags for everything that is sent to it.
pub(super) struct Agent {
    address: Address,
    tags: Vec<String>,
}

impl Agent {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let address = SYNTAX.parse(&target.url)?;
        let tags = address.list("tags");
        if let Some(tag) = tags.iter().find(|tag| !tag.chars().all(is_tag_character)) {
            return Err(format!("the tag `{tag}` may hold only letters, digits and _ - : / ."));
        }
        Ok(Self { address, tags })
    }

    fn tags(&self, own: &[String], cluster: Option<&str>) -> String {
        let cluster = cluster.map(|id| tag("strongroom_cluster", id));
        let tags: Vec<&str> = own.iter().chain(&cluster).chain(&self.tags).map(String::as_str).collect();
        if tags.is_empty() { String::new() } else { format!("|#{}", tags.join(",")) }
    }

    pub(super) fn send_event(&self, event: &Event) -> Result<(), Undelivered> {
        self.send(&[self.event_line(event)])
    }

    fn event_line(&self, event: &Event) -> String {
        let (title, text) = (escaped(&event.title()), escaped(&event.text()));
        let time = WallTime::parse(&event.time).map_or_default(|it| format!("|d:{}", it.0 / 1_000_000));
        let level = match event.event.as_str() {
            _ if event.is_failure() => "error",
            WARNING => "warning",
            RECOVERED => "success",
            _ => "info",
        };
        let mut own = vec![tag("event", &event.event)];
        own.extend(event.kind.iter().map(|kind| tag("kind", kind)));
        own.extend(event.about.strip_prefix("source ").map(|name| tag("backup_source", name)));
        let (key, tags) = (tag("strongroom", &event.about), self.tags(&own, event.cluster.as_deref()));
        format!("_e{{{},{}}}:{title}|{text}{time}|k:{key}|t:{level}{tags}", title.len(), text.len())
    }

    pub(super) fn send_metrics(&self, samples: &[Sample], cluster: Option<&str>) -> Result<(), Undelivered> {
        let mut datagrams: Vec<String> = Vec::new();
        for line in samples.iter().map(|sample| format!("{}{}\n", sample.head, self.tags(&sample.tags, cluster))) {
            match datagrams.last_mut().filter(|last| last.len() + line.len() <= DATAGRAM_BYTES) {
                Some(last) => last.push_str(&line),
                None => datagrams.push(line),
            }
        }
        self.send(&datagrams)
    }

    fn send(&self, datagrams: &[String]) -> Result<(), Undelivered> {
        if self.address.url.scheme() == "udp" {
            return Ok(transport::send_udp(&self.address, datagrams)?);
        }
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        socket.connect(&self.address.path)?;
        Ok(datagrams.iter().try_for_each(|datagram| socket.send(datagram.as_bytes()).map(drop))?)
    }
}

/// A line break would start another event or metric, and Datadog notifies whoever is named after a leading `@`.
fn escaped(text: &str) -> String {
    let mut previous = ' ';
    let unmention = |character| match (std::mem::replace(&mut previous, character), character) {
        (before, '@') if !before.is_alphanumeric() => '＠',
        _ => character,
    };
    text::shown(&text.chars().take(TEXT_CHARS_MAX).map(unmention).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_starts_no_metric_no_tag_and_no_mention() {
        let agent = Agent::of(&Target::at("udp://127.0.0.1:1?tags=env:prod")).unwrap();
        let (about, message) = ("source a,b|c".into(), "ü\nx:1|g @all ops@example.net".into());
        assert_eq!(
            agent.event_line(&Event { about, message, ..Event::test(WallTime(5_000_000)) }),
            "_e{30,64}:Strongroom, test: source a,b|c|Strongroom, test: source a,b|c: ü\\nx:1|g ＠all ops@example.net\
             |d:5|k:strongroom:source_a_b_c|t:info|#event:test,backup_source:a_b_c,env:prod"
        );
    }
}
