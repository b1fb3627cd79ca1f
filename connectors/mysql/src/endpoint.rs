//! Parses a connection URL. The option file and the `MYSQL_*` variables fill in what it leaves open.

use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use strongroom_connector::redact::redact_url;
use strongroom_connector::source::SourceError;
use strongroom_connector::target::shell_word;
use strongroom_core::error::Code;
use url::Url;
use zeroize::Zeroizing;

use crate::option_file::{self, Settings};
use crate::tls::Tls;

const SCHEMES: [&str; 2] = ["mysql", "mariadb"];
const DEFAULT_PORT: u16 = 3306;

/// Where distributions put the server's socket.
const SOCKETS: [&str; 3] = ["/run/mysqld/mysqld.sock", "/var/lib/mysql/mysql.sock", "/tmp/mysql.sock"];

const PARAMETERS: [&str; 8] =
    ["user", "password", "socket", "ssl-mode", "ssl-ca", "ssl-cert", "ssl-key", "defaults-file"];

const VARIABLES: [(&str, &str); 4] =
    [("host", "MYSQL_HOST"), ("port", "MYSQL_TCP_PORT"), ("socket", "MYSQL_UNIX_PORT"), ("password", "MYSQL_PWD")];

const NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');
const PATH: &AsciiSet = &NAME.remove(b'/');

/// Where a server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    Tcp { host: String, port: u16 },
    Socket(PathBuf),
}

/// A database and the login for it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    scheme: String,
    pub(crate) address: Address,
    pub(crate) user: String,
    pub(crate) password: Option<Zeroizing<String>>,
    /// Whether the password was part of the URL, and so is stored with it.
    has_own_password: bool,
    pub(crate) database: String,
    pub(crate) tls: Tls,
    defaults_file: Option<PathBuf>,
}

/// Whether a URL is meant for this connector.
pub(crate) fn has_scheme(url: &str) -> bool {
    url.split_once(':').is_some_and(|(scheme, _)| SCHEMES.iter().any(|known| scheme.eq_ignore_ascii_case(known)))
}

impl Endpoint {
    /// A shell command that runs one of the server's client programs on this database. It prompts for the password.
    pub(crate) fn client_command(&self, program: &str) -> String {
        let word = |text: &str| shell_word(text.as_ref());
        let mut words = vec![
            program.to_owned(),
            match &self.address {
                Address::Tcp { host, port } => format!("--protocol=tcp --host={} --port={port}", word(host)),
                Address::Socket(path) => format!("--socket={}", shell_word(path)),
            },
        ];
        words.push(format!("--user={}", word(&self.user)));
        words.extend(self.password.is_some().then(|| "--password".to_owned()));
        words.extend(self.tls.files().map(|(name, path)| format!("--{name}={}", shell_word(path))));
        format!("{} -- {}", words.join(" "), word(&self.database))
    }

    /// Parses a URL. `password` applies unless the URL has one.
    pub(crate) fn parse(url: &str, password: Option<&Zeroizing<String>>) -> Result<Self, SourceError> {
        Self::parse_in(url, password, &|name| std::env::var(name).ok()).map_err(|message| {
            SourceError::engine(Code::Usage, redact_url(url), message).advise(
                "Give mysql://USER@HOST:PORT/DATABASE or mysql://USER@/DATABASE?socket=PATH, with special characters \
                 percent-encoded. docs/sources/mysql.md lists the parameters.",
            )
        })
    }

    fn parse_in(
        url: &str,
        password: Option<&Zeroizing<String>>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let (scheme, database, given) = split(url)?;
        let defaults_file = given.get("defaults-file").map(|path| absolute(path));
        let mut settings: Settings =
            VARIABLES.iter().filter_map(|(name, from)| Some(((*name).to_owned(), variable(from)?))).collect();
        let in_home = variable("HOME").map(|home| Path::new(&home).join(".my.cnf")).filter(|path| path.exists());
        if let Some(path) = defaults_file.clone().or(in_home) {
            let unreadable = |error| format!("the option file {} can't be read: {error}", path.display());
            settings.extend(option_file::read(&path).map_err(unreadable)?);
        }
        settings.extend(password.map(|password| ("password".to_owned(), password.to_string())));
        settings.extend(given.clone());
        Ok(Self {
            scheme,
            address: address(&given, &settings)?,
            user: settings.get("user").cloned().or_else(|| whoami::username().ok()).unwrap_or_default(),
            password: settings.get("password").cloned().map(Zeroizing::new),
            has_own_password: given.contains_key("password"),
            database,
            tls: Tls::new(&settings)?,
            defaults_file,
        })
    }

    /// The same login for another database.
    pub(crate) fn with_database(&self, database: &str) -> Self {
        Self { database: database.to_owned(), ..self.clone() }
    }

    /// Whether the connection stays on this host.
    pub(crate) fn is_local(&self) -> bool {
        match &self.address {
            Address::Socket(_) => true,
            Address::Tcp { host, .. } => {
                host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
            }
        }
    }

    /// A URL that means the same in any directory and environment. A password from an option file is not copied.
    pub(crate) fn stored_url(&self) -> String {
        let password = self.password.as_ref().filter(|_| self.has_own_password);
        let password = password.map_or_default(|it| format!(":{}", utf8_percent_encode(it, NAME)));
        let files = self.tls.files().chain(self.defaults_file.as_deref().map(|path| ("defaults-file", path)));
        let mut parameters: Vec<String> = files.map(|(name, path)| parameter(name, path)).collect();
        if self.tls.mode != crate::tls::Mode::Preferred {
            parameters.push(format!("ssl-mode={}", self.tls.mode_name()));
        }
        self.url(&self.scheme, &format!("{}{password}@", utf8_percent_encode(&self.user, NAME)), parameters)
    }

    /// The database's URL without a login.
    pub(crate) fn location(&self) -> String {
        self.url("mysql", "", Vec::new())
    }

    fn url(&self, scheme: &str, login: &str, mut parameters: Vec<String>) -> String {
        let server = match &self.address {
            Address::Tcp { .. } => self.address.to_string(),
            Address::Socket(path) => {
                parameters.insert(0, parameter("socket", path));
                "localhost".to_owned()
            }
        };
        let query = if parameters.is_empty() { String::new() } else { format!("?{}", parameters.join("&")) };
        format!("{scheme}://{login}{server}/{}{query}", utf8_percent_encode(&self.database, NAME))
    }
}

/// The URL without its password and TLS parameters.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url(&self.scheme, &format!("{}@", utf8_percent_encode(&self.user, NAME)), Vec::new()))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Tcp { host, port } => write!(f, "{host}:{port}"),
            Self::Socket(path) => write!(f, "{}", path.display()),
        }
    }
}

fn parameter(name: &str, path: &Path) -> String {
    format!("{name}={}", utf8_percent_encode(&path.to_string_lossy(), PATH))
}

fn absolute(path: &str) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.into())
}

/// The scheme, the database and the settings in a URL.
fn split(text: &str) -> Result<(String, String, Settings), String> {
    // The URL standard requires a host after a login.
    let has_no_host = text.split('/').nth(2).is_some_and(|authority| authority.ends_with('@'));
    let text = if has_no_host { text.replacen("@/", "@localhost/", 1) } else { text.to_owned() };
    let url = Url::parse(&text).map_err(|error| format!("it is not a valid URL: {error}"))?;
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let database = url.path().strip_prefix('/').filter(|name| !name.is_empty()).ok_or("it names no database")?;
    if database.contains(['/', '@']) || url.fragment().is_some() {
        return Err("the database name or the password contains a /, @ or # that is not percent-encoded".to_owned());
    }
    let host = url.host_str().filter(|_| !has_no_host).map(|host| decode(host.trim_matches(['[', ']'])));
    let parts = [
        ("user", Some(decode(url.username()))),
        ("password", url.password().map(decode)),
        ("host", host),
        ("port", url.port().map(|port| port.to_string())),
    ];
    let mut settings: Settings = parts
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value.filter(|it| !it.is_empty())?)))
        .collect();
    for pair in url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (given, value) = pair.split_once('=').unwrap_or((pair, ""));
        let plain = |name: &str| name.to_ascii_lowercase().replace(['-', '_'], "");
        let name = PARAMETERS.iter().find(|known| plain(known) == plain(given));
        let name = name.ok_or_else(|| format!("the parameter {given} is not one of {}", PARAMETERS.join(", ")))?;
        settings.insert((*name).to_owned(), decode(value));
    }
    Ok((url.scheme().to_owned(), decode(database), settings))
}

/// As in the `mysql` client, `localhost` without a port in the URL means a Unix socket, if there is one.
fn address(given: &Settings, settings: &Settings) -> Result<Address, String> {
    if let Some(socket) = given.get("socket") {
        return Ok(Address::Socket(absolute(socket)));
    }
    let host = settings.get("host").map_or("localhost", String::as_str);
    if host == "localhost" && !given.contains_key("port") {
        let usual = || SOCKETS.into_iter().find(|path| !settings.contains_key("port") && Path::new(path).exists());
        if let Some(socket) = settings.get("socket").map(String::as_str).or_else(usual) {
            return Ok(Address::Socket(absolute(socket)));
        }
    }
    let port = settings.get("port").map(|port| port.parse().map_err(|_| format!("{port} is not a port number")));
    Ok(Address::Tcp { host: host.to_owned(), port: port.transpose()?.unwrap_or(DEFAULT_PORT) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Endpoint, String> {
        Endpoint::parse_in(url, None, &|_| None)
    }

    #[test]
    fn a_stored_url_is_explicit_and_stable() {
        for (url, stored) in [
            ("mysql://ann@db/cmdb", "mysql://ann@db:3306/cmdb"),
            ("MariaDB://ann:p%40ss@[::1]:3307/a%20b", "mariadb://ann:p%40ss@[::1]:3307/a%20b"),
            ("mysql://ann@/cmdb?socket=/s/a+b", "mysql://ann@localhost/cmdb?socket=/s/a%2Bb"),
            ("mysql://db/c?user=ann&sslMode=REQUIRED", "mysql://ann@db:3306/c?ssl-mode=required"),
            ("mysql://ann@db/c?ssl_ca=/ca", "mysql://ann@db:3306/c?ssl-ca=/ca&ssl-mode=verify-ca"),
        ] {
            assert_eq!(parse(url).unwrap().stored_url(), stored);
            assert_eq!(parse(stored).unwrap().stored_url(), stored);
        }
    }

    #[test]
    fn the_url_beats_the_option_file_which_beats_the_environment() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(".my.cnf"), "[client]\nuser=file\npassword=s3cret\nhost=filehost\n").unwrap();
        let variable = |name: &str| match name {
            "HOME" => Some(home.path().display().to_string()),
            "MYSQL_HOST" | "MYSQL_PWD" => Some("other".to_owned()),
            "MYSQL_TCP_PORT" => Some("4000".to_owned()),
            _ => None,
        };
        let endpoint = Endpoint::parse_in("mysql://ann@/cmdb", None, &variable).unwrap();
        assert_eq!(endpoint.stored_url(), "mysql://ann@filehost:4000/cmdb");
        assert_eq!(endpoint.password.unwrap().as_str(), "s3cret");
    }

    #[test]
    fn bad_urls_are_refused_with_the_reason() {
        for (url, reason) in [
            ("mysql://ann@db", "names no database"),
            ("mysql://ann@db:x/c", "not a valid URL"),
            ("mysql://ann@db/c/", "percent-encoded"),
            ("mysql://ann@db/c?tls=1", "parameter tls"),
            ("mysql://ann@db/c?ssl-mode=maybe", "ssl-mode=maybe"),
            ("mysql://ann@db/c?ssl-mode=verify-ca", "needs ssl-ca"),
            ("mysql://ann@db/c?ssl-cert=/c", "together"),
            ("mysql://ann@db/c?defaults-file=/no/such/file", "can't be read"),
        ] {
            let error = parse(url).err().unwrap();
            assert!(error.contains(reason), "{url}: {error}");
        }
    }
}
