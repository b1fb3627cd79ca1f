//! Deprecated wrappers around the connector registry.
#![expect(deprecated, reason = "the wrappers refer to each other")]

use std::path::Path;
use std::sync::Arc;

use strongroom_connector::ConnectOptions;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector_postgres::{PostgresOptions, PostgresSource};
use strongroom_connectors::builtin;
use strongroom_platform::clock::{Clock, SystemClock};

/// The engines of release 0.1.0.
#[deprecated(note = "use `Registry::find`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// SQLite.
    Sqlite,
    /// A directory tree.
    Files,
}

impl Engine {
    /// The engine of a URL.
    pub fn of(url: &str) -> Option<Self> {
        let word = builtin().find(url)?.engine();
        [Self::Postgres, Self::Sqlite, Self::Files].into_iter().find(|engine| engine.word() == word)
    }

    /// The engine's name.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Postgres => "postgresql",
            Self::Sqlite => "sqlite",
            Self::Files => "files",
        }
    }

    /// Whether the engine's URLs are local paths.
    pub const fn has_paths(self) -> bool {
        matches!(self, Self::Sqlite | Self::Files)
    }
}

/// The directories that a capture uses.
#[deprecated(note = "use `ConnectOptions`")]
#[derive(Clone, Copy)]
pub struct Beside<'a> {
    /// See [`ConnectOptions::scratch_dir`].
    pub copies: &'a Path,
    /// See [`ConnectOptions::own_dir`].
    pub own: &'a Path,
}

/// The source at a URL.
#[deprecated(note = "use `Connector::source`")]
pub fn open_source(
    url: &str,
    clock: &Arc<dyn Clock>,
    postgres: PostgresOptions,
    beside: Option<Beside<'_>>,
) -> Result<Box<dyn Source>, SourceError> {
    if Engine::of(url) == Some(Engine::Postgres) {
        return Ok(Box::new(PostgresSource::new(url, postgres)?));
    }
    let (scratch_dir, own_dir) = beside.map(|it| (it.copies.to_owned(), it.own.to_owned())).unzip();
    builtin()
        .for_url(url)?
        .source(url, &ConnectOptions { scratch_dir, own_dir, ..ConnectOptions::new(Arc::clone(clock)) })
}

impl crate::daemon::Settings {
    /// The options of a PostgreSQL source.
    #[deprecated(note = "use `Settings::connect_options`")]
    pub fn postgres(&self) -> PostgresOptions {
        (&self.connect_options(Arc::new(SystemClock))).into()
    }
}

/// A URL without its secrets.
#[deprecated(note = "use `Registry::redact`")]
pub fn shown(url: &str) -> String {
    builtin().redact(url)
}
