//! Pairs a removed row with the added one that took its place. Some applications edit in that way, and in a class
//! without a key every edit looks like it. Pure.

use std::collections::{HashMap, HashSet};

use strongroom_connector::row::key_columns;
use strongroom_core::record::{Column, ColumnId};

use super::class_names::is_id_name;
use super::interval::{ChangeId, Class, Fate, Interval, holds_time};
use super::links::{Link, explained};

/// Rows of up to this many columns are also paired if they differ in any single one.
const COLUMNS_MAX: usize = 16;
/// So many pairs must differ in the same reference, because a single one may be chance.
const PATTERN_MIN: usize = 3;
/// With so many cases, a list of rows that was replaced by another counts too.
const LISTS_MIN: usize = 10;

/// The pairs of a removed and an added row.
pub(super) fn find(interval: &Interval, links: &[Link]) -> Vec<[ChangeId; 2]> {
    let follows = |it: &&Link| interval[it.child].fate == interval[it.parent].fate;
    let explained = explained(interval, links);
    // Without a key, a row whose reference was cleared is another row.
    let cleared =
        links.iter().filter(follows).filter(|it| interval[it.child].schema().is_keyless()).filter_map(|link| {
            let child = &interval[link.child];
            let twin =
                interval.find(child.class.name(), child.row.only(|it| !link.columns.contains(&it)).as_bytes())?;
            (interval[twin].fate != child.fate).then_some([link.child, twin])
        });
    let mut pairs: Vec<_> = cleared.collect();
    for (class, mut ids) in interval.by_class() {
        ids.retain(|id| matches!(interval[*id].fate, Fate::Removed | Fate::Added) && !explained.contains(id));
        let Some(first) = ids.first().copied() else { continue };
        if ids.iter().all(|id| interval[*id].fate == interval[first].fate) {
            continue;
        }
        for (columns, least) in identities(&class, interval, first) {
            let found = matching(interval, &ids, &columns);
            if found.len() >= least {
                let paired: HashSet<ChangeId> = found.iter().flatten().copied().collect();
                ids.retain(|id| !paired.contains(id));
                pairs.extend(found);
            }
        }
    }
    pairs
}

/// The sets of columns in which a pair may agree, each with the least number of such pairs.
fn identities(class: &Class, interval: &Interval, example: ChangeId) -> Vec<(Vec<ColumnId>, usize)> {
    let (schema, row) = (class.schema(), &interval[example].row);
    let is_content = |it: &&Column| {
        key_columns(schema) != [it.id]
            && (!class.identifiers.contains(it) || schema.is_keyless())
            && !class.rules.is_automatic(&it.name)
            && !holds_time(it, row)
    };
    let content: Vec<&Column> = schema.columns.iter().filter(is_content).collect();
    let is_name = |it: &Column| class.identity.name(row.only(|id| id == it.id).as_bytes()).is_some();
    let is_reference = |it: &Column| class.is_declared_reference(it) || is_id_name(&it.name);
    let core: Vec<ColumnId> = content.iter().filter(|it| is_name(it) || is_reference(it)).map(|it| it.id).collect();
    if core.is_empty() {
        return Vec::new();
    }
    let mut all = vec![(content.iter().map(|it| it.id).collect(), 1)];
    if core.len() >= 2 || content.iter().any(|it| is_name(it)) {
        all.push((core.clone(), 1));
    }
    for other in content.iter().filter(|it| content.len() <= COLUMNS_MAX && !is_name(it) && core != [it.id]) {
        let least = if is_reference(other) { PATTERN_MIN } else { 1 };
        all.push((content.iter().map(|it| it.id).filter(|id| *id != other.id).collect(), least));
    }
    all
}

/// The pairs that agree in some columns with each other and, unless there are many, with no third row.
fn matching(interval: &Interval, ids: &[ChangeId], columns: &[ColumnId]) -> Vec<[ChangeId; 2]> {
    let mut groups: HashMap<Vec<u8>, Vec<ChangeId>> = HashMap::new();
    for id in ids {
        groups.entry(interval[*id].row.only(|it| columns.contains(&it)).as_bytes().to_vec()).or_default().push(*id);
    }
    groups.remove(&Vec::new());
    let lists = groups.into_values().map(|group| group.into_iter().partition(|id| interval[*id].fate == Fate::Removed));
    let mut lists: Vec<(Vec<ChangeId>, Vec<ChangeId>)> = lists.collect();
    lists.retain(|(old, new)| !old.is_empty() && !new.is_empty());
    if lists.len() < LISTS_MIN {
        lists.retain(|(old, new)| old.len() + new.len() == 2);
    }
    lists.into_iter().flat_map(|(old, new)| old.into_iter().zip(new).map(<[ChangeId; 2]>::from)).collect()
}
