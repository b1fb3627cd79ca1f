//! `status`: an installation at a glance, and an exit code that scripts can act on.
//!
//! ```text
//!   group ──► gather ──► Picture ──► judge ──► findings ──► exit code
//!                           └───────── tables, document ◄──────┘
//! ```
//!
//! A promise that is broken ends with the code of what is not protected, anything else that needs a person with that of
//! a failure. A group that does not answer has no status.

mod clocks;
#[cfg(test)]
mod tests;

use serde::Serialize;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text::rough;
use strongroom_node::readiness::{self, Advice};
use strongroom_operations::govern::keys::listing;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::forecast::reason;
use strongroom_operations::installation::finding::{Finding, Gravity};
use strongroom_operations::protect::status::findings::code;
use strongroom_operations::protect::status::journal::{self, UncoveredClass};
use strongroom_operations::protect::status::model::{
    AgentSeen, AuditSeen, CertificateSeen, DepotSeen, GapSeen, MemberSeen, Overview, RegionSeen, SourceSeen,
};
use strongroom_operations::protect::status::warm_standby::WarmStandbySeen;
use strongroom_operations::protect::status::{self, residency, retention};

use crate::app::App;
use crate::args::status::{Status, Topic};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct StatusDocument<'a> {
    /// Whether there are no findings.
    ok: bool,
    #[schemars(pattern("^[0-9a-f]+$"))]
    cluster: &'a str,
    epoch: u64,
    term: u64,
    #[schemars(pattern("^[0-9a-f]+$"))]
    leader: &'a str,
    /// Whether a scheduler plans runs.
    planned: bool,
    members: &'a [MemberSeen],
    sources: &'a [SourceSeen],
    agents: &'a [AgentSeen],
    depots: &'a [DepotSeen],
    /// The regions whose state the leader knows.
    regions: &'a [RegionSeen],
    audit: AuditSeen,
    /// Certificates that should have been renewed by now.
    certificates: &'a [CertificateSeen],
    findings: &'a [Finding],
    /// For a room: what would hinder a recovery, although nothing has failed. It does not affect `ok`.
    advice: &'a [Advice],
    /// The classes that the journals lack. It does not affect `ok`.
    not_in_journal: &'a [UncoveredClass],
}

/// Tells the status of a group.
pub(super) fn run(options: &Status, app: &App) -> Result<Exit, Failure> {
    let app = &app.monitoring(&options.access);
    if options.topic == Some(Topic::Clocks) {
        return clocks::run(&mut Coordinator::look(app)?, app);
    }
    options.dismiss.as_deref().map(|kind| readiness::dismiss(app, kind)).transpose()?;
    let (overview, findings) = status::check(app)?;
    let is_brief = overview.is_single_host() && app.installation().defaults.has_owner && app.output.verbose == 0;
    app.output.result(if is_brief { brief(&overview, &findings) } else { rendered(&overview, &findings) }.trim_end());
    let not_in_journal = &journal::uncovered(app, &overview);
    if !not_in_journal.is_empty() {
        app.output.say("\nThese classes are not in the journal, so they are only as recent as the last snapshot:");
        let mut table = Table::new(&["source", "class", "reason"]);
        for it in not_in_journal {
            table.row([it.source.as_str(), it.class.as_deref().unwrap_or("?"), it.reason.as_str()]);
        }
        app.output.table(&table);
    }
    let advice = readiness::advice(app, &overview);
    if !advice.is_empty() {
        app.output.say("\nTo be sure of a recovery (`strongroom status --dismiss KIND` hides an item):");
    }
    for it in &advice {
        app.output.say(format!(
            "  {:<11}  {}\n  {:<11}  → {}",
            it.kind,
            text::shown(&it.message),
            "",
            text::shown(&it.next)
        ));
    }
    // The status stands without them, for example on a host that may not read the keyring.
    for warning in listing::warnings(app).unwrap_or_default() {
        app.output.warn(warning);
    }
    app.output.document(
        Schema::Status,
        &StatusDocument { advice: &advice, not_in_journal, ..document(&overview, &findings) },
    );
    let Some(code) = code(&findings) else { return Ok(Exit::Done) };
    app.output.found(&Failure::new(code, summary(&findings)));
    Ok(Exit::Found(code))
}

/// How many findings there are, in a sentence.
fn summary(findings: &[Finding]) -> String {
    let all = findings.len() as u64;
    let breaches = findings.iter().filter(|finding| finding.gravity == Gravity::Breach).count() as u64;
    match breaches {
        0 => format!("{} attention; no RPO is exceeded yet", text::plural(all, "finding needs", "findings need")),
        _ => format!(
            "{}, in {}",
            text::plural(breaches, "backup policy violation", "backup policy violations"),
            text::plural(all, "finding", "findings")
        ),
    }
}

fn document<'a>(overview: &'a Overview, findings: &'a [Finding]) -> StatusDocument<'a> {
    StatusDocument {
        ok: findings.is_empty(),
        cluster: &overview.cluster,
        epoch: overview.epoch,
        term: overview.term,
        leader: &overview.leader,
        planned: overview.is_planned,
        members: &overview.members,
        sources: &overview.sources,
        agents: &overview.agents,
        depots: &overview.depots,
        regions: &overview.regions,
        audit: overview.audit,
        certificates: &overview.certificates,
        findings,
        advice: &[],
        not_in_journal: &[],
    }
}

/// The page of a single host: its sources and findings.
fn brief(overview: &Overview, findings: &[Finding]) -> String {
    let tables = [sources(overview), journals(overview)];
    let mut page: Vec<String> = tables.iter().filter(|it| !it.is_empty()).map(|it| it.render(false)).collect();
    page.extend(
        overview.sources.is_empty().then(|| "No sources yet. Register one: strongroom source add NAME URL".to_owned()),
    );
    page.extend((overview.depots.len() > 1).then(|| depots(&overview.depots)));
    conclude(page, overview, findings)
}

/// The page of a cluster.
fn rendered(overview: &Overview, findings: &[Finding]) -> String {
    let leader = overview.members.iter().find(|it| it.member == overview.leader);
    let leader = leader.map_or(overview.leader.as_str(), |it| it.name.as_str());
    let group = text::short(&overview.cluster);
    let mut page = vec![format!(
        "Cluster {group}, epoch {}, term {}, leader {}.",
        overview.epoch,
        overview.term,
        text::shown(leader)
    )];
    let tables = [
        members(&overview.members, &overview.leader),
        sources(overview),
        journals(overview),
        warm_standbys(overview),
        agents(&overview.agents),
    ];
    page.extend(tables.iter().filter(|table| !table.is_empty()).map(|table| format!("\n{}", table.render(false))));
    page.push(format!("\n{}\n{}", depots(&overview.depots), audit(overview.audit)));
    conclude(page, overview, findings)
}

/// Adds the notices and the findings.
fn conclude(mut page: Vec<String>, overview: &Overview, findings: &[Finding]) -> String {
    page.extend(residency::notice(overview).map(|notice| format!("\n{notice}")));
    page.extend(retention::notice(overview).map(|notice| format!("\n{notice}")));
    page.push(match findings {
        [] => "\nNo problems found.".to_owned(),
        _ => format!("\n{}", found(findings)),
    });
    page.join("\n").replace("\n\n\n", "\n\n")
}

fn members(members: &[MemberSeen], leader: &str) -> Table {
    let mut table = Table::new(&["member", "region", "type", "role", "#behind", "version"]);
    for it in members {
        let role = if it.member == leader { Some("leader") } else { it.role.as_deref() };
        let version = it.version.as_deref().unwrap_or("?");
        let name = if it.name.is_empty() { &it.member } else { &it.name };
        table.row([name, &it.region, &it.part, role.unwrap_or("no answer"), &text::count(it.behind), version]);
    }
    table
}

fn sources(overview: &Overview) -> Table {
    let mut table = Table::new(&["source", "#protected", "#RPO", "#overdue", "run", "next"]);
    for it in &overview.sources {
        let age = it.age_ms.map(|age_ms| it.journal.as_ref().and_then(|it| it.lag_ms).unwrap_or(age_ms)).map_or_else(
            || if it.unreachable_depots.is_empty() && it.copies_reachable == 0 { "never" } else { "no" }.to_owned(),
            |age_ms| format!("{} ago", rough(age_ms)),
        );
        let owes = if it.debt_ms > 0 { rough(it.debt_ms) } else { "-".to_owned() };
        let run = match (&it.running, &it.queued) {
            (Some(_), _) if it.over_ms > 0 => "late",
            (Some(_), _) => "running",
            (None, Some(_)) => "queued",
            (None, None) if it.last_failure.is_some() => "failed",
            (None, None) => "",
        };
        let rpo = if it.imported { "-".to_owned() } else { rough(it.rpo_ms) };
        table.row([&it.name, &age, &rpo, &owes, run, &next(it, overview.is_planned)]);
    }
    table
}

/// The ends of a recovery window, as `--at` accepts them: rounded inwards to seconds, or exact if that leads into a gap.
fn window_ends(from: WallTime, until: WallTime, gaps: &[GapSeen]) -> [String; 2] {
    const SECOND_US: i64 = 1_000_000;
    [(from, SECOND_US - 1), (until, 0)].map(|(exact, added_us)| {
        let rounded = WallTime(exact.0.saturating_add(added_us) / SECOND_US * SECOND_US);
        let is_in_gap = gaps.iter().any(|gap| gap.from < rounded && gap.until.is_none_or(|end| rounded < end));
        if (from..=until).contains(&rounded) && !is_in_gap { text::time(rounded) } else { exact.to_string() }
    })
}

fn warm_standbys(overview: &Overview) -> Table {
    let mut table = Table::new(&["source", "warm standby holds", "taken", "verified", "#recovery time"]);
    for (source, it) in overview.sources.iter().filter_map(|source| Some((source, WarmStandbySeen::of(source)?))) {
        let [taken, verified] = [it.taken, it.verified].map(text::time);
        table.row([source.name.clone(), text::short(&it.snapshot), taken, verified, text::span(it.recovery_time)]);
    }
    table
}

fn journals(overview: &Overview) -> Table {
    let mut table = Table::new(&["source", "journal", "recoverable from", "until", "gaps"]);
    for (source, it) in overview.sources.iter().filter_map(|source| Some((source, source.journal.as_ref()?))) {
        let window = it.recoverable_from.zip(it.recoverable_until);
        let [from, until] =
            window.map_or_else(|| ["-"; 2].map(str::to_owned), |(from, until)| window_ends(from, until, &it.gaps));
        let (more, none) = if it.has_more_gaps { ("+", "see `log`") } else { ("", "none") };
        let gaps = it.gaps.last().map(|last| {
            let length = last.until.map(|until| format!("for {}", rough(until.0.abs_diff(last.from.0) / 1_000)));
            let length = length.unwrap_or_else(|| "still open".to_owned());
            format!("{}{more}, the last from {}, {length}", it.gaps.len(), text::time(last.from))
        });
        table.row([source.name.as_str(), it.state.word(), &from, &until, gaps.as_deref().unwrap_or(none)]);
    }
    table
}

/// When the next run starts, or why none does.
fn next(source: &SourceSeen, is_planned: bool) -> String {
    match (source.next_start, source.because.as_deref()) {
        _ if source.imported => "none: imported dumps".to_owned(),
        (Some(start), Some("not-due" | "running" | "ready") | None) => text::time(start),
        (Some(start), Some(because)) => format!("{}: {}", text::time(start), reason(because)),
        (None, Some(because)) => reason(because).to_owned(),
        (None, None) if is_planned => "not planned yet".to_owned(),
        (None, None) => "manual".to_owned(),
    }
}

fn agents(agents: &[AgentSeen]) -> Table {
    let mut table = Table::new(&["agent", "site", "#sources", "last seen", "version"]);
    for it in agents {
        let silent = it.liveness.filter(|state| *state != "up").unwrap_or("-");
        let heard = it.heard_ago_ms.map_or_else(|| silent.to_owned(), |ago_ms| format!("{} ago", rough(ago_ms)));
        let version = it.version.as_deref().unwrap_or("?");
        table.row([it.name.as_str(), &it.site, &text::count(it.sources.into()), &heard, version]);
    }
    table
}

fn depots(depots: &[DepotSeen]) -> String {
    let number = |state: &str| depots.iter().filter(|it| it.state == state).count();
    let silent = match depots.iter().filter(|it| it.is_unresponsive()).count() {
        0 => String::new(),
        count => format!("; {count} not responding"),
    };
    format!("Depots: {} active, {} draining, {} lost{silent}.", number("active"), number("draining"), number("lost"))
}

fn audit(audit: AuditSeen) -> String {
    let events = text::plural(audit.events, "event", "events");
    match audit.unsigned_ms {
        None => format!("Audit log: {events}, all signed."),
        Some(age_ms) => {
            let unsigned = text::count(audit.events.saturating_sub(audit.signed));
            format!("Audit log: {events}, {unsigned} not signed yet, the oldest from {} ago.", rough(age_ms))
        }
    }
}

fn found(findings: &[Finding]) -> String {
    let line = |it: &Finding| {
        let word = match it.gravity {
            Gravity::Breach => "BREACH",
            Gravity::Attention => "WARNING",
        };
        format!(
            "{word:<7} {}: {}\n        → {}",
            text::shown(&it.about),
            text::shown(&it.message),
            text::shown(&it.next)
        )
    };
    findings.iter().map(line).collect::<Vec<_>>().join("\n")
}
