//! The question before something is destroyed. Without a terminal nobody can answer it, and `--yes` is needed.

use std::io::{BufRead as _, IsTerminal as _};
use strongroom_operations::govern::retention::impact::RetentionImpact;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::render::Output;

/// Asks whether to go on. `what` says what would happen, for when nobody is there to ask; `refused` what did not happen
/// if the answer is no.
pub(super) fn confirm(question: &str, what: &str, refused: &str) -> Result<(), Failure> {
    let unasked =
        |what: &str| Failure::new(Code::Usage, what.to_owned()).advise("Give --yes to proceed without confirmation.");
    if !std::io::stdin().is_terminal() {
        return Err(unasked(&format!("{what}, and there is no terminal to ask for confirmation")));
    }
    if matches!(answer(&format!("{question} [y/N]"))?.as_str(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(unasked(refused))
    }
}

/// Offers something harmless that most people want. Without a terminal, the answer is no.
pub(super) fn offer(question: &str) -> Result<bool, Failure> {
    Ok(crate::passphrase::can_ask() && matches!(answer(&format!("{question} [Y/n]"))?.as_str(), "" | "y" | "Y" | "yes"))
}

/// Asks a question on the terminal, and reads one line.
pub(super) fn answer(question: &str) -> Result<String, Failure> {
    crate::render::write_err(question);
    let mut answer = String::new();
    crate::stopwatch::paused(|| std::io::stdin().lock().read_line(&mut answer)).attempt(|| "can't read the answer")?;
    // The end of the input is not the empty line that accepts an offer.
    Ok(if answer.is_empty() { "no".to_owned() } else { answer.trim().to_owned() })
}

/// Says how many snapshots a new retention drops. On a terminal, it asks unless `is_confirmed`.
pub(super) fn retention(output: &Output, impacts: &[RetentionImpact], is_confirmed: bool) -> Result<(), Failure> {
    for impact in impacts {
        if output.is_json() { output.warn(impact.sentence()) } else { output.result(impact.sentence()) }
    }
    if impacts.is_empty() || is_confirmed || !std::io::stdin().is_terminal() {
        return Ok(());
    }
    confirm("Drop those snapshots?", "this would drop snapshots", "nothing was changed")
}
