//! Checks the uniqueness that only the application enforces, such as that of an IP address or a space in a rack.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::live::{Hold, LiveClass};
use strongroom_connector::row::Row;
use strongroom_connector::source::SourceError;
use strongroom_core::profile::{OccupiedRange, RecordRule, UniqueRule};
use strongroom_core::record::{Column, ColumnId, KeyPlan};

use super::conflict::Conflict;
use super::error::PartialError;
use super::paths::Paths;
use super::plan::{Origin, Triple};
use super::request::Gathered;
use crate::snapshot::field::is_soft_deleted;
use crate::snapshot::values::{parse, text, truth};

/// An address is looked up with each prefix length. For more addresses than this, a scan is cheaper.
const ADDRESS_LOOKUPS_MAX: usize = 256;

/// The conflicts of the records that would duplicate one of the target.
pub(super) fn duplicates(
    paths: &mut Paths<'_, '_>,
    gathered: &Gathered,
    rules: &[RecordRule],
) -> Result<Vec<(usize, Conflict)>, PartialError> {
    let mut conflicts = Vec::new();
    for (number, class) in gathered.classes.iter().enumerate() {
        let (class, rules) = (&class.live, RecordRule::of(rules, &class.live.schema.name));
        for rule in &rules.unique {
            let columns: Option<Vec<&Column>> =
                rule.columns.iter().map(|it| class.schema.column_ignoring_case(it)).collect();
            if let Some([first, others @ ..]) = columns.as_deref() {
                conflicts.extend(Check { gathered, number, class, rules: &rules, rule, first, others }.run(paths)?);
            }
        }
    }
    Ok(conflicts)
}

/// One rule, applied to one class.
struct Check<'a> {
    gathered: &'a Gathered,
    number: usize,
    class: &'a LiveClass,
    rules: &'a RecordRule,
    rule: &'a UniqueRule,
    first: &'a Column,
    others: &'a [&'a Column],
}

/// The records that are written, each with its position, by their value in the rule's first column.
type Claims<'a> = BTreeMap<String, Vec<(usize, &'a Triple, &'a Row)>>;

impl Check<'_> {
    fn run(&self, paths: &mut Paths<'_, '_>) -> Result<BTreeMap<usize, Conflict>, PartialError> {
        let (mut claims, mut planned, mut conflicts) = (Claims::new(), HashMap::new(), BTreeMap::new());
        for (at, triple) in self.gathered.triples.iter().enumerate().filter(|(_, it)| it.class == self.number) {
            planned.insert(&triple.key, triple);
            if let Some(wanted) = &triple.wanted
                && let Some(value) = self.value(wanted)
                && triple.live.as_ref().is_none_or(|live| !self.claims_same(wanted, live))
            {
                claims.entry(value).or_default().push((at, triple, wanted));
            }
        }
        let schema = &self.class.schema;
        for (key, live) in self.holders(paths, &claims)? {
            let holder = match planned.get(&key) {
                Some(triple) if triple.origin == Origin::Relinked => triple.wanted.as_ref().unwrap_or(&live),
                Some(_) => continue,
                None => &live,
            };
            let is_as_in_snapshot = |paths: &Paths<'_, '_>, key: &[u8], row: &Row| {
                Ok::<_, PartialError>(
                    paths.snapshot.row(&schema.name, key)?.is_some_and(|it| self.claims_same(&it, row)),
                )
            };
            for (at, triple, wanted) in self.value(holder).and_then(|value| claims.get(&value)).into_iter().flatten() {
                // The application has evidently allowed a pair that the snapshot has too.
                if triple.key != key
                    && self.collides(paths, wanted, holder)?
                    && !(is_as_in_snapshot(paths, &key, holder)? && is_as_in_snapshot(paths, &triple.key, wanted)?)
                {
                    let columns = self.rule.columns.iter().chain(self.rule.range.as_ref().map(|it| &it.start));
                    conflicts.entry(*at).or_insert_with(|| Conflict::Taken {
                        constraint: "the application keeps it unique".to_owned(),
                        columns: columns.cloned().collect(),
                        owner: format!("{}:{}", schema.name, holder.key_text(schema)),
                    });
                }
            }
        }
        Ok(conflicts)
    }

    /// A row's value in the first column; `None` if the row is exempt.
    fn value(&self, row: &Row) -> Option<String> {
        let mut value = text(self.first, row)?;
        value.truncate(value.find('/').filter(|_| self.rule.host_address).unwrap_or(value.len()));
        (!is_soft_deleted(self.rules.deleted.as_ref(), &self.class.schema, row)).then_some(value)
    }

    /// Whether two states of a record are equal in everything that the rule reads.
    fn claims_same(&self, one: &Row, other: &Row) -> bool {
        let range = self.rule.range.iter().flat_map(|it| [&it.start, &it.length].into_iter().chain(&it.side));
        let range = range.filter_map(|path| self.class.schema.column_ignoring_case(path.split('.').next()?));
        let columns: Vec<ColumnId> = self.others.iter().copied().chain(range).map(|column| column.id).collect();
        self.value(one) == self.value(other) && one.differing(other, &columns).is_empty()
    }

    /// The target's rows that have one of the claimed values, by key.
    fn holders(&self, paths: &mut Paths<'_, '_>, claims: &Claims<'_>) -> Result<BTreeMap<Vec<u8>, Row>, PartialError> {
        let mut rows = Vec::new();
        if self.rule.host_address && claims.len() > ADDRESS_LOOKUPS_MAX {
            paths.session.scan(self.class, &mut |row| {
                let row = Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?;
                rows.extend(self.value(&row).is_some_and(|value| claims.contains_key(&value)).then_some(row));
                Ok(())
            })?;
        } else {
            let mut values: Vec<String> = claims.keys().cloned().collect();
            for address in claims.keys().filter(|_| self.rule.host_address) {
                let bits = if address.contains(':') { 128 } else { 32 };
                values.extend((0..=bits).map(|length| format!("{address}/{length}")));
            }
            let values: Vec<_> = values.iter().map(|value| vec![parse(self.first, value)]).collect();
            rows.extend(
                paths.session.find(self.class, &[self.first.id], &values, Hold::Nothing)?.into_iter().flatten(),
            );
        }
        let Some(plan) = KeyPlan::new(&self.class.schema) else { return Ok(BTreeMap::new()) };
        rows.into_iter().map(|row| Ok((row.key(&plan)?, row))).collect()
    }

    fn collides(&self, paths: &mut Paths<'_, '_>, one: &Row, other: &Row) -> Result<bool, PartialError> {
        if self.others.iter().any(|column| text(column, one) != text(column, other)) {
            return Ok(false);
        }
        let mut both = |path: &String| {
            let mut of = |row| paths.text(self.gathered, self.class, row, path);
            Ok::<_, PartialError>([of(one)?, of(other)?])
        };
        for (path, values) in &self.rule.unless {
            if both(path)?.iter().all(|value| value.as_ref().is_some_and(|value| values.contains(value))) {
                return Ok(false);
            }
        }
        let Some(OccupiedRange { start, length, side, all_sides, .. }) = &self.rule.range else { return Ok(true) };
        let numbers = |texts: [Option<String>; 2]| texts.map(|text| text?.parse::<f64>().ok());
        let ([Some(start), Some(other_start)], [Some(length), Some(other_length)]) =
            (numbers(both(start)?), numbers(both(length)?))
        else {
            return Ok(false);
        };
        let [side, other_side] = side.as_ref().map(&mut both).transpose()?.unwrap_or_default();
        let all_sides = all_sides.as_ref().map(&mut both).transpose()?.unwrap_or_default();
        let is_same_side = side == other_side || all_sides.iter().flatten().any(|it| truth(it) == Some(true));
        Ok(is_same_side && start.max(other_start) < (start + length).min(other_start + other_length))
    }
}
