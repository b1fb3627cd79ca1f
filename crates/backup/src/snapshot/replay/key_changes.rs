//! Finds the records whose keys a transaction changed, including by foreign key actions.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use strongroom_core::record::ClassSchema;
use strongroom_model::failure::Failure;

use super::fold::{Effect, Fold, Purpose};
use super::locate::Point;
use super::outline::Parts;
use crate::snapshot::key_changes::{KeyChanges, KeyHash};
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// The key changes of a point's last transaction.
pub fn key_changes<S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    parts: Parts<'_>,
    point: &Point,
    spool: &Arc<SpillArea>,
) -> Result<KeyChanges, Failure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let schemas: HashMap<&str, &ClassSchema> = base.classes().map(|class| (class.name(), class.schema())).collect();
    let (mut changes, mut deleted) = (KeyChanges::default(), None);
    let mut observe = |effect: &Effect<'_>| {
        let schema = schemas.get(effect.table.name()).filter(|_| effect.transaction == point.selection.last);
        let Some(&schema) = schema else { return Ok(()) };
        let [old, new] = [effect.old, effect.new].map(|row| row.map(|row| KeyHash::of(schema, row)));
        match (old, new, deleted.take()) {
            (Some(old), Some(new), _) => changes.add(old, new),
            (Some(old), None, _) => {
                changes.deleted.insert(old);
                deleted = Some((schema, old));
            }
            (None, None, _) => changes.truncated.extend([schema.name.clone()]),
            // PostgreSQL logs an update that moves a row to another partition as a deletion and an insertion.
            (None, Some(new), Some((from, old))) if may_be_partitions(from, schema) => changes.add(old, new),
            _ => {}
        }
        Ok(())
    };
    Fold::new(base, Purpose::Effects(&mut observe), spool).run(parts, &point.selection)?;
    Ok(changes)
}

fn may_be_partitions(one: &ClassSchema, other: &ClassSchema) -> bool {
    let [ours, theirs] = [one, other].map(|schema| schema.columns.iter().map(|it| (&it.name, &it.source_type)));
    one.name != other.name && ours.collect::<BTreeSet<_>>() == theirs.collect::<BTreeSet<_>>()
}
