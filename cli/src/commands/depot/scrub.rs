//! `depot scrub`: asks a depot to read everything again, and shows what came of it. The depot does the work.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_depot::daemon::Scrub;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::app::App;
use crate::args::depot::DepotScrub;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ScrubDocument {
    /// `asked`: a request is waiting. `hurried`: a request is running. `paced`: the regular 30-day pass.
    #[schemars(extend("enum" = ["asked", "hurried", "paced"]))]
    state: &'static str,
    /// Progress of the current pass.
    read_percent: u64,
    /// When everything had been read last.
    ended: Option<String>,
    /// Corrupt files that are not repaired yet.
    damaged_files: u64,
    /// Files that were repaired, over all passes.
    mended_files: u64,
}

pub(super) fn run(DepotScrub { folder, status }: &DepotScrub, app: &App) -> Result<Exit, Failure> {
    let scrub = Scrub::of(folder, app.clock.wall()).attempt(|| "can't read the depot's scrub status");
    let mut scrub = scrub.map_err(|failure| match failure.code() {
        Code::NoMember => failure.advise(
            "Give the directory of a depot or its host. For a room that was never `up`, run: strongroom verify --read-data",
        ),
        _ => failure,
    })?;
    if !status {
        scrub.ask().attempt(|| "can't request a scrub")?;
    }
    let round = &scrub.round;
    let waits = scrub.is_asked() && !round.is_hurried;
    let read_percent = if waits { 0 } else { round.percent() };
    let (state, said) = if waits {
        ("asked", "Requested a full scrub. The depot must be running to perform it.".to_owned())
    } else if round.is_hurried {
        ("hurried", format!("The requested scrub is {read_percent} % complete."))
    } else {
        ("paced", format!("The 30-day background scrub is {read_percent} % complete."))
    };
    app.output.result(said);
    if *status {
        app.output.say(format!("Last full scrub: {}", round.ended.map(text::time).as_deref().unwrap_or("none yet")));
        app.output.say(format!(
            "Damaged files: {} now, {} repaired so far",
            text::count(round.damaged),
            text::count(round.mended)
        ));
    } else {
        app.output.say(format!("Next: strongroom depot scrub {} --status", folder.display()));
    }
    let document = ScrubDocument {
        state,
        read_percent,
        ended: round.ended.map(WallTime::to_rfc3339),
        damaged_files: round.damaged,
        mended_files: round.mended,
    };
    app.output.document(Schema::Scrub, &document);
    if !status || round.damaged == 0 {
        return Ok(Exit::Done);
    }
    let found = format!("{} damaged and not repaired yet", text::plural(round.damaged, "file is", "files are"));
    let advice = "The depot's log lists them. Repair is retried automatically: check that the depot can reach the \
         coordinator and other depots.";
    app.output.found(&Failure::new(Code::Damaged, found).advise(advice));
    Ok(Exit::Found(Code::Damaged))
}
