//! Replaces the login or the database in the URL of a database server.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The parts of `SCHEME://LOGIN@HOSTS/DATABASE?PARAMETERS`. A general URL parser would refuse a list of hosts.
pub struct ServerUrl<'a> {
    scheme: &'a str,
    login: Option<String>,
    hosts: &'a str,
    database: String,
    parameters: Vec<&'a str>,
}

fn encoded(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}

impl<'a> ServerUrl<'a> {
    /// Splits a URL; `None` if it names no server.
    pub fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) =
            authority.rsplit_once('@').map_or((None, authority), |(login, hosts)| (Some(login), hosts));
        let parameters = query.split('&').filter(|it| !it.is_empty()).collect();
        Some(Self { scheme, login: login.map(str::to_owned), hosts, database: database.to_owned(), parameters })
    }

    fn without(mut self, names: &[&str]) -> Self {
        self.parameters.retain(|it| !it.split_once('=').is_some_and(|(name, _)| names.contains(&name)));
        self
    }

    /// The same with another user, and without a password.
    #[must_use]
    pub fn with_user(self, user: &str) -> Self {
        Self { login: Some(encoded(user)), ..self.without(&["user", "password"]) }
    }

    /// The same with another password.
    #[must_use]
    pub fn with_password(self, password: &str) -> Self {
        let user = self.login.as_deref().and_then(|login| login.split(':').next()).unwrap_or_default();
        Self { login: Some(format!("{user}:{}", encoded(password))), ..self.without(&["password"]) }
    }

    /// The same with another database.
    #[must_use]
    pub fn with_database(self, database: &str) -> Self {
        Self { database: encoded(database), ..self.without(&["dbname"]) }
    }
}

impl std::fmt::Display for ServerUrl<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { scheme, login, hosts, database, parameters } = self;
        let login = login.as_ref().map_or_default(|it| format!("{it}@"));
        let separator = if parameters.is_empty() { "" } else { "?" };
        write!(out, "{scheme}://{login}{hosts}/{database}{separator}{}", parameters.join("&"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_replaced_part_changes() {
        let url = || ServerUrl::parse("postgres://backup:s%40@a:1,b:2/netbox?password=x&sslmode=require").unwrap();
        assert_eq!(url().with_user("a b@c").to_string(), "postgres://a%20b%40c@a:1,b:2/netbox?sslmode=require");
        assert_eq!(url().with_password("p/?").to_string(), "postgres://backup:p%2F%3F@a:1,b:2/netbox?sslmode=require");
        assert_eq!(
            url().with_database("day_1").to_string(),
            "postgres://backup:s%40@a:1,b:2/day_1?password=x&sslmode=require"
        );
        assert!(ServerUrl::parse("sqlite:/tmp/a.db").is_none());
    }
}
