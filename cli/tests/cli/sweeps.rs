//! Fault sweeps over the real program: injected system call failures, kills and tampered depots.

mod hostile;
mod killed_restores;
mod processes;
pub(crate) mod system_calls;
