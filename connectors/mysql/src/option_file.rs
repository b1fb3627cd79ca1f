//! Reads the client settings of a MySQL option file, such as `~/.my.cnf`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The groups that apply to Strongroom.
const GROUPS: [&str; 4] = ["client", "client-server", "client-mariadb", "strongroom"];

/// The limit on nested `!include` directives.
const DEPTH_MAX: usize = 10;

/// Settings by name, with dashes for underscores. A setting without a value is empty.
pub(crate) type Settings = BTreeMap<String, String>;

/// Reads a file and those that it includes. The last occurrence of a setting wins.
pub(crate) fn read(path: &Path) -> io::Result<Settings> {
    let mut settings = Settings::new();
    read_into(path, 0, &mut settings)?;
    Ok(settings)
}

fn read_into(path: &Path, depth: usize, settings: &mut Settings) -> io::Result<()> {
    if depth > DEPTH_MAX {
        return Err(io::Error::other("its !include directives are nested too deeply"));
    }
    let content = std::fs::read(path)?;
    let mut applies = false;
    for line in String::from_utf8_lossy(&content).lines().map(str::trim) {
        if let Some(directory) = line.strip_prefix("!includedir") {
            let mut files: Vec<PathBuf> = std::fs::read_dir(directory.trim())?.flatten().map(|it| it.path()).collect();
            files.retain(|file| file.extension().is_some_and(|extension| extension == "cnf"));
            files.sort();
            files.iter().try_for_each(|file| read_into(file, depth + 1, settings))?;
        } else if let Some(file) = line.strip_prefix("!include") {
            read_into(Path::new(file.trim()), depth + 1, settings)?;
        } else if let Some((group, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            applies = GROUPS.contains(&group.trim().to_ascii_lowercase().as_str());
        } else if applies && !line.is_empty() && !line.starts_with(['#', ';']) {
            let line = without_comment(line);
            let (name, value) = line.split_once('=').unwrap_or((line, ""));
            let name = name.trim().to_ascii_lowercase().replace('_', "-");
            settings.insert(name.trim_start_matches("loose-").to_owned(), unquote(value.trim()));
        }
    }
    Ok(())
}

/// A line up to its first `#` outside quotes.
fn without_comment(line: &str) -> &str {
    let (mut quote, mut is_escaped) = (None, false);
    for (at, c) in line.char_indices() {
        match c {
            '#' if quote.is_none() => return line.get(..at).unwrap_or(line),
            '\'' | '"' if !is_escaped && quote.is_none() => quote = Some(c),
            _ if !is_escaped && quote == Some(c) => quote = None,
            _ => {}
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    line
}

fn unquote(value: &str) -> String {
    let inner = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    let (mut out, mut chars) = (String::new(), inner.unwrap_or(value).chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('n') => out.push('\n'),
            Some('t') => out.push('\t'),
            Some('r') => out.push('\r'),
            Some('b') => out.push('\u{8}'),
            Some('s') => out.push(' '),
            Some(literal @ ('\\' | '"' | '\'')) => out.push(literal),
            other => out.extend(std::iter::once('\\').chain(other)),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_groups_quotes_comments_and_includes_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let (main, more) = (directory.path().join("my.cnf"), directory.path().join("more.cnf"));
        std::fs::write(&more, "[strongroom]\nuser=backup").unwrap();
        let text = format!(
            "[mysqld]\nport=1\n[Client]\nuser = ann # a comment\npassword=\"a#b\\\"c\\sd\\q\"\n; off\nloose_ssl_ca=/ca\nssl\n\
             !include {}\n",
            more.display()
        );
        std::fs::write(&main, text).unwrap();
        let settings = read(&main).unwrap();
        let found: Vec<_> = settings.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(found, [("password", "a#b\"c d\\q"), ("ssl", ""), ("ssl-ca", "/ca"), ("user", "backup")]);
    }

    #[test]
    fn a_file_that_includes_itself_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("!include {}", file.path().display())).unwrap();
        assert!(read(file.path()).unwrap_err().to_string().contains("nested"));
    }
}
