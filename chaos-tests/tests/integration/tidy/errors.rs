//! Checks that errors are specific enough for a caller to act on, and that each cause is printed only once.

use super::source::{Finding, SourceFile, numbered};

/// Finds catch-all errors: an `Other` variant that holds a string, or a conversion from a string.
pub(crate) fn catch_alls(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let lines = files.iter().flat_map(|file| file.production_lines().map(move |line| (file, line)));
    for (file, (number, line)) in lines {
        let is_conversion = ["From<&str>", "From<String>", "From<&'static str>"]
            .iter()
            .any(|from| line.starts_with(&format!("impl {from} for ")) && line.contains("Error"));
        if line.contains(concat!("Other(", "String)")) || is_conversion {
            let remedy = "add a specific variant whose fields hold ids, paths and sizes, not a sentence";
            findings.push(file.finding(number, remedy));
        }
    }
    findings
}

/// Finds rejection codes in the coordinator's services that have no entry in `remedy.rs`.
pub(crate) fn without_remedy(files: &[SourceFile]) -> Vec<Finding> {
    let services = || files.iter().filter(|file| file.path.starts_with("coordinator/src/server"));
    let remedies: String =
        services().filter(|file| file.is_named("remedy.rs")).map(|file| file.text.as_str()).collect();
    let mut findings = Vec::new();
    for file in services() {
        for (number, line) in file.production_lines() {
            let code = line.split_once("rejected(\"").and_then(|(_, rest)| rest.split_once('"'));
            if let Some((code, _)) = code
                && !remedies.contains(&format!("\"{code}\",\n"))
                && !remedies.contains(&format!("(\"{code}\","))
            {
                findings.push(file.finding(number, format!("say in server/remedy.rs what to do about `{code}`")));
            }
        }
    }
    findings
}

/// Finds error messages that include their source error, and uses of `#[from]` without `transparent`.
pub(crate) fn displayed_sources(files: &[SourceFile]) -> Vec<Finding> {
    files.iter().flat_map(|file| messages(file).filter_map(|message| check_message(file, &message))).collect()
}

/// One `#[error(…)]` attribute: its line number, its arguments, and the item that it annotates.
struct Message<'a> {
    line: usize,
    format: &'a str,
    item: &'a str,
}

fn messages(file: &SourceFile) -> impl Iterator<Item = Message<'_>> {
    let marker = concat!("#[", "error(");
    let is_message = move |line: &str| line.trim_start().starts_with(marker);
    let mut offset = 0;
    let starts = numbered(&file.text).filter_map(move |(number, line)| {
        let start = offset;
        offset += line.len() + 1;
        is_message(line).then_some((number, start))
    });
    starts.filter_map(move |(line, start)| {
        let (_, rest) = file.text.get(start..)?.split_once(marker)?;
        let (format, rest) = rest.split_once(")]")?;
        let end = [rest.find(marker), rest.find("\n}")].into_iter().flatten().min().unwrap_or(rest.len());
        Some(Message { line, format, item: rest.get(..end)? })
    })
}

fn check_message(file: &SourceFile, message: &Message<'_>) -> Option<Finding> {
    if message.format.trim() == "transparent" {
        return None;
    }
    let has_source = message.item.contains("#[source]") || message.item.contains("#[from]");
    let prints_source = ["{source}", "{source:", "{}\", source"].iter().any(|it| message.format.contains(it));
    if prints_source || (has_source && prints_first_field_that_is_source(message)) {
        return Some(file.finding(message.line, "leave the source out of the message; the chain printer adds it"));
    }
    let is_from = message.item.contains("#[from]");
    is_from.then(|| file.finding(message.line, "`#[from]` only with `transparent`; else say what was being done"))
}

fn prints_first_field_that_is_source(message: &Message<'_>) -> bool {
    let (format, item) = (message.format, message.item);
    let first_field = item.split_once('(').map_or("", |(_, fields)| fields.trim_start());
    format.contains("{0") && (first_field.starts_with("#[source]") || first_field.starts_with("#[from]"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::source::tests::{places, sample};

    #[test]
    fn a_catch_all_error_is_found() {
        let text = concat!(
            "enum E {\n    Other(",
            "String),\n}\nimpl From<&str> for ReadError {\nimpl From<&str> for Key {\n"
        );
        assert_eq!(
            places(&catch_alls(&[sample("crates/core/src/a.rs", text)])),
            ["crates/core/src/a.rs:2", "crates/core/src/a.rs:4"]
        );
    }

    #[test]
    fn a_rejection_without_a_remedy_is_found() {
        let services = [
            sample("coordinator/src/server/api.rs", "a(rejected(\"known\", x))\nb(rejected(\"strange\", \"y\"))\n"),
            sample("coordinator/src/server/remedy.rs", "(\"known\", \"Do this.\"),\n"),
        ];
        assert_eq!(places(&without_remedy(&services)), ["coordinator/src/server/api.rs:2"]);
    }

    fn findings(variant: &str) -> usize {
        let text = format!("enum E {{\n    {variant}\n    #[error(\"fine\")]\n    Fine,\n}}\n");
        displayed_sources(&[sample("crates/core/src/a.rs", &text)]).len()
    }

    #[test]
    fn a_message_that_prints_its_source_is_found() {
        assert_eq!(findings("#[error(\"cannot read: {source}\")]\n    A { source: io::Error },"), 1);
        assert_eq!(findings("#[error(\"cannot read: {source:?}\")]\n    A { source: io::Error },"), 1);
        assert_eq!(findings("#[error(\"cannot read: {0}\")]\n    A(#[source] io::Error),"), 1);
        assert_eq!(
            findings(
                "#[error(\n        \"cannot read {path}: {}\", source\n    )]\n    A { path: P, source: io::Error },"
            ),
            1
        );
        assert_eq!(findings("#[error(\"cannot read\")]\n    A(#[from] io::Error),"), 1);
    }

    #[test]
    fn a_message_that_omits_its_source_is_accepted() {
        assert_eq!(findings("#[error(\"cannot read {path}\")]\n    A { path: P, source: io::Error },"), 0);
        assert_eq!(findings("#[error(\"cannot read {0}\")]\n    A(P, #[source] io::Error),"), 0);
        assert_eq!(findings("#[error(\"{0} is no key\")]\n    A(Text),"), 0);
        assert_eq!(findings("#[error(\"{source_id} is not known\")]\n    A { source_id: Id },"), 0);
        assert_eq!(findings("#[error(transparent)]\n    A(#[from] io::Error),"), 0);
    }
}
