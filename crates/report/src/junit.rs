//! Results of checks as `JUnit` XML, which CI systems display.

use std::fmt::Write as _;

/// A group of checks.
pub struct Suite {
    /// Its name, which is also the class name of its cases.
    pub name: String,
    /// Its checks.
    pub cases: Vec<Case>,
}

/// One check.
pub struct Case {
    /// Its name.
    pub name: String,
    /// Its result.
    pub outcome: Outcome,
    /// What it found.
    pub message: String,
}

/// The result of a check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It passed, perhaps with a warning.
    Passed,
    /// It found a fault.
    Failed,
    /// It could not run.
    Error,
}

/// The document for a run that took so many milliseconds.
pub fn document(name: &str, duration_ms: u64, suites: &[Suite]) -> String {
    let counts = |suites: &[Suite]| {
        let cases = || suites.iter().flat_map(|suite| &suite.cases);
        let [failures, errors] =
            [Outcome::Failed, Outcome::Error].map(|of| cases().filter(|it| it.outcome == of).count());
        format!(r#"tests="{}" failures="{failures}" errors="{errors}""#, cases().count())
    };
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let time = format!("{}.{:03}", duration_ms / 1_000, duration_ms % 1_000);
    let _ = writeln!(xml, r#"<testsuites name="{}" {} time="{time}">"#, escaped(name), counts(suites));
    for suite in suites {
        let class = escaped(&suite.name);
        let _ = writeln!(xml, r#"  <testsuite name="{class}" {}>"#, counts(std::slice::from_ref(suite)));
        for case in &suite.cases {
            let message = escaped(&case.message);
            let body = match case.outcome {
                Outcome::Passed => format!("<system-out>{message}</system-out>"),
                Outcome::Failed => format!(r#"<failure message="{message}">{message}</failure>"#),
                Outcome::Error => format!(r#"<error message="{message}">{message}</error>"#),
            };
            let _ =
                writeln!(xml, r#"    <testcase classname="{class}" name="{}">{body}</testcase>"#, escaped(&case.name));
        }
        xml.push_str("  </testsuite>\n");
    }
    xml + "</testsuites>\n"
}

/// Text for an attribute or an element. Characters that XML 1.0 forbids are written as escapes.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => out.extend(character.escape_default()),
            _ => out.push(character),
        }
    }
    out
}
