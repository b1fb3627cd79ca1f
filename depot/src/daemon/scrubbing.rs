//! Every byte is read again within thirty days, and what has rotted is replaced.
//!
//! ```text
//!   the ids of packs in 256 slices ─► each slice of all sources in its part of the thirty days ─► damaged? ─► another's copy
//! ```
//!
//! Owns the pace, and one small file that says how far the round is. A depot that was off goes faster until it is back in time.
//! What manifests name and is gone counts as damaged. Where no other depot has a copy, the damaged pack stays as it is: most of
//! it can still be read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_core::manifest::{PackRef, Predecessor};
use strongroom_core::time::WallTime;
use strongroom_host::Home;
use strongroom_platform::clock::{Clock, pause};

use super::stores::Sources;
use crate::depot::{Depot, DepotError};
use crate::server::{Damage, Upkeep};
use crate::verify::scrub_pack;

/// A round over all packs.
const ROUND: Duration = Duration::from_hours(24 * 30);
/// Parts of a round, by the first byte of a pack's id.
const SLICES: u32 = 256;
/// How far the round is.
const FILE: &str = "scrub.json";
/// How soon it is tried again to replace what is damaged.
const MEND_AGAIN: Duration = Duration::from_mins(10);
/// How long the disk rests after each pack: 20 MB/s are the scrub's at most, and no rest is longer.
const BYTES_PER_US: u64 = 20;
const BREATH_MAX: Duration = Duration::from_secs(3);

/// How far a round is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Round {
    begun: WallTime,
    slice: u32,
}

impl Round {
    /// The round that a file tells of, or a new one. A clock that went back begins anew, too.
    fn read(text: Option<&str>, now: WallTime) -> Self {
        let kept = text.and_then(|text| serde_json::from_str::<Self>(text).ok());
        kept.filter(|kept| kept.begun <= now && kept.slice < SLICES).unwrap_or(Self { begun: now, slice: 0 })
    }

    /// How long to wait before the next slice.
    fn wait(&self, now: WallTime) -> Duration {
        let due = self.begun.0.saturating_add(micros(ROUND / SLICES * self.slice));
        // A clock that was put back a year does not stop the scrub for one.
        Duration::from_micros(u64::try_from(due.saturating_sub(now.0)).unwrap_or_default()).min(ROUND / SLICES)
    }

    /// The round once a slice was read.
    const fn next(self, now: WallTime) -> Self {
        match self.slice + 1 {
            SLICES => Self { begun: now, slice: 0 },
            slice => Self { slice, ..self },
        }
    }
}

fn micros(length: Duration) -> i64 {
    i64::try_from(length.as_micros()).unwrap_or(i64::MAX)
}

/// What is to be replaced, by source.
type Damaged = BTreeMap<SourceId, Damage>;

/// Reads everything again, round after round.
pub(super) async fn keep_sound(home: &Home, sources: &Arc<Sources>, upkeep: &Upkeep, clock: &dyn Clock) {
    let kept = home.read_if_there(FILE).ok().flatten();
    let mut round = Round::read(kept.as_deref(), clock.wall());
    let mut damaged = Damaged::new();
    loop {
        let wait = round.wait(clock.wall());
        if !damaged.is_empty() {
            pause(wait.min(MEND_AGAIN)).await;
            damaged = mend(upkeep, damaged).await;
        }
        if round.wait(clock.wall()) > Duration::ZERO {
            pause(round.wait(clock.wall()).min(MEND_AGAIN)).await;
            continue;
        }
        let all = Arc::clone(sources);
        for (source, depot) in beside(move || all.all()).await.unwrap_or_default() {
            let damage = damaged.entry(source).or_default();
            scrub_slice(source, depot.clone(), round.slice, damage).await;
            if !damage.manifests.is_empty() {
                // The packs that they name have not been read.
                *damage = mend(upkeep, [(source, damage.clone())].into()).await.remove(&source).unwrap_or_default();
                scrub_slice(source, depot, round.slice, damage).await;
            }
        }
        damaged.retain(|_, damage| damage.files() > 0);
        round = round.next(clock.wall());
        let noted = serde_json::to_string(&round).map(|text| home.write(FILE, &text));
        if !matches!(noted, Ok(Ok(()))) {
            tracing::warn!("how far the scrub is can't be written down");
        }
    }
}

/// Does what waits for a disk; nothing if it broke off by a defect.
async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    tokio::task::spawn_blocking(work).await.ok()
}

/// Reads a slice of a source's files, and notes those that are damaged, or that manifests name and are gone.
async fn scrub_slice(source: SourceId, depot: Depot, slice: u32, damage: &mut Damage) {
    let looked = depot.clone();
    let (named, rotten) = match beside(move || read_manifests(&looked, source, slice)).await {
        Some(Ok(read)) => read,
        Some(Err(error)) => return tracing::error!(%source, %error, "the manifests of a source can't be listed"),
        None => return,
    };
    damage.manifests.extend(rotten);
    damage.packs.retain(|pack| !is_in(slice, pack));
    for pack in named {
        let backend = Arc::clone(depot.backend());
        let scrubbed = beside(move || scrub_pack(backend.as_ref(), pack.pack, Some(pack.root))).await;
        match scrubbed {
            Some(Ok(Some(finding))) => {
                tracing::error!(%source, %finding, "a pack has rotted");
                damage.packs.push(pack);
            }
            // A copy is proven before it takes the place of this one, so it does no harm if the disk comes to itself.
            Some(Err(error)) => {
                tracing::error!(%source, pack = %pack.pack, %error, "a pack can't be read");
                damage.packs.push(pack);
            }
            Some(Ok(None)) | None => {}
        }
        // Others want the disk, too.
        pause(Duration::from_micros(pack.bytes / BYTES_PER_US).min(BREATH_MAX)).await;
    }
}

fn is_in(slice: u32, pack: &PackRef) -> bool {
    u32::from(pack.pack.0[0]) == slice
}

/// The packs of a slice that the manifests of a source name, and the places of manifests that have rotted. Those of the slice,
/// and those that name its packs, are checked to the last byte.
fn read_manifests(depot: &Depot, source: SourceId, slice: u32) -> Result<(Vec<PackRef>, Vec<u64>), DepotError> {
    let keyring = depot.read_keyring().unwrap_or_else(|error| {
        tracing::error!(%source, %error, "a keyring has rotted: move it away, and the agent brings it again");
        None
    });
    let (mut named, mut rotten) = (BTreeMap::new(), Vec::new());
    for sequence in depot.sequences(source)? {
        let read = depot.read_manifest(source, sequence).and_then(|manifest| {
            let packs = manifest.claimed_head().packs_added.iter().filter(|pack| is_in(slice, pack));
            let packs: Vec<PackRef> = packs.copied().collect();
            let is_due = !packs.is_empty() || sequence % u64::from(SLICES) == u64::from(slice);
            if let Some(keyring) = keyring.as_ref().filter(|_| is_due) {
                manifest.verify(keyring.signers(source), Predecessor::Unchecked)?;
            }
            Ok(packs)
        });
        match read {
            Ok(packs) => {
                named.extend(packs.into_iter().map(|it| (it.pack, it)));
            }
            Err(error) => {
                tracing::error!(%source, sequence, %error, "a manifest has rotted");
                rotten.push(sequence);
            }
        }
    }
    Ok((named.into_values().collect(), rotten))
}

/// Has others' copies take the place of what is damaged; gives what is left.
async fn mend(upkeep: &Upkeep, mut damaged: Damaged) -> Damaged {
    let Ok(charges) = upkeep.group.charges().await else { return damaged };
    let mut left = Damaged::new();
    for charge in charges {
        let Some(damage) = damaged.remove(&charge.source) else { continue };
        let (source, count) = (charge.source, damage.files());
        let others = upkeep.neighbours.holders(&charge);
        match upkeep.server.mend(charge, others, damage.clone()).await {
            Ok(hopeless) if hopeless.files() == 0 => {
                tracing::warn!(%source, files = count, "damaged files were replaced by copies of other depots");
            }
            Ok(hopeless) => {
                tracing::error!(%source, files = hopeless.files(), "no other depot has a copy of files that are damaged here");
                left.insert(source, hopeless);
            }
            Err(refusal) => {
                tracing::info!(%source, %refusal, "damaged files can't be replaced yet");
                left.insert(source, damage);
            }
        }
    }
    for source in damaged.keys() {
        tracing::error!(%source, "packs are damaged of a source that this depot is not to hold any more");
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(days: i64) -> WallTime {
        WallTime(days * 24 * 3_600 * 1_000_000)
    }

    #[test]
    fn a_round_takes_thirty_days_and_one_that_is_late_does_not_wait() {
        let mut round = Round::read(None, at(100));
        assert_eq!(round.wait(at(100)), Duration::ZERO);
        for _ in 0..128 {
            round = round.next(at(100));
        }
        assert_eq!(round.wait(at(100)), ROUND / SLICES);
        let kept = serde_json::to_string(&round).unwrap();
        assert_eq!(Round::read(Some(&kept), at(116)), round);
        assert_eq!(round.wait(at(116)), Duration::ZERO);
        for _ in 128..SLICES {
            round = round.next(at(117));
        }
        assert_eq!(round, Round { begun: at(117), slice: 0 });
    }

    #[test]
    fn a_file_that_makes_no_sense_begins_a_new_round() {
        let new = Round { begun: at(5), slice: 0 };
        let from_the_future = serde_json::to_string(&Round { begun: at(6), slice: 3 }).unwrap();
        for text in [Some("{"), Some(from_the_future.as_str()), Some(r#"{"begun":0,"slice":256}"#), None] {
            assert_eq!(Round::read(text, at(5)), new);
        }
    }
}
