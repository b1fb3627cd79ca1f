//! Checks that each source's checkpoint matches its newest snapshot, which the next backup requires.

use strongroom_model::text;

use super::Check;
use super::checks::failed;
use super::coordinator::OwnSource;
use crate::room::Room;

const NAME: &str = "ledger";

/// Checks the sources that have usable state on this host.
pub(super) fn checks(room: &Room, sources: &[OwnSource]) -> Vec<Check> {
    let mut checks = Vec::new();
    let kept: Vec<&OwnSource> =
        sources.iter().filter(|source| matches!(room.stored_source(source.id), Ok(Some(_)))).collect();
    for OwnSource { name, id, .. } in &kept {
        if room.has_undelivered(*id).unwrap_or_default() {
            // The checkpoint is ahead of the depot until the next backup.
            continue;
        }
        let look =
            || room.checkpoint_status(*id, name).map_or_else(Some, |checkpoint_status| checkpoint_status.fault(name));
        // A run that ends between reading the checkpoint and reading the depot causes a transient mismatch.
        let fault = look().and_then(|_| look());
        checks.extend(fault.map(|fault| failed(NAME, &fault)));
    }
    if checks.is_empty() && !kept.is_empty() {
        let sources = text::plural(kept.len() as u64, "source", "sources");
        checks.push(Check::ok(NAME, format!("this host has valid checkpoints for its {sources}")));
    }
    checks
}
