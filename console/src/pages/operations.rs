//! Daily operations on a source. Each calls what its command calls, as the person, so the cluster applies the same
//! roles and approvals. Changes run as jobs, which show progress and wait for an approval.

mod drill;
mod full_restore;
mod holds;
mod policy;
mod runs;

use maud::{Markup, html};
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::protect::dashboard;

use super::Context;
use super::widgets::{warnings, with_commands};
use crate::http::Response;
use crate::jobs::Outcome;

const BACKUP_ROLES: &[&str] = &["backup-operator", "operator"];
const RUN_ROLES: &[&str] = &["backup-operator", "restore-operator", "operator"];
const POLICY_ROLES: &[&str] = &["backup-operator", "security-officer", "operator"];
const HOLD_ROLES: &[&str] = &["security-officer", "operator"];

pub(crate) fn route(context: &Context<'_>, source: &str, operation: &str) -> Result<Response, Failure> {
    // The operations would take any other text for a URL, a snapshot or a playbook.
    dashboard::source(context.client(), source)?;
    match (context.request.is_post, operation) {
        (true, "backup") => runs::back_up(context, source),
        (false, "pause") => runs::confirm_pause(context, source),
        (true, "pause") => runs::set_paused(context, source, true),
        (true, "resume") => runs::set_paused(context, source, false),
        (false, "policy") => policy::show(context, source),
        (true, "policy") => policy::apply(context, source),
        (false, "holds") => holds::show(context, source),
        (true, "holds") => holds::change(context, source),
        (false, "drill") => drill::show(context, source),
        (true, "drill") => drill::start(context, source),
        (false, "restore") => full_restore::show(context, source),
        (true, "restore") => full_restore::start(context, source),
        _ => {
            Err(Failure::new(Code::NotFound, "there is no such page")
                .advise("Check the address, or go to the overview."))
        }
    }
}

pub(super) fn address(source: &str, operation: &str) -> String {
    format!("/sources/{source}/manage/{operation}")
}

/// The buttons for what the person's roles allow.
pub(super) fn actions(context: &Context<'_>, source: &str, is_paused: bool) -> Markup {
    let (person, at) = (context.person(), |operation| address(source, operation));
    html! {
        @if is_paused { div.notice.warn { "Scheduled backups are paused." } }
        div.actions.toolbar {
            (backup_button(context, source))
            @if person.has_role(BACKUP_ROLES) {
                @if is_paused { form method="post" action=(at("resume")) { (context.csrf()) button { "Resume" } } }
                @else { a.button href=(at("pause")) { "Pause" } }
            }
            @if person.has_role(POLICY_ROLES) { a.button href=(at("policy")) { "Edit policy" } }
            a.button href=(at("holds")) { "Holds" }
            @if context.require_records().err().is_none_or(|it| super::unlock::asks(&it)) {
                a.button href=(at("drill")) { "Run a drill" }
                a.button href=(at("restore")) { "Restore everything" }
            }
        }
    }
}

pub(super) fn backup_button(context: &Context<'_>, source: &str) -> Markup {
    html! { @if context.person().has_role(RUN_ROLES) {
        form method="post" action=(address(source, "backup")) { (context.csrf()) button.primary { "Back up now" } }
    } }
}

/// Explains what the coordinator would refuse.
fn require_role(context: &Context<'_>, roles: &[&str], what: &str) -> Result<(), Failure> {
    if context.person().has_role(roles) {
        return Ok(());
    }
    Err(Failure::new(Code::GroupRefused, format!("your role can't {what}"))
        .advise(format!("Ask someone with the role {}.", roles.join(" or "))))
}

/// The field for the reason that an approver sees.
pub(super) fn reason_field() -> Markup {
    html! { label.grow { "Reason, if an approval is needed" input name="reason" maxlength="200"; } }
}

fn owned_field(context: &Context<'_>, name: &'static str) -> Option<String> {
    context.field(name).map(str::to_owned)
}

fn done(summary: String) -> Outcome {
    Outcome { summary, ..Outcome::default() }
}

fn findings(findings: &[Finding]) -> Markup {
    html! { @if !findings.is_empty() { ul { @for it in findings { li.value { strong { (it.subject) } ": " (with_commands(&super::advice::reworded(&it.message))) } } } } }
}

/// Renders a plan below the warnings that planning gave, or else why there is none.
fn planned(context: &Context<'_>, plan: impl FnOnce(&Client) -> Result<Markup, Failure>) -> Result<Markup, Failure> {
    let (client, monitor) = context.watched();
    let plan = match plan(&client) {
        Err(failure) if failure.code() != Code::TotpNeeded => super::layout::failure(&failure),
        plan => plan?,
    };
    Ok(html! { (warnings(&monitor.warnings())) (plan) })
}
