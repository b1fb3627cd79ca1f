//! Tests of hooks, with a real shell and a file that records which hooks ran.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_connector::source::{CaptureOptions, ConsistentView, Source, SourceError};
use strongroom_platform::disk::RealDisk;
use strongroom_testkit::wait;

use super::*;

/// A command that appends a word to a file, and then runs `then`.
fn logging_command(folder: &Path, word: &str, then: &str) -> Vec<String> {
    let script = format!("echo {word} >> {}/said; {then}", folder.display());
    ["/bin/sh", "-c", &script].map(str::to_owned).to_vec()
}

fn logged_words(folder: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(folder.join("said")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn around(folder: &Path, hooks: Hooks) -> SnapshotHooks {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(folder).unwrap());
    SnapshotHooks::new(hooks, SourceId([3; 16]), "cmdb".into(), disk)
}

/// A source that fails to open, and records whether its application was frozen at that time.
struct Broken<'a> {
    folder: &'a Path,
    was_frozen: AtomicBool,
}

impl Source for Broken<'_> {
    fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        self.was_frozen.store(logged_words(self.folder) == ["freeze"], Ordering::Relaxed);
        Err(SourceError::Stopped)
    }
}

#[test]
fn hooks_run_in_order_and_receive_the_event_on_stdin() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let reads = format!("cat > {}/told", at.display());
    let hooks = Hooks {
        before: logging_command(at, "before", ""),
        after: logging_command(at, "after", &reads),
        failure: logging_command(at, "failure", ""),
        finally: logging_command(at, "finally", "exit 3"),
        ..Hooks::default()
    };
    let around = around(at, hooks);
    around.begin().unwrap();
    around.end(Ok(SnapshotId([7; 16])));
    around.end(Err(Code::SpoolFull));
    assert_eq!(logged_words(at), ["before", "after", "finally", "failure", "finally"]);
    let input: serde_json::Value = serde_json::from_slice(&std::fs::read(at.join("told")).unwrap()).unwrap();
    assert_eq!((&input["event"], &input["source"]), (&"after".into(), &"cmdb".into()));
    assert_eq!(input["snapshot"], "07".repeat(16));
}

#[test]
fn hook_failure_and_timeout_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let with = |before| around(at, Hooks { before, timeout_s: 1, ..Hooks::default() }).begin().unwrap_err();
    let failed = with(logging_command(at, "x", "echo no room >&2; exit 4"));
    assert!(failed.to_string().contains("no room"), "{failed}");
    // The hook's child processes are killed with it.
    assert!(matches!(with(logging_command(at, "x", "sleep 600 & sleep 600")), HookError::Late { .. }));
    assert!(matches!(with(vec!["/no/such/program".into()]), HookError::Start { .. }));
}

#[test]
fn application_is_thawed_after_a_failed_open_or_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let hooks =
        Hooks { freeze: logging_command(at, "freeze", ""), thaw: logging_command(at, "thaw", ""), ..Hooks::default() };
    let around = around(at, hooks);
    let broken = Broken { folder: at, was_frozen: AtomicBool::new(false) };
    assert!(FrozenSource::new(&broken, &around).open(&CaptureOptions::default()).is_err());
    assert!(broken.was_frozen.load(Ordering::Relaxed));
    assert_eq!(logged_words(at), ["freeze", "thaw"]);
    assert!(around.disk.list("frozen").unwrap().is_empty());

    // Simulate the freeze marker of a crashed process.
    let note = format!(r#"{{"thaw":["/bin/sh","-c","echo late >> {}/said"],"told":"","timeout_s":9}}"#, at.display());
    std::fs::write(at.join(format!("frozen/{}.json", SourceId([3; 16]))), note).unwrap();
    thaw_what_is_left(&around.disk).unwrap();
    wait::until("the thaw", || around.disk.list("frozen").unwrap().is_empty());
    assert_eq!(logged_words(at), ["freeze", "thaw", "late"]);
}

#[test]
fn application_is_thawed_at_the_freeze_time_limit() {
    /// A source whose `open` blocks until the thaw hook has run.
    struct Slow<'a>(&'a Path);

    impl Source for Slow<'_> {
        fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
            wait::until("the thaw", || logged_words(self.0).len() >= 2);
            Err(SourceError::Stopped)
        }
    }

    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let (freeze, thaw) = (logging_command(at, "freeze", ""), logging_command(at, "thaw", ""));
    let around = around(at, Hooks { freeze, thaw, frozen_s_max: 1, ..Hooks::default() });
    assert!(FrozenSource::new(&Slow(at), &around).open(&CaptureOptions::default()).is_err());
    assert_eq!(logged_words(at), ["freeze", "thaw"]);
}

#[test]
fn freezing_without_thawing_is_refused() {
    assert!(Hooks::default().fault().is_none());
    assert!(Hooks { freeze: vec!["x".into()], ..Hooks::default() }.fault().is_some());
    assert!(Hooks { timeout_s: 0, ..Hooks::default() }.fault().is_some());
}
