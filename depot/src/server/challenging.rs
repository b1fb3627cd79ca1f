//! Whether other depots still have what they have signed for.
//!
//! ```text
//!   the newest snapshot, and one drawn at random ─► one of its packs ─► the group: who has signed for it?
//!                                                     ─► of each: the same manifest? the same bytes, at a place drawn at random?
//! ```
//!
//! Owns the draw and the comparison. It finds a depot that signed and stored nothing, was rolled back, or shows another history,
//! and not one that gets the bytes elsewhere in time. Where bytes differ, this depot reads its own copy to the end before it says who
//! is wrong. It changes nothing: what is found goes into the audit log, for people to act upon.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, HeadHash, SourceId};
use strongroom_core::incident::{Incident, IncidentKind};
use strongroom_core::manifest::PackRef;
use strongroom_core::seal::VerifyingKey;

use super::arrivals::verify_manifest;
use super::{Charge, Refusal, Server, beside, is_passing};
use crate::depot::Depot;
use crate::verify::scrub_pack;

/// Bytes that are asked for at once.
const ASKED_BYTES: u64 = 64 << 10;
/// Snapshots that are looked through for one that brought a pack: where nothing changed, none did.
const PASSED_OVER_MAX: usize = 64;

/// What came of asking a depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Possession {
    /// It has the bytes.
    Kept,
    /// It does not give what it has signed for.
    Lost,
    /// It did not answer.
    Silent,
}

impl Possession {
    /// The word for it in metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Lost => "lost",
            Self::Silent => "silent",
        }
    }
}

/// Whether nobody answered, or somebody who may answer later, or who is told by the group not to.
const fn is_silence(code: Code) -> bool {
    is_passing(code) || matches!(code, Code::DepotUnreachable | Code::GroupRefused)
}

impl Server {
    /// Asks the others for some bytes of a source. Nobody is asked for what it has not signed for.
    pub async fn challenge(
        &self,
        charge: &Charge,
        others: Vec<(DepotId, Depot)>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<(), Refusal> {
        let (stores, source, welcome) = (Arc::clone(&self.site.stores), charge.source, charge.welcome.clone());
        let drawn = beside(move || match stores.find(source, welcome.domain, welcome.signer.profile())? {
            Some(here) => Challenge::draw(&here, source, &welcome.signers(), entropy.as_ref()),
            None => Ok(Vec::new()),
        });
        for challenge in drawn.await?? {
            // First the group, then the depot: one that signs in between is not taken for a liar.
            let signers = self.site.group.signers_of(challenge.pack.pack).await?;
            for (depot, other) in others.iter().filter(|(depot, _)| signers.contains(depot)).cloned() {
                let asked = challenge.clone();
                let answered = beside(move || asked.put_to(&other)).await??;
                self.tally.challenged(depot, answered.unwrap_or(Possession::Lost));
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

/// What others are asked for, out of what is here.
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
    /// One for the newest snapshot that brought packs, which is the first that a depot lacks when it was rolled back, and one for any.
    fn draw(
        here: &Depot,
        source: SourceId,
        signers: &[VerifyingKey],
        entropy: &dyn Entropy,
    ) -> Result<Vec<Self>, Refusal> {
        let (mut places, mut drawn, forgotten) =
            (here.sequences(source)?, Vec::new(), here.tombstones(source)?.forgotten);
        // Another depot may delete the packs of a forgotten snapshot before this one knows.
        places.retain(|sequence| !forgotten.contains(*sequence));
        let Some(any) = one_of(&places, entropy)? else { return Ok(drawn) };
        for newest in BTreeSet::from([any, places.last().copied().unwrap_or(any)]) {
            for sequence in places.iter().rev().copied().filter(|place| *place <= newest).take(PASSED_OVER_MAX) {
                let place = (source, sequence);
                let read = here.backend().read_manifest(source, sequence)?;
                // The scrub looks after one that has rotted.
                let Ok(manifest) = verify_manifest(signers, place, &read) else { continue };
                if let Some(pack) = one_of(&manifest.head().packs_added, entropy)? {
                    let offset = below(pack.bytes.saturating_sub(ASKED_BYTES) + 1, entropy)?;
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

    /// What came of asking a depot, or what it was caught at. Fails where the copy here is no measure.
    fn put_to(&self, other: &Depot) -> Result<Result<Possession, IncidentKind>, Refusal> {
        let ((source, sequence), PackRef { pack, bytes, root }) = (self.place, self.pack);
        let is_it =
            |given: &[u8]| verify_manifest(&self.signers, self.place, given).is_ok_and(|it| it.hash() == self.head);
        match other.backend().read_manifest(source, sequence) {
            Ok(given) if !is_it(&given) => return Ok(Err(IncidentKind::FalseCopy)),
            Err(error) if is_silence(error.code()) => return Ok(Ok(Possession::Silent)),
            // Receipts are for packs: the manifest may still be on its way.
            _ => {}
        }
        let len = usize::try_from(bytes.min(ASKED_BYTES)).unwrap_or_default();
        let own = self.here.backend().read_pack(pack, self.offset, len)?;
        Ok(match other.backend().read_pack(pack, self.offset, len) {
            Ok(given) if given == own => Ok(Possession::Kept),
            Ok(_) => match scrub_pack(self.here.backend().as_ref(), pack, Some(root))? {
                Some(finding) => return Err(Refusal::new(Code::Damaged, finding.to_string())),
                None => Err(IncidentKind::FalseCopy),
            },
            Err(error) if is_silence(error.code()) => Ok(Possession::Silent),
            Err(_) => Err(IncidentKind::MissingCopy),
        })
    }
}

/// A random number below a bound; zero where that is.
fn below(bound: u64, entropy: &dyn Entropy) -> Result<u64, Refusal> {
    let drawn = random_array(entropy).map_err(|error| Refusal::new(Code::Internal, error.to_string()))?;
    Ok(u64::from_be_bytes(drawn) % bound.max(1))
}

/// One of some things, at random.
pub(super) fn one_of<T: Clone>(all: &[T], entropy: &dyn Entropy) -> Result<Option<T>, Refusal> {
    Ok(usize::try_from(below(all.len() as u64, entropy)?).ok().and_then(|at| all.get(at)).cloned())
}
