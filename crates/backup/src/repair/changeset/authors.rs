//! Separates the selected authors' share of a change from other people's, by the entries of the change log. Pure.

use super::class::ChangedClass;
use super::filter::{ChangeFilter, overlaps};
use super::{Purpose, RecordDelta};
use crate::snapshot::change_log::Authorship;

/// Whose a change is.
pub(super) enum Share {
    /// The selected authors made this much of it.
    Own(RecordDelta),
    /// Other people made it.
    Foreign,
    /// The log does not say.
    Unknown,
    /// The selected authors edited a record that someone else added or removed, so no snapshot shows their edit alone.
    Hidden,
}

impl ChangeFilter {
    pub(super) fn is_author(&self, entry: &Authorship) -> bool {
        (self.users.is_empty() || self.users.iter().any(|user| entry.is_by(user)))
            && (self.changes.is_empty() || self.changes.iter().any(|change| entry.is_change(change)))
    }

    /// The share of the selected authors in a change that has these entries.
    pub(super) fn share(
        &self,
        class: &ChangedClass,
        delta: RecordDelta,
        entries: &[Authorship],
        purpose: Purpose,
    ) -> Share {
        let (own, others): (Vec<&Authorship>, Vec<&Authorship>) = entries.iter().partition(|it| self.is_author(it));
        if own.is_empty() {
            return if others.is_empty() { Share::Unknown } else { Share::Foreign };
        }
        let kind = delta.kind();
        let mut share = if let Some((before, after)) = delta.before.as_ref().zip(delta.after.as_ref()) {
            let is_own = |field: &str| !class.is_automatic(field) && touches(&own, field);
            let mut fields = class.edited_fields(before, after);
            let Some(narrowed) = class.narrow(&delta, purpose, &is_own) else {
                return if fields.iter().all(|it| touches(&others, it)) { Share::Foreign } else { Share::Unknown };
            };
            fields.retain(|field| is_own(field) && touches(&others, field));
            RecordDelta { mixed: fields, ..narrowed }
        } else {
            let is_certain = |entries: &[&Authorship]| entries.iter().any(|it| it.kind == Some(kind));
            if !is_certain(&own) && (is_certain(&others) || own.iter().all(|it| it.kind.is_some())) {
                return Share::Hidden;
            }
            // Re-creating a record destroys nobody's work, if it is clear who removed it.
            let is_harmless = delta.sides(purpose).1.is_none() && is_certain(&own);
            RecordDelta { mixed: Vec::from_iter((!others.is_empty() && !is_harmless).then(String::new)), ..delta }
        };
        if !share.mixed.is_empty() || share.sides(purpose).1.is_none() {
            share.others = others.iter().filter_map(|it| it.user.clone()).collect();
        }
        Share::Own(share)
    }
}

/// Whether some entries may have changed a field.
fn touches(entries: &[&Authorship], field: &str) -> bool {
    entries.iter().any(|entry| entry.fields.as_ref().is_none_or(|fields| fields.iter().any(|it| overlaps(it, field))))
}

/// The users who may have contributed to a change.
pub(super) fn users<'e>(
    class: &ChangedClass,
    delta: &RecordDelta,
    entries: &'e [Authorship],
) -> impl Iterator<Item = String> + use<'e> {
    let fields =
        delta.before.as_ref().zip(delta.after.as_ref()).map(|(before, after)| class.edited_fields(before, after));
    let has_part =
        move |entry: &&Authorship| fields.as_ref().is_none_or(|it| it.iter().any(|field| touches(&[entry], field)));
    entries.iter().filter(has_part).filter_map(|entry| entry.user.clone())
}
