//! What a listener has for those who have proven who they are: seats, each with a window out of one budget.
//!
//! Owns the sums. All windows together are never more than [`WINDOWS_BYTES`], and no one peer has more than an eighth of the
//! seats or half of what is shared. A window can't be taken back, so a newcomer gets a part of what is left, never all of it.
//!
//! In a crowd each uses only its share of a window. All datagrams come through one socket, and where that runs over, chance
//! decides who is slowed down.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};

use super::{Connection, Incoming, SOCKET_BUFFER_BYTES, WINDOWS_BYTES};
use crate::tls::PeerIdentity;

/// The window that everybody has, from before the handshake on.
pub(super) const WINDOW_BYTES_MIN: u32 = 64 << 10;
const SEATS_MAX: u32 = 1_024;
const SEATS_OF_ONE_MAX: u32 = SEATS_MAX / 8;
/// What is shared beyond the windows that everybody has.
const SHARED_BYTES: u32 = WINDOWS_BYTES - SEATS_MAX * WINDOW_BYTES_MIN;
/// A newcomer gets one of so many parts of what is left.
const PARTS: u32 = 12;
/// What all peers together are taken to bring at most: 10 Gbit/s.
const BYTES_PER_US: u128 = 1_250;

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
            return Err(io::Error::other(format!("the connection limit for {peer} is reached")));
        }
        let left = SHARED_BYTES - taken.values().map(|it| it.bytes).sum::<u32>();
        let bytes = wanted.saturating_sub(WINDOW_BYTES_MIN).min(left / PARTS).min(SHARED_BYTES / 2 - own.bytes);
        taken.insert(peer.clone(), Taken { seats: own.seats + 1, bytes: own.bytes + bytes });
        Ok(Seat { of: self.clone(), peer, bytes })
    }
}

impl Seat {
    /// Bytes that may be on their way at most.
    const fn window(&self) -> u32 {
        WINDOW_BYTES_MIN + self.bytes
    }

    /// Bytes that may be on their way now, from so far away. Peers have equal parts of what the socket and the way hold,
    /// however many connections each has.
    fn share(&self, round_trip: Duration) -> u32 {
        let taken = self.of.taken();
        let parts = taken.get(&self.peer).map_or(1, |own| u128::from(own.seats) * taken.len() as u128);
        let room = SOCKET_BUFFER_BYTES as u128 + round_trip.as_micros() * BYTES_PER_US;
        u32::try_from(room / parts).unwrap_or(u32::MAX).clamp(WINDOW_BYTES_MIN, self.window())
    }

    /// Gives a connection its share as its window, and says how many bytes that are.
    pub(super) fn grant(&self, quic: &quinn::Connection) -> usize {
        let share = self.share(quic.min_rtt());
        quic.set_receive_window(share.into());
        share as usize
    }

    /// Keeps the seat for as long as a connection is listened to. One over QUIC comes with what it was granted.
    pub(super) fn keep_for(self, connection: Connection, granted: Option<(quinn::Connection, usize)>) -> Connection {
        let window = granted.map(|(quic, bytes)| Window { quic, bytes, unread: bytes });
        Connection { incoming: Box::new(Seated { incoming: connection.incoming, seat: self, window }), ..connection }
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
    seat: Seat,
    window: Option<Window>,
}

struct Window {
    quic: quinn::Connection,
    bytes: usize,
    /// Bytes to be read before it changes again: one that grew before it has shrunk would add to what was granted before.
    unread: usize,
}

impl AsyncRead for Seated {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (Self { incoming, seat, window }, before) = (&mut *self, buffer.filled().len());
        ready!(Pin::new(incoming).poll_read(cx, buffer))?;
        if let Some(Window { quic, bytes, unread }) = window {
            *unread = unread.saturating_sub(buffer.filled().len() - before);
            if *unread == 0 {
                let granted = seat.grant(quic);
                (*bytes, *unread) = (granted, granted.max(*bytes));
            }
        }
        Poll::Ready(Ok(()))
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

    #[test]
    fn a_crowd_fits_into_the_socket_and_many_connections_get_no_more_than_one() {
        let (world, seats) = (World::new(), Seats::default());
        let take =
            |agent| seats.take(&PeerIdentity::of_this_process(world.name(Role::Agent, agent)), WINDOW_BYTES.1).unwrap();
        let (first, far) = (take(1), Duration::from_millis(100));
        let crowd: Vec<Seat> = [2; 4].into_iter().chain(3..=16).map(take).collect();
        let near = |all: &[Seat]| all.iter().map(|seat| seat.share(Duration::ZERO)).sum::<u32>();
        assert_eq!(near(&crowd[..4]), first.share(Duration::ZERO));
        assert_eq!((near(&crowd) + first.share(Duration::ZERO)) as usize, SOCKET_BUFFER_BYTES);
        assert!((WINDOW_BYTES.1 / 2..WINDOW_BYTES.1).contains(&first.share(far)));
        drop(crowd);
        assert_eq!(first.share(far), WINDOW_BYTES.1);
    }
}
