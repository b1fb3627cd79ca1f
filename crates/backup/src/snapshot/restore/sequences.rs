//! Keeps a replacing restore from moving sequences back, and reports the result.

use strongroom_connector::source::Finding;
use strongroom_connector::target::{KeptSequences, Load};

const SUBJECT: &str = "sequences";
const NAMES_MAX: usize = 5;
const RISK: &str = "New records may get ids that were issued after the snapshot: advance the sequences before you start \
                    the application";

/// Advances the sequences of a verified load. A failure is a warning, because the replaced database may be damaged.
pub(super) fn keep_ahead(load: &dyn Load) -> Vec<Finding> {
    let KeptSequences { advanced, failed } = match load.keep_sequences_ahead() {
        Ok(kept) => kept,
        Err(error) => return vec![Finding::warning(SUBJECT, format!("could not be kept ahead: {error}. {RISK}"))],
    };
    let mut findings = Vec::new();
    if !advanced.is_empty() {
        let message = format!("kept ahead of the snapshot, so that no id is issued twice: {}", list(&advanced));
        findings.push(Finding::note(SUBJECT, message));
    }
    let (names, reasons): (Vec<String>, Vec<String>) = failed.into_iter().unzip();
    if let Some(reason) = reasons.first() {
        findings.push(Finding::warning(SUBJECT, format!("{} could not be kept ahead: {reason}. {RISK}", list(&names))));
    }
    findings
}

fn list(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
