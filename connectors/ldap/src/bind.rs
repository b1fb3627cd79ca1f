//! Tests a login at a directory.

use strongroom_api::{Parameters, Side};
use strongroom_connector::source::SourceError;

use crate::directory::Directory;
use crate::endpoint::Endpoint;

/// A directory server at which logins are tested.
pub struct BindTarget(Endpoint);

impl BindTarget {
    /// Parses a URL like that of a source. The base DN is optional.
    pub fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, "ldaps://HOST")?;
        if !["ldap", "ldaps"].contains(&parameters.url.scheme()) {
            return Err(parameters.error("it is not an LDAP URL").advise("Start it with ldaps:// or ldap://."));
        }
        // An endpoint requires a base DN, which a bind does not use.
        if parameters.url.path().len() <= 1 {
            parameters.url.set_path("/o=");
        }
        Endpoint::parse(parameters.url.as_str()).map(Self)
    }

    /// Its scheme, host and port.
    pub fn server(&self) -> &str {
        &self.0.server
    }

    /// Problems that the URL shows, such as a connection without TLS.
    pub fn warnings(&self) -> Vec<String> {
        self.0.warnings()
    }

    /// Makes one simple bind. An empty password is refused, because servers would accept it as anonymous.
    pub fn bind(&self, dn: &str, password: &str) -> Result<(), SourceError> {
        let mut endpoint = self.0.clone();
        (endpoint.bind_dn, endpoint.password) = (Some(dn.to_owned()), Some(password.to_owned().into()));
        Directory::connect(&endpoint, Side::Source).map(drop)
    }
}
