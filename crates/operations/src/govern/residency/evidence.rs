//! Writes and verifies placement evidence: one line with the claimed placement, followed by an export of the audit log.
//!
//! The whole log is included, because only that proves that no event was left out.

use std::io::{BufRead, Read as _};
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::audit::export::{ExportVerifier, Report};
use strongroom_core::audit::{AuditEvent, Checkpoint, ExportLines, SignedCheckpoint, TrustedKeys};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_residency::history::{History, PlacementAt};

use crate::Client;
use crate::installation::coordinator::{Coordinator, audit};

/// How the first line begins.
pub(crate) const START: &[u8] = b"{\"schema\":\"strongroom.placement-evidence\"";

const SCHEMA_VERSION: u32 = 1;

/// Enough for tens of thousands of copies.
const CLAIM_BYTES_MAX: u64 = 16 << 20;

/// How often the checkpoint is read until it covers the newest event.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The first line.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    schema: String,
    schema_version: u32,
    placement: PlacementAt,
}

fn refuted(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Failure {
    Failure::because(Code::AuditRefuted, "the placement evidence is not valid", error)
}

/// Follows the first events of the coordinator's log.
pub(super) fn replay(coordinator: &mut Coordinator, mut history: History, count: u64) -> Result<PlacementAt, Failure> {
    let mut leaf = 0;
    loop {
        let page = coordinator.read("can't read the audit log", |rpc| audit::events(rpc, leaf, 0))?;
        for bytes in page.events.iter().take(usize::try_from(count - leaf).unwrap_or(usize::MAX)) {
            history.observe(leaf, &AuditEvent::decode(bytes).map_err(refuted)?);
            leaf += 1;
        }
        if !page.has_more || page.events.is_empty() || leaf == count {
            return Ok(history.finish());
        }
    }
}

/// Writes the evidence to a new file, once a signed checkpoint covers all present events.
pub(super) fn write(
    client: &Client,
    coordinator: &mut Coordinator,
    history: History,
    path: &Path,
) -> Result<PlacementAt, Failure> {
    let (mut standing, began) = (audit::signed(coordinator)?, client.clock.monotonic());
    let wanted = standing.events;
    let size = loop {
        let size = SignedCheckpoint::parse(&standing.checkpoint).map_err(refuted)?.unverified().head().size.0;
        if size >= wanted {
            break size;
        }
        if client.clock.monotonic().since(began) >= client.location.timeout {
            let failure = Failure::new(Code::Busy, "the newest events of the audit log are not signed yet");
            return Err(failure.advise("Try again in ten seconds, and check `strongroom status`."));
        }
        coordinator.pause(POLL_INTERVAL);
        standing = audit::signed(coordinator)?;
    };
    let placement = replay(coordinator, history, size)?;
    let claim = Claim { schema: "strongroom.placement-evidence".to_owned(), schema_version: SCHEMA_VERSION, placement };
    let line = serde_json::to_string(&claim).attempt(|| "the evidence can't be written")? + "\n";
    audit::to_file_after(&line, path, coordinator, &standing).map(|_| claim.placement)
}

/// Checks the log, and that the claim follows from it.
pub(crate) fn verify(
    mut file: impl BufRead,
    trusted: &TrustedKeys,
    earlier: &[Checkpoint],
) -> Result<(Report, PlacementAt), Failure> {
    let (mut line, unreadable) = (String::new(), || "the evidence can't be read");
    file.by_ref().take(CLAIM_BYTES_MAX).read_line(&mut line).attempt(unreadable)?;
    let Claim { schema_version, placement: claimed, .. } = serde_json::from_str(&line).map_err(refuted)?;
    if schema_version != SCHEMA_VERSION {
        return Err(Failure::new(
            Code::UnknownFormat,
            format!("the evidence has the unknown version {schema_version}"),
        ));
    }
    let at = WallTime::parse(&claimed.at).ok_or_else(|| refuted("its time is malformed"))?;
    let (mut verifier, mut history) =
        (ExportVerifier::extending(trusted, earlier), History::new(claimed.source_id, at));
    for line in ExportLines::new(file) {
        if let Some((leaf, event)) = verifier.push_event(&line.attempt(unreadable)?).map_err(refuted)? {
            history.observe(leaf.0, &event);
        }
    }
    let report = verifier.finish().map_err(refuted)?;
    if history.finish() != claimed {
        return Err(refuted("the placement that it claims does not follow from its audit log"));
    }
    Ok((report, claimed))
}
