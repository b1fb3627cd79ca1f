//! Records, by this host's clock, when a consistent view was established.
//!
//! Opening a source also connects and reads catalogs. A connector that brackets only the statement that starts its
//! snapshot narrows the window of a recovery set.

use std::collections::BTreeMap;

use strongroom_core::time::{Interval, WallTime};
use strongroom_platform::clock::{Clock, SystemClock};

const FROM: &str = "view_from";
const UNTIL: &str = "view_until";
const BEHIND: &str = "view_behind";

/// Runs `establish`, and returns its result with the interval in which it ran.
pub fn timed<T>(establish: impl FnOnce() -> T) -> (T, Interval) {
    let lo = SystemClock.reading().wall;
    let result = establish();
    (result, Interval { lo, hi: SystemClock.reading().wall.max(lo) })
}

/// Stores the interval in a position.
pub fn record(position: &mut BTreeMap<String, String>, interval: Interval) {
    position.extend([(FROM.to_owned(), interval.lo.to_rfc3339()), (UNTIL.to_owned(), interval.hi.to_rfc3339())]);
}

/// Notes that the server lacked commits of its primary, so that the view's data is older than its interval.
#[doc(hidden)]
pub fn record_behind(position: &mut BTreeMap<String, String>) {
    position.insert(BEHIND.to_owned(), true.to_string());
}

/// Whether [`record_behind`] was called for a position.
#[doc(hidden)]
pub fn is_behind(position: &BTreeMap<String, String>) -> bool {
    position.contains_key(BEHIND)
}

/// The interval in a position, if it has one.
pub fn of(position: &BTreeMap<String, String>) -> Option<Interval> {
    Some(Interval { lo: WallTime::parse(position.get(FROM)?)?, hi: WallTime::parse(position.get(UNTIL)?)? })
}
