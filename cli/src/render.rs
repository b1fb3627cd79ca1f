//! Everything that is shown: sentences and tables for people on stdout, documents for programs on stdout, failures and
//! progress on stderr. No other module prints.
//!
//! A reader that went away (a closed pipe) is no failure of ours: what can't be shown is dropped.

pub(crate) mod error;
pub(crate) mod json;
pub(crate) mod progress;
pub(crate) mod table;
pub(crate) mod redact;
pub(crate) mod values;
mod observer;

use std::io::{IsTerminal as _, Write as _};
use std::sync::{Arc, Mutex, PoisonError};

use json::{Document, MessageType, Schema};
use serde::Serialize;
use strongroom_model::failure::Failure;
pub(crate) use strongroom_model::text;

use crate::args::{Global, Verb};

/// Where and how one run of the command shows things.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    readers: Readers,
    colour: bool,
    pub(crate) verbose: u8,
    /// A line that waits for the first output.
    context: Arc<Mutex<Option<String>>>,
}

/// For whom a run is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readers {
    /// People who want to follow.
    People,
    /// People who want results.
    Hasty,
    /// Programs.
    Programs,
    /// Nobody: another verb tells of it.
    Nobody,
}

impl Output {
    /// The output that the command line asks for. A daemon logs unless it is to be quiet.
    pub(crate) fn new(global: &Global, verb: &Verb) -> Self {
        let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let (is_watched, logs) = (std::io::stderr().is_terminal(), verb.is_daemon() && !global.quiet);
        if logs && is_watched && global.verbose == 0 && matches!(verb, Verb::Up(_)) {
            strongroom_host::program::start_brief_log(!no_colour);
        } else {
            start_log(global.verbose.max(u8::from(logs)), !no_colour && is_watched);
        }
        Self {
            readers: match (global.json, global.quiet) {
                (true, _) => Readers::Programs,
                (false, true) => Readers::Hasty,
                (false, false) => Readers::People,
            },
            colour: !no_colour && std::io::stdout().is_terminal(),
            verbose: global.verbose,
            context: Arc::default(),
        }
    }

    /// The output of a verb that another verb runs: for people it is the same, programs are told of the whole alone.
    #[must_use]
    pub(crate) fn within(&self) -> Self {
        let readers = if self.is_json() { Readers::Nobody } else { self.readers };
        Self { readers, ..self.clone() }
    }

    /// The same output as with `--json`.
    #[must_use]
    pub(crate) fn for_programs(&self) -> Self {
        Self { readers: Readers::Programs, ..self.clone() }
    }

    /// Whether documents are wanted.
    pub(crate) const fn is_json(&self) -> bool {
        matches!(self.readers, Readers::Programs)
    }

    /// Whether only results are wanted.
    pub(crate) const fn is_quiet(&self) -> bool {
        !matches!(self.readers, Readers::People)
    }

    /// A sentence for people, left out for programs and when only results are wanted.
    pub(crate) fn say(&self, sentence: impl AsRef<str>) {
        if self.readers == Readers::People {
            self.write_context();
            write_out(sentence.as_ref());
        }
    }

    /// A result for people.
    pub(crate) fn result(&self, text: impl AsRef<str>) {
        if matches!(self.readers, Readers::People | Readers::Hasty) {
            self.write_context();
            write_out(text.as_ref());
        }
    }

    /// A heading for people.
    pub(crate) fn heading(&self, text: &str) {
        if self.colour { self.say(format!("\u{1b}[1m{text}\u{1b}[0m")) } else { self.say(text) }
    }

    /// A table for people.
    pub(crate) fn table(&self, table: &table::Table) {
        self.result(table.render(self.colour).trim_end_matches('\n'));
    }

    /// The one document of a query.
    pub(crate) fn document(&self, schema: Schema, body: &impl Serialize) {
        if self.is_json() {
            write_json(&Document::new(schema, None, body));
        }
    }

    /// The one document of a query that is a list.
    pub(crate) fn documents<T: Serialize>(&self, schema: Schema, bodies: &[T]) {
        if self.is_json() {
            let list: Vec<_> = bodies.iter().map(|body| Document::new(schema, None, body)).collect();
            write_json(&list);
        }
    }

    /// One line of a long run.
    pub(crate) fn message(&self, schema: Schema, message_type: MessageType, body: &impl Serialize) {
        if self.is_json() {
            write_json(&Document::new(schema, Some(message_type), body));
        }
    }

    /// Something that a person should know, whatever the result.
    pub(crate) fn warn(&self, sentence: impl AsRef<str>) {
        if matches!(self.readers, Readers::People | Readers::Programs) {
            write_err(&format!("warning: {}", sentence.as_ref()));
        }
    }

    /// A line about the run itself.
    pub(crate) fn note(&self, sentence: impl AsRef<str>) {
        if matches!(self.readers, Readers::People | Readers::Programs) {
            write_err(sentence.as_ref());
        }
    }

    /// A line for people about what the command works on. It goes to stderr before the first output, so that results and
    /// early errors stay as they are. On a terminal a question may come first, so there it is written at once.
    pub(crate) fn context(&self, sentence: String) {
        *self.context.lock().unwrap_or_else(PoisonError::into_inner) = (!self.is_quiet()).then_some(sentence);
        if std::io::stdin().is_terminal() {
            self.write_context();
        }
    }

    fn write_context(&self) {
        if let Some(sentence) = self.context.lock().unwrap_or_else(PoisonError::into_inner).take() {
            write_err(&sentence);
        }
    }

    /// A result that has a code of its own: the work was done, and its document is printed.
    pub(crate) fn found(&self, failure: &Failure) {
        if self.readers == Readers::Nobody {
            return;
        }
        write_err(error::rendered(failure).trim_end_matches('\n'));
    }

    /// The end of a run that failed.
    pub(crate) fn failure(&self, failure: &Failure) {
        write_err(error::rendered(failure).trim_end_matches('\n'));
        self.message(Schema::Error, MessageType::Error, &error::ErrorMessage::from(failure));
    }
}

/// Raw bytes for stdout: an export. Buffered by the caller.
pub(crate) fn stdout_sink() -> impl std::io::Write {
    std::io::stdout().lock()
}

/// Whether stdout goes into a file, where nobody sees how far an export is.
pub(crate) fn stdout_is_file() -> bool {
    let stat = rustix::fs::fstat(std::io::stdout());
    stat.is_ok_and(|stat| rustix::fs::FileType::from_raw_mode(stat.st_mode).is_file())
}

fn write_out(text: &str) {
    // A reader that went away is no failure.
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}

pub(crate) fn write_err(text: &str) {
    // There is nowhere left to say that stderr is closed.
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

fn write_json(value: &impl Serialize) {
    let mut out = std::io::stdout().lock();
    // A reader that went away is no failure, and documents are made of what JSON can express.
    let _ = serde_json::to_writer(&mut out, value);
    let _ = writeln!(out);
}

/// The log goes to stderr, and says more with each `-v`.
fn start_log(verbose: u8, colour: bool) {
    let level = match verbose {
        0 => return,
        1 => tracing::Level::INFO,
        2 => tracing::Level::DEBUG,
        _ => tracing::Level::TRACE,
    };
    strongroom_host::program::start_log(level, colour);
}
