//! How much memory a process keeps that it does not use.
//!
//! A snapshot takes many threads for some seconds. The C library keeps a pool for each of them and gives next to nothing back,
//! so that an agent would grow from day to day (`docs/reference/benchmarks.md`). It hears of limits through the environment alone, before
//! it gives out anything: a process that was started without them begins anew, once.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::DaemonError;

/// One pool for all threads; what is large, or free at its end, goes back to the system. Programs that an operator has this one
/// start are not meant by it.
pub(crate) const LIMITS: [(&str, &str); 3] =
    [("MALLOC_ARENA_MAX", "1"), ("MALLOC_TRIM_THRESHOLD_", "1048576"), ("MALLOC_MMAP_THRESHOLD_", "262144")];

/// Has this process keep little memory. To be called before anything else is begun, by a program alone: it only returns if
/// nothing is to be done, or nothing can be. Whoever has set any of the limits himself is left with what he chose.
pub fn keep_little_memory() -> Result<(), DaemonError> {
    if !cfg!(target_env = "gnu") || LIMITS.iter().any(|(name, _)| env::var_os(name).is_some()) {
        return Ok(());
    }
    let mut words = env::args_os();
    let (Ok(program), Some(name)) = (env::current_exe(), words.next()) else { return Ok(()) };
    // The standard library has readied signals for another program, so that this one must not go on.
    Err(DaemonError::Again(Command::new(program).arg0(name).args(words).envs(LIMITS).exec()))
}
