//! Checks whether this host remembers the newest snapshots of its sources: without that, no next one can follow them.

use strongroom_model::text;

use super::Check;
use super::checks::failed;
use super::coordinator::OwnSource;
use crate::room::Room;

const NAME: &str = "ledger";

/// Runs the checks over the sources of which this host keeps what it needs.
pub(super) fn checks(room: &Room, sources: &[OwnSource]) -> Vec<Check> {
    let mut checks = Vec::new();
    let kept: Vec<&OwnSource> = sources.iter().filter(|source| matches!(room.kept(source.id), Ok(Some(_)))).collect();
    for OwnSource { name, id, .. } in &kept {
        if room.has_undelivered(*id).unwrap_or_default() {
            // The checkpoint is ahead of the depot until the next backup.
            continue;
        }
        let look = || room.recall(*id, name).map_or_else(Some, |recalled| recalled.fault(name));
        // A run that ends between the looks at ledger and depot makes them differ, and not for long.
        let fault = look().and_then(|_| look());
        checks.extend(fault.map(|fault| failed(NAME, &fault)));
    }
    if checks.is_empty() && !kept.is_empty() {
        let sources = text::plural(kept.len() as u64, "source", "sources");
        checks.push(Check::ok(NAME, format!("this host has valid checkpoints for its {sources}")));
    }
    checks
}
