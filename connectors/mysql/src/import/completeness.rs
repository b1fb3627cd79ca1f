//! Collects evidence that a script is complete, or that it is truncated.
//!
//! Most programs save settings as `@OLD_…` at the start, and restore them at the end. A script that does so after its last
//! row is complete. One that leaves the SQL mode, a transaction or a lock open is truncated. Other settings prove nothing,
//! because old versions of phpMyAdmin never restore theirs.

use std::collections::BTreeSet;

use strongroom_connector::dump::survey::NO_CLOSING_LINES;
use strongroom_connector::dump::unusable;
use strongroom_connector::source::SourceError;

use super::statement::{Kind, head};

const MODE: &str = "OLD_SQL_MODE";
pub(super) const LAST_LINE: &str = "-- Dump completed";

#[derive(Default)]
pub(super) struct Completeness {
    /// The variables that were saved and not restored.
    saved: BTreeSet<String>,
    /// The statements that must still follow.
    awaited: BTreeSet<&'static str>,
    has_content: bool,
    is_closed: bool,
    has_saved_mode: bool,
    /// Evidence that something is missing before the end.
    doubt: Option<&'static str>,
}

impl Completeness {
    /// Whether the script has started as a dump does.
    pub(super) fn has_started(&self) -> bool {
        !self.saved.is_empty()
    }

    /// Whether a dump has ended here.
    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// `text` has its line feed, unless the file ends there.
    pub(super) fn comment(&mut self, text: &str) {
        let Some(rest) = text.strip_prefix(LAST_LINE) else { return };
        // A cut inside the last line would change the date.
        if rest.is_empty() || rest.ends_with('\n') || rest.split(':').nth(2).is_some_and(|it| it.len() >= 2) {
            (self.saved, self.awaited, self.is_closed) = (BTreeSet::new(), BTreeSet::new(), true);
        } else {
            self.awaited.insert("the rest of its last line");
        }
    }

    /// Takes an error of the dump program. Without a privilege, it only leaves out the server's tablespaces.
    pub(super) fn message(&mut self, text: &str) {
        if !text.ends_with("when trying to dump tablespaces") {
            self.doubt = Some("the dump program has reported an error, so tables or rows may be missing");
        }
    }

    pub(super) fn statement(&mut self, kind: &Kind, sql: &[u8]) {
        match kind {
            Kind::Set => self.settings(sql),
            Kind::Begin => _ = self.awaited.insert("COMMIT"),
            Kind::Commit => _ = self.awaited.remove("COMMIT"),
            Kind::Lock => _ = self.awaited.insert("UNLOCK TABLES"),
            Kind::Unlock => _ = self.awaited.remove("UNLOCK TABLES"),
            _ if kind.has_content() => (self.has_content, self.is_closed) = (true, false),
            _ => {}
        }
    }

    fn settings(&mut self, sql: &[u8]) {
        let tokens = head(sql);
        for (at, token) in tokens.iter().enumerate().skip(1) {
            let name = token.text().to_ascii_uppercase();
            if !name.starts_with("OLD_") || !tokens.get(at - 1).is_some_and(|it| it.is("@")) {
                continue;
            }
            let is_saved = tokens.get(at + 1).is_some_and(|it| it.is("="));
            self.has_saved_mode |= is_saved && name == MODE;
            if name == MODE && !self.has_saved_mode {
                self.doubt = Some("the file restores settings that it has not saved, so its beginning may be missing");
            } else if !is_saved {
                self.is_closed |= self.saved.remove(&name) && self.saved.is_empty();
            } else if !self.has_content || self.is_closed || self.has_started() {
                self.saved.insert(name);
                self.is_closed = false;
            }
        }
    }

    /// Why the script is not proven to be complete, unless it is. Fails if it is truncated.
    pub(super) fn conclude(&self) -> Result<Option<&'static str>, SourceError> {
        let mode = self.saved.contains(MODE).then_some("the statement that restores the saved SQL_MODE");
        let missing = mode.or(self.awaited.first().copied());
        let doubt = self.doubt.or((!self.is_closed).then_some(NO_CLOSING_LINES));
        missing.map_or(Ok(doubt), |it| Err(unusable(format!("it is truncated: {it} is missing at its end"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_truncated_or_complete_only_on_evidence() {
        let (mode, names) = ("/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='' */", "SET @OLD_NAMES=@@a");
        let (rows, restore) = ("insert into t values (1)", "/*!40101 SET SQL_MODE=IFNULL(@OLD_SQL_MODE, '') */");
        for (script, expected) in [
            (&[mode, rows, restore][..], Some(true)),
            (&[mode, rows], None),
            (&[mode, rows, restore, mode, rows], None),
            (&[mode, restore, rows], Some(false)),
            (&[mode, names, rows, restore], Some(false)),
            (&[names, rows], Some(false)),
            (&[rows, restore, mode, rows, restore], Some(false)),
            (&[rows, mode, rows, restore], Some(false)),
            (&["START TRANSACTION", rows], None),
            (&["LOCK TABLES t WRITE", rows], None),
        ] {
            let mut found = Completeness::default();
            for sql in script {
                found.statement(&Kind::of(sql.as_bytes()), sql.as_bytes());
            }
            assert_eq!(found.conclude().ok().map(|it| it.is_none()), expected, "{script:?}");
        }
    }
}
