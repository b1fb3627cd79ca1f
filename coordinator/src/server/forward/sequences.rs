//! Allocates the sequence numbers by which the cluster recognises retried requests within one client session.
//!
//! The cluster stores each request's outcome until the client acknowledges that it will not ask for it again. This
//! module tracks the numbers in flight, and each request acknowledges only the numbers below the oldest of them. So
//! requests may run concurrently and reach the leader in any order.
//!
//! A number is never reused, whatever its request's outcome. No lock is held across a wait.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use strongroom_core::id::ClientSession;

use crate::state::Sequence;

/// The session of this process, and its requests in flight.
#[derive(Default)]
pub(super) struct Numbers(Mutex<SessionState>);

#[derive(Default)]
struct SessionState {
    session: Option<ClientSession>,
    /// Whether the cluster has confirmed that the session is open.
    is_open: bool,
    last: u64,
    in_flight: BTreeSet<u64>,
}

/// The sequence number of one request. The request counts as in flight until this value is dropped.
pub(super) struct Number<'a> {
    numbers: &'a Numbers,
    session: ClientSession,
    sequence: u64,
    acknowledged_below: u64,
}

impl Numbers {
    /// Returns the client session's id, and whether the cluster has opened the session. If there is no session yet,
    /// `draw` generates an id.
    pub(super) fn session<E>(
        &self,
        draw: impl FnOnce() -> Result<ClientSession, E>,
    ) -> Result<(ClientSession, bool), E> {
        let mut own = self.lock();
        if let Some(session) = own.session {
            return Ok((session, own.is_open));
        }
        let session = draw()?;
        *own = SessionState { session: Some(session), ..SessionState::default() };
        Ok((session, false))
    }

    /// Records that the cluster has opened a session.
    pub(super) fn opened(&self, session: ClientSession) {
        let mut own = self.lock();
        own.is_open |= own.session == Some(session);
    }

    /// Allocates the next sequence number. Returns `None` if the session has been replaced.
    pub(super) fn next(&self, session: ClientSession) -> Option<Number<'_>> {
        let mut own = self.lock();
        if own.session != Some(session) {
            return None;
        }
        own.last += 1;
        let sequence = own.last;
        own.in_flight.insert(sequence);
        let acknowledged_below = own.in_flight.first().copied().unwrap_or(sequence);
        Some(Number { numbers: self, session, sequence, acknowledged_below })
    }

    /// Discards a session that the cluster has forgotten.
    pub(super) fn forget(&self, session: ClientSession) {
        let mut own = self.lock();
        if own.session == Some(session) {
            *own = SessionState::default();
        }
    }

    fn lock(&self) -> MutexGuard<'_, SessionState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Number<'_> {
    /// The session and the sequence number.
    pub(super) const fn of_session(&self) -> (ClientSession, Sequence) {
        (self.session, Sequence(self.sequence))
    }

    /// The sequence number below which this process will never ask for a request's outcome again.
    pub(super) const fn acknowledged_below(&self) -> Sequence {
        Sequence(self.acknowledged_below)
    }
}

impl Drop for Number<'_> {
    fn drop(&mut self) {
        let mut own = self.numbers.lock();
        if own.session == Some(self.session) {
            own.in_flight.remove(&self.sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(byte: u8) -> ClientSession {
        ClientSession([byte; 16])
    }

    fn numbers(byte: u8) -> Numbers {
        let numbers = Numbers::default();
        assert_eq!(numbers.session(|| Ok::<_, ()>(session(byte))), Ok((session(byte), false)));
        numbers
    }

    #[test]
    fn a_request_in_flight_is_not_acknowledged_by_later_ones() {
        let numbers = numbers(1);
        let (first, second) = (numbers.next(session(1)).unwrap(), numbers.next(session(1)).unwrap());
        assert_eq!((first.of_session().1, second.of_session().1), (Sequence(1), Sequence(2)));
        assert_eq!(second.acknowledged_below(), Sequence(1));
        drop(first);
        assert_eq!(numbers.next(session(1)).unwrap().acknowledged_below(), Sequence(2));
        drop(second);
        let last = numbers.next(session(1)).unwrap();
        assert_eq!((last.of_session().1, last.acknowledged_below()), (Sequence(4), Sequence(4)));
    }

    #[test]
    fn a_forgotten_session_allocates_no_numbers_and_does_not_affect_the_next() {
        let numbers = numbers(1);
        let old = numbers.next(session(1)).unwrap();
        numbers.opened(session(1));
        numbers.forget(session(1));
        assert_eq!(numbers.session(|| Ok::<_, ()>(session(2))), Ok((session(2), false)));
        numbers.opened(session(1));
        numbers.forget(session(1));
        assert!(numbers.next(session(1)).is_none());
        let new = numbers.next(session(2)).unwrap();
        drop(old);
        assert_eq!(numbers.next(session(2)).unwrap().acknowledged_below(), Sequence(1), "the old number counted");
        drop(new);
        numbers.opened(session(2));
        assert_eq!(numbers.session(|| Err(())), Ok((session(2), true)));
    }
}
