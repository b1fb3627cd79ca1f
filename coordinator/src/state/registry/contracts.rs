//! Defines how a backup policy is stored in the Raft log and the cluster state, and which parts of it are enforced
//! there.
//!
//! A `BackupPolicyDocument` is the policy's JSON, at most [`CONTRACT_BYTES_MAX`] bytes. Decoding fails unless the JSON
//! has the structure of a policy. `EnforcedTerms` are the parts of the policy that the state machine enforces. They are
//! derived only from the document, so the state machine can't disagree with the run planner, which also reads it.
//!
//! A policy is checked twice:
//!
//! 1. It is validated in full before it is proposed to the Raft log.
//! 2. Every member checks the document's bounds when it applies the log entry, and derives the `EnforcedTerms`.
//!
//! The second check omits everything that depends on time zone rules, because members with different zone data must
//! still reach identical states. Decoding needs no zone data either: absolute times include their UTC offset.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_core::contract::{BackupPolicy, JURISDICTIONS_MAX};
use strongroom_core::id::SourceId;
use strongroom_retention::journal::History;

use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal};
use crate::state::base::tables::tables;
use crate::state::base::text::JurisdictionName;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{
    BackupPolicyDocument as ContractDocument, EnforcedTerms as ContractTerms, InvalidPolicyDocument as ContractUnfit,
};

/// Maximum size of a backup policy's JSON. It is several times the size of a policy with the maximum number of windows,
/// blackouts and jurisdictions.
pub const CONTRACT_BYTES_MAX: usize = 16 * 1024;

/// Maximum number of jurisdiction rows that a policy change writes, for the old and the new policy together.
pub(crate) const JURISDICTION_ROWS_MAX: usize = 2 * JURISDICTIONS_MAX;

tables! {
    /// The backup policy of each source.
    Contracts = CONTRACTS: SourceId => BackupPolicyDocument;
    /// The journal history of each source whose backup policy was ever continuous.
    Journals = JOURNALS: SourceId => History;
}

/// Stores a source's policy, and restarts its journal if the policy becomes continuous.
pub(crate) fn store(cx: &mut Context<'_>, source: SourceId, document: &BackupPolicyDocument) -> Result<(), Fault> {
    let before = cx.change.get::<Contracts>(&source)?.map(|it| it.contract);
    if document.contract.is_continuous() && !before.as_ref().is_some_and(BackupPolicy::is_continuous) {
        let history = History {
            enabled: Some((cx.now_ms, cx.wall)),
            former_rpo_s: before.as_ref().unwrap_or(&document.contract).snapshot_rpo_s(),
            started: None,
            ..cx.change.get::<Journals>(&source)?.unwrap_or_default()
        };
        cx.put::<Journals>(&source, &history)?;
    }
    cx.put::<Contracts>(&source, document)
}

/// Whether a source holds imported dumps.
pub(in crate::state) fn is_imported(cx: &Context<'_>, source: SourceId) -> Result<bool, Fault> {
    Ok(cx.change.get::<Contracts>(&source)?.is_some_and(|it| it.contract.is_imported()))
}

/// Error for a backup policy document that is malformed or too large.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPolicyDocument {
    /// The document is too large.
    #[error("the backup policy is {bytes} bytes; the limit is {CONTRACT_BYTES_MAX}")]
    TooLong {
        /// The size of the document.
        bytes: usize,
    },
    /// The document does not have the structure of a backup policy.
    #[error("the backup policy can't be read")]
    Json {
        /// The JSON error.
        source: serde_json::Error,
    },
}

/// A backup policy with its stored bytes. Decoding does not check that its values are in range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "ContractDocument")]
#[serde(try_from = "Vec<u8>", into = "Vec<u8>")]
pub struct BackupPolicyDocument {
    bytes: Box<[u8]>,
    contract: BackupPolicy,
}

impl BackupPolicyDocument {
    /// Encodes a backup policy.
    pub fn new(contract: BackupPolicy) -> Result<Self, InvalidPolicyDocument> {
        let bytes = serde_json::to_vec(&contract).map_err(|source| InvalidPolicyDocument::Json { source })?;
        require_short(&bytes)?;
        Ok(Self { bytes: bytes.into(), contract })
    }

    /// Decodes a document.
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidPolicyDocument> {
        require_short(bytes)?;
        let contract = serde_json::from_slice(bytes).map_err(|source| InvalidPolicyDocument::Json { source })?;
        Ok(Self { bytes: bytes.into(), contract })
    }

    /// The backup policy.
    pub const fn contract(&self) -> &BackupPolicy {
        &self.contract
    }

    /// The policy's stored JSON bytes.
    pub const fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

const fn require_short(bytes: &[u8]) -> Result<(), InvalidPolicyDocument> {
    if bytes.len() > CONTRACT_BYTES_MAX { Err(InvalidPolicyDocument::TooLong { bytes: bytes.len() }) } else { Ok(()) }
}

impl TryFrom<Vec<u8>> for BackupPolicyDocument {
    type Error = InvalidPolicyDocument;

    fn try_from(bytes: Vec<u8>) -> Result<Self, InvalidPolicyDocument> {
        Self::decode(&bytes)
    }
}

impl From<BackupPolicyDocument> for Vec<u8> {
    fn from(document: BackupPolicyDocument) -> Self {
        document.bytes.into()
    }
}

/// The parts of a source's backup policy that the state machine enforces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "ContractTerms")]
pub struct EnforcedTerms {
    /// The RPO: the maximum time in seconds by which the newest snapshot may lag behind the source.
    pub rpo_s: u64,
    /// Number of copies that a snapshot needs to be protected.
    pub copies: u8,
    /// Number of regions over which the copies must be spread.
    pub regions: u8,
    /// The only jurisdictions in which copies may be stored.
    pub jurisdictions: BTreeSet<JurisdictionName>,
}

impl EnforcedTerms {
    /// Extracts the parts of a backup policy that the state machine enforces. Refuses a policy with values out of
    /// range.
    pub(in crate::state) fn of(document: &BackupPolicyDocument) -> Result<Self, Refusal> {
        let BackupPolicy { rpo_s, copies, regions, jurisdictions, .. } = &document.contract;
        document.contract.check_bounds().map_err(|_| Refusal::BadContract)?;
        let jurisdictions = jurisdictions.iter().map(JurisdictionName::try_from).collect::<Result<_, _>>();
        let jurisdictions = jurisdictions.map_err(|_| Refusal::BadContract)?;
        Ok(Self { rpo_s: *rpo_s, copies: *copies, regions: *regions, jurisdictions })
    }

    /// Increments the reference count of each jurisdiction that the policy allows. All of these jurisdictions must
    /// exist.
    pub(in crate::state) fn refer(&self, cx: &mut Context<'_>) -> Result<(), Fault> {
        self.jurisdictions.iter().try_for_each(|name| cx.refer_to_jurisdiction(name))
    }

    /// Decrements the reference count of each jurisdiction that the policy allows.
    pub(in crate::state) fn release(&self, cx: &mut Context<'_>) -> Result<(), Fault> {
        self.jurisdictions.iter().try_for_each(|name| cx.release_jurisdiction(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = r#"{"rpo_s": 14400, "rto_s": 7200, "retention": {"daily": 7}, "jurisdictions": ["DE", "eea"],
        "copies": 2, "regions": 2, "cadence": {"calendar": {"at": ["01:30"], "zone": "Europe/Nowhere"}}}"#;

    #[test]
    fn a_document_round_trips() {
        let document = BackupPolicyDocument::decode(PLAIN.as_bytes()).unwrap();
        let bytes = postcard::to_vec(&document).unwrap();
        assert_eq!(postcard::from_bytes::<BackupPolicyDocument>(&bytes).unwrap(), document);
        let written = BackupPolicyDocument::new(document.contract().clone()).unwrap();
        assert_eq!(BackupPolicyDocument::decode(written.as_bytes()).unwrap(), written);
        assert_eq!(written.contract(), document.contract());
    }

    #[test]
    fn an_invalid_policy_is_not_decoded() {
        let unknown = PLAIN.replacen("rto_s", "rto", 1);
        let country = PLAIN.replacen("\"DE\"", "\"XX\"", 1);
        let long = format!("{PLAIN}{}", " ".repeat(CONTRACT_BYTES_MAX));
        let behind = format!("{PLAIN} 1");
        let twice = PLAIN.replacen('{', "{\"rpo_s\": 60,", 1);
        for text in ["", "{}", "null", &unknown, &country, &long, &behind, &twice] {
            let bytes = postcard::to_vec(text.as_bytes()).unwrap();
            assert!(postcard::from_bytes::<BackupPolicyDocument>(&bytes).is_err(), "{text}");
        }
    }

    #[test]
    fn terms_do_not_depend_on_time_zone_data() {
        let document = BackupPolicyDocument::decode(PLAIN.as_bytes()).unwrap();
        let terms = EnforcedTerms::of(&document).unwrap();
        assert_eq!((terms.rpo_s, terms.copies, terms.regions, terms.jurisdictions.len()), (14_400, 2, 2, 2));
    }

    #[test]
    fn a_time_that_needs_zone_data_is_not_decoded() {
        let once = |time: &str| {
            let blackout = format!(
                "\"copies\": 2, \"blackouts\": [{{\"once\": {{\"from\": \"{time}\", \"until\": \"2028-01-02T00:00:00Z\"}}}}]"
            );
            PLAIN.replacen("\"copies\": 2", &blackout, 1)
        };
        let plain = BackupPolicyDocument::decode(once("2027-12-31T12:00:00+01:00").as_bytes()).unwrap();
        assert!(
            EnforcedTerms::of(&plain).is_ok(),
            "an absolute time needs no zone data, and the zone's name is not asked"
        );
        let named = once("2027-12-31T12:00:00+01:00[Europe/Berlin]");
        assert!(
            BackupPolicyDocument::decode(named.as_bytes()).is_err(),
            "whether the two agree is a matter of zone data"
        );
    }

    #[test]
    fn terms_out_of_bounds_are_refused() {
        let changes = [
            ("\"copies\": 2", "\"copies\": 9"),
            ("\"copies\": 2", "\"copies\": 1"),
            ("\"rpo_s\": 14400", "\"rpo_s\": 0"),
            ("[\"DE\", \"eea\"]", "[]"),
            ("[\"01:30\"]", "[]"),
            ("{\"daily\": 7}", "{}"),
        ];
        for (from, to) in changes {
            let text = PLAIN.replacen(from, to, 1);
            assert_ne!(text, PLAIN);
            let document = BackupPolicyDocument::decode(text.as_bytes()).unwrap();
            assert_eq!(EnforcedTerms::of(&document), Err(Refusal::BadContract), "{to}");
        }
    }
}
