//! Tracks the certificates of each identity: limits issuance, prunes old records, and denies all of them at once.
//!
//! ```text
//!   IssueCertificate ─► counted ──(one day)──► no longer counted ──(15 days after issue)──► pruned
//!                         │
//!   enrolled again ───────┤
//!   removed ──────────────┴─► denied; no earlier certificate can be renewed
//! ```
//!
//! Durations are in cluster time, which never runs ahead of wall-clock time, so a certificate is counted and kept for
//! at least as long as it is usable.

use serde::{Deserialize, Serialize};
use strongroom_core::id::CertificateSerial;

use crate::state::base::actor::Stamp;
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, Thing, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::Subject;
use crate::state::identity::certificates::Certificates;
use crate::state::identity::denials::{Denial, DenialHorizon, Denied, deny, refuse_denied};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Most certificates that one name gets within a day of accrued time, the life of the longest. Half of that is one for
/// each quarter of a life of twelve hours; the other half is for those that were lost on their way, or asked for by
/// processes that started anew.
pub const CERTIFICATES_PER_DAY_MAX: usize = 8;

/// How long a certificate is remembered: a day of life, seven of grace, and as long again.
pub const CERTIFICATE_KEPT_MS: u64 = 15 * DAY_MS;

/// Rows that turning a name over writes at most: each certificate that is denied has three of the deny-list.
pub(crate) const ROWS_TURNED_OVER_MAX: usize = 3 * CERTIFICATES_PER_DAY_MAX;

/// Most certificates that are forgotten when one is issued: more than one, so that their number falls once it was high.
const FORGOTTEN_PER_ENTRY_MAX: usize = 2;

tables! {
    /// Who holds certificates.
    Holders = HOLDERS: Subject => HolderRow;
    /// Certificates that are remembered, in the order in which they were issued: place in the log to serial number.
    CertificateOrder = CERTIFICATE_ORDER: u64 => CertificateSerial;
}

/// Somebody who holds certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderRow {
    /// Only certificates that were issued after this place in the log may be renewed.
    pub since: u64,
    /// Those of the last day, the oldest first.
    pub newest: Vec<Held>,
}

/// A certificate of the last day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// Its number.
    pub serial: CertificateSerial,
    /// Accrued time at which it was issued.
    pub issued_ms: u64,
}

impl HolderRow {
    /// How many count at an accrued time; the others are left out from here on.
    pub(in crate::state) fn count(&mut self, now_ms: u64) -> usize {
        self.newest.retain(|held| now_ms.saturating_sub(held.issued_ms) < DAY_MS);
        self.newest.len()
    }

    /// Whether the limit allows another certificate. Cluster time stands still while the cluster is off, so one that runs
    /// for an hour a day would reach the limit. From the feature level `LONG_ABSENCE` on, an expired certificate makes way.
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

/// Counts a certificate that is being issued, and refuses one too many.
pub(crate) fn hold(
    cx: &mut Context<'_>,
    subject: &Subject,
    serial: CertificateSerial,
    renewed_index: Option<u64>,
) -> Result<(), Fault> {
    let mut row = cx.change.get::<Holders>(subject)?.unwrap_or_default();
    require(renewed_index.is_none_or(|index| index > row.since), Refusal::Denied)?;
    require(
        row.make_room(&cx.change, Stamp { accrued_ms: cx.now_ms, wall: cx.wall })?,
        Refusal::TooMany(Thing::Certificate),
    )?;
    row.newest.push(Held { serial, issued_ms: cx.now_ms });
    cx.put::<Holders>(subject, &row)?;
    let place = cx.at.index.0;
    cx.put::<CertificateOrder>(&place, &serial)
}

/// The place in the log at which the certificates of a name were last denied all at once; 0 if they never were.
pub(crate) fn turned_over_at(rows: &impl Lookup, subject: &Subject) -> Result<u64, Unreadable> {
    Ok(rows.row::<Holders>(subject)?.unwrap_or_default().since)
}

/// Lets somebody come back with a new key, unless the name is denied.
pub(crate) fn come_back(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    refuse_denied(cx, &Denial::Identity(subject.clone()))?;
    turn_over(cx, subject)
}

/// Denies all certificates of a name that may be good yet, and lets none of them be renewed, nor another one rest on a
/// token that was spent before. The name itself stays. A name that is denied takes no more room on the deny-list.
pub(crate) fn turn_over(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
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

/// Forgets a few certificates that have long been over.
pub(crate) fn forget(cx: &mut Context<'_>) -> Result<(), Fault> {
    for (place, serial) in cx.change.list_before::<CertificateOrder>(&[], None, FORGOTTEN_PER_ENTRY_MAX)? {
        let row = cx.change.get::<Certificates>(&serial)?;
        if row.is_some_and(|row| cx.now_ms.saturating_sub(row.issued_ms) < CERTIFICATE_KEPT_MS) {
            return Ok(());
        }
        cx.change.remove::<Certificates>(&serial);
        cx.change.remove::<CertificateOrder>(&place);
    }
    Ok(())
}
