//! The state of a web console that runs in the same process as a host's coordinator, depot or agent: which threads
//! belong to the console, and whether it has failed.

use std::sync::{Mutex, PoisonError};

use crate::problems::{Kind, Problem};

/// The name of the threads that run the console's pages, downloads and jobs. The console catches their panics.
pub const WORKER_NAME: &str = "console-worker";

static PROBLEM: Mutex<Option<Problem>> = Mutex::new(None);

/// Whether the current thread belongs to the web console. This includes the unnamed threads that a console page starts
/// for parallel reads, because they inherit their parent's thread name in the kernel.
pub fn is_worker() -> bool {
    match std::thread::current().name() {
        Some(name) => name == WORKER_NAME,
        None => std::fs::read_to_string("/proc/thread-self/comm").is_ok_and(|name| name.trim_end() == WORKER_NAME),
    }
}

/// Sets or clears the cause of the console's failure. Returns whether the cause has changed.
pub fn set_failure(cause: Option<&str>) -> bool {
    let problem = cause.map(|cause| Kind::CONSOLE_FAILED.problem(format!("its console does not work: {cause}")));
    std::mem::replace(&mut *PROBLEM.lock().unwrap_or_else(PoisonError::into_inner), problem.clone()) != problem
}

pub(crate) fn problem() -> Option<Problem> {
    PROBLEM.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
