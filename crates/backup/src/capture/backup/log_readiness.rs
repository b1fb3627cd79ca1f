//! Checks whether a source can be protected continuously.

use strongroom_connector::log::{Readiness, TransactionLog};
use strongroom_connector::source::{Source, SourceError};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;

/// Checks a source's server, and omits the findings about classes that its profile excludes.
pub fn log_readiness(log: &dyn TransactionLog, source: &dyn Source, id: SourceId) -> Result<Readiness, SourceError> {
    let mut readiness = log.check(id)?;
    if !readiness.findings.is_empty() {
        for class in source.inspect()?.classes.iter().filter(|class| class.skipped.is_some()) {
            readiness.findings.retain(|finding| finding.subject != class.schema.name);
        }
    }
    Ok(readiness)
}

/// The error for a source that is masked at capture.
pub fn masked_refusal() -> SourceError {
    SourceError::engine(Code::Usage, "the source", "it is masked at capture, and a journal would hold unmasked values")
        .advise("Register the database as a second, unmasked source, and protect that one continuously.")
}
