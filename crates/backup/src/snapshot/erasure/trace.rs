//! Follows a record back through the snapshots, to learn since when its key is the same person's.

use strongroom_connector::row::key_columns;
use strongroom_core::profile::Profile;

use super::class::{ClassEraser, lookup};
use super::record::{ErasedRecord, Fingerprint};
use crate::snapshot::values::column_text;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError, key_text};

/// The most digests of each kind that an erased record keeps.
const DIGESTS_MAX: usize = 32;

/// A record that is to be erased.
pub struct Trace {
    /// What is known of it so far.
    pub record: ErasedRecord,
    profile: Profile,
    /// Whether the key was found to be someone else's.
    has_ended: bool,
}

/// The personal values under a traced key in one snapshot, if it has the key.
pub struct Sighting(Option<Fingerprint>);

/// Two sightings are equal if they have the same names or, without names, the same values.
impl PartialEq for Sighting {
    fn eq(&self, other: &Self) -> bool {
        let [own, other] =
            [self, other].map(|it| it.0.as_ref().map(|it| if it.names.is_empty() { &it.values } else { &it.names }));
        own == other
    }
}

impl Trace {
    /// Starts at the last snapshot that has the record. Returns `None` if it has no personal value there.
    pub fn start<S: ObjectStore>(
        view: &SnapshotView<'_, S>,
        sequence: u64,
        profile: &Profile,
        class: &ClassView<'_, S>,
        record: &[u8],
    ) -> Result<Option<Self>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (schema, facts) = (class.schema(), profile.facts(class.name()));
        let eraser = ClassEraser::new(view.ids(), profile, schema, view.classes().map(|it| it.schema()))?;
        let Fingerprint { names, values } = eraser.fingerprint(&class.row(record)?)?;
        let Some(key) = key_text(schema, record)?.filter(|_| !values.is_empty()) else { return Ok(None) };
        let [names, values] = [names, values].map(|all| all.into_iter().take(DIGESTS_MAX).collect());
        let columns = eraser.columns();
        let record = ErasedRecord {
            class: class.name().to_owned(),
            key,
            key_values: key_columns(schema).iter().filter_map(|id| column_text(schema.column(*id)?, record)).collect(),
            other_columns: schema
                .columns
                .iter()
                .map(|it| &it.name)
                .filter(|it| !columns.contains(it))
                .cloned()
                .collect(),
            columns,
            personal: facts.personal,
            secret: facts.secret,
            first: 0,
            last: sequence,
            known: Fingerprint { names, values },
        };
        Ok(Some(Self { record, profile: profile.clone(), has_ended: false }))
    }

    /// Looks the key up in a snapshot.
    pub fn look_up<S: ObjectStore>(&self, view: &SnapshotView<'_, S>) -> Result<Sighting, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let Some(class) = view.classes().find(|it| it.name() == self.record.class) else { return Ok(Sighting(None)) };
        let Some(record) = lookup(&class, &self.record.key)? else { return Ok(Sighting(None)) };
        let eraser = ClassEraser::new(view.ids(), &self.profile, class.schema(), view.classes().map(|it| it.schema()))?;
        Ok(Sighting(Some(eraser.fingerprint(&class.row(&record)?)?)))
    }

    /// Continues with an older snapshot. After a gap, the key is the person's only if the values say so.
    pub fn step(&mut self, Sighting(found): &Sighting, sequence: u64) {
        let ErasedRecord { first, known, .. } = &mut self.record;
        let Some(found) = found else {
            *first = (*first).max(sequence + 1);
            return;
        };
        self.has_ended |= *first > 0 && !known.is_same_person(found);
        if !self.has_ended {
            *first = 0;
            if known.names.len() < DIGESTS_MAX {
                known.names.extend(found.names.iter().take(DIGESTS_MAX));
            }
        }
    }
}
