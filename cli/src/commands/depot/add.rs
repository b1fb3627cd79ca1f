//! `depot add`: gives this host a further store.

use strongroom_model::failure::Failure;
use strongroom_node::stores::add::{NewStore, StoreAddition};

use crate::app::App;
use crate::args::depot::DepotAdd;
use crate::commands::confirm::offer;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

pub(super) fn run(options: &DepotAdd, app: &App) -> Result<Exit, Failure> {
    let new = NewStore {
        name: &options.name,
        location: &options.location,
        jurisdiction: options.jurisdiction.as_deref(),
        delete_after_s: options.delete_after,
    };
    let (mut addition, output) = (StoreAddition::plan(app, new)?, &app.output);
    output.say(format!("The store {} passed its test: write, read back and delete.", addition.location));
    let what = format!("the depot {}, in jurisdiction {}", addition.name, addition.jurisdiction);
    if options.plan {
        output.result(format!("Would add {what}."));
    } else {
        addition.apply(app)?;
        output.result(format!("Added {what}."));
    }
    if let Some(ms) = addition.delete_after_ms {
        output.say(format!("It waits {} before it deletes anything.", text::interval(ms / 1_000)));
    }
    if !addition.copies.is_empty() {
        output.say("It gets a copy of each source, with its history, after these changes:");
        for change in &addition.copies {
            output.say(format!("  {}", change.command()));
        }
        if !options.plan && (options.yes || (!output.is_quiet() && offer("Make them now?")?)) {
            addition.raise_copies(app)?;
            output.result("Made these changes.");
        }
    }
    app.note_if_stopped("The store is filled");
    output.document(Schema::DepotAddition, &addition);
    Ok(Exit::Done)
}
