//! Jitter for starts and retries. It is derived from hashes, so that every leader computes the same values.

use std::hash::Hasher as _;

use siphasher::sip::SipHasher24;

use super::RunState;
use super::view::{Now, SourceView};
use crate::contract::{Period, ValidatedPolicy};
use crate::id::SourceId;

/// Hash domain separators that make a run's start jitter independent of the jitter in its retry backoff.
const LABEL_JITTER: u8 = 1;
const LABEL_BACKOFF: u8 = 2;

/// A deterministic pseudo-random number from 0 to `most`.
fn spread(source: SourceId, period: Period, label: u8, attempt: u32, most: u64) -> u64 {
    let mut hasher = SipHasher24::new();
    hasher.write(source.as_bytes());
    hasher.write(&period.0.to_be_bytes());
    hasher.write(&[label]);
    hasher.write(&attempt.to_be_bytes());
    most.checked_add(1).map_or(0, |count| hasher.finish() % count)
}

/// The pseudo-random delay, in seconds, between a run's scheduled time and the time at which it becomes due.
pub(super) fn jitter_s(view: &SourceView, period: Period) -> i64 {
    let most = u64::from(view.terms.contract().jitter_s);
    i64::try_from(spread(view.source, period, LABEL_JITTER, 0, most)).unwrap_or(0)
}

/// Milliseconds to wait after a failed attempt. The backoff doubles with each attempt up to its maximum, and jitter
/// then reduces it by up to half.
pub fn backoff_ms(terms: &ValidatedPolicy, source: SourceId, period: Period, attempt: u32) -> u64 {
    let retries = &terms.contract().retries;
    let doubled = u64::from(retries.backoff_base_s) << attempt.saturating_sub(1).min(31);
    let whole_ms = doubled.min(retries.backoff_max_s.into()) * 1000;
    let half_ms = whole_ms / 2;
    whole_ms - half_ms + spread(source, period, LABEL_BACKOFF, attempt, half_ms)
}

/// Milliseconds until a source may be attempted again.
///
/// The backoff of a failed run also delays the next scheduled run. Otherwise a source that always fails immediately
/// would get ahead of all other sources at each scheduled time.
pub(super) fn hold_ms(view: &SourceView, now: &Now) -> u64 {
    let backoff = view.last_run.and_then(|run| match run.state {
        RunState::Failed { ended } => Some(ended.after(backoff_ms(&view.terms, view.source, run.period, run.attempt))),
        _ => None,
    });
    backoff.max(view.not_before).map_or(0, |until| until.since(now.accrued))
}
