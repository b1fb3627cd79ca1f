//! Compares a class by its values, where digests can't be compared: between two sources, or after its columns were
//! renumbered or its key was changed.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::row::key_columns;
use strongroom_connector::value_text::cell_value;
use strongroom_core::codec::put_bytes;
use strongroom_core::id::LeafId;
use strongroom_core::record::{Cell, Cells, ClassSchema, Column};

use super::{ClassView, ObjectStore, ViewError};

/// Gets a differing record, before and after.
type Visit<'v> = dyn FnMut(Option<&[u8]>, Option<&[u8]>) + 'v;

/// A column in the earlier and the later schema.
type ColumnPair<'v> = (Option<&'v Column>, Option<&'v Column>);

#[derive(Clone, Copy)]
enum Side {
    Old,
    New,
}

/// One class in two snapshots, with its columns matched by name. Within a source, a renamed column is matched by id.
pub(super) struct Pairing<'v, S> {
    old: &'v ClassView<'v, S>,
    new: &'v ClassView<'v, S>,
    columns: Vec<ColumnPair<'v>>,
}

impl<'v, S: ObjectStore> Pairing<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    pub(super) fn new(old: &'v ClassView<'v, S>, new: &'v ClassView<'v, S>) -> Self {
        let (earlier, later) = (old.schema(), new.schema());
        let counterpart = |column: &Column| {
            let is_renamed = |it: &&Column| {
                it.codec == column.codec && earlier.column_named(&it.name).is_none() && old.shares_ids_with(new)
            };
            later.column_named(&column.name).or_else(|| later.column(column.id).filter(is_renamed))
        };
        let mut columns: Vec<ColumnPair<'v>> = earlier.columns.iter().map(|it| (Some(it), counterpart(it))).collect();
        for column in &later.columns {
            if !columns.iter().any(|(_, paired)| paired.is_some_and(|it| it.id == column.id)) {
                columns.push((None, Some(column)));
            }
        }
        Self { old, new, columns }
    }

    /// Whether equal records have equal keys and digests, so that the trees can be compared.
    pub(super) fn has_comparable_digests(&self) -> bool {
        let is_aligned = |pair: &ColumnPair<'_>| match pair {
            (Some(old), Some(new)) => (old.id, old.codec) == (new.id, new.codec),
            (Some(old), None) => self.new.schema().column(old.id).is_none(),
            (None, _) => true,
        };
        self.old.shares_ids_with(self.new)
            && self.old.schema().key == self.new.schema().key
            && self.columns.iter().all(is_aligned)
    }

    /// The columns that identify a record on both sides: none if neither has a key, and `None` if records can't be
    /// matched.
    pub(super) fn common_key(&self) -> Option<Vec<ColumnPair<'v>>> {
        let (old, new) = (self.key(Side::Old), self.key(Side::New));
        let is_common =
            |key: &[ColumnPair<'_>]| !key.is_empty() && key.iter().all(|it| it.0.is_some() && it.1.is_some());
        if old == new || is_common(&new) {
            return Some(new);
        }
        // A key that was extended by a new column identifies parts of the earlier records.
        (is_common(&old) && !old.iter().all(|column| new.contains(column))).then_some(old)
    }

    fn key(&self, side: Side) -> Vec<ColumnPair<'v>> {
        let pair = |id| self.columns.iter().copied().find(|pair| side.of(*pair).is_some_and(|it| it.id == id));
        key_columns(side.of((self.old, self.new)).schema()).iter().copied().filter_map(pair).collect()
    }

    /// Shows the differing records.
    pub(super) fn compare(&self, visit: &mut Visit<'_>) -> Result<(), ViewError> {
        let key = self.common_key().ok_or_else(|| ViewError::OtherLine { class: self.new.name().to_owned() })?;
        let is_same_order =
            !key.is_empty() && self.key(Side::Old) == self.key(Side::New) && key.iter().all(has_one_codec);
        if is_same_order { self.merge(visit) } else { self.join(&key, visit) }
    }

    /// Reads both sides once, in key order.
    fn merge(&self, visit: &mut Visit<'_>) -> Result<(), ViewError> {
        let mut reader = self.old.reader();
        let mut leaves = self.old.leaves()?.into_iter();
        let mut next_leaf = || {
            let leaf = leaves.next().map(|leaf| reader.leaf(LeafId(leaf.id.0))).transpose();
            leaf.map_err(|error| ViewError::read::<S>(self.old.name(), error))
        };
        let (mut current, mut at) = (next_leaf()?, 0);
        // Takes the next earlier record, unless its key is above `limit`. The flag says that it has that key.
        let mut take = |limit: Option<&[u8]>| -> Result<Option<(Vec<u8>, bool)>, ViewError> {
            while current.as_ref().is_some_and(|leaf| at >= leaf.len()) {
                (current, at) = (next_leaf()?, 0);
            }
            let leaf = current.as_ref().filter(|leaf| limit.is_none_or(|limit| leaf.key(at) <= limit));
            let found = leaf.map(|leaf| (leaf.record(at).to_vec(), Some(leaf.key(at)) == limit));
            at += usize::from(found.is_some());
            Ok(found)
        };
        self.new.for_each_leaf(|leaf| {
            for at in 0..leaf.len() {
                let (new, mut old) = (leaf.record(at), None);
                while let Some((record, has_key)) = take(Some(leaf.key(at)))? {
                    if has_key {
                        old = Some(record);
                    } else {
                        visit(Some(&record), None);
                    }
                }
                let values = old.as_deref().map(|old| self.values(Side::Old, &self.columns, old)).transpose()?;
                if values.is_none() || values != Some(self.values(Side::New, &self.columns, new)?) {
                    visit(old.as_deref(), Some(new));
                }
            }
            Ok::<_, ViewError>(())
        })?;
        while let Some((record, _)) = take(None)? {
            visit(Some(&record), None);
        }
        Ok(())
    }

    /// For sides in different orders. It holds a digest of each earlier record, and the later records that differ.
    fn join(&self, key: &[ColumnPair<'_>], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        let read = |side: Side, record: &[u8]| {
            let digest = self.new.ids().record(&self.values(side, &self.columns, record)?);
            Ok(Some((digest, self.values(side, key, record)?, record.to_vec())))
        };
        let mut unmatched = HashMap::new();
        self.old.scan(|it| read(Side::Old, it), |(digest, ..)| *unmatched.entry(digest).or_insert(0_u64) += 1)?;
        let mut take = |digest| unmatched.get_mut(&digest).filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        let mut later: BTreeMap<Vec<u8>, Vec<Vec<u8>>> = BTreeMap::new();
        self.new.scan(
            |it| read(Side::New, it),
            |(digest, id, record)| {
                if !take(digest) {
                    later.entry(id).or_default().push(record);
                }
            },
        )?;
        self.old.scan(
            |it| read(Side::Old, it),
            |(digest, id, record)| {
                if take(digest) {
                    visit(Some(&record), later.get_mut(&id).filter(|_| !key.is_empty()).and_then(Vec::pop).as_deref());
                }
            },
        )?;
        later.values().flatten().for_each(|record| visit(None, Some(record)));
        Ok(())
    }

    /// Some values of a record, in a form that is the same on both sides.
    fn values(&self, side: Side, columns: &[ColumnPair<'_>], record: &[u8]) -> Result<Vec<u8>, ViewError> {
        let row = side.of((self.old, self.new)).row(record)?;
        let cells: Vec<Cell<'_>> = Cells::new(row.as_bytes()).collect::<Result<_, _>>()?;
        let mut out = Vec::with_capacity(record.len() + columns.len());
        for pair in columns {
            let found = side.of(*pair).and_then(|column| {
                Some((column, cells.get(cells.binary_search_by_key(&column.id, |cell| cell.column).ok()?)?))
            });
            let Some((column, cell)) = found else {
                out.push(u8::MAX);
                continue;
            };
            if has_one_codec(pair) {
                out.push(cell.kind as u8);
                put_bytes(&mut out, cell.bytes);
            } else {
                let value = cell_value(column.codec, cell)?.to_json();
                out.push(0);
                put_bytes(&mut out, value.as_str().map_or_else(|| value.to_string(), str::to_owned).as_bytes());
            }
        }
        Ok(out)
    }
}

impl Side {
    fn of<T>(self, (old, new): (T, T)) -> T {
        match self {
            Self::Old => old,
            Self::New => new,
        }
    }
}

fn has_one_codec((old, new): &ColumnPair<'_>) -> bool {
    old.map(|it| it.codec) == new.map(|it| it.codec)
}

/// Whether two schemas differ in more than the ids of their columns.
pub fn schemas_differ(old: &ClassSchema, new: &ClassSchema) -> bool {
    let [old, new] = [old, new].map(|schema| {
        let columns: BTreeMap<_, _> =
            schema.columns.iter().map(|it| (&it.name, (&it.source_type, it.nullable))).collect();
        let key: Vec<_> = key_columns(schema).iter().filter_map(|id| schema.column(*id)).map(|it| &it.name).collect();
        (columns, key)
    });
    old != new
}
