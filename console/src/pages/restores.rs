//! Past restores and the owners' reviews. They come from the audit log; a job that is still in memory adds its records.

use std::cmp::Reverse;
use std::sync::Arc;

use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::restores::RestoreKind;
use strongroom_model::text;
use strongroom_operations::protect::dashboard;
use strongroom_operations::read::browse::{details, listing};
use strongroom_operations::read::vocabulary::Named;
use strongroom_operations::restore;
use strongroom_operations::restore::history::{self, PastRestore};

use super::records::record_link;
use super::widgets::{Tone, badge, empty, page_range, pager, table, warnings};
use super::{Context, job, layout};
use crate::http::Response;
use crate::jobs::{Job, JobKind};
use crate::locked;
use crate::settings::Target;

/// A restore that has ended.
pub(super) struct Restore {
    pub(super) id: RestoreId,
    pub(super) source: String,
    operator: String,
    time: WallTime,
    kind: RestoreKind,
    is_undone: bool,
    /// `None` if the coordinator was down at its end.
    past: Option<PastRestore>,
    job: Option<Arc<Job>>,
}

impl Restore {
    fn title(&self) -> String {
        let kind = match self.kind {
            RestoreKind::Full => "Full restore of",
            RestoreKind::Partial => "Restore in",
            RestoreKind::Undo => "Undo in",
        };
        self.job.as_ref().map_or_else(|| format!("{kind} {}", self.source), |job| job.form.title.clone())
    }

    fn failure(&self) -> Option<u16> {
        self.past.as_ref().map(|it| it.failed).filter(|code| *code != 0 && !self.is_incomplete())
    }

    fn is_incomplete(&self) -> bool {
        self.past.as_ref().is_some_and(|it| it.failed == Code::RestoreIncomplete.number())
    }

    fn is_in_effect(&self) -> bool {
        self.kind != RestoreKind::Undo && !self.is_undone && self.failure().is_none()
    }

    /// Safety copies are kept with the identity that wrote them.
    pub(super) fn is_own(&self, context: &Context<'_>) -> bool {
        self.operator == context.person().name || !context.console.settings.has_login()
    }

    fn badges(&self) -> Markup {
        html! {
            @match (self.failure(), &self.job) {
                _ if self.is_undone => (badge(Tone::Neutral, "undone")),
                (_, Some(it)) => (job::state_badge(locked(&it.ended).as_ref())),
                (Some(code), None) => (badge(Tone::Bad, &format!("failed (SR{code:04})"))),
                (None, None) if self.is_incomplete() => (badge(Tone::Warn, "incomplete")),
                (None, None) => (badge(Tone::Good, "done")),
            }
            " "
            @if let Some(it) = self.past.as_ref().and_then(|it| it.review.as_ref()) {
                @if it.is_accepted { (badge(Tone::Good, &format!("signed off by {}", it.by))) }
                @else { (badge(Tone::Bad, &format!("flagged by {}", it.by))) }
            }
        }
    }
}

/// Joins the audit log's restores with the jobs, the newest first.
fn merged(context: &Context<'_>, logged: Vec<PastRestore>) -> Vec<Restore> {
    let of_log = |it: PastRestore| Restore {
        id: it.restore,
        source: it.source.clone(),
        operator: it.operator.clone(),
        time: it.time,
        kind: it.kind,
        is_undone: it.undone_by.is_some(),
        past: Some(it),
        job: None,
    };
    let mut all: Vec<Restore> = logged.into_iter().map(of_log).collect();
    for (id, job) in context.console.jobs.all().into_iter().rev().filter_map(|job| Some((job.restore()?, job))) {
        let kind = match job.kind {
            JobKind::RecordRestore => RestoreKind::Partial,
            JobKind::Other => RestoreKind::Full,
            JobKind::Undo(undone) => {
                all.iter_mut().filter(|it| it.id == undone).for_each(|it| it.is_undone = true);
                RestoreKind::Undo
            }
        };
        if let Some(known) = all.iter_mut().find(|it| it.id == id) {
            known.job = Some(job);
        } else if job.form.operator == context.person().name {
            let (source, operator, time) = (job.form.source.clone(), job.form.operator.clone(), job.form.started);
            all.push(Restore { id, source, operator, time, kind, is_undone: false, past: None, job: Some(job) });
        }
    }
    all.sort_by_key(|it| Reverse(it.time));
    all
}

/// A restore by its own id, or by that of its job.
pub(super) fn find(context: &Context<'_>, id: &str) -> Result<Restore, Failure> {
    let (logged, failure) = history::list(context.client()).map_or_else(|it| (Vec::new(), Some(it)), |it| (it, None));
    let is_it = |it: &Restore| it.id.to_string() == id || it.job.as_ref().is_some_and(|job| job.form.id == id);
    let missing = || {
        Failure::new(Code::NotFound, "there is no such restore").advise(
            "Restores lists all that have ended. If the console restarted during one, plan it again: the plan shows what is left.",
        )
    };
    merged(context, logged).into_iter().find(is_it).ok_or_else(|| failure.unwrap_or_else(missing))
}

/// Whether the person owns a source. With a one-time link, the one user stands in for every owner.
fn is_owner(context: &Context<'_>, source: &str) -> bool {
    let owner = || dashboard::source(context.client(), source).ok()?.owner;
    !context.console.settings.has_login()
        || owner().is_some_and(|owner| context.person().contacts.iter().any(|it| it.eq_ignore_ascii_case(&owner)))
}

fn restore_table(restores: &[Restore]) -> Markup {
    let rows = html! { @for it in restores { tr {
        th scope="row" { a href={ "/restores/" (it.id) } { (it.title()) } }
        td { (it.badges()) }
        td.number { (it.past.as_ref().and_then(|it| it.records).map_or_default(text::count)) }
        td { (text::time(it.time)) }
        td { (it.operator) }
    } } };
    table(&["Restore", "State", "#Records", "Time", "By"], &rows)
}

/// A source's restores since a time, if there are any.
pub(super) fn since(context: &Context<'_>, source: &str, time: WallTime) -> Markup {
    let mut restores = merged(context, history::list(context.client()).unwrap_or_default());
    restores.retain(|it| it.source == source && it.time >= time && it.kind != RestoreKind::Undo);
    html! { @if !restores.is_empty() { section.card {
        div.title { h2 { "Restores since then" } (super::operations::backup_button(context, source)) }
        p.hint { "The incident closes when a backup finds the change repaired." }
        (restore_table(&restores))
    } } }
}

pub(crate) fn list(context: &Context<'_>) -> Response {
    let (logged, failure) = history::list(context.client()).map_or_else(|it| (Vec::new(), Some(it)), |it| (it, None));
    let (restores, mut jobs) = (merged(context, logged), job::recent(context));
    jobs.retain(|job| !matches!(*locked(&job.ended), Some(Ok(_))));
    let failure = failure.or_else(|| job::recovered(context).map(|waiting| jobs.extend(waiting)).err());
    let rows = html! { @for it in &jobs { tr {
        th scope="row" { a href={ "/jobs/" (it.form.id) } { (it.form.title) } }
        td { (job::current_badge(context, it)) }
        td { (text::time(it.form.started)) }
    } } };
    let markup = html! {
        @if let Some(failure) = &failure { (layout::failure(failure)) }
        @if !jobs.is_empty() { section.card { h2 { "Your unfinished work" } (table(&["Job", "State", "Started"], &rows)) } }
        @if !restores.is_empty() { section.card {
            (restore_table(restores.get(page_range(context, restores.len())).unwrap_or_default()))
            (pager(context, restores.len()))
        } } @else if failure.is_none() {
            (empty("No restore yet", "To get a record back, open its source in the overview and find the record by its name."))
        }
    };
    layout::page(
        context,
        "Restores",
        "Restores, reverts and undos, from the console and from the command line.",
        &markup,
    )
}

pub(crate) fn show(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    if id.parse::<RestoreId>().is_err() && job::own(context, id).is_ok() {
        return job::show(context, id);
    }
    let it = find(context, id)?;
    let (may_review, approver) = (is_owner(context, &it.source), it.past.as_ref().and_then(|it| it.approver.as_ref()));
    let undo = undo_action(context, &it);
    // The warnings and notes of a record restore name records that it left alone, which an owner does not review.
    let shows_notes = it.kind != RestoreKind::Partial || it.is_own(context) || context.person().may_restore();
    let markup = html! {
        p.crumbs { a href="/restores" { "Restores" } " / " a href={ "/sources/" (it.source) } { (it.source) } }
        h1 { (it.title()) " " (it.badges()) }
        p.lead { "By " (it.operator) " at " (text::time(it.time)) @if let Some(approver) = approver { ", approved by " (approver) } ". " code { (text::short(it.id)) } }
        @if let Some(own) = it.job.as_ref().filter(|own| (may_review || it.is_own(context)) && !job::is_outdated(context, own)) {
            @if shows_notes { (warnings(&own.monitor.warnings())) }
            @else if !own.monitor.warnings().is_empty() { div.notice.warn {
                "This restore has warnings, which may name records that your role can't read. Ask " (it.operator) " about them."
            } }
            @if let Some(Ok(done)) = &*locked(&own.ended) { (job::outcome(done, &undo)) @if shows_notes { (done.notes) } }
        } @else if let Some(past) = &it.past {
            div.notice.confirm.bad[past.failed != 0] {
                p { strong { @match past.records {
                    _ if it.is_incomplete() => "The target was written, but parts of the snapshot could not be re-created.",
                    _ if past.failed != 0 => "It did not succeed.",
                    Some(records) => { (text::plural(records, "record was", "records were")) " written." },
                    None => "It succeeded.",
                } } }
                (undo)
            }
            @if context.require_records().is_ok() { (logged_records(context, past).unwrap_or_else(|failure| layout::failure(&failure))) }
        }
        @if it.is_in_effect() && may_review { form.card method="post" action={ "/restores/" (it.id) "/review" } {
            (context.csrf())
            h2 { "Owner's review" }
            p.hint { "Check the records in the application. Your decision goes into the audit log and the compliance report." }
            div.actions { button.primary name="verdict" value="accept" { "Sign off" } button name="verdict" value="flag" { "Flag as wrong" } }
        } }
    };
    Ok(layout::frame(context, &it.title(), &markup))
}

/// The console writes only to a source's own database, and needs the safety copy.
fn undo_action(context: &Context<'_>, it: &Restore) -> Markup {
    let has_copy = |target: Target| restore::undo::has_safety_copy(context.client(), it.id, target.destination());
    html! { @if it.is_in_effect() && it.kind == RestoreKind::Partial && it.is_own(context) {
        @if it.job.is_some() || context.target(&it.source).and_then(has_copy).unwrap_or(false) {
            div.actions { a.button href={ "/restores/" (it.id) "/undo" } { "Undo…" } (super::operations::backup_button(context, &it.source)) }
        } @else { p {
            "Its target or its safety copy is out of this console's reach. Undo it where it ran: "
            code { "strongroom restore --undo " (text::short(it.id)) " --to TARGET" }
        } }
    } }
}

/// The target and the records, which the audit log has in encrypted form.
fn logged_records(context: &Context<'_>, past: &PastRestore) -> Result<Markup, Failure> {
    let Some(logged) = past.details(context.client())? else { return Ok(html! {}) };
    let named = |selector: &String| {
        let mut keys =
            logged.classes.keys().filter_map(|it| Some((it, selector.strip_prefix(it.as_str())?.strip_prefix(':')?)));
        keys.next_back().map(|(class, key)| Named { class: class.clone(), key: Some(key.to_owned()), name: None })
    };
    let shown = logged.records.get(page_range(context, logged.records.len())).unwrap_or_default();
    let (mut records, snapshot) = (shown.iter().filter_map(named).collect::<Vec<_>>(), past.snapshot.to_string());
    // The snapshot may have expired.
    let selected = super::open(context.client(), &past.source, &snapshot).ok();
    let labels = selected.as_ref().map(listing::labels).transpose()?.unwrap_or_default();
    selected.as_ref().map(|it| details::rename(it, &mut records)).transpose()?;
    Ok(html! { section.card {
        h2 { "Records" }
        p.hint { "Into " code { (logged.target) } }
        (table(&["Class", "#Records"], &html! { @for (class, count) in &logged.classes {
            tr { th scope="row" { (labels.many(class)) } td.number { (text::count(*count)) } }
        } }))
        @if !records.is_empty() {
            div.chips { @for it in &records { (record_link(&past.source, &snapshot, it)) } }
            (pager(context, logged.records.len()))
        }
        @if logged.omitted > 0 { p.hint { "The audit log counts " (text::count(logged.omitted)) " more records without naming them." } }
    } })
}

pub(crate) fn review(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let it = Some(find(context, id)?).filter(|it| it.failure().is_none() && is_owner(context, &it.source)).ok_or_else(
        || {
            Failure::new(Code::GroupRefused, "only the source's owner can review a finished restore")
                .advise("The source's page names its owner.")
        },
    )?;
    restore::review(context.client(), &it.source, it.id, context.field("verdict") == Some("accept"))?;
    Ok(Response::redirect(&format!("/restores/{}", it.id)))
}
