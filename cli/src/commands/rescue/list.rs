//! `rescue --ls`: the snapshots of a depot, and which of them can still be restored.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::rescue::{self, Listed, RescueRequest, State};

use crate::app::App;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::{Output, text};

/// Lists snapshots; a fault anywhere gives the exit code of a verification that found one.
pub(super) fn run(request: &RescueRequest<'_>, read_data: bool, app: &App) -> Result<Exit, Failure> {
    let summary = rescue::list(app, request, read_data)?;
    show(&app.output, &summary.snapshots, &summary.findings);
    for point in &summary.last_points {
        app.output.result(format!("Last point found for {point}."));
    }
    if summary.deleted > 0 {
        let reason = if request.reads_bundles() { "Not in the bundle" } else { "Forgotten and deleted" };
        app.output.say(format!("{reason}: {}.", text::plural(summary.deleted, "snapshot", "snapshots")));
    }
    let needs_keyring = summary.snapshots.iter().any(Listed::needs_newer_keyring);
    let is_damaged = !summary.findings.is_empty() || summary.snapshots.iter().any(|it| it.state == State::Damaged);
    let code = if needs_keyring && !is_damaged { Code::WrongKey } else { Code::VerifyFailed };
    if code == Code::WrongKey {
        let failure = Failure::new(code, "the keyring is older than some snapshots");
        app.output.found(&failure.advise("Use a current copy of the depot's `keys` directory, and a current key."));
    } else if !summary.ok {
        let failure = Failure::new(Code::VerifyFailed, "some of the depot's data can't be restored");
        app.output.found(&failure.advise(if read_data {
            "Restore what can be restored, and look for another copy of the depot for the rest."
        } else {
            "Read every part with --read-data, and look for another copy of the depot for what is damaged."
        }));
    }
    app.output.message(Schema::Rescue, MessageType::Summary, &summary);
    Ok(if summary.ok { Exit::Done } else { Exit::Found(code) })
}

fn show(output: &Output, snapshots: &[Listed], faults: &[String]) {
    let mut table = Table::new(&["snapshot", "source", "taken", "#records", "#classes", "state"]);
    for listed in snapshots {
        let suspect = format!("{}, ", listed.comparison.text());
        let marks = [
            (!listed.complete, "INCOMPLETE, "),
            (listed.may_lack_changes, "may lack changes, "),
            (listed.forgotten, "forgotten, "),
            (listed.comparison.has_suspect_change(), suspect.as_str()),
            (true, if listed.needs_newer_keyring() { "needs a newer keyring" } else { listed.state.word() }),
        ];
        let state = marks.into_iter().filter_map(|(applies, mark)| applies.then_some(mark)).collect();
        table.row([
            text::short(listed.snapshot),
            listed.source.clone(),
            text::time(listed.taken),
            text::count(listed.records),
            text::count(listed.classes),
            state,
        ]);
    }
    if table.is_empty() {
        output.say("The depot holds no snapshots that can be read.");
    } else {
        output.table(&table);
    }
    for listed in snapshots {
        for fault in &listed.faults {
            output.result(format!("  {}: {}", text::short(listed.snapshot), text::shown(fault)));
        }
    }
    for fault in faults {
        output.result(format!("  depot: {}", text::shown(fault)));
    }
}
