//! The state of a console that shares a process with a host's roles: its threads, and whether it has failed.

use std::sync::{Mutex, PoisonError};

use crate::problems::{Kind, Problem};

/// The name of the threads that run the console's pages, downloads and jobs. The console catches their panics.
pub const WORKER_NAME: &str = "console-worker";

static PROBLEM: Mutex<Option<Problem>> = Mutex::new(None);

/// Whether this is a console thread. An unnamed thread inherits the kernel's name of the thread that started it, so
/// this includes a page's parallel readers.
pub fn is_worker() -> bool {
    match std::thread::current().name() {
        Some(name) => name == WORKER_NAME,
        None => std::fs::read_to_string("/proc/thread-self/comm").is_ok_and(|name| name.trim_end() == WORKER_NAME),
    }
}

/// Sets or clears the cause of the console's failure. Returns whether it has changed.
pub fn set_failure(cause: Option<&str>) -> bool {
    let problem = cause.map(|cause| Kind::CONSOLE_FAILED.problem(format!("its console does not work: {cause}")));
    std::mem::replace(&mut *PROBLEM.lock().unwrap_or_else(PoisonError::into_inner), problem.clone()) != problem
}

pub(crate) fn problem() -> Option<Problem> {
    PROBLEM.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
