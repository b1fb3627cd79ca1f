//! A suspect snapshot: what changed, how unusual that is, and the ways to revert or accept it.

use maud::{Markup, html};
use strongroom_backup::capture::comparison::AnomalyKind;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::retention::accept::AcceptPlan;
use strongroom_operations::read::incident::changes::Changes;
use strongroom_operations::read::incident::selection::{Groups, Span};
use strongroom_operations::read::incident::{self, Incident};
use strongroom_operations::read::list::{self, SnapshotFacts};
use strongroom_operations::read::suspect::{Assessment, describe_totals};

use super::changes::{self, ChangeForm};
use super::events::{self, EventForm};
use super::widgets::{Tone, badge, empty, page_range, warnings};
use super::{Context, job, layout, restores};
use crate::http::{Response, link};
use crate::jobs::Outcome;

/// The classes whose charts load by themselves. The others have a link.
const CHARTS_LOADED: usize = 4;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    let snapshots = list::snapshots(context.client(), Some(source))?;
    let snapshot = match context.field("snapshot").or(context.field("after")) {
        None => snapshots.iter().rfind(|it| it.comparison == Assessment::Suspect),
        Some(id) => Some(snapshots.iter().rfind(|it| it.snapshot.to_string().starts_with(id)).ok_or_else(|| {
            Failure::new(Code::NotFound, format!("{source} has no snapshot {id}"))
                .advise("It may have expired after its incident was closed. The summary lists the snapshots.")
        })?),
    };
    let is_flagged = |it: &&SnapshotFacts| {
        matches!(it.comparison, Assessment::Suspect | Assessment::Accepted | Assessment::Repaired)
    };
    let Some(snapshot) = snapshot.filter(is_flagged) else {
        return Ok(layout::source_page(
            context,
            source,
            &empty("No incident", "To revert an ordinary change, compare two snapshots."),
        ));
    };
    let page = IncidentPage { context, source, snapshots: &snapshots, snapshot, id: snapshot.snapshot.to_string() };
    match context.require_records() {
        Ok(()) => page.with_records(),
        Err(failure) => {
            let totals = totals(&AcceptPlan::new(context.client(), &page.id, false)?);
            Ok(page.frame(&html! { @if super::unlock::asks(&failure) { div.notice.bad[page.is_open()] { (totals) } (super::unlock::passphrase_form(context)) } @else { (page.summary(&totals, None)) (layout::failure(&failure)) } }))
        }
    }
}

fn totals(plan: &AcceptPlan) -> Markup {
    html! { @for it in &plan.snapshots { p.sentence { strong { (describe_totals(it.totals)) } } } }
}

struct IncidentPage<'a> {
    context: &'a Context<'a>,
    source: &'a str,
    snapshots: &'a [SnapshotFacts],
    snapshot: &'a SnapshotFacts,
    id: String,
}

impl IncidentPage<'_> {
    fn is_open(&self) -> bool {
        self.snapshot.comparison == Assessment::Suspect
    }

    fn address(&self, page: &str, fields: &[(&str, &str)]) -> String {
        link(&format!("/sources/{}/{page}", self.source), fields.iter().copied())
    }

    fn frame(&self, markup: &Markup) -> Response {
        let Self { context, source, snapshots, snapshot, .. } = *self;
        let others = snapshots
            .iter()
            .rev()
            .filter(|it| it.comparison == Assessment::Suspect && it.snapshot != snapshot.snapshot);
        let others: Vec<_> = others.collect();
        let (title, previous) =
            (format!("Unusual change in {source}"), snapshots.iter().rfind(|it| it.sequence < snapshot.sequence));
        let markup = html! {
            p.crumbs { a href="/" { "Overview" } " / " a href={ "/sources/" (source) } { (source) } " / Incident" }
            h1 { (title) " " @if self.is_open() { (badge(Tone::Bad, "open")) } @else { (badge(Tone::Good, snapshot.comparison.word())) } }
            p.lead {
                @if let Some(previous) = previous { "Between the backups of " (text::time(previous.taken)) " and " } @else { "Before the backup of " }
                (text::time(snapshot.taken)) "."
            }
            @if !others.is_empty() { p.chips { "Also open: " @for it in others {
                a href=(self.address("incident", &[("snapshot", &it.snapshot.to_string())])) { (text::time(it.taken)) }
            } } }
            (markup)
        };
        layout::frame(context, &title, &markup)
    }

    fn summary(&self, what: &Markup, revert: Option<String>) -> Markup {
        html! {
            div.notice.confirm.bad[self.is_open()] {
                div { (what) @if !self.is_open() { p { "This incident is closed." } } }
                @if self.is_open() { div.actions {
                    @if let Some(address) = revert { a.button.primary href=(address) { "Revert the unusual changes…" } }
                    @if self.context.person().has_role(&["operator", "backup-operator"]) {
                        a.button href=(self.address("accept", &[("snapshot", &self.id)])) { "Accept as intended…" }
                    } @else { "If it was intended, a backup operator can accept it here." }
                } }
            }
            @if self.is_open() { (restores::since(self.context, self.source, self.snapshot.taken)) }
        }
    }

    fn with_records(&self) -> Result<Response, Failure> {
        let (Self { context, source, .. }, (client, monitor)) = (self, self.context.watched());
        let later = super::open(&client, source, &self.id)?;
        let found = incident::read(&later)?;
        let Some(previous) = found.previous.map(|it| it.to_string()) else {
            let hint = "The snapshot before it is no longer kept. Compare it with an earlier one.";
            return Ok(self.frame(&html! { (self.summary(&anomalies(&found), None)) (empty("No details", hint)) }));
        };
        let mut selection = changes::selection(context, Span::Snapshots([previous.clone(), self.id.clone()]));
        if matches!(selection.groups, Groups::Edits) {
            selection.groups = Groups::Suspect;
        }
        if context.wants_csv() {
            return changes::download(context, source, selection);
        }
        let changes = incident::changes::page(&client, &later, &selection, page_range(context, usize::MAX))?;
        let obstacle = incident::revert_obstacle(&client, &later);
        let revert = (obstacle.is_none() && changes.groups.iter().any(|it| it.is_suspect))
            .then(|| self.address("revert", &[("before", &previous), ("after", &self.id), ("events", "suspect")]));
        let (snapshots, can_revert) = ([previous.as_str(), self.id.as_str()], obstacle.is_none());
        let roots = EventForm { context, source, snapshots, labels: &changes.labels, can_revert };
        let roots = incident::events::list(&client, &later, &previous, events::positions(context))
            .map_or_else(|failure| layout::failure(&failure), |groups| roots.render(&groups));
        let form = ChangeForm { context, source, selection: &selection, changes: &changes, obstacle };
        Ok(self.frame(&html! {
            (self.summary(&anomalies(&found), revert))
            (warnings(&monitor.warnings()))
            (roots)
            (self.charts(&changes))
            (form.render())
        }))
    }

    /// A chart reads many snapshots, so the page does not wait for it.
    fn charts(&self, changes: &Changes) -> Markup {
        let mut seen = std::collections::BTreeSet::new();
        let classes = changes.groups.iter().filter(|it| it.is_suspect && seen.insert(&it.class)).map(|it| &it.class);
        html! { div.columns.charts { @for (at, class) in classes.enumerate() { section.card {
            h2 { (changes.labels.many(class)) span.muted { ": changes per backup" } }
            div.embedded[at < CHARTS_LOADED] { a href=(self.address("usual", &[("snapshot", &self.id), ("class", class)])) { "Show the usual changes" } }
        } } } }
    }
}

fn anomalies(found: &Incident) -> Markup {
    html! { @for it in &found.anomalies { p.sentence {
        strong { (it) }
        @match it.kind {
            AnomalyKind::Dropped => ". A revert can't bring it back; `strongroom status` prints the restore that does.",
            AnomalyKind::Stale => ". Check the jobs that update the source.",
            AnomalyKind::DamagedAgain => ". Stop the job that damages them before you repair them again.",
            _ => {},
        }
    } } }
}

pub(crate) fn accept(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    let id = context.required("snapshot")?.to_owned();
    let plan = AcceptPlan::new(context.client(), &id, false)?;
    super::require_own(source, &plan.source)?;
    let incident = link(&format!("/sources/{source}/incident"), [("snapshot", id.as_str())]);
    if plan.snapshots.is_empty() {
        return Ok(Response::redirect(&incident));
    }
    if context.request.is_post {
        return job::start(context, &format!("Accept the change in {source}"), source, move |client| {
            AcceptPlan::new(client, &id, false)?.apply(client)?;
            Ok(Outcome {
                summary: "The change is accepted, and its incident is closed.".to_owned(),
                ..Outcome::default()
            })
        });
    }
    let markup = html! { form.card method="post" {
        (context.csrf())
        input type="hidden" name="snapshot" value=(id);
        h2 { "Was this change intended?" }
        (totals(&plan))
        p {
            "Accepting it closes the incident. The snapshot before it is then kept only as long as the retention rules say."
            @if plan.resumes_deletion { " The deletion of expired snapshots resumes." }
            @if plan.still_open > 0 { " " (text::plural(plan.still_open, "other incident stays", "other incidents stay")) " open." }
        }
        div.actions { button.primary { "Accept the change" } a href=(incident) { "Back to the incident" } }
    } };
    Ok(layout::source_page(context, source, &markup))
}
