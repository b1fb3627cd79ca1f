//! A commit, out of the head that its source signed.
//!
//! Owns the checks on the way, whoever brings the head: the source's key decides whether a head is believed, and its home domain must be the
//! source's. What a head then comes to, [`CommitSnapshot::of_head`] says.

use strongroom_core::digest::Profile;
use strongroom_core::id::{SourceId, UploadId};
use strongroom_core::incident::IncidentKind;
use strongroom_core::manifest::{ManifestHead, SignedHead};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_proto::agents::v1::CommitSnapshotRequest;
use strongroom_proto::common::v1::Failure;

use crate::server::asking::{fixed, look};
use crate::server::engine::Engine;
use crate::server::failure::rejected;
use crate::server::incidents::Noticed;
use crate::state::base::bytes::PublicKey;
use crate::state::catalog::snapshots::{Bringing, CommitSnapshot};
use crate::state::registry::sources::SourceRow;
use crate::state::request::REQUEST_BYTES_MAX;
use crate::state::retention;

/// Longest signed head: the entry made of it is about as long, and the log takes no longer one.
const SIGNED_HEAD_BYTES_MAX: usize = REQUEST_BYTES_MAX;
/// Five minutes: clocks that are less wrong are told of as clocks.
const TIME_OFF_US_MAX: i64 = 5 * 60 * 1_000_000;

/// The source that a head claims to be of. Nothing of it is believed yet.
pub(crate) fn claimed_source(signed_head: &[u8]) -> Result<SourceId, Failure> {
    if signed_head.len() > SIGNED_HEAD_BYTES_MAX {
        return Err(rejected("too-long", "the manifest head exceeds the size limit of a log entry"));
    }
    let claimed = SignedHead::claimed_source(signed_head);
    claimed.map_err(|error| rejected("bad-head", &error.to_string()))
}

/// The command that a signed head comes to.
pub(super) fn command(asked: &CommitSnapshotRequest, signed: &SignedHead) -> Result<CommitSnapshot, Failure> {
    let source = signed.head().source;
    let by = Bringing { source, upload: UploadId(fixed(&asked.upload, "an upload's id")?), epoch: asked.epoch };
    Ok(CommitSnapshot::of_head(signed.head(), signed.manifest_bytes(), by, asked.cut_age_ms))
}

/// Notices a head that claims a time which has not come, or one before the cut that it follows. It is taken all the same: a wrong
/// clock stops no backup, and a snapshot's place is that in the chain.
pub(super) fn false_time(
    head: &ManifestHead,
    cut_age_ms: u64,
    before: Option<WallTime>,
    now: WallTime,
) -> Option<Noticed> {
    let (lo, hi) = head.interval.map_or((head.started, head.started), |interval| (interval.lo, interval.hi));
    let is_later = |one: WallTime, other: WallTime| one.0.saturating_sub(other.0) > TIME_OFF_US_MAX;
    if is_later(lo.max(head.started), now) {
        return Some(Noticed(IncidentKind::FalseTime, "postdated"));
    }
    // The next head is held against the age of this one.
    if is_later(head.started, WallTime(now.0.saturating_sub_unsigned(cut_age_ms.saturating_mul(1_000)))) {
        return Some(Noticed(IncidentKind::FalseTime, "misdated"));
    }
    is_later(before?, hi.min(head.started)).then_some(Noticed(IncidentKind::FalseTime, "backdated"))
}

/// A head that a source has signed, within its home domain.
pub(crate) fn verify(signed_head: &[u8], source: SourceId, row: &SourceRow) -> Result<SignedHead, Failure> {
    let bad = |message: &str| rejected("bad-head", message);
    let (_, key) = key_of(&row.facts.signer).ok_or_else(|| bad("the source's key is invalid"))?;
    let signed = SignedHead::verify(signed_head, &key).map_err(|error| bad(&error.to_string()))?;
    let head = signed.head();
    let is_its = head.source == source && head.scope.domain == row.facts.domain;
    if is_its { Ok(signed) } else { Err(bad("the manifest head belongs to another source or home domain")) }
}

/// The key that belongs to these bytes; its length says of which profile it is.
pub(crate) fn key_of(bytes: &PublicKey) -> Option<(Profile, VerifyingKey)> {
    let key = VerifyingKey::read(bytes.as_bytes()).ok()?;
    Some((key.profile(), key))
}

/// Refuses a head with the sequence number of a pruned snapshot. The catalog can't tell whether it is the same one.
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
