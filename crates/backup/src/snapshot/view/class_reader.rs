//! Lets a connector read the records of a snapshot.

use std::cell::RefCell;

use strongroom_connector::source::SourceError;
use strongroom_connector::target::{ClassReader, FeedVisitor};
use strongroom_core::record::ClassSchema;

use super::{ObjectStore, SnapshotView, ViewError};

/// Calls a connector with a reader. If the snapshot can't be read, that error replaces the connector's result.
pub(crate) fn with_reader<S: ObjectStore, T>(
    view: &SnapshotView<'_, S>,
    call: impl FnOnce(&ClassReader<'_>) -> T,
) -> Result<T, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let unreadable = RefCell::new(None);
    let result = call(&|schema: &ClassSchema, visit: &mut FeedVisitor<'_>| {
        let Some(class) = view.classes().find(|class| class.name() == schema.name) else { return Ok(()) };
        class.feed(visit).unwrap_or_else(|error| {
            unreadable.replace(Some(error));
            Err(SourceError::Stopped)
        })
    });
    unreadable.take().map_or(Ok(result), Err)
}
