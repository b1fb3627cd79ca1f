//! Temporary names, under which a restore creates objects inside the database whose contents they will replace.

use std::collections::BTreeMap;

use crate::definitions::{Definitions, Kind, Object, table_parts};
use crate::lexer::{Token, TokenKind, find, replace, tokens};
use crate::quote;

pub(crate) const PREFIX: &str = "strongroom_new_";

/// Whether an object belongs to a restore that has not been published.
pub(crate) fn is_staged(name: &str) -> bool {
    let checksum = name.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('_'));
    checksum.is_some_and(|(_, digits)| digits.len() == 8 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

fn temporary(name: &str) -> String {
    let short: String = name.chars().filter(char::is_ascii_alphanumeric).take(30).collect();
    format!("{PREFIX}{}_{:08x}", short.to_ascii_lowercase(), crc32c::crc32c(name.as_bytes()))
}

/// The names under which objects are loaded. By default those are their own.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// The snapshot's names, by temporary name.
    originals: Option<BTreeMap<String, String>>,
    /// In MySQL, the names of checks are unique within a database, like those of foreign keys.
    renames_checks: bool,
}

impl Names {
    /// Temporary names for all objects and constraints.
    pub(crate) fn temporary(definitions: &Definitions, is_mariadb: bool) -> Self {
        let tables = definitions.objects.iter().filter(|object| object.kind == Kind::Table);
        let parts = tables.flat_map(|table| table_parts("", &table.sql)).filter(|part| part.kind == "constraint");
        let names = definitions.objects.iter().map(|it| it.name.clone()).chain(parts.map(|it| it.own_name));
        Self { originals: Some(names.map(|name| (temporary(&name), name)).collect()), renames_checks: !is_mariadb }
    }

    pub(crate) const fn are_temporary(&self) -> bool {
        self.originals.is_some()
    }

    /// Whether an object on the server is one of those that are loaded under these names.
    pub(crate) fn covers(&self, name: &str) -> bool {
        is_staged(name) == self.are_temporary()
    }

    /// The name under which an object of the snapshot is loaded.
    pub(crate) fn loaded(&self, name: &str) -> String {
        if self.are_temporary() { temporary(name) } else { name.to_owned() }
    }

    /// The snapshot's name for a loaded object.
    pub(crate) fn original<'n>(&'n self, name: &'n str) -> &'n str {
        self.originals.as_ref().and_then(|originals| originals.get(name)).map_or(name, String::as_str)
    }

    /// A message with the snapshot's names.
    pub(crate) fn in_message(&self, message: String) -> String {
        self.originals.iter().flatten().fold(message, |message, (loaded, original)| message.replace(loaded, original))
    }

    /// An object as it is loaded. References to its own database must be unqualified.
    pub(crate) fn apply(&self, object: &Object) -> Object {
        let Some(originals) = &self.originals else { return object.clone() };
        let tokens = tokens(&object.sql);
        let own = own_name(&tokens, object.kind);
        let edits = tokens.iter().enumerate().filter_map(|(at, token)| {
            let (before, after) = (tokens.get(..at)?, tokens.get(at + 1));
            let name = if Some(at) == own {
                object.name.clone()
            } else {
                self.is_reference(object, before, token, after).then(|| token.text())?
            };
            let known = [temporary(&name), temporary(&name.to_lowercase())];
            Some((token.span(), quote::name(known.iter().find(|it| originals.contains_key(*it))?)))
        });
        let mut staged = Object { name: temporary(&object.name), sql: replace(&object.sql, edits), ..object.clone() };
        if let Some(context) = &mut staged.context {
            // The database is in use, so its collation must not change yet.
            context.database_collation = None;
        }
        staged
    }

    /// A loaded object with the snapshot's names.
    pub(crate) fn revert(&self, object: &Object) -> Object {
        let tokens = tokens(&object.sql);
        let names = tokens.iter().filter(|token| token.kind == TokenKind::Quoted && is_staged(&token.text()));
        let sql = replace(&object.sql, names.map(|name| (name.span(), quote::name(self.original(&name.text())))));
        Object { name: self.original(&object.name).to_owned(), sql, ..object.clone() }
    }

    /// Whether the server resolves a token to another object, or needs it to be unique, when it creates this one.
    fn is_reference(
        &self,
        object: &Object,
        before: &[Token<'_>],
        token: &Token<'_>,
        after: Option<&Token<'_>>,
    ) -> bool {
        let [earlier @ .., previous] = before else { return false };
        let precedes = |word: &str| after.is_some_and(|next| next.is(word));
        let is_name = token.kind == TokenKind::Quoted && !previous.is(".");
        match object.kind {
            Kind::Table if is_name && !precedes(".") => {
                previous.is("REFERENCES")
                    || (previous.is("CONSTRAINT") && (self.renames_checks || precedes("FOREIGN")))
                    || earlier.last().is_some_and(|function| function.is("nextval") || function.is("lastval"))
                    || find(before, &["UNION", "="]).is_some()
            }
            Kind::View if is_name => {
                let starts_relation = ["from", "join", "straight_join", "(", ")"].iter().any(|it| previous.is(it));
                precedes(".") || precedes("(") || starts_relation || previous.kind == TokenKind::Quoted
            }
            Kind::Trigger => previous.is("ON") && !earlier.iter().any(|it| it.is("ON")),
            _ => previous.is("END") && after.is_none() && token.text().eq_ignore_ascii_case(&object.name),
        }
    }
}

/// The position of the name in a `CREATE` statement.
fn own_name(tokens: &[Token<'_>], kind: Kind) -> Option<usize> {
    let keywords: Vec<&str> = kind.keyword().split(' ').collect();
    let at = find(tokens, &keywords)? + keywords.len();
    Some(if tokens.get(at)?.is("IF") { at + 3 } else { at })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_renamed_and_columns_of_the_same_name_are_not() {
        let templates = [
            (Kind::Table, "CREATE TABLE @ (`t` int, CONSTRAINT @ FOREIGN KEY (`t`) REFERENCES @ (`t`))"),
            (Kind::View, "CREATE VIEW @ AS select @.`t` AS `t` from (@ join `other`.`t`) order by `t`"),
            (Kind::Trigger, "CREATE TRIGGER @ AFTER INSERT ON @ FOR EACH ROW DELETE t FROM t JOIN u ON t"),
        ];
        for (kind, template) in templates {
            let object = Object { kind, name: "t".into(), sql: template.replace('@', "`t`").into(), context: None };
            let names =
                Names::temporary(&Definitions { objects: vec![object.clone()], ..Definitions::default() }, true);
            let staged = names.apply(&object);
            assert_eq!(String::from_utf8_lossy(&staged.sql), template.replace('@', &quote::name(&staged.name)));
            assert!(is_staged(&staged.name) && names.revert(&staged) == object);
        }
    }
}
