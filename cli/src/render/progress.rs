//! How far a long run is: a bar on a terminal, plain lines elsewhere, `status` lines for programs.
//!
//! One thread watches the counters of the run and the signals of the process. The first Ctrl-C (or SIGTERM) asks the run
//! to stop, which leaves a state that the next run goes on from; the second ends the process at once. SIGUSR1 prints how
//! far the run is.

use std::fmt;
use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use signal_hook::consts::{SIGINT, SIGTERM, SIGUSR1};
use signal_hook::iterator::Signals;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_platform::clock::{Clock, MonotonicTime};

use super::json::{MessageType, Schema};
use super::{Output, text};

/// How often the counters are looked at.
const TICK: Duration = Duration::from_millis(100);
/// Ticks between two lines for programs, and between two lines for people without a terminal.
const TICKS_PER_STATUS: u64 = 10;
const TICKS_PER_LINE: u64 = 100;
/// A run whose end is known, and one that may take any time.
const BAR: &str = "{prefix} {wide_bar} {percent} %: {msg}";
const SPINNER: &str = "{spinner} {prefix}: {msg}";
/// What a process ends with that was interrupted.
const INTERRUPTED: i32 = 130;

/// What a watch shows.
pub(crate) struct Watched {
    /// The run, for people: `backing up cmdb`.
    pub(crate) doing: String,
    /// The schema of its lines.
    pub(crate) schema: Schema,
    /// Its counters.
    pub(crate) progress: Arc<Progress>,
}

/// A run that is watched. Ends when it is dropped.
pub(crate) struct Watch {
    bar: Option<ProgressBar>,
    end: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Status {
    records: u64,
    /// The estimated total, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    records_expected: Option<u64>,
    bytes_read: u64,
    classes: u64,
    elapsed_ms: u64,
}

impl Watch {
    /// Starts to watch.
    pub(crate) fn start(output: &Output, clock: &Arc<dyn Clock>, watched: Watched) -> Self {
        let (end, ended) = sync_channel(1);
        let bar = is_followed(output).then(|| bar(&watched, ProgressDrawTarget::stderr()));
        let eye = Watcher {
            output: output.clone(),
            clock: Arc::clone(clock),
            started: clock.monotonic(),
            bar: bar.clone(),
            watched,
        };
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGUSR1]).ok();
        let (is_heard, ends_at_once) = (signals.is_some(), ends_at_once());
        let thread = std::thread::Builder::new().name("progress".into()).spawn(move || {
            for ticks in 1.. {
                let is_over = !matches!(ended.recv_timeout(TICK), Err(RecvTimeoutError::Timeout));
                let pending: Vec<i32> = signals.iter_mut().flat_map(Signals::pending).collect();
                for signal in pending {
                    eye.signalled(signal);
                }
                if is_over {
                    break;
                }
                eye.tick(ticks);
            }
            // Nobody listens any more.
            ends_at_once.store(true, Ordering::SeqCst);
            if let Some(bar) = &eye.bar {
                bar.finish_and_clear();
            }
        });
        ends_at_once.store(!is_heard || thread.is_err(), Ordering::SeqCst);
        Self { bar, end: Some(end), thread: thread.ok() }
    }

    /// Shows something else without the bar in its way.
    pub(crate) fn aside<T>(&self, show: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(show),
            None => show(),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(thread) = self.thread.take() {
            // A watcher that panicked has nothing more to show.
            let _ = thread.join();
        }
    }
}

/// Leaves stop signals to a server that handles them itself, in a process that has watched runs before.
pub(crate) fn release_signals() {
    ends_at_once().store(false, Ordering::SeqCst);
}

/// Whether the next signal ends the process: so it is while nobody watches a run, and after the first signal to one. What
/// signals do is said once and for all runs of the process, since none can take it back.
fn ends_at_once() -> &'static AtomicBool {
    static ENDS_AT_ONCE: OnceLock<Arc<AtomicBool>> = OnceLock::new();
    ENDS_AT_ONCE.get_or_init(|| {
        let ends = Arc::new(AtomicBool::new(true));
        for signal in [SIGINT, SIGTERM] {
            // Without this, only the way to end a run that does not heed the first signal is missing.
            let _ = signal_hook::flag::register_conditional_shutdown(signal, INTERRUPTED, Arc::clone(&ends));
        }
        ends
    })
}

struct Watcher {
    output: Output,
    clock: Arc<dyn Clock>,
    started: MonotonicTime,
    watched: Watched,
    bar: Option<ProgressBar>,
}

impl Watcher {
    fn signalled(&self, signal: i32) {
        if signal == SIGUSR1 {
            self.line(&self.sentence());
        } else {
            self.watched.progress.stop.store(true, Ordering::SeqCst);
            ends_at_once().store(true, Ordering::SeqCst);
            self.line(&format!("{}: stopping; interrupt again to exit immediately", self.watched.doing));
        }
    }

    fn tick(&self, ticks: u64) {
        if let Some(bar) = &self.bar {
            let status = self.status();
            if let Some(expected) = status.records_expected {
                if bar.length().is_none() {
                    set_style(bar, BAR);
                }
                bar.set_length(expected);
            }
            bar.set_position(status.records);
            bar.set_message(status.to_string());
        } else if self.output.is_json() {
            if ticks % TICKS_PER_STATUS == 1 {
                self.output.message(self.watched.schema, MessageType::Status, &self.status());
            }
        } else if ticks.is_multiple_of(TICKS_PER_LINE) {
            self.output.note(self.sentence());
        }
    }

    fn line(&self, line: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| super::write_err(line)),
            None => super::write_err(line),
        }
    }

    fn status(&self) -> Status {
        let progress = &self.watched.progress;
        let records = progress.records.load(Ordering::Relaxed);
        // What is expected is a guess, which more records than that prove wrong.
        let expected = Some(progress.expected.load(Ordering::Relaxed)).filter(|expected| *expected > 0);
        Status {
            records,
            records_expected: expected.map(|expected| expected.max(records)),
            bytes_read: progress.bytes.load(Ordering::Relaxed),
            classes: progress.classes.load(Ordering::Relaxed),
            elapsed_ms: text::ms(self.clock.monotonic().since(self.started)),
        }
    }

    fn sentence(&self) -> String {
        let status = self.status();
        let after = text::span(Duration::from_millis(status.elapsed_ms));
        format!("{}: {status}, after {after}", self.watched.doing)
    }
}

impl Status {
    /// How long the rest will take, at the speed so far.
    fn left(&self) -> Option<Duration> {
        let left = self.records_expected?.checked_sub(self.records)?;
        let ms = u128::from(left) * u128::from(self.elapsed_ms) / u128::from(self.records).max(1);
        (self.records > 0 && left > 0).then(|| Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let per_second = |amount: u64| amount.saturating_mul(1000) / self.elapsed_ms.max(1);
        write!(f, "{}", text::count(self.records))?;
        if let Some(expected) = self.records_expected {
            write!(f, " of {}", text::count(expected))?;
        }
        write!(f, " records, {}/s", text::count(per_second(self.records)))?;
        if self.bytes_read > 0 {
            write!(f, ", {}, {}/s", text::size(self.bytes_read), text::size(per_second(self.bytes_read)))?;
        }
        self.left().map_or(Ok(()), |left| write!(f, ", {} left", text::span(left)))
    }
}

/// Whether a person looks on.
fn is_followed(output: &Output) -> bool {
    !output.is_json() && !output.is_quiet() && std::io::stderr().is_terminal()
}

fn bar(watched: &Watched, target: ProgressDrawTarget) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, target);
    set_style(&bar, SPINNER);
    bar.set_prefix(text::shown(&watched.doing));
    bar
}

fn set_style(bar: &ProgressBar, template: &str) {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
}

#[cfg(test)]
mod tests;
