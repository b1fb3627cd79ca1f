//! The runtime that talks to the store while callers wait.
//!
//! One worker thread, shared by the backends of one store. Callers wait on a channel and never enter the runtime, so they may be
//! threads of another one.

use std::future::Future;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

use super::error::StoreError;

/// Runs requests.
#[derive(Clone)]
pub(super) struct Engine(Arc<Worker>);

struct Worker {
    /// `Some` until the drop, which must not block because it may run on another runtime's thread.
    runtime: Option<Runtime>,
}

/// A running task.
pub(super) struct Pending<T> {
    answer: Receiver<T>,
    task: AbortHandle,
}

impl Engine {
    /// Starts the worker.
    pub(super) fn start() -> Result<Self, StoreError> {
        let built = Builder::new_multi_thread().worker_threads(1).thread_name("depot").enable_all().build();
        Ok(Self(Arc::new(Worker { runtime: Some(built.map_err(|source| StoreError::Engine { source })?) })))
    }

    /// Spawns a task.
    pub(super) fn begin<T, F>(&self, work: F) -> Result<Pending<T>, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let runtime = self.0.runtime.as_ref().ok_or(StoreError::Stopped)?;
        let (sender, answer) = sync_channel(1);
        let task = runtime.spawn(async move {
            // An abandoned task has no receiver.
            let _ = sender.send(work.await);
        });
        Ok(Pending { answer, task: task.abort_handle() })
    }

    /// Runs a task to completion.
    pub(super) fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.begin(work)?.wait()
    }
}

impl<T> Pending<T> {
    /// Waits for the result.
    pub(super) fn wait(self) -> Result<T, StoreError> {
        self.answer.recv().map_err(|_| StoreError::Stopped)
    }

    /// Waits for the result, with a timeout.
    pub(super) fn wait_for(self, at_most: Duration) -> Option<T> {
        self.answer.recv_timeout(at_most).ok()
    }

    /// Cancels the task.
    pub(super) fn cancel(self) {
        self.task.abort();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
