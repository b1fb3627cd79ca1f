//! `audit export` and `audit checkpoint`.

use std::io::{BufWriter, Write};

use serde::Serialize;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::audit::{signed, stream, to_file, write};

use crate::app::App;
use crate::args::audit::AuditExport;
use crate::args::coordinator::Cluster;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::stdout_sink;

/// What was exported, for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ExportedDocument<'a> {
    origin: &'a str,
    events: u64,
    file: String,
    /// Public keys of the members that signed. Compare them with keys from another source.
    keys: &'a [String],
}

/// Prints the newest checkpoint, as it was signed.
pub(super) fn newest(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let standing = signed(&mut Coordinator::open(&app.at(cluster))?)?;
    write(&mut stdout_sink(), &standing.checkpoint)?;
    Ok(Exit::Done)
}

/// Exports the log.
pub(super) fn run(options: &AuditExport, app: &App) -> Result<Exit, Failure> {
    let mut group = Coordinator::open(&app.at(&options.cluster))?;
    let standing = signed(&mut group)?;
    let Some(path) = &options.output else {
        let mut out = BufWriter::new(stdout_sink());
        stream(&mut group, &standing, &mut out)?;
        return out.flush().attempt(|| "the export can't be written").map(|()| Exit::Done);
    };
    let events = to_file(path, &mut group, &standing)?;
    app.output.result(format!("Wrote {events} events to {}.", path.display()));
    let (origin, file) = (standing.origin.as_str(), path.display().to_string());
    app.output.document(Schema::AuditExported, &ExportedDocument { origin, events, file, keys: &standing.keys });
    Ok(Exit::Done)
}
