//! Recognises a soft deletion without a profile. Only a change is evidence: a flag that was always set may be data.

use strongroom_core::record::ClassSchema;

use crate::snapshot::naming::words;
use crate::snapshot::values::{column_text, truth};

/// What an edit marks a record as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    Deleted,
    /// Hidden or archived. The record may remain in use.
    Hidden,
}

/// The mark that an edit sets, given the field's values before and after it.
pub(crate) fn mark_set_by(field: &str, values: [Option<String>; 2]) -> Option<Mark> {
    let flag = words(field).iter().find_map(|word| match word.as_str() {
        "deleted" | "removed" | "trashed" => Some(Mark::Deleted),
        "archived" | "hidden" => Some(Mark::Hidden),
        _ => None,
    });
    let is_set = |it: &str| if flag.is_some() { truth(it) != Some(false) } else { it.eq_ignore_ascii_case("deleted") };
    (values.map(|it| it.as_deref().is_some_and(is_set)) == [false, true]).then_some(flag.unwrap_or(Mark::Deleted))
}

/// Whether a column marks the later version of a record as deleted, and not the earlier one.
pub fn is_deleted_between(schema: &ClassSchema, before: &[u8], after: &[u8]) -> bool {
    schema.columns.iter().any(|column| {
        let (old, new) = (column_text(column, before), column_text(column, after));
        old != new && mark_set_by(&column.name, [old, new]) == Some(Mark::Deleted)
    })
}
