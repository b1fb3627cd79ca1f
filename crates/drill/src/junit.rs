//! Writes the result of a drill or a verification as `JUnit` XML.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::restore::verify::{Finding, Severity, VerifyReport, failed};
use strongroom_report::junit::{Case, Outcome, Suite, document};

use crate::{Check, DrillReport, Verdict};

/// A result that consists of checks.
pub trait Checks {
    /// How long they took, and the checks.
    fn suites(&self) -> (u64, Vec<Suite>);
}

/// Runs an operation, and writes its checks or its error to `path`, if there is one.
///
/// The file is emptied first, so that a wrong path fails early and an earlier result can't be taken for this one.
pub fn record<T: Checks>(
    path: Option<&Path>,
    name: &str,
    run: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let Some(path) = path else { return run() };
    let what = || format!("can't write {}", path.display());
    let mut file =
        File::create(path).attempt(what).map_err(|it| it.advise("Give --junit a file in a writable directory."))?;
    let result = run();
    let (duration_ms, suites) = match &result {
        Ok(checks) => checks.suites(),
        Err(failure) => (0, vec![Suite { name: name.to_owned(), cases: vec![error("run", failure)] }]),
    };
    let written = file.write_all(document(&format!("strongroom {name}"), duration_ms, &suites).as_bytes());
    result.and_then(|checks| written.attempt(what).map(|()| checks))
}

fn error(name: &str, failure: &Failure) -> Case {
    let message = format!("{}: {}. {}", failure.code(), failure.chain().join(": "), failure.next());
    Case { name: name.to_owned(), outcome: Outcome::Error, message }
}

impl Checks for DrillReport {
    fn suites(&self) -> (u64, Vec<Suite>) {
        let case = |check: &Check| {
            let (outcome, prefix) = match check.result {
                Verdict::Passed => (Outcome::Passed, ""),
                Verdict::Warning => (Outcome::Passed, "warning: "),
                Verdict::Failed => (Outcome::Failed, ""),
            };
            let next = check.next.as_ref().map_or_default(|next| format!(". {next}"));
            Case { name: check.label(), outcome, message: format!("{prefix}{}{next}", check.message) }
        };
        let suite = |name: &str, cases| Suite { name: format!("drill {}.{name}", self.drill), cases };
        let mut suites: Vec<Suite> =
            self.sources.iter().map(|it| suite(&it.source, it.checks.iter().map(case).collect())).collect();
        suites.extend(self.failure().filter(|_| self.passed).map(|it| suite("audit log", vec![error("record", &it)])));
        (self.duration_ms, suites)
    }
}

impl Checks for VerifyReport {
    fn suites(&self) -> (u64, Vec<Suite>) {
        let case = |finding: &Finding| {
            let (outcome, prefix) = match finding.severity {
                Severity::Error => (Outcome::Failed, ""),
                Severity::Warning => (Outcome::Passed, "warning: "),
                Severity::Info => return None,
            };
            let name = format!("{} {}", finding.kind, finding.subject);
            Some(Case { name, outcome, message: format!("{prefix}{}", finding.message) })
        };
        let counts = [(self.snapshots, "snapshot"), (self.records, "record"), (self.packs, "pack")];
        let counts = counts.map(|(count, noun)| text::plural(count, noun, &format!("{noun}s"))).join(", ");
        let (outcome, message) = if self.ok {
            (Outcome::Passed, format!("checked {counts}"))
        } else {
            (Outcome::Failed, failed(self).to_string())
        };
        let mut cases = vec![Case { name: "verification".to_owned(), outcome, message }];
        // CI systems identify a case by its name.
        let mut seen = BTreeMap::new();
        for mut case in self.findings.iter().filter_map(case) {
            let number = *seen.entry(case.name.clone()).and_modify(|count| *count += 1).or_insert(1_u64);
            if number > 1 {
                case.name = format!("{} ({number})", case.name);
            }
            cases.push(case);
        }
        (self.duration_ms, vec![Suite { name: "verify".to_owned(), cases }])
    }
}
