//! `audit …`: check, prove and export the log of what was asked for.

pub(crate) mod export;
mod show;
mod verify;

use strongroom_core::audit::LeafIndex;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::{Coordinator, audit};

use crate::app::App;
use crate::args::audit::{AuditProve, AuditVerb};
use crate::exit::Exit;
use crate::render::stdout_sink;

/// Runs a verb.
pub(super) fn run(verb: &AuditVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        AuditVerb::Verify(options) => verify::run(options, app),
        AuditVerb::Show(options) => show::run(options, app),
        AuditVerb::Prove(options) => prove(options, app),
        AuditVerb::Export(options) => export::run(options, app),
        AuditVerb::Checkpoint(options) => export::newest(&options.cluster, app),
    }
}

fn prove(options: &AuditProve, app: &App) -> Result<Exit, Failure> {
    let leaf = options.leaf;
    if let Some(export) = &options.from {
        let proof = strongroom_operations::govern::audit::prove_from(export, LeafIndex(leaf), &options.key)?;
        audit::write(&mut stdout_sink(), &proof)?;
        return Ok(Exit::Done);
    }
    let mut group = Coordinator::open(&app.at(&options.cluster))?;
    let proof = audit::prove(&mut group, leaf)?;
    // The document is one line in a form of its own, whoever reads it.
    audit::write(&mut stdout_sink(), &proof)?;
    Ok(Exit::Done)
}
