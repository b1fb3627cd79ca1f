//! Makes the statements for a dropped column from its table's `CREATE TABLE`.

use strongroom_connector::source::SourceError;
use strongroom_connector::undrop::{Dropped, Statement};

use super::{Name, Object, Selection, names};
use crate::names::class_name;
use crate::target::create_table::{CreateTable, outermost};
use crate::target::lexer::{Token, has_words, statements, tokens};

/// The words that end a column's type or its default.
const CLAUSES: [&str; 4] = ["DEFAULT", "CONSTRAINT", "NOT", "COLLATE"];

impl<'a> Selection<'a> {
    /// The table on which a column is created, with the column's definition: a partition's root, or a parent table.
    fn definition(&self, table: &'a Object<'a>, column: &str) -> Option<(&'a Object<'a>, &'a str)> {
        let create = CreateTable::parse(table.entry.body.trim_start())?;
        let attach = self.objects.iter().find(|it| it.kind() == "TABLE ATTACH" && it.name == table.name);
        let parents = attach.map_or_else(|| names(&tokens(create.tail)), |it| it.uses.clone());
        let mut parents = parents.iter().filter(|it| **it != table.name).filter_map(|it| self.table(it));
        let is_column = |element: &&str| tokens(element).first().is_some_and(|it| it.name() == column);
        let inherited = parents.find_map(|(_, parent)| self.definition(parent, column));
        inherited.or_else(|| Some((table, create.elements.iter().copied().find(is_column)?)))
    }

    pub(super) fn add_column(
        &mut self,
        table: &'a Object<'a>,
        column: &str,
        dropped: &Dropped,
        all: &[Dropped],
    ) -> Result<(), SourceError> {
        let unknown = || dropped.refusal("the snapshot lacks its definition");
        let (root, element) = self.definition(table, column).ok_or_else(unknown)?;
        if self.columns.contains(&(root.name.clone(), column.to_owned())) {
            return Ok(());
        }
        for heir in self.objects.iter().filter(|it| it.kind() == "TABLE" && self.existing.contains(&it.name)) {
            if self.definition(heir, column).is_none_or(|(it, _)| it.name != root.name) {
                continue;
            }
            let sibling = Dropped { class: class_name(&heir.name.0, &heir.name.1), column: dropped.column.clone() };
            if !heir.is_partitioned() && !all.contains(&sibling) {
                let next = format!("Add --field {}.{column}.", sibling.class);
                return Err(dropped.refusal(&format!("{} shares it", sibling.class)).advise(next));
            }
            self.columns.push((heir.name.clone(), column.to_owned()));
        }
        let create = CreateTable::parse(root.entry.body.trim_start()).ok_or_else(unknown)?;
        self.add_statements(&create, element, dropped);
        self.add_dependent_elements(&root.name, &create, column);
        Ok(())
    }

    fn add_statements(&mut self, create: &CreateTable<'_>, element: &str, dropped: &Dropped) {
        let all = tokens(element);
        let is_clause = |token: &&Token<'_>| CLAUSES.iter().any(|word| token.is(word));
        let starts: Vec<&Token<'_>> = outermost(&all).skip(1).filter(is_clause).collect();
        let until_next = |from: usize| {
            let end = starts.iter().find(|it| it.at > from).map_or(element.len(), |it| it.at);
            element.get(from..end).unwrap_or_default().trim()
        };
        let clause = |word: &str| starts.iter().find(|it| it.is(word)).map(|it| until_next(it.at));
        let (table, name) = (create.name, all.first().map_or("", |it| it.text));
        let add = format!("ALTER TABLE {table} ADD COLUMN {} {}", until_next(0), clause("COLLATE").unwrap_or_default());
        self.own.before.push(Statement::main(dropped, add, format!("ALTER TABLE {table} DROP COLUMN {name}")));
        let alter = format!("ALTER TABLE {table} ALTER COLUMN {name} SET");
        let label = dropped.label();
        if let Some(default) = clause("DEFAULT") {
            self.own.after.push(Statement::new(format!("default of {label}"), format!("{alter} {default};")));
        }
        if clause("NOT").is_some() {
            let fill = clause("DEFAULT").map(|_| format!("UPDATE {table} SET {name} = DEFAULT WHERE {name} IS NULL; "));
            let sql = format!("{}{alter} NOT NULL;", fill.unwrap_or_default());
            self.own.after.push(Statement::new(format!("NOT NULL on {label}"), sql));
        }
    }

    /// Adds the checks, generated columns and storage settings that were dropped with a column.
    fn add_dependent_elements(&mut self, name: &Name, create: &CreateTable<'_>, column: &str) {
        let (table, class) = (create.name, class_name(&name.0, &name.1));
        let uses = |tokens: &[Token<'_>]| tokens.iter().any(|it| !it.is_string() && it.name() == column);
        let mut found = Vec::new();
        for element in &create.elements {
            let all = tokens(element);
            let (kind, own, separator, rest) = match all.as_slice() {
                [word, own, rest @ ..] if word.is("CONSTRAINT") => ("constraint", own, ' ', rest),
                [own, rest @ ..] if has_words(rest, &["GENERATED", "ALWAYS"]) => ("column", own, '.', rest),
                _ => continue,
            };
            if uses(rest) && !self.existing.contains(&(name.0.clone(), format!("{}{separator}{}", name.1, own.name())))
            {
                let add = Statement::new(
                    format!("{kind} {} on {class}", own.name()),
                    format!("ALTER TABLE {table} ADD {element};"),
                );
                found.push(add.with_undo(format!("ALTER TABLE {table} DROP {kind} {}", own.text)));
            }
        }
        for sql in statements(create.tail) {
            let all = tokens(sql);
            if all.windows(2).any(|it| matches!(it, [word, own] if word.is("COLUMN") && own.name() == column)) {
                found.push(Statement::new(format!("settings of column {class}.{column}"), sql));
            }
        }
        // One that needs two dropped columns must follow both.
        self.own.after.retain(|it| !found.contains(it));
        self.own.after.extend(found);
    }
}
