//! Panics of the engine, borne.
//!
//! The engine panics on a file that contradicts itself: some are found when they are opened, some when they are read,
//! written or closed. That is a finding about a file, and no defect of this process. Owns the one place where such a panic
//! is caught, and the judgement by which the process's own hook, which lets no panic pass, knows one. Nothing that panicked
//! is asked again: whoever is told of it gives the file up.
//!
//! **What is doubted is not closed.** The engine writes when it is closed, which a damaged file may make it panic over, and
//! once more while it cleans up after that: then nobody can catch it, and the process is gone before the member is
//! quarantined. So it is left as it is, with an open file and its memory, for what little time the process has left.
//!
//! **A will** is for the damage that shows first while the engine writes, and ends the process in the same way. It is
//! carried out at the first panic, before anything is cleaned up.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What is to be done if the engine panics.
type Will = Box<dyn FnOnce()>;

thread_local! {
    static ASKED: Cell<Asked> = const { Cell::new(Asked::Nothing) };
    static WILL: RefCell<Option<Will>> = const { RefCell::new(None) };
}

/// What this thread wants of an engine.
#[derive(Clone, Copy)]
enum Asked {
    Nothing,
    Something,
    /// Something that made the engine panic, and now it is cleaned up after that.
    TooMuch,
}

/// The engine panicked: its file contradicts itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state's database is inconsistent")]
pub struct Contradiction;

/// What a panic says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Panic {
    /// This process has a defect.
    Defect,
    /// A database is damaged, and whoever asked it will be told so.
    Borne,
    /// A database is damaged, and the engine panicked again while it cleaned up after itself. This ends the process.
    Unbearable,
}

/// Judges a panic of this thread, from within the process's hook.
pub fn judge_panic() -> Panic {
    match ASKED.get() {
        Asked::Nothing => Panic::Defect,
        Asked::Something => {
            ASKED.set(Asked::TooMuch);
            if let Some(will) = WILL.take() {
                will();
            }
            Panic::Borne
        }
        Asked::TooMuch => Panic::Unbearable,
    }
}

/// Acts on a database, and has something done if the engine panics meanwhile. The process may not outlive the panic, so
/// this comes before whoever asked is told of it; it needs a hook that judges panics.
pub(crate) fn with_will<T>(will: impl FnOnce() + 'static, act: impl FnOnce() -> T) -> T {
    WILL.set(Some(Box::new(will)));
    let done = act();
    WILL.set(None);
    done
}

/// Asks the engine for something, whatever its file is like.
pub(super) fn bear<T>(ask: impl FnOnce() -> T) -> Result<T, Contradiction> {
    let before = ASKED.replace(Asked::Something);
    let answer = std::panic::catch_unwind(AssertUnwindSafe(ask));
    ASKED.set(before);
    answer.map_err(|_| Contradiction)
}

/// Something of the engine's, whose end may panic as its use may.
pub(super) struct Kept<T> {
    kept: Option<T>,
    /// The file was found damaged; all that is kept of one engine knows it.
    is_doubted: Arc<AtomicBool>,
}

impl<T> Kept<T> {
    pub(super) fn new(kept: T) -> Self {
        Self { kept: Some(kept), is_doubted: Arc::default() }
    }

    /// Something else of the same engine.
    pub(super) fn beside<U>(&self, kept: U) -> Kept<U> {
        Kept { kept: Some(kept), is_doubted: Arc::clone(&self.is_doubted) }
    }

    /// Notes that the file is damaged, if it is.
    pub(super) fn doubt_if(&self, is_damaged: bool) {
        if is_damaged {
            self.is_doubted.store(true, Ordering::Release);
        }
    }
}

impl<T> Deref for Kept<T> {
    type Target = T;

    #[expect(clippy::expect_used, reason = "it is there until it is dropped, and nobody has it then")]
    fn deref(&self) -> &T {
        self.kept.as_ref().expect("it is kept")
    }
}

impl<T> Drop for Kept<T> {
    fn drop(&mut self) {
        let kept = self.kept.take();
        if self.is_doubted.load(Ordering::Acquire) {
            std::mem::forget(kept);
            return;
        }
        if let Err(error) = bear(|| drop(kept)) {
            tracing::warn!(%error, "the state's database could not be closed cleanly");
        }
    }
}
