//! Limits how often the same log line is written, so that a lasting fault does not fill the volume.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock, MonotonicTime};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

const WINDOW: Duration = Duration::from_mins(1);
const REPEATS_PER_WINDOW: u32 = 5;
/// The log fields that hold an error's cause. Digits in these fields are ignored when log lines are compared, because a
/// cause often includes a varying time or port.
const CAUSES: [&str; 2] = ["error", "refusal"];

/// Drops a log line once the same line has been written five times in a minute. Debug and trace lines are never
/// dropped.
pub(super) struct RepeatLimit {
    clock: Arc<dyn Clock>,
    /// The start of the current rate-limit window, and how often each log line (keyed by its hash) has occurred since
    /// then.
    window: Mutex<(MonotonicTime, HashMap<u64, u32>)>,
}

impl RepeatLimit {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { window: Mutex::new((clock.monotonic(), HashMap::new())), clock }
    }
}

impl<S: Subscriber> Layer<S> for RepeatLimit {
    fn event_enabled(&self, event: &Event<'_>, context: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::INFO {
            return true;
        }
        let mut line = LineDigest::default();
        (event.metadata().callsite(), context.current_span().id()).hash(&mut line.0);
        event.record(&mut line);
        let (now, mut window) = (self.clock.monotonic(), self.window.lock().unwrap_or_else(PoisonError::into_inner));
        if now.since(window.0) >= WINDOW {
            *window = (now, HashMap::new());
        }
        let count = window.1.entry(line.0.finish()).or_default();
        *count = count.saturating_add(1);
        *count <= REPEATS_PER_WINDOW
    }
}

#[derive(Default)]
struct LineDigest(DefaultHasher);

impl Visit for LineDigest {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let mut text = format!("{value:?}");
        if CAUSES.contains(&field.name()) {
            text.retain(|c| !c.is_ascii_digit());
        }
        text.hash(&mut self.0);
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;
    use strongroom_platform::clock::SimClock;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn a_repeated_line_is_written_five_times_a_minute_and_others_always() {
        let (clock, file) = (SimClock::starting_at(WallTime(0)), tempfile::NamedTempFile::new().unwrap());
        let log = tracing_subscriber::fmt().with_writer(Mutex::new(file.reopen().unwrap())).finish();
        tracing::subscriber::with_default(log.with(RepeatLimit::new(Arc::new(clock.clone()))), || {
            for second in 0..120 {
                tracing::warn!(error = format!("expired {second} seconds ago"), "refused");
                tracing::info!(source = second, "succeeded");
                clock.advance(Duration::from_secs(1));
            }
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!((text.matches("refused").count(), text.matches("succeeded").count()), (10, 120));
    }
}
