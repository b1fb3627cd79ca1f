//! Tracks the certificates issued to each identity (a host or operator), to limit how many it gets per day and to
//! revoke them all at once. Also prunes the records of old certificates.
//!
//! The life of a certificate's record, where "counted" means that it counts towards the daily limit:
//!
//! ```text
//!   IssueCertificate ─► counted ──(one day)──► no longer counted ──(15 days after issue)──► pruned
//!                           │
//!   identity enrols again ──┤
//!   identity is removed ────┴─► revoked; none of the identity's earlier certificates can be renewed
//! ```
//!
//! Durations are in cluster time, which never runs ahead of wall-clock time. A certificate is therefore counted and
//! kept for at least as long as it is usable.

use serde::{Deserialize, Serialize};
use strongroom_core::id::CertificateSerial;

use crate::state::base::actor::Stamp;
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::Subject;
use crate::state::identity::certificates::Certificates;
use crate::state::identity::denials::{Denial, DenialHorizon, Denied, deny, refuse_denied};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::RecentCertificate as Held;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Maximum number of certificates issued to one identity within a day of cluster time. A day is a certificate's longest
/// lifetime.
///
/// Half of this limit allows a renewal every quarter of a twelve-hour lifetime. The other half is for certificates that
/// were lost in transit, or requested by restarted processes.
pub const CERTIFICATES_PER_DAY_MAX: usize = 8;

/// How long a certificate's record is kept: one day of validity, a seven-day grace period for renewal, and a margin of
/// seven days.
pub const CERTIFICATE_KEPT_MS: u64 = 15 * DAY_MS;

/// Maximum number of rows written when all certificates of an identity are revoked: three deny-list rows for each.
pub(crate) const REVOCATION_ROWS_MAX: usize = 3 * CERTIFICATES_PER_DAY_MAX;

/// Maximum number of old certificate records that are pruned each time a certificate is issued. Issuing adds only one
/// record, so a backlog shrinks.
const PRUNED_PER_ENTRY_MAX: usize = 2;

tables! {
    /// The recent certificates of each identity.
    Holders = HOLDERS: Subject => HolderRow;
    /// The serial numbers of recorded certificates, by the log index at which they were issued.
    CertificateOrder = CERTIFICATE_ORDER: u64 => CertificateSerial;
}

/// The recent certificates of an identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderRow {
    /// Only certificates that were issued after this log index may be renewed.
    pub since: u64,
    /// The certificates issued in the last day, oldest first.
    pub newest: Vec<RecentCertificate>,
}

/// A certificate issued in the last day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Held")]
pub struct RecentCertificate {
    /// Its serial number.
    pub serial: CertificateSerial,
    /// Cluster time at which it was issued.
    pub issued_ms: u64,
}

impl HolderRow {
    /// Drops the certificates that are a day old at cluster time `now_ms`, and returns the number that remain.
    pub(in crate::state) fn count(&mut self, now_ms: u64) -> usize {
        self.newest.retain(|held| now_ms.saturating_sub(held.issued_ms) < DAY_MS);
        self.newest.len()
    }

    /// Whether the daily limit allows another certificate.
    ///
    /// Cluster time stands still while the cluster is off, so a cluster that runs for an hour a day would count weeks
    /// of renewals as one day's, and reach the limit. From the feature level `LONG_ABSENCE` on, the oldest certificate
    /// is therefore dropped from the count if it has expired by the wall clock.
    pub(in crate::state) fn make_room(&mut self, rows: &impl Lookup, now: Stamp) -> Result<bool, Unreadable> {
        if self.count(now.accrued_ms) < CERTIFICATES_PER_DAY_MAX {
            return Ok(true);
        }
        let oldest = self.newest.first().map(|held| rows.row::<Certificates>(&held.serial)).transpose()?.flatten();
        let has_room = rows.row::<DenialHorizon>(&())?.is_some() && oldest.is_some_and(|row| row.not_after < now.wall);
        if has_room {
            self.newest.remove(0);
        }
        Ok(has_room)
    }
}

/// Counts a certificate that is being issued, and refuses it if it exceeds the daily limit.
pub(crate) fn record_issued(
    cx: &mut Context<'_>,
    subject: &Subject,
    serial: CertificateSerial,
    renewed_index: Option<u64>,
) -> Result<(), Fault> {
    let mut row = cx.change.get::<Holders>(subject)?.unwrap_or_default();
    require(renewed_index.is_none_or(|index| index > row.since), Refusal::Denied)?;
    require(
        row.make_room(&cx.change, Stamp { accrued_ms: cx.now_ms, wall: cx.wall })?,
        Refusal::TooMany(ResourceKind::Certificate),
    )?;
    row.newest.push(RecentCertificate { serial, issued_ms: cx.now_ms });
    cx.put::<Holders>(subject, &row)?;
    let place = cx.at.index.0;
    cx.put::<CertificateOrder>(&place, &serial)
}

/// The log index at which all certificates of an identity were last revoked; 0 if they never were.
pub(crate) fn all_revoked_at(rows: &impl Lookup, subject: &Subject) -> Result<u64, Unreadable> {
    Ok(rows.row::<Holders>(subject)?.unwrap_or_default().since)
}

/// Readmits an identity with a new key and revokes its old certificates, unless the identity is denied.
pub(crate) fn readmit(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    refuse_denied(cx, &Denial::Identity(subject.clone()))?;
    revoke_all(cx, subject)
}

/// Denies all certificates of an identity that may still be valid, but not the identity itself.
///
/// Afterwards no earlier certificate can be renewed, and a join token that was already spent can't yield another
/// certificate. If the identity is already denied, nothing is added to the deny-list.
pub(crate) fn revoke_all(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    let mut row = cx.change.get::<Holders>(subject)?.unwrap_or_default();
    row.count(cx.now_ms);
    if cx.change.get::<Denied>(&Denial::Identity(subject.clone()))?.is_none() {
        for held in row.newest {
            deny(cx, &Denial::Serial(held.serial))?;
        }
    }
    let since = cx.at.index.0;
    cx.put::<Holders>(subject, &HolderRow { since, newest: Vec::new() })
}

/// Prunes the records of a few certificates that expired long ago.
pub(crate) fn prune_records(cx: &mut Context<'_>) -> Result<(), Fault> {
    for (place, serial) in cx.change.list_before::<CertificateOrder>(&[], None, PRUNED_PER_ENTRY_MAX)? {
        let row = cx.change.get::<Certificates>(&serial)?;
        if row.is_some_and(|row| cx.now_ms.saturating_sub(row.issued_ms) < CERTIFICATE_KEPT_MS) {
            return Ok(());
        }
        cx.change.remove::<Certificates>(&serial);
        cx.change.remove::<CertificateOrder>(&place);
    }
    Ok(())
}
