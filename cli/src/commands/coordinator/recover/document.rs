//! What is left and what would be done, for people and for programs.

use std::collections::BTreeMap;

use strongroom_coordinator::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;
use strongroom_node::recovery::report::{Shown, ShownSurvivor, Unread};

use crate::app::App;
use crate::render::table::Table;

/// All of it for people, before anybody is asked.
pub(super) fn show(shown: &Shown, app: &App) {
    let output = &app.output;
    what_is_left(shown, app);
    let plan = &shown.plan;
    let from = match plan.from {
        ForcedBootstrapOrigin::Survivor(member) => format!("the log of member {member}"),
        ForcedBootstrapOrigin::Backup(member) => format!("the backup written by member {member}"),
    };
    output.heading("Plan");
    output.result(format!("Cluster {} would start epoch {} from {from}.", plan.cluster, plan.epoch));
    let (stands, term) = (plan.stands.index, plan.stands.term);
    output.result(format!(
        "It would continue after entry {stands} of term {term}, with {} snapshots and {} audit events.",
        plan.snapshots, plan.audit_events
    ));
    output.heading("Possible data loss");
    output.result(format!("Entries from {} on, if there were any.", stands.next()));
    if !plan.absent.is_empty() {
        let absent = plan.absent.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        output.result(format!("Entries held only by these missing or unreliable voters: {absent}."));
    }
    if !plan.forsaken.is_empty() {
        let forsaken = plan.forsaken.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        output.result(format!(
            "Anything these members commit from now on (they could still elect their own leader): {forsaken}."
        ));
    }
    for dropped in &plan.dropped {
        output.result(format!(
            "Entries {} to {} of member {}, which are discarded; not known to be committed there: {}.",
            dropped.first,
            dropped.last,
            dropped.member,
            kinds(&dropped.unsettled)
        ));
    }
    if !plan.unsettled.is_empty() {
        output.result(format!(
            "Kept, but not known to be committed (entries {} to {stands}): {}.",
            plan.agreed.index.next(),
            kinds(&plan.unsettled)
        ));
    }
    for lacking in shown.lacking.iter().flatten() {
        output.result(format!(
            "The depot holds snapshots {} to {} of source {}, which are missing from the catalog.",
            lacking.first, lacking.last, lacking.source
        ));
    }
    for warning in &plan.warnings {
        output.warn(warning);
    }
    output.result(format!("The plan's digest is {}.", shown.digest));
}

fn what_is_left(shown: &Shown, app: &App) {
    let output = &app.output;
    output.heading("Surviving data");
    if let Some(backup) = &shown.backup {
        output.result(format!("{}, taken at {}.", backup.file, backup.taken));
        return;
    }
    let mut table = Table::new(&["directory", "member", "#epoch", "state", "#committed", "#last", "#term"]);
    for ShownSurvivor { folder, sound, survey } in &shown.survivors {
        let last = survey.last();
        table.row([
            folder.display().to_string().as_str(),
            &survey.member.to_string(),
            &survey.epoch.to_string(),
            if *sound { "sound" } else { "DAMAGED" },
            &survey.agreed.index.to_string(),
            &last.index.to_string(),
            &last.term.to_string(),
        ]);
    }
    output.table(&table);
    for Unread { folder, why } in &shown.unread {
        output.warn(format!("{}: {why}", folder.display()));
    }
}

fn kinds(kinds: &BTreeMap<String, u64>) -> String {
    if kinds.is_empty() {
        return "nothing".to_owned();
    }
    kinds.iter().map(|(kind, number)| format!("{number} {kind}")).collect::<Vec<_>>().join(", ")
}
