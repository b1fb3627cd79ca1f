//! Compares two catalog fingerprints by meaning. Pure.
//!
//! A correct dump and load does not reproduce the catalog's text. Each object is therefore compared property by
//! property, and a property whose text differs is classified as follows:
//!
//! | result | examples |
//! |---|---|
//! | equivalent | a deparsed expression, option order, inherited column positions, a newer server's `MAINTAIN` |
//! | a note | extension and collation versions, an invalid index, anything a dump omits or the target already had |
//! | a difference | everything else, unless a second dump shows that `pg_dump` does not carry it |

mod expression;
mod repair;
#[cfg(test)]
mod tests;
mod undumped;

use std::collections::{BTreeMap, BTreeSet};

use expression::Executed;
use serde_json::{Map, Value};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::Difference;
use strongroom_connector::delta::Outline;
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::Finding;
use strongroom_connector::target::RestoreOptions;
use undumped::{Change, is_range_constructor};

use super::contents::Contents;
use super::keywords::NewKeywords;
use super::lexer::{Token, tokens};
use super::load::PostgresLoad;
use super::plan::source_version;

/// Properties that hold SQL as the server deparsed it.
const DEPARSED: [&str; 8] =
    ["definition", "query", "default", "using", "check", "partition_key", "partition_bound", "options"];

/// Lists whose order has a meaning.
const ORDERED: [&str; 2] = ["labels", "inherits"];

/// A fingerprint has this comment only if the extension was created again. The target uses its built-in one.
const BUILT_IN_COMMENT: &str = "comment extension plpgsql";

/// The properties of an object. One that is a list or a text has the single property `value`.
type Properties = Map<String, Value>;

/// What is known about the restore.
pub(super) struct Context<'a> {
    /// The objects that the target had before.
    baseline: &'a Fingerprint,
    executed: Executed<'a>,
    source_version: i32,
    target_version: i32,
    options: RestoreOptions,
    /// The role that restored.
    login: &'a str,
}

impl<'a> Context<'a> {
    pub(super) fn new(load: &'a PostgresLoad, target_version: i32) -> Self {
        Self {
            baseline: &load.baseline,
            executed: Executed::new(load.contents.entries().map(|entry| entry.body.as_str()).collect()),
            source_version: load.source_version,
            target_version,
            options: load.choices,
            login: &load.login,
        }
    }

    /// For a database that was not just created from the snapshot.
    pub(super) fn of_existing(
        snapshot: &Outline,
        contents: &'a Contents,
        baseline: &'a Fingerprint,
        login: &'a str,
        target_version: i32,
    ) -> Self {
        let executed = Executed::long_ago(contents.entries().map(|entry| entry.body.as_str()).collect());
        let source_version = source_version(&snapshot.facts).unwrap_or(target_version);
        Self { baseline, executed, source_version, target_version, options: snapshot.options, login }
    }
}

enum Judgement {
    Same,
    Adapted(String),
    Different,
}

struct Comparer<'a> {
    context: &'a Context<'a>,
    keywords: NewKeywords,
    expected: BTreeMap<String, &'a str>,
    found: BTreeMap<String, &'a str>,
}

/// The differences between the snapshot's objects and the target's, and notes on what was adapted.
pub(super) fn compare(
    expected: &Fingerprint,
    found: &Fingerprint,
    context: &Context<'_>,
) -> (Vec<Difference>, Vec<Finding>) {
    let keywords = NewKeywords::between(context.source_version, context.target_version);
    let (expected, found) = (by_stable_name(expected, &keywords), by_stable_name(found, &keywords));
    let comparer = Comparer { context, keywords, expected, found };
    let (mut differences, mut notes) = (Vec::new(), Vec::new());
    for object in comparer.expected.keys().chain(comparer.found.keys()).collect::<BTreeSet<_>>() {
        let (expected, found) = (comparer.expected.get(object), comparer.found.get(object));
        if expected == found {
            continue;
        }
        let (expected, found) = (expected.map(|it| properties(object, it)), found.map(|it| properties(object, it)));
        let (judgement, names) = comparer.judge(object, expected.as_ref(), found.as_ref());
        let show = |properties: &Option<Properties>| properties.as_ref().map(|properties| shown(properties, &names));
        match judgement {
            Judgement::Same => {}
            Judgement::Adapted(message) => notes.push(Caveat::Adapted.note(object, message)),
            Judgement::Different => differences.push(Difference {
                object: object.clone(),
                expected: show(&expected),
                found: show(&found),
                reason: None,
                sql: expected
                    .as_ref()
                    .filter(|expected| !comparer.is_derived_column(object, expected))
                    .and_then(|expected| repair::sql(object, expected, found.as_ref(), &names)),
            }),
        }
    }
    (differences, notes)
}

/// Newer servers quote more keywords, and from version 14 on print the mode `IN` of a procedure's arguments.
fn by_stable_name<'f>(fingerprint: &'f Fingerprint, keywords: &NewKeywords) -> BTreeMap<String, &'f str> {
    let stable = |name: &str| {
        let name = keywords.quote(name);
        if name.starts_with("function ") { name.replace("(IN ", "(").replace(", IN ", ", ") } else { name.into_owned() }
    };
    fingerprint.objects.iter().map(|(name, definition)| (stable(name), definition.as_str())).collect()
}

fn properties(object: &str, definition: &str) -> Properties {
    let is_text = object.starts_with("comment ") || object.starts_with("security label ");
    let mut properties = match serde_json::from_str(definition).ok().filter(|_| !is_text) {
        Some(Value::Object(properties)) => properties,
        other => Properties::from_iter([("value".to_owned(), other.unwrap_or_else(|| definition.into()))]),
    };
    properties.iter_mut().filter(|(name, _)| !ORDERED.contains(&name.as_str())).for_each(|(_, value)| sort(value));
    properties
}

/// Sorts lists, which the server sorted by the database's collation or not at all.
fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => items.sort_by_cached_key(|item| item.get("name").unwrap_or(item).to_string()),
        Value::Object(fields) => fields.values_mut().for_each(sort),
        _ => {}
    }
}

/// Some properties for people; all of them if none is named.
fn shown(properties: &Properties, names: &[String]) -> String {
    let names = if names.is_empty() { properties.keys().cloned().collect() } else { names.to_vec() };
    let show = |name: &String| {
        let value = properties
            .get(name)
            .map_or("none".to_owned(), |value| value.as_str().map_or(value.to_string(), str::to_owned));
        if name == "value" || name == "definition" { value } else { format!("{name}: {value}") }
    };
    names.iter().map(show).collect::<Vec<_>>().join("; ")
}

/// Whether a difference concerns an owner or grants, by the kind of its object or the properties that [`shown`] lists.
pub(crate) fn is_about_access(difference: &Difference) -> bool {
    const KINDS: [&str; 4] = ["privileges on ", "owner of ", "default privileges ", "default grants "];
    let properties = difference.expected.iter().filter(|_| difference.found.is_some()).flat_map(|it| it.split("; "));
    KINDS.iter().any(|kind| difference.object.starts_with(kind))
        || properties.filter_map(|it| it.split_once(": ")).any(|(name, _)| matches!(name, "owner" | "grants"))
}

/// The names in an object's key that tell it from others: its own and its table's.
pub(super) fn identifying_names(object: &str) -> BTreeSet<String> {
    let all = tokens(object);
    let all = all.split(|token| token.is("(")).next().unwrap_or_default();
    let is_link = |at: Option<usize>, words: &[&str]| {
        at.and_then(|at| all.get(at)).is_some_and(|it| words.iter().any(|word| it.is(word)))
    };
    let is_name =
        |at: usize| at + 1 == all.len() || is_link(Some(at + 1), &[".", "on"]) || is_link(at.checked_sub(1), &["."]);
    all.iter().enumerate().filter(|(at, _)| is_name(*at)).map(|(_, token)| token.name().into_owned()).collect()
}

impl Comparer<'_> {
    /// The judgement of an object, and the properties that differ.
    fn judge(
        &self,
        object: &str,
        expected: Option<&Properties>,
        found: Option<&Properties>,
    ) -> (Judgement, Vec<String>) {
        let (expected, found) = match (expected, found) {
            (Some(expected), Some(found)) => (expected, found),
            (Some(only), None) | (None, Some(only)) if is_range_constructor(only) => {
                return (Judgement::Same, Vec::new());
            }
            (Some(expected), None) => return (self.judge_missing(object, expected), Vec::new()),
            (None, _) => return (self.judge_extra(object), Vec::new()),
        };
        let (mut differing, mut adapted) = (Vec::new(), Vec::new());
        for name in expected.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
            if expected.get(name).map(|it| self.respelled(it)) != found.get(name).map(|it| self.respelled(it)) {
                match self.judge_property(object, name, expected, found) {
                    Judgement::Same => {}
                    Judgement::Adapted(message) => adapted.push(message),
                    Judgement::Different => {
                        let change = Change { object, property: name, expected, found };
                        match change.note(&self.relation(object)) {
                            Some(note) => adapted.push(note),
                            None => differing.push(name.clone()),
                        }
                    }
                }
            }
        }
        let judgement = if differing.is_empty() {
            if adapted.is_empty() { Judgement::Same } else { Judgement::Adapted(adapted.join("; ")) }
        } else if self.context.baseline.objects.contains_key(object) || object.starts_with("comment extension ") {
            let (found, expected) = (shown(found, &differing), shown(expected, &differing));
            Judgement::Adapted(format!("keeps the target's existing definition ({found}); the source had ({expected})"))
        } else {
            Judgement::Different
        };
        (judgement, differing)
    }

    /// A property with its names quoted as the target quotes them.
    fn respelled(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => self.keywords.quote(text).into(),
            Value::Array(items) => items.iter().map(|item| self.respelled(item)).collect(),
            Value::Object(fields) => fields.iter().map(|(name, field)| (name.clone(), self.respelled(field))).collect(),
            other => other.clone(),
        }
    }

    fn judge_missing(&self, object: &str, expected: &Properties) -> Judgement {
        let relation = relation_of(object).map(|relation| format!("relation {relation}"));
        let comment = expected.get("value").and_then(Value::as_str).filter(|_| object.starts_with("comment "));
        if expected.get("valid") == Some(&false.into()) {
            Judgement::Adapted("was invalid in the source and is omitted, as pg_dump omits it".into())
        } else if comment.is_some_and(|comment| !self.context.executed.has_string(comment)) {
            Judgement::Adapted("is omitted, as pg_dump omits it".into())
        } else if object == BUILT_IN_COMMENT
            || relation.is_some_and(|relation| !self.found.contains_key(&relation))
            || (object.starts_with("default grants ") && self.context.options.no_privileges)
        {
            Judgement::Same
        } else {
            Judgement::Different
        }
    }

    fn judge_extra(&self, object: &str) -> Judgement {
        let Context { baseline, source_version, target_version, .. } = self.context;
        // Newer servers derive objects: multirange constructors and casts, and visible triggers on partitions.
        let is_derived = source_version != target_version
            && ["function ", "cast ", "trigger "].iter().any(|kind| object.starts_with(kind));
        if is_derived || object.starts_with("comment extension ") || object == "comment schema public" {
            Judgement::Same
        } else if baseline.objects.contains_key(object) || object.starts_with("extension ") {
            Judgement::Adapted("exists in the target but not in the snapshot, and is kept".into())
        } else {
            Judgement::Different
        }
    }

    fn judge_property(&self, object: &str, name: &str, expected: &Properties, found: &Properties) -> Judgement {
        let Context { options, source_version, target_version, executed, .. } = self.context;
        let (before, after) = (expected.get(name).unwrap_or(&Value::Null), found.get(name).unwrap_or(&Value::Null));
        let is = |kind: &str| object.strip_prefix(kind).is_some_and(|rest| rest.starts_with(' '));
        let is_upgrade = source_version != target_version;
        let text =
            |properties: &Properties, name: &str| properties.get(name).and_then(Value::as_str).map(str::to_owned);
        let same_if = |is_same: bool| if is_same { Judgement::Same } else { Judgement::Different };
        match name {
            "owner" => same_if(options.no_owner || is_range_constructor(expected)),
            "grants" => self.judge_grants(before, after, text(expected, "owner").as_deref()),
            "value" if is("default grants") => self.judge_grants(before, after, None),
            // Options that the login can't see are empty.
            "value" if is("user mapping") => same_if(before == "" || after == ""),
            "version" if is("extension") => Judgement::Adapted(format!("has version {after} instead of {before}")),
            "collversion" => {
                Judgement::Adapted(format!("has version {after} instead of {before}: text may sort differently"))
            }
            // The columns of the locale vary with the server, which also rewrites its name.
            _ if is("collation") => same_if(!["collprovider", "collisdeterministic"].contains(&name)),
            "tablespace" | "toast_options" => Judgement::Same,
            "valid" => same_if(after == true),
            "place" => same_if(self.relation(object).contains_key("inherits")),
            "identity" => same_if(is_upgrade && self.relation(object).contains_key("partition_bound")),
            "persistence" => same_if(matches!(text(expected, "kind").as_deref(), Some("S" | "p"))),
            "range" => same_if(is_upgrade),
            "tables" if is("publication") => same_if(self.are_same_tables(before, after)),
            _ if is("publication") => same_if(before.is_null()),
            // A domain's default is kept as it was printed under its creator's settings.
            "default" if is("type") => same_if(before.is_null() == after.is_null()),
            // A dump removes an inherited default by setting it to NULL.
            "default" if before.is_null() => same_if(after.as_str().is_some_and(|it| it.starts_with("NULL::"))),
            _ if DEPARSED.contains(&name) => same_if(
                before
                    .as_str()
                    .zip(after.as_str())
                    .is_some_and(|(before, after)| executed.means_the_same(before, after)),
            ),
            _ => Judgement::Different,
        }
    }

    /// Whether a column comes from a query or from a parent table, and so can't be altered on its own.
    fn is_derived_column(&self, object: &str, column: &Properties) -> bool {
        let relation = self.relation(object);
        relation.contains_key("query")
            || relation.contains_key("partition_bound")
            || (column.contains_key("inherited") && relation.contains_key("inherits"))
    }

    /// The properties of a column's relation in the snapshot.
    fn relation(&self, column: &str) -> Properties {
        let relation = relation_of(column).and_then(|relation| self.expected.get(&format!("relation {relation}")));
        relation.map_or_default(|definition| properties("relation", definition))
    }

    /// The tables of a publication. Columns are listed by number, and dropped columns shift the numbers.
    fn are_same_tables(&self, expected: &Value, found: &Value) -> bool {
        let is_same = |(expected, found): (&Value, &Value)| {
            let text =
                |table: &Value, name: &str| table.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
            text(expected, "name") == text(found, "name")
                && text(expected, "columns").split(' ').count() == text(found, "columns").split(' ').count()
                && self.context.executed.means_the_same(&text(expected, "where"), &text(found, "where"))
        };
        let tables = expected.as_array().zip(found.as_array());
        tables.is_some_and(|(expected, found)| expected.len() == found.len() && expected.iter().zip(found).all(is_same))
    }

    fn judge_grants(&self, expected: &Value, found: &Value, owner: Option<&str>) -> Judgement {
        let Context { options, source_version, login, baseline, .. } = self.context;
        // With another owner, the owner's own privileges and those granted to either role merge.
        let is_owners =
            |grantee: &Token<'_>| grantee.is("(") || grantee.name() == *login || owner == Some(&*grantee.name());
        let counts = |line: &&str| {
            let is_merged = options.no_owner && tokens(line).first().is_some_and(is_owners);
            !is_merged && (*source_version >= 17 || !line.contains(" MAINTAIN"))
        };
        let lines = |grants: &Value| -> BTreeSet<String> {
            grants
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .filter(counts)
                .map(str::to_owned)
                .collect()
        };
        let (expected, found) = (lines(expected), lines(found));
        if options.no_privileges || expected == found {
            return Judgement::Same;
        }
        let ungranted = |lines: &BTreeSet<String>| -> BTreeSet<String> {
            lines.iter().map(|line| line.split(" BY ").next().unwrap_or(line).to_owned()).collect()
        };
        let (expected, found) = (ungranted(&expected), ungranted(&found));
        if expected == found {
            Judgement::Adapted(
                "has the same privileges, but some were granted by the owner instead of their grantor".into(),
            )
        } else if expected.is_subset(&found)
            && baseline.objects.keys().any(|object| object.starts_with("default grants "))
        {
            let more: Vec<&str> = found.difference(&expected).map(String::as_str).collect();
            Judgement::Adapted(format!("also has the target's default privileges: {}", more.join(", ")))
        } else {
            Judgement::Different
        }
    }
}

/// The relation in the key of a column.
fn relation_of(object: &str) -> Option<&str> {
    let name = object.strip_prefix("column ")?;
    name.get(..tokens(name).iter().nth_back(1)?.at)
}
