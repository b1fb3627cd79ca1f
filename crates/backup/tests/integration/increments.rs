//! Increments that read only changed rows, their fallbacks and their audit, over a generated table.

use std::ops::RangeInclusive;
use std::time::Duration;

use strongroom_backup::backup::backup_with;
use strongroom_backup::capture::anomaly::Detection;
use strongroom_backup::capture::backup::BackupJob;
use strongroom_backup::capture::chain::NewChain;
use strongroom_backup::capture::profiled_source::ProfiledSource;
use strongroom_backup::capture::scan::{Scan, ScanMode};
use strongroom_backup::snapshot::cache::{Index, LeafEntry};
use strongroom_backup::snapshot::profile::{choose_profile, with_masking};
use strongroom_backup::snapshot::view::{SnapshotView, ViewError};
use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, RowVersion};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::tree::leaf::Packed;
use strongroom_core::tree::lineage::Lineage;

use strongroom_testkit::engine::depot::Opened;
use strongroom_testkit::engine::differential::Differential;
use strongroom_testkit::engine::host::Host;
use strongroom_testkit::engine::table::{Row, Table, Tables};

const CLASS: &str = "public.device";

/// A table with row versions and a log of touched rows. It is its own view.
#[derive(Clone)]
struct Tracked {
    table: Table,
    versions: Vec<RowVersion>,
    log: Vec<Row>,
    is_by_key: bool,
    audit_interval: Duration,
    /// Rows that the source claims to have sent in addition.
    lost_rows: u64,
    facts: SourceMetadata,
    classes: Vec<SourceClass>,
}

impl Tracked {
    fn new(table: Table, is_by_key: bool, rows: u64) -> Self {
        let (versions, log, facts, classes) = Default::default();
        let audit_interval = Duration::from_hours(24);
        let mut this = Self { table, versions, log, is_by_key, audit_interval, lost_rows: 0, facts, classes };
        (0..rows).for_each(|id| this.put(id * 2, 900));
        this
    }

    /// Inserts or replaces a row. A keyless table has runs of equal rows that span several leaves.
    fn put(&mut self, id: u64, bytes: usize) {
        let id = Some(if self.table.keyed || id.is_multiple_of(3) { id } else { id % 4 }.to_string());
        if let Some(at) = self.table.rows.iter().position(|row| self.table.keyed && row[0] == id) {
            self.remove(at);
        }
        let (row, revision) = (vec![id, Some("name".into()), Some("n".repeat(bytes)), None], self.log.len() as u64);
        self.versions.push(RowVersion { location: (revision * 7 % 50) as u32, revision });
        self.table.rows.push(row.clone());
        self.log.push(row);
    }

    fn remove(&mut self, at: usize) {
        self.versions.remove(at);
        self.log.push(self.table.rows.remove(at));
    }

    fn write(&self, out: &mut RowWriter<'_>, mut is_wanted: impl FnMut(&Row, RowVersion) -> bool) -> PartRead {
        for (row, version) in self.table.rows.iter().zip(&self.versions).filter(|(row, it)| is_wanted(row, **it)) {
            out.set_version((!self.is_by_key).then_some(*version));
            write_row(out, row);
        }
        PartRead { captured: out.rows(), expected: Some(out.rows() + self.lost_rows), bytes: 0 }
    }

    fn tables(&self) -> Tables {
        Tables::with(CLASS, self.table.clone())
    }

    /// The newest entries of the log, which cover at least the changes since the previous backup.
    fn touched(&self) -> &[Row] {
        &self.log[self.log.len() - 16..]
    }
}

fn write_row(out: &mut RowWriter<'_>, row: &[Option<String>]) {
    out.begin();
    row.iter().enumerate().for_each(|(at, text)| text.iter().for_each(|text| out.text(at, text.as_bytes())));
    out.end().unwrap();
}

impl Source for Tracked {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let mut view = Self { classes: self.tables().open(options)?.classes().to_vec(), ..self.clone() };
        view.facts.position.insert("log".into(), self.log.len().to_string());
        Ok(Box::new(view))
    }
}

impl ConsistentView for Tracked {
    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        Some(self)
    }

    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, _: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        Ok(self.write(rows, |_, version| version.location as usize % self.classes[0].parts == part))
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }
}

impl ChangeTracker for Tracked {
    fn method(&self) -> &'static str {
        "test"
    }

    fn audit_interval(&self) -> Duration {
        self.audit_interval
    }

    fn plan(&self, _: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError> {
        Ok(match self.is_by_key {
            false => ClassChanges::ByVersion,
            true if *baseline.position == self.facts.position => ClassChanges::Unchanged,
            true => ClassChanges::ByKey,
        })
    }

    fn read_versions(
        &self,
        _: usize,
        _: usize,
        locations: RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        Ok(self.write(rows, |_, version| locations.contains(&version.location) && !keep(version)))
    }

    fn read_keys(
        &self,
        _: usize,
        _: usize,
        touched: &mut RowWriter<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.touched().iter().for_each(|row| write_row(touched, &row[..1]));
        Ok(self.write(rows, |row, _| self.touched().iter().any(|it| it[0] == row[0])))
    }
}

fn reason(scan: Scan) -> String {
    scan.full_scans.into_iter().map(|it| it.reason).collect()
}

fn back_up(host: &Host, source: &Tracked, mode: ScanMode, new_chain: NewChain) -> Scan {
    let run = |job: &BackupJob<'_>| backup_with(&BackupJob { new_chain, ..*job }, &Detection::default(), mode, &|_| {});
    let (outcome, comparison) = host.with_job(source, run).unwrap();
    let scan = outcome.scan.unwrap();
    assert_eq!(comparison.missed_changes.is_some(), scan.missed.is_some());
    scan
}

#[test]
fn every_increment_equals_a_full_scan() {
    let mut seed = 54_u64;
    let mut random = |below: u64| {
        seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (seed >> 33) % below
    };
    for (table, is_by_key) in [(Table::keyed(), false), (Table::keyless(), false), (Table::keyed(), true)] {
        let (mut backups, mut source) = (Differential::new(), Tracked::new(table, is_by_key, 600));
        backups.step(&source);
        for _ in 0..15 {
            for _ in 0..random(8) {
                match random(6) {
                    0 | 1 => source.remove(random(source.versions.len() as u64) as usize),
                    2 => source.put(random(3), 100_000),
                    _ => source.put(random(1300), 900 + random(2) as usize),
                }
            }
            let scan = backups.step(&source);
            assert!(scan.method == "test" && scan.records_read <= 16, "{scan:?}");
        }
        assert!(backups.host.contents(16) == source.tables().contents());
    }
}

#[test]
fn anything_doubtful_costs_one_full_scan() {
    let (mut backups, mut source) = (Differential::new(), Tracked::new(Table::keyed(), false, 100));
    let cache = backups.host.cache();
    let mut expect = |source: &Tracked, text: &str| {
        let found = reason(backups.step(source));
        assert!(found.contains(text), "{found}");
        assert_eq!(backups.step(source).records_read, 0, "after: {text}");
    };
    expect(&source, "first backup");
    let index = std::fs::read_dir(cache.join("trees")).unwrap().next().unwrap().unwrap().path();
    for file in [&index, &cache.join("scan")] {
        // The same records under other versions: the root can't tell that the file was rolled back.
        let old = std::fs::read(file).unwrap();
        source.put(2, 900);
        expect(&source, "");
        std::fs::write(file, old).unwrap();
        expect(&source, "cache");
        let mut damaged = std::fs::read(file).unwrap();
        damaged[300] ^= 1;
        std::fs::write(file, damaged).unwrap();
        expect(&source, "cache");
        std::fs::remove_file(file).unwrap();
        expect(&source, "cache");
    }
    let modified = || std::fs::metadata(&index).unwrap().modified().unwrap();
    let before = modified();
    source.facts.settings.insert("encoding".into(), "LATIN1".into());
    expect(&source, "setting");
    assert_eq!(modified(), before, "the index of an unchanged class is not rewritten");
    source.table.columns[1].0 = "label".into();
    expect(&source, "schema");
    assert!(!backups.host.backup(&Tracked { lost_rows: 1, ..source.clone() }).unwrap().complete);
    assert!(reason(backups.step(&source)).contains("incomplete"));
    assert!(reason(back_up(&backups.host, &source, ScanMode::Auto, NewChain::Now)).contains("new chain"));
    assert_eq!(backups.step(&source).records_read, 0);
}

#[test]
fn an_audit_reports_and_stores_what_the_shortcut_missed() {
    for (is_by_key, is_spread) in [(true, false), (false, false), (false, true)] {
        let (host, mut source) = (Host::new(), Tracked::new(Table::keyed(), is_by_key, 100));
        source.facts.is_spread = is_spread;
        let take = |source: &Tracked, mode| back_up(&host, source, mode, NewChain::Never);
        take(&source, ScanMode::Auto);
        source.put(7, 5);
        let clean = take(&source, ScanMode::Full);
        assert_eq!((clean.classes_audited, clean.missed, clean.records_read), (1, None, 101));
        source.table.rows[0][1] = Some("unnoticed".into());
        assert_eq!(take(&source, ScanMode::Auto).records_read, 0);
        let missed =
            take(&Tracked { audit_interval: Duration::ZERO, ..source.clone() }, ScanMode::Auto).missed.unwrap();
        assert_eq!((&*missed.classes[0], missed.affected()), (CLASS, (3, 3)));
        assert!(host.contents(4) == source.tables().contents());
        let open = take(&source, ScanMode::Auto);
        assert_eq!((open.missed, open.records_read), (Some(missed), 101));
        assert_eq!(take(&source, ScanMode::Full).missed, None);
        assert_eq!(take(&source, ScanMode::Auto).records_read, 0);
    }
}

#[test]
fn masking_and_profile_checks_see_every_row_that_they_need() {
    for is_by_key in [false, true] {
        let (mut backups, mut source) = (Differential::new(), Tracked::new(Table::keyed(), is_by_key, 50));
        let path = backups.host.dir.path().join("profile.toml");
        let mut take = |source: &Tracked, rule: &str| {
            std::fs::write(&path, format!("name = 'own'\nproduct = 'Own'\n[classes.device]\n{rule}")).unwrap();
            let profile = choose_profile(&with_masking(path.to_str().unwrap(), true)).unwrap();
            reason(backups.step(&ProfiledSource::new(Box::new(source.clone()), profile)))
        };
        take(&source, "personal = ['name']");
        source.put(3, 5);
        assert_eq!(take(&source, "personal = ['name']").is_empty(), !is_by_key);
        let watched = "secret = ['name']\nupdated = 'size'\nstale_after = '1d'";
        assert!(take(&source, watched).contains("masking rules"));
        assert!(take(&source, watched).contains("profile"));
    }
}

#[test]
fn the_index_of_an_earlier_release_is_converted_without_storing_the_class_again() {
    let (mut backups, mut source) = (Differential::new(), Tracked::new(Table::keyed(), false, 200));
    let host = &backups.host;
    let class = host.backup(&source).unwrap().classes[0].1.class;
    {
        let index = Index::open(host.disk(), "cache", &host.cache()).unwrap();
        let (mut writer, opened, body) =
            (index.class(class).write(), Opened::new(&host.depot, &host.epoch), host.body(1));
        let view = SnapshotView::new(&opened, &host.ids, &body).unwrap();
        let written = view.classes().next().unwrap().for_each_leaf(|leaf| {
            let (lineage, mut keys) = (Lineage::full(leaf.id(&host.ids).into()), Packed::default());
            (0..leaf.len()).for_each(|at| keys.push(leaf.key(at)));
            writer.put(&LeafEntry {
                lineage,
                keys,
                digests: (0..leaf.len()).filter_map(|at| leaf.digest(at)).collect(),
            });
            Ok::<_, ViewError>(())
        });
        written.unwrap();
        writer.finish().unwrap();
        index.class(class).advance().unwrap();
    }
    source.put(3, 5);
    let converted = host.backup(&source).unwrap();
    assert_eq!((converted.totals().added, converted.scan.unwrap().records_read), (1, 201));
    assert_eq!(backups.step(&source).records_read, 0);
}
