//! Renders findings and field values.

use serde_json::Value;
use strongroom_backup::snapshot::view::FieldValue;
use strongroom_connector::similar;
use strongroom_connector::source::{Finding, Severity};
use strongroom_connector::undrop::SQL_FOLLOWS;
use strongroom_operations::installation::stored_policy::KeyChange;

use super::table::Table;
use super::{Output, text};

/// Shows findings to people: those that matter, and the rest where everything is wanted.
pub(crate) fn show_findings(output: &Output, findings: &[Finding], all: bool) {
    let findings = if output.verbose > 0 { findings.to_vec() } else { similar::merge_notes(findings) };
    for finding in findings {
        let word = match finding.severity {
            Severity::Info if all || output.verbose > 0 => "note",
            Severity::Info => continue,
            Severity::Warning => "warning",
            Severity::Incomplete => "INCOMPLETE",
        };
        let subject = text::shown(&finding.subject);
        let Some((message, sql)) = finding.message.split_once(SQL_FOLLOWS) else {
            output.say(format!("  {word}: {subject}: {}", text::shown(&finding.message)));
            continue;
        };
        output.say(format!("  {word}: {subject}: {}{}", text::shown(message), SQL_FOLLOWS.trim_end()));
        for line in sql.lines() {
            output.say(line.split('\t').map(text::shown).collect::<Vec<_>>().join("\t"));
        }
    }
}

/// A value for people, on one line.
pub(crate) fn shown_value(value: &FieldValue) -> String {
    match value {
        FieldValue::Null => "NULL".to_owned(),
        FieldValue::Text(value) => text::shown(value),
        other => match other.to_json() {
            Value::String(value) => value,
            value => value.to_string(),
        },
    }
}

/// Settings with their values before and after a change.
pub(crate) fn changes(changes: &[KeyChange]) -> Table {
    let mut table = Table::new(&["setting", "before", "after"]);
    for it in changes {
        table.row([&it.key, &it.before, &it.after]);
    }
    table
}

/// A record's reference, followed by its name if that says more.
pub(crate) fn named(record: &str, name: Option<&str>) -> String {
    let name = name.filter(|name| !record.strip_suffix(name).is_some_and(|class| class.ends_with(':')));
    text::shown(&name.map_or_else(|| record.to_owned(), |name| format!("{record} ({name})")))
}
