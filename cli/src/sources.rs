//! Sources and targets as command lines name them: by URL, with what to do about one that means nothing.

pub(crate) mod servers;

use std::path::Path;
use std::sync::Arc;

use strongroom_agent::engine::{Beside, Engine, open_source};
use strongroom_agent::files::{FilesLocation, FilesTarget};
use strongroom_agent::live::LiveTarget;
use strongroom_agent::postgres::{Endpoint, PostgresLive, PostgresOptions, PostgresTarget, resolve};
use strongroom_agent::profile::{ProfileChoice, ProfiledSource};
use strongroom_agent::source::{Finding, Inspection, Severity, Source};
use strongroom_agent::sqlite::{SqliteLive, SqliteLocation, SqliteTarget, broken_references as broken_in_sqlite};
use strongroom_agent::target::Target;
use strongroom_coordinator::state::sources::Engine as GroupEngine;
use strongroom_core::error::Code;
use strongroom_platform::clock::Clock;

use crate::args::Restore;
use crate::failure::{Attempt as _, Failure};
use crate::passphrase::first_line_of_file;

/// A URL without its secrets.
pub(crate) use strongroom_agent::engine::shown;

/// The engine that a URL means.
pub(crate) fn engine(url: &str) -> Result<Engine, Failure> {
    Engine::of(url).ok_or_else(|| {
        Failure::new(Code::Usage, format!("{} is not the URL of a supported database or directory", shown(url)))
            .advise("Give postgres://USER@HOST/DATABASE, sqlite:PATH or file:PATH.")
    })
}

/// An engine as the group knows it.
pub(crate) const fn of_group(engine: Engine) -> GroupEngine {
    match engine {
        Engine::Postgres => GroupEngine::PostgreSql,
        Engine::Sqlite => GroupEngine::Sqlite,
        Engine::Files => GroupEngine::Files,
    }
}

/// Whether a text is meant as a URL and not as a source's name.
pub(crate) fn is_url(text: &str) -> bool {
    text.contains(':') || Engine::of(text).is_some()
}

/// The URL as it is kept: a relative path, or what the environment fills in, would mean something else to a service.
pub(crate) fn absolute(url: &str) -> Result<String, Failure> {
    let what = || "the source's URL can't be used";
    let (scheme, path) = match engine(url)? {
        Engine::Postgres => return resolve(url).attempt(what),
        Engine::Sqlite => ("sqlite", SqliteLocation::parse(url).attempt(what)?.path().to_owned()),
        Engine::Files => ("file", FilesLocation::parse(url).attempt(what)?.path().to_owned()),
    };
    let path = std::path::absolute(path).attempt(|| format!("{url} leads nowhere"))?;
    Ok(format!("{scheme}:{}", path.display()))
}

/// What can be told of a source from its URL, without a word to it: files that are not there, and a connection that
/// others can listen to.
pub(crate) fn warnings(url: &str) -> Vec<String> {
    let missing = |file: &Path| format!("{} is not there; backups fail until it is", file.display());
    match Engine::of(url) {
        Some(Engine::Sqlite) => {
            let location = SqliteLocation::parse(url).ok().filter(|location| !location.path().exists());
            location.iter().map(|location| missing(location.path())).collect()
        }
        Some(Engine::Postgres) => {
            let Ok(endpoint) = Endpoint::parse(url, None) else { return Vec::new() };
            let exposed = "the URL does without TLS: whoever is on the way to the server can read the records and change \
                           them. Leave sslmode out, or better give sslmode=verify-full";
            let exposed = endpoint.shuns_tls().then(|| exposed.to_owned());
            endpoint.missing_file().map(missing).into_iter().chain(exposed).collect()
        }
        Some(Engine::Files) | None => Vec::new(),
    }
}

/// The source behind a URL. Nothing is opened yet.
pub(crate) fn source(url: &str, password: Option<&str>, clock: &Arc<dyn Clock>) -> Result<Box<dyn Source>, Failure> {
    open(url, password, clock, None, None)
}

/// Looks at a source as its next backup will, with the `pg_dump` that this will use.
pub(crate) fn inspect(
    url: &str,
    password: Option<&str>,
    clock: &Arc<dyn Clock>,
    profile: ProfileChoice,
    pg_dump: Option<&Path>,
) -> Result<Inspection, Failure> {
    let source = ProfiledSource::new(open(url, password, clock, pg_dump, None)?, profile);
    source.inspect().attempt(|| format!("can't inspect {}", shown(url)))
}

/// The same source for whoever reads all of it.
pub(crate) fn source_beside(
    url: &str,
    password: Option<&str>,
    clock: &Arc<dyn Clock>,
    pg_dump: Option<&Path>,
    beside: Beside<'_>,
) -> Result<Box<dyn Source>, Failure> {
    open(url, password, clock, pg_dump, Some(beside))
}

fn open(
    url: &str,
    password: Option<&str>,
    clock: &Arc<dyn Clock>,
    pg_dump: Option<&Path>,
    beside: Option<Beside<'_>>,
) -> Result<Box<dyn Source>, Failure> {
    engine(url)?;
    let postgres = PostgresOptions { pg_dump: pg_dump.map(Path::to_owned), ..postgres_options(password) };
    let opened = open_source(url, clock, postgres, beside);
    opened.attempt(|| format!("the source {} can't be used", shown(url)))
}

/// The engine, the URL and the login of the target that a restore names.
fn target_of(options: &Restore) -> Result<(Engine, String, PostgresOptions), Failure> {
    let (engine, url) = (engine(&options.to)?, &options.to);
    let password = options.password_file.as_deref().map(first_line_of_file).transpose()?;
    let login = PostgresOptions {
        role: options.choices.role.clone(),
        ..postgres_options(password.as_ref().map(|text| text.as_str()))
    };
    match engine {
        Engine::Postgres => {
            Ok((engine, resolve(url).attempt(|| format!("the target {} can't be used", shown(url)))?, login))
        }
        _ if login.role.is_some() => {
            Err(Failure::new(Code::Usage, format!("{url} has no roles")).advise("Leave --role out."))
        }
        _ => Ok((engine, url.clone(), login)),
    }
}

/// The target of a whole restore. Nothing is opened yet.
pub(crate) fn target(options: &Restore, clock: &Arc<dyn Clock>) -> Result<Box<dyn Target>, Failure> {
    let (engine, url, login) = target_of(options)?;
    let (url, what) = (&url, || format!("the target {} can't be used", shown(&url)));
    Ok(match engine {
        Engine::Postgres => Box::new(PostgresTarget::new(url, login).attempt(what)?),
        Engine::Sqlite => Box::new(SqliteTarget::from_url(url, Arc::clone(clock)).attempt(what)?),
        Engine::Files => Box::new(FilesTarget::from_url(url).attempt(what)?),
    })
}

/// The target of a partial restore. Nothing is opened yet.
pub(crate) fn live(options: &Restore) -> Result<Box<dyn LiveTarget>, Failure> {
    let (engine, url, login) = target_of(options)?;
    let (url, what) = (&url, || format!("the target {} can't be used", shown(&url)));
    Ok(match engine {
        Engine::Postgres => Box::new(PostgresLive::new(url, &login).attempt(what)?),
        Engine::Sqlite => Box::new(SqliteLive::from_url(url).attempt(what)?),
        Engine::Files => {
            return Err(Failure::new(Code::Usage, format!("single entries can't be restored into {}", shown(url)))
                .advise("Restore the whole tree into an empty folder, and take from it what is needed."));
        }
    })
}

/// What a PostgreSQL source is told beside its URL.
pub(crate) fn postgres_options(password: Option<&str>) -> PostgresOptions {
    PostgresOptions { password: password.map(str::to_owned), ..PostgresOptions::default() }
}

/// References of a restored database that lead nowhere, as its own engine counts them. What can't be counted is told in
/// findings: it says nothing about the restore. `counted` is what the target counted during verification.
pub(crate) fn broken_references(url: &str, counted: Option<u64>) -> (Option<u64>, Vec<Finding>) {
    match Engine::of(url) {
        Some(Engine::Sqlite) => {}
        Some(Engine::Files) => return (Some(0), Vec::new()),
        _ => return (counted, Vec::new()),
    }
    match SqliteLocation::parse(url).and_then(|location| broken_in_sqlite(&location)) {
        Ok(broken) => (Some(broken.count), broken.findings),
        Err(error) => {
            let message = format!("what was restored is in place, but its references could not be checked: {error}");
            (None, vec![Finding { severity: Severity::Warning, subject: shown(url), message }])
        }
    }
}

/// A word of a command line without its secrets.
pub(crate) fn shown_word(word: &str) -> String {
    match word.split_once('=') {
        Some((option, value)) if option.starts_with("--") => format!("{option}={}", shown_word(value)),
        _ if Engine::of(word).is_some() || word.contains("://") => shown(word),
        _ => word.to_owned(),
    }
}

/// A message without the secrets of this process's command line, for messages that quote an argument whatever it is.
pub(crate) fn without_secrets(message: &str) -> String {
    let words = std::env::args_os().filter_map(|word| word.into_string().ok());
    let secrets =
        words.map(|word| (shown_word(&word), word)).filter(|(shown, _)| shown.contains("***") || shown.contains('…'));
    secrets.fold(message.to_owned(), |message, (shown, word)| message.replace(&word, &shown))
}

/// The name that a source gets when nobody gives it one: that of its database.
pub(crate) fn derived_name(url: &str) -> String {
    let path = url.split_once(':').map_or(url, |(_, rest)| rest);
    let has_path = Engine::of(url).is_some_and(Engine::has_paths);
    let path = if has_path { path.trim_end_matches('/') } else { path.split(['?', '#']).next().unwrap_or(path) };
    let last = path.rsplit('/').next().unwrap_or_default();
    let stem = if url.starts_with("sqlite:") { last.rsplit_once('.').map_or(last, |(stem, _)| stem) } else { last };
    let kept: String =
        stem.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' }).collect();
    let trimmed = kept.trim_matches(['-', '.']);
    if trimmed.is_empty() { "source".to_owned() } else { trimmed.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_url_lets_foresee_is_told() {
        assert!(warnings("postgres://db.example/a?sslmode=disable")[0].contains("does without TLS"));
        assert!(warnings("postgres://db.example/a?sslmode=require&sslrootcert=/no/ca.pem")[0].contains("/no/ca.pem"));
        assert!(warnings("sqlite:/no/such.db")[0].contains("/no/such.db"));
        for url in ["postgres://db.example/a", "postgres://localhost/a?sslmode=disable", "file:/no/such"] {
            assert_eq!(warnings(url), Vec::<String>::new(), "{url}");
        }
    }

    #[test]
    fn a_source_is_called_after_its_database() {
        for (url, name) in [
            ("postgres://ann@db/cmdb?x=/y", "cmdb"),
            ("sqlite:/var/lib/it top.db", "it-top"),
            ("postgres://db", "db"),
            ("sqlite:/", "source"),
            ("file:/srv/netbox/media/", "media"),
            ("file:/etc/net.d", "net.d"),
        ] {
            assert_eq!(derived_name(url), name, "{url}");
        }
    }
}
