//! Splits SQLite's statements, whose catalog keeps them as the user wrote them.

/// The first words of a table constraint.
const CONSTRAINTS: [&str; 5] = ["constraint", "primary", "unique", "check", "foreign"];

/// The columns and constraints of a `CREATE TABLE` as their tokens, and then its options. Comments become spaces.
pub fn table_items(sql: &str) -> (Vec<Vec<&str>>, Vec<&str>) {
    let (mut depth, mut items, mut item) = (0_usize, Vec::new(), Vec::new());
    for token in tokens(sql).skip_while(|token| *token != "(") {
        match (token, depth) {
            ("(", 0) => {}
            ("," | ")", 1) => items.push(std::mem::take(&mut item)),
            _ if token.starts_with("--") || token.starts_with("/*") => item.push(" "),
            _ => item.push(token),
        }
        depth = (depth + usize::from(token == "(")).saturating_sub(usize::from(token == ")"));
    }
    (items, item)
}

/// Whether an item that starts with this word is a constraint, and not a column.
pub fn starts_constraint(word: &str) -> bool {
    CONSTRAINTS.iter().any(|it| it.eq_ignore_ascii_case(word))
}

/// A name without its quotes.
pub fn unquoted(name: &str) -> &str {
    name.trim_matches(['"', '`', '\'', '[', ']'])
}

/// Words, quoted texts, comments and single characters.
pub fn tokens(mut sql: &str) -> impl Iterator<Item = &str> {
    const ENCLOSED: [(&str, &str); 6] = [("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/")];
    std::iter::from_fn(move || {
        let first = sql.chars().next()?;
        let enclosed = ENCLOSED.iter().find_map(|(open, close)| {
            Some(sql.strip_prefix(open)?.find(close).map_or(sql.len(), |at| open.len() + at + close.len()))
        });
        let word = || sql.find(|it: char| !it.is_alphanumeric() && !"_$".contains(it)).unwrap_or(sql.len());
        let (token, rest) = sql.split_at(enclosed.unwrap_or_else(word).max(first.len_utf8()));
        sql = rest;
        Some(token)
    })
}
