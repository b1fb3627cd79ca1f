//! The telling: chapters, commands as an operator types them, and facts that the proof rests on.

use std::path::{Path, PathBuf};

use clap::Parser as _;
use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::ClassRoot;
use strongroom_model::failure::Failure;
use strongroom_operations::read::change_filter::FilterRequest;
use strongroom_operations::read::diff::{DiffRequest, diff};
use strongroom_operations::read::list;
use strongroom_operations::sources::drift::drift;
use strongroom_platform::clock::MonotonicTime;

use crate::app::App;
use crate::args::Arguments;
use crate::commands;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};
use crate::render::table::Table;
use crate::render::text;

/// What the demonstration came to.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent results in a JSON document")]
pub(crate) struct Summary {
    pub(super) items: u64,
    pub(super) relations: u64,
    pub(super) history: u64,
    pub(super) database_bytes: u64,
    pub(super) first_backup_bytes: u64,
    pub(super) changed_items: u64,
    pub(super) day_backup_bytes: u64,
    pub(super) damaged: bool,
    pub(super) root_equal: bool,
    /// Whether a bad change was reported and reverted, with the later edits kept.
    pub(super) reverted: bool,
    pub(super) proven: bool,
    pub(super) duration_ms: u64,
}

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Status<'a> {
    chapter: u32,
    title: &'a str,
}

/// A snapshot that was taken on the way.
pub(super) struct Taken {
    pub(super) id: String,
    pub(super) bytes_stored: u64,
    pub(super) class_roots: Vec<(String, ClassRoot)>,
}

/// Tells the story.
pub(super) struct Teller<'a> {
    outer: &'a App,
    inner: App,
    chapter: u32,
    began: MonotonicTime,
}

impl<'a> Teller<'a> {
    /// A story in a room that is made on the way.
    pub(super) fn new(app: &'a App, room: PathBuf) -> Self {
        Self { outer: app, inner: app.within(room), chapter: 0, began: app.clock.monotonic() }
    }

    /// Runs the next commands on another host.
    pub(super) fn enter(&mut self, directory: PathBuf) {
        self.inner = self.outer.within(directory);
    }

    /// Begins a chapter.
    pub(super) fn chapter(&mut self, title: &str) {
        self.chapter += 1;
        self.outer.output.say("");
        self.outer.output.heading(&format!("{}. {title}", self.chapter));
        self.outer.output.message(Schema::Demo, MessageType::Status, &Status { chapter: self.chapter, title });
    }

    /// Says a sentence.
    pub(super) fn say(&self, sentence: &str) {
        self.outer.output.say(sentence);
    }

    /// Runs a command as an operator would.
    pub(super) fn command(&self, arguments: &[&str]) -> Result<Exit, Failure> {
        let shown: Vec<String> =
            arguments.iter().map(|word| quoted(&crate::render::redact::shown_word(word))).collect();
        self.say(&format!("$ strongroom {}", shown.join(" ")));
        execute(&self.inner, arguments)
    }

    /// The newest snapshot.
    pub(super) fn newest(&self) -> Result<Taken, Failure> {
        let details = list::details(&self.inner, "latest")?;
        let class_roots = details.body.classes.into_iter().map(|class| (class.name, class.root)).collect();
        Ok(Taken { id: text::short(details.facts.snapshot), bytes_stored: details.facts.bytes_stored, class_roots })
    }

    /// An item that differs between two snapshots, as `find` takes it.
    pub(super) fn changed_item(&self, before: &str, after: &str) -> Result<String, Failure> {
        let differences =
            diff(&self.inner, &DiffRequest { before, after, class: None, records: true }, &FilterRequest::default())?;
        let mut changed = differences.records.into_iter().flatten().filter(|record| record.change == "changed");
        let found = changed.find_map(|record| Some(format!("{}:{}", record.class, record.key?)));
        found.ok_or_else(|| Failure::new(Code::Internal, "the simulated day changed nothing"))
    }

    /// Whether the live system equals its newest snapshot.
    pub(super) fn drift_is_equal(&self, name: &str) -> Result<bool, Failure> {
        Ok(drift(&self.inner, name, None)?.equal)
    }

    /// Tells the costs and whether all was proven.
    pub(super) fn end(&mut self, summary: &Summary, kept: Option<&Path>) {
        let took = self.outer.clock.monotonic().since(self.began);
        self.chapter("Storage used");
        let share = |bytes: u64| {
            let permille = bytes.saturating_mul(1000) / summary.database_bytes.max(1);
            format!("{}.{} %", permille / 10, permille % 10)
        };
        let mut table = Table::new(&["what", "#size", "#of the database"]);
        for (what, bytes) in [
            ("the database", summary.database_bytes),
            ("first backup, stored", summary.first_backup_bytes),
            ("backup after a day, stored", summary.day_backup_bytes),
        ] {
            table.row([what.to_owned(), text::size(bytes), share(bytes)]);
        }
        let output = &self.outer.output;
        output.table(&table);
        output.say("");
        if summary.proven {
            output.result(format!(
                "Verified: the restored data equals the backup, record by record. It took {}.",
                text::span(took)
            ));
        }
        match kept {
            Some(path) => output.say(format!("Everything is kept in {}.", path.display())),
            None => output.say("The demo's temporary directory has been removed; use --keep DIR to keep it."),
        }
        let summary = Summary { duration_ms: text::ms(took), ..*summary };
        output.message(Schema::Demo, MessageType::Summary, &summary);
    }
}

/// Runs a command line in this process.
pub(super) fn execute(app: &App, arguments: &[&str]) -> Result<Exit, Failure> {
    let parsed = Arguments::try_parse_from(std::iter::once("strongroom").chain(arguments.iter().copied()));
    let parsed =
        parsed.map_err(|error| Failure::because(Code::Internal, "the demo ran an invalid command line", error))?;
    commands::run(&parsed.verb, app)
}

/// A word of a command line, quoted where a shell needs it.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:@,=%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}
