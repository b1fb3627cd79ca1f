//! Recognises a target that nobody has written to since an earlier delta restore. The next one then need not read it:
//! what differs is the difference between the two snapshots.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_connector::delta::{DeltaTarget, Outline};
use strongroom_connector::live::{Intent, LiveTarget};
use strongroom_core::digest::IdFunctions;

use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::CachedSession;
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// Digests of a target, taken in the transaction of a delta restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetState {
    /// Of the restored class roots. An erasure changes them, although the snapshot is the same.
    roots: String,
    definitions: String,
    tables: BTreeMap<String, String>,
}

impl TargetState {
    /// Whether the target is still in this state. Nothing is locked.
    pub fn is_current(
        &self,
        target: &dyn DeltaTarget,
        live: &dyn LiveTarget,
        outline: &Outline,
        ids: &IdFunctions,
    ) -> Result<bool, PartialError> {
        if definitions_digest(target, outline, ids)? != self.definitions {
            return Ok(false);
        }
        let (mut connection, progress) = (live.connect()?, Progress::default());
        connection.begin(Intent::Look, &[])?;
        let mut session = CachedSession::new(connection.as_mut(), ids, &progress);
        for (name, digest) in &self.tables {
            if table_digest(&mut session, name)? != *digest {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn definitions_digest(target: &dyn DeltaTarget, outline: &Outline, ids: &IdFunctions) -> Result<String, PartialError> {
    Ok(hex::encode(ids.record(format!("{:?}", target.definitions(outline)?.objects).as_bytes()).0))
}

fn roots_digest<S: ObjectStore>(view: &SnapshotView<'_, S>) -> String
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let roots: Vec<_> = view.classes().map(|class| format!("{}\0{}", class.name(), class.entry().root)).collect();
    hex::encode(view.ids().record(roots.join("\0").as_bytes()).0)
}

/// The engine's digest of a table's row versions, or else the sum of the digests of its rows.
fn table_digest(session: &mut CachedSession<'_>, name: &str) -> Result<String, PartialError> {
    if let Some(digest) = session.session.row_versions_digest(name)? {
        return Ok(digest);
    }
    // A snapshot's numbering of the columns must not affect the result.
    let Some(class) = session.session.describe(&[(name, None)])?.pop().flatten() else { return Ok(String::new()) };
    let mut sum = 0u128;
    session.scan(&class, &mut |row| {
        sum = sum.wrapping_add(u128::from_be_bytes(row.digest.0));
        Ok(())
    })?;
    Ok(format!("{sum:x}"))
}

/// Compares a target with its state after the previous delta restore, and takes its next state.
pub struct Tracker<'a, S> {
    earlier: Option<&'a TargetState>,
    base: Option<&'a SnapshotView<'a, S>>,
    current: RefCell<Option<TargetState>>,
    was_modified: Cell<bool>,
}

impl<'a, S: ObjectStore> Tracker<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// `base` is the snapshot that the previous restore wrote. Without it, all rows are compared.
    pub fn new(earlier: Option<&'a TargetState>, base: Option<&'a SnapshotView<'a, S>>) -> Self {
        let base = base.filter(|base| earlier.is_some_and(|it| it.roots == roots_digest(base)));
        Self { earlier, base, current: RefCell::default(), was_modified: Cell::new(false) }
    }

    /// Whether the plan found rows that were written since the previous restore.
    pub const fn was_modified(&self) -> bool {
        self.was_modified.get()
    }

    /// The state of the target once the restore is committed.
    pub fn state(&self) -> Option<TargetState> {
        self.current.borrow().clone()
    }

    /// Reads the state of the locked tables. Returns the snapshot that they are known to equal, if there is one.
    pub(super) fn read(
        &self,
        session: &mut CachedSession<'_>,
        job: &super::DeltaJob<'_, S>,
        tables: &[String],
    ) -> Result<Option<&'a SnapshotView<'a, S>>, PartialError> {
        let digests = tables.iter().map(|name| Ok((name.clone(), table_digest(session, name)?)));
        let tables = digests.collect::<Result<BTreeMap<_, _>, PartialError>>()?;
        let definitions = definitions_digest(job.target, job.outline, job.view.ids())?;
        let is_unchanged = self.earlier.is_some_and(|it| it.tables == tables && it.definitions == definitions);
        let is_complete = tables.len() == job.outline.classes.len();
        self.was_modified.set(self.earlier.is_some() && !is_unchanged);
        self.current.replace(Some(TargetState { roots: roots_digest(job.view), definitions, tables }));
        Ok(self.base.filter(|_| is_unchanged && is_complete))
    }

    /// Reads the state of the tables that may have been written.
    pub(super) fn reread(
        &self,
        session: &mut CachedSession<'_>,
        is_written: &dyn Fn(&str) -> bool,
    ) -> Result<(), PartialError> {
        let mut current = self.current.borrow_mut();
        for (name, digest) in current.iter_mut().flat_map(|it| &mut it.tables).filter(|(name, _)| is_written(name)) {
            *digest = table_digest(session, name)?;
        }
        Ok(())
    }
}
