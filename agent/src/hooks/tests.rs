//! Programs around snapshots, with a real shell and files that say what ran.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_connector::source::{CaptureOptions, ConsistentView, Source, SourceError};
use strongroom_platform::disk::RealDisk;
use strongroom_testkit::wait;

use super::*;

/// A command that appends a word to a file, and then does something more.
fn says(folder: &Path, word: &str, then: &str) -> Vec<String> {
    let script = format!("echo {word} >> {}/said; {then}", folder.display());
    ["/bin/sh", "-c", &script].map(str::to_owned).to_vec()
}

fn said(folder: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(folder.join("said")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn around(folder: &Path, hooks: Hooks) -> Around {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(folder).unwrap());
    Around::new(hooks, SourceId([3; 16]), "cmdb".into(), disk)
}

/// A source that can't be opened, and notes whether its application held still then.
struct Broken<'a> {
    folder: &'a Path,
    was_frozen: AtomicBool,
}

impl Source for Broken<'_> {
    fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        self.was_frozen.store(said(self.folder) == ["freeze"], Ordering::Relaxed);
        Err(SourceError::Stopped)
    }
}

#[test]
fn hooks_run_in_their_order_and_read_what_they_are_about() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let reads = format!("cat > {}/told", at.display());
    let hooks = Hooks {
        before: says(at, "before", ""),
        after: says(at, "after", &reads),
        failure: says(at, "failure", ""),
        finally: says(at, "finally", "exit 3"),
        ..Hooks::default()
    };
    let around = around(at, hooks);
    around.begin().unwrap();
    around.end(Ok(SnapshotId([7; 16])));
    around.end(Err(Code::SpoolFull));
    assert_eq!(said(at), ["before", "after", "finally", "failure", "finally"]);
    let told: serde_json::Value = serde_json::from_slice(&std::fs::read(at.join("told")).unwrap()).unwrap();
    assert_eq!((&told["event"], &told["source"]), (&"after".into(), &"cmdb".into()));
    assert_eq!(told["snapshot"], "07".repeat(16));
}

#[test]
fn a_hook_that_fails_or_takes_too_long_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let with = |before| around(at, Hooks { before, timeout_s: 1, ..Hooks::default() }).begin().unwrap_err();
    let failed = with(says(at, "x", "echo no room >&2; exit 4"));
    assert!(failed.to_string().contains("no room"), "{failed}");
    // It has children of its own, which end with it.
    assert!(matches!(with(says(at, "x", "sleep 600 & sleep 600")), HookError::Late { .. }));
    assert!(matches!(with(vec!["/no/such/program".into()]), HookError::Start { .. }));
}

#[test]
fn what_was_frozen_is_thawed_though_the_cut_fails_the_thaw_fails_first_or_the_process_died() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let hooks = Hooks { freeze: says(at, "freeze", ""), thaw: says(at, "thaw", ""), ..Hooks::default() };
    let around = around(at, hooks);
    let broken = Broken { folder: at, was_frozen: AtomicBool::new(false) };
    assert!(FrozenSource::new(&broken, &around).open(&CaptureOptions::default()).is_err());
    assert!(broken.was_frozen.load(Ordering::Relaxed));
    assert_eq!(said(at), ["freeze", "thaw"]);
    assert!(around.disk.list("frozen").unwrap().is_empty());

    // A process that died leaves its note.
    let note = format!(r#"{{"thaw":["/bin/sh","-c","echo late >> {}/said"],"told":"","timeout_s":9}}"#, at.display());
    std::fs::write(at.join(format!("frozen/{}.json", SourceId([3; 16]))), note).unwrap();
    thaw_what_is_left(&around.disk).unwrap();
    wait::until("the thaw", || around.disk.list("frozen").unwrap().is_empty());
    assert_eq!(said(at), ["freeze", "thaw", "late"]);
}

#[test]
fn an_application_is_not_frozen_for_longer_than_it_may_be() {
    /// A source that takes as long to open as it takes to thaw.
    struct Slow<'a>(&'a Path);

    impl Source for Slow<'_> {
        fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
            wait::until("the thaw", || said(self.0).len() >= 2);
            Err(SourceError::Stopped)
        }
    }

    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let (freeze, thaw) = (says(at, "freeze", ""), says(at, "thaw", ""));
    let around = around(at, Hooks { freeze, thaw, frozen_s_max: 1, ..Hooks::default() });
    assert!(FrozenSource::new(&Slow(at), &around).open(&CaptureOptions::default()).is_err());
    assert_eq!(said(at), ["freeze", "thaw"]);
}

#[test]
fn freezing_without_thawing_is_refused() {
    assert!(Hooks::default().fault().is_none());
    assert!(Hooks { freeze: vec!["x".into()], ..Hooks::default() }.fault().is_some());
    assert!(Hooks { timeout_s: 0, ..Hooks::default() }.fault().is_some());
}
