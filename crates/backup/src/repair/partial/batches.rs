//! Divides classes of any size into batches that fit into one partial restore each.
//!
//! Records are taken in key order, parent classes first. A batch also takes the later records that it refers to, so no
//! batch depends on a later one.

use std::collections::{BTreeSet, HashSet, VecDeque};

use strongroom_connector::row::Row;
use strongroom_core::graph::rules::ReferenceRules;
use strongroom_core::graph::{Kind, RecordName, Target};
use strongroom_core::record::KeyPlan;

use super::error::PartialError;
use super::related::Related;
use super::request::Asked;
use super::session::{RECORDS_MAX, ROW_BYTES_MAX};
use super::snapshot::{Rows as _, SnapshotRows};
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView};

/// A batch ends at this fraction of the limits, which leaves room for the records that it refers to.
const LIMIT_DIVISOR: usize = 5;
/// The records that are read from the snapshot at once.
const SLICE_RECORDS: u64 = 2_000;

/// The records of some keyed classes that are not in a batch yet.
pub struct Batches<'a, S: ObjectStore>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    rows: SnapshotRows<'a, S>,
    related: Related,
    classes: VecDeque<ClassView<'a, S>>,
    /// The number of records taken from the first class, and the key of the last one.
    position: (u64, Vec<u8>),
    /// Records that were taken before their turn.
    early: HashSet<RecordName>,
}

impl<'a, S: ObjectStore> Batches<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// Orders the classes by their foreign keys.
    pub fn new(
        view: &'a SnapshotView<'a, S>,
        rules: &ReferenceRules,
        names: &BTreeSet<String>,
    ) -> Result<Self, PartialError> {
        let mut left: Vec<_> = view.classes().filter(|class| names.contains(class.name())).collect();
        let mut classes = VecDeque::new();
        while !left.is_empty() {
            let is_ready = |class: &ClassView<'a, S>| {
                let mut parents = class.schema().references.iter().filter(|it| it.class != class.name());
                parents.all(|parent| left.iter().all(|it| it.name() != parent.class))
            };
            let next = left.iter().position(is_ready).unwrap_or(0);
            classes.push_back(left.remove(next));
        }
        let rows = SnapshotRows::new(view);
        Ok(Self {
            related: Related::new(&rows, rules)?,
            rows,
            classes,
            position: (0, Vec::new()),
            early: HashSet::new(),
        })
    }

    /// The next batch; `None` after the last.
    pub fn next_batch(&mut self) -> Result<Option<Asked>, PartialError> {
        let (mut level, mut parts) = (self.take_in_order()?, Vec::new());
        while !level.is_empty() {
            let mut targets = HashSet::new();
            for (RecordName { class, key }, row) in level {
                let references = self.related.references(&class, &row)?.into_iter();
                let needed = references.filter(|it| it.kind == Kind::Declared || !self.related.is_log(&class));
                targets.extend(needed.map(|it| it.target).filter(|target| match target {
                    Target::Record(record) => self.is_ahead(record),
                    Target::Unique { class, .. } => self.classes.iter().any(|it| it.name() == class),
                    _ => true,
                }));
                parts.push((class, key));
            }
            level = self.rows.targets(&targets)?.into_values().flatten().collect();
            level.retain(|(record, _)| self.is_ahead(record) && self.early.insert(record.clone()));
        }
        Ok((!parts.is_empty()).then(|| Asked { parts, ..Asked::default() }))
    }

    /// Whether a record's turn is still to come.
    fn is_ahead(&self, record: &RecordName) -> bool {
        self.classes
            .iter()
            .position(|it| it.name() == record.class)
            .is_some_and(|at| at > 0 || record.key > self.position.1)
    }

    fn take_in_order(&mut self) -> Result<Vec<(RecordName, Row)>, PartialError> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some(class) = self.classes.front() {
            let (start, count) = (self.position.0, class.entry().records);
            let Some(plan) = KeyPlan::new(class.schema()).filter(|_| start < count) else {
                self.classes.pop_front();
                self.position = (0, Vec::new());
                continue;
            };
            for record in class.slice(start..count.min(start + SLICE_RECORDS))? {
                if taken.len() >= RECORDS_MAX / LIMIT_DIVISOR || bytes >= ROW_BYTES_MAX / LIMIT_DIVISOR {
                    return Ok(taken);
                }
                let row = class.row(&record)?;
                let name = RecordName { class: class.name().to_owned(), key: row.key(&plan)? };
                self.position = (self.position.0 + 1, name.key.clone());
                if !self.early.remove(&name) {
                    bytes += row.as_bytes().len();
                    taken.push((name, row));
                }
            }
        }
        Ok(taken)
    }
}
