//! The table of issued certificates. Expiry is checked where a certificate is presented; the time here is for display.

use serde::{Deserialize, Serialize};
use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;

use crate::state::base::tables::tables;
use crate::state::base::text::Subject;

tables! {
    /// Certificates by serial number.
    Certificates = CERTIFICATES: CertificateSerial => CertificateRow;
}

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateRow {
    /// Whose it is.
    pub subject: Subject,
    /// When it ends, by the wall clock.
    pub not_after: WallTime,
    /// The place in the log at which it was issued.
    pub log_index: u64,
    /// Accrued time at which it was issued.
    pub issued_ms: u64,
    /// The certificate that it follows.
    pub renews: Option<CertificateSerial>,
}
