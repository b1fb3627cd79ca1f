//! A connection to a directory: binding, paged searches, and errors.

use ldap3::controls::{Control, ControlType, PagedResults, RawControl};
use ldap3::{LdapConn, LdapError, LdapResult, Scope, SearchOptions, SearchResult};
use strongroom_api::Side;
use strongroom_api::connection::root_cause;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::dn::split;
use crate::endpoint::Endpoint;
use crate::wire::{Entry, Modification};

/// The filter that matches every entry.
pub(crate) const ALL: &str = "(objectClass=*)";

/// Result codes.
pub(crate) const UNDEFINED_ATTRIBUTE: u32 = 17;
pub(crate) const NO_SUCH_OBJECT: u32 = 32;
pub(crate) const INSUFFICIENT_ACCESS: u32 = 50;
pub(crate) const ALREADY_EXISTS: u32 = 68;

/// A search request.
#[derive(Clone, Copy)]
pub(crate) struct Search<'a> {
    pub(crate) base: &'a str,
    pub(crate) scope: Scope,
    pub(crate) filter: &'a str,
    pub(crate) attributes: &'a [&'a str],
    pub(crate) controls: &'a [RawControl],
}

impl<'a> Search<'a> {
    pub(crate) const fn entry(dn: &'a str, attributes: &'a [&'a str]) -> Self {
        Self { base: dn, scope: Scope::Base, filter: ALL, attributes, controls: &[] }
    }

    pub(crate) const fn subtree(base: &'a str, filter: &'a str, attributes: &'a [&'a str]) -> Self {
        Self { base, scope: Scope::Subtree, filter, attributes, controls: &[] }
    }
}

/// Receives an entry, and the connection for further requests about it.
pub(crate) type EntryVisitor<'a> = dyn FnMut(&mut Directory, Entry) -> Result<(), SourceError> + 'a;

pub(crate) struct Directory {
    pub(crate) endpoint: Endpoint,
    connection: LdapConn,
    side: Side,
}

impl Directory {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        let failed =
            |code, message: String, next: &str| SourceError::engine(code, &endpoint.server, message).advise(next);
        let connection =
            LdapConn::with_settings(endpoint.settings()?, &endpoint.server).map_err(|error| match &error {
                LdapError::Io { source } if source.kind() != std::io::ErrorKind::InvalidData => failed(
                    Code::SourceUnreachable,
                    format!("the server can't be reached: {source}"),
                    "Check the URL's scheme, host and port.",
                ),
                LdapError::Timeout { .. } => failed(
                    Code::SourceUnreachable,
                    "the server does not answer".to_owned(),
                    "Check the URL's scheme, host and port.",
                ),
                LdapError::LdapResult { result } => failed(
                    Code::SourceTls,
                    format!("the server refused StartTLS: {result}"),
                    "Configure a certificate on the server, or use its ldaps:// port.",
                ),
                _ => failed(
                    Code::SourceTls,
                    format!("failed to establish the TLS connection: {}", root_cause(&error)),
                    "Set ca_file in the URL to the server's CA, and use a host name that its certificate lists.",
                ),
            })?;
        let mut this = Self { endpoint: endpoint.clone(), connection, side };
        let password = endpoint.password.as_ref().filter(|password| !password.is_empty());
        let refusal = match (&endpoint.bind_dn, password) {
            (None, None) => None,
            // Servers take a bind without a password as anonymous.
            (Some(_), None) => Some("there is no password for bind_dn".to_owned()),
            (None, Some(_)) => Some("there is a password but no bind_dn".to_owned()),
            (Some(dn), Some(password)) => refusal(&this.call(|connection| connection.simple_bind(dn, password))?),
        };
        let next = "Check bind_dn in the URL, and the password in --password-file.";
        refusal.map_or(Ok(this), |why| Err(failed(Code::SourceLogin, format!("the login failed: {why}"), next)))
    }

    /// Runs one operation. Only a failure of the connection is an error.
    pub(crate) fn call(
        &mut self,
        operation: impl FnOnce(&mut LdapConn) -> ldap3::result::Result<LdapResult>,
    ) -> Result<LdapResult, SourceError> {
        operation(self.connection.with_timeout(self.endpoint.timeout)).map_err(|error| lost(&self.endpoint, &error))
    }

    pub(crate) fn modify(
        &mut self,
        dn: &str,
        changes: Vec<Modification<'_>>,
        controls: Vec<RawControl>,
    ) -> Result<LdapResult, SourceError> {
        self.call(|connection| with_controls(connection, controls).modify(dn, changes))
    }

    /// Renames or moves an entry.
    pub(crate) fn rename(
        &mut self,
        from: &str,
        to: &str,
        controls: Vec<RawControl>,
    ) -> Result<LdapResult, SourceError> {
        let (name, parent) = split(to);
        self.call(|connection| with_controls(connection, controls).modifydn(from, name, true, Some(parent)))
    }

    pub(crate) fn delete(&mut self, dn: &str, controls: Vec<RawControl>) -> Result<LdapResult, SourceError> {
        self.call(|connection| with_controls(connection, controls).delete(dn))
    }

    /// The result code of a comparison. Unlike a search, it reports an unknown attribute and missing access.
    pub(crate) fn compare(&mut self, dn: &str, attribute: &str, value: &str) -> Result<u32, SourceError> {
        Ok(self.call(|connection| connection.compare(dn, attribute, value).map(|result| result.0))?.rc)
    }

    /// Makes one search request, for at most `limit` entries unless that is 0.
    pub(crate) fn fetch(&mut self, search: Search<'_>, limit: i32) -> Result<(Vec<Entry>, LdapResult), SourceError> {
        let endpoint = &self.endpoint;
        let connection = with_controls(self.connection.with_timeout(endpoint.timeout), search.controls.to_vec());
        let SearchResult(found, result) = connection
            .with_search_options(SearchOptions::new().sizelimit(limit))
            .search(search.base, search.scope, search.filter, search.attributes)
            .map_err(|error| lost(endpoint, &error))?;
        let entries = found.into_iter().map(Entry::parse).collect::<Option<_>>().ok_or_else(|| {
            SourceError::engine(self.side.code(), &endpoint.server, "the server sent a malformed entry")
                .advise("Check the subtree with ldapsearch, and look at the server's log.")
        })?;
        Ok((entries, result))
    }

    /// The first entry that a search returns.
    pub(crate) fn first(&mut self, search: Search<'_>) -> Result<Option<Entry>, SourceError> {
        Ok(self.fetch(search, 1)?.0.pop())
    }

    /// Visits the entries that a search returns, page by page.
    pub(crate) fn search(
        &mut self,
        search: Search<'_>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<LdapResult, SourceError> {
        let mut cookie = Vec::new();
        loop {
            let mut controls = search.controls.to_vec();
            controls.push(PagedResults { size: self.endpoint.page_size, cookie }.into());
            let (entries, result) = self.fetch(Search { controls: &controls, ..search }, 0)?;
            entries.into_iter().try_for_each(|entry| visit(self, entry))?;
            let paging = result.ctrls.iter().find(|Control(kind, _)| matches!(kind, Some(ControlType::PagedResults)));
            cookie = paging.map_or_default(|Control(_, raw)| raw.parse::<PagedResults>().cookie);
            if cookie.is_empty() || result.rc != 0 {
                return Ok(result);
            }
        }
    }

    /// The error for a search that did not succeed.
    pub(crate) fn search_failed(&self, result: &LdapResult) -> SourceError {
        let subject = format!("{} at {}", self.endpoint.base, self.endpoint.server);
        SourceError::engine(
            self.side.code(),
            subject,
            format!("the search failed: {}", refusal(result).unwrap_or_default()),
        )
        .advise("Check the base DN in the URL, and that the login may read the subtree without a size or time limit.")
    }
}

fn with_controls(connection: &mut LdapConn, controls: Vec<RawControl>) -> &mut LdapConn {
    if controls.is_empty() { connection } else { connection.with_controls(controls) }
}

/// Why an operation failed, if it did.
pub(crate) fn refusal(result: &LdapResult) -> Option<String> {
    // Active Directory ends its messages with a line break and a NUL.
    (result.rc != 0).then(|| result.to_string().replace(char::is_control, ""))
}

fn lost(endpoint: &Endpoint, error: &LdapError) -> SourceError {
    SourceError::engine(Code::SourceLost, &endpoint.server, format!("the connection to the server was lost: {error}"))
        .advise("Look at the server's log, and check whether the port expects ldaps://. Then run the command again.")
}
