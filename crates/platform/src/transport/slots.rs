//! Shares a listener's capacity among authenticated peers, so that no peer can use all of it.
//!
//! Each connection takes one of a fixed number of *slots*. A slot reserves a *receive window*: the most bytes that the
//! connection may have in flight. The windows come from a shared budget, and never total more than [`WINDOWS_BYTES`].
//!
//! - No peer gets more than an eighth of the slots, or half of the shared budget.
//! - A new connection gets only a fraction of the remaining budget, because a reserved window can't be taken back.
//! - When there are many peers, a connection may use only part of its window, so that each peer gets a fair share. All
//!   datagrams arrive through one socket, and an overflow of that socket's buffer would slow down random peers.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};

use super::{Connection, Incoming, SOCKET_BUFFER_BYTES, WINDOWS_BYTES};
use crate::tls::PeerIdentity;

/// The minimum receive window, which every connection has even before its handshake.
pub(super) const WINDOW_BYTES_MIN: u32 = 64 << 10;
const SLOTS_MAX: u32 = 1_024;
const SLOTS_PER_PEER_MAX: u32 = SLOTS_MAX / 8;
/// The part of the receive window budget that is left to share after every connection slot has its minimum window.
const SHARED_BYTES: u32 = WINDOWS_BYTES - SLOTS_MAX * WINDOW_BYTES_MIN;
/// A new connection gets at most the unallocated receive window budget divided by this number.
const BUDGET_DIVISOR: u32 = 12;
/// The assumed maximum throughput of all peers together: 10 Gbit/s.
const BYTES_PER_US: u128 = 1_250;

/// The connection slots of one listener, by peer. Clones are handles to the same slots.
#[derive(Clone, Default)]
pub(super) struct Slots(Arc<Mutex<BTreeMap<String, Usage>>>);

#[derive(Clone, Copy, Default)]
struct Usage {
    slots: u32,
    bytes: u32,
}

/// A connection slot, which is released on drop.
pub(super) struct Slot {
    of: Slots,
    peer: String,
    bytes: u32,
}

impl Slots {
    fn taken(&self) -> MutexGuard<'_, BTreeMap<String, Usage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a connection slot for `peer`, with a receive window of up to `wanted` bytes.
    pub(super) fn take(&self, peer: &PeerIdentity, wanted: u32) -> io::Result<Slot> {
        let (peer, mut taken) = (peer.id.to_string(), self.taken());
        let own = taken.get(&peer).copied().unwrap_or_default();
        if own.slots >= SLOTS_PER_PEER_MAX || taken.values().map(|it| it.slots).sum::<u32>() >= SLOTS_MAX {
            return Err(io::Error::other(format!("the connection limit for {peer} is reached")));
        }
        let left = SHARED_BYTES - taken.values().map(|it| it.bytes).sum::<u32>();
        let bytes =
            wanted.saturating_sub(WINDOW_BYTES_MIN).min(left / BUDGET_DIVISOR).min(SHARED_BYTES / 2 - own.bytes);
        taken.insert(peer.clone(), Usage { slots: own.slots + 1, bytes: own.bytes + bytes });
        Ok(Slot { of: self.clone(), peer, bytes })
    }
}

impl Slot {
    /// The receive window reserved for this slot: the most bytes that its connection may ever have in flight.
    const fn window(&self) -> u32 {
        WINDOW_BYTES_MIN + self.bytes
    }

    /// The number of bytes currently allowed in flight at this round-trip time. Peers get equal shares of the socket
    /// buffer and the path's capacity, however many connections each has.
    fn share(&self, round_trip: Duration) -> u32 {
        let taken = self.of.taken();
        let parts = taken.get(&self.peer).map_or(1, |own| u128::from(own.slots) * taken.len() as u128);
        let room = SOCKET_BUFFER_BYTES as u128 + round_trip.as_micros() * BYTES_PER_US;
        u32::try_from(room / parts).unwrap_or(u32::MAX).clamp(WINDOW_BYTES_MIN, self.window())
    }

    /// Sets the QUIC connection's receive window to this slot's current fair share, and returns the window's size in
    /// bytes.
    pub(super) fn grant(&self, quic: &quinn::Connection) -> usize {
        let share = self.share(quic.min_rtt());
        quic.set_receive_window(share.into());
        share as usize
    }

    /// Holds the slot for as long as the connection's receiving half lives. For QUIC, `granted` is the connection and
    /// its current window size in bytes.
    pub(super) fn attach_to(self, connection: Connection, granted: Option<(quinn::Connection, usize)>) -> Connection {
        let window = granted.map(|(quic, bytes)| Window { quic, bytes, unread: bytes });
        Connection {
            incoming: Box::new(SlotReader { incoming: connection.incoming, slot: self, window }),
            ..connection
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.of.taken();
        if let Some((peer, own)) = taken.remove_entry(&self.peer).filter(|(_, own)| own.slots > 1) {
            taken.insert(peer, Usage { slots: own.slots - 1, bytes: own.bytes - self.bytes });
        }
    }
}

struct SlotReader {
    incoming: Incoming,
    slot: Slot,
    window: Option<Window>,
}

struct Window {
    quic: quinn::Connection,
    bytes: usize,
    /// The number of bytes to read before the receive window may be resized again. If the window grew before a
    /// reduction had taken effect, the increase would be added to the credit that the peer was granted earlier.
    unread: usize,
}

impl AsyncRead for SlotReader {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (Self { incoming, slot, window }, before) = (&mut *self, buffer.filled().len());
        ready!(Pin::new(incoming).poll_read(cx, buffer))?;
        if let Some(Window { quic, bytes, unread }) = window {
            *unread = unread.saturating_sub(buffer.filled().len() - before);
            if *unread == 0 {
                let granted = slot.grant(quic);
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
    fn windows_stay_within_the_budget_and_no_peer_takes_all_of_it() {
        let (world, slots) = (World::new(), Slots::default());
        let all_of = |agent| -> Vec<Slot> {
            let peer = PeerIdentity::of_this_process(world.name(Role::Agent, agent));
            std::iter::from_fn(|| slots.take(&peer, WINDOW_BYTES.1).ok()).collect()
        };
        let taken: Vec<Vec<Slot>> = (1..=9).map(all_of).collect();
        assert_eq!(taken.iter().map(Vec::len).collect::<Vec<_>>(), [128, 128, 128, 128, 128, 128, 128, 128, 0]);
        assert!(taken[1][0].window() > WINDOW_BYTES.1 / 2, "one who is greedy leaves enough for the next");
        assert!(taken.iter().flatten().map(Slot::window).sum::<u32>() <= WINDOWS_BYTES);
        drop(taken);
        assert_eq!(all_of(9)[0].window(), WINDOW_BYTES.1);
    }

    #[test]
    fn peers_share_the_socket_buffer_equally_whatever_their_connection_count() {
        let (world, slots) = (World::new(), Slots::default());
        let take =
            |agent| slots.take(&PeerIdentity::of_this_process(world.name(Role::Agent, agent)), WINDOW_BYTES.1).unwrap();
        let (first, far) = (take(1), Duration::from_millis(100));
        let crowd: Vec<Slot> = [2; 4].into_iter().chain(3..=16).map(take).collect();
        let near = |all: &[Slot]| all.iter().map(|slot| slot.share(Duration::ZERO)).sum::<u32>();
        assert_eq!(near(&crowd[..4]), first.share(Duration::ZERO));
        assert_eq!((near(&crowd) + first.share(Duration::ZERO)) as usize, SOCKET_BUFFER_BYTES);
        assert!((WINDOW_BYTES.1 / 2..WINDOW_BYTES.1).contains(&first.share(far)));
        drop(crowd);
        assert_eq!(first.share(far), WINDOW_BYTES.1);
    }
}
