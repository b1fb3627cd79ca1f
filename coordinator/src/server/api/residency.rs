//! Converts operators' requests about residency, and the replies.

use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1 as wire;

use super::commands::Malformed;
use super::listings::source_of;
use crate::server::failure::{rejected, unreadable};
use crate::state::registry::policies::ChangeResidency;
use crate::state::{Command, Rows, residency};

pub(super) fn command(message: &wire::ChangeResidency) -> Result<Command, Malformed> {
    Ok(ChangeResidency(serde_json::from_slice(&message.change).map_err(|_| "the change is not valid")?).into())
}

/// A source's residency as JSON, or the defaults if no source is named.
pub(super) fn document(rows: &Rows, source: &str) -> Result<Vec<u8>, Failure> {
    let json = if source.is_empty() {
        residency::defaults(rows).map(|it| serde_json::to_vec(&it))
    } else {
        residency::describe(rows, source_of(rows, source)?).map(|it| serde_json::to_vec(&it))
    };
    json.map_err(|error| unreadable(&error))?.map_err(|error| rejected("malformed", &error.to_string()))
}
