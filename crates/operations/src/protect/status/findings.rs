//! Evaluates a status. A breach is a violated backup policy; other findings may lead to one.

use strongroom_connector::login_expiry;
use strongroom_core::error::Code;
use strongroom_model::text::{self, rough};

use super::failover::if_locked_out;
use super::model::{Overview, SourceSeen};
use crate::installation::coordinator::forecast::reason;
use crate::installation::finding::{Finding, Gravity};

/// The tolerated lag of a member, in log entries: one or two seconds of a busy cluster.
const BEHIND_MAX: u64 = 10_000;
/// An agent that is silent for this long gets no new runs.
const HEARD_MS_MAX: u64 = 20_000;
/// How old an event may be before a checkpoint covers it: the leader signs every ten seconds.
const UNSIGNED_MS_MAX: u64 = 60_000;
/// How long replication may take before a snapshot without enough copies is a finding.
const UNPROTECTED_MS_MAX: u64 = 15 * 60_000;

/// The kind of finding for a source whose last run failed.
pub const RUN_FAILED: &str = "run_failed";
/// The kind of finding for a source whose newest protected snapshot is older than its RPO.
pub const RPO_BREACHED: &str = "rpo_breached";
/// The kind of finding for a source whose login is about to expire, according to its newest backup.
pub const LOGIN_EXPIRING: &str = "login_expiring";
/// The kind of finding for a source in which a full scan found changes that increments had missed.
pub const CHANGES_MISSED: &str = "changes_missed";

/// The findings, breaches first.
pub fn judge(overview: &Overview) -> Vec<Finding> {
    let mut findings = sources(overview);
    findings.extend(overview.sources.iter().flat_map(|it| crate::read::suspect::in_totals(&it.name, &it.suspects)));
    findings.extend(overview.sources.iter().flat_map(super::residency::findings));
    findings.extend(overview.sources.iter().flat_map(super::retention::findings));
    findings.extend(overview.sources.iter().filter_map(super::drills::finding));
    findings.extend(overview.sources.iter().filter_map(super::unconfirmed::finding));
    findings.extend(overview.sources.iter().filter_map(|it| expiring_login(it, overview)));
    findings.extend(overview.sources.iter().filter_map(missed_changes));
    findings.extend(overview.sources.iter().flat_map(|it| super::journal::findings(it, overview)));
    findings.extend(members(overview));
    findings.extend(agents(overview));
    findings.extend(super::failover::findings(overview));
    findings.extend(others(overview));
    findings.sort_by_key(|finding| finding.gravity);
    findings
}

/// The error code for these findings, if any.
pub fn code(findings: &[Finding]) -> Option<Code> {
    findings.iter().map(|finding| finding.gravity).min().map(|gravity| match gravity {
        Gravity::Breach => Code::PromiseBroken,
        Gravity::Attention => Code::Degraded,
    })
}

fn missed_changes(source: &SourceSeen) -> Option<Finding> {
    let name = &source.name;
    (source.suspects.has_missed_changes && !source.disabled).then(|| {
        let what = "a full scan found changes that increments had missed, so its backups now read every row";
        let next = format!(
            "See the affected classes with `strongroom show {name}@latest`. Remove the cause, such as writes \
             that bypass the binary log, then run: strongroom backup {name} --full-scan"
        );
        Finding::attention(CHANGES_MISSED, format!("source {name}"), what, next)
    })
}

fn expiring_login(source: &SourceSeen, overview: &Overview) -> Option<Finding> {
    let (name, expiry) = (&source.name, source.suspects.login_expires.filter(|_| !source.disabled)?);
    let what = format!("its login token {}", login_expiry::warning(expiry, overview.now)?);
    let next = format!("Write a new token to the source's token file, then take a backup: strongroom backup {name}");
    Some(Finding::attention(LOGIN_EXPIRING, format!("source {name}"), what, next))
}

fn sources(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    for it in overview.sources.iter().filter(|it| !it.disabled) {
        let about = || format!("source {}", it.name);
        let take = format!("Take a snapshot: strongroom backup {}", it.name);
        findings.extend(failed_run(it, overview.is_room).into_iter().chain(missing_copies(it, overview.is_room)));
        if it.imported {
            continue;
        }
        if let Some((what, next)) = super::journal::breach(it, overview.is_room) {
            findings
                .push(Finding { gravity: Gravity::Breach, ..Finding::attention(RPO_BREACHED, about(), what, next) });
        } else if it.debt_ms > 0 {
            let why = it.because.as_deref().map_or_default(|because| format!("; {}", reason(because)));
            let late = rough(it.debt_ms);
            let what = if it.protected {
                format!("its newest protected snapshot exceeds the RPO by {late}{why}")
            } else {
                format!("it has no protected snapshot, and is {late} overdue{why}")
            };
            let next =
                if overview.is_room { take } else { format!("Start a run: strongroom schedule run {}", it.name) };
            findings
                .push(Finding { gravity: Gravity::Breach, ..Finding::attention(RPO_BREACHED, about(), what, next) });
        } else if overview.is_room && !it.protected {
            findings.push(Finding::attention("never_protected", about(), "it has no protected snapshot yet", take));
        } else if let Some(because @ ("unattended" | "unplannable")) = it.because.as_deref() {
            let next = if because == "unattended" {
                "Start its agent. If its region is lost, see `strongroom failover plan`."
            } else {
                "Install the time zone data (tzdata) on the members."
            };
            findings.push(Finding::attention("not_scheduled", about(), reason(because), next));
        }
        if it.over_ms > 0 {
            let what = format!("its run exceeds the maximum run time by {}", rough(it.over_ms));
            findings.push(Finding::attention(
                "run_overdue",
                about(),
                what,
                "Check the agent's log; the run continues.",
            ));
        }
    }
    findings
}

fn failed_run(source: &SourceSeen, is_room: bool) -> Option<Finding> {
    let run = source.last_failure.as_ref()?;
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let when = run.ended.map_or_default(|ended| format!(" at {}", text::time(ended)));
    let attempt = match (source.next_start, source.because.as_deref()) {
        _ if source.running.is_some() => "The next attempt is running".to_owned(),
        _ if is_room => "No attempt follows until `strongroom up` is running".to_owned(),
        (Some(start), _) => format!("Next attempt at {}", text::time(start)),
        (None, because) => format!("No attempt is planned: {}", because.map_or("the scheduler is starting", reason)),
    };
    let what = format!("the last run failed{when} ({}: {}). {attempt}.", text(&run.code), text(&run.reason));
    let name = &source.name;
    let next = if run.detailed {
        format!("{} Then try again: strongroom backup {name}", text(&run.next))
    } else {
        format!("See the full reason: strongroom runs {name}, on its agent's host or with --key FILE.")
    };
    Some(Finding::attention(RUN_FAILED, format!("source {name}"), what, next))
}

fn missing_copies(source: &SourceSeen, is_room: bool) -> Option<Finding> {
    let (name, about) = (&source.name, format!("source {}", source.name));
    if let Some(shortfall) = &source.shortfall {
        let next = format!(
            "Add a depot (strongroom token --site SITE --roles depot), or change --copies, --regions or --jurisdictions \
             with strongroom source set {name}."
        );
        return Some(Finding::attention(
            "policy_unmet",
            about,
            format!("its backup policy can't be met: {shortfall}"),
            next,
        ));
    }
    if source.unprotected_ms.is_some() && !source.unreachable_depots.is_empty() {
        let (reachable, required) = (source.copies_reachable, source.copies_required);
        let what = format!(
            "its newest snapshot has {reachable} of {required} required copies within reach, without {}",
            source.unreachable_depots.join(", ")
        );
        let next = "Start those depots. Otherwise the copies are rebuilt with the next backup, or after the repair delay (strongroom failover set).";
        return Some(Finding::attention("unprotected", about, what, next));
    }
    // Nothing is replicated in a stopped room.
    source.unprotected_ms.filter(|age_ms| is_room || *age_ms > UNPROTECTED_MS_MAX)?;
    let next = format!("Check that its depots are running, and where the copies are: strongroom snapshots {name}");
    Some(Finding::attention(
        "unprotected",
        about,
        "its newest snapshot lacks the copies that its policy requires",
        next,
    ))
}

fn members(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    let newest = overview.members.iter().find(|it| it.member == overview.leader).and_then(|it| it.version.clone());
    for it in &overview.members {
        let about = || format!("member {}", if it.name.is_empty() { &it.member } else { &it.name });
        if it.role.is_none() {
            let what = "it does not respond: it is stopped, unreachable or quarantined";
            findings.push(Finding::attention("member_down", about(), what, "Check its log, then start or replace it."));
        } else if it.version != newest {
            let [found, expected] = [&it.version, &newest].map(|version| version.as_deref().unwrap_or("unknown"));
            let what = format!("it runs a different version ({found}) than the leader ({expected})");
            findings.push(Finding::attention(
                "member_version",
                about(),
                what,
                "Upgrade all members to the same version.",
            ));
        }
        if it.behind > BEHIND_MAX {
            let what = format!("it is {} entries behind", text::count(it.behind));
            findings.push(Finding::attention("member_behind", about(), what, "Check its disk and network."));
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
        Finding::attention(
            "agent_down",
            format!("agent {name}"),
            what,
            format!("Start it, and check that it can reach the members. {}", if_locked_out(name)),
        )
    };
    silent.map(|it| finding(&it.name)).collect()
}

fn others(overview: &Overview) -> Vec<Finding> {
    let mut findings = Vec::new();
    for it in overview.depots.iter().filter(|it| it.state == "lost") {
        let what = "it is marked lost: its copies no longer count";
        findings.push(Finding::attention(
            "depot_lost",
            format!("depot {}", it.name),
            what,
            format!("Reactivate it (strongroom depot activate {0}), or forget it: strongroom depot rm {0}", it.name),
        ));
    }
    if let Some(age_ms) = overview.audit.unsigned_ms.filter(|age_ms| *age_ms > UNSIGNED_MS_MAX) {
        let what = format!("events from {} ago are not covered by a signed checkpoint", rough(age_ms));
        findings.push(Finding::attention(
            "audit_unsigned",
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
        let name = it.name.rsplit(' ').next().unwrap_or_default();
        let next = format!(
            "Check that it is running and can reach the members; it then renews the certificate itself. If its log says \
             that this is refused: strongroom token --renew {name}"
        );
        findings.push(Finding::attention("certificate_expiring", it.name.clone(), what, next));
    }
    findings
}
