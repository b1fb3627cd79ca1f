//! Tracks open connections, in order to limit their number and to close those that are no longer authorised.
//!
//! A TLS handshake checks the deny-list and certificate expiry once, but a connection may last for days. So
//! [`OpenConnections::sweep`] periodically closes the connections whose peer is on the deny-list or whose certificate
//! has expired. A peer that has a newer certificate then reconnects with it. A connection for renewing a certificate is
//! closed after a minute, so that no peer can block others from renewing.
//!
//! Incoming connections are limited per certificate, per identity and in total (see the `capacity` module). So a stolen
//! certificate can't use up all of a member's connections, and agents can't use those reserved for members and
//! operators. A connection that is being closed counts against the limits until it is dropped.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::tls::identity::RENEWAL_GRACE;
use strongroom_platform::tls::{DenyWatch, PeerIdentity, Role, Serial, SpiffeId};
use tokio::sync::{oneshot, watch};

use super::absence::MemberCertificates;
use super::cancellable::{CancellableStream, Reason};
use super::capacity::{Capacity, Kind, SlotCounts};
use super::forward::UNDER_WAY_MAX;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ConnectionLifetime as Lasts;

/// Interval between checks of all connections. With the one-second refresh of the deny-list, a revocation reaches open
/// connections a few seconds after it is committed; the guarantee is 60 s.
pub const SWEEP: Duration = Duration::from_secs(1);

/// Maximum lifetime of a renewal connection. A renewal is one request, and takes less than half of this time.
const RENEWAL_TIME_MAX: Duration = Duration::from_mins(1);

/// Limits on one peer's concurrent connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ConnectionLimits {
    /// Maximum connections that use the same certificate.
    per_certificate: usize,
    /// Maximum connections of one identity. Twice `per_certificate`, so that a renewed certificate can be used
    /// alongside the old certificate.
    per_identity: usize,
}

impl ConnectionLimits {
    const fn per_certificate(per_certificate: usize) -> Self {
        Self { per_certificate, per_identity: 2 * per_certificate }
    }
}

/// Connection limits for certificate renewals, which are single, occasional requests. Renewal connections are counted
/// separately, so that a peer's other connections can't block its renewal.
const RENEWING: ConnectionLimits = ConnectionLimits::per_certificate(4);
/// Connection limits for an agent or a depot. A host normally needs one connection, and two while a dead connection has
/// not been noticed yet.
const HOST: ConnectionLimits = ConnectionLimits::per_certificate(16);
/// Limits for an operator, whose commands and watches each use their own connection.
const OPERATOR: ConnectionLimits = ConnectionLimits::per_certificate(64);
/// Connection limits for a member: enough for its Raft streams, plus one connection for each command that it forwards
/// to the leader.
const MEMBER: ConnectionLimits = ConnectionLimits::per_certificate(2 * UNDER_WAY_MAX);

/// The pool of connection slots that an incoming connection uses. Members and operators use their own pools for
/// certificate renewals too, so agents can't block those renewals.
const fn kind(role: Role, lasts: ConnectionLifetime) -> Kind {
    match (role, lasts) {
        (Role::Coordinator, _) => Kind::Members,
        (Role::Operator, _) => Kind::Operators,
        (Role::Agent | Role::Depot | Role::Issuer, ConnectionLifetime::InGrace) => Kind::Renewing,
        (Role::Agent | Role::Depot | Role::Issuer, ConnectionLifetime::WhileCertified) => Kind::Hosts,
    }
}

/// The per-peer limits for an incoming connection.
const fn most(role: Role, lasts: ConnectionLifetime) -> ConnectionLimits {
    match (lasts, role) {
        (ConnectionLifetime::InGrace, _) => RENEWING,
        (ConnectionLifetime::WhileCertified, Role::Coordinator) => MEMBER,
        (ConnectionLifetime::WhileCertified, Role::Operator) => OPERATOR,
        (ConnectionLifetime::WhileCertified, Role::Agent | Role::Depot | Role::Issuer) => HOST,
    }
}

/// Why an authenticated connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AdmissionError {
    /// The certificate has too many connections.
    #[error("the limit of {most} connections for this certificate is reached: retry when some have closed")]
    Certificate {
        /// The maximum number of connections per certificate.
        most: usize,
    },
    /// The identity has too many connections.
    #[error("the limit of {most} connections for this identity is reached: retry when some have closed")]
    Name {
        /// The maximum number of connections per identity.
        most: usize,
    },
    /// The pool of connection slots is at least half full, and this identity already holds its share of the slots.
    #[error(
        "this member is near its connection limit, and this identity has used its share of {most} \
         connections: try another member"
    )]
    Share {
        /// The number of connection slots in one identity's share.
        most: usize,
    },
    /// This member has no contact with a leader, so its deny-list may be stale.
    #[error(
        "this member has no contact with a leader, so its deny-list may be stale: try another member, or \
         retry later"
    )]
    CutOff,
    /// A member's certificate expired longer ago than the grace period, and is not the newest certificate issued to
    /// that member.
    #[error("this member certificate has expired, and was replaced or revoked")]
    Superseded,
    /// All connection slots for this kind of peer are in use.
    #[error("all {most} connection slots of this member are in use: try another member, or retry later")]
    Full {
        /// The number of connection slots for this kind of peer.
        most: usize,
    },
}

/// The open connections of one process.
pub struct OpenConnections {
    clock: Arc<dyn Clock>,
    denied: Arc<DenyWatch>,
    capacity: Capacity,
    grace: Duration,
    /// The members' most recent certificates; `None` until they have been read from the replicated state.
    member_certificates: Mutex<Option<MemberCertificates>>,
    is_cut_off: watch::Sender<bool>,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    next: u64,
    connections: BTreeMap<u64, Entry>,
    incoming: BTreeMap<(ConnectionLifetime, SpiffeId), BTreeMap<Serial, usize>>,
    taken: SlotCounts,
}

impl Open {
    /// Counts an incoming connection, if it is within all limits.
    fn count_in(
        &mut self,
        peer: &PeerIdentity,
        lasts: ConnectionLifetime,
        capacity: &Capacity,
    ) -> Result<Counted, AdmissionError> {
        let kind = kind(peer.id.role, lasts);
        let (most, slots, taken) = (most(peer.id.role, lasts), capacity.slots(kind), self.taken.number(kind));
        if taken >= slots {
            return Err(AdmissionError::Full { most: slots });
        }
        let counted = Counted { lasts, name: peer.id.clone(), serial: peer.serial.clone() };
        let key = (lasts, peer.id.clone());
        if let Some(own) = self.incoming.get(&key) {
            if own.get(&peer.serial).is_some_and(|number| *number >= most.per_certificate) {
                return Err(AdmissionError::Certificate { most: most.per_certificate });
            }
            let per_identity = own.values().sum::<usize>();
            if per_identity >= most.per_identity {
                return Err(AdmissionError::Name { most: most.per_identity });
            }
            if taken >= slots / 2 && per_identity >= kind.per_identity_share() {
                return Err(AdmissionError::Share { most: kind.per_identity_share() });
            }
        }
        *self.incoming.entry(key).or_default().entry(peer.serial.clone()).or_default() += 1;
        self.taken.increment(kind);
        Ok(counted)
    }

    fn count_out(&mut self, counted: &Counted) {
        self.taken.decrement(kind(counted.name.role, counted.lasts));
        let key = (counted.lasts, counted.name.clone());
        let Some(own) = self.incoming.get_mut(&key) else { return };
        match own.get_mut(&counted.serial) {
            Some(number) if *number > 1 => *number -= 1,
            _ => drop(own.remove(&counted.serial)),
        }
        if own.is_empty() {
            self.incoming.remove(&key);
        }
    }
}

/// Identifies the connection counters that an incoming connection has incremented.
struct Counted {
    lasts: ConnectionLifetime,
    name: SpiffeId,
    serial: Serial,
}

/// The record of an open connection. Dropping it closes the connection.
struct Entry {
    peer: PeerIdentity,
    lasts: ConnectionLifetime,
    since: MonotonicTime,
    _close: oneshot::Sender<()>,
}

/// How long a connection may stay open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionLifetime {
    /// Until the peer's certificate expires, plus the grace period for a member.
    WhileCertified,
    /// The connection may stay open briefly, even if the peer's certificate has expired, so that the peer can renew the
    /// certificate.
    InGrace,
}

impl OpenConnections {
    /// Creates an empty registry of connections.
    pub fn new(clock: Arc<dyn Clock>, denied: Arc<DenyWatch>) -> Self {
        let (is_cut_off, _) = watch::channel(false);
        Self {
            clock,
            denied,
            capacity: Capacity::default(),
            grace: RENEWAL_GRACE,
            member_certificates: Mutex::default(),
            is_cut_off,
            open: Mutex::default(),
        }
    }

    /// Sets the connection limits.
    #[must_use]
    pub fn within(self, capacity: Capacity) -> Self {
        Self { capacity, ..self }
    }

    /// Overrides the grace period for members' certificates.
    #[must_use]
    pub fn with_grace(self, grace: Option<Duration>) -> Self {
        Self { grace: grace.unwrap_or(self.grace), ..self }
    }

    /// How long an expired certificate is still accepted: on any connection from a member, and on a renewal connection
    /// from any peer.
    pub(super) const fn grace(&self) -> Duration {
        self.grace
    }

    pub(super) fn set_member_certificates(&self, certificates: MemberCertificates) {
        *self.member_certificates.lock().unwrap_or_else(PoisonError::into_inner) = Some(certificates);
    }

    /// Refuses a certificate that expired more than seven days ago, unless it is a member's most recent one.
    pub(super) fn require_current(&self, peer: &PeerIdentity) -> Result<(), AdmissionError> {
        let known = || self.member_certificates.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = !peer.is_past_grace(self.clock.wall()) || known().as_ref().is_some_and(|it| it.accepts(peer));
        is_current.then_some(()).ok_or(AdmissionError::Superseded)
    }

    /// The connection limits.
    pub const fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Whether a connection slot is free for this kind of peer. Does not reserve the slot.
    pub(super) fn has_room(&self, kind: Kind) -> bool {
        self.lock().taken.number(kind) < self.capacity.slots(kind)
    }

    /// The deny-list against which connections are checked.
    pub const fn denied(&self) -> &Arc<DenyWatch> {
        &self.denied
    }

    /// The clock against which certificates are checked.
    pub const fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Sets whether this member has lost contact with the leader. Without contact, the next `sweep` disconnects all
    /// peers except other members.
    pub(super) fn cut_off(&self, is_cut_off: bool) {
        match (self.is_cut_off.send_replace(is_cut_off), is_cut_off) {
            (false, true) => tracing::warn!("no contact with a leader: only members may connect or stay connected"),
            (true, false) => tracing::info!("in contact with a leader: clients may connect"),
            _ => {}
        }
    }

    /// Marks a starting member as not yet in contact with a leader.
    #[must_use]
    pub fn not_in_contact_yet(self) -> Self {
        self.is_cut_off.send_replace(true);
        self
    }

    /// Whether this member has no contact with a leader, so that its deny-list may be stale.
    pub fn is_cut_off(&self) -> bool {
        *self.is_cut_off.borrow()
    }

    /// Waits for contact with a leader, for at most `time_max`.
    pub(super) async fn wait_for_contact(&self, time_max: Duration) {
        let mut is_cut_off = self.is_cut_off.subscribe();
        let in_contact = is_cut_off.wait_for(|is_cut_off| !is_cut_off);
        drop(tokio::time::timeout(time_max, in_contact).await);
    }

    /// Registers an outgoing connection, so that `sweep` can close it if the peer is denied or the peer's certificate
    /// expires.
    pub fn watch<S>(self: &Arc<Self>, stream: S, peer: PeerIdentity, lasts: ConnectionLifetime) -> Guarded<S> {
        self.place(self.lock(), peer, lasts, None).guard(stream)
    }

    /// Takes a slot for an incoming connection, if its peer is allowed and within its limits.
    pub(super) fn admit(
        self: &Arc<Self>,
        peer: PeerIdentity,
        lasts: ConnectionLifetime,
    ) -> Result<Admitted, AdmissionError> {
        if self.is_cut_off() && peer.id.role != Role::Coordinator {
            return Err(AdmissionError::CutOff);
        }
        if lasts == ConnectionLifetime::WhileCertified && peer.id.role == Role::Coordinator {
            self.require_current(&peer)?;
        }
        let mut open = self.lock();
        let counted = open.count_in(&peer, lasts, &self.capacity)?;
        Ok(self.place(open, peer, lasts, Some(counted)))
    }

    fn place(
        self: &Arc<Self>,
        mut open: MutexGuard<'_, Open>,
        peer: PeerIdentity,
        lasts: ConnectionLifetime,
        counted: Option<Counted>,
    ) -> Admitted {
        let (close, closed) = oneshot::channel();
        let number = open.next;
        open.next += 1;
        let since = self.clock.monotonic();
        open.connections.insert(number, Entry { peer, lasts, since, _close: close });
        Admitted { closed, place: Place { all: Arc::clone(self), number, counted } }
    }

    /// Closes each connection whose peer is on the deny-list, whose certificate has expired or whose maximum lifetime
    /// has passed. If this member has no contact with a leader, also disconnects all peers except other members.
    /// Returns the number of connections closed.
    pub fn sweep(&self) -> usize {
        let (list, is_cut_off) = (self.denied.current(), self.is_cut_off());
        let (now, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let may_stay = |entry: &Entry| {
            if is_cut_off && entry.peer.id.role != Role::Coordinator {
                return false;
            }
            let is_over = match entry.lasts {
                ConnectionLifetime::WhileCertified => {
                    entry.peer.is_over_with(self.grace, now) || self.require_current(&entry.peer).is_err()
                }
                ConnectionLifetime::InGrace => monotonic.since(entry.since) >= RENEWAL_TIME_MAX,
            };
            !is_over && !entry.peer.is_denied(&list)
        };
        let mut open = self.lock();
        let before = open.connections.len();
        open.connections.retain(|_, entry| may_stay(entry));
        before - open.connections.len()
    }

    /// The number of open connections.
    pub fn count(&self) -> usize {
        self.lock().connections.len()
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection slot that has no stream yet.
pub(super) struct Admitted {
    closed: oneshot::Receiver<()>,
    place: Place,
}

impl Admitted {
    /// Attaches a stream to the slot.
    pub(super) fn guard<S>(self, stream: S) -> Guarded<S> {
        let Self { closed, place } = self;
        CancellableStream::until(closed, stream, place)
    }
}

/// A connection that `OpenConnections` can close while another task is using it.
pub type Guarded<S> = CancellableStream<S, Place>;

/// A connection's slot in `OpenConnections`, released when the connection is dropped.
pub struct Place {
    all: Arc<OpenConnections>,
    number: u64,
    counted: Option<Counted>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut open = self.all.lock();
        open.connections.remove(&self.number);
        if let Some(counted) = &self.counted {
            open.count_out(counted);
        }
    }
}

impl Reason for Place {
    const ERROR: io::ErrorKind = io::ErrorKind::ConnectionAborted;

    fn tell(&self) {
        tracing::info!(connection = self.number, "a connection was closed: its peer may not stay");
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;
    use strongroom_platform::clock::SimClock;

    use super::*;

    fn open() -> Arc<OpenConnections> {
        let clock = Arc::new(SimClock::starting_at(WallTime(1)));
        Arc::new(OpenConnections::new(clock, Arc::new(DenyWatch::default())))
    }

    fn peer(role: Role, name: u8, serial: u8) -> PeerIdentity {
        let id = format!("spiffe://acme.example/here/{role}/{}", hex::encode([name; 16]));
        let serial = Serial::from_bytes(&[serial; 16]).unwrap();
        PeerIdentity { serial, ..PeerIdentity::of_this_process(id.parse().unwrap()) }
    }

    /// Admits connections until one is refused, up to 2,000.
    fn fill(open: &Arc<OpenConnections>, peer: &PeerIdentity, lasts: ConnectionLifetime) -> Vec<Admitted> {
        (0..2_000).map_while(|_| open.admit(peer.clone(), lasts).ok()).collect()
    }

    #[test]
    fn connections_are_limited_per_certificate_and_per_identity() {
        let open = open();
        let first = fill(&open, &peer(Role::Agent, 1, 1), ConnectionLifetime::WhileCertified);
        assert_eq!(first.len(), HOST.per_certificate);
        let refused = open.admit(peer(Role::Agent, 1, 1), ConnectionLifetime::WhileCertified).err();
        assert_eq!(refused, Some(AdmissionError::Certificate { most: HOST.per_certificate }));
        let second = fill(&open, &peer(Role::Agent, 1, 2), ConnectionLifetime::WhileCertified);
        assert_eq!(second.len(), HOST.per_certificate, "the renewed certificate got no slot beside the old one");
        let refused = open.admit(peer(Role::Agent, 1, 3), ConnectionLifetime::WhileCertified).err();
        assert_eq!(refused, Some(AdmissionError::Name { most: HOST.per_identity }));
        // Other peers can still connect, and this peer can still renew.
        assert!(open.admit(peer(Role::Agent, 2, 1), ConnectionLifetime::WhileCertified).is_ok());
        assert!(open.admit(peer(Role::Depot, 1, 1), ConnectionLifetime::WhileCertified).is_ok());
        assert!(open.admit(peer(Role::Agent, 1, 1), ConnectionLifetime::InGrace).is_ok());
    }

    #[test]
    fn a_member_has_enough_slots_for_all_forwarded_commands() {
        let open = open();
        assert!(fill(&open, &peer(Role::Coordinator, 1, 1), ConnectionLifetime::WhileCertified).len() > UNDER_WAY_MAX);
        // Outgoing connections are not limited.
        let own: Vec<_> = (0..2_000)
            .map(|_| open.watch((), peer(Role::Coordinator, 1, 1), ConnectionLifetime::WhileCertified))
            .collect();
        drop(own);
    }

    #[test]
    fn agents_fill_only_their_own_pool_and_each_identity_gets_a_share() {
        let open = OpenConnections::new(Arc::new(SimClock::starting_at(WallTime(1))), Arc::new(DenyWatch::default()));
        let open = Arc::new(open.within(Capacity::of(256, u64::MAX)));
        let slots = open.capacity().hosts();
        let mut held = Vec::new();
        for name in 0..=u8::MAX {
            held.extend(fill(&open, &peer(Role::Agent, name, 1), ConnectionLifetime::WhileCertified));
        }
        assert_eq!(held.len(), slots);
        assert!(!open.has_room(Kind::Hosts));
        let refused = open.admit(peer(Role::Depot, 1, 1), ConnectionLifetime::WhileCertified).err();
        assert_eq!(refused, Some(AdmissionError::Full { most: slots }));
        // An identity that has used its share of the connection slots is refused, and a new identity is accepted.
        drop(held.pop());
        let refused = open.admit(peer(Role::Agent, 0, 2), ConnectionLifetime::WhileCertified).err();
        assert_eq!(refused, Some(AdmissionError::Share { most: Kind::Hosts.per_identity_share() }));
        assert!(open.admit(peer(Role::Depot, 9, 1), ConnectionLifetime::WhileCertified).is_ok());
        for (role, lasts) in [
            (Role::Coordinator, ConnectionLifetime::WhileCertified),
            (Role::Operator, ConnectionLifetime::WhileCertified),
            (Role::Agent, ConnectionLifetime::InGrace),
        ] {
            assert!(open.admit(peer(role, 3, 1), lasts).is_ok(), "{role} got no slot");
        }
        drop(held);
        assert!(open.has_room(Kind::Hosts));
    }

    #[test]
    fn a_member_without_leader_contact_accepts_only_members() {
        let open = open();
        let all = [Role::Coordinator, Role::Operator, Role::Agent, Role::Depot];
        let held: Vec<_> =
            all.iter().map(|role| open.admit(peer(*role, 1, 1), ConnectionLifetime::WhileCertified).unwrap()).collect();
        open.cut_off(true);
        assert_eq!(open.sweep(), 3);
        for role in all {
            for lasts in [ConnectionLifetime::WhileCertified, ConnectionLifetime::InGrace] {
                let refused = open.admit(peer(role, 2, 1), lasts).err();
                assert_eq!(refused, (role != Role::Coordinator).then_some(AdmissionError::CutOff));
            }
        }
        open.cut_off(false);
        assert!(open.admit(peer(Role::Agent, 2, 1), ConnectionLifetime::WhileCertified).is_ok());
        drop(held);
    }

    #[test]
    fn host_renewals_time_out_and_do_not_block_members_or_operators() {
        let clock = Arc::new(SimClock::starting_at(WallTime(1)));
        let open = OpenConnections::new(Arc::clone(&clock) as Arc<dyn Clock>, Arc::new(DenyWatch::default()));
        let open = Arc::new(open.within(Capacity::of(256, u64::MAX)));
        let renewing: Vec<_> = (0..=u8::MAX)
            .flat_map(|name| fill(&open, &peer(Role::Agent, name, 1), ConnectionLifetime::InGrace))
            .collect();
        assert_eq!(renewing.len(), open.capacity().slots(Kind::Renewing));
        for role in [Role::Coordinator, Role::Operator] {
            assert!(open.admit(peer(role, 1, 1), ConnectionLifetime::InGrace).is_ok(), "{role} got no slot");
        }
        clock.advance(RENEWAL_TIME_MAX / 2);
        assert_eq!(open.sweep(), 0);
        clock.advance(RENEWAL_TIME_MAX / 2);
        assert_eq!(open.sweep(), renewing.len());
        drop(renewing);
        assert!(open.admit(peer(Role::Agent, 9, 1), ConnectionLifetime::InGrace).is_ok());
    }

    #[test]
    fn a_closed_connection_counts_until_it_is_dropped() {
        let open = open();
        let agent = peer(Role::Agent, 1, 1);
        let mut held = fill(&open, &agent, ConnectionLifetime::WhileCertified);
        open.denied().close();
        assert_eq!(open.sweep(), HOST.per_certificate);
        assert!(open.admit(agent.clone(), ConnectionLifetime::WhileCertified).is_err(), "its descriptor is still open");
        drop(held.pop());
        assert!(open.admit(agent, ConnectionLifetime::WhileCertified).is_ok());
        drop(held);
        assert!(open.lock().incoming.is_empty(), "slots were not released");
    }
}
