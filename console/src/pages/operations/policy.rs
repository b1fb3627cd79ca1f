//! Edits a backup policy: the form, the plan, and the change.

use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::Terms;
use strongroom_operations::govern::policy_change::PolicyChange;
use strongroom_operations::govern::retention::impact::RetentionImpact;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::schedule::Schedule;

use super::{POLICY_ROLES, address, done, owned_field, planned, reason_field, require_role};
use crate::http::Response;
use crate::jobs::Outcome;
use crate::pages::widgets::{table, with_commands};
use crate::pages::{Context, job, layout};

/// The key, the label and an example of a setting.
type Field = [&'static str; 3];

/// A single host shows only the first group at once.
const GROUPS: [(&str, &[Field]); 5] = [
    (
        "Schedule and retention",
        &[
            ["rpo", "RPO: acceptable data loss", "4h"],
            ["every", "Interval", "2h"],
            ["at", "Or times of day", "mon-fri 01:30 Europe/Berlin"],
            ["keep", "Keep", "daily=14,weekly=8"],
        ],
    ),
    (
        "Objectives",
        &[
            ["rto", "RTO: time to restore", "1h"],
            ["owner", "Owner", "ann@acme.example"],
            ["environment", "Environment", "production"],
        ],
    ),
    (
        "Limits",
        &[
            ["windows", "Windows", "22:00-06:00 UTC; sun 00:00-24:00"],
            ["blackouts", "Blackouts", "mon 08:00-10:00 UTC"],
            ["full_every", "Full snapshot every", "30d"],
            ["quota", "Quota", "500GB"],
            ["tags", "Snapshot tags", "finance, nightly"],
        ],
    ),
    (
        "Placement",
        &[
            ["copies", "Copies", "2"],
            ["regions", "Regions", "2"],
            ["jurisdictions", "Allowed jurisdictions", "DE, FR"],
            ["forbidden", "Forbidden jurisdictions", "US"],
            ["restore_in", "Decrypt only in", "DE"],
            ["standby", "Standby agent", "paris"],
        ],
    ),
    (
        "Runs",
        &[
            ["run_max", "Longest expected run", "1h"],
            ["jitter", "Longest start delay", "5m"],
            ["priority", "Priority", "50"],
            ["attempts", "Attempts", "3"],
            ["backoff", "First retry delay", "1m"],
            ["backoff_max", "Longest retry delay", "30m"],
        ],
    ),
];

fn fields() -> impl Iterator<Item = Field> {
    GROUPS.into_iter().flat_map(|(_, fields)| fields.iter().copied())
}

fn label(key: &str) -> &str {
    fields().find(|[it, ..]| *it == key).map_or(key, |[_, label, _]| label)
}

/// The value that the person has typed, if it differs from the one that the form had. Only those are applied, so that
/// someone else's change of another setting is kept.
fn edited(context: &Context<'_>, key: &'static str) -> Option<String> {
    let (typed, was) = (context.field(key), format!("was.{key}"));
    (typed != context.request.field(&was)).then(|| typed.unwrap_or_default().to_owned())
}

fn terms(context: &Context<'_>) -> Result<Terms, Failure> {
    let mut terms = Terms::default();
    for [key, ..] in fields() {
        edited(context, key).map(|text| terms.set(key, &text)).transpose()?;
    }
    Ok(terms)
}

/// Names the form's field instead of the command's option.
fn in_form_terms(failure: Failure) -> Failure {
    let message = failure.to_string();
    let Some((option, problem)) = message.strip_prefix("--").and_then(|it| it.split_once(' ')) else { return failure };
    Failure::new(failure.code(), format!("{} {problem}", label(&option.replace('-', "_"))))
        .advise("Correct that field below.")
}

/// Identifies the plan that the person has seen.
fn fingerprint(change: &PolicyChange) -> String {
    change.settings.iter().map(|it| format!("{:?}", [&it.key, &it.before, &it.after])).collect::<Vec<_>>().concat()
}

fn changes(change: &PolicyChange) -> Markup {
    let rows = html! { @for it in &change.settings { tr {
        th scope="row" { (label(&it.key)) } td.value { (it.before) } td.value { (it.after) }
    } } };
    table(&["Setting", "Before", "After"], &rows)
}

fn plan(context: &Context<'_>, client: &Client, source: &str) -> Result<Markup, Failure> {
    let mut schedule = Schedule::find(Coordinator::look(client)?, source)?;
    let change = schedule.plan_policy(client, None, &terms(context)?)?;
    if change.changes.is_empty() {
        return Ok(html! { div.notice role="status" { "The policy already has these settings." } });
    }
    Ok(html! { form.card method="post" action=(address(source, "policy")) {
        (context.csrf())
        input type="hidden" name="seen" value=(fingerprint(&change));
        @for [key, ..] in fields() { @if let Some(text) = edited(context, key) {
            @let was = format!("was.{key}");
            input type="hidden" name=(key) value=(text);
            input type="hidden" name=(was) value=[context.request.field(&was)];
        } }
        h2 { "Plan" }
        p.hint { "Nothing has been changed yet." }
        (changes(&change))
        @for step in &change.steps { p { "New: " (step) "." } }
        @if let Some(impact) = RetentionImpact::of_change(&mut schedule, &change)? {
            div.notice.warn { p { (with_commands(&impact.sentence())) } label.check { input type="checkbox" required; "Drop those snapshots" } }
        }
        @if let Some(residency) = &change.residency {
            @for sentence in residency.sentences() { p { (with_commands(&sentence)) } }
            @if residency.widens() { label.check { input type="checkbox" required; "Let this source's data cross a border" } }
        }
        div.filters { (reason_field()) button.primary { "Apply this plan" } }
    } })
}

pub(super) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    require_role(context, POLICY_ROLES, "change backup policies")?;
    let current = Terms::of(&Schedule::find(Coordinator::look(context.client())?, source)?.policy()?);
    let shown =
        context.field("plan").map(|_| planned(context, |client| plan(context, client, source).map_err(in_form_terms)));
    let shown = shown.transpose()?.unwrap_or_default();
    let group = |(title, fields): (&str, &[Field])| {
        html! { fieldset.settings {
            legend { (title) }
            @for &[key, label, example] in fields {
                @let was = current.get(key);
                label { (label) input name=(key) value=(edited(context, key).as_ref().unwrap_or(&was)) placeholder={ "e.g. " (example) }; }
                input type="hidden" name={ "was." (key) } value=(was);
            }
        } }
    };
    let [common, others @ ..] = GROUPS;
    let is_edited = others.iter().flat_map(|(_, fields)| *fields).any(|[key, ..]| edited(context, key).is_some());
    let markup = html! {
        (shown)
        form.card {
            h2 { "Backup policy" }
            p.hint { "The source's URL and password can be changed only on its agent's host." }
            (group(common))
            details.more open[is_edited || !context.is_single_host()] { summary { "More settings" } @for it in others { (group(it)) } }
            div.actions { button.primary name="plan" value="1" { "Show the plan" } }
        }
    };
    Ok(layout::source_page(context, source, &markup))
}

pub(super) fn apply(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    require_role(context, POLICY_ROLES, "change backup policies")?;
    let (name, terms) = (source.to_owned(), terms(context)?);
    let (seen, reason) = (owned_field(context, "seen"), owned_field(context, "reason"));
    job::start(context, &format!("Policy of {source}"), source, move |client: &Client| {
        let client = &client.with_reason(reason.as_deref());
        let mut schedule = Schedule::find(Coordinator::open(client)?, &name)?;
        let change = schedule.plan_policy(client, None, &terms)?;
        if fingerprint(&change) != seen.as_deref().unwrap_or_default() {
            return Err(Failure::new(Code::Usage, "nothing was changed: the policy was edited since you saw the plan")
                .advise("Open the policy again, and review the new plan."));
        }
        schedule.set_policy(client, &change)?;
        Ok(Outcome {
            details: html! { section.card { (changes(&change)) } },
            ..done("The policy was changed.".to_owned())
        })
    })
}
