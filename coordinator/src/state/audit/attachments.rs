//! Documents that are too long for an audit event. The event has their digest, so the signed log covers them.

use strongroom_model::evidence::{ATTACHMENT_FIELD, field};

use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::rows::{Key, Rows, Unreadable};
use crate::state::base::tables::tables;

tables! {
    /// Attachments by their digest.
    Attachments = AUDIT_ATTACHMENTS: AttachmentDigest => Vec<u8>;
}

/// The BLAKE3 hash of an attachment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttachmentDigest([u8; 32]);

impl Key for AttachmentDigest {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

/// Formats the `name=digest` text with which an audit event's `object` field refers to the attachment `bytes`.
pub(crate) fn reference(bytes: &[u8]) -> String {
    format!("{ATTACHMENT_FIELD}={}", blake3::hash(bytes).to_hex())
}

pub(crate) fn store(cx: &mut Context<'_>, bytes: &[u8]) -> Result<(), Fault> {
    cx.put::<Attachments>(&AttachmentDigest(blake3::hash(bytes).into()), &bytes.to_vec())
}

/// Looks up the attachment whose digest appears in an audit event's `object` field.
pub(crate) fn named_in(rows: &Rows, object: &str) -> Result<Option<Vec<u8>>, Unreadable> {
    let digest = field(object, ATTACHMENT_FIELD).and_then(|text| blake3::Hash::from_hex(text).ok());
    digest.map_or(Ok(None), |digest| rows.get::<Attachments>(&AttachmentDigest(digest.into())))
}
