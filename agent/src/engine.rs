//! Which engine a URL means, how a URL is shown, and the source behind it.
//!
//! A URL may hold a password. It is shown through [`shown`] only. Nothing here speaks to a source; opening one only readies
//! what will.

use std::path::Path;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_platform::clock::Clock;
use url::Url;

use crate::files::FilesSource;
use crate::postgres::{PostgresOptions, PostgresSource, is_connection_string, redacted};
use crate::source::{Source, SourceError};
use crate::sqlite::SqliteSource;

/// An engine that a URL can mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// `postgres://`, and the other forms of a PostgreSQL connection string.
    Postgres,
    /// `sqlite:PATH`.
    Sqlite,
    /// `file:PATH`.
    Files,
}

impl Engine {
    /// The engine that a URL's scheme means, if it means one.
    pub fn of(url: &str) -> Option<Self> {
        if is_connection_string(url) {
            return Some(Self::Postgres);
        }
        match url.split_once(':')?.0 {
            "sqlite" => Some(Self::Sqlite),
            "file" => Some(Self::Files),
            _ => None,
        }
    }

    /// The word for it in requests to a group.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Postgres => "postgresql",
            Self::Sqlite => "sqlite",
            Self::Files => "files",
        }
    }

    /// Whether its URLs are nothing but a path behind the scheme, so that they hold no secret and no options.
    pub const fn has_paths(self) -> bool {
        matches!(self, Self::Sqlite | Self::Files)
    }
}

/// What reading all of a source needs beside it.
#[derive(Clone, Copy)]
pub struct Beside<'a> {
    /// A folder of the source's own, for copies that hold still.
    pub copies: &'a Path,
    /// The folder of whoever reads, which no snapshot of files holds.
    pub own: &'a Path,
}

/// The source behind a URL. Nothing is opened yet. `beside` is for whoever reads all of it; a PostgreSQL server is read as
/// `postgres` says.
pub fn open_source(
    url: &str,
    clock: &Arc<dyn Clock>,
    postgres: PostgresOptions,
    beside: Option<Beside<'_>>,
) -> Result<Box<dyn Source>, SourceError> {
    let engine = Engine::of(url);
    let engine = engine.ok_or_else(|| {
        SourceError::engine(Code::Usage, shown(url), "it is not the URL of a supported database or directory")
    })?;
    Ok(match engine {
        Engine::Postgres => Box::new(PostgresSource::new(url, postgres)?),
        Engine::Sqlite => {
            let source = SqliteSource::from_url(url, Arc::clone(clock))?;
            Box::new(if let Some(beside) = beside { source.with_copies_in(beside.copies) } else { source })
        }
        Engine::Files => {
            let source = FilesSource::from_url(url)?;
            Box::new(match beside {
                Some(beside) => source.with_copies_in(beside.copies).without(beside.own),
                None => source,
            })
        }
    })
}

/// The path behind the scheme of a URL. An absolute one begins with a single slash, so that it means the same behind a
/// scheme again.
pub(crate) fn path_in_url(rest: &str) -> &str {
    let mut path = rest.strip_prefix("//").unwrap_or(rest);
    while let Some(shorter) = path.strip_prefix('/').filter(|shorter| shorter.starts_with('/')) {
        path = shorter;
    }
    path
}

/// Whether the value of a parameter with this name may be a secret. `sslkey` is the path of a file.
pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name != "sslkey"
        && ["pass", "pwd", "secret", "token", "key", "credential", "sig"].iter().any(|word| name.contains(word))
}

/// A URL without its secrets.
pub fn shown(url: &str) -> String {
    match Engine::of(url) {
        Some(Engine::Postgres) => return redacted(url),
        Some(Engine::Sqlite | Engine::Files) => return url.to_owned(),
        None => {}
    }
    // An @ outside the login means that the password was not parsed as one.
    let is_clear = |parsed: &Url| !parsed[url::Position::BeforeHost..].contains('@');
    let Some(mut parsed) = Url::parse(url).ok().filter(is_clear) else {
        if !url.contains([':', '@', '=']) {
            return url.to_owned();
        }
        let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
        return format!("{scheme}:…");
    };
    if parsed.password().is_some() && parsed.set_password(Some("***")).is_err() {
        return format!("{}:…", parsed.scheme());
    }
    let pairs: Vec<(String, String)> = parsed.query_pairs().into_owned().collect();
    if pairs.iter().any(|(name, _)| is_secret_name(name)) {
        let mut query = parsed.query_pairs_mut();
        query.clear();
        for (name, value) in &pairs {
            query.append_pair(name, if is_secret_name(name) { "***" } else { value });
        }
        drop(query);
    }
    parsed.to_string()
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SystemClock;

    use super::*;

    #[test]
    fn a_password_is_never_shown() {
        for url in [
            "postgres://ann:s3cret@db/cmdb",
            "postgres:///cmdb?host=db&password=s3cret",
            "postgres://ann:s3cret@[broken",
            "postgresql://ann:s3cret@one,two/cmdb",
        ] {
            assert!(!shown(url).contains("s3cret"), "{url} became {}", shown(url));
        }
        assert_eq!(shown("postgres://ann@db:5433/cmdb"), "postgres://ann@db:5433/cmdb");
    }

    #[test]
    fn a_url_that_means_no_engine_is_refused_without_its_secrets() {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let refused = open_source("mysql://ann:s3cret@db/x", &clock, PostgresOptions::default(), None).err().unwrap();
        assert_eq!(refused.code(), Code::Usage);
        assert!(refused.to_string().contains("mysql://ann:***@db/x"), "{refused}");
    }
}
