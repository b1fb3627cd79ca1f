//! Splits a schema dump into its entries, without running `psql`.
//!
//! `pg_dump` writes a comment with the name and type before each object, and `SET` lines where the tablespace or access
//! method changes. The parser looks for only these three, and only where a statement may begin; it skips strings,
//! quoted names, dollar quotes and comments. Everything else is left to the server.
//!
//! ```text
//!   SET default_tablespace = '';            ─┐ applies to what follows
//!   --                                       │
//!   -- Name: ci; Type: TABLE; Schema: …      ├─ one entry
//!   --                                       │
//!   CREATE TABLE … ; ALTER TABLE … ;        ─┘
//! ```

use super::lexer::{Lexer, statements, tokens};

/// One object of a dump.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The object's name, for messages.
    pub name: String,
    /// Its type, as `pg_dump` calls it: `TABLE`, `INDEX`, `FK CONSTRAINT`, …
    pub kind: String,
    /// Its schema, if it has one.
    pub schema: Option<String>,
    /// Tablespace and access method that hold for it, as `SET` statements.
    pub settings: Vec<String>,
    /// Its statements.
    pub body: String,
}

impl Entry {
    /// What it is and what it is called, for messages.
    pub(super) fn subject(&self) -> String {
        let kind = self.kind.to_lowercase();
        let schema = self.schema.as_ref().map_or_default(|schema| format!("{schema}."));
        match (self.kind.as_str(), self.name.split_once(' ')) {
            ("CONSTRAINT" | "FK CONSTRAINT" | "CHECK CONSTRAINT", Some((table, name))) => {
                format!("constraint {name} on {schema}{table}")
            }
            ("TRIGGER" | "POLICY" | "RULE" | "DEFAULT", Some((table, name))) => {
                format!("{kind} {name} on {schema}{table}")
            }
            ("ACL" | "COMMENT" | "SECURITY LABEL", Some(_)) => {
                let kind = if self.kind == "ACL" { "privileges" } else { &kind };
                // The name follows the object's type, which is in capitals.
                let is_type = |c: char| c.is_ascii_uppercase() || c == ' ';
                let (of, name) = self.name.split_at(self.name.find(|c| !is_type(c)).unwrap_or(0));
                format!("{kind} on {}{name}", of.to_lowercase())
            }
            ("DEFAULT ACL", _) => {
                let place = self.schema.as_ref().map_or_default(|schema| format!(" in {schema}"));
                format!("{}{place}", self.name.to_lowercase())
            }
            ("USER MAPPING", _) => format!("{kind} {}", self.name.trim_start_matches("USER MAPPING ")),
            _ => format!("{kind} {schema}{}", self.name),
        }
    }

    /// Its statements without the one that sets its owner, and that one.
    pub(super) fn split_owner(&self) -> (&str, Option<&str>) {
        let body = self.body.trim();
        let sets_owner = |statement: &&str| match tokens(statement).as_slice() {
            [alter, .., owner, to, _, _] => alter.is("ALTER") && owner.is("OWNER") && to.is("TO"),
            _ => false,
        };
        match statements(body).pop().filter(sets_owner) {
            Some(owner) => (body.strip_suffix(owner).unwrap_or(body).trim_end(), Some(owner)),
            None => (body, None),
        }
    }
}

/// The tablespace that one of an entry's settings selects.
pub(super) fn tablespace(setting: &str) -> Option<String> {
    let name = *tokens(setting.strip_prefix("SET default_tablespace = ")?).first()?;
    (!name.is_string()).then(|| name.name().into_owned())
}

/// Settings that a dump changes between entries. The others stand once at its head.
const KEPT_SETTINGS: [&str; 2] = ["SET default_tablespace ", "SET default_table_access_method "];

/// The entries of a dump, in order.
pub fn entries(dump: &str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut settings: Vec<String> = Vec::new();
    let mut lexer = Lexer::new(dump);
    while !lexer.is_at_end() {
        if let Some((entry, len)) = header(lexer.rest()) {
            entries.push(Entry { settings: settings.clone(), ..entry });
            lexer.skip(len);
            continue;
        }
        let line = first_line(lexer.rest());
        if line.starts_with('\\') {
            lexer.skip(line.len());
        } else if line.starts_with("SET ") && !line.starts_with("SET SESSION AUTHORIZATION ") {
            let setting = lexer.statement();
            if let Some(name) = KEPT_SETTINGS.iter().find(|name| setting.starts_with(**name)) {
                settings.retain(|kept| !kept.starts_with(name));
                settings.push(setting.trim_end().to_owned());
            }
        } else {
            let statement = lexer.statement();
            let is_remark = statement.trim().is_empty() || statement.starts_with("--");
            if let Some(entry) = entries.last_mut().filter(|_| !is_remark) {
                entry.body.push_str(statement);
            }
        }
    }
    entries.retain(|entry| !entry.body.is_empty());
    entries
}

fn first_line(text: &str) -> &str {
    text.find('\n').and_then(|end| text.get(..=end)).unwrap_or(text)
}

/// The empty entry that a comment begins, and the comment's length.
fn header(text: &str) -> Option<(Entry, usize)> {
    let rest = text.strip_prefix("--\n-- Name: ")?;
    let line = first_line(rest);
    let after = rest.get(line.len()..)?.strip_prefix("--\n")?;
    // Names may contain the separators, so the type is looked for between two of them.
    let (name, kind, tail) = line.rmatch_indices("; Type: ").find_map(|(at, separator)| {
        let (kind, tail) = line.get(at + separator.len()..)?.split_once(';')?;
        Some((line.get(..at)?, kind, tail.strip_prefix(" Schema: ")?))
    })?;
    let schema = tail.rsplit_once("; Owner: ").map(|(schema, _)| schema.to_owned()).filter(|schema| schema != "-");
    let entry =
        Entry { name: name.to_owned(), kind: kind.to_owned(), schema, settings: Vec::new(), body: String::new() };
    Some((entry, text.len() - after.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = r#"--
-- PostgreSQL database dump
--

\restrict abc

SET statement_timeout = 0;
SELECT pg_catalog.set_config('search_path', '', false);

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: odd; Type: TABLE; Schema: public; Owner: o
--

CREATE TABLE public.odd (
    a text DEFAULT ';
--
-- Name: no; Type: TABLE; Schema: -; Owner: -
--
',
    "b;""c" text
);


ALTER TABLE public.odd OWNER TO o;

SET default_tablespace = fast;

--
-- Name: f(); Type: FUNCTION; Schema: public; Owner: o
--

CREATE FUNCTION public.f() RETURNS text
    LANGUAGE plpgsql
    SET x TO 'y'
    AS $_$
begin -- it's
SET a = 1;
end; $_$;


\unrestrict abc
"#;

    #[test]
    fn entries_are_told_apart_only_where_a_statement_begins() {
        let found = entries(DUMP);
        let heads: Vec<_> = found.iter().map(|e| (e.name.as_str(), e.kind.as_str(), e.settings.join(" "))).collect();
        assert_eq!(
            heads,
            [
                ("odd", "TABLE", "SET default_tablespace = ''; SET default_table_access_method = heap;".to_owned()),
                (
                    "f()",
                    "FUNCTION",
                    "SET default_table_access_method = heap; SET default_tablespace = fast;".to_owned()
                ),
            ]
        );
        assert!(found[0].body.trim().starts_with("CREATE TABLE") && found[0].body.trim().ends_with("OWNER TO o;"));
        assert!(found[1].body.contains("SET a = 1;") && !found[1].body.contains("restrict"));
    }
}
