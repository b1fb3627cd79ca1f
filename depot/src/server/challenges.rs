//! Challenges peer depots to prove that they still have the packs for which they signed receipts.
//!
//! This depot picks one pack from a source's newest snapshot, and one from a random snapshot. For each pack, it:
//!
//! 1. asks the coordinator which depots have signed a receipt for the pack;
//! 2. requests from each of those depots the snapshot's manifest, and the pack's bytes at a random offset;
//! 3. compares the replies with its own copy. If the bytes differ, it verifies its own pack in full before it blames
//!    the peer.
//!
//! A challenge detects a peer that signed without storing the pack, had its storage rolled back, or serves a different
//! snapshot history. It does not detect a peer that lacks the pack but fetches the bytes from elsewhere fast enough.
//!
//! A challenge changes no data. Its findings go to the audit log for operators to act on.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, HeadHash, SourceId};
use strongroom_core::incident::{Incident, IncidentKind};
use strongroom_core::manifest::PackRef;
use strongroom_core::seal::VerifyingKey;

use super::arrivals::verify_manifest;
use super::{Assignment, Refusal, Server, beside, is_transient};
use crate::depot::Depot;
use crate::verify::scrub_pack;

/// Number of bytes that a challenge requests.
const CHALLENGE_BYTES: u64 = 64 << 10;
/// The maximum number of snapshots to search when looking for a pack to use in a challenge. A snapshot of unchanged
/// data adds no pack.
const SEARCH_DEPTH_MAX: usize = 64;

/// The result of a challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChallengeResult {
    /// The depot returned the correct bytes.
    Kept,
    /// The depot did not return the data for which it signed a receipt.
    Lost,
    /// The depot did not respond.
    Silent,
}

impl ChallengeResult {
    /// Returns the label value used in metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Lost => "lost",
            Self::Silent => "silent",
        }
    }
}

/// Whether an error counts as an unanswered challenge: the peer is unreachable, the error is transient, or the
/// coordinator denied the read.
const fn is_no_response(code: Code) -> bool {
    is_transient(code) || matches!(code, Code::DepotUnreachable | Code::GroupRefused)
}

impl Server {
    /// Challenges peer depots for bytes of a source. A peer is challenged only for packs for which it has signed a
    /// receipt.
    pub async fn challenge(
        &self,
        assignment: &Assignment,
        others: Vec<(DepotId, Depot)>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<(), Refusal> {
        let (stores, source, welcome) = (Arc::clone(&self.site.stores), assignment.source, assignment.welcome.clone());
        let drawn = beside(move || match stores.find(source, welcome.domain, welcome.signer.profile())? {
            Some(here) => Challenge::draw(&here, source, &welcome.signers(), entropy.as_ref()),
            None => Ok(Vec::new()),
        });
        for challenge in drawn.await?? {
            // Ask the coordinator who has signed a receipt before challenging the peers. In the opposite order, a peer
            // that stored the pack and signed between the two steps would be wrongly accused.
            let signers = self.site.group.signers_of(challenge.pack.pack).await?;
            for (depot, other) in others.iter().filter(|(depot, _)| signers.contains(depot)).cloned() {
                let asked = challenge.clone();
                let answered = beside(move || asked.send_to(&other)).await??;
                self.counters.count_challenge(depot, answered.unwrap_or(ChallengeResult::Lost));
                if let Err(kind) = answered {
                    let (pack, found) = (challenge.pack.pack, kind.word());
                    tracing::error!(
                        %source,
                        %depot,
                        %pack,
                        found,
                        finding = "copy_damaged",
                        "another depot lacks data for which it signed a receipt"
                    );
                    self.site.group.report(Incident::of_depot(kind, depot, source)).await;
                }
            }
        }
        Ok(())
    }
}

/// A challenge for peers, chosen from this depot's own copy.
#[derive(Clone)]
struct Challenge {
    here: Depot,
    signers: Vec<VerifyingKey>,
    place: (SourceId, u64),
    head: HeadHash,
    pack: PackRef,
    offset: u64,
}

impl Challenge {
    /// Chooses two challenges: one from a random snapshot, and one from the newest snapshot that added packs. The
    /// newest snapshot is the first that a depot loses if its storage is rolled back.
    fn draw(
        here: &Depot,
        source: SourceId,
        signers: &[VerifyingKey],
        entropy: &dyn Entropy,
    ) -> Result<Vec<Self>, Refusal> {
        let (mut places, mut drawn, forgotten) =
            (here.sequences(source)?, Vec::new(), here.tombstones(source)?.forgotten);
        // Skip forgotten snapshots, because a peer may delete their packs before this depot learns that they were
        // collected.
        places.retain(|sequence| !forgotten.contains(*sequence));
        let Some(any) = choose_random(&places, entropy)? else { return Ok(drawn) };
        for newest in BTreeSet::from([any, places.last().copied().unwrap_or(any)]) {
            for sequence in places.iter().rev().copied().filter(|place| *place <= newest).take(SEARCH_DEPTH_MAX) {
                let place = (source, sequence);
                let read = here.backend().read_manifest(source, sequence)?;
                // A corrupt manifest is left to the scrub.
                let Ok(manifest) = verify_manifest(signers, place, &read) else { continue };
                if let Some(pack) = choose_random(&manifest.head().packs_added, entropy)? {
                    let offset = random_below(pack.bytes.saturating_sub(CHALLENGE_BYTES) + 1, entropy)?;
                    drawn.push(Self {
                        here: here.clone(),
                        signers: signers.to_vec(),
                        place,
                        head: manifest.hash(),
                        pack,
                        offset,
                    });
                    break;
                }
            }
        }
        Ok(drawn)
    }

    /// Sends the challenge to a peer, and returns the result or the kind of incident. Fails if this depot's own copy is
    /// corrupt or unreadable.
    fn send_to(&self, other: &Depot) -> Result<Result<ChallengeResult, IncidentKind>, Refusal> {
        let ((source, sequence), PackRef { pack, bytes, root }) = (self.place, self.pack);
        let is_it =
            |given: &[u8]| verify_manifest(&self.signers, self.place, given).is_ok_and(|it| it.hash() == self.head);
        match other.backend().read_manifest(source, sequence) {
            Ok(given) if !is_it(&given) => return Ok(Err(IncidentKind::FalseCopy)),
            Err(error) if is_no_response(error.code()) => return Ok(Ok(ChallengeResult::Silent)),
            // A missing manifest is not an incident: the peer's receipt covers only packs, so the manifest may still be
            // in transit.
            _ => {}
        }
        let len = usize::try_from(bytes.min(CHALLENGE_BYTES)).unwrap_or_default();
        let own = self.here.backend().read_pack(pack, self.offset, len)?;
        Ok(match other.backend().read_pack(pack, self.offset, len) {
            Ok(given) if given == own => Ok(ChallengeResult::Kept),
            Ok(_) => match scrub_pack(self.here.backend().as_ref(), pack, Some(root))? {
                Some(finding) => return Err(Refusal::new(Code::Damaged, finding.to_string())),
                None => Err(IncidentKind::FalseCopy),
            },
            Err(error) if is_no_response(error.code()) => Ok(ChallengeResult::Silent),
            Err(_) => Err(IncidentKind::MissingCopy),
        })
    }
}

/// Returns a random number below `bound`, or 0 if `bound` is 0.
fn random_below(bound: u64, entropy: &dyn Entropy) -> Result<u64, Refusal> {
    let drawn = random_array(entropy).map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
    Ok(u64::from_be_bytes(drawn) % bound.max(1))
}

/// Returns a random element of `all`.
pub(super) fn choose_random<T: Clone>(all: &[T], entropy: &dyn Entropy) -> Result<Option<T>, Refusal> {
    Ok(usize::try_from(random_below(all.len() as u64, entropy)?).ok().and_then(|at| all.get(at)).cloned())
}
