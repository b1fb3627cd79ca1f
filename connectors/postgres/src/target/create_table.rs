//! Splits up `CREATE TABLE`, so that no check constraint or column property prevents the rows from loading.
//!
//! Checks are added after the rows, because they may read other tables and old rows may violate them. If the server
//! still rejects the table, each column is created with as much of its definition as the server accepts, as a last
//! resort as `text`.

use strongroom_connector::source::{Finding, SourceError};

use super::lexer::{Lexer, Token, has_words, tokens};
use super::statement::{Failed, Fallback, Runner, Statement};
use crate::session::Session;

/// A `CREATE TABLE` statement as `pg_dump` writes it.
pub(super) struct CreateTable<'a> {
    pub(super) name: &'a str,
    /// What precedes the list of columns and constraints.
    head: &'a str,
    pub(super) elements: Vec<&'a str>,
    /// What follows it: inheritance, partitioning, storage parameters.
    pub(super) tail: &'a str,
}

impl<'a> CreateTable<'a> {
    pub(super) fn parse(sql: &'a str) -> Option<Self> {
        let mut lexer = Lexer::new(sql);
        lexer.take("CREATE").then_some(())?;
        lexer.take("UNLOGGED");
        let name = lexer.take("TABLE").then(|| lexer.name())??;
        let all = tokens(sql);
        let open = all.iter().position(|token| token.is("("))?;
        let (mut start, head) = all.get(open).and_then(|open| Some((open.at + 1, sql.get(..open.at)?)))?;
        // A typed table may have no list; its first parenthesis then belongs to the tail.
        sql.get(start..)?.starts_with('\n').then_some(())?;
        let mut elements = Vec::new();
        for token in outermost(all.get(open + 1..)?).filter(|token| token.is(",") || token.is(")")) {
            elements.push(sql.get(start..token.at)?.trim());
            start = token.at + 1;
            if token.is(")") {
                elements.retain(|element| !element.is_empty());
                return Some(Self { name, head, elements, tail: sql.get(start..)? });
            }
        }
        None
    }

    fn sql(&self, elements: &[&str], tail: &str) -> String {
        if elements.is_empty() && has_words(&tokens(self.head), &["OF"]) {
            return format!("{}{tail}", self.head);
        }
        format!("{}(\n    {}\n){tail}", self.head, elements.join(",\n    "))
    }
}

/// The tokens outside parentheses and brackets, and closing ones that have no opening one.
pub(super) fn outermost<'t, 'a>(tokens: &'t [Token<'a>]) -> impl Iterator<Item = &'t Token<'a>> {
    let mut depth = 0_usize;
    tokens.iter().filter(move |token| {
        let is_outermost = depth == 0;
        match token.text {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_outermost
    })
}

/// The checks of one table.
#[derive(Clone, Debug)]
pub(super) struct Checks {
    /// Adds them all with one scan of the rows.
    pub(super) together: Statement,
    pub(super) each: Vec<Statement>,
}

/// Splits a statement into one that creates the table without checks, and the checks.
pub(super) fn without_checks(statement: Statement) -> (Statement, Option<Checks>) {
    let Some(table) = CreateTable::parse(&statement.sql) else { return (statement, None) };
    let check_name = |element: &str| match tokens(element).as_slice() {
        [constraint, name, check, ..] if constraint.is("CONSTRAINT") && check.is("CHECK") => Some(name.text.to_owned()),
        _ => None,
    };
    let (checks, others): (Vec<&str>, Vec<&str>) = table.elements.iter().partition(|it| check_name(it).is_some());
    let create =
        Statement { fallback: Some(Fallback::PlainTable), ..statement.with_sql(table.sql(&others, table.tail)) };
    let alter = format!("ALTER TABLE {}", table.name);
    let add = |checks: &[&str]| statement.with_sql(format!("{alter} ADD {};", checks.join(", ADD ")));
    let each = checks.iter().map(|check| {
        let name = check_name(check).unwrap_or_default();
        let fallback = Some(Fallback::NotValid(format!("{alter} VALIDATE CONSTRAINT {name};")));
        Statement { subject: format!("constraint {name} on {}", table.name), fallback, ..add(&[check]) }
    });
    let checks = (!checks.is_empty()).then(|| Checks { together: add(&checks), each: each.collect() });
    (create, checks)
}

/// Ever plainer definitions of a column, the full one first. A generated column is left out rather than left empty.
fn plainer(element: &str) -> Vec<String> {
    let all = tokens(element);
    let before = |words: &[&str]| {
        let found = outermost(&all).skip(1).find(|token| words.iter().any(|word| token.is(word)));
        element.get(..found.map_or(element.len(), |token| token.at)).unwrap_or(element).trim_end()
    };
    let mut candidates = vec![element.to_owned(), before(&["COLLATE"]).to_owned()];
    let is_column = |first: &&Token<'_>| !first.is("CONSTRAINT") && !first.is("NOT");
    if let Some(name) = all.first().filter(is_column).filter(|_| before(&["GENERATED"]) == element) {
        let required =
            if has_words(&outermost(&all).copied().collect::<Vec<_>>(), &["NOT", "NULL"]) { " NOT NULL" } else { "" };
        candidates.push(format!("{}{required}", before(&["DEFAULT", "COLLATE", "NOT", "CONSTRAINT"])));
        candidates.push(format!("{} text{required}", name.text));
    }
    candidates.dedup();
    candidates
}

/// Creates as much of a refused table as the server takes. Returns whether the table exists now; the comparison of the
/// definitions reports what it lacks.
pub(super) fn create_plain(runner: &Runner, session: &mut Session, failed: &Failed) -> Result<bool, SourceError> {
    let Some(table) = CreateTable::parse(&failed.statement.sql) else { return Ok(false) };
    let logged = table.head.replacen("CREATE UNLOGGED ", "CREATE ", 1);
    let mut accepts = |sql: String| {
        let statement = Statement { settings: Vec::new(), ..failed.statement.with_sql(sql) };
        runner.attempt(session, &statement).map(|refused| refused.is_none())
    };
    let mut kept: Vec<String> = Vec::new();
    for element in &table.elements {
        for candidate in plainer(element) {
            let elements: Vec<&str> = kept.iter().chain([&candidate]).map(String::as_str).collect();
            if accepts(format!("{} DROP TABLE {};", table.sql(&elements, ";"), table.name))? {
                kept.push(candidate);
                break;
            }
        }
    }
    let kept: Vec<&str> = kept.iter().map(String::as_str).collect();
    // PostgreSQL 18 refuses UNLOGGED on a partitioned table, where it never had an effect.
    let candidates = [
        table.sql(&kept, table.tail),
        CreateTable { head: &logged, elements: Vec::new(), ..table }.sql(&kept, table.tail),
        table.sql(&kept, ";"),
    ];
    for sql in candidates {
        if accepts(sql)? {
            let message = format!(
                "was created in a simplified form, because the server rejected its definition: {}",
                failed.reason
            );
            runner.log().notes.push(Finding::warning(&failed.statement.subject, message));
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_are_split_from_their_table() {
        let sql = "CREATE TABLE s.\"t(\" (\n    a int[] DEFAULT ARRAY[1, 2],\n    CONSTRAINT \"c, 1\" CHECK ((f(a, ')'))),\n    \
                   CONSTRAINT d CHECK (true) NO INHERIT\n)\nINHERITS (s.p);";
        let (create, checks) = without_checks(Statement::new("table", sql));
        assert_eq!(create.sql, "CREATE TABLE s.\"t(\" (\n    a int[] DEFAULT ARRAY[1, 2]\n)\nINHERITS (s.p);");
        assert_eq!(
            checks.unwrap().together.sql,
            "ALTER TABLE s.\"t(\" ADD CONSTRAINT \"c, 1\" CHECK ((f(a, ')'))), ADD CONSTRAINT d CHECK (true) NO INHERIT;"
        );
        let typed = Statement::new("table", "CREATE TABLE s.t OF s.y (\n    CONSTRAINT c CHECK (true)\n);");
        assert_eq!(without_checks(typed).0.sql, "CREATE TABLE s.t OF s.y ;");
    }

    #[test]
    fn a_column_loses_one_property_after_another() {
        assert_eq!(
            plainer("a s.y(3) DEFAULT s.f((NOT true)) NOT NULL COLLATE s.c")[1..],
            ["a s.y(3) DEFAULT s.f((NOT true)) NOT NULL", "a s.y(3) NOT NULL", "a text NOT NULL"]
        );
        assert_eq!(plainer("b int GENERATED ALWAYS AS (s.f(a)) STORED").len(), 1);
    }
}
