//! `source add`, `source set`, `source ls`, `source rm`, `source readopt`, `source inspect`.

use strongroom_backup::capture::inspection::{InspectionReport, Refusal};
use strongroom_model::failure::Failure;
use strongroom_node::new_source::{SourceAddition, SourceChanges, SourceSettings};
use strongroom_node::readopt::{self, ReadoptReport};
use strongroom_operations::govern::policy::format::summary;
use strongroom_operations::installation::stored_policy::KeyChange;
use strongroom_operations::installation::write_login;
use strongroom_operations::read::profiles::{is_masking, with_masking};

use strongroom_operations::sources::remove::Removal;
use strongroom_operations::sources::set::{ConnectionUpdate, SourceChange, SourcePlan, SourceUpdate, StandbyUpdate};

use strongroom_operations::sources::{self, NewSource, Registration};

use super::confirm::confirm;
use super::policy::approve;
use super::workload::{self, Inspected, Workload};
use crate::app::App;
use crate::args::source::{SourceAdd, SourceInspect, SourceLs, SourceReadopt, SourceRm, SourceSet};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text, values};

/// Registers a source.
pub(super) fn add(options: &SourceAdd, app: &App) -> Result<Exit, Failure> {
    let new = NewSource {
        name: Some(&options.name),
        url: &options.url,
        password_file: options.password_file.as_deref(),
        profile: &with_masking(&options.profile, options.mask_at_capture || is_masking(&options.profile)),
        host_group: options.host_group.as_deref(),
        keyring: options.keyring.as_deref(),
    };
    let app = app.at(&options.asked.cluster).with_agent(&options.keeper);
    let (name, output) = (&options.name, &app.output);
    let settings = SourceSettings {
        terms: (&options.terms).into(),
        is_continuous: options.continuous,
        thresholds: &options.thresholds,
        time_zone: options.time_zone.as_deref(),
        write: options.recovery.write_login(),
        drill: options.recovery.drill.as_deref(),
    };
    let plan = SourceAddition::plan(&app, &new, &settings)?;
    let addition = &plan.addition;
    let (url, policy) = (&addition.url, summary(&addition.policy));
    if options.asked.plan {
        output.result(format!("Would register {url} as {name}, with backups {policy}."));
        let changes = [("url", url), ("policy", &policy)];
        let changes =
            changes.map(|(key, after)| KeyChange { key: key.to_owned(), before: "-".to_owned(), after: after.clone() });
        let change = SourceChange {
            source: name.clone(),
            changes: changes.into_iter().chain(plan.changes()).collect(),
            residency: None,
            done: false,
            has_connection: true,
        };
        output.document(Schema::SourceChange, &change);
        return Ok(Exit::Done);
    }
    let (Registration { source, jurisdiction }, grants) = plan.apply(&app)?;
    let place = jurisdiction.map_or_default(|name| format!(", in jurisdiction {name}"));
    output.say(format!("Registered {url} as {name}{place}."));
    output.say(format!("  Backup policy: {policy}."));
    if let Some(drill) = &plan.drill {
        output.say(format!("  Restore drill: {}.", drill.change().after));
    }
    if addition.is_reachable {
        output.say("  The connection works.");
    } else {
        output.say(format!("  To correct it: strongroom source set {name} with --url, --password-file or --profile"));
    }
    if let Some(grants) = grants {
        output.say(
            "  This login may only read. Repairs will ask for one that may write, unless you create and store it:",
        );
        for statement in grants {
            output.say(format!("    {}", text::shown(&statement)));
        }
        output.say(format!("    {}", write_login::set_command(name)));
    }
    output.say(if app.has_scheduler() {
        format!("Its agent takes the first backup as soon as the policy allows. Next: strongroom runs {name}")
    } else {
        format!("Next: strongroom backup {name}, or strongroom up, which runs the schedule")
    });
    output.document(Schema::Source, &source);
    Ok(Exit::Done)
}

/// Changes a source.
pub(super) fn set(options: &SourceSet, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.asked.cluster).with_agent(&options.keeper).with_policy_key(&options.signing);
    let app = app.with_key(options.key.as_ref().filter(|_| options.warm_standby));
    let update = ConnectionUpdate {
        url: options.url.as_deref(),
        password_file: options.password_file.as_deref(),
        no_password: options.no_password,
        profile: options.profile.as_deref(),
        is_masked: (options.mask_at_capture || options.no_mask_at_capture).then_some(options.mask_at_capture),
        host_group: options.host_group.as_deref(),
    };
    let (name, output) = (&options.name, &app.output);
    let password_file = options.standby_password_file.as_deref();
    let standby = options.standby_url.as_deref().map(|url| StandbyUpdate { url, password_file });
    let is_plan = options.asked.plan;
    let ask = |plan: &SourcePlan<'_>| {
        approve(output, plan.residency, options.yes || is_plan)?;
        super::confirm::retention(output, plan.retention, options.yes || is_plan).map(|()| !is_plan)
    };
    let update = SourceUpdate {
        connection: &update,
        standby,
        terms: &(&options.terms).into(),
        thresholds: &options.thresholds,
        time_zone: options.time_zone.as_deref(),
        continuous: (options.continuous || options.no_continuous).then_some(options.continuous),
    };
    let changes = SourceChanges {
        update,
        write: options.recovery.write_login(),
        drill: options.recovery.drill.as_deref(),
        warm_standby: (options.warm_standby || options.no_warm_standby).then_some(options.warm_standby),
    };
    let change = changes.apply(&app, name, &ask)?;
    show_change(options, &app, &change);
    output.document(Schema::SourceChange, &change);
    Ok(Exit::Done)
}

fn show_change(options: &SourceSet, app: &App, change: &SourceChange) {
    let (name, output) = (&options.name, &app.output);
    if change.changes.is_empty() {
        return output.result(format!("The source {name} already has these settings."));
    }
    output.table(&values::changes(&change.changes));
    if !change.done {
        return;
    }
    output.result(format!("Changed {name}. Its history continues, and its next run uses these settings."));
    if options.continuous && app.has_scheduler() {
        output.say("The journal starts with a new snapshot. To see the recovery window: strongroom status");
    } else if options.continuous {
        output.say("The journal is kept only while `strongroom up` is running.");
    } else if options.no_continuous {
        output.say("The journal has ended, and its recovery points stay until retention forgets their snapshots.");
        output.say("A PostgreSQL replication slot is dropped with it; `strongroom status` warns while one remains.");
    } else if change.has_connection {
        output.say(format!("To run it now: strongroom backup {name}"));
    } else {
        app.note_if_stopped("Scheduled backups run");
    }
}

/// Lists the sources.
pub(super) fn ls(options: &SourceLs, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.cluster).with_agent(&options.keeper);
    let sources = sources::list(&app)?;
    let mut columns = vec!["name", "engine", "url", "state", "agent", "host group", "profile", "added"];
    columns.extend(sources.iter().any(|it| it.owner.is_some()).then_some("owner"));
    let mut table = Table::new(&columns);
    for it in &sources {
        let url = it.url.as_deref().unwrap_or(if it.broken.is_some() { "(broken)" } else { "(with its agent)" });
        let owner = it.owner.as_deref().unwrap_or_default();
        let Some(known) = &it.registered else { continue };
        let (profile, added) = (it.profile.as_deref().unwrap_or_default(), it.added.map_or_default(text::time));
        table.row([
            it.source.as_str(),
            &known.engine,
            url,
            known.state,
            &known.agent_name,
            &text::short(&known.host_group),
            profile,
            &added,
            owner,
        ]);
    }
    if table.is_empty() {
        let agent = if app.local_agent()?.is_none() { " --agent DIR" } else { "" };
        app.output.say(format!("No sources yet. Register one: strongroom source add NAME URL{agent}"));
    } else {
        app.output.table(&table);
    }
    app.output.documents(Schema::Source, &sources);
    Ok(Exit::Done)
}

/// Forgets a source.
pub(super) fn rm(options: &SourceRm, app: &App) -> Result<Exit, Failure> {
    let app = app.at(&options.cluster).with_agent(&options.keeper);
    let (name, output) = (&options.name, &app.output);
    let mut removal = Removal::plan(&app, name)?;
    let stay = text::plural(removal.snapshots, "snapshot stays", "snapshots stay");
    if app.has_scheduler() {
        output.say(format!("Remove the source {name}. No more runs will start; {stay} in the depots."));
        if removal.url.is_none() {
            output.say("The agent's local state for it is kept; give --agent DIR to remove that too.");
        }
    } else {
        output.say(match &removal.url {
            Some(url) => format!("Remove the source {name}, {url}: its URL, its keys and its cache."),
            None => format!("Remove the source {name}: its remaining keys and its cache."),
        });
        output.say(match removal.snapshots {
            0 => "It has no snapshots.".to_owned(),
            _ => format!("{stay} in the depot, under the source's id: strongroom snapshots {}", removal.id),
        });
    }
    if !options.plan {
        if !options.yes {
            confirm(&format!("Remove {name}?"), "the source would be removed", "nothing was removed")?;
        }
        removal.apply(&app)?;
        output.result(format!(
            "Removed the source {name}. Any snapshots stay listed and restorable until their retention runs out."
        ));
    }
    output.document(Schema::SourceRemoval, &removal);
    Ok(Exit::Done)
}

/// Lets this host go on from the depot's newest snapshot of a source.
pub(super) fn readopt(options: &SourceReadopt, app: &App) -> Result<Exit, Failure> {
    let (name, output) = (&options.name, &app.output);
    let approve = |plan: &ReadoptReport| {
        let (sequence, fault) = (plan.sequence, plan.problem.as_deref().unwrap_or_default());
        let host = text::shown(plan.host.as_deref().unwrap_or_default());
        let finished = plan.finished.map_or_default(text::time);
        output.say(format!(
            "Continue from snapshot {sequence} of {name}, taken on {host} and finished at {finished}: {fault}."
        ));
        output.say("The next backup follows it. Data that is missing from this host's cache is stored again, once.");
        output.warn(format!(
            "if a clone of this host backs up {name}, stop it first: if both continue, one of them is refused each \
             time"
        ));
        if !options.plan && !options.yes {
            let what = format!("this host would continue from snapshot {sequence} of {name}");
            confirm(&format!("Continue from snapshot {sequence}?"), &what, "nothing was changed")?;
        }
        Ok(!options.plan)
    };
    let report = readopt::readopt(&app.through(&options.access), name, &approve)?;
    if report.readopted {
        output.result(format!("The source {name} continues from snapshot {}.", report.sequence));
        output.say(format!("Next: strongroom backup {name}"));
    } else if report.problem.is_none() {
        output.result(format!("This host's checkpoint is at the newest snapshot of {name}: there is nothing to do."));
    }
    output.document(Schema::SourceReadoption, &report);
    Ok(Exit::Done)
}

/// Shows what a source is.
pub(super) fn inspect(options: &SourceInspect, app: &App) -> Result<Exit, Failure> {
    let app = app.through(&options.access).with_tools(&options.tools);
    let workload =
        options.kubernetes.as_deref().map(|it| sources::kubernetes::inspect(it, options.data_path.as_deref()));
    let (profile, password_file) = (options.profile.as_deref(), options.password_file.as_deref());
    let kubernetes = workload.transpose()?;
    let inspect = |name| {
        let report = sources::inspect::inspect(&app, name, profile, password_file);
        report.map(|report| sources::access::with_coverage(&app, name, report))
    };
    let seen = options.source.as_deref().map(inspect).transpose()?;
    if let Some(seen) = &seen {
        show(&app.output, seen);
    }
    if let Some(found) = &kubernetes {
        workload::show(&app.output, found);
    }
    match (seen, kubernetes) {
        (Some(source), kubernetes) => app.output.document(Schema::Inspection, &Inspected { source, kubernetes }),
        (None, Some(kubernetes)) => app.output.document(Schema::Workload, &Workload { kubernetes }),
        (None, None) => {}
    }
    Ok(Exit::Done)
}

fn show(output: &Output, seen: &InspectionReport) {
    if seen.redacted {
        let (classes, records) =
            (text::plural(seen.totals.classes, "class", "classes"), text::count(seen.totals.records_estimate));
        output.result(format!(
            "{}: {classes}, about {records} records, {}",
            seen.engine,
            text::size(seen.totals.bytes_estimate)
        ));
    } else {
        output.result(format!("{} {}, database {}", seen.engine, seen.engine_version, text::shown(&seen.database)));
    }
    match (&seen.product, &seen.profile) {
        (Some(product), Some(profile)) => output.say(format!("  product: {product}, using the profile {profile}")),
        (Some(product), None) => {
            output.say(format!("  product: {product}, detected from its tables; no profile is in use"));
        }
        (None, _) => {}
    }
    for (name, value) in &seen.settings {
        output.say(format!("  {name}: {}", text::shown(value)));
    }
    let mut table = Table::new(&["class", "#records (about)", "#size (about)", "key", "refers to", "tier", "captured"]);
    for class in &seen.classes {
        table.row([
            class.class.clone(),
            text::count(class.records_estimate),
            text::size(class.bytes_estimate),
            if class.key.is_empty() { "(none)".to_owned() } else { class.key.join(", ") },
            class.references.join(", "),
            class.tier.map_or_else(String::new, |tier| tier.to_string()),
            class.reason.clone().map_or_else(|| "yes".to_owned(), |why| format!("no: {why}")),
        ]);
    }
    if !seen.redacted {
        output.table(&table);
    }
    values::show_findings(output, &seen.findings, true);
    for Refusal { code, message, remedy } in &seen.refusals {
        output.say(format!("  A backup would be refused ({code}): {}. {remedy}", text::shown(message)));
    }
}
