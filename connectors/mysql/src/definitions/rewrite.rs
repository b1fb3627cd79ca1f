//! Token-level edits of `CREATE` statements.

use std::ops::Range;

use crate::grants::Account;
use crate::lexer::{Token, TokenKind, find, replace, tokens};
use crate::quote;

/// The position of the parenthesis that closes a table's list of columns.
pub(crate) fn end_of_columns(tokens: &[Token<'_>]) -> Option<usize> {
    let mut depth = 0;
    tokens.iter().position(|token| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        depth == 0 && token.is(")")
    })
}

/// A table's statement without its `AUTO_INCREMENT` option, and that option's value.
pub(super) fn without_auto_increment(sql: &[u8]) -> (Vec<u8>, Option<String>) {
    let tokens = tokens(sql);
    let option = find(&tokens, &["AUTO_INCREMENT", "="]).and_then(|at| tokens.get(at.checked_sub(1)?..at + 3));
    match option {
        Some([before, _, _, value]) => (replace(sql, [(before.end()..value.end(), String::new())]), Some(value.text())),
        _ => (sql.to_vec(), None),
    }
}

pub(super) fn with_auto_increment(sql: &[u8], next: &str) -> Vec<u8> {
    let tokens = tokens(sql);
    let end = end_of_columns(&tokens).and_then(|at| tokens.get(at)).map(Token::end);
    replace(sql, end.zip(next.parse::<u64>().ok()).map(|(end, next)| (end..end, format!(" AUTO_INCREMENT={next}"))))
}

/// A trigger's statement without database names before its body, which MariaDB keeps as they were typed.
pub(super) fn unqualified_trigger(sql: &[u8]) -> Vec<u8> {
    let tokens = tokens(sql);
    let header = find(&tokens, &["TRIGGER"]).zip(find(&tokens, &["FOR", "EACH", "ROW"]));
    let header = header.and_then(|(start, end)| tokens.get(start..end)).unwrap_or_default();
    let qualifier = |pair: &[Token<'_>]| match pair {
        [name, dot] if dot.is(".") => Some((name.start..dot.end(), String::new())),
        _ => None,
    };
    replace(sql, header.windows(2).filter_map(qualifier))
}

/// Replaces or removes the database name `from` before the objects that `is_own` knows.
pub(super) fn requalified(sql: &[u8], from: &str, to: Option<&str>, is_own: &dyn Fn(&str) -> bool) -> Vec<u8> {
    let tokens = tokens(sql);
    let edit = |window: &[Token<'_>]| {
        let [before, database, dot, object, after @ ..] = window else { return None };
        let is_qualifier = database.kind == TokenKind::Quoted && dot.is(".") && !before.is(".");
        if !is_qualifier || database.text() != from || !is_own(&object.text()) {
            return None;
        }
        // If a table has the database's name, two parts may also be that table and a column.
        let names_table = before.is("from") || before.is("join") || after.first().is_some_and(|next| next.is("."));
        let qualifier = to.map_or_default(|to| format!("{}.", quote::name(to)));
        (names_table || !is_own(from)).then(|| (database.start..dot.end(), qualifier))
    };
    replace(sql, (0..tokens.len()).filter_map(|at| edit(tokens.get(at..)?)))
}

/// The `DEFINER` clause of a view or stored program, and its account.
pub(crate) fn definer(sql: &[u8]) -> Option<(Range<usize>, Account)> {
    let tokens = tokens(sql);
    let (keyword, user, host) = match tokens.get(find(&tokens, &["DEFINER", "="])?..)? {
        [keyword, _, user, at, host, ..] if at.is("@") => (keyword, user, Some(host)),
        [keyword, _, role, ..] => (keyword, role, None),
        _ => return None,
    };
    let account = Account { user: user.text(), host: host.map_or_default(Token::text) };
    Some((keyword.start..host.unwrap_or(user).end(), account))
}

/// A statement with another definer. Without one, the object belongs to the current login.
pub(crate) fn with_definer(sql: &[u8], account: Option<&Account>) -> Vec<u8> {
    replace(sql, definer(sql).map(|(clause, _)| (clause, account.map_or_default(|it| format!("DEFINER={it}")))))
}

/// An event's statement with `DISABLE`; `None` if it is not enabled.
pub(crate) fn disabled(sql: &[u8]) -> Option<Vec<u8>> {
    let tokens = tokens(sql);
    let status = tokens.get(find(&tokens, &["PRESERVE"])? + 1).filter(|status| status.is("ENABLE"))?;
    Some(replace(sql, [(status.span(), "DISABLE".to_owned())]))
}

/// Replaces the collations for which `map` has a substitute.
pub(crate) fn with_collations(sql: &[u8], map: &mut dyn FnMut(&str) -> Option<String>) -> Vec<u8> {
    let tokens = tokens(sql);
    let after_keyword = (0..tokens.len()).filter_map(|at| match tokens.get(at..)? {
        [keyword, equals, name, ..] if keyword.is("COLLATE") && equals.is("=") => Some(name),
        [keyword, name, ..] if keyword.is("COLLATE") => Some(name),
        _ => None,
    });
    replace(sql, after_keyword.filter_map(|name| Some((name.span(), map(&name.text().to_ascii_lowercase())?))))
}

/// The identifiers that a view may select from.
pub(crate) fn relation_names(sql: &[u8]) -> Vec<String> {
    let tokens = tokens(sql);
    let named = tokens.iter().enumerate().filter(|(at, token)| {
        let before = |distance: usize| at.checked_sub(distance).and_then(|at| tokens.get(at));
        let starts_relation =
            |token: &Token<'_>| ["from", "join", "straight_join", "(", ","].iter().any(|it| token.is(it));
        let is_qualified = before(1).is_some_and(|dot| dot.is("."));
        token.kind == TokenKind::Quoted
            && before(if is_qualified { 3 } else { 1 }).is_some_and(starts_relation)
            && tokens.get(at + 1).is_none_or(|next| !next.is(".") && !next.is("AS"))
    });
    named.map(|(_, token)| token.text()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(sql: Vec<u8>) -> String {
        String::from_utf8(sql).unwrap()
    }

    #[test]
    fn the_counter_is_taken_out_and_put_back() {
        let sql =
            "CREATE TABLE `t` (`a` int AUTO_INCREMENT COMMENT 'AUTO_INCREMENT=1)') ENGINE=InnoDB AUTO_INCREMENT=9 X";
        let (bare, next) = without_auto_increment(sql.as_bytes());
        assert!(text(with_auto_increment(&bare, &next.unwrap())).ends_with("=1)') AUTO_INCREMENT=9 ENGINE=InnoDB X"));
    }

    #[test]
    fn only_the_own_database_is_renamed() {
        let sql = b"select `d`.`t`.`c`, `o`.`d`.`t`, '`d`.`t`' from `d`.`t` join `o`.`d`";
        let renamed = requalified(sql, "d", Some("n"), &|name| name == "t");
        assert_eq!(text(renamed), "select `n`.`t`.`c`, `o`.`d`.`t`, '`d`.`t`' from `n`.`t` join `o`.`d`");
        let same_name = b"select `d`.`t` from `d`";
        assert_eq!(requalified(same_name, "d", None, &|_| true), same_name);
    }

    #[test]
    fn headers_of_programs_are_edited_and_bodies_are_not() {
        let trigger = b"CREATE DEFINER=`a.b`@`%` trigger d.x before insert on `d`.t for each row set new.a = 1";
        assert_eq!(definer(trigger).unwrap().1.to_string(), "`a.b`@`%`");
        let edited = text(with_definer(&unqualified_trigger(trigger), None));
        assert_eq!(edited, "CREATE  trigger x before insert on t for each row set new.a = 1");
        let event = disabled(b"CREATE EVENT `e` ON COMPLETION NOT PRESERVE ENABLE DO ALTER EVENT f ENABLE").unwrap();
        assert!(text(event.clone()).ends_with("DISABLE DO ALTER EVENT f ENABLE") && disabled(&event).is_none());
    }
}
