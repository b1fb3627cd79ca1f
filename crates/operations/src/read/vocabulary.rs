//! Describes records in the product's language: labels for classes and fields, and names for records and references.
//!
//! Secret values are hidden here, so that no page, file or filter that builds on it has to think of them.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use serde_json::Value;
use strongroom_backup::capture::comparison::plural;
use strongroom_backup::repair::changeset::Translation;
use strongroom_backup::snapshot::integrity::snapshot_graph;
use strongroom_backup::snapshot::names::NameColumns;
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::view::{ClassView, FieldValue, Fields, SnapshotView};
use strongroom_connector::row::Row;
use strongroom_core::graph::{Kind, ReferenceGraph, Target};
use strongroom_core::profile::Profile;
use strongroom_core::record::{ClassSchema, Column};
use strongroom_core::tree::reader::TreeReader;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use crate::read::secret_columns::{ClassSecrets, SecretColumns};

/// How many references a name follows: an address is named after its interface, and that after its device.
const NAME_DEPTH: u8 = 2;
/// The most names that are remembered.
const CACHED_MAX: usize = 200_000;
/// A reference by other columns than the key takes a scan, so it is followed only into a class of this size.
const SCANNED_RECORDS_MAX: u64 = 5_000;

pub(crate) type View<'a> = SnapshotView<'a, DepotStore>;

/// A record with its display name.
#[derive(Clone, Debug)]
pub struct Named {
    /// Its class.
    pub class: String,
    /// Its key; `None` if its class has none.
    pub key: Option<String>,
    /// Its name.
    pub name: Option<String>,
}

impl Named {
    /// `CLASS:KEY`, if it has a key.
    pub fn selector(&self) -> Option<String> {
        self.key.as_ref().map(|key| format!("{}:{key}", self.class))
    }
}

/// What a profile calls the classes.
#[derive(Clone, Debug, Default)]
pub struct Labels(pub(crate) Option<Profile>);

impl Labels {
    fn label(&self, class: &str) -> Option<String> {
        self.0.as_ref()?.facts(class).label
    }

    /// The name for one record of a class, such as `IP address`.
    pub fn one(&self, class: &str) -> String {
        self.label(class).map_or_else(|| words(class.strip_prefix("public.").unwrap_or(class)), |it| capitalised(&it))
    }

    /// The name for all of them, such as `IP addresses`.
    pub fn many(&self, class: &str) -> String {
        self.label(class).map_or_else(|| self.one(class), |it| capitalised(&plural(&it)))
    }
}

/// The label of a column or a JSON member: `Device type` for `device_type_id`.
pub fn field_label(field: &str) -> String {
    match field.split_once('.') {
        Some((column, member)) => format!("{} › {member}", words(column)),
        // An internal column often has a visible namesake.
        None if field.starts_with('_') => field.to_owned(),
        None => words(field.strip_suffix("_id").unwrap_or(field)),
    }
}

fn words(name: &str) -> String {
    capitalised(&name.replace('_', " ").replace(['"', '`'], ""))
}

fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

/// A value as people see it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ShownValue {
    /// Its text; `None` for null.
    pub text: Option<String>,
    /// The record that it refers to.
    pub reference: Option<Named>,
    /// `yes` or `no`, in a Boolean column.
    pub truth: Option<&'static str>,
    /// Whether a secret in it has been replaced.
    pub is_hidden: bool,
}

impl ShownValue {
    pub(crate) fn of(value: &FieldValue) -> Self {
        Self { text: json_text(value.to_json()), ..Self::default() }
    }

    /// The name of the record that it refers to.
    pub fn name(&self) -> Option<&str> {
        self.reference.as_ref()?.name.as_deref()
    }
}

pub(crate) fn is_boolean(column: &Column) -> bool {
    column.source_type.eq_ignore_ascii_case("boolean")
}

fn json_text(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

/// A field before and after a change.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FieldChange {
    /// The column, or `column.member`.
    pub field: String,
    /// Its earlier value.
    pub before: ShownValue,
    /// Its later value.
    pub after: ShownValue,
}

/// How the rows of one schema are described. The schema may be another snapshot's, or the live database's.
pub(crate) struct ClassTerms {
    pub(crate) schema: ClassSchema,
    /// The profile's display columns, including references.
    pub(crate) display: Vec<String>,
    pub(crate) secrets: ClassSecrets,
    names: NameColumns,
    to_snapshot: Translation,
}

/// Finds names in one snapshot. A name that can't be read is left out, and the key stands for it.
pub(crate) struct Vocabulary<'a> {
    pub(crate) labels: Labels,
    view: &'a View<'a>,
    graph: ReferenceGraph,
    secrets: SecretColumns,
    terms: RefCell<HashMap<&'a str, Rc<ClassTerms>>>,
    readers: RefCell<HashMap<&'a str, TreeReader<'a, DepotStore>>>,
    names: RefCell<HashMap<(Target, u8), Option<Named>>>,
}

impl<'a> Vocabulary<'a> {
    pub(crate) fn new(view: &'a View<'a>, secrets: SecretColumns) -> Result<Self, Failure> {
        let what = || "can't read the snapshot's profile";
        let profile = current_profile_of(view).attempt(what)?;
        let rules = profile.as_ref().map_or_default(|it| it.references.clone());
        Ok(Self {
            graph: snapshot_graph(view, &rules).attempt(what)?,
            labels: Labels(profile),
            view,
            secrets,
            terms: RefCell::default(),
            readers: RefCell::default(),
            names: RefCell::default(),
        })
    }

    pub(crate) const fn profile(&self) -> Option<&Profile> {
        self.labels.0.as_ref()
    }

    pub(crate) fn terms(&self, schema: &ClassSchema) -> ClassTerms {
        let own = self.graph.plan(&schema.name).map_or(schema, |plan| plan.schema());
        ClassTerms {
            display: self.profile().map_or_default(|it| it.facts(&schema.name).display),
            secrets: self.secrets.class(&schema.name),
            names: NameColumns::new(schema, self.profile()),
            to_snapshot: Translation::new(schema, own),
            schema: schema.clone(),
        }
    }

    /// Whether a column holds the key of another record.
    pub(crate) fn is_reference(&self, class: &str, column: &str) -> bool {
        self.graph.plan(class).is_some_and(|plan| {
            let last =
                plan.references().iter().filter(|it| it.kind != Kind::Embedded).filter_map(|it| it.columns.last());
            last.filter_map(|id| plan.schema().column(*id)).any(|it| it.name == column)
        })
    }

    pub(crate) fn describe<'r>(&'r self, terms: &'r ClassTerms, row: &'r Row) -> Described<'r, 'a> {
        let (class, mut targets) = (&terms.schema.name, BTreeMap::new());
        let references = self.graph.references(class, terms.to_snapshot.apply(row).as_bytes(), &[]).unwrap_or_default();
        if let Some(plan) = self.graph.plan(class) {
            for it in references.into_iter().filter(|it| it.kind != Kind::Embedded) {
                let column = it.columns.last().and_then(|id| plan.schema().column(*id));
                targets.extend(column.map(|column| (column.name.as_str(), it.target)));
            }
        }
        Described { vocabulary: self, terms, row, targets, depth: NAME_DEPTH }
    }

    /// Gives a record its full name, if the snapshot has it.
    pub(crate) fn rename(&self, record: &mut Named) {
        let find = || {
            let class = self.view.class(&record.class).ok()?;
            let keys = strongroom_backup::snapshot::view::parse_key(class.schema(), record.key.as_ref()?).ok()?;
            keys.iter().find_map(|key| self.find(&class, key, NAME_DEPTH))?.name
        };
        if let Some(name) = find() {
            record.name = Some(name);
        }
    }

    fn follow(&self, target: &Target, depth: u8) -> Option<Named> {
        let cached = (target.clone(), depth);
        if let Some(known) = self.names.borrow().get(&cached) {
            return known.clone();
        }
        let found = match target {
            Target::Record(it) => self.find(&self.view.class(&it.class).ok()?, &it.key, depth),
            Target::AnyClass(key) => self.view.classes().find_map(|class| self.find(&class, key, depth)),
            Target::Unique { class, values } => {
                let class = self.view.class(class).ok().filter(|it| it.entry().records <= SCANNED_RECORDS_MAX)?;
                let (wanted, mut found) = (Row::from_bytes(&values.cells).ok()?, None);
                let is_wanted = |row: &Row| row.differing(&wanted, &values.columns).is_empty();
                class.scan(|it| Ok(Some(class.row(it)?).filter(is_wanted)), |row| found = Some(row)).ok()?;
                found.map(|row| self.name(&class, &row, depth))
            }
            Target::NoClass { .. } | Target::Half => None,
        };
        let mut names = self.names.borrow_mut();
        if names.len() >= CACHED_MAX {
            names.clear();
        }
        names.insert(cached, found.clone());
        found
    }

    fn find(&self, class: &ClassView<'a, DepotStore>, key: &[u8], depth: u8) -> Option<Named> {
        let found = class.find(self.readers.borrow_mut().entry(class.name()).or_insert_with(|| class.reader()), key);
        Some(self.name(class, &class.row(&found.ok()??.record).ok()?, depth))
    }

    fn name(&self, class: &ClassView<'a, DepotStore>, row: &Row, depth: u8) -> Named {
        let new = || Rc::new(self.terms(class.schema()));
        let terms = Rc::clone(self.terms.borrow_mut().entry(class.name()).or_insert_with(new));
        Described { depth, ..self.describe(&terms, row) }.named()
    }
}

/// One row. Its references are followed on demand.
pub(crate) struct Described<'r, 'a> {
    vocabulary: &'r Vocabulary<'a>,
    terms: &'r ClassTerms,
    row: &'r Row,
    targets: BTreeMap<&'r str, Target>,
    depth: u8,
}

impl Described<'_, '_> {
    pub(crate) fn reference(&self, column: &str) -> Option<Named> {
        self.vocabulary.follow(self.targets.get(column)?, self.depth.checked_sub(1)?)
    }

    /// A record without a name of its own, such as a link, is named after what it refers to.
    pub(crate) fn named(&self) -> Named {
        let part = |column: &String| {
            let value = Some(self.value(column)).filter(|it| !it.is_hidden)?;
            if !self.targets.contains_key(column.as_str()) {
                return value.text.filter(|text| !text.is_empty());
            }
            let Named { class, name, .. } = value.reference?;
            let numbered = |name| format!("{} {name}", self.vocabulary.labels.one(&class));
            name.map(|name| if name.bytes().all(|it| it.is_ascii_digit()) { numbered(name) } else { name })
        };
        let mut parts: Vec<String> = self.terms.display.iter().filter_map(part).collect();
        if parts.is_empty() {
            parts.extend(self.terms.names.name(self.row.as_bytes()));
        }
        if parts.is_empty() && !self.terms.names.is_searchable() {
            let columns = self.terms.schema.columns.iter();
            parts.extend(columns.filter_map(|it| self.reference(&it.name)?.name).take(2));
        }
        Named {
            class: self.terms.schema.name.clone(),
            key: Some(self.row.key_text(&self.terms.schema)).filter(|key| !key.is_empty()),
            name: (!parts.is_empty()).then(|| parts.join(" · ")),
        }
    }

    /// The value of a column, without the record that it refers to.
    pub(crate) fn plain(&self, column: &Column) -> ShownValue {
        let value = self.row.shown(&self.terms.schema, column.id);
        let ClassTerms { schema, secrets, .. } = self.terms;
        // A rule may depend on other columns, which are decoded only if it could apply.
        let hidden = secrets.hide(&column.name, &value).and_then(|whole| {
            let fields = Fields::new(schema, self.row.as_bytes(), &[]);
            fields.map_or(Some(whole), |fields| secrets.hide_in(&fields, &column.name, &value))
        });
        let shown = ShownValue { is_hidden: hidden.is_some(), ..ShownValue::of(&hidden.unwrap_or(value)) };
        let truth = match shown.text.as_deref().filter(|_| is_boolean(column)) {
            Some("t" | "true" | "1") => Some("yes"),
            Some("f" | "false" | "0") => Some("no"),
            _ => None,
        };
        ShownValue { truth, ..shown }
    }

    /// The value of a column or a JSON member.
    pub(crate) fn value(&self, field: &str) -> ShownValue {
        let schema = &self.terms.schema;
        if let Some(column) = schema.column_named(field) {
            let value = self.plain(column);
            return ShownValue { reference: self.reference(field).filter(|_| !value.is_hidden), ..value };
        }
        let mut members =
            schema.columns.iter().filter_map(|it| Some((it, field.strip_prefix(&it.name)?.strip_prefix('.')?)));
        let Some((column, path)) = members.next() else { return ShownValue::default() };
        let whole = self.plain(column);
        let Some(document) = whole.text.as_deref().and_then(|it| serde_json::from_str::<Value>(it).ok()) else {
            return whole;
        };
        ShownValue { text: member(&document, path).cloned().and_then(json_text), ..ShownValue::default() }
    }
}

/// A member's own name may have dots. A path into anything but an object ends there.
fn member<'d>(document: &'d Value, path: &str) -> Option<&'d Value> {
    let Some(members) = document.as_object() else { return Some(document) };
    members.get(path).or_else(|| {
        members.iter().find_map(|(name, inner)| member(inner, path.strip_prefix(name.as_str())?.strip_prefix('.')?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_and_classes_without_a_profile_get_readable_labels() {
        let fields = ["device_type_id", "custom_field_data.cost_centre", "_name"];
        assert_eq!(fields.map(field_label), ["Device type", "Custom field data › cost_centre", "_name"]);
        assert_eq!(Labels::default().many("public.ip_address"), "Ip address");
    }

    #[test]
    fn a_member_may_have_dots_in_its_name() {
        let document = serde_json::json!({ "a.b": { "c": 1 } });
        assert_eq!((member(&document, "a.b.c"), member(&document, "a.b.d")), (Some(&1.into()), None));
    }
}
