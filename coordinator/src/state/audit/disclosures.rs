//! The command that records an export, a bundle, revealed secrets, or the details of a restore.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_model::evidence::{ATTACHMENT_BYTES_MAX, DisclosureKind};

use super::{attachments, printable};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, require};

/// Maximum length of a disclosure's summary: the space left in an audit event's `object` field after the source id and
/// the attachment's digest.
const SUMMARY_BYTES_MAX: usize = 147;

/// Records that a source's data has left its depot, as the operator's client reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDisclosure {
    /// The source.
    pub source: SourceId,
    /// How the data was disclosed.
    pub kind: DisclosureKind,
    /// An unencrypted summary for the audit event, with only ids, counts and options.
    pub summary: String,
    /// An encrypted description of where the data went and which records were disclosed; may be empty.
    pub details: Vec<u8>,
}

impl Effect for RecordDisclosure {
    fn audited(&self) -> Option<Audited> {
        let attachment = if self.details.is_empty() { String::new() } else { attachments::reference(&self.details) };
        let object = format!("{} {} {attachment}", self.source, self.summary);
        Some(Audited { action: self.kind.action(), object: printable(object.trim_end()) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require(
            self.summary.len() <= SUMMARY_BYTES_MAX && self.details.len() <= ATTACHMENT_BYTES_MAX,
            Refusal::TooLong,
        )?;
        if !self.details.is_empty() {
            attachments::store(cx, &self.details)?;
        }
        Ok(Answer::Applied)
    }
}
