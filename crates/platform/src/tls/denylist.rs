//! The deny-list: identities and certificates that are revoked (*denied*) before they expire. Denying an issuer also
//! denies every certificate that it signed.
//!
//! The coordinator records denials in its Raft log, and pushes the whole deny-list to other processes. Each process
//! holds the newest list in a [`DenyWatch`], and never replaces it with an older one. It must follow three rules:
//!
//! - Only handshakes check the list automatically. A server must therefore watch [`DenyWatch::version`] for changes,
//!   and close the open connections of denied peers.
//! - This module keeps the list only in memory. A starting process must accept no connections until it has fetched the
//!   list or read its saved copy.
//! - A process that stops receiving updates must reject all peers until the updates resume ([`DenyWatch::close`]).
//!
//! An entry may be removed from the list once every certificate that it denies is too old to be renewed. Until then,
//! the coordinator must not issue a new certificate to the denied identity.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use thiserror::Error;

use super::name::Serial;
use super::spiffe::SpiffeId;

/// The maximum number of deny-list entries, which take about 10 MB in each process. Old entries are removed over time.
/// If the list still gets this long, deny the issuers instead of the individual certificates that they signed.
pub const DENIED_MAX: usize = 65_536;

/// The version of a deny-list. Every change increases it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DenyVersion(pub u64);

impl fmt::Display for DenyVersion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// Why a deny-list is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DenyError {
    /// The list has more than [`DENIED_MAX`] entries.
    #[error("the deny-list has {found} entries; the limit is {DENIED_MAX}")]
    TooLong {
        /// The number of entries in the rejected list.
        found: usize,
    },
    /// The list is older than the current one. Accepting it could readmit a denied peer.
    #[error("deny-list {offered} is older than {held}")]
    Older {
        /// Version of the current list.
        held: DenyVersion,
        /// Version of the list that was offered.
        offered: DenyVersion,
    },
}

/// One version of the deny-list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DenyList {
    version: DenyVersion,
    ids: BTreeSet<SpiffeId>,
    serials: BTreeSet<Serial>,
    /// Whether all peers are denied because this process does not know the current deny-list.
    is_closed: bool,
}

impl DenyList {
    /// A list with these entries.
    pub fn new(version: DenyVersion, ids: BTreeSet<SpiffeId>, serials: BTreeSet<Serial>) -> Result<Self, DenyError> {
        let found = ids.len().saturating_add(serials.len());
        if found > DENIED_MAX {
            return Err(DenyError::TooLong { found });
        }
        Ok(Self { version, ids, serials, is_closed: false })
    }

    /// The list's version.
    pub const fn version(&self) -> DenyVersion {
        self.version
    }

    /// Whether all peers are denied because this process does not know the current deny-list.
    pub const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether a certificate with this id and serial number is denied.
    pub fn is_denied(&self, id: &SpiffeId, serial: &Serial) -> bool {
        self.is_closed || self.ids.contains(id) || self.serials.contains(serial)
    }
}

/// Holds the newest deny-list of a process.
#[derive(Debug, Default)]
pub struct DenyWatch {
    current: RwLock<Arc<DenyList>>,
}

impl DenyWatch {
    /// Creates a watch that holds `list`.
    pub fn new(list: DenyList) -> Self {
        Self { current: RwLock::new(Arc::new(list)) }
    }

    /// The newest list.
    pub fn current(&self) -> Arc<DenyList> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The version of the newest list.
    pub fn version(&self) -> DenyVersion {
        self.current().version()
    }

    /// Replaces the current list, unless `list` is older.
    pub fn replace(&self, list: DenyList) -> Result<(), DenyError> {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        let (held, offered) = (current.version(), list.version());
        if offered < held {
            return Err(DenyError::Older { held, offered });
        }
        *current = Arc::new(list);
        Ok(())
    }

    /// Denies all peers until the next [`Self::replace`], for use when this process has stopped receiving deny-list
    /// updates.
    pub fn close(&self) {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        *current = Arc::new(DenyList { version: current.version(), is_closed: true, ..DenyList::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(subject: &str) -> SpiffeId {
        format!("spiffe://acme/eu/agent/{subject:0>32}").parse().unwrap()
    }

    fn serial(byte: u8) -> Serial {
        Serial::from_bytes(&[byte]).unwrap()
    }

    fn list(version: u64, ids: &[SpiffeId], serials: &[Serial]) -> DenyList {
        let (ids, serials) = (ids.iter().cloned().collect(), serials.iter().cloned().collect());
        DenyList::new(DenyVersion(version), ids, serials).unwrap()
    }

    #[test]
    fn a_matching_id_or_serial_number_is_denied() {
        let list = list(1, &[id("a")], &[serial(7)]);
        assert!(list.is_denied(&id("a"), &serial(1)));
        assert!(list.is_denied(&id("b"), &serial(7)));
        assert!(!list.is_denied(&id("b"), &serial(1)));
    }

    #[test]
    fn a_list_is_never_replaced_by_an_older_one() {
        let watch = DenyWatch::default();
        watch.replace(list(5, &[id("a")], &[])).unwrap();
        let (held, offered) = (DenyVersion(5), DenyVersion(4));
        assert_eq!(watch.replace(list(4, &[], &[])), Err(DenyError::Older { held, offered }));
        assert_eq!(watch.version(), held);
        assert!(watch.current().is_denied(&id("a"), &serial(1)));
    }

    #[test]
    fn a_closed_watch_denies_all_peers_until_it_gets_a_list() {
        let watch = DenyWatch::default();
        watch.replace(list(5, &[id("a")], &[])).unwrap();
        watch.close();
        assert!(watch.current().is_denied(&id("b"), &serial(1)));
        assert!(watch.replace(list(4, &[], &[])).is_err(), "closing forgot which list was held");
        watch.replace(list(5, &[id("a")], &[])).unwrap();
        assert!(!watch.current().is_denied(&id("b"), &serial(1)));
        assert!(watch.current().is_denied(&id("a"), &serial(1)));
    }

    #[test]
    fn an_oversized_list_is_refused() {
        let number = |at: usize| Serial::from_bytes(&at.to_be_bytes()).unwrap();
        let serials: BTreeSet<Serial> = (0..=DENIED_MAX).map(number).collect();
        let found = DENIED_MAX + 1;
        assert_eq!(DenyList::new(DenyVersion(1), BTreeSet::new(), serials), Err(DenyError::TooLong { found }));
    }
}
