//! Records a certificate before it is handed out.
//!
//! A certificate is issued only to a registered identity that is not denied. It must be based on the identity's
//! previous certificate, on a token that was spent for its key, or on a bootstrap by the cluster itself.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{CertificateSerial, TokenId};
use strongroom_core::time::WallTime;

use crate::state::base::actor::{Actor, Stamp};
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::text::Subject;
use crate::state::enrolment::tokens::{KeyDigest, count_token_certificate};
use crate::state::identity::certificates::{CertificateRow, Certificates};
use crate::state::identity::denials::{Denial, refuse_denied};
use crate::state::identity::holders::Holders;
use crate::state::identity::{absence, holders};
use crate::state::registry::{members, subjects};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::IssuanceBasis as Ground;

/// Records a new or renewed certificate before it is handed out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueCertificate {
    /// The certificate's serial number.
    pub serial: CertificateSerial,
    /// The identity that it certifies.
    pub subject: Subject,
    /// Its expiry time, by the wall clock.
    pub not_after: WallTime,
    /// What entitles the identity to the certificate: an earlier certificate, a join token or a bootstrap.
    pub ground: IssuanceBasis,
}

/// The basis on which a certificate is issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Ground")]
pub enum IssuanceBasis {
    /// Renewal of this certificate, which must have the same identity and must not be denied.
    Certificate(CertificateSerial),
    /// A token that was spent for this identity and key.
    Token {
        /// The token.
        token: TokenId,
        /// The key that the certificate is for.
        key: KeyDigest,
    },
    /// A bootstrap or forced bootstrap. Only the cluster itself may request this.
    Founding,
}

impl IssuanceBasis {
    /// The certificate that is renewed, if any.
    pub const fn renews(&self) -> Option<CertificateSerial> {
        match self {
            Self::Certificate(old) => Some(*old),
            Self::Token { .. } | Self::Founding => None,
        }
    }
}

impl Effect for IssueCertificate {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new(
            if self.ground.renews().is_some() { "certificate.renew" } else { "certificate.issue" },
            &self.serial,
        ))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Certificates>(&self.serial, ResourceKind::Certificate)?;
        refuse_denied(cx, &Denial::Identity(self.subject.clone()))?;
        refuse_denied(cx, &Denial::Serial(self.serial))?;
        subjects::require_registered(cx, &self.subject)?;
        members::name(cx, &self.subject)?;
        let mut renewed_index = None;
        match self.ground {
            // The host was offline for so long that its old certificate was pruned from `Certificates`. The identity's
            // row in `Holders` still has the serial number.
            IssuanceBasis::Certificate(old) if cx.change.get::<Certificates>(&old)?.is_none() => {
                let is_latest = absence::latest(&cx.change, &self.subject, cx.now_ms)? == Some(old);
                require(is_latest && absence::is_enabled(&cx.change)?, Refusal::Missing(ResourceKind::Certificate))?;
            }
            IssuanceBasis::Certificate(old) => {
                let row = cx.need::<Certificates>(&old, ResourceKind::Certificate)?;
                require(row.subject == self.subject, Refusal::Changed(ResourceKind::Certificate))?;
                refuse_denied(cx, &Denial::Serial(old))?;
                renewed_index = Some(row.log_index);
            }
            IssuanceBasis::Token { token, key } => count_token_certificate(cx, token, &key, &self.subject)?,
            IssuanceBasis::Founding => require(*cx.actor == Actor::System, Refusal::Forbidden)?,
        }
        holders::record_issued(cx, &self.subject, self.serial, renewed_index)?;
        holders::prune_records(cx)?;
        cx.count_up(Counter::Certificates)?;
        let (subject, not_after, log_index) = (self.subject.clone(), self.not_after, cx.at.index.0);
        let row = CertificateRow { subject, not_after, log_index, issued_ms: cx.now_ms, renews: self.ground.renews() };
        cx.put::<Certificates>(&self.serial, &row)?;
        Ok(Answer::Applied)
    }
}

/// Returns the reason why issuing a certificate to this identity would be refused, if any. Callers check this before
/// they propose `IssueCertificate`.
pub fn refused(rows: &Rows, subject: &Subject, now_ms: u64) -> Result<Option<Refusal>, Unreadable> {
    refused_at(rows, subject, Stamp { accrued_ms: now_ms, wall: WallTime(i64::MIN) })
}

/// Like [`refused`], but uses the wall clock to exclude expired certificates from the identity's daily limit on issued
/// certificates.
pub fn refused_at(rows: &Rows, subject: &Subject, now: Stamp) -> Result<Option<Refusal>, Unreadable> {
    if let Some(refusal) = subjects::registration_refusal(rows, subject)? {
        return Ok(Some(refusal));
    }
    let has_room = rows.get::<Holders>(subject)?.unwrap_or_default().make_room(rows, now)?;
    Ok((!has_room).then_some(Refusal::TooMany(ResourceKind::Certificate)))
}
