//! Turns this process's ERROR log lines into problems that `status` shows, so that no error is visible only in the log.
//!
//! Only a line's message is reported. Its `tracing` fields stay on the host, because they may reveal a source's
//! contents. A reported problem normally expires after a while. The code that logs a line can change how the line is
//! treated by adding one of two fields:
//!
//! - `finding = "KIND"`: the line is not reported, because `status` already has its own finding for the condition.
//! - `until_restart = true`: the problem does not expire. This is for a lasting condition that is logged only once.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock as _, MonotonicTime, SystemClock};
use strongroom_platform::tls::Role;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::{Kind, Problem};

/// How long an ERROR log line is reported as a problem after its last occurrence. Every failing operation is retried
/// within this time, so a lasting failure stays reported.
const LIFETIME: Duration = Duration::from_mins(15);
/// The crate of each role, used to attribute log lines when several roles share a process. A log line from any other
/// crate is reported by every role.
const CRATES: [(Role, &str); 3] = [
    (Role::Coordinator, "strongroom_coordinator"),
    (Role::Depot, "strongroom_depot"),
    (Role::Agent, "strongroom_agent"),
];

/// The latest occurrence of each ERROR log line, keyed by its location in the code.
static LINES: Mutex<BTreeMap<&str, Line>> = Mutex::new(BTreeMap::new());

struct Line {
    role: Option<Role>,
    message: String,
    expires: Option<MonotonicTime>,
}

/// The `tracing` layer that records ERROR log lines, so that they can be reported as problems.
pub(crate) struct ErrorRecorder;

impl<S: Subscriber> Layer<S> for ErrorRecorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (metadata, target) = (event.metadata(), event.metadata().target());
        let has = |field| metadata.fields().field(field).is_some();
        if *metadata.level() != Level::ERROR || has("finding") || !target.starts_with("strongroom") {
            return;
        }
        let mut message = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                message = format!("{value:?}");
            }
        });
        let role = CRATES.iter().find(|(_, name)| target.starts_with(name)).map(|(role, _)| *role);
        let expires = (!has("until_restart")).then(|| SystemClock.monotonic().plus(LIFETIME));
        LINES.lock().unwrap_or_else(PoisonError::into_inner).insert(metadata.name(), Line { role, message, expires });
    }
}

/// Returns a problem for each current error that `role` has logged, and for a failure of the web console in this
/// process.
pub fn logged(role: Role) -> Vec<Problem> {
    logged_at(role, SystemClock.monotonic()).into_iter().chain(crate::console::problem()).collect()
}

fn logged_at(role: Role, now: MonotonicTime) -> Vec<Problem> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    let is_current = |line: &&Line| line.role.is_none_or(|it| it == role) && line.expires.is_none_or(|it| now < it);
    let problem = |line: &Line| {
        let period = if line.expires.is_some() { "in the last 15 minutes" } else { "since it started" };
        Kind::HOST_ERROR.problem(format!("it has logged an error {period}: {}", line.message))
    };
    lines.values().filter(is_current).map(problem).collect()
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn errors_are_reported_by_their_role_without_their_fields_until_they_expire() {
        tracing::subscriber::with_default(tracing_subscriber::registry().with(ErrorRecorder), || {
            tracing::error!(target: "strongroom_agent::spool", class = "salaries", "repeated");
            tracing::error!(target: "strongroom_agent::spool", until_restart = true, "lasting");
            tracing::error!(finding = "run_failed", "reported elsewhere");
            tracing::warn!("no error");
        });
        let messages = |role, later| -> Vec<String> {
            logged_at(role, SystemClock.monotonic().plus(later)).into_iter().map(|it| it.message).collect()
        };
        let lasting = "it has logged an error since it started: lasting";
        assert_eq!(
            messages(Role::Agent, Duration::ZERO),
            ["it has logged an error in the last 15 minutes: repeated", lasting]
        );
        assert_eq!(messages(Role::Agent, LIFETIME), [lasting]);
        assert!(messages(Role::Depot, Duration::ZERO).is_empty());
    }
}
