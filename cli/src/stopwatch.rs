//! Measures the duration of a whole command, without the time that it waits at a prompt.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock as _, MonotonicTime, SystemClock};

/// When the command started, plus its time at prompts. A process runs one command at a time, on one terminal.
static START: Mutex<Option<MonotonicTime>> = Mutex::new(None);

fn start() -> MutexGuard<'static, Option<MonotonicTime>> {
    START.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Marks the start of a command.
pub(crate) fn restart() {
    *start() = Some(SystemClock.monotonic());
}

/// How long the command has taken so far.
pub(crate) fn elapsed() -> Duration {
    start().map_or(Duration::ZERO, |start| SystemClock.monotonic().since(start))
}

/// The same in milliseconds.
pub(crate) fn elapsed_ms() -> u64 {
    strongroom_model::text::ms(elapsed())
}

/// Waits for a person's answer, which does not count.
pub(crate) fn paused<T>(prompt: impl FnOnce() -> T) -> T {
    let began = SystemClock.monotonic();
    let answer = prompt();
    let mut start = start();
    *start = start.map(|start| start.plus(SystemClock.monotonic().since(began)));
    answer
}
