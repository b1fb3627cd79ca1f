//! Runs blocking work outside the async runtime's worker threads.
//!
//! A real process uses separate threads for disk I/O and for long-running work such as uploads.
//!
//! A simulation must use one thread for everything, so that a seed always gives the same result. It selects this mode
//! by holding a `OneThread` guard. While the guard lives, the work runs inline or as an ordinary async task. The
//! single-threaded mode exists only with the Cargo feature `mutants`.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

/// Runs blocking work, such as disk I/O, on the blocking thread pool. Fails if the work panics.
pub async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if are_one() { Ok(work()) } else { tokio::task::spawn_blocking(work).await }
}

/// Spawns a future that mixes blocking I/O with awaits, on a thread of the blocking pool.
pub fn begin_beside<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    if are_one() {
        return runtime.spawn(work);
    }
    let within = runtime.clone();
    runtime.spawn_blocking(move || within.block_on(work))
}

/// Like [`begin_beside`], but on a dedicated thread, for futures that may run for hours.
pub fn live(name: String, runtime: &Handle, life: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    if are_one() {
        drop(runtime.spawn(life));
        return Ok(());
    }
    let within = runtime.clone();
    std::thread::Builder::new().name(name).spawn(move || within.block_on(life)).map(drop)
}

/// Runs `work` on a dedicated thread, where it may call [`wait_for`].
pub fn toil(name: String, runtime: &Handle, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if are_one() {
        drop(runtime.spawn(async move { work() }));
        return Ok(());
    }
    std::thread::Builder::new().name(name).spawn(work).map(drop)
}

/// Blocks a dedicated thread until `answer` is ready. A simulation has only one thread, so there the future must not
/// depend on another task.
pub fn wait_for<T>(runtime: &Handle, answer: impl Future<Output = T>) -> T {
    if !are_one() {
        return runtime.block_on(answer);
    }
    let (mut answer, mut context) = (pin!(answer), Context::from_waker(Waker::noop()));
    loop {
        if let Poll::Ready(answer) = answer.as_mut().poll(&mut context) {
            return answer;
        }
    }
}

pub use switch::*;

#[cfg(not(feature = "mutants"))]
mod switch {
    //! The stub for builds without simulation support.

    /// Always `false`: this build uses real threads.
    pub const fn are_one() -> bool {
        false
    }
}

#[cfg(feature = "mutants")]
mod switch {
    //! The thread-local flag with which a simulation runs all work on a single thread.

    use std::cell::Cell;

    thread_local! {
        static ONE: Cell<bool> = const { Cell::new(false) };
    }

    /// Whether this thread is in the simulation's single-threaded mode, in which no work is moved to other threads.
    pub fn are_one() -> bool {
        ONE.get()
    }

    /// While this guard lives, work started from the current thread also runs on that thread.
    #[derive(Debug)]
    pub struct OneThread(());

    impl OneThread {
        /// Switches this thread to single-threaded mode.
        pub fn here() -> Self {
            ONE.set(true);
            Self(())
        }
    }

    impl Drop for OneThread {
        fn drop(&mut self) {
            ONE.set(false);
        }
    }
}
