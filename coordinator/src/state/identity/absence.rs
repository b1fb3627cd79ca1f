//! Decides which expired certificate a host may renew after it has been offline for a long time.
//!
//! Only its most recent certificate qualifies, and only if that certificate was never revoked.
//!
//! The list of revocations (the deny-list) can't always prove that. Until the cluster enables the feature level
//! `LONG_ABSENCE`, the list drops a revoked certificate after about ten days. The cluster therefore records the time
//! since which no entry has been dropped early. A certificate is refused if it is old enough to have been revoked and
//! dropped from the list before that time.

use strongroom_core::id::CertificateSerial;

use crate::state::base::actor::Stamp;
use crate::state::base::context::Context;
use crate::state::base::counters::{Counter, Counters, count};
use crate::state::base::outcome::Fault;
use crate::state::base::rows::{Lookup, Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::identity::certificates::{CertificateRow, Certificates};
use crate::state::identity::denials::{Denial, DenialHorizon, Denied};
use crate::state::identity::holders::Holders;

const HOUR_MS: u64 = 60 * 60 * 1_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Every Strongroom release keeps a deny-list entry for at least this long.
const DENIAL_KEPT_MS_MIN: u64 = 8 * DAY_MS;

/// Whether the feature level `LONG_ABSENCE` is enabled.
pub(crate) fn is_enabled(rows: &impl Lookup) -> Result<bool, Unreadable> {
    Ok(rows.row::<DenialHorizon>(&())?.is_some())
}

/// Records that, from now on, deny-list entries are kept for as long as an expired certificate could be renewed.
pub(crate) fn enable(cx: &mut Context<'_>) -> Result<(), Fault> {
    let horizon = horizon(&cx.change, cx.now_ms)?;
    cx.put::<DenialHorizon>(&(), &horizon)
}

/// Whether the feature level `LONG_ABSENCE` should be enabled now: a certificate or identity has been denied, or a
/// member has renewed its certificate.
pub fn needs_feature_level(rows: &Rows, member: &Subject) -> Result<bool, Unreadable> {
    let has_renewed = rows.get::<Holders>(member)?.is_some_and(|row| row.newest.len() > 1);
    Ok(!is_enabled(rows)? && (has_renewed || count(rows, Counter::DenyVersion)? > 0))
}

/// The cluster time since which the deny-list is complete. Before that time, entries may have been dropped for
/// certificates that could still be renewed.
fn horizon(rows: &impl Lookup, now_ms: u64) -> Result<u64, Unreadable> {
    let has_dropped_any = rows.row::<Counters>(&Counter::DenialsEnded)?.unwrap_or_default() > 0;
    Ok(rows.row::<DenialHorizon>(&())?.unwrap_or(if has_dropped_any { now_ms } else { 0 }))
}

/// The most recent certificate of an identity; `None` if the identity has none, or if that certificate was or may have
/// been denied.
pub fn latest_certificate(
    rows: &Rows,
    subject: &Subject,
    now_ms: u64,
) -> Result<Option<CertificateSerial>, Unreadable> {
    latest(rows, subject, now_ms)
}

pub(crate) fn latest(
    rows: &impl Lookup,
    subject: &Subject,
    now_ms: u64,
) -> Result<Option<CertificateSerial>, Unreadable> {
    let Some(held) = rows.row::<Holders>(subject)?.and_then(|mut row| row.newest.pop()) else { return Ok(None) };
    let is_denied = rows.row::<Denied>(&Denial::Identity(subject.clone()))?.is_some()
        || rows.row::<Denied>(&Denial::Serial(held.serial))?.is_some();
    let is_certain = held.issued_ms.saturating_add(DENIAL_KEPT_MS_MIN) >= horizon(rows, now_ms)?;
    Ok((is_certain && !is_denied).then_some(held.serial))
}

/// The certificates with which a member may connect after it has been offline for a long time.
///
/// These are its most recent certificate and those that a renewal has just replaced, because the member needs its
/// existing connections to learn the outcome of the renewal.
pub fn member_certificates(rows: &Rows, subject: &Subject, now: Stamp) -> Result<Vec<CertificateSerial>, Unreadable> {
    let Some(latest) = latest(rows, subject, now.accrued_ms)? else { return Ok(Vec::new()) };
    // Cluster time stands still while the cluster is off, so also check the expiry by the wall clock.
    let is_recent =
        |row: &CertificateRow| now.accrued_ms.saturating_sub(row.issued_ms) < HOUR_MS && row.not_after > now.wall;
    let mut serials = vec![latest];
    for held in rows.get::<Holders>(subject)?.unwrap_or_default().newest {
        serials.extend(rows.get::<Certificates>(&held.serial)?.filter(is_recent).and_then(|row| row.renews));
    }
    Ok(serials)
}
