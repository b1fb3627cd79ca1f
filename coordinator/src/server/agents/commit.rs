//! Builds a commit command from a signed manifest head.
//!
//! Validates the head, whichever host submits it: it must be signed with the source's key and name the source's home
//! domain. [`CommitSnapshot::of_head`] converts a valid head into the command.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{SourceId, UploadId};
use strongroom_core::incident::IncidentKind;
use strongroom_core::manifest::{ManifestHead, SignedHead};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::{Interval, WallTime};
use strongroom_proto::agents::v1::CommitSnapshotRequest;
use strongroom_proto::common::v1::Failure;
use strongroom_retention::elapsed_ms;

use crate::server::engine::Engine;
use crate::server::failure::rejected;
use crate::server::incidents::DetectedIncident;
use crate::server::remedy::remedy;
use crate::server::requests::{fixed, look};
use crate::state::base::bytes::PublicKey;
use crate::state::catalog::snapshots::{CommitSnapshot, CommittingUpload};
use crate::state::registry::sources::SourceRow;
use crate::state::request::REQUEST_BYTES_MAX;
use crate::state::{query, retention};

/// The maximum size of a signed manifest head. The Raft log entry that commits a head is about as large as the head, so
/// the size limit for entries applies.
const SIGNED_HEAD_BYTES_MAX: usize = REQUEST_BYTES_MAX;
/// How far a manifest head's timestamp may be off before it is reported as false: five minutes. Smaller differences are
/// reported as clock skew.
const TIME_OFF_US_MAX: i64 = 5 * 60 * 1_000_000;

/// The source that a head claims to belong to. The head is not verified yet.
pub(crate) fn claimed_source(signed_head: &[u8]) -> Result<SourceId, Failure> {
    if signed_head.len() > SIGNED_HEAD_BYTES_MAX {
        return Err(rejected("too-long", "the manifest head exceeds the size limit of a log entry"));
    }
    let claimed = SignedHead::claimed_source(signed_head);
    claimed.map_err(|error| rejected("bad-head", &error.to_string()))
}

/// Converts a signed head into a commit command.
pub(super) fn command(
    asked: &CommitSnapshotRequest,
    signed: &SignedHead,
    now: WallTime,
) -> Result<CommitSnapshot, Failure> {
    let (head, upload) = (signed.head(), UploadId(fixed(&asked.upload, "an upload's id")?));
    let by = CommittingUpload { source: head.source, upload, epoch: asked.epoch };
    let age_ms = snapshot_age_ms(asked.cut_age_ms, head.started, head.interval, now);
    Ok(CommitSnapshot::of_head(head, signed.manifest_bytes(), by, age_ms))
}

/// The age by which the catalog dates a snapshot. The agent's figure holds if its clock is wrong by a constant, but
/// not if a clock has jumped since the snapshot. A start that the measured interval confirms then takes its place.
fn snapshot_age_ms(reported_ms: u64, started: WallTime, interval: Option<Interval>, now: WallTime) -> u64 {
    let is_confirmed = interval.is_some_and(|it| !is_later(it.lo, started) && !is_later(started, it.hi));
    let reported = WallTime(now.0.saturating_sub_unsigned(reported_ms.saturating_mul(1_000)));
    let has_jumped = is_later(started, reported) || is_later(reported, started);
    if is_confirmed && has_jumped && !is_later(started, now) { elapsed_ms(started, now) } else { reported_ms }
}

const fn is_later(one: WallTime, other: WallTime) -> bool {
    one.0.saturating_sub(other.0) > TIME_OFF_US_MAX
}

/// Detects a head that is dated in the future, or before the previous snapshot. The head is still accepted: a wrong
/// clock must not stop backups, and snapshots are ordered by their position in the chain.
pub(super) fn false_time(
    head: &ManifestHead,
    cut_age_ms: u64,
    before: Option<WallTime>,
    now: WallTime,
) -> Option<DetectedIncident> {
    let (lo, hi) = head.interval.map_or((head.started, head.started), |interval| (interval.lo, interval.hi));
    if is_later(lo.max(head.started), now) {
        return Some(DetectedIncident(IncidentKind::FalseTime, "postdated"));
    }
    // The snapshot age that the agent reports (`cut_age_ms`) must agree with the head's date too, because the next
    // snapshot's head is checked against the time derived from that age.
    if is_later(head.started, WallTime(now.0.saturating_sub_unsigned(cut_age_ms.saturating_mul(1_000)))) {
        return Some(DetectedIncident(IncidentKind::FalseTime, "misdated"));
    }
    is_later(before?, hi.min(head.started)).then_some(DetectedIncident(IncidentKind::FalseTime, "backdated"))
}

/// Verifies that a head is signed by the source and belongs to the source's home domain.
pub(crate) fn verify(signed_head: &[u8], source: SourceId, row: &SourceRow) -> Result<SignedHead, Failure> {
    let bad = |message: &str| rejected("bad-head", message);
    let (_, key) = key_of(&row.facts.signer).ok_or_else(|| bad("the source's key is invalid"))?;
    let signed = SignedHead::verify(signed_head, &key).map_err(|error| bad(&error.to_string()))?;
    let head = signed.head();
    let is_its = head.source == source && head.scope.domain == row.facts.domain;
    if is_its { Ok(signed) } else { Err(bad("the manifest head belongs to another source or home domain")) }
}

/// Parses a public key. Its length determines the cipher suite.
pub(crate) fn key_of(bytes: &PublicKey) -> Option<(CipherSuite, VerifyingKey)> {
    let key = VerifyingKey::read(bytes.as_bytes()).ok()?;
    Some((key.profile(), key))
}

/// Refuses a manifest head whose sequence number is that of a deleted snapshot that was pruned from the catalog.
/// Without the catalog entry, the coordinator can't check whether the head belongs to that snapshot.
pub(super) async fn refuse_pruned(engine: &Engine, head: &ManifestHead) -> Result<(), Failure> {
    let (source, sequence) = (head.source, head.sequence);
    if look(engine, move |rows| retention::pruned(rows, source).map(Ok)).await?.contains(sequence) {
        return Err(rejected(
            "chain-pruned",
            &format!("snapshot number {sequence} of the source was deleted by retention"),
        ));
    }
    Ok(())
}

/// Explains a `chain-broken` refusal if the agent is behind the catalog, for example because its host was restored from
/// an image. An agent that is ahead only has to wait until the depots have registered the snapshots in between.
pub(super) async fn explain_fork(engine: &Engine, head: &ManifestHead, failure: Failure) -> Failure {
    if failure.code != "chain-broken" {
        return failure;
    }
    let source = head.source;
    match look(engine, move |rows| query::head(rows, &source).map(Ok)).await {
        Ok(Some(newest)) if head.sequence <= newest.sequence.saturating_add(1) => Failure {
            message: "the source has snapshots that are unknown to this agent".to_owned(),
            remedy: remedy("chain-pruned").to_owned(),
            ..failure
        },
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const NOW: WallTime = WallTime(1_800_000_000_000_000);

    fn ago(ms: u64) -> WallTime {
        WallTime(NOW.0.saturating_sub_unsigned(ms * 1_000))
    }

    fn at(time: WallTime) -> Interval {
        Interval { lo: time, hi: time }
    }

    #[test]
    fn a_jump_of_a_clock_before_the_commit_does_not_move_the_snapshot() {
        assert_eq!(snapshot_age_ms(4 * DAY_MS + 8_000, ago(8_000), Some(at(ago(7_900))), NOW), 8_000);
        assert_eq!(snapshot_age_ms(0, ago(DAY_MS), Some(at(ago(DAY_MS))), NOW), DAY_MS);
    }

    #[test]
    fn the_reported_age_holds_without_contrary_evidence() {
        let tomorrow = strongroom_retention::later(NOW, DAY_MS);
        for (started, interval) in [
            (ago(60_000), Some(at(ago(60_000)))),
            (ago(DAY_MS), Some(at(ago(8_000)))),
            (ago(DAY_MS), None),
            (tomorrow, Some(at(tomorrow))),
        ] {
            assert_eq!(snapshot_age_ms(8_000, started, interval, NOW), 8_000, "{started} in {interval:?}");
        }
    }
}
