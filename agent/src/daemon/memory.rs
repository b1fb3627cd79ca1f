//! Limits the unused memory that the allocator retains.
//!
//! Taking a snapshot uses many threads for a few seconds. glibc keeps a memory arena for each thread, and returns
//! almost none of that memory to the system. Without limits, an agent's memory use would grow from day to day
//! (`docs/reference/benchmarks.md`).
//!
//! glibc reads its limits only from environment variables, before the first allocation. A process that was started
//! without those variables therefore re-executes itself once, with the variables set.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::DaemonError;

/// Environment variables that make glibc's allocator use one arena for all threads, and return large blocks and free
/// space at the top of the heap to the system. The operator's programs that the agent starts should not inherit them.
pub(crate) const LIMITS: [(&str, &str); 3] =
    [("MALLOC_ARENA_MAX", "1"), ("MALLOC_TRIM_THRESHOLD_", "1048576"), ("MALLOC_MMAP_THRESHOLD_", "262144")];

/// Re-executes the process with the allocator limits. Call it only from a binary, before anything else is started: it
/// returns only if re-executing is unnecessary or impossible. If the user has set any of the limits, nothing changes.
pub fn keep_little_memory() -> Result<(), DaemonError> {
    if !cfg!(target_env = "gnu") || LIMITS.iter().any(|(name, _)| env::var_os(name).is_some()) {
        return Ok(());
    }
    let mut words = env::args_os();
    let (Ok(program), Some(name)) = (env::current_exe(), words.next()) else { return Ok(()) };
    // A failed `exec` has already reset the signal handling for the new program, so this process must not continue.
    Err(DaemonError::Again(Command::new(program).arg0(name).args(words).envs(LIMITS).exec()))
}
