//! Connections that are open, each with the name that its other end has proven.
//!
//! Owns their end: a handshake consults the deny-list and the clock once, and a connection may last for days. So all of
//! them are looked at again and again ([`OpenConnections::sweep`]), and those whose peer was denied since, or whose
//! certificate is over, are closed. Whoever was cut off connects anew with what it has by then. Who came for the next
//! certificate has a minute, so that nobody holds the door shut for others.
//!
//! Owns also how many of those that come in may be open of one certificate, of one name, and all together (`capacity`): a
//! certificate that was stolen must not use up what a member can hold for all, nor very many agents what is kept for
//! members and operators. One that is being ended counts until it has ended.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::tls::identity::RENEWAL_GRACE;
use strongroom_platform::tls::{DenyWatch, PeerIdentity, Role, Serial, SpiffeId};
use tokio::sync::{oneshot, watch};

use super::absence::MemberCertificates;
use super::capacity::{Capacity, Kind, Taken};
use super::ending::{Ending, Reason};
use super::forward::UNDER_WAY_MAX;

/// How often all connections are looked at. With the second in which a member follows the deny-list of its state, a
/// revocation reaches connections that are open within a few seconds of being agreed on; 60 s are promised.
pub const SWEEP: Duration = Duration::from_secs(1);

/// How long a connection for the next certificate may last: it takes one question, and less than half of this.
const RENEWAL_TIME_MAX: Duration = Duration::from_mins(1);

/// Connections that may be open at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Most {
    /// Of one certificate.
    of_certificate: usize,
    /// Of one name: twice as many, so that the next certificate finds room beside the one before it.
    of_name: usize,
}

impl Most {
    const fn of_certificate(of_certificate: usize) -> Self {
        Self { of_certificate, of_name: 2 * of_certificate }
    }
}

/// For the next certificate: one question, now and then. Counted apart, so that nobody is kept from it by what he has open.
const RENEWING: Most = Most::of_certificate(4);
/// Of an agent or a depot: each needs one, and has another while it finds out that the first is dead.
const HOST: Most = Most::of_certificate(16);
/// Of an operator: commands and watches, each with its own.
const OPERATOR: Most = Most::of_certificate(64);
/// Of a member: its streams, and one for each command that it brings to the leader.
const MEMBER: Most = Most::of_certificate(2 * UNDER_WAY_MAX);

/// Among whom a connection that comes in is counted. Members and operators have places of their own for their next
/// certificate, too: no number of agents keeps them from it.
const fn kind(role: Role, lasts: Lasts) -> Kind {
    match (role, lasts) {
        (Role::Coordinator, _) => Kind::Members,
        (Role::Operator, _) => Kind::Operators,
        (Role::Agent | Role::Depot | Role::Issuer, Lasts::InGrace) => Kind::Renewing,
        (Role::Agent | Role::Depot | Role::Issuer, Lasts::WhileCertified) => Kind::Hosts,
    }
}

/// How many connections may be open of somebody who comes in.
const fn most(role: Role, lasts: Lasts) -> Most {
    match (lasts, role) {
        (Lasts::InGrace, _) => RENEWING,
        (Lasts::WhileCertified, Role::Coordinator) => MEMBER,
        (Lasts::WhileCertified, Role::Operator) => OPERATOR,
        (Lasts::WhileCertified, Role::Agent | Role::Depot | Role::Issuer) => HOST,
    }
}

/// Somebody has too many connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TurnedAway {
    /// With this certificate.
    #[error("the limit of {most} connections for this certificate is reached: retry when some have closed")]
    Certificate {
        /// How many there may be.
        most: usize,
    },
    /// Under this name.
    #[error("the limit of {most} connections for this identity is reached: retry when some have closed")]
    Name {
        /// How many there may be.
        most: usize,
    },
    /// Under this name, while more than half of all places are taken.
    #[error(
        "this member is near its connection limit, and this identity has used its share of {most} \
         connections: try another member"
    )]
    Share {
        /// How many there may be.
        most: usize,
    },
    /// This member can't tell any more who may stay.
    #[error(
        "this member has no contact with a leader, so its deny-list may be stale: try another member, or \
         retry later"
    )]
    CutOff,
    /// A member's certificate is past the grace period, and not its most recent one.
    #[error("this member certificate has expired, and was replaced or revoked")]
    Superseded,
    /// All places are taken.
    #[error("all {most} connection slots of this member are in use: try another member, or retry later")]
    Full {
        /// How many there may be.
        most: usize,
    },
}

/// The connections of one process.
pub struct OpenConnections {
    clock: Arc<dyn Clock>,
    denied: Arc<DenyWatch>,
    capacity: Capacity,
    grace: Duration,
    /// `None` until the state has been read.
    member_certificates: Mutex<Option<MemberCertificates>>,
    is_cut_off: watch::Sender<bool>,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    next: u64,
    connections: BTreeMap<u64, Entry>,
    incoming: BTreeMap<(Lasts, SpiffeId), BTreeMap<Serial, usize>>,
    taken: Taken,
}

impl Open {
    /// Counts one more of those that come in, if there is room for it.
    fn count_in(&mut self, peer: &PeerIdentity, lasts: Lasts, capacity: &Capacity) -> Result<Counted, TurnedAway> {
        let kind = kind(peer.id.role, lasts);
        let (most, places, taken) = (most(peer.id.role, lasts), capacity.places(kind), self.taken.number(kind));
        if taken >= places {
            return Err(TurnedAway::Full { most: places });
        }
        let counted = Counted { lasts, name: peer.id.clone(), serial: peer.serial.clone() };
        let key = (lasts, peer.id.clone());
        if let Some(own) = self.incoming.get(&key) {
            if own.get(&peer.serial).is_some_and(|number| *number >= most.of_certificate) {
                return Err(TurnedAway::Certificate { most: most.of_certificate });
            }
            let of_name = own.values().sum::<usize>();
            if of_name >= most.of_name {
                return Err(TurnedAway::Name { most: most.of_name });
            }
            if taken >= places / 2 && of_name >= kind.few() {
                return Err(TurnedAway::Share { most: kind.few() });
            }
        }
        *self.incoming.entry(key).or_default().entry(peer.serial.clone()).or_default() += 1;
        self.taken.one_more(kind);
        Ok(counted)
    }

    fn count_out(&mut self, counted: &Counted) {
        self.taken.one_less(kind(counted.name.role, counted.lasts));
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

/// As what a connection that came in is counted.
struct Counted {
    lasts: Lasts,
    name: SpiffeId,
    serial: Serial,
}

/// A connection, as long as it may stay. When this goes, the connection ends.
struct Entry {
    peer: PeerIdentity,
    lasts: Lasts,
    since: MonotonicTime,
    _close: oneshot::Sender<()>,
}

/// Until when a connection may last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lasts {
    /// Until its peer's certificate ends, for a member with its grace.
    WhileCertified,
    /// Past that, but not for long: its peer is here for its next certificate.
    InGrace,
}

impl OpenConnections {
    /// No connections yet.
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

    /// The same, of so many as there may be.
    #[must_use]
    pub fn within(self, capacity: Capacity) -> Self {
        Self { capacity, ..self }
    }

    /// The same, with another grace period for members' certificates.
    #[must_use]
    pub fn with_grace(self, grace: Option<Duration>) -> Self {
        Self { grace: grace.unwrap_or(self.grace), ..self }
    }

    /// How long after its expiry a certificate is accepted from a member, and for a renewal.
    pub(super) const fn grace(&self) -> Duration {
        self.grace
    }

    pub(super) fn set_member_certificates(&self, certificates: MemberCertificates) {
        *self.member_certificates.lock().unwrap_or_else(PoisonError::into_inner) = Some(certificates);
    }

    /// Refuses a certificate that expired more than seven days ago, unless it is a member's most recent one.
    pub(super) fn require_current(&self, peer: &PeerIdentity) -> Result<(), TurnedAway> {
        let known = || self.member_certificates.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = !peer.is_past_grace(self.clock.wall()) || known().as_ref().is_some_and(|it| it.accepts(peer));
        is_current.then_some(()).ok_or(TurnedAway::Superseded)
    }

    /// How many connections there may be.
    pub const fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Whether there is a place for one more of some. It may be gone a moment later.
    pub(super) fn has_room(&self, kind: Kind) -> bool {
        self.lock().taken.number(kind) < self.capacity.places(kind)
    }

    /// The deny-list that connections are held against.
    pub const fn denied(&self) -> &Arc<DenyWatch> {
        &self.denied
    }

    /// The clock that connections are held against.
    pub const fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Says whether this member can't tell any more who may stay. From the next sweep on, only members may.
    pub(super) fn cut_off(&self, is_cut_off: bool) {
        match (self.is_cut_off.send_replace(is_cut_off), is_cut_off) {
            (false, true) => tracing::warn!("no contact with a leader: only members may connect or stay connected"),
            (true, false) => tracing::info!("in contact with a leader: clients may connect"),
            _ => {}
        }
    }

    /// The same of a member that starts, and has heard of nobody yet.
    #[must_use]
    pub fn not_in_contact_yet(self) -> Self {
        self.is_cut_off.send_replace(true);
        self
    }

    /// Whether this member can't tell who may stay.
    pub fn is_cut_off(&self) -> bool {
        *self.is_cut_off.borrow()
    }

    /// Waits until this member can tell who may stay, but not for long.
    pub(super) async fn is_in_contact(&self, time_max: Duration) {
        let mut is_cut_off = self.is_cut_off.subscribe();
        let in_contact = is_cut_off.wait_for(|is_cut_off| !is_cut_off);
        drop(tokio::time::timeout(time_max, in_contact).await);
    }

    /// Watches over a connection that this process has made, from here on.
    pub fn watch<S>(self: &Arc<Self>, stream: S, peer: PeerIdentity, lasts: Lasts) -> Guarded<S> {
        self.place(self.lock(), peer, lasts, None).guard(stream)
    }

    /// A place for a connection that comes in, if its peer has not too many.
    pub(super) fn admit(self: &Arc<Self>, peer: PeerIdentity, lasts: Lasts) -> Result<Admitted, TurnedAway> {
        if self.is_cut_off() && peer.id.role != Role::Coordinator {
            return Err(TurnedAway::CutOff);
        }
        if lasts == Lasts::WhileCertified && peer.id.role == Role::Coordinator {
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
        lasts: Lasts,
        counted: Option<Counted>,
    ) -> Admitted {
        let (close, closed) = oneshot::channel();
        let number = open.next;
        open.next += 1;
        let since = self.clock.monotonic();
        open.connections.insert(number, Entry { peer, lasts, since, _close: close });
        Admitted { closed, place: Place { all: Arc::clone(self), number, counted } }
    }

    /// Closes the connections of those who were denied, those that outlived their peer's certificate or their time, and,
    /// where it can't be told who is denied, those of all but members. Gives their number.
    pub fn sweep(&self) -> usize {
        let (list, is_cut_off) = (self.denied.current(), self.is_cut_off());
        let (now, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let may_stay = |entry: &Entry| {
            if is_cut_off && entry.peer.id.role != Role::Coordinator {
                return false;
            }
            let is_over = match entry.lasts {
                Lasts::WhileCertified => {
                    entry.peer.is_over_with(self.grace, now) || self.require_current(&entry.peer).is_err()
                }
                Lasts::InGrace => monotonic.since(entry.since) >= RENEWAL_TIME_MAX,
            };
            !is_over && !entry.peer.is_denied(&list)
        };
        let mut open = self.lock();
        let before = open.connections.len();
        open.connections.retain(|_, entry| may_stay(entry));
        before - open.connections.len()
    }

    /// How many connections are open.
    pub fn count(&self) -> usize {
        self.lock().connections.len()
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A place among the connections.
pub(super) struct Admitted {
    closed: oneshot::Receiver<()>,
    place: Place,
}

impl Admitted {
    /// Takes the place with a stream.
    pub(super) fn guard<S>(self, stream: S) -> Guarded<S> {
        let Self { closed, place } = self;
        Ending::until(closed, stream, place)
    }
}

/// A connection that can be closed from outside.
pub type Guarded<S> = Ending<S, Place>;

/// Where a connection stands among all; given up with it.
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

    /// As many as are let in, up to some number.
    fn fill(open: &Arc<OpenConnections>, peer: &PeerIdentity, lasts: Lasts) -> Vec<Admitted> {
        (0..2_000).map_while(|_| open.admit(peer.clone(), lasts).ok()).collect()
    }

    #[test]
    fn a_certificate_has_so_many_connections_and_its_name_twice_as_many() {
        let open = open();
        let first = fill(&open, &peer(Role::Agent, 1, 1), Lasts::WhileCertified);
        assert_eq!(first.len(), HOST.of_certificate);
        let refused = open.admit(peer(Role::Agent, 1, 1), Lasts::WhileCertified).err();
        assert_eq!(refused, Some(TurnedAway::Certificate { most: HOST.of_certificate }));
        let second = fill(&open, &peer(Role::Agent, 1, 2), Lasts::WhileCertified);
        assert_eq!(second.len(), HOST.of_certificate, "the next certificate finds no room beside the one before it");
        let refused = open.admit(peer(Role::Agent, 1, 3), Lasts::WhileCertified).err();
        assert_eq!(refused, Some(TurnedAway::Name { most: HOST.of_name }));
        // Nobody else is kept out, and nobody is kept from the next certificate.
        assert!(open.admit(peer(Role::Agent, 2, 1), Lasts::WhileCertified).is_ok());
        assert!(open.admit(peer(Role::Depot, 1, 1), Lasts::WhileCertified).is_ok());
        assert!(open.admit(peer(Role::Agent, 1, 1), Lasts::InGrace).is_ok());
    }

    #[test]
    fn a_member_has_room_for_all_that_it_may_bring_to_the_leader() {
        let open = open();
        assert!(fill(&open, &peer(Role::Coordinator, 1, 1), Lasts::WhileCertified).len() > UNDER_WAY_MAX);
        // What this process opens to others is its own affair.
        let own: Vec<_> =
            (0..2_000).map(|_| open.watch((), peer(Role::Coordinator, 1, 1), Lasts::WhileCertified)).collect();
        drop(own);
    }

    #[test]
    fn agents_fill_their_own_part_alone_and_one_name_never_the_half_of_it() {
        let open = OpenConnections::new(Arc::new(SimClock::starting_at(WallTime(1))), Arc::new(DenyWatch::default()));
        let open = Arc::new(open.within(Capacity::of(256, u64::MAX)));
        let places = open.capacity().hosts();
        let mut held = Vec::new();
        for name in 0..=u8::MAX {
            held.extend(fill(&open, &peer(Role::Agent, name, 1), Lasts::WhileCertified));
        }
        assert_eq!(held.len(), places);
        assert!(!open.has_room(Kind::Hosts));
        let refused = open.admit(peer(Role::Depot, 1, 1), Lasts::WhileCertified).err();
        assert_eq!(refused, Some(TurnedAway::Full { most: places }));
        // A name that had its share already, and one that comes for the first time.
        drop(held.pop());
        let refused = open.admit(peer(Role::Agent, 0, 2), Lasts::WhileCertified).err();
        assert_eq!(refused, Some(TurnedAway::Share { most: Kind::Hosts.few() }));
        assert!(open.admit(peer(Role::Depot, 9, 1), Lasts::WhileCertified).is_ok());
        for (role, lasts) in [
            (Role::Coordinator, Lasts::WhileCertified),
            (Role::Operator, Lasts::WhileCertified),
            (Role::Agent, Lasts::InGrace),
        ] {
            assert!(open.admit(peer(role, 3, 1), lasts).is_ok(), "{role} finds no place");
        }
        drop(held);
        assert!(open.has_room(Kind::Hosts));
    }

    #[test]
    fn a_member_that_is_cut_off_keeps_members_alone_until_it_is_not() {
        let open = open();
        let all = [Role::Coordinator, Role::Operator, Role::Agent, Role::Depot];
        let held: Vec<_> =
            all.iter().map(|role| open.admit(peer(*role, 1, 1), Lasts::WhileCertified).unwrap()).collect();
        open.cut_off(true);
        assert_eq!(open.sweep(), 3);
        for role in all {
            for lasts in [Lasts::WhileCertified, Lasts::InGrace] {
                let refused = open.admit(peer(role, 2, 1), lasts).err();
                assert_eq!(refused, (role != Role::Coordinator).then_some(TurnedAway::CutOff));
            }
        }
        open.cut_off(false);
        assert!(open.admit(peer(Role::Agent, 2, 1), Lasts::WhileCertified).is_ok());
        drop(held);
    }

    #[test]
    fn whoever_renews_keeps_no_member_or_operator_from_it_and_has_a_minute() {
        let clock = Arc::new(SimClock::starting_at(WallTime(1)));
        let open = OpenConnections::new(Arc::clone(&clock) as Arc<dyn Clock>, Arc::new(DenyWatch::default()));
        let open = Arc::new(open.within(Capacity::of(256, u64::MAX)));
        let renewing: Vec<_> =
            (0..=u8::MAX).flat_map(|name| fill(&open, &peer(Role::Agent, name, 1), Lasts::InGrace)).collect();
        assert_eq!(renewing.len(), open.capacity().places(Kind::Renewing));
        for role in [Role::Coordinator, Role::Operator] {
            assert!(open.admit(peer(role, 1, 1), Lasts::InGrace).is_ok(), "{role} finds no place");
        }
        clock.advance(RENEWAL_TIME_MAX / 2);
        assert_eq!(open.sweep(), 0);
        clock.advance(RENEWAL_TIME_MAX / 2);
        assert_eq!(open.sweep(), renewing.len());
        drop(renewing);
        assert!(open.admit(peer(Role::Agent, 9, 1), Lasts::InGrace).is_ok());
    }

    #[test]
    fn a_connection_counts_until_it_has_ended() {
        let open = open();
        let agent = peer(Role::Agent, 1, 1);
        let mut held = fill(&open, &agent, Lasts::WhileCertified);
        open.denied().close();
        assert_eq!(open.sweep(), HOST.of_certificate);
        assert!(open.admit(agent.clone(), Lasts::WhileCertified).is_err(), "it holds its descriptor yet");
        drop(held.pop());
        assert!(open.admit(agent, Lasts::WhileCertified).is_ok());
        drop(held);
        assert!(open.lock().incoming.is_empty(), "places were not given back");
    }
}
