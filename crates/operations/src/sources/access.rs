//! Checks that a recovery set covers the settings and keys that an application's logins need.
//!
//! The evidence is the newest snapshot of each member, so a file that the agent can't read does not count.

use strongroom_backup::capture::inspection::InspectionReport;
use strongroom_backup::snapshot::profile::access::{
    AccessRule, CapturedFile, Coverage, Inventory, decode_text, without_comments,
};
use strongroom_connector::row::Row;
use strongroom_connector::source::Finding;
use strongroom_core::record::{ClassSchema, DynamicValue};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use crate::Client;
use crate::read::reader::SelectedSnapshot;
use crate::sources::recovery_sets;
use crate::sources::recovery_sets::RecoverySet;

/// The engine of a directory, and its only class.
const FILES: &str = "files";

/// The subject of the findings that are about all rules.
const SUBJECT: &str = "access after a restore";

/// Adds a finding for each access rule in the report of a source, which is given by name or URL.
pub fn with_coverage(client: &Client, source: &str, mut report: InspectionReport) -> InspectionReport {
    let name = Some(source).filter(|source| !client.is_url(source));
    let classes = report.classes.iter().filter(|class| class.captured).map(|class| class.class.clone()).collect();
    let inventory = Inventory { classes, files: Vec::new() };
    let mut search = Search { client, rules: &report.access, inventory, gaps: Vec::new() };
    let set = name.filter(|_| !search.is_complete()).and_then(|name| search.read_set(name, report.engine == FILES));
    let findings = search.findings(name.unwrap_or("NAME"), set.as_ref());
    report.findings.extend(findings);
    report
}

struct Search<'a> {
    client: &'a Client,
    rules: &'a [AccessRule],
    inventory: Inventory,
    /// What could not be searched, with the next step.
    gaps: Vec<String>,
}

impl Search<'_> {
    fn is_complete(&self) -> bool {
        self.rules.iter().all(|rule| matches!(self.inventory.coverage(rule), Coverage::Covered(_)))
    }

    fn note_failure(&mut self, what: &str, failure: &Failure) {
        self.gaps.push(format!("{what} was not searched: {}. {}", failure.chain().join(": "), failure.next()));
    }

    /// Reads the members of a source's set, and returns that set.
    fn read_set(&mut self, name: &str, is_directory: bool) -> Option<RecoverySet> {
        let sets = recovery_sets::list(self.client)
            .inspect_err(|failure| self.note_failure("the recovery set", failure))
            .ok()?;
        let set = sets.into_iter().find(|set| set.members.iter().any(|member| member == name));
        let others = set.iter().flat_map(|set| &set.members).map(String::as_str).filter(|member| *member != name);
        for member in others.chain(is_directory.then_some(name)) {
            if let Err(failure) = self.read_member(member) {
                self.note_failure(member, &failure);
            }
        }
        set
    }

    fn read_member(&mut self, member: &str) -> Result<(), Failure> {
        let selector = format!("{member}@latest");
        let selected = SelectedSnapshot::open(self.client, &selector)?;
        let view = selected.snapshot.view()?;
        if selected.snapshot.body.engine != FILES {
            self.inventory.classes.extend(view.classes().map(|class| class.name().to_owned()));
            return Ok(());
        }
        if !selected.head().complete {
            let show = text::quoted(&selector);
            self.gaps.push(format!("the newest snapshot of {member} lacks files. List them: strongroom show {show}"));
        }
        let what = || format!("can't read {selector}");
        let (class, rules) = (view.class(FILES).attempt(what)?, self.rules);
        let scanned = class.scan(
            |record| {
                // The content is the only large value that matters, and is fetched only for configuration files.
                let entry = Row::from_bytes(record)?;
                let field = |column: &str| text_of(class.schema(), &entry, column).unwrap_or_default();
                let (path, kind) = (field("path"), field("kind"));
                if !["file", "hard link", "symlink"].contains(&kind.as_str()) {
                    return Ok(None);
                }
                let full = rules.iter().any(|rule| rule.reads(&path)).then(|| class.row(record)).transpose()?;
                let text =
                    full.and_then(|row| text_of(class.schema(), &row, "content")).map(|it| without_comments(&it));
                Ok(Some(CapturedFile { source: member.to_owned(), path, is_symlink: kind == "symlink", text }))
            },
            |file| self.inventory.files.push(file),
        );
        scanned.attempt(what)
    }

    fn findings(&self, name: &str, set: Option<&RecoverySet>) -> Vec<Finding> {
        let (mut findings, mut lacks_files, mut lacks_classes) = (Vec::new(), false, false);
        for rule in self.rules {
            findings.push(match self.inventory.coverage(rule) {
                Coverage::Covered(message) => Finding::note(&rule.name, message),
                _ if !self.gaps.is_empty() => Finding::warning(&rule.name, "coverage by the recovery set is unknown"),
                Coverage::Unused(message) => Finding::note(&rule.name, message),
                Coverage::Missing(message) => {
                    lacks_files |= !rule.files.is_empty();
                    lacks_classes |= rule.files.is_empty();
                    Finding::warning(&rule.name, message)
                }
            });
        }
        findings.extend(self.gaps.iter().filter(|_| !self.is_complete()).map(|gap| Finding::warning(SUBJECT, gap)));
        findings.extend(lacks_files.then(|| Finding::note(SUBJECT, advice(name, set))));
        let capture =
            "If logins depend on these classes, add them to the source's tables, and let its login read them.";
        findings.extend(lacks_classes.then(|| Finding::note(SUBJECT, capture)));
        findings
    }
}

fn text_of(schema: &ClassSchema, row: &Row, column: &str) -> Option<String> {
    let value = row.value(schema.column_named(column)?.id)?;
    match DynamicValue::decode(&value.bytes).ok()? {
        DynamicValue::Text(bytes) | DynamicValue::Blob(bytes) => Some(decode_text(bytes)),
        DynamicValue::Integer(_) | DynamicValue::Real(_) => None,
    }
}

/// The commands that add a directory to a source's set, or create that set.
fn advice(name: &str, set: Option<&RecoverySet>) -> String {
    let members = set.map_or_else(
        || text::quoted(name),
        |set| set.members.iter().map(|member| text::quoted(member)).collect::<Vec<_>>().join(" "),
    );
    let set = text::quoted(set.map_or(name, |set| &set.set));
    format!(
        "Back up the directory with these files: strongroom source add NEW file:DIRECTORY && \
         strongroom set add {set} {members} NEW && strongroom backup --set {set}"
    )
}
