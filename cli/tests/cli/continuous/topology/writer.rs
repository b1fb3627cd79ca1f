//! An application that commits all the time, and records the database's state before and after each commit.

use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_testkit::wait;

pub(super) const TABLES: &str = "CREATE TABLE ci (id int PRIMARY KEY, n int)";
/// The state of the database.
pub(super) const STATE: &str = "SELECT concat(id, ':', n) FROM ci ORDER BY id";
const PAUSE: Duration = Duration::from_millis(400);

/// A client program and its arguments, after which it takes a script.
pub(super) type Client = Vec<String>;

struct Attempt {
    started: WallTime,
    ended: WallTime,
    before: String,
    after: String,
    /// If not, it may have been committed all the same.
    is_acknowledged: bool,
}

#[derive(Default)]
pub(super) struct Writer {
    attempts: Mutex<Vec<Attempt>>,
    /// Held during each attempt.
    pub(super) turn: Mutex<()>,
    is_stopped: AtomicBool,
}

/// Stops a writer, also if the test fails.
pub(super) struct Stop<'a>(pub(super) &'a Writer);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::SeqCst);
    }
}

impl Writer {
    /// Writes until it is stopped. No two commits lead to the same state.
    pub(super) fn run(&self, client: &Client) {
        let mut id = 0;
        while !wait::holds_within(PAUSE, || self.is_stopped.load(Ordering::SeqCst)) {
            id += 1;
            let script = format!(
                "BEGIN; {STATE}; SELECT '@'; UPDATE ci SET n = n + 1 WHERE id % 5 = {id} % 5; \
                 DELETE FROM ci WHERE id % 3 = 0 AND id < {id} - 9; INSERT INTO ci VALUES ({id}, 0); {STATE}; SELECT '@'; COMMIT"
            );
            let (_turn, started) = (self.turn.lock(), SystemClock.wall());
            let output = Command::new(&client[0]).args(&client[1..]).arg(script).output().unwrap();
            if let [before, after, _] = String::from_utf8_lossy(&output.stdout).split('@').collect::<Vec<_>>()[..] {
                let (before, after) = (before.trim().to_owned(), after.trim().to_owned());
                let (ended, is_acknowledged) = (SystemClock.wall(), output.status.success());
                self.attempts.lock().unwrap().push(Attempt { started, ended, before, after, is_acknowledged });
            }
        }
    }

    /// Waits for three more commits.
    pub(super) fn progress(&self) {
        let commits = || self.attempts.lock().unwrap().iter().filter(|it| it.is_acknowledged).count();
        let before = commits();
        wait::until("the writer to commit", || commits() >= before + 3);
    }

    /// Whether the database had a state at a time, within an error bound.
    pub(super) fn saw(&self, state: &str, time: WallTime, error_us: i64) -> bool {
        let attempts = self.attempts.lock().unwrap();
        let first = attempts.iter().rposition(|it| it.is_acknowledged && it.ended.0 < time.0 - error_us).unwrap_or(0);
        let next = attempts.iter().position(|it| it.started.0 > time.0 + error_us).unwrap_or(attempts.len());
        attempts[first..next].iter().any(|it| it.after == state)
            || attempts.iter().take(next + 1).skip(first + 1).any(|it| it.before == state)
    }
}
