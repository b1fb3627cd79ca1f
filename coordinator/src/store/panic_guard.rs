//! Converts `redb` panics on a corrupt file into errors.
//!
//! `redb` may panic when it opens, reads, writes or closes an inconsistent file. That indicates corruption, not a bug
//! in this process. Only this module catches such a panic. It also lets the process's panic hook recognise these
//! panics, so that the hook does not abort on them. After a panic, the caller must never use the database again.
//!
//! `redb` may panic a second time while unwinding. Such a double panic can't be caught. It would abort the process
//! before the member is quarantined (taken out of service because of its corrupt state). There are two precautions:
//!
//! - **A corrupt database is not closed**, because `redb` writes on close, which can cause a double panic. Its open
//!   file and memory are leaked for the short time until the process exits.
//! - **The caller can register a callback**, which runs at the first panic, before unwinding. It lets the caller react
//!   to corruption that first appears during a write, even if a double panic follows.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A callback to run if `redb` panics.
type PanicCallback = Box<dyn FnOnce()>;

thread_local! {
    static CALL_STATE: Cell<CallState> = const { Cell::new(CallState::Idle) };
    static PANIC_CALLBACK: RefCell<Option<PanicCallback>> = const { RefCell::new(None) };
}

/// Whether this thread is in a `redb` call.
#[derive(Clone, Copy)]
enum CallState {
    Idle,
    InCall,
    /// The call has panicked and is unwinding.
    Unwinding,
}

/// `redb` panicked because its file is inconsistent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state's database is inconsistent")]
pub struct DatabasePanic;

/// The classification of a panic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Panic {
    /// A bug in this process.
    Defect,
    /// A database is corrupt. The panic will be caught, and the caller gets an error.
    Borne,
    /// A database is corrupt, and `redb` panicked again while unwinding. This aborts the process.
    Unbearable,
}

/// Classifies the current thread's panic. Must be called from the process's panic hook.
pub fn judge_panic() -> Panic {
    match CALL_STATE.get() {
        CallState::Idle => Panic::Defect,
        CallState::InCall => {
            CALL_STATE.set(CallState::Unwinding);
            if let Some(callback) = PANIC_CALLBACK.take() {
                callback();
            }
            Panic::Borne
        }
        CallState::Unwinding => Panic::Unbearable,
    }
}

/// Runs `act`, and calls `callback` if `redb` panics during it. The callback runs before the caller gets the error,
/// because the process may not survive the panic. Requires a panic hook that calls [`judge_panic`].
pub(crate) fn with_panic_callback<T>(callback: impl FnOnce() + 'static, act: impl FnOnce() -> T) -> T {
    PANIC_CALLBACK.set(Some(Box::new(callback)));
    let done = act();
    PANIC_CALLBACK.set(None);
    done
}

/// Calls `redb`, and converts a panic into an error.
pub(super) fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, DatabasePanic> {
    let before = CALL_STATE.replace(CallState::InCall);
    let answer = std::panic::catch_unwind(AssertUnwindSafe(call));
    CALL_STATE.set(before);
    answer.map_err(|_| DatabasePanic)
}

/// A `redb` object whose drop may panic, like any other call on it.
pub(super) struct Guarded<T> {
    inner: Option<T>,
    /// Whether the file is known to be corrupt. Shared by all objects of one database.
    is_corrupt: Arc<AtomicBool>,
}

impl<T> Guarded<T> {
    pub(super) fn new(inner: T) -> Self {
        Self { inner: Some(inner), is_corrupt: Arc::default() }
    }

    /// Wraps another `redb` object of the same database, so that both share the corruption flag.
    pub(super) fn beside<U>(&self, inner: U) -> Guarded<U> {
        Guarded { inner: Some(inner), is_corrupt: Arc::clone(&self.is_corrupt) }
    }

    /// Marks the database as corrupt if `is_damaged` is set.
    pub(super) fn mark_corrupt_if(&self, is_damaged: bool) {
        if is_damaged {
            self.is_corrupt.store(true, Ordering::Release);
        }
    }
}

impl<T> Deref for Guarded<T> {
    type Target = T;

    #[expect(clippy::expect_used, reason = "it is there until it is dropped, and nobody has it then")]
    fn deref(&self) -> &T {
        self.inner.as_ref().expect("it is kept")
    }
}

impl<T> Drop for Guarded<T> {
    fn drop(&mut self) {
        let inner = self.inner.take();
        if self.is_corrupt.load(Ordering::Acquire) {
            std::mem::forget(inner);
            return;
        }
        if let Err(error) = catch_panic(|| drop(inner)) {
            tracing::warn!(%error, "the state's database could not be closed cleanly");
        }
    }
}
