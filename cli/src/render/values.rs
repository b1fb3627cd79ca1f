//! Renders findings and field values.

use serde_json::Value;
use strongroom_backup::view::FieldValue;
use strongroom_connector::source::{Finding, Severity};

use crate::render::{Output, text};

/// Shows findings to people: those that matter, and the rest where everything is wanted.
pub(crate) fn show_findings(output: &Output, findings: &[Finding], all: bool) {
    for finding in findings {
        let word = match finding.severity {
            Severity::Info if all || output.verbose > 0 => "note",
            Severity::Info => continue,
            Severity::Warning => "warning",
            Severity::Incomplete => "INCOMPLETE",
        };
        output.say(format!("  {word}: {}: {}", text::shown(&finding.subject), text::shown(&finding.message)));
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
