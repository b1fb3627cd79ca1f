//! Databases with replicas: switchovers, failovers, and servers or agents that are put back to an earlier state.

mod postgres;
mod seeded;
mod slow;
mod writer;

use serde_json::Value;

use super::fixture::Continuous;
use crate::up::wait_for;

/// Waits for the finding about lost commits, and returns its message and its last command without the program's name.
fn lost_commits(it: &Continuous) -> (String, String) {
    let message = || {
        let status: Value = serde_json::from_str(it.run("status --json").out.lines().next().unwrap()).unwrap();
        let found = status["findings"].as_array().unwrap().iter().find(|it| it["kind"] == "commits_lost");
        found.map(|it| it["message"].as_str().unwrap().to_owned())
    };
    wait_for(&it.place, "a finding about lost commits", || message().is_some());
    let message = message().unwrap();
    let command = message.rsplit("`strongroom ").next().unwrap().trim_end_matches('`').to_owned();
    (message, command)
}
