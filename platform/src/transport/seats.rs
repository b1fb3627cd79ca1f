//! What a listener has for those who have proven who they are: seats, each with a window out of one budget.
//!
//! Owns the sums. All windows together are never more than [`WINDOWS_BYTES`], and no one peer has more than an eighth of the
//! seats or half of what is shared. A window can't be taken back, so a newcomer gets a part of what is left, never all of it.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};

use super::{Connection, Incoming, WINDOWS_BYTES};
use crate::tls::PeerIdentity;

/// The window that everybody has, from before the handshake on.
pub(super) const WINDOW_BYTES_MIN: u32 = 64 << 10;
const SEATS_MAX: u32 = 1_024;
const SEATS_OF_ONE_MAX: u32 = SEATS_MAX / 8;
/// What is shared beyond the windows that everybody has.
const SHARED_BYTES: u32 = WINDOWS_BYTES - SEATS_MAX * WINDOW_BYTES_MIN;
/// A newcomer gets one of so many parts of what is left.
const PARTS: u32 = 12;

/// The seats of one listener, by whom they are taken. A handle: clones share them.
#[derive(Clone, Default)]
pub(super) struct Seats(Arc<Mutex<BTreeMap<String, Taken>>>);

#[derive(Clone, Copy, Default)]
struct Taken {
    seats: u32,
    bytes: u32,
}

/// A seat, until it is dropped.
pub(super) struct Seat {
    of: Seats,
    peer: String,
    bytes: u32,
}

impl Seats {
    fn taken(&self) -> MutexGuard<'_, BTreeMap<String, Taken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A seat with a window of so many bytes, or with a smaller one.
    pub(super) fn take(&self, peer: &PeerIdentity, wanted: u32) -> io::Result<Seat> {
        let (peer, mut taken) = (peer.id.to_string(), self.taken());
        let own = taken.get(&peer).copied().unwrap_or_default();
        if own.seats >= SEATS_OF_ONE_MAX || taken.values().map(|it| it.seats).sum::<u32>() >= SEATS_MAX {
            return Err(io::Error::other(format!("there is no place for one more connection of {peer}")));
        }
        let left = SHARED_BYTES - taken.values().map(|it| it.bytes).sum::<u32>();
        let bytes = wanted.saturating_sub(WINDOW_BYTES_MIN).min(left / PARTS).min(SHARED_BYTES / 2 - own.bytes);
        taken.insert(peer.clone(), Taken { seats: own.seats + 1, bytes: own.bytes + bytes });
        Ok(Seat { of: self.clone(), peer, bytes })
    }
}

impl Seat {
    /// Bytes that may be on their way.
    pub(super) const fn window(&self) -> u32 {
        WINDOW_BYTES_MIN + self.bytes
    }

    /// Keeps the seat for as long as a connection is listened to.
    pub(super) fn keep_for(self, connection: Connection) -> Connection {
        Connection { incoming: Box::new(Seated { incoming: connection.incoming, _seat: self }), ..connection }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut taken = self.of.taken();
        if let Some((peer, own)) = taken.remove_entry(&self.peer).filter(|(_, own)| own.seats > 1) {
            taken.insert(peer, Taken { seats: own.seats - 1, bytes: own.bytes - self.bytes });
        }
    }
}

struct Seated {
    incoming: Incoming,
    _seat: Seat,
}

impl AsyncRead for Seated {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.incoming).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Role;
    use crate::tls::tests::world::World;
    use crate::transport::WINDOW_BYTES;

    #[test]
    fn windows_keep_to_the_budget_and_nobody_takes_all_of_it() {
        let (world, seats) = (World::new(), Seats::default());
        let all_of = |agent| -> Vec<Seat> {
            let peer = PeerIdentity::of_this_process(world.name(Role::Agent, agent));
            std::iter::from_fn(|| seats.take(&peer, WINDOW_BYTES.1).ok()).collect()
        };
        let taken: Vec<Vec<Seat>> = (1..=9).map(all_of).collect();
        assert_eq!(taken.iter().map(Vec::len).collect::<Vec<_>>(), [128, 128, 128, 128, 128, 128, 128, 128, 0]);
        assert!(taken[1][0].window() > WINDOW_BYTES.1 / 2, "one who is greedy leaves enough for the next");
        assert!(taken.iter().flatten().map(Seat::window).sum::<u32>() <= WINDOWS_BYTES);
        drop(taken);
        assert_eq!(all_of(9)[0].window(), WINDOW_BYTES.1);
    }
}
