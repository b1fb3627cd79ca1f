//! The deny-list, which revokes a certificate before it expires, or an identity with all its certificates.
//!
//! The list has a version number, which only increases. The life of an entry, starting with the `Deny` command:
//!
//! ```text
//!   Deny ─► listed under the next version ──(every affected certificate has expired)──► removed from the list
//!             │
//!             └─► a denied identity never gets another certificate
//! ```
//!
//! A revocation is never undone: a host that is admitted again joins under a new identity.
//!
//! Every TLS handshake searches the list, so obsolete entries are dropped. Their age is measured in cluster time, which
//! never runs ahead of wall-clock time.
//!
//! - An entry is kept until every certificate that it could match has expired and its renewal grace period has ended.
//! - Once the cluster has enabled the feature level `LONG_ABSENCE`, the entry is kept for five more years.
//! - An issuer's entry is kept forever: the root CA signs issuer certificates, and the cluster does not track them.
//!
//! The list has a fixed capacity, part of which is reserved for removed members. A revocation that does not fit fails
//! with an error. It is never accepted and left unenforced.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::id::CertificateSerial;
use strongroom_platform::tls::denylist::DENIED_MAX;
use strongroom_platform::tls::identity::RENEWAL_GRACE;
use strongroom_platform::tls::{Role, SpiffeId};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, require};
use crate::state::base::rows::Key;
use crate::state::base::tables::tables;
use crate::state::base::text::Subject;
use crate::state::identity::certificates::Certificates;

/// The deny-list size at which ordinary denials are refused. The remaining capacity is reserved for removed members.
pub const DENIALS_MAX: u64 = LISTED_MAX - REMOVALS_RESERVED;
/// The capacity of the deny-list. It equals the number of entries that a process's in-memory copy of the list can hold.
pub const LISTED_MAX: u64 = DENIED_MAX as u64;
/// Number of deny-list entries reserved for removed members.
const REMOVALS_RESERVED: u64 = 1_024;
/// Maximum number of expired deny-list entries that are removed while one Raft log entry is applied.
const SWEPT_PER_ENTRY_MAX: usize = 2;
/// Extra time for which a deny-list entry is kept, to allow for clock error and for rounding to whole days.
const SLACK: Duration = Duration::from_hours(48);

/// The extra days for which every deny-list entry is kept once the [`DenialHorizon`] row exists. This equals an
/// issuer's lifetime, which is also the longest time that a host can be allowed to stay offline. Part of the persisted
/// format.
pub const EXTENSION_DAYS: u64 = 1_826;
/// The assumed lifetime of a certificate that the state does not know. Part of the persisted format.
const UNKNOWN_CERTIFICATE_TTL: Duration = Duration::from_hours(90 * 24);

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

tables! {
    /// Deny-list entries, keyed by the list version that added each entry, and so in chronological order.
    Denials = DENIALS: u64 => Denial;
    /// The deny-list version since which each certificate or identity is denied.
    Denied = DENIED: Denial => u64;
    /// Index of the deny-list entries, keyed by expiry day (in cluster time) and by the list version that added the
    /// entry.
    DenialEnds = DENIAL_ENDS: (u64, u64) => ();
    /// The cluster time since which no deny-list entry has been dropped while its certificate could still be renewed.
    /// The row exists from the feature level `LONG_ABSENCE` on.
    DenialHorizon = DENIAL_HORIZON: () => u64;
}

/// The target of a denial.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Denial {
    /// One certificate.
    Serial(CertificateSerial),
    /// An identity, with all its certificates.
    Identity(Subject),
}

impl Key for Denial {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Serial(serial) => {
                out.push(0);
                serial.encode(out);
            }
            Self::Identity(subject) => {
                out.push(1);
                subject.encode(out);
            }
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, serial) => CertificateSerial::decode(serial).map(Self::Serial),
            (1, subject) => Subject::decode(subject).map(Self::Identity),
            _ => None,
        }
    }
}

/// The key of `DenialEnds`: a deny-list entry's expiry day, and the list version that added the entry.
impl Key for (u64, u64) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (day, version) = bytes.split_at_checked(size_of::<u64>())?;
        Some((Key::decode(day)?, Key::decode(version)?))
    }
}

/// Adds a certificate or an identity to the deny-list. An entry that already exists keeps the list version that added
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deny {
    /// The certificate or identity to deny.
    pub denial: Denial,
}

impl Effect for Deny {
    fn audited(&self) -> Option<Audited> {
        match &self.denial {
            Denial::Serial(serial) => Some(Audited::new("certificate.revoke", serial)),
            Denial::Identity(subject) => Some(Audited::new("identity.revoke", subject)),
        }
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        deny(cx, &self.denial).map(Answer::DenyVersion)
    }
}

/// Adds an entry to the deny-list, and returns the version that added it. An existing entry keeps its version.
pub(crate) fn deny(cx: &mut Context<'_>, denial: &Denial) -> Result<u64, Fault> {
    if let Some(version) = cx.change.get::<Denied>(denial)? {
        return Ok(version);
    }
    let validity = validity(cx, denial)?;
    require(cx.count(Counter::Denials)? < DENIALS_MAX, Refusal::DenyListFull)?;
    add_entry(cx, denial, validity)
}

/// Adds a removed member to the deny-list. This never refuses, because the removal must succeed. If the entry can't be
/// added, the registry's record of the removal still blocks the member.
pub(crate) fn deny_removed_member(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    let denial = Denial::Identity(subject.clone());
    let is_denied = cx.change.get::<Denied>(&denial)?.is_some();
    if is_denied || cx.count(Counter::Denials)? >= LISTED_MAX {
        return Ok(());
    }
    match validity(cx, &denial) {
        Ok(validity) => add_entry(cx, &denial, validity).map(drop),
        // The subject is not a valid identity, so no certificate can have it and there is nothing to deny.
        Err(Fault::Refused(_)) => Ok(()),
        Err(unreadable) => Err(unreadable),
    }
}

fn add_entry(cx: &mut Context<'_>, denial: &Denial, validity: Option<Duration>) -> Result<u64, Fault> {
    cx.count_up(Counter::Denials)?;
    let version = cx.count_up(Counter::DenyVersion)?;
    cx.put::<Denials>(&version, denial)?;
    cx.put::<Denied>(denial, &version)?;
    if let Some(validity) = validity {
        let life_ms = u64::try_from((validity + RENEWAL_GRACE + SLACK).as_millis()).unwrap_or(u64::MAX);
        cx.put::<DenialEnds>(&(cx.now_ms.saturating_add(life_ms) / DAY_MS, version), &())?;
    }
    Ok(version)
}

/// How long a denied certificate may remain valid; `None` if the denial must never expire.
fn validity(cx: &Context<'_>, denial: &Denial) -> Result<Option<Duration>, Fault> {
    let role_of = |subject: &Subject| subject.as_str().parse::<SpiffeId>().map(|id| id.role);
    Ok(match denial {
        Denial::Identity(subject) => match role_of(subject).map_err(|_| Refusal::NotAnIdentity)? {
            Role::Issuer => None,
            role => Some(role.certificate_ttl()),
        },
        // A serial number that the cluster does not know may belong to an issuer.
        Denial::Serial(serial) => {
            let role = cx.change.get::<Certificates>(serial)?.and_then(|row| role_of(&row.subject).ok());
            Some(role.map_or(UNKNOWN_CERTIFICATE_TTL, Role::certificate_ttl))
        }
    })
}

/// Removes a few expired entries from the deny-list. Once no expired entry is left, the table is not read until the
/// next day.
pub(crate) fn sweep(cx: &mut Context<'_>) -> Result<(), Fault> {
    let today = cx.now_ms / DAY_MS;
    if cx.count(Counter::DenialsSweptDay)? >= today {
        return Ok(());
    }
    let extension = cx.change.get::<DenialHorizon>(&())?.map_or(0, |_| EXTENSION_DAYS);
    let is_due = |day: &u64| day.saturating_add(extension) <= today;
    let oldest = cx.change.list_before::<DenialEnds>(&[], None, SWEPT_PER_ENTRY_MAX)?;
    let is_done = oldest.len() < SWEPT_PER_ENTRY_MAX || oldest.iter().any(|((day, _), ())| !is_due(day));
    for ((day, version), ()) in oldest.into_iter().filter(|((day, _), ())| is_due(day)) {
        if let Some(denial @ Denial::Serial(_)) = cx.change.get::<Denials>(&version)? {
            // Serial numbers are never reused, so dropping this row can't admit any certificate.
            cx.change.remove::<Denied>(&denial);
        }
        cx.change.remove::<Denials>(&version);
        cx.change.remove::<DenialEnds>(&(day, version));
        cx.count_down(Counter::Denials)?;
        cx.count_up(Counter::DenialsEnded)?;
    }
    if is_done {
        cx.set_count(Counter::DenialsSweptDay, today)?;
    }
    Ok(())
}

/// Refuses a denied certificate or identity.
pub(crate) fn refuse_denied(cx: &Context<'_>, denial: &Denial) -> Result<(), Fault> {
    Ok(require(cx.change.get::<Denied>(denial)?.is_none(), Refusal::Denied)?)
}
