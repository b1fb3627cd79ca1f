//! Finds libfaketime, which shifts the wall clock of a process, and removes what a killed process leaves of it.

use std::process::Command;
use std::sync::OnceLock;

/// The `faketime` program fails if a killed process with the same id has left a semaphore. Each attempt has a new id.
const ATTEMPTS_MAX: usize = 100;

/// The value of `LD_PRELOAD` that loads the library; `None` if it is not installed.
pub fn library() -> Option<&'static str> {
    static LIBRARY: OnceLock<Option<String>> = OnceLock::new();
    let ask = || Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]).output().ok();
    let find = || {
        let output = (0..ATTEMPTS_MAX).map_while(|_| ask()).find(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    LIBRARY.get_or_init(find).as_deref()
}

/// Removes the shared memory and the semaphore of a killed process. One that exits removes them itself.
pub fn clean_up(process: u32) {
    for name in ["faketime_shm_", "sem.faketime_sem_"] {
        drop(std::fs::remove_file(format!("/dev/shm/{name}{process}")));
    }
}
