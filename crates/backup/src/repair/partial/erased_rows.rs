//! Applies erasures to the rows of a safety copy.

use super::SafetyCopy;
use crate::snapshot::erasure::Eraser;
use crate::snapshot::view::ViewError;

impl Eraser {
    /// Masks the rows that an undo would write back.
    pub fn apply_to_copy(&self, copy: &mut SafetyCopy) -> Result<(), ViewError> {
        for record in self.erased_records() {
            let mut classes = copy.classes.iter().enumerate();
            let Some((number, schema)) = classes.find(|(_, it)| it.name == record.class) else { continue };
            let saved = copy.records.iter_mut().find(|it| it.class == number && it.key_text == record.key);
            let Some(saved) = saved.filter(|it| it.before.is_some()) else { continue };
            self.mask_versions(record, schema, &copy.classes, saved.after.iter_mut().chain(&mut saved.before))?;
        }
        Ok(())
    }
}
