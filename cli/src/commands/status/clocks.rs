//! `status clocks`: how far the clocks of an installation are from the true time.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::protect::status::clocks::{ClockSeen, look};

use crate::app::App;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

/// Asks all members for the time, and the leader for what agents say of their clocks.
pub(super) fn run(group: &mut Coordinator, app: &App) -> Result<Exit, Failure> {
    let document = look(group, app)?;
    app.output.table(&table(&document.clocks));
    let off = document.clocks.iter().filter(|clock| clock.is_off()).count() as u64;
    let failure = match &document.unknown {
        Some(why) => Some(format!("can't determine the true time: {why}")),
        None if off > 0 => {
            Some(format!("{} off by half a second or more", text::plural(off, "clock is", "clocks are")))
        }
        None => None,
    };
    app.output.document(Schema::Clocks, &document);
    let Some(failure) = failure else { return Ok(Exit::Done) };
    app.output.found(&Failure::new(Code::ClockUnsafe, failure));
    Ok(Exit::Found(Code::ClockUnsafe))
}

fn table(clocks: &[ClockSeen]) -> Table {
    let mut table = Table::new(&["clock", "of", "#ahead", "#within", "state"]);
    for it in clocks {
        let ahead = it.ahead_ms.map_or_else(|| "?".to_owned(), |ms| format!("{ms} ms"));
        let within = it.error_ms.map_or_else(|| "?".to_owned(), |ms| format!("{ms} ms"));
        let state = match it.ahead_ms {
            None => "unknown",
            Some(_) if it.is_off() => "OFF",
            Some(_) => "good",
        };
        table.row([it.name.as_str(), it.role, &ahead, &within, state]);
    }
    table
}
