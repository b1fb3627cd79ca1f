//! `erasure add`, `erasure ls` and `erasure rm`.

use std::io::IsTerminal as _;

use strongroom_model::failure::Failure;
use strongroom_operations::govern::erasure::{self, ErasureChange, NewErasure};

use super::confirm::confirm;
use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::args::erasure::{ErasureAdd, ErasureLs, ErasureRm, ErasureVerb, ListKey};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;
use crate::render::values::named;

pub(super) fn run(verb: &ErasureVerb, app: &App) -> Result<Exit, Failure> {
    let at = |cluster: &Cluster, it: &ListKey| app.at(cluster).with_key(it.key.as_ref()).with_reader(&it.reader);
    match verb {
        ErasureVerb::Add(options) => add(options, &at(&options.confirmed.asked.cluster, &options.key)),
        ErasureVerb::Ls(options) => ls(options, &at(&options.cluster, &options.key)),
        ErasureVerb::Rm(options) => rm(options, &at(&options.confirmed.asked.cluster, &options.key)),
    }?;
    Ok(Exit::Done)
}

fn summary(records: &[String]) -> String {
    match records {
        [] => "(encrypted)".to_owned(),
        [only] => text::shown(only),
        [first, rest @ ..] => format!("{} and {} more", text::shown(first), rest.len()),
    }
}

fn warn(app: &App, source: &str, holds: u64, pending_depots: &[String]) {
    if holds > 0 {
        let holds = text::plural(holds, "legal hold", "legal holds");
        app.warn(format!(
            "{source} is under {holds}: the held snapshots keep the data, and are still read with the erasures"
        ));
    }
    if !pending_depots.is_empty() {
        let depots = pending_depots.join(", ");
        app.warn(format!("a rescue from these depots may still use an older list of erasures of {source}: {depots}"));
    }
}

fn add(options: &ErasureAdd, app: &App) -> Result<(), Failure> {
    let ErasureAdd { source, record, reason, column, confirmed, .. } = options;
    let mut change = ErasureChange::add(app, &NewErasure { source, record, columns: column, reason })?;
    let columns = text::shown(&change.columns.iter().map(String::as_str).collect::<Vec<_>>().join(", "));
    let records = summary(&change.records);
    let subject = format!("{} in all snapshots of {source}: {columns}", named(&records, change.name.as_deref()));
    if confirmed.asked.plan {
        change.check(app)?;
        app.output.result(format!("Would mask {subject}."));
    } else {
        if !confirmed.yes && std::io::stdin().is_terminal() {
            confirm(&format!("Mask {subject}?"), "this would add an erasure", "no erasure was added")?;
        }
        change.apply(app)?;
        app.output
            .result(format!("Erasure {} masks {records} in all snapshots of {source}: {columns}.", change.erasure));
        app.output
            .say("The data is suppressed, not deleted. `strongroom erasure ls` shows when its last copy expires.");
    }
    warn(app, source, change.holds.into(), &change.pending_depots);
    app.output.document(Schema::ErasureChange, &change);
    Ok(())
}

fn rm(options: &ErasureRm, app: &App) -> Result<(), Failure> {
    let ErasureRm { target, record, confirmed, .. } = options;
    let source = record.is_some().then_some(target.as_str());
    let mut change = ErasureChange::withdraw(app, source, record.as_ref().unwrap_or(target))?;
    let subject = format!("erasure {} of {} in {}", change.erasure, summary(&change.records), change.source);
    if confirmed.asked.plan {
        change.check(app)?;
        app.output.result(format!("Would withdraw {subject}."));
    } else {
        if !confirmed.yes {
            confirm(&format!("Withdraw {subject}?"), &format!("this would withdraw {subject}"), "the erasure stays")?;
        }
        change.apply(app)?;
        app.output.result(format!("Withdrew {subject}."));
    }
    warn(app, &change.source, 0, &change.pending_depots);
    app.output.document(Schema::ErasureChange, &change);
    Ok(())
}

fn ls(options: &ErasureLs, app: &App) -> Result<(), Failure> {
    let all = erasure::list(app, options.source.as_deref())?;
    let mut table = Table::new(&["erasure", "source", "record", "added", "status", "reason"]);
    for it in &all {
        let reason = it.reason.clone().unwrap_or_default();
        table.row([&it.erasure, &it.source, &summary(&it.records), &text::time(it.added), &it.status, &reason]);
    }
    if all.is_empty() {
        app.output.say("There are no erasures.");
    } else {
        app.output.table(&table);
    }
    for it in all.chunk_by(|a, b| a.source_id == b.source_id).filter_map(<[_]>::first) {
        warn(app, &it.source, it.holds, &it.pending_depots);
    }
    app.output.documents(Schema::ErasedRecord, &all);
    Ok(())
}
