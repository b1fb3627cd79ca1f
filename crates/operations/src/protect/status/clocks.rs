//! Compares the clocks of an installation with the time that most members report.
//!
//! Agents measure their own offset and report it to the leader. No safety depends on these figures (`docs/design/time.md`).

use std::time::Duration;

use serde::Serialize;
use strongroom_core::clock::{Probe, Skew, Timekeeper};
use strongroom_core::time::Interval;
use strongroom_host::clock::questions;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{AgentHeard, AgentRow, Listing};

use crate::Client;
use crate::installation::agents::IntervalShown;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::members::ask_leader;

/// How long one member may take to answer all questions.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

/// The clocks of an installation.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ClocksDocument {
    /// Whether the time is known, and no clock is off by half a second or more.
    pub ok: bool,
    /// The interval that contains the true time of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<IntervalShown>,
    /// Why that is not known.
    pub unknown: Option<String>,
    pub clocks: Vec<ClockSeen>,
}

/// One clock.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ClockSeen {
    /// machine (this one), member, agent
    #[schemars(extend("enum" = ["machine", "member", "agent"]))]
    pub role: &'static str,
    pub name: String,
    /// The clock's offset, negative if it is behind; null if unknown.
    pub ahead_ms: Option<i64>,
    /// The uncertainty of the offset.
    pub error_ms: Option<u64>,
}

impl ClockSeen {
    fn new(role: &'static str, name: String, ahead: Option<(i64, u64)>) -> Self {
        let (ahead_ms, error_ms) = (ahead.map(|(us, _)| us / 1_000), ahead.map(|(_, us)| us.div_ceil(1_000)));
        Self { role, name, ahead_ms, error_ms }
    }

    /// Whether it is surely off by enough to be a finding.
    pub fn is_off(&self) -> bool {
        let least_ms =
            self.ahead_ms.unwrap_or_default().unsigned_abs().saturating_sub(self.error_ms.unwrap_or_default());
        Duration::from_millis(least_ms) >= Skew::OFF
    }
}

/// Asks all members for the time, and the leader for the agents' offsets.
pub fn look(coordinator: &mut Coordinator, client: &Client) -> Result<ClocksDocument, Failure> {
    let status = coordinator.read("can't list the cluster's members", ask_leader)?;
    let mut keeper = Timekeeper::new(status.members.len(), client.clock.reading());
    let mut asked: Vec<(String, Vec<Probe>)> = Vec::new();
    for it in status.members {
        let clock = client.clock.as_ref();
        let answers =
            coordinator.ask_member(&it.api_address, MEMBER_TIMEOUT, async |to| Ok(questions(to, clock).await));
        asked.push((it.name, answers.unwrap_or_default()));
    }
    let answers = asked.iter().enumerate().flat_map(|(place, (_, probes))| probes.iter().map(move |it| (place, *it)));
    let answers: Vec<(usize, Probe)> = answers.collect();
    let now = client.clock.reading();
    keeper.look(now);
    keeper.hear(&answers);
    let known = keeper.estimate().at(&now);
    let interval = known.ok();
    let mut clocks = vec![ClockSeen::new("machine", "this machine".to_owned(), interval.map(|it| it.ahead(now.wall)))];
    for (name, probes) in asked {
        let said = probes.iter().filter_map(Probe::bound).map(|bound| bound.at(now.monotonic));
        let said = said.min_by_key(|said| said.width());
        clocks.push(ClockSeen::new("member", name, said.zip(interval).map(|(said, truth)| apart(said, truth))));
    }
    clocks.extend(agents(coordinator)?);
    let unknown = known.err().map(|why| why.to_string());
    let ok = unknown.is_none() && !clocks.iter().any(ClockSeen::is_off);
    Ok(ClocksDocument { ok, interval: interval.map(IntervalShown::new), unknown, clocks })
}

/// The offset between two clocks' intervals, and its uncertainty.
fn apart(said: Interval, truth: Interval) -> (i64, u64) {
    let (ahead_us, error_us) = truth.ahead(said.middle());
    (ahead_us, error_us.saturating_add(said.ahead(said.middle()).1))
}

/// The offsets that agents last reported to the leader.
fn agents(coordinator: &mut Coordinator) -> Result<Vec<ClockSeen>, Failure> {
    let forecast = Forecast::read(coordinator)?;
    let rows = coordinator.list(Listing::Agents, "can't list the agents")?;
    let seen = rows.into_iter().filter_map(|row| {
        let Row::Agent(AgentRow { agent, name, state, .. }) = row else { return None };
        let heard: Option<&AgentHeard> = forecast.agents().find(|heard| heard.agent == agent);
        let ahead = heard.and_then(|heard| heard.clock_ahead_us.zip(heard.clock_error_us));
        (state == "active").then(|| ClockSeen::new("agent", name, ahead))
    });
    Ok(seen.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_off_only_if_it_surely_is() {
        let seen = |ahead_ms: i64, error_ms: u64| {
            ClockSeen::new("agent", String::new(), Some((ahead_ms * 1_000, error_ms * 1_000))).is_off()
        };
        assert_eq!([seen(505, 5), seen(-505, 5), seen(504, 5), seen(9_000, 60_000)], [true, true, false, false]);
        assert!(!ClockSeen::new("agent", String::new(), None).is_off());
    }
}
