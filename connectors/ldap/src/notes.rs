//! Collects findings about entries, and merges those that have the same message.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity};

/// The entries that one finding names.
const NAMES_MAX: usize = 10;

/// Subjects by severity and message.
#[derive(Default)]
pub(crate) struct Notes(BTreeMap<(Severity, String), BTreeSet<String>>);

impl Notes {
    pub(crate) fn add(&mut self, finding: Finding) {
        self.0.entry((finding.severity, finding.message)).or_default().insert(finding.subject);
    }

    /// Removes and returns the findings. Every entry that gets access is named; other lists are shortened.
    pub(crate) fn take(&mut self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for ((severity, message), subjects) in std::mem::take(&mut self.0) {
            let mut names = Vec::from_iter(subjects);
            if names.len() > NAMES_MAX && Caveat::of(&message) != Some(Caveat::ReopensAccess) {
                let more = names.split_off(NAMES_MAX - 1).len();
                names.push(format!("and {more} more"));
            }
            let finding = |names: &[String]| Finding { severity, subject: names.join("; "), message: message.clone() };
            findings.extend(names.chunks(NAMES_MAX).map(finding));
        }
        findings
    }
}
