//! Compares two snapshots, class by class. Where their digests are comparable, only the subtrees that differ are read.

use std::sync::atomic::Ordering;

use strongroom_core::id::Hint;
use strongroom_core::tree::diff::{Change, DifferingLeaves, KeyRange, diff_stretch, differing_leaves};
use strongroom_core::tree::leaf::LeafContext;
use strongroom_core::tree::reader::{Form, PartSource, ReadError, TreeReader};

use super::by_value::{Pairing, schemas_differ};
use super::parallel::in_order;
use super::{ClassView, ObjectStore, SnapshotView, ViewError};
use crate::snapshot::progress::Progress;

/// Leaves that are compared in one go. What differs in them waits in memory for its turn.
const STRETCH_LEAVES: usize = 64;

/// How one record differs, by the text of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordChange {
    /// Only in the later snapshot.
    Added,
    /// Only in the earlier snapshot.
    Removed,
    /// In both, with other contents.
    Changed,
}

/// What differs in one class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassDifference {
    /// The class.
    pub class: String,
    /// Records only in the later snapshot.
    pub added: u64,
    /// Records only in the earlier one.
    pub removed: u64,
    /// Records in both, with other contents.
    pub changed: u64,
    /// Whether the schemas differ.
    pub schema_changed: bool,
}

/// Gets each differing record: class name, kind, record before and after, each in its own snapshot's schema.
pub type RecordVisit<'v> = dyn FnMut(&str, RecordChange, Option<&[u8]>, Option<&[u8]>) + 'v;

/// Compares two snapshots, and shows each differing record to `visit` if there is one, by class and key. Records of
/// classes that differ are counted as they are passed, whether they had to be read or not.
pub fn compare<S: ObjectStore>(
    before: &SnapshotView<'_, S>,
    after: &SnapshotView<'_, S>,
    only: Option<&str>,
    progress: &Progress,
    mut visit: Option<&mut RecordVisit<'_>>,
) -> Result<Vec<ClassDifference>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let is_comparable = |name: &&str| !before.leaves_out(name) && !after.leaves_out(name);
    let names = class_names(before, after).into_iter().filter(is_comparable);
    let names = names.filter(|name| only.is_none_or(|only| only == *name));
    // One class that can't be compared does not keep the others from it.
    let is_wanted = |sides: &Sides<'_, S>| sides.differ() && (only.is_some() || !sides.lack_common_key());
    let differing: Vec<_> = names.map(|name| Sides::of(name, before, after)).filter(is_wanted).collect();
    progress.expected.store(differing.iter().map(Sides::records).sum(), Ordering::Relaxed);
    let (mut differences, mut passed) = (Vec::new(), 0);
    for sides in &differing {
        let tell = |part: usize, parts: usize| {
            let share = sides.records().saturating_mul(part as u64) / parts.max(1) as u64;
            progress.records.store(passed + share, Ordering::Relaxed);
        };
        differences.push(sides.compare(&tell, visit.as_deref_mut())?);
        passed += sides.records();
    }
    differences.retain(|it| it.schema_changed || it.added + it.removed + it.changed > 0);
    Ok(differences)
}

/// Classes that can't be compared: one of the snapshots left them out, or no key identifies their records in both.
pub fn not_compared<S: ObjectStore>(before: &SnapshotView<'_, S>, after: &SnapshotView<'_, S>) -> Vec<String>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let is_left_out = |name: &str| {
        before.leaves_out(name) || after.leaves_out(name) || Sides::of(name, before, after).lack_common_key()
    };
    class_names(before, after).into_iter().filter(|name| is_left_out(name)).map(str::to_owned).collect()
}

/// The classes that either snapshot has, in the order of their names.
fn class_names<'v, S: ObjectStore>(before: &'v SnapshotView<'_, S>, after: &'v SnapshotView<'_, S>) -> Vec<&'v str>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut names: Vec<&str> = before.classes().chain(after.classes()).map(|class| class.name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The forms of two snapshots: those of the first, or where it has none of a name, those of the second. What the later
/// snapshot needs is nearly all that the earlier one does.
struct Either<'a, S> {
    first: &'a S,
    second: &'a S,
}

impl<S: PartSource> PartSource for Either<'_, S> {
    type Error = S::Error;
    type Place = (bool, S::Place);

    fn places(&self, hint: Hint, inner: bool) -> Result<Vec<Self::Place>, S::Error> {
        let of = |of_second: bool, places: Vec<S::Place>| places.into_iter().map(|place| (of_second, place)).collect();
        let first = self.first.places(hint, inner)?;
        Ok(if first.is_empty() { of(true, self.second.places(hint, inner)?) } else { of(false, first) })
    }

    fn form(&self, (of_second, place): &Self::Place, inner: bool) -> Result<Option<Form>, S::Error> {
        if *of_second { self.second.form(place, inner) } else { self.first.form(place, inner) }
    }
}

/// One class as two snapshots have it; one of them may lack it.
struct Sides<'v, S> {
    name: &'v str,
    old: Option<ClassView<'v, S>>,
    new: Option<ClassView<'v, S>>,
}

impl<'v, S: ObjectStore> Sides<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn of(name: &'v str, before: &'v SnapshotView<'_, S>, after: &'v SnapshotView<'_, S>) -> Self {
        let [old, new] = [before, after].map(|view| view.classes().find(|class| class.name() == name));
        Self { name, old, new }
    }

    fn differ(&self) -> bool {
        self.old.as_ref().map(|class| class.entry().root) != self.new.as_ref().map(|class| class.entry().root)
    }

    /// Their columns side by side, if both have records.
    fn pairing(&self) -> Option<Pairing<'_, S>> {
        let [old, new] = [&self.old, &self.new].map(|class| class.as_ref().filter(|it| it.entry().top.is_some()));
        Some(Pairing::new(old?, new?))
    }

    fn lack_common_key(&self) -> bool {
        self.pairing().is_some_and(|pairing| pairing.common_key().is_none())
    }

    /// Records of the side that has more.
    fn records(&self) -> u64 {
        self.old.iter().chain(&self.new).map(|class| class.entry().records).max().unwrap_or_default()
    }

    /// Compares them, and tells which part of how many is passed.
    fn compare(
        &self,
        tell: &dyn Fn(usize, usize),
        mut visit: Option<&mut RecordVisit<'_>>,
    ) -> Result<ClassDifference, ViewError> {
        let (name, old, new) = (self.name, self.old.as_ref(), self.new.as_ref());
        let Some(any) = new.or(old) else {
            return Err(ViewError::NoClass { name: name.to_owned(), close: Vec::new() });
        };
        let schema_changed = old.zip(new).is_none_or(|(old, new)| schemas_differ(old.schema(), new.schema()));
        if let Some(pairing) = self.pairing().filter(|pairing| !pairing.has_comparable_digests()) {
            let mut found =
                ClassDifference { class: name.to_owned(), added: 0, removed: 0, changed: 0, schema_changed };
            pairing.compare(&mut |before, after| {
                let (kind, count) = match (before, after) {
                    (None, _) => (RecordChange::Added, &mut found.added),
                    (_, None) => (RecordChange::Removed, &mut found.removed),
                    _ => (RecordChange::Changed, &mut found.changed),
                };
                *count += 1;
                if let Some(visit) = &mut visit {
                    visit(name, kind, before, after);
                }
            })?;
            tell(1, 1);
            return Ok(found);
        }
        let old_top = old.map(ClassView::top).transpose()?.flatten();
        let new_top = new.map(ClassView::top).transpose()?.flatten();
        if let Some(known) = new.and_then(|new| new.known_changes(old_top)) {
            let mut counted = Changes::default();
            for (kind, before, after) in known.changes().map(|change| counted.count(change)) {
                if let Some(visit) = &mut visit {
                    visit(name, kind, before, after);
                }
            }
            let Changes { added, removed, changed, .. } = counted;
            return Ok(ClassDifference { class: name.to_owned(), added, removed, changed, schema_changed });
        }
        // Key and id functions are the same on both sides, so one reader does for both; an empty side is never read.
        // Trees with different parameters share few leaves, which makes the comparison slower but no less exact.
        let keyed_as = old.filter(|_| old_top.is_some()).unwrap_or(any);
        let both = Either { first: new.unwrap_or(any).store(), second: old.unwrap_or(any).store() };
        let context = keyed_as.context();
        let leaves = differing_leaves(&TreeReader::new(&both, context.clone()), old_top, new_top);
        let counts = leaves.and_then(|leaves| changes(&both, &context, &leaves, name, tell, visit));
        let (added, removed, changed) = counts.map_err(|error| ViewError::read::<S>(name, error))?;
        Ok(ClassDifference { class: name.to_owned(), added, removed, changed, schema_changed })
    }
}

/// Compares what differs, stretch by stretch and side by side. Gives how many were added, removed and changed.
fn changes<S: PartSource + Sync>(
    source: &S,
    context: &LeafContext,
    leaves: &DifferingLeaves,
    class: &str,
    tell: &dyn Fn(usize, usize),
    mut visit: Option<&mut RecordVisit<'_>>,
) -> Result<(u64, u64, u64), ReadError<S::Error>>
where
    S::Error: Send,
{
    let is_shown = visit.is_some();
    let compare = || {
        let mut reader = TreeReader::new(source, context.clone());
        move |stretch: &KeyRange<'_>| Changes::of(&mut reader, stretch, is_shown)
    };
    let stretches = leaves.stretches(STRETCH_LEAVES);
    let (mut sum, mut done) = ((0, 0, 0), 0);
    in_order(&stretches, compare, |changes| {
        done += 1;
        tell(done, stretches.len());
        let Changes { added, removed, changed, records } = changes?;
        sum = (sum.0 + added, sum.1 + removed, sum.2 + changed);
        for (change, before, after) in &records {
            if let Some(visit) = &mut visit {
                visit(class, *change, before.as_deref(), after.as_deref());
            }
        }
        Ok(())
    })?;
    Ok(sum)
}

/// A record as it waits to be shown: kind, before and after.
type Shown = (RecordChange, Option<Vec<u8>>, Option<Vec<u8>>);

/// What differs in one stretch.
#[derive(Default)]
struct Changes {
    added: u64,
    removed: u64,
    changed: u64,
    records: Vec<Shown>,
}

impl Changes {
    /// Counts a change, and returns its kind with the record before and after it.
    const fn count<'r>(&mut self, change: Change<'r>) -> (RecordChange, Option<&'r [u8]>, Option<&'r [u8]>) {
        let (count, sides) = match change {
            Change::Added(after) => (&mut self.added, (RecordChange::Added, None, Some(after))),
            Change::Removed(before) => (&mut self.removed, (RecordChange::Removed, Some(before), None)),
            Change::Changed(before, after) => (&mut self.changed, (RecordChange::Changed, Some(before), Some(after))),
        };
        *count += 1;
        sides
    }

    fn of<S: PartSource>(
        reader: &mut TreeReader<'_, S>,
        stretch: &KeyRange<'_>,
        keep: bool,
    ) -> Result<Self, ReadError<S::Error>> {
        let mut all = Self::default();
        diff_stretch(reader, stretch, &mut |change| {
            let (kind, before, after) = all.count(change);
            if keep {
                all.records.push((kind, before.map(<[u8]>::to_vec), after.map(<[u8]>::to_vec)));
            }
        })?;
        Ok(all)
    }
}
