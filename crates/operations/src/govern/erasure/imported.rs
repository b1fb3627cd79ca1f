//! Warns that the erasures of a live source do not cover its imported dumps, which are a source of their own.
//!
//! Nothing records which live source a dump came from, so every candidate is named.

use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SourceRow;

use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};

/// Names the sources of imported dumps when an erasure is added to another source.
pub(super) fn warn_of_dumps(client: &Client, erased: &SourceRow) -> Result<(), Failure> {
    let sources = Coordinator::look(client)?.sources()?;
    let others = sources.values().filter(|it| it.is_imported && it.source != erased.source);
    for name in others.map(rows::name) {
        client.warn(format!(
            "this erasure does not cover the imported dumps in {name}. If they contain the person, also run \
             `strongroom erasure add {name} RECORD --reason TEXT`"
        ));
    }
    Ok(())
}

/// Names the other sources with active erasures when dumps are imported into `source`.
pub(crate) fn warn_of_erasures(client: &Client, source: &str) -> Result<(), Failure> {
    let mut coordinator = Coordinator::look(client)?;
    for (name, row) in coordinator.sources()?.iter().filter(|(name, _)| *name != source) {
        if coordinator.erasures(row)?.active().next().is_some() {
            client.warn(format!(
                "the erasures of {name} do not cover {source}. If these are dumps of the same database, add each one \
                 in `strongroom erasure ls {name}` to {source} after the import"
            ));
        }
    }
    Ok(())
}
