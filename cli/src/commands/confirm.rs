//! The question before something is destroyed. Without a terminal nobody can answer it, and `--yes` is needed.

use std::io::{BufRead as _, IsTerminal as _};

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

/// Asks whether to go on. `what` says what would happen, for when nobody is there to ask; `refused` what did not happen
/// if the answer is no.
pub(super) fn confirm(question: &str, what: &str, refused: &str) -> Result<(), Failure> {
    let unasked =
        |what: &str| Failure::new(Code::Usage, what.to_owned()).advise("Give --yes to proceed without confirmation.");
    if !std::io::stdin().is_terminal() {
        return Err(unasked(&format!("{what}, and there is no terminal to ask for confirmation")));
    }
    crate::render::write_err(&format!("{question} [y/N]"));
    let mut answer = String::new();
    crate::stopwatch::paused(|| std::io::stdin().lock().read_line(&mut answer)).attempt(|| "can't read the answer")?;
    if matches!(answer.trim(), "y" | "Y" | "yes") { Ok(()) } else { Err(unasked(refused)) }
}
