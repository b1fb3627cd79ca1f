//! `depot deletions`: lists or withdraws the deletions that a depot on this host is delaying.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_depot::daemon::deletions::LocalDeletions;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::app::App;
use crate::args::depot::DepotDeletions;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct DeletionsDocument {
    /// The depot's delay; null if it has none.
    delete_after_ms: Option<u64>,
    /// Whether it deletes nothing.
    withdrawn: bool,
    /// The orders that wait.
    pending: Vec<DeletionLine>,
}

#[derive(Serialize, schemars::JsonSchema)]
struct DeletionLine {
    source_id: SourceId,
    /// What the depot was ordered to do.
    order: &'static str,
    /// How long the depot must still run until it has carried out all of it.
    wait_ms: u64,
}

pub(super) fn run(
    DepotDeletions { folder, withdraw, resume, plan }: &DepotDeletions,
    app: &App,
) -> Result<Exit, Failure> {
    let (output, directory) = (&app.output, text::quoted(&folder.display().to_string()));
    let mut depot =
        LocalDeletions::of(folder).attempt(|| "can't read the depot's pending deletions").map_err(|it| {
            it.advise(
                "Give the directory of a depot or of its host, or ROOM/stores/NAME for a store that `up` has started.",
            )
        })?;
    let no_delay =
        "Set delete_after_s in the depot's config.toml, and restart it. Until then, stop it to keep its data.";
    if *withdraw && depot.delete_after_s.is_none() {
        return Err(
            Failure::new(Code::Usage, "this depot has no deletion delay, so it deletes at once").advise(no_delay)
        );
    }
    let mut table = Table::new(&["source", "order", "waits"]);
    for it in &depot.pending {
        table.row([it.source.to_string(), it.order.to_owned(), text::rough(it.wait_ms)]);
    }
    if depot.delete_after_s.is_none() {
        output.result(format!("This depot has no deletion delay. {no_delay}"));
    } else if table.is_empty() {
        output.result("No deletion is pending.");
    } else {
        output.table(&table);
        output.say(format!(
            "To read what it keeps: strongroom rescue --depot {} --key FILE --ls",
            text::quoted(&depot.location)
        ));
    }
    if *plan && (*withdraw || *resume) {
        output.result(if *withdraw { "Would withdraw all deletions." } else { "Would resume deletions." });
    } else if *withdraw || *resume {
        depot.set_withdrawn(*withdraw).attempt(|| "the deletions were not changed")?;
    }
    if depot.is_withdrawn {
        output.result(format!("The depot deletes nothing until: strongroom depot deletions {directory} --resume"));
    } else if *resume && !plan {
        output.result("The depot obeys the cluster's orders again, after its delay.");
    }
    let pending =
        depot.pending.iter().map(|it| DeletionLine { source_id: it.source, order: it.order, wait_ms: it.wait_ms });
    let delete_after_ms = depot.delete_after_s.map(|it| u64::from(it) * 1_000);
    let document = DeletionsDocument { delete_after_ms, withdrawn: depot.is_withdrawn, pending: pending.collect() };
    output.document(Schema::DepotDeletions, &document);
    Ok(Exit::Done)
}
