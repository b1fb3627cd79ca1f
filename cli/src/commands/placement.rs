//! `placement`: where a source's copies are, or were.

use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::residency::placement::{self, PlacementReport, PlacementWithAgents};
use strongroom_residency::history::{PlacementAt, StoredCopy};

use crate::app::App;
use crate::args::residency::Placement;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

pub(super) fn run(options: &Placement, app: &App) -> Result<Exit, Failure> {
    let (app, path) = (&app.at(&options.cluster), options.output.as_deref());
    let (report, output) = (placement::find(app, &options.source, options.at.as_deref(), path)?, &app.output);
    if options.at.is_some() || path.is_some() {
        show_past(output, &report.placement);
    } else if report.placement.copies.is_empty() {
        output.result(format!("No depot has a copy of {} yet.", text::shown(&options.source)));
    } else {
        output.table(&table(&report.placement, |copy| remarks(&report, copy)));
    }
    if !report.active {
        output.warn("this installation does not record placement yet; start with `strongroom policy activate`");
    }
    if let Some(file) = &report.evidence {
        output.say(format!(
            "Wrote the evidence. Check it offline: strongroom audit verify {} --key KEY",
            text::quoted(file)
        ));
    }
    let document = PlacementWithAgents::new(app, report, options.at.is_none())?;
    for it in &document.former_agents {
        let forbidden = if it.forbidden { ", which the policy forbids" } else { "" };
        let state = if it.removed {
            "It was removed, so delete its directory by hand"
        } else {
            "It has not confirmed the deletion"
        };
        output.result(format!(
            "The former agent {} in {}{forbidden} may have a copy in its cache. {state}.",
            it.agent, it.jurisdiction
        ));
    }
    output.document(Schema::Placement, &document);
    Ok(Exit::Done)
}

/// A time in RFC 3339, to the second.
pub(super) fn time(text: &str) -> String {
    WallTime::parse(text).map_or_else(|| text.to_owned(), text::time)
}

fn remarks(report: &PlacementReport, copy: &StoredCopy) -> Vec<String> {
    let remarks = [(&report.forbidden_depots, "forbidden"), (&report.outdated_depots, "changed since")];
    remarks.into_iter().filter(|(depots, _)| depots.contains(&copy.depot)).map(|(_, words)| words.to_owned()).collect()
}

fn table(placement: &PlacementAt, remarks: impl Fn(&StoredCopy) -> Vec<String>) -> Table {
    let mut table = Table::new(&["depot", "country", "since", "#snapshots", "#packs", "#size", "last proof", "state"]);
    for it in &placement.copies {
        let state = if it.removed.is_some() { "removed" } else { "stored" };
        let lock = it.locked_until.as_deref().map(|until| format!("locked until {}", time(until)));
        let state: Vec<String> = std::iter::once(state.to_owned()).chain(remarks(it)).chain(lock).collect();
        let known = |value: String| if it.confirmed.is_some() { value } else { "-".to_owned() };
        table.row([
            it.depot.clone(),
            it.jurisdiction.clone(),
            it.since.as_deref().map_or_else(|| "-".to_owned(), time),
            if it.snapshots > 0 { text::count(it.snapshots) } else { known("0".to_owned()) },
            known(text::count(it.packs)),
            known(text::size(it.bytes)),
            it.confirmed.as_deref().map_or_else(|| "none yet".to_owned(), time),
            state.join(", "),
        ]);
    }
    table
}

/// Shows a placement that was derived from the audit log.
pub(super) fn show_past(output: &Output, placement: &PlacementAt) {
    let name = placement.source.as_deref().map_or_else(|| format!("source {}", placement.source_id), text::shown);
    let (at, stored) = (time(&placement.at), placement.copies.iter().filter(|it| it.removed.is_none()));
    let places: Vec<String> = stored.map(|it| format!("{} ({})", it.depot, it.jurisdiction)).collect();
    output.result(match (&placement.recorded_since, places.is_empty()) {
        (None, _) => format!("The audit log records no placement of {name} up to {at}."),
        (_, true) => format!("At {at}, no depot stored {name}."),
        (_, false) => format!("At {at}, {name} was stored in {}.", places.join(", ")),
    });
    if !placement.copies.is_empty() {
        output.table(&table(placement, |_| Vec::new()));
    }
    if let Some(rules) = &placement.rules {
        output.result(format!("Its policy then: {}", text::shown(rules)));
    }
}
