//! Reads the entries of a product's change log.

use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;
use strongroom_connector::row::Row;
use strongroom_connector::time_zone::SourceZone;
use strongroom_core::profile::{ChangeRule, LogRule, Profile, RecordRule, TimeUnit, fits, names_class};
use strongroom_core::record::{Cell, CellKind, ClassSchema, Codec, ColumnId};
use strongroom_core::time::{Interval, WallTime};
use strongroom_core::tree::reader::TreeReader;

use super::Change;
use super::types::Types;
use super::values::{Edit, MemberDigests, RowValues, text_of};
use crate::snapshot::field::Field;
use crate::snapshot::profile::{current_profile_of, known_profile};
use crate::snapshot::view::{ClassView, ObjectStore, RecordChange, SnapshotView, ViewError, key_text, parse_key};

const SECOND_US: i64 = 1_000_000;

/// What an entry says about the record that it changed. Each part is `None` if the log lacks it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LogEntry {
    /// The record's class.
    pub class: Option<String>,
    /// The values of its key.
    pub key: Vec<String>,
    /// Its name.
    pub name: Option<String>,
    /// Who made the change.
    pub user: Option<String>,
    /// The id of the request or run.
    pub change: Option<String>,
    /// What was done.
    pub kind: Option<RecordChange>,
    /// What was changed, as the log names it.
    pub members: Option<Vec<String>>,
    /// The values of those members, if the log has both states.
    pub(super) edits: Vec<Edit>,
    /// The record after the change, if the log lacks the record before it.
    pub state: Option<MemberDigests>,
    /// The same for the records that are listed in it, by their `id`.
    pub(super) nested: Vec<(String, MemberDigests)>,
}

/// A class of change records.
pub struct ChangeLog<'v, S> {
    /// The class.
    pub class: ClassView<'v, S>,
    pub(super) changes: ChangeRule,
    pub(super) rule: LogRule,
    pub(super) types: Arc<Types>,
    joins: Vec<Join<'v, S>>,
}

/// A class with further columns of the entries.
struct Join<'v, S> {
    /// The class as the rule names it, and a dot.
    prefix: String,
    column: Field,
    class: ClassView<'v, S>,
    reader: Mutex<TreeReader<'v, S>>,
}

impl<'v, S: ObjectStore> ChangeLog<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// The change logs that a snapshot's profile names. A snapshot whose profile names none gets those of the built-in
    /// profile with the same name.
    pub fn all(view: &'v SnapshotView<'_, S>) -> Result<Vec<Self>, ViewError> {
        current_profile_of(view)?.map_or_else(|| Ok(Vec::new()), |profile| Self::of_profile(view, &profile))
    }

    /// The change logs of a snapshot according to a profile, which may be that of another snapshot.
    pub fn of_profile(view: &'v SnapshotView<'_, S>, profile: &Profile) -> Result<Vec<Self>, ViewError> {
        let built_in = || known_profile(&profile.name)?.parse().ok().map(|profile| profile.changes);
        let rules = if profile.changes.is_empty() { built_in().unwrap_or_default() } else { profile.changes.clone() };
        let logging: Vec<RecordRule> = profile.records.iter().filter(|rule| rule.log.is_some()).cloned().collect();
        let mut logs = Vec::new();
        for class in view.classes() {
            let rule = RecordRule::of(&logging, class.name()).log.unwrap_or_default();
            let own = rules.iter().find(|it| names_class(&it.class, class.name())).cloned();
            let joined = || rules.iter().find(|it| rule.join.contains_key(&it.class)).map(qualified);
            let Some(changes) = own.or_else(joined) else { continue };
            let types = Arc::new(Types::new(view, profile, class.name())?);
            let join = |(name, column): (&String, &String)| {
                let (column, class) = (Field::new(class.schema(), column)?, view.class(types.named(name)?).ok()?);
                Some(Join { prefix: format!("{name}."), column, reader: Mutex::new(class.reader()), class })
            };
            let joins: Vec<_> = rule.join.iter().filter_map(join).collect();
            let is_joined = joins.iter().any(|join| changes.time.starts_with(&join.prefix));
            if is_joined || Field::new(class.schema(), &changes.time).is_some() {
                logs.push(Self { class, changes, rule, types, joins });
            }
        }
        let joined: Vec<&str> = logs.iter().flat_map(|log| &log.joins).map(|join| join.class.name()).collect();
        logs.retain(|log| !joined.contains(&log.class.name()));
        Ok(logs)
    }

    /// Whether the entries name the records that they changed.
    pub const fn names_records(&self) -> bool {
        !self.rule.id.is_empty()
    }

    /// Whether the entries are versions of the class's own records. Such an entry gets another key when it is replaced.
    pub const fn holds_versions(&self) -> bool {
        self.names_records() && self.rule.r#type.is_none()
    }

    /// Whether the entries have the id of a request or run.
    pub const fn has_change_ids(&self) -> bool {
        self.rule.change.is_some()
    }

    /// Whether the entries hold the record as it was before the change.
    pub const fn has_earlier_states(&self) -> bool {
        self.rule.before.is_some()
    }

    /// The time that a record states; `None` if it has none.
    pub fn time(&self, record: &[u8]) -> Result<Option<Interval>, ViewError> {
        Ok(self.text(record, &self.changes.time)?.and_then(|text| stated_time(&text, self.changes.unit)))
    }

    /// Converts the [`Self::time`] of a record to UTC, if the application wrote it without its zone.
    pub fn to_utc(&self, record: &[u8], stated: Interval, zone: Option<&SourceZone>) -> Result<Interval, ViewError> {
        let Some(zone) = zone.filter(|_| self.changes.unit.is_none()) else { return Ok(stated) };
        Ok(self.text(record, &self.changes.time)?.map_or(stated, |text| zone.to_utc(&text, stated)))
    }

    /// The key of the record that an entry changed.
    pub fn key(&self, record: &[u8]) -> Result<Vec<String>, ViewError> {
        self.rule.id.iter().filter_map(|field| self.text(record, field).transpose()).collect()
    }

    /// The fields that name an entry's author.
    pub(crate) fn author_fields(&self) -> impl Iterator<Item = &String> {
        self.changes.user.iter().chain(&self.rule.user)
    }

    /// The fields that name the changed record.
    pub(crate) fn name_fields(&self) -> impl Iterator<Item = &String> {
        self.rule.name.iter()
    }

    /// The fields that copy the name or the values of the changed record.
    pub(crate) fn content_fields(&self) -> impl Iterator<Item = &String> {
        self.name_fields().chain(&self.rule.before).chain(&self.rule.after)
    }

    /// Reads one field, and no other large value or joined class.
    pub(crate) fn text(&self, record: &[u8], field: &str) -> Result<Option<String>, ViewError> {
        if let Some((join, field)) = self.joins.iter().find_map(|it| Some((it, field.strip_prefix(&it.prefix)?))) {
            return Ok(join.values(record)?.text(field));
        }
        Field::new(self.class.schema(), field).map_or(Ok(None), |field| field.text(&self.class, record))
    }

    /// The change that a record describes, given its [`Self::time`].
    pub fn change(&self, record: &[u8], stated: Interval) -> Result<Change, ViewError> {
        let mut values = self.values(record)?;
        let what: Vec<String> = self.changes.what.iter().filter_map(|field| values.text([field])).collect();
        Ok(Change {
            record: format!("{}:{}", self.class.name(), key_text(self.class.schema(), record)?.unwrap_or_default()),
            stated,
            user: values.text(self.changes.user.iter().chain(&self.rule.user)),
            what: what.join(" "),
        })
    }

    /// What a record of the log says about the record that it changed.
    pub fn entry(&self, record: &[u8]) -> Result<LogEntry, ViewError> {
        let (rule, mut values) = (&self.rule, self.values(record)?);
        let class = values.text(&rule.r#type).and_then(|name| {
            let listed = rule.types.iter().find(|(pattern, _)| fits(pattern, &name));
            listed.map_or_else(|| self.types.class(&name), |(_, class)| self.types.named(class))
        });
        let action = values.text(&rule.action);
        let is_action = |patterns: &[String]| action.iter().any(|action| patterns.iter().any(|it| fits(it, action)));
        let kinds = [
            (&rule.added, RecordChange::Added),
            (&rule.removed, RecordChange::Removed),
            (&rule.changed, RecordChange::Changed),
        ];
        let mut entry = LogEntry {
            class: class.or_else(|| self.holds_versions().then(|| self.class.name())).map(str::to_owned),
            key: rule.id.iter().filter_map(|field| values.text([field])).collect(),
            name: values.text(&rule.name),
            user: values.text(self.changes.user.iter().chain(&rule.user)),
            change: values.text(&rule.change).filter(|id| !rule.no_change.contains(id)),
            kind: kinds.into_iter().find(|(patterns, _)| is_action(patterns)).map(|(_, kind)| kind),
            ..LogEntry::default()
        };
        values.read_members(rule, &mut entry);
        // Any other action concerns a related record.
        if action.is_some() && entry.kind.is_none() && !rule.changed.is_empty() {
            entry.members = Some(Vec::new());
        }
        Ok(entry)
    }

    /// The first table of a class's inheritance chain, which has the name of an object that is spread over several.
    pub fn root_class<'a>(&'a self, class: &'a str) -> &'a str {
        self.types.root(class)
    }

    /// The field of a class that the log means by a name, or the name itself if the class has no such field.
    pub fn field_name(&self, schema: &ClassSchema, member: &str) -> String {
        let in_document =
            || Some(format!("{}.{member}", schema.column_ignoring_case(self.rule.document.as_ref()?)?.name));
        let column = column_field(&self.rule, schema, member).filter(|_| !self.holds_versions());
        let names_members = self.holds_versions() || self.rule.after.is_empty();
        column.or_else(|| in_document().filter(|_| names_members)).unwrap_or_else(|| member.to_owned())
    }

    fn values(&self, record: &[u8]) -> Result<EntryValues<'_>, ViewError> {
        let mut rows = Vec::new();
        for join in &self.joins {
            rows.push((join.prefix.as_str(), join.values(record)?));
        }
        rows.push(("", RowValues::new(self.class.schema(), self.class.row(record)?)));
        Ok(EntryValues(rows))
    }
}

impl<'v, S: ObjectStore> Join<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// The row that belongs to an entry; an empty one if there is none.
    fn values(&self, entry: &[u8]) -> Result<RowValues<'v>, ViewError> {
        let key: Vec<String> = self.column.inline_text(entry).into_iter().collect();
        let mut reader = self.reader.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(RowValues::new(self.class.schema(), find_row(&self.class, &mut reader, &key)?.unwrap_or_default()))
    }
}

/// The row whose key has these values.
pub fn find_row<'v, S: ObjectStore>(
    class: &ClassView<'v, S>,
    reader: &mut TreeReader<'v, S>,
    key: &[String],
) -> Result<Option<Row>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let values: Vec<String> = key.iter().map(|value| value.replace('%', "%25").replace(',', "%2C")).collect();
    for key in parse_key(class.schema(), &values.join(",")).unwrap_or_default() {
        if let Some(found) = class.find(reader, &key)? {
            return class.row(&found.record).map(Some);
        }
    }
    Ok(None)
}

/// The rows of one entry, each with the prefix of its fields.
struct EntryValues<'a>(Vec<(&'a str, RowValues<'a>)>);

impl EntryValues<'_> {
    fn json(&mut self, field: &str) -> Vec<&Value> {
        self.0.iter_mut().find_map(|(prefix, row)| Some(row.json(field.strip_prefix(*prefix)?))).unwrap_or_default()
    }

    /// The text of the first field that has one.
    fn text<'f>(&mut self, fields: impl IntoIterator<Item = &'f String>) -> Option<String> {
        fields.into_iter().find_map(|field| self.json(field).into_iter().find_map(text_of))
    }

    fn read_members(&mut self, rule: &LogRule, entry: &mut LogEntry) {
        let mut state = |field: &String| self.json(field).into_iter().find_map(MemberDigests::of);
        let (before, after) = (rule.before.as_ref().and_then(&mut state), rule.after.iter().find_map(&mut state));
        let is_new = entry.kind == Some(RecordChange::Added) && rule.before.is_some();
        match (before.or_else(|| is_new.then(MemberDigests::default)), after) {
            (Some(before), Some(after)) => {
                let members = entry.members.insert(before.differences(&after));
                let edit = |member: &String| Edit { old: before.0.get(member).copied(), new: after.at(member) };
                entry.edits = members.iter().filter(|_| !is_new).map(edit).collect();
            }
            (_, after) => entry.state = after,
        }
        for list in rule.after.iter().flat_map(|after| rule.nested.values().map(move |it| format!("{after}.{it}"))) {
            let items = self.json(&list).into_iter().filter_map(Value::as_array).flatten();
            entry.nested.extend(items.filter_map(|item| text_of(item.get("id")?).zip(MemberDigests::of(item))));
        }
        for field in &rule.fields {
            // What follows a dot may name an item of an array, which is not a member.
            for name in self.json(field).into_iter().filter_map(text_of) {
                entry.members.get_or_insert_default().extend(name.split('.').next().map(str::to_owned));
            }
        }
    }
}

/// A rule whose fields are those of a joined class.
fn qualified(rule: &ChangeRule) -> ChangeRule {
    let field = |field: &String| format!("{}.{field}", rule.class);
    let (time, user, what) = (field(&rule.time), rule.user.as_ref().map(field), rule.what.iter().map(field).collect());
    ChangeRule { time, user, what, ..rule.clone() }
}

/// The column, or the member of one, that a log means by a name.
pub(super) fn column_field(rule: &LogRule, schema: &ClassSchema, member: &str) -> Option<String> {
    let (head, rest) = member.split_at(member.find('.').unwrap_or(member.len()));
    let column = schema.column_ignoring_case(rule.columns.get(head).map_or(head, String::as_str));
    let column = column.or_else(|| schema.column_ignoring_case(&format!("{head}_id")))?;
    Some(format!("{}{rest}", column.name))
}

/// The time that a text states, and the instant before the next one that it could state.
pub(super) fn stated_time(text: &str, unit: Option<TimeUnit>) -> Option<Interval> {
    // In any other unit, thirteen digits are not a time of this century.
    let is_milliseconds = text.len() == 13 && text.bytes().all(|byte| byte.is_ascii_digit());
    let unit = unit.or_else(|| is_milliseconds.then_some(TimeUnit::Milliseconds));
    let (time, resolution) = if let Some(unit) = unit {
        let step = if unit == TimeUnit::Seconds { SECOND_US } else { 1_000 };
        (text.parse::<i64>().ok()?.checked_mul(step)?, step)
    } else {
        let cell = Cell { column: ColumnId(1), kind: CellKind::Text, bytes: text.as_bytes() };
        (cell.wall_time(Codec::Text)?.0, if text.contains('.') { 1 } else { SECOND_US })
    };
    Some(Interval { lo: WallTime(time), hi: WallTime(time.saturating_add(resolution - 1)) })
}
