//! The overview: what is at risk, every source, the sites with their copies, and storage.

mod problems;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use strongroom_node::readiness;

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::access::{self, approvals};
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::dashboard::{self, Dashboard, SAMPLED_SOURCES_MAX, stored_bytes};
use strongroom_operations::protect::status::model::{DepotSeen, Overview, SourceSeen};

use super::widgets::{Tone, badge, drill_badge, empty, page_range, pager, table};
use super::{Context, charts, layout, setup};
use crate::http::Response;

const SHORT_LIST_MAX: usize = 15;
const SIZES_SHOWN: usize = 6;
const COPIES_SHOWN: usize = 8;

pub(crate) fn show(context: &Context<'_>) -> Result<Response, Failure> {
    let mut coordinator = Coordinator::for_status(context.client())?;
    let mut dashboard = dashboard::read_with(context.client(), &mut coordinator)?;
    let mut waiting = approvals::open_requests(&mut coordinator)?;

    drop(coordinator);
    let is_single_host = dashboard.overview.is_single_host()
        && setup::is_allowed(context)
        && !access::needs_approvals(context.client())?;
    context.console.is_single_host.store(is_single_host, std::sync::atomic::Ordering::Relaxed);
    let advice = readiness::advice(context.client(), &dashboard.overview);
    problems::name_incidents(&mut dashboard);
    let Dashboard { overview, findings, .. } = &dashboard;
    let mut sizes: Vec<(&str, u64)> = overview.sources.iter().map(|it| (it.name.as_str(), stored_bytes(it))).collect();
    sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
    sizes.truncate(SIZES_SHOWN);
    let sampled =
        (overview.sources.len() > SAMPLED_SOURCES_MAX).then(|| format!("Of the {SAMPLED_SOURCES_MAX} largest sources"));
    let ranked = dashboard::problems::ranked(context.client(), &dashboard)?;
    waiting.retain(|it| it.approver.is_none());
    let lead = match ranked.len() as u64 {
        0 if !advice.is_empty() => "Nothing has failed, but a recovery is not assured yet.".to_owned(),
        0 => "All is well.".to_owned(),
        count => format!("{} attention.", text::plural(count, "problem needs", "problems need")),
    };
    let list = html! { section.card { h2 { "Sources" } (sources(context, overview, findings)) } };
    // A long list comes last, so that it does not hide the charts, unless it is being searched or paged.
    let is_long = overview.sources.len() > SHORT_LIST_MAX && context.request.address() == "/";
    let markup = html! {
        @if let Some(worst) = ranked.first() { (problems::worst(context, worst)) }
        (problems::approvals(&waiting))
        (figures(overview))
        (problems::others(context, ranked.get(1..).unwrap_or_default()))
        (setup::advice(context, &advice))
        @if overview.sources.is_empty() && setup::is_allowed(context) {
            div.empty { strong { "No source is protected yet" } p { a.button.primary href="/setup" { "Add a database" } } }
        } @else if overview.sources.is_empty() {
            (empty("No source is protected yet", "Register one with `strongroom source add NAME URL`, and take a backup."))
        } @else {
            @if !is_long { (list) }
            div.columns {
                section.card { h2 { "Storage" } p.hint { "One copy of the largest sources" } (charts::sizes(&sizes)) }
                section.card {
                    h2 { "Change rate" }
                    p.hint { (sampled.as_deref().unwrap_or("Of all sources")) ": data that backups added each day" }
                    (charts::daily(&dashboard.daily_bytes))
                }
            }
        }
        section.card { h2 { "Sites and copies" } @if let Some(note) = &sampled { p.hint { (note) } } (map(&dashboard, is_single_host)) }
        @if is_long { (list) }
    };
    Ok(layout::page(context, "Overview", &lead, &markup))
}

fn figures(overview: &Overview) -> Markup {
    let count = |test: fn(&&SourceSeen) -> bool| overview.sources.iter().filter(test).count();
    let all = overview.sources.len();
    let (within, tested) = (
        count(|it| it.protected && it.debt_ms == 0),
        count(|it| !it.drills.is_empty() && it.drills.iter().all(|it| it.passed)),
    );
    let failed = count(|it| it.last_failure.is_some());
    html! { div.figures {
        div.figure.bad[within < all] { strong { (within) " of " (all) } "sources are within their RPO" }
        div.figure.bad[failed > 0] { strong { (failed) } "failed their last backup" }
        a.figure.warn[tested < all] href="/drills" { strong { (tested) " of " (all) } "passed their drills" }
        div.figure { strong { (text::size(overview.sources.iter().map(stored_bytes).sum())) } "stored for each copy" }
    } }
}

fn rpo_state(source: &SourceSeen) -> (Tone, String) {
    match source.age_ms {
        _ if source.imported => (Tone::Neutral, "imported".to_owned()),
        _ if source.disabled => (Tone::Neutral, "disabled".to_owned()),
        _ if source.debt_ms > 0 => (Tone::Bad, format!("{} overdue", text::rough(source.debt_ms))),
        None => (Tone::Warn, "not protected".to_owned()),
        Some(_) => (Tone::Good, "within RPO".to_owned()),
    }
}

fn sources(context: &Context<'_>, overview: &Overview, findings: &[Finding]) -> Markup {
    let mut problems: BTreeMap<&str, usize> = BTreeMap::new();
    for name in findings.iter().filter_map(|it| it.about.strip_prefix("source ")) {
        *problems.entry(name).or_default() += 1;
    }
    let problems = |source: &SourceSeen| problems.get(source.name.as_str()).copied().unwrap_or(0);
    let wanted = context.field("name").unwrap_or_default().trim().to_lowercase();
    let mut sources: Vec<&SourceSeen> = overview.sources.iter().filter(|it| it.name.contains(&wanted)).collect();
    sources.sort_by_key(|it| (it.debt_ms == 0, problems(it) == 0));
    let rows = html! { @for it in sources.get(page_range(context, sources.len())).unwrap_or_default() {
        @let (tone, state) = rpo_state(it);
        tr {
            th scope="row" { a href={ "/sources/" (it.name) } { (it.name) } @if it.paused && !it.imported { " " (badge(Tone::Warn, "paused")) } }
            td { (badge(tone, &state)) @if !it.imported { " " span.muted { (text::rough(it.rpo_ms)) } } }
            td { @match (&it.running, &it.last_failure, it.unprotected_ms.or(it.age_ms)) {
                (Some(_), ..) => "running",
                (_, Some(run), _) => (badge(Tone::Bad, &format!("failed {}", run.code.as_deref().unwrap_or_default()))),
                (_, _, Some(age_ms)) => { (text::rough(age_ms)) " ago" },
                _ if it.copies_reachable > 0 || !it.unreachable_depots.is_empty() => (badge(Tone::Warn, "incomplete")),
                _ => span.muted { "never" },
            } }
            td { @match it.drills.iter().rfind(|it| !it.passed).or(it.drills.last()) {
                Some(drill) => { (drill_badge(drill)) " " span.muted { (text::time(drill.time).get(..10).unwrap_or_default()) } },
                None => span.muted { "never" },
            } }
            td.number { (it.copies_reachable) " of " (it.copies_required) }
            td.number { (text::size(stored_bytes(it))) }
            td.number { @if problems(it) > 0 { (badge(Tone::Warn, &problems(it).to_string())) } @else { span.muted { "none" } } }
        }
    } };
    let is_long = overview.sources.len() > SHORT_LIST_MAX;
    html! {
        @if is_long { form.filters { label { "Name contains" input type="search" name="name" value=(wanted); } button { "Filter" } } }
        (table(&["Source", "RPO", "Last backup", "Last drill", "#Copies", "#Stored", "#Problems"], &rows))
        @if is_long { (pager(context, sources.len())) }
    }
}

pub(super) fn liveness(state: Option<&str>) -> Markup {
    let tone = |state| match state {
        "up" => Tone::Good,
        "suspect" | "draining" => Tone::Warn,
        _ => Tone::Bad,
    };
    html! { @if let Some(state) = state { (badge(tone(state), state)) } }
}

fn depot(depot: &DepotSeen, copies: &[String]) -> Markup {
    html! { li {
        span.muted { "Depot " } (depot.name) " "
        (liveness(if depot.state == "active" { depot.liveness.as_deref() } else { Some(&depot.state) }))
        @if let Some(free) = depot.free_bytes { span.muted { " " (text::size(free)) " free" } }
        div.chips {
            @for name in copies.iter().take(COPIES_SHOWN) { a href={ "/sources/" (name) } { (name) } }
            @if copies.len() > COPIES_SHOWN { span.muted { "and " (copies.len() - COPIES_SHOWN) " more" } }
            @if copies.is_empty() { span.muted { "no copies" } }
        }
    } }
}

fn map(dashboard: &Dashboard, is_single_host: bool) -> Markup {
    let Dashboard { overview, regions, copies, .. } = dashboard;
    html! { div.regions { @for (region, (jurisdiction, sites)) in regions { div.region {
        h3 { "Region " (region) " " (badge(Tone::Neutral, jurisdiction)) }
        @if !is_single_host { p.hint { a href=(super::failover::address(region)) { "Failover plan for " (region) } } }
        @for site in sites { div.site {
            h4 { "Site " (site) }
            ul {
                @for it in overview.agents.iter().filter(|it| it.site == *site) { li {
                    span.muted { "Agent " } (it.name) " " (liveness(it.liveness))
                    span.muted { " " (text::plural(it.sources.into(), "source", "sources")) }
                } }
                @for it in overview.depots.iter().filter(|it| it.site == *site) { (depot(it, copies.get(&it.name).map_or(&[], Vec::as_slice))) }
            }
        } }
    } } } }
}
