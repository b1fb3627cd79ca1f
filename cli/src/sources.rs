//! Opens sources and targets by URL, through the connector registry.

pub(crate) mod servers;

use std::path::Path;
use std::sync::{Arc, LazyLock};

use strongroom_backup::profile::{ProfileChoice, ProfiledSource};
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Finding, Inspection, Source};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector, Registry};
use strongroom_coordinator::state::registry::sources::Engine;
use strongroom_core::error::Code;
use strongroom_platform::clock::{Clock, SystemClock};

use crate::args::Restore;
use crate::failure::{Attempt as _, Failure};
use crate::passphrase::first_line_of_file;

/// The built-in connectors.
pub(crate) static CONNECTORS: LazyLock<Registry> = LazyLock::new(strongroom_connectors::builtin);

/// A URL without its secrets.
pub(crate) fn shown(url: &str) -> String {
    CONNECTORS.redact(url)
}

/// The connector for a URL.
pub(crate) fn engine(url: &str) -> Result<&'static dyn Connector, Failure> {
    CONNECTORS.for_url(url).attempt(|| "the URL can't be used")
}

/// An engine as the coordinator records it.
pub(crate) fn of_group(connector: &dyn Connector) -> Engine {
    Engine::named(connector.engine())
}

/// Whether a text is meant as a URL and not as a source's name.
pub(crate) fn is_url(text: &str) -> bool {
    text.contains(':') || CONNECTORS.find(text).is_some()
}

/// The URL in the form in which it is stored.
pub(crate) fn absolute(url: &str) -> Result<String, Failure> {
    engine(url)?.resolve(url).attempt(|| "the source's URL can't be used")
}

/// Problems that can be seen without connecting.
pub(crate) fn warnings(url: &str) -> Vec<String> {
    CONNECTORS.find(url).map(|connector| connector.warnings(url)).unwrap_or_default()
}

/// The options with which a source is opened.
pub(crate) fn options(password: Option<&str>, clock: &Arc<dyn Clock>, pg_dump: Option<&Path>) -> ConnectOptions {
    let tools = pg_dump.iter().map(|path| ("pg_dump".to_owned(), path.to_path_buf())).collect();
    let password = password.map(|text| text.to_owned().into());
    ConnectOptions { password, tools, ..ConnectOptions::new(Arc::clone(clock)) }
}

/// The source at a URL, with default options.
pub(crate) fn source(url: &str, password: Option<&str>, clock: &Arc<dyn Clock>) -> Result<Box<dyn Source>, Failure> {
    open(url, &options(password, clock, None))
}

/// The source at a URL.
pub(crate) fn open(url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, Failure> {
    engine(url)?.source(url, options).attempt(|| format!("the source {} can't be used", shown(url)))
}

/// Inspects a source as its next backup will see it.
pub(crate) fn inspect(
    url: &str,
    password: Option<&str>,
    clock: &Arc<dyn Clock>,
    profile: ProfileChoice,
    pg_dump: Option<&Path>,
) -> Result<Inspection, Failure> {
    let source = ProfiledSource::new(open(url, &options(password, clock, pg_dump))?, profile);
    source.inspect().attempt(|| format!("can't inspect {}", shown(url)))
}

fn login(options: &Restore) -> Result<ConnectOptions, Failure> {
    let role = options.choices.role.clone();
    if role.is_some() && !engine(&options.to)?.has_roles() {
        return Err(
            Failure::new(Code::Usage, format!("{} has no roles", shown(&options.to))).advise("Leave --role out.")
        );
    }
    let password = options.password_file.as_deref().map(first_line_of_file).transpose()?;
    Ok(ConnectOptions { password, role, ..ConnectOptions::new(Arc::new(SystemClock)) })
}

/// The target of a full restore.
pub(crate) fn target(options: &Restore) -> Result<Box<dyn Target>, Failure> {
    let url = &options.to;
    engine(url)?.target(url, &login(options)?).attempt(|| format!("the target {} can't be used", shown(url)))
}

/// The target of a partial restore.
pub(crate) fn live(options: &Restore) -> Result<Box<dyn LiveTarget>, Failure> {
    let url = &options.to;
    engine(url)?.live_target(url, &login(options)?).attempt(|| format!("the target {} can't be used", shown(url)))
}

/// Counts the foreign key violations of a restored target. `counted` is what its load has counted.
pub(crate) fn broken_references(url: &str, counted: Option<u64>) -> (Option<u64>, Vec<Finding>) {
    match CONNECTORS.find(url).map_or(Ok(None), |connector| connector.broken_references(url)) {
        Ok(Some(broken)) => (Some(broken.count), broken.findings),
        Ok(None) => (counted, Vec::new()),
        Err(error) => {
            let message = format!("what was restored is in place, but its references could not be checked: {error}");
            (None, vec![Finding::warning(shown(url), message)])
        }
    }
}

/// A word of a command line without its secrets.
pub(crate) fn shown_word(word: &str) -> String {
    match word.split_once('=') {
        Some((option, value)) if option.starts_with("--") => format!("{option}={}", shown_word(value)),
        _ if CONNECTORS.find(word).is_some() || word.contains("://") => shown(word),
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
    let stem = CONNECTORS.find(url).map_or("", |connector| connector.default_name(url));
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
        assert!(warnings("postgres://db.example/a?sslmode=disable")[0].contains("disables TLS"));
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
