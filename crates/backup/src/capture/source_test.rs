//! The read-only checks of `source test` that apply to every connector, and its report.
//!
//! The source is inspected, and then read twice as a backup would read it. Only counts and hashes are kept.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use serde::{Deserialize, Serialize};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::checks::{CheckResult, Checks, Outcome};
use strongroom_connector::row::key_columns;
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, RowWriter, Severity, Source, SourceClass, SourceError,
};
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::error::Code;
use strongroom_core::record::Encoded;

use crate::snapshot::progress::Progress;

/// The keys of one class that are searched for duplicates. Their hashes take 32 MB.
const KEYS_MAX: usize = 4_000_000;

/// The time between two calls of [`ConsistentView::check`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const NO_CLASSES: Outcome = Outcome::NotRun("the source has no classes that the login can read");
const NO_RECORDS: Outcome = Outcome::NotRun("the source has no records that the login can read");

/// The results of the checks of a source. It has no name, address or value of the source.
#[derive(Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct SourceChecks {
    /// The connector.
    pub engine: String,
    /// The number in the server's version text; null if it has none.
    pub engine_version: Option<String>,
    /// How far the server's clock is ahead; null if it was not measured.
    pub clock_offset_ms: Option<i64>,
    /// The classes that were read.
    pub classes: u64,
    /// The records in them.
    pub records: u64,
    /// The checks, in the order in which they ran.
    pub checks: Vec<CheckResult>,
}

/// Runs the checks of [`check_source`] and then the connector's own. `source` is the one at `url`, with its profile.
/// Also returns [`Checks::details`]. Fails only if it is cancelled.
pub fn check_reads(
    connector: &dyn Connector,
    url: &str,
    options: &ConnectOptions,
    source: &dyn Source,
    progress: &Progress,
) -> Result<(SourceChecks, Vec<String>), SourceError> {
    let mut checks = Checks::default();
    let report = check_source(source, progress, &mut checks);
    require_running(progress)?;
    // After a refused login, more attempts could lock the account.
    let is_refused = checks.results().first().is_some_and(|it| it.code == Some(Code::SourceLogin.to_string()));
    let own = if is_refused {
        Some(Ok(Outcome::BLOCKED))
    } else {
        connector.check_reads(url, options, &mut checks).err().map(Err)
    };
    if let Some(outcome) = own {
        checks.run("read.connector", "The connector's own checks can run", || outcome);
    }
    let report = SourceChecks { engine: connector.engine().to_owned(), checks: checks.results().to_vec(), ..report };
    Ok((report, checks.details().to_vec()))
}

/// Runs the checks that apply to every source. The returned report lacks the engine and the results.
pub fn check_source(source: &dyn Source, progress: &Progress, checks: &mut Checks) -> SourceChecks {
    let (mut report, mut classes) = (SourceChecks::default(), Vec::new());
    let is_open = checks.run("read.connect", "The login works, and a backup can start", || {
        let seen = source.inspect()?;
        report.engine_version = version_number(&seen.facts.engine_version);
        report.clock_offset_ms = ServerClock::of(&seen.facts.position).map(|clock| clock.ahead_us / 1000);
        classes = seen.classes;
        seen.refusals.into_iter().next().map_or(Ok(Outcome::Passed), Err)
    });
    checks.run_if(is_open, "read.schemas", "Each class is listed once, with a valid schema", || {
        Ok(check_schemas(&classes))
    });
    let (mut first, mut is_read) = (Scan::default(), false);
    checks.run_if(is_open, "read.records", "Each class can be read to its end", || {
        first = Scan::of(source, progress, false)?;
        first.unreadable.pop().map_or(Ok(()), Err)?;
        is_read = true;
        Ok(if first.classes.is_empty() { NO_CLASSES } else { Outcome::Passed })
    });
    for error in &first.unreadable {
        checks.explain_error("read.records", error);
    }
    for Finding { subject, message, .. } in first.findings.iter().filter(|it| it.severity != Severity::Info) {
        checks.explain("read.complete", format_args!("{subject}: {message}"));
    }
    report.classes = first.classes.len() as u64;
    report.records = first.classes.values().map(|class| class.records).sum();
    checks.run_if(is_read, "read.complete", "A backup would report nothing as missing", || Ok(first.completeness()));
    checks.run_if(is_read, "read.keys", "No key is returned twice", || Ok(first.uniqueness()));
    for (name, class) in first.classes.iter().filter(|(_, class)| class.duplicates > 0) {
        checks.explain("read.keys", format_args!("{name}: duplicates: {}", class.duplicates));
    }
    let mut differing = Vec::new();
    checks.run_if(is_read, "read.repeatable", "A second read returns the same records", || {
        if report.records == 0 {
            return Ok(NO_RECORDS);
        }
        let mut second = Scan::of(source, progress, true)?;
        second.unreadable.pop().map_or(Ok(()), Err)?;
        differing = first.differing(&second);
        let changed = "the reads differ. Test while nothing writes to the source; if they still differ, report it";
        Ok(if differing.is_empty() { Outcome::Passed } else { Outcome::NotRun(changed) })
    });
    for name in differing {
        checks.explain("read.repeatable", format_args!("{name} differs"));
    }
    report
}

/// Whether classes are listed as [`ConsistentView::classes`] requires.
pub fn check_schemas(classes: &[SourceClass]) -> Outcome {
    if classes.is_empty() {
        return NO_CLASSES;
    }
    if !classes.is_sorted_by(|one, next| one.schema.name < next.schema.name) {
        return Outcome::Failed("a class is listed twice or out of order");
    }
    let is_valid = |class: &SourceClass| class.parts >= 1 && class.schema.validate().is_ok();
    Outcome::require(classes.iter().all(is_valid), "a schema is not valid")
}

/// The first dotted number in a version text. The rest may name a host or a customer.
fn version_number(text: &str) -> Option<String> {
    text.split(|c: char| !c.is_ascii_digit() && c != '.').find_map(|word| {
        let parts: Vec<&str> = word.split('.').take_while(|part| (1..=4).contains(&part.len())).take(3).collect();
        (parts.len() > 1).then(|| parts.join("."))
    })
}

fn require_running(progress: &Progress) -> Result<(), SourceError> {
    if progress.stop.load(Ordering::Relaxed) { Err(SourceError::Stopped) } else { Ok(()) }
}

/// Fails once reading must stop.
type Gate<'a> = dyn Fn() -> Result<(), SourceError> + 'a;

/// Runs `read` while another thread checks whether the view blocks the application, as during a backup.
fn watching(
    view: &dyn ConsistentView,
    progress: &Progress,
    read: impl FnOnce(&Gate<'_>) -> Result<(), SourceError>,
) -> Result<(), SourceError> {
    std::thread::scope(|scope| {
        let (reading, ended) = crossbeam_channel::bounded::<()>(0);
        let watcher = scope.spawn(move || {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                view.check()?;
            }
            Ok(())
        });
        let outcome =
            read(&|| if watcher.is_finished() { Err(SourceError::Stopped) } else { require_running(progress) });
        drop(reading);
        watcher.join().unwrap_or(Err(SourceError::Stopped)).and(outcome)
    })
}

/// One read of all classes.
#[derive(Default)]
struct Scan {
    classes: BTreeMap<String, ClassScan>,
    /// The errors that concern one class only.
    unreadable: Vec<SourceError>,
    findings: Vec<Finding>,
}

#[derive(Default)]
struct ClassScan {
    records: u64,
    /// The server's own count.
    expected: Option<u64>,
    /// The sum of the records' digests, which does not depend on their order.
    digest: u128,
    has_keys: bool,
    duplicates: usize,
}

impl Scan {
    fn of(source: &dyn Source, progress: &Progress, records_only: bool) -> Result<Self, SourceError> {
        require_running(progress)?;
        let view = source.open(&CaptureOptions { readers: 1, records_only, ..CaptureOptions::default() })?;
        let mut scan = Self { findings: view.facts().findings.clone(), ..Self::default() };
        watching(view.as_ref(), progress, |may_continue| {
            for (index, class) in view.classes().iter().enumerate().filter(|(_, class)| class.skipped.is_none()) {
                match ClassScan::of(view.as_ref(), index, class, progress, may_continue) {
                    Ok(read) => scan.classes.extend([(class.schema.name.clone(), read)]),
                    Err(error) if error.class_failure().is_some() => scan.unreadable.push(error),
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })?;
        view.blobs()?;
        scan.findings.extend(view.close()?);
        Ok(scan)
    }

    fn completeness(&self) -> Outcome {
        let mut counts = self.classes.values().filter_map(|class| Some(Outcome::count(class.expected?, class.records)));
        if let Some(miscounted) = counts.find(|outcome| *outcome != Outcome::Passed) {
            miscounted
        } else if self.findings.iter().any(|it| it.severity == Severity::Incomplete) {
            Outcome::Failed("a snapshot would be incomplete")
        } else if self.findings.iter().any(|it| Caveat::of(&it.message) == Some(Caveat::NotConfirmed)) {
            Outcome::NotRun("a backup could not confirm that its data is current and complete")
        } else if self.classes.is_empty() {
            NO_CLASSES
        } else {
            Outcome::Passed
        }
    }

    fn uniqueness(&self) -> Outcome {
        if !self.classes.values().any(|class| class.has_keys) {
            return Outcome::NotRun("the source has no records with a key");
        }
        Outcome::require(self.classes.values().all(|class| class.duplicates == 0), "some keys were returned twice")
    }

    /// The classes whose records differ in another scan.
    fn differing(&self, other: &Self) -> Vec<String> {
        let digest = |scan: &Self, name: &str| scan.classes.get(name).map(|class| class.digest);
        let added = other.classes.keys().filter(|name| !self.classes.contains_key(*name));
        self.classes.keys().filter(|name| digest(self, name) != digest(other, name)).chain(added).cloned().collect()
    }
}

impl ClassScan {
    fn of(
        view: &dyn ConsistentView,
        index: usize,
        class: &SourceClass,
        progress: &Progress,
        may_continue: &Gate<'_>,
    ) -> Result<Self, SourceError> {
        // No digest leaves this module, so the key need not be secret.
        let ids = IdFunctions::new(CipherSuite::Fips, &IdKey::from_bytes([0; 32]));
        let keys_max = if key_columns(&class.schema).is_empty() { 0 } else { KEYS_MAX };
        let (mut scan, mut keys) = (Self { expected: Some(0), ..Self::default() }, Vec::new());
        for part in 0..class.parts {
            let mut consume = |row: &Encoded<'_>| {
                scan.records += 1;
                scan.digest = scan.digest.wrapping_add(u128::from_le_bytes(*row.digest.as_bytes()));
                if keys.len() < keys_max {
                    let mut hasher = DefaultHasher::new();
                    hasher.write(row.key);
                    keys.push(hasher.finish());
                }
                if let Some(pace) = &progress.pace {
                    pace.wait_for((row.record.len() + row.large_bytes.len()) as u64);
                }
                progress.records.fetch_add(1, Ordering::Relaxed);
                may_continue()
            };
            let read = view.read(0, index, part, &mut RowWriter::new(ids.clone(), &class.schema, &mut consume))?;
            progress.bytes.fetch_add(read.bytes, Ordering::Relaxed);
            scan.expected = scan.expected.zip(read.expected).map(|(sum, count)| sum.saturating_add(count));
        }
        let all = keys.len();
        keys.sort_unstable();
        keys.dedup();
        Ok(Self { has_keys: all > 0, duplicates: all - keys.len(), ..scan })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_connector::checks::CheckStatus::{self, Failed, NotRun, Passed};
    use strongroom_connector::source::{NativeBlob, PartRead, SourceMetadata};
    use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, KeySpec};

    use super::*;

    /// One class whose keys are the bytes of a text. Each read takes the next text.
    #[derive(Clone)]
    struct Scripted {
        facts: SourceMetadata,
        class: SourceClass,
        reads: std::sync::Arc<std::sync::Mutex<Vec<&'static str>>>,
        expected: Option<u64>,
    }

    impl Source for Scripted {
        fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
            Ok(Box::new(self.clone()))
        }
    }

    impl ConsistentView for Scripted {
        fn facts(&self) -> &SourceMetadata {
            &self.facts
        }

        fn classes(&self) -> &[SourceClass] {
            std::slice::from_ref(&self.class)
        }

        fn read(&self, _: usize, _: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
            for key in self.reads.lock().unwrap().remove(0).bytes() {
                rows.begin();
                rows.text(0, &[key]);
                rows.end()?;
            }
            Ok(PartRead { captured: rows.rows(), expected: self.expected, bytes: 0 })
        }

        fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
            Ok(Vec::new())
        }
    }

    /// The results of `read.complete`, `read.keys` and `read.repeatable`.
    fn statuses(reads: [&'static str; 2], expected: Option<u64>, finding: Option<Finding>) -> Vec<CheckStatus> {
        let (id, name) = (ColumnId(1), "planted".to_owned());
        let column = Column {
            id,
            name: name.clone(),
            source_type: "text".to_owned(),
            codec: Codec::Text,
            nullable: false,
            source_ordinal: 1,
        };
        let schema = ClassSchema {
            name,
            columns: vec![column],
            key: KeySpec::Columns(vec![id]),
            references: Vec::new(),
            dropped_id_max: 0,
        };
        let source = Scripted {
            facts: SourceMetadata { findings: finding.into_iter().collect(), ..SourceMetadata::default() },
            class: SourceClass { schema, parts: 1, records_estimate: 0, bytes_estimate: 0, skipped: None },
            reads: std::sync::Arc::new(reads.to_vec().into()),
            expected,
        };
        let mut checks = Checks::default();
        check_source(&source, &Progress::default(), &mut checks);
        assert!(!format!("{:?}", checks.results()).contains("planted"));
        checks.results()[3..].iter().map(|it| it.status).collect()
    }

    #[test]
    fn each_fault_is_found_by_its_check() {
        assert_eq!(statuses(["ab", "ba"], Some(2), None), [Passed, Passed, Passed]);
        assert_eq!(statuses(["ab", "ab"], Some(3), None), [Failed, Passed, Passed]);
        assert_eq!(statuses(["aba", "aba"], None, None), [Passed, Failed, Passed]);
        assert_eq!(statuses(["ab", "ac"], None, None), [Passed, Passed, NotRun]);
        assert_eq!(statuses(["", ""], None, None), [Passed, NotRun, NotRun]);
        assert_eq!(statuses(["a", "a"], None, Some(Finding::incomplete("planted", "planted")))[0], Failed);
        assert_eq!(statuses(["a", "a"], None, Some(Caveat::NotConfirmed.finding("planted", "planted")))[0], NotRun);
    }

    #[test]
    fn only_the_number_of_a_version_is_reported() {
        assert_eq!(version_number("db7 10.11.6-MariaDB-acme").as_deref(), Some("10.11.6"));
        assert_eq!(version_number("acme.example 123456789.1"), None);
    }
}
