//! Evaluates a status. A breach is a violated backup policy; other findings may lead to one.

use serde::Serialize;
use strongroom_core::error::Code;

use super::model::{Overview, SourceSeen};
use crate::forecast::reason;
use crate::text;
use crate::text::rough;

/// Entries that a member may be behind: a busy group writes so many in a second or two.
const BEHIND_MAX: u64 = 10_000;
/// An agent that gave no sign of life for so long gets no new runs.
const HEARD_MS_MAX: u64 = 20_000;
/// How old an event may be before a checkpoint promises it: the leader signs every ten seconds.
const UNSIGNED_MS_MAX: u64 = 60_000;

/// How grave something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Gravity {
    /// A promise is not kept.
    Breach,
    /// Somebody should look.
    Attention,
}

/// Something to look at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Finding {
    pub gravity: Gravity,
    /// What it is about: `source cmdb`.
    pub about: String,
    pub message: String,
    pub next: &'static str,
}

impl Finding {
    fn breach(about: String, message: String, next: &'static str) -> Self {
        Self { gravity: Gravity::Breach, about, message, next }
    }

    fn attention(about: String, message: impl Into<String>, next: &'static str) -> Self {
        Self { gravity: Gravity::Attention, about, message: message.into(), next }
    }
}

/// The findings, breaches first.
pub fn judge(overview: &Overview) -> Vec<Finding> {
    let mut findings = sources(overview);
    findings.extend(forbidden_copies(overview));
    findings.extend(members(overview));
    findings.extend(agents(overview));
    findings.extend(others(overview));
    findings.sort_by_key(|finding| finding.gravity);
    findings
}

/// The code of a status with these findings, if all is not well.
pub fn code(findings: &[Finding]) -> Option<Code> {
    findings.iter().map(|finding| finding.gravity).min().map(|gravity| match gravity {
        Gravity::Breach => Code::PromiseBroken,
        Gravity::Attention => Code::Degraded,
    })
}

fn sources(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    for it in overview.sources.iter().filter(|it| !it.disabled) {
        let about = || format!("source {}", it.name);
        if it.debt_ms > 0 {
            let why = it.because.as_deref().map(|because| format!("; {}", reason(because))).unwrap_or_default();
            let late = rough(it.debt_ms);
            let what = if it.protected {
                format!("its newest protected snapshot exceeds the RPO by {late}{why}")
            } else {
                format!("it has no protected snapshot, and is {late} overdue{why}")
            };
            let next = if overview.is_room {
                "Take a snapshot: strongroom backup NAME"
            } else {
                "Start a run: strongroom schedule run NAME"
            };
            findings.push(Finding::breach(about(), what, next));
        } else if overview.is_room && !it.protected {
            let next = "Take a snapshot: strongroom backup NAME";
            findings.push(Finding::attention(about(), "it has no protected snapshot yet", next));
        } else if let Some(because @ ("unattended" | "unplannable")) = it.because.as_deref() {
            let next = "Start its agent, or install the time zone data (tzdata) on the members.";
            findings.push(Finding::attention(about(), reason(because), next));
        }
        if it.over_ms > 0 {
            let what = format!("its run exceeds the maximum run time by {}", rough(it.over_ms));
            findings.push(Finding::attention(about(), what, "Check the agent's log; the run continues."));
        }
    }
    findings
}

fn forbidden_copies(overview: &Overview) -> Vec<Finding> {
    let next = "Allow the depot's jurisdiction again (strongroom schedule set NAME --jurisdictions …), or erase the \
         depot's data and run strongroom depot mark-lost NAME.";
    let finding = |source: &SourceSeen, depot: &String| {
        let what = format!("depot {depot} holds copies of it in a jurisdiction that its policy forbids");
        Finding::attention(format!("source {}", source.name), what, next)
    };
    overview.sources.iter().flat_map(|it| it.forbidden_depots.iter().map(move |depot| finding(it, depot))).collect()
}

fn members(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    let newest = overview.members.iter().find(|it| it.member == overview.leader).and_then(|it| it.version.clone());
    for it in &overview.members {
        let about = || format!("member {}", if it.name.is_empty() { &it.member } else { &it.name });
        if it.role.is_none() {
            let what = "it does not respond: it is stopped, unreachable or quarantined";
            findings.push(Finding::attention(about(), what, "Check its log, then start or replace it."));
        } else if it.version != newest {
            let what = "it runs a different version than the leader";
            findings.push(Finding::attention(about(), what, "Upgrade all members to the same version."));
        }
        if it.behind > BEHIND_MAX {
            let what = format!("it is {} entries behind", text::count(it.behind));
            findings.push(Finding::attention(about(), what, "Check its disk and network."));
        }
    }
    findings
}

fn agents(overview: &Overview) -> Vec<Finding> {
    let is_silent = |heard: Option<u64>| heard.is_none_or(|ago_ms| ago_ms > HEARD_MS_MAX);
    let silent =
        overview.agents.iter().filter(|it| overview.is_planned && it.sources > 0 && is_silent(it.heard_ago_ms));
    let finding = |name: &str| {
        let what = "it has sources but is not connected";
        Finding::attention(format!("agent {name}"), what, "Start it, and check that it can reach the members.")
    };
    silent.map(|it| finding(&it.name)).collect()
}

fn others(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    for it in overview.depots.iter().filter(|it| it.state == "lost") {
        let what = "it is marked lost: its copies no longer count";
        findings.push(Finding::attention(format!("depot {}", it.name), what, "Reactivate or replace it."));
    }
    if let Some(age_ms) = overview.audit.unsigned_ms.filter(|age_ms| *age_ms > UNSIGNED_MS_MAX) {
        let what = format!("events from {} ago are not covered by a signed checkpoint", rough(age_ms));
        findings.push(Finding::attention(
            "audit log".to_owned(),
            what,
            "Check the leader's log to see why it is not signing checkpoints.",
        ));
    }
    for it in &overview.certificates {
        let left_us = it.ends.0.saturating_sub(overview.now.0);
        let what = if left_us > 0 {
            format!("its certificate expires in {} and has not been renewed", rough(left_us.unsigned_abs() / 1_000))
        } else {
            format!("its certificate expired {} ago", rough(left_us.unsigned_abs() / 1_000))
        };
        findings.push(Finding::attention(it.name.clone(), what, "Check that it is running and can reach the members."));
    }
    findings
}
