//! Backs a source up now, and pauses or resumes its schedule.

use maud::html;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::agents::{BackupReport, BackupRequest};
use strongroom_operations::installation::client::new_run;
use strongroom_operations::installation::coordinator::{Coordinator, rows};
use strongroom_operations::installation::schedule::Schedule;
use strongroom_operations::protect::backup;
use strongroom_operations::sources::continuous;

use super::{BACKUP_ROLES, RUN_ROLES, done, findings, owned_field, reason_field, require_role};
use crate::http::Response;
use crate::jobs::Outcome;
use crate::pages::source::client_for_runs;
use crate::pages::{Context, job, layout};

pub(super) fn back_up(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    require_role(context, RUN_ROLES, "start backups")?;
    let (name, may_force) = (source.to_owned(), context.person().has_role(BACKUP_ROLES));
    let location = client_for_runs(context).location;
    job::start(context, &format!("Backup of {source}"), source, move |client: &Client| {
        if !may_force {
            Schedule::find(Coordinator::open(client)?, &name)?.request_run(new_run(client)?, false)?;
            return Ok(done(format!("A run is queued. The page of {name} will show its result.")));
        }
        let mut client = client.for_one_command();
        client.location.clone_from(&location);
        Ok(outcome(&backup::backup(&client, &BackupRequest { source: &name, ..BackupRequest::default() })?))
    })
}

fn outcome(report: &BackupReport) -> Outcome {
    let (totals, is_suspect) = (&report.totals, report.comparison.has_suspect_change());
    let state = match (totals.complete, report.protected) {
        (false, _) => "is incomplete",
        (true, false) => "lacks the copies that its policy requires",
        (true, true) => "is protected",
    };
    let details = html! { section.card {
        @if is_suspect { p { "It contains a suspect change. " a href={ "/sources/" (report.source) "/incident" } { "Open the incident" } } }
        dl {
            dt { "Records" } dd { (text::count(totals.records)) }
            dt { "Added" } dd { (text::size(totals.bytes_stored)) }
            dt { "Stored in" } dd { (report.places.join(", ")) }
        }
        (findings(&report.details.findings))
    } };
    let is_incomplete = !totals.complete || !report.protected || is_suspect;
    Outcome { details, is_incomplete, ..done(format!("Snapshot {} {state}.", text::short(totals.snapshot))) }
}

pub(super) fn confirm_pause(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    require_role(context, BACKUP_ROLES, "pause backups")?;
    let is_continuous = rows::is_continuous(&Schedule::find(Coordinator::look(context.client())?, source)?.row);
    let markup = html! { form.card method="post" {
        (context.csrf())
        h2 { "Pause scheduled backups" }
        p { "Backups will run only on request until you resume. The RPO still applies, and its breach is reported." }
        @if is_continuous { div.notice.warn { "The journal stops too, so the pause will be a gap that can't be recovered." } }
        div.filters { (reason_field()) button.primary { "Pause backups" } }
    } };
    Ok(layout::source_page(context, source, &markup))
}

pub(super) fn set_paused(context: &Context<'_>, source: &str, is_paused: bool) -> Result<Response, Failure> {
    require_role(context, BACKUP_ROLES, "pause or resume backups")?;
    let (name, reason) = (source.to_owned(), owned_field(context, "reason"));
    let (title, state) = if is_paused { ("Pause", "paused") } else { ("Resume", "resumed") };
    job::start(context, &format!("{title} {source}"), source, move |client: &Client| {
        let client = &client.with_reason(reason.as_deref());
        continuous::set_paused(client, Schedule::find(Coordinator::open(client)?, &name)?, is_paused)?;
        Ok(done(format!("Scheduled backups are {state}.")))
    })
}
