//! Runs code that could abort a real member's process, without aborting the simulation.
//!
//! The state store's database engine panics on some corrupt files. On a few of them it panics again while unwinding,
//! which aborts the process. Code that may read a corrupt file therefore runs on its own thread. If that thread is
//! about to abort, a panic hook parks it forever instead. Like a dead process, the parked thread cleans up nothing.
//!
//! A panic hook can't be replaced while a thread is parked inside it, but the standard test harness tries to replace it
//! on exit. If [`stands_still`] reports a parked thread, the test must therefore exit the process itself.

use std::any::Any;
use std::cell::RefCell;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use strongroom_coordinator::store::{Panic, judge_panic};

/// The type-erased result of the closure passed to `run_abortable`, or `None` if the closure would have aborted the
/// process.
type Outcome = Option<Box<dyn Any + Send>>;

thread_local! {
    static OUTCOME: RefCell<Option<SyncSender<Outcome>>> = const { RefCell::new(None) };
}

static HAS_ABORTED: AtomicBool = AtomicBool::new(false);

/// Whether a simulated process has aborted, leaving a thread parked in the panic hook.
pub fn stands_still() -> bool {
    HAS_ABORTED.load(Ordering::Acquire)
}

/// Runs `work` on its own thread. Returns `None` if it would have aborted the process.
pub(super) fn run_abortable<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    install_panic_hook();
    let (outcome, done) = sync_channel(1);
    let on_its_own = thread::spawn(move || {
        OUTCOME.set(Some(outcome.clone()));
        drop(outcome.send(Some(Box::new(work()))));
    });
    let done = done.recv().ok().flatten()?;
    drop(on_its_own.join());
    done.downcast().ok().map(|done| *done)
}

/// Installs a panic hook that classifies panics as the daemon does, and parks the thread if a panic would abort the
/// process.
fn install_panic_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| match judge_panic() {
            Panic::Defect => before(panic),
            Panic::Borne => {}
            Panic::Unbearable => {
                if let Some(outcome) = OUTCOME.take() {
                    HAS_ABORTED.store(true, Ordering::Release);
                    drop(outcome.send(None));
                    loop {
                        thread::park();
                    }
                }
                before(panic);
            }
        }));
    });
}
