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
    /// The identity that it certifies.
    pub subject: Subject,
    /// Its expiry time, by the wall clock.
    pub not_after: WallTime,
    /// The index of the Raft log entry that recorded the certificate.
    pub log_index: u64,
    /// Cluster time at which it was issued.
    pub issued_ms: u64,
    /// The earlier certificate that this certificate replaces, if it is a renewal.
    pub renews: Option<CertificateSerial>,
}
