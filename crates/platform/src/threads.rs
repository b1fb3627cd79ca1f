//! Where work is done that keeps a thread busy.
//!
//! A process has threads for what waits for a disk, and for what lasts as long as an upload. A simulation has one for
//! everything, so that a seed always gives the same run: while its `OneThread` lives, such work is a task of the runtime like
//! any other, done at once and in its turn. That switch is there with the feature `mutants` alone.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

/// Does what waits for a disk, and leaves the runtime's own threads to others. Fails if it panicked.
pub async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if are_one() { Ok(work()) } else { tokio::task::spawn_blocking(work).await }
}

/// Begins something that waits for a disk and for others in turn, on a thread that it may keep.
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

/// The same, on a thread of its own, for what may last for hours.
pub fn live(name: String, runtime: &Handle, life: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    if are_one() {
        drop(runtime.spawn(life));
        return Ok(());
    }
    let within = runtime.clone();
    std::thread::Builder::new().name(name).spawn(move || within.block_on(life)).map(drop)
}

/// Gives work a thread of its own. It may [`wait_for`] answers.
pub fn toil(name: String, runtime: &Handle, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if are_one() {
        drop(runtime.spawn(async move { work() }));
        return Ok(());
    }
    std::thread::Builder::new().name(name).spawn(work).map(drop)
}

/// Waits for an answer, on a thread that has nothing else to do. In a simulation it must be there at once.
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
    //! The switch that is not there.

    /// Never: this build has threads.
    pub const fn are_one() -> bool {
        false
    }
}

#[cfg(feature = "mutants")]
mod switch {
    //! The switch of a thread.

    use std::cell::Cell;

    thread_local! {
        static ONE: Cell<bool> = const { Cell::new(false) };
    }

    /// Whether everything is done on this thread.
    pub fn are_one() -> bool {
        ONE.get()
    }

    /// Has everything that begins on this thread done there, until it is dropped.
    #[derive(Debug)]
    pub struct OneThread(());

    impl OneThread {
        /// Makes this thread the only one.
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
