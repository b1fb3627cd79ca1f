//! What detection remembers between backups: one file in the agent's cache, encrypted under the host key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::entropy::Entropy;
use strongroom_core::id::{ClassRoot, SourceId};
use strongroom_core::seal::HostKey;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, durable_replace};

use super::damage::{DamagedRecords, FINGERPRINTS_MAX};
use super::evidence::Sample;
use super::history::{History, Measure, Period};
use super::references::BrokenReferences;
use super::renumbered::DeletedContents;
use super::restored::Mark;
use super::stale::Activity;
use crate::snapshot::cache::recent::RecentError;

const BYTES_MAX: u64 = 256 << 20;
const CONTEXT: &[u8] = b"strongroom v1 detection state";

/// Findings, repairs and restores that are remembered.
const REMEMBERED_MAX: usize = 64;

/// Anomalies of all open findings for which evidence is kept. A finding beyond that can only be accepted.
const EVIDENCE_MAX: usize = 1024;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct DetectionState {
    /// The snapshot whose backup wrote it.
    pub(super) sequence: u64,
    pub(super) first_backup: Option<WallTime>,
    pub(super) backups: u64,
    pub(super) history: BTreeMap<String, History>,
    /// By class; the empty name stands for the source.
    pub(super) activity: BTreeMap<String, Activity>,
    pub(super) open: Vec<OpenFinding>,
    pub(super) repaired: Vec<u64>,
    /// The restores that a backup has seen, each with the records that are no longer watched.
    pub(super) restores: Vec<(String, BTreeSet<u64>)>,
    pub(super) references: BrokenReferences,
}

/// A suspect snapshot that is neither repaired nor accepted.
#[derive(Serialize, Deserialize)]
pub(super) struct OpenFinding {
    pub sequence: u64,
    pub period: Period,
    /// The counts of the suspect classes, which become routine if it is accepted.
    pub counts: BTreeMap<String, Vec<(Measure, u64)>>,
    /// For each anomaly and each kind of connected damage, its class and how to recognise the repair.
    pub evidence: Vec<(String, Evidence)>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Evidence {
    Records(Sample),
    /// The damaged records are unknown, so the class must return to this root.
    Root(ClassRoot),
    Restored(Vec<Mark>),
    Stale,
}

/// The samples that findings have of one class.
pub(super) fn samples<'a>(findings: &'a [OpenFinding], class: &str) -> Vec<&'a Sample> {
    let samples = findings.iter().flat_map(|it| &it.evidence).filter_map(|(own, evidence)| match evidence {
        Evidence::Records(sample) if own == class => Some(sample),
        _ => None,
    });
    samples.collect()
}

impl DetectionState {
    /// Closes the accepted findings, and learns their counts.
    pub(super) fn accept(&mut self, sequences: &[u64]) {
        for finding in self.open.extract_if(.., |it| sequences.contains(&it.sequence)) {
            for (class, counts) in finding.counts {
                self.history.entry(class).or_default().learn(&counts, finding.period);
            }
        }
    }

    /// The evidence of all open findings for one class.
    pub(super) fn evidence<'a>(&'a self, class: &'a str) -> impl Iterator<Item = &'a Evidence> {
        self.open.iter().flat_map(|it| &it.evidence).filter(move |(own, _)| own == class).map(|(_, evidence)| evidence)
    }

    /// Bounds its size. Of too many open findings, the oldest and the newest are kept.
    pub(super) fn trim(&mut self, now: WallTime) {
        self.history.retain(|_, history| history.expire(now));
        let evidence = |open: &[OpenFinding]| open.iter().map(|it| it.evidence.len()).sum::<usize>();
        while self.open.len() > REMEMBERED_MAX || self.open.len() > 2 && evidence(&self.open) > EVIDENCE_MAX {
            self.open.remove(self.open.len() / 2);
        }
        let mut total = 0;
        for (_, evidence) in self.open.iter_mut().flat_map(|it| &mut it.evidence) {
            if let Evidence::Records(sample) = evidence {
                sample.population.take_if(|it| total + it.count() > FINGERPRINTS_MAX);
                total += sample.population.as_ref().map_or(0, DamagedRecords::count);
                sample.contents.take_if(|it| total + it.size() > FINGERPRINTS_MAX);
                total += sample.contents.as_ref().map_or(0, DeletedContents::size);
            }
        }
        self.repaired.drain(..self.repaired.len().saturating_sub(REMEMBERED_MAX));
        self.restores.drain(..self.restores.len().saturating_sub(REMEMBERED_MAX));
    }
}

/// The file of one source.
pub(crate) struct StateFile<'a> {
    disk: &'a Arc<dyn Disk>,
    path: String,
    host: &'a HostKey,
    context: Vec<u8>,
}

impl<'a> StateFile<'a> {
    pub(crate) fn new(disk: &'a Arc<dyn Disk>, cache_dir: &str, host: &'a HostKey, source: SourceId) -> Self {
        Self { disk, path: format!("{cache_dir}/detection"), host, context: [CONTEXT, source.as_bytes()].concat() }
    }

    /// `None` if the file is missing or unreadable.
    pub(crate) fn load(&self) -> Option<DetectionState> {
        let encrypted = self.disk.read(&self.path, BYTES_MAX).ok()?;
        serde_json::from_slice(&self.host.unwrap(&self.context, &encrypted).ok()?).ok()
    }

    pub(crate) fn save(&self, state: &DetectionState, entropy: &dyn Entropy) -> Result<(), RecentError> {
        let plain = serde_json::to_vec(state).map_err(RecentError::Json)?;
        Ok(durable_replace(self.disk, &self.path, &self.host.wrap(&self.context, &plain, entropy)?)?)
    }
}
