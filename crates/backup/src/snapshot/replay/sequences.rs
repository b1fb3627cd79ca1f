//! Moves a point's sequences past its rows. They were sampled after the point, and may have been set back meanwhile.

use strongroom_connector::Connector;
use strongroom_connector::source::NativeBlob;
use strongroom_core::record::{Codec, KeySpec};
use strongroom_model::failure::{Attempt as _, Failure};

use super::derive::{Replayed, SEQUENCES};
use super::error::ReplayError;
use super::overlay::Layered;
use crate::snapshot::values::text;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError};

/// Advances each sequence of a replayed point past the values in the columns that it feeds.
pub fn advance_sequences<S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    replayed: &mut Replayed,
    connector: &dyn Connector,
) -> Result<(), Failure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let store = Layered { overlay: &replayed.overlay, base: base.store() };
    let view = SnapshotView::new(&store, base.ids(), &replayed.body).map_err(ReplayError::from)?;
    let mut blobs = Vec::new();
    for entry in replayed.body.blobs.iter().filter(|it| it.role == SEQUENCES || it.role == "fingerprint") {
        blobs.push(NativeBlob { role: entry.role.clone(), content: view.blob(entry).map_err(ReplayError::from)? });
    }
    // An unchanged class needs no look unless its sequence was set back.
    let is_changed = |class: &str| {
        let root = |body: &strongroom_core::manifest::ManifestBody| {
            body.classes.iter().find(|it| it.name == class).map(|it| it.root)
        };
        root(&replayed.body) != root(base.body())
    };
    let has_new_sample = replayed.body.blobs != base.body().blobs;
    let mut failure = None;
    let mut greatest_of = |class: &str, column: &str| {
        let class = view.classes().find(|it| it.name() == class && (has_new_sample || is_changed(class)))?;
        greatest(&class, column).map_err(|error| failure = Some(error)).ok()?
    };
    let advanced = connector.advance_sequences(&blobs, &mut greatest_of).attempt(|| "can't advance the sequences")?;
    failure.map_or(Ok(()), |error| Err(ReplayError::from(error)))?;
    if let Some((blob, content)) = replayed.body.blobs.iter_mut().find(|it| it.role == SEQUENCES).zip(advanced) {
        (blob.id, blob.bytes) = (base.ids().blob(&content), content.len() as u64);
        replayed.overlay.put_blob(blob.id, &content).map_err(ReplayError::from)?;
    }
    Ok(())
}

/// The greatest value of an integer column. Records are in the order of their keys, so a key needs only the last one.
fn greatest<S: ObjectStore>(class: &ClassView<'_, S>, column: &str) -> Result<Option<i64>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let column = class.schema().column_named(column).filter(|it| it.codec == Codec::Integer);
    let Some((column, last)) = column.zip(class.entry().records.checked_sub(1)) else { return Ok(None) };
    let value = |record: &[u8]| Ok::<_, ViewError>(text(column, &class.row(record)?).and_then(|it| it.parse().ok()));
    if matches!(&class.schema().key, KeySpec::Columns(key) if key.first() == Some(&column.id)) {
        return class.nth(last)?.map_or(Ok(None), |record| value(&record));
    }
    let mut greatest = None;
    class.for_each_leaf(|leaf| {
        for at in 0..leaf.len() {
            greatest = greatest.max(value(leaf.record(at))?);
        }
        Ok::<(), ViewError>(())
    })?;
    Ok(greatest)
}
