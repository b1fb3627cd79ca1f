//! Restores a whole snapshot. The browser chooses a target by its name; URLs and passwords come from this host.

use maud::{Markup, html};
use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::list::{self, SnapshotFacts};
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::Destination;
use strongroom_operations::restore::full::{self, FullRequest, FullRestore};

use super::{address, done, findings, owned_field, planned, reason_field};
use crate::http::Response;
use crate::jobs::Outcome;
use crate::pages::widgets::{empty, snapshot_choice};
use crate::pages::{Context, job, layout, unlock};
use crate::settings::RestoreTarget;

/// The fields that describe a restore.
const FIELDS: [&str; 5] = ["snapshot", "target", "database", "replace", "no_owner"];

struct FullOrder {
    snapshot: String,
    target_name: String,
    target: RestoreTarget,
    replace: bool,
    no_owner: bool,
}

fn destination(target: &RestoreTarget) -> Destination<'_> {
    Destination {
        url: &target.url,
        password_file: target.password_file.as_deref(),
        password: None,
        role: None,
        environment: target.environment.as_deref(),
        may_cross_environments: false,
    }
}

/// The targets of a source by name. Its own database comes last, if this host can reach it.
fn targets(context: &Context<'_>, source: &str) -> Vec<(String, RestoreTarget)> {
    let settings = &context.console.settings;
    let named = settings.restore_targets.iter().filter(|(_, it)| it.sources.iter().any(|it| it == source));
    let own = RestoreTarget { url: source.to_owned(), ..RestoreTarget::default() };
    let own = match settings.targets.get(source) {
        Some(it) => Some(RestoreTarget { url: it.url.clone(), password_file: it.password_file.clone(), ..own }),
        None => destination(&own).is_source(context.client()).unwrap_or(false).then_some(own),
    };
    named.map(|(name, it)| (name.clone(), it.clone())).chain(own.map(|it| (source.to_owned(), it))).collect()
}

impl FullOrder {
    fn of(context: &Context<'_>, source: &str, snapshots: &[SnapshotFacts]) -> Result<Self, Failure> {
        let unknown = |what: &str| {
            Failure::new(Code::NotFound, format!("{source} has no such {what}")).advise("Choose one from the list.")
        };
        let snapshot =
            snapshots.iter().map(|it| it.snapshot.to_string()).find(|id| context.field("snapshot") == Some(id));
        let target = targets(context, source).into_iter().find(|(name, _)| context.field("target") == Some(name));
        let (mut target_name, mut target) = target.ok_or_else(|| unknown("target"))?;
        if let Some(database) = context.typed("database") {
            // The browser must not be able to overwrite the server's other databases.
            if target.url != source || context.field("replace").is_some() || database.contains(['/', ':']) {
                return Err(Failure::new(Code::Usage, "a new database can be created only beside the live system")
                    .advise("Choose the live system, untick \"Replace\", and give a name without / or :."));
            }
            target_name = format!("{source}/{database}");
            target.url.clone_from(&target_name);
        }
        Ok(Self {
            snapshot: snapshot.ok_or_else(|| unknown("snapshot"))?,
            target_name,
            target,
            replace: context.field("replace").is_some(),
            no_owner: context.field("no_owner").is_some(),
        })
    }

    fn prepare<'a>(&'a self, client: &'a Client) -> Result<FullRestore<'a>, Failure> {
        let request = FullRequest {
            to: destination(&self.target),
            replace: self.replace,
            loaders: None,
            options: RestoreOptions {
                no_owner: self.no_owner,
                no_privileges: self.no_owner,
                ..RestoreOptions::default()
            },
            masking: None,
            ignores_app_version: false,
        };
        FullRestore::prepare(client, SelectedSnapshot::open(client, &self.snapshot)?, request).map_err(|failure| {
            if failure.code() == Code::TargetNotEmpty {
                failure.advise("Choose an empty target, or tick \"Replace\".")
            } else {
                failure
            }
        })
    }

    fn plan(&self, context: &Context<'_>, client: &Client) -> Result<Markup, Failure> {
        let plan = self.prepare(client)?.into_preview().into_plan();
        Ok(html! { form.card method="post" action=(address(&plan.source, "restore")) {
            (context.csrf())
            @for name in FIELDS { input type="hidden" name=(name) value=[context.field(name)]; }
            h2 { "Plan" }
            p.hint { "Nothing has been written yet." }
            @if !plan.complete { div.notice.warn { "This snapshot is incomplete: its backup could not read everything." } }
            @if self.replace { div.notice.warn { "Everything in " (self.target_name) " is replaced, including later edits. Stop its application first." } }
            dl {
                dt { "Snapshot" } dd { (text::time(plan.taken)) }
                dt { "Contents" } dd { (text::plural(plan.records, "record", "records")) " in " (text::plural(plan.classes, "class", "classes")) }
                dt { "Target" } dd { (self.target_name) " " code.muted { (plan.target) } }
                @if !plan.recovery.left_out.is_empty() { dt { "Restored empty" } dd { (plan.recovery.left_out.join(", ")) } }
                @for it in &plan.recovery.external_secrets { dt { "Also required" } dd { (it.name) ": " (it.why) } }
            }
            (findings(&plan.findings))
            div.filters {
                @if self.replace { label { "Type " (self.target_name) " to confirm" input name="confirm" required autocomplete="off"; } (reason_field()) }
                button.primary { "Restore into " (self.target_name) }
            }
        } })
    }

    fn run(&self, client: &Client) -> Result<Outcome, Failure> {
        let restore = self.prepare(client)?;
        let (target, mut notes) = (restore.plan().target.clone(), restore.plan().findings.clone());
        let (restored, hook) = restore.run_with_hook()?;
        let (failure, hook) = (full::failure(&target, &restored.outcome), hook.map(|hook| hook.run()));
        let failures: Vec<&Failure> = failure.iter().chain(hook.as_ref().and_then(|it| it.as_ref().err())).collect();
        notes.extend(restored.outcome.findings);
        let steps = &restored.recovery.after_restore;
        let details = html! {
            @for it in &failures { (layout::failure(it)) }
            @if !notes.is_empty() { section.card { h2 { "Notes" } (findings(&notes)) } }
            @if matches!(hook, Some(Ok(()))) { div.notice.good { "The after_restore hook ran successfully." } }
            @else if restored.outcome.published && !steps.is_empty() { section.card {
                h2 { "Next, in the application" }
                ol { @for it in steps { li { (it.step) p.hint { (it.why) } } } }
            } }
        };
        let (name, records) =
            (&self.target_name, text::plural(restored.outcome.records_written, "record was", "records were"));
        let summary = match failure {
            Some(_) => format!("The restore into {name} is not complete."),
            None => format!("{records} restored into {name}, read back and verified."),
        };
        Ok(Outcome { details, is_incomplete: !failures.is_empty(), restore: Some(restored.id), ..done(summary) })
    }
}

pub(super) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (snapshots, targets) = (list::snapshots(context.client(), Some(source))?, targets(context, source));
    let last_good = snapshots.iter().rfind(|it| it.complete && !it.damaged && !it.comparison.has_suspect_change());
    let chosen =
        owned_field(context, "snapshot").or_else(|| last_good.map(|it| it.snapshot.to_string())).unwrap_or_default();
    let plan = |target: &str| match (target == source).then(|| unlock::missing_login(context, source)).flatten() {
        Some(form) => Ok(form),
        None => planned(context, |client| FullOrder::of(context, source, &snapshots)?.plan(context, client)),
    };
    let plan = context.field("target").map(plan).transpose()?.unwrap_or_default();
    let markup = html! {
        (plan)
        @if snapshots.is_empty() { (empty("No snapshot yet", "Take a backup first.")) }
        @else if targets.is_empty() { (empty("No target", "An administrator can add `[restore_targets.NAME]` to the console's settings.")) }
        @else { form.card {
            h2 { "Restore a whole snapshot" }
            p.hint { "Targets are set on the console's host." }
            div.filters {
                (snapshot_choice("Snapshot", "snapshot", &snapshots, &chosen))
                label { "Into" select name="target" { @for (name, _) in &targets {
                    option value=(name) selected[context.field("target") == Some(name)] { (name) @if name == source { " (the live system)" } }
                } } }
                @if targets.iter().any(|(_, it)| it.url == source) {
                    label { "Or a new database beside the live system" input name="database" value=[context.field("database")] placeholder="e.g. cmdb_yesterday"; }
                }
            }
            label.check { input type="checkbox" name="replace" checked[context.field("replace").is_some()]; "Replace what the target holds" }
            label.check { input type="checkbox" name="no_owner" checked[context.field("no_owner").is_some()]; "Leave out owners and grants" }
            div.actions { button { "Show the plan" } }
        } }
    };
    Ok(layout::source_page(context, source, &markup))
}

pub(super) fn start(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let order = FullOrder::of(context, source, &list::snapshots(context.client(), Some(source))?)?;
    if order.replace && context.field("confirm").map(str::trim) != Some(&order.target_name) {
        return Err(Failure::new(Code::Usage, "nothing was restored: the replacement was not confirmed")
            .advise(format!("Go back, and type {}.", order.target_name)));
    }
    let (title, reason) = (format!("Restore of {source} into {}", order.target_name), owned_field(context, "reason"));
    job::start(context, &title, source, move |client: &Client| {
        order.run(&client.with_reason(reason.as_deref()).for_one_command())
    })
}
