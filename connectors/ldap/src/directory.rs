//! A connection to a directory: binding, paged searches, and errors.

use ldap3::adapters::{Adapter, EntriesOnly, PagedResults};
use ldap3::controls::ManageDsaIt;
use ldap3::{LdapConn, LdapError, LdapResult, Scope, SearchEntry};
use strongroom_api::Side;
use strongroom_api::connection::root_cause;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::endpoint::Endpoint;

/// The filter that matches every entry.
pub(crate) const ALL: &str = "(objectClass=*)";

/// Result codes.
pub(crate) const NO_SUCH_OBJECT: u32 = 32;
pub(crate) const ALREADY_EXISTS: u32 = 68;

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

    /// Visits the entries of the subtree that match a filter, page by page. Referrals are entries like any other.
    pub(crate) fn search(
        &mut self,
        filter: &str,
        attributes: &[&'static str],
        visit: &mut dyn FnMut(SearchEntry) -> Result<(), SourceError>,
    ) -> Result<LdapResult, SourceError> {
        let endpoint = &self.endpoint;
        let adapters: Vec<Box<dyn Adapter<'_, _, _>>> =
            vec![Box::new(EntriesOnly::new()), Box::new(PagedResults::new(endpoint.page_size))];
        let connection = self.connection.with_timeout(endpoint.timeout).with_controls(ManageDsaIt);
        let stream =
            connection.streaming_search_with(adapters, &endpoint.base, Scope::Subtree, filter, attributes.to_vec());
        let mut stream = stream.map_err(|error| lost(endpoint, &error))?;
        while let Some(entry) = stream.next().map_err(|error| lost(endpoint, &error))? {
            visit(SearchEntry::construct(entry))?;
        }
        Ok(stream.result())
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

/// Why an operation failed, if it did.
pub(crate) fn refusal(result: &LdapResult) -> Option<String> {
    (result.rc != 0).then(|| result.to_string())
}

fn lost(endpoint: &Endpoint, error: &LdapError) -> SourceError {
    SourceError::engine(Code::SourceLost, &endpoint.server, format!("the connection to the server was lost: {error}"))
        .advise("Look at the server's log, and check whether the port expects ldaps://. Then run the command again.")
}
