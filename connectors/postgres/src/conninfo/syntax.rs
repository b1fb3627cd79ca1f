//! Parses, prints and redacts connection strings.

use std::fmt::Write as _;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use strongroom_connector::redact::is_secret_name;

use super::Parameters;

/// Everything but the unreserved characters of RFC 3986.
const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Values in a query may also hold paths and lists.
const QUERY_VALUE: &AsciiSet = &COMPONENT.remove(b'/').remove(b',').remove(b':');

/// Parameters of the JDBC driver and their libpq names. Its others configure the driver, not the connection.
const JDBC_NAMES: [(&str, &str); 15] = [
    ("user", "user"),
    ("password", "password"),
    ("options", "options"),
    ("service", "service"),
    ("sslmode", "sslmode"),
    ("sslcert", "sslcert"),
    ("sslkey", "sslkey"),
    ("sslrootcert", "sslrootcert"),
    ("sslpassword", "sslpassword"),
    ("gssEncMode", "gssencmode"),
    ("channelBinding", "channel_binding"),
    ("requireAuth", "require_auth"),
    ("ApplicationName", "application_name"),
    ("connectTimeout", "connect_timeout"),
    ("targetServerType", "target_session_attrs"),
];

/// Whether a text is meant as a connection string of PostgreSQL.
pub fn is_connection_string(text: &str) -> bool {
    let is_keyword =
        |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    split_scheme(text).is_some() || text.split_once('=').is_some_and(|(name, _)| is_keyword(name.trim()))
}

/// Whether the scheme is JDBC's, and what follows its colon. A suffix such as `+psycopg2` names SQLAlchemy's driver.
fn split_scheme(text: &str) -> Option<(bool, &str)> {
    let jdbc = text.strip_prefix("jdbc:");
    let (scheme, rest) = jdbc.unwrap_or(text).split_once(':')?;
    let dialect = scheme.split('+').next()?;
    ["postgres", "postgresql"].iter().any(|name| name.eq_ignore_ascii_case(dialect)).then_some((jdbc.is_some(), rest))
}

pub(super) fn parse(text: &str) -> Result<Parameters, String> {
    let mut parameters = match split_scheme(text) {
        Some((false, rest)) => {
            url_parameters(rest.strip_prefix("//").ok_or("its scheme is not followed by //")?, false)?
        }
        Some((true, rest)) => url_parameters(rest.strip_prefix("//").unwrap_or(&format!("localhost/{rest}")), true)?,
        None => keyword_parameters(text)?,
    };
    parameters.retain(|_, value| !value.is_empty());
    Ok(parameters)
}

/// The login, if one precedes the first slash, and the rest. A password may hold a question mark.
fn split_login(rest: &str) -> (Option<&str>, &str) {
    let is_login = |login: &str| !login.contains('/') && !login.split(':').next().unwrap_or_default().contains('?');
    rest.split_once('@').filter(|(login, _)| is_login(login)).map_or((None, rest), |(login, rest)| (Some(login), rest))
}

fn url_parameters(rest: &str, is_jdbc: bool) -> Result<Parameters, String> {
    let mut parameters = Parameters::new();
    let (login, rest) = split_login(rest);
    if let Some(login) = login {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        parameters.extend([("user".into(), decode(user)?), ("password".into(), decode(password)?)]);
    }
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    if place.contains('@') {
        return Err("it has an @ in its host or database: write @ as %40, and / in a password as %2F".into());
    }
    let (hosts, database) = place.split_once('/').unwrap_or((place, ""));
    parameters.insert("dbname".into(), decode(database)?);
    let (hosts, ports): (Vec<&str>, Vec<&str>) = hosts.split(',').map(split_port).unzip();
    parameters.insert("host".into(), decode(&hosts.join(","))?);
    if ports.iter().any(|port| !port.is_empty()) {
        parameters.insert("port".into(), ports.join(","));
    }
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').or(is_jdbc.then_some((pair, ""))).ok_or("a parameter has no =")?;
        Ok((decode(name)?, decode(&if is_jdbc { value.replace('+', " ") } else { value.to_owned() })?))
    });
    let pairs = pairs.collect::<Result<Vec<_>, String>>()?;
    parameters.extend(if is_jdbc { jdbc_parameters(&pairs) } else { query_parameters(pairs) });
    Ok(parameters)
}

fn split_port(host: &str) -> (&str, &str) {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => host.split_once(':').unwrap_or((host, "")),
    }
}

/// The last value of a name counts, but repeated hosts and ports make a list, as in SQLAlchemy.
fn query_parameters(pairs: Vec<(String, String)>) -> Parameters {
    let mut parameters = Parameters::new();
    for (name, value) in pairs {
        match (name.as_str(), value.as_str()) {
            ("ssl", "true") | ("requiressl", "1") => _ = parameters.insert("sslmode".into(), "require".into()),
            ("ssl", "false") | ("requiressl", "0") => {}
            ("ssl", _) => _ = parameters.insert("sslmode".into(), value),
            ("host" | "hostaddr" | "port", _) => {
                parameters.entry(name).and_modify(|list| *list = format!("{list},{value}")).or_insert(value.clone());
            }
            _ => _ = parameters.insert(name, value),
        }
    }
    parameters
}

fn jdbc_parameters(pairs: &[(String, String)]) -> Parameters {
    let given = |wanted: &str| pairs.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    let mut parameters: Parameters =
        JDBC_NAMES.iter().filter_map(|(jdbc, libpq)| Some(((*libpq).to_owned(), given(jdbc)?.to_owned()))).collect();
    if matches!(given("ssl"), Some("" | "true")) {
        let is_unverified = given("sslfactory").is_some_and(|class| class.ends_with("NonValidatingFactory"));
        parameters.entry("sslmode".into()).or_insert(if is_unverified { "require" } else { "verify-full" }.into());
    }
    if let Some(kind) = parameters.get_mut("target_session_attrs") {
        *kind = match kind.as_str() {
            "master" => "primary".into(),
            "secondary" | "slave" => "standby".into(),
            "preferSecondary" | "preferSlave" => "prefer-standby".into(),
            "preferPrimary" => "any".into(),
            _ => kind.clone(),
        };
    }
    parameters
}

/// Reads `name=value` pairs. A value may be in single quotes, and a backslash escapes the next character.
fn keyword_parameters(text: &str) -> Result<Parameters, String> {
    let mut parameters = Parameters::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (name, tail) = rest.split_once('=').ok_or("a keyword is not followed by =")?;
        let tail = tail.trim_start();
        let is_quoted = tail.starts_with('\'');
        let mut characters = tail.strip_prefix('\'').unwrap_or(tail).chars();
        let mut value = String::new();
        loop {
            match characters.next() {
                Some('\\') => value.extend(characters.next()),
                Some('\'') if is_quoted => break,
                None if is_quoted => return Err("a quoted value has no closing quote".into()),
                Some(character) if is_quoted || !character.is_whitespace() => value.push(character),
                _ => break,
            }
        }
        if name.trim().contains(char::is_whitespace) {
            return Err("a keyword is not followed by =: put values that contain spaces in single quotes".into());
        }
        parameters.insert(name.trim().to_owned(), value);
        rest = characters.as_str().trim_start();
    }
    Ok(parameters)
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8().map_err(|_| "a percent-encoded value is not UTF-8")?;
    Ok(decoded.into_owned())
}

/// The URL of some parameters. A single host name stands in its usual place, and any other host in the query.
pub(super) fn url(parameters: &Parameters) -> String {
    let mut rest = parameters.clone();
    let encoded = |text: String| utf8_percent_encode(&text, COMPONENT).to_string();
    let mut url = "postgres://".to_owned();
    if rest.get("host").is_some_and(|host| encoded(host.clone()) == *host) {
        if let Some(user) = rest.remove("user") {
            let password = rest.remove("password").map(|password| format!(":{}", encoded(password)));
            let _ = write!(url, "{}{}@", encoded(user), password.unwrap_or_default());
        }
        url.extend(rest.remove("host"));
        if rest.get("port").is_some_and(|port| port.parse::<u16>().is_ok()) {
            url.extend(rest.remove("port").map(|port| format!(":{port}")));
        }
    }
    url.push('/');
    url.extend(rest.remove("dbname").map(encoded));
    for (at, (name, value)) in rest.into_iter().enumerate() {
        let separator = if at == 0 { '?' } else { '&' };
        let _ = write!(url, "{separator}{}={}", encoded(name), utf8_percent_encode(&value, QUERY_VALUE));
    }
    url
}

/// A connection string without its secrets. Of one that can't be read, no part is known to be harmless.
pub fn redacted(text: &str) -> String {
    let parsed = parse(text).ok().filter(|parameters| {
        let is_name = |name: &String| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let is_port = |port: &String| port.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
        parameters.keys().all(is_name) && parameters.get("port").is_none_or(is_port)
    });
    let Some(mut parameters) = parsed else { return "postgres://…".to_owned() };
    let Some((scheme, rest)) = split_scheme(text).and(text.split_once("://")) else {
        parameters.iter_mut().filter(|(name, _)| is_secret_name(name)).for_each(|(_, value)| *value = "***".into());
        return url(&parameters).replace("%2A%2A%2A", "***");
    };
    let (login, rest) = split_login(rest);
    let login =
        login.map(|login| login.split_once(':').map_or(format!("{login}@"), |(user, _)| format!("{user}:***@")));
    let masked = |pair: &str| match pair.split_once('=') {
        Some((name, _)) if is_secret_name(&percent_decode_str(name).decode_utf8_lossy()) => format!("{name}=***"),
        _ => pair.to_owned(),
    };
    let rest = rest.split_once('?').map_or(rest.to_owned(), |(place, query)| {
        format!("{place}?{}", query.split('&').map(masked).collect::<Vec<_>>().join("&"))
    });
    format!("{scheme}://{}{rest}", login.unwrap_or_default())
}
