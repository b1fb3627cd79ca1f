//! The URL of an Atlas server, or of the servers of a highly available installation.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strongroom_api::{HttpEndpoint, Parameters};
use strongroom_connector::source::SourceError;
use url::Url;

use crate::kerberos::Kerberos;

pub(crate) const FORM: &str = "atlas+https://USER@HOST:21443";

/// An Atlas installation.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// Its first server, whose address identifies it whichever is active.
    pub(crate) http: HttpEndpoint,
    pub(crate) standbys: Vec<Url>,
    /// How long another export or import is waited for.
    pub(crate) wait: Duration,
    pub(crate) reads_propagation: bool,
    pub(crate) uses_kerberos: bool,
    pub(crate) scratch_dir: PathBuf,
}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(&with_standby_parameter(url), FORM)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        http.base.set_path(parameters.url.path().trim_end_matches('/').trim_end_matches("/api/atlas"));
        let wait = parameters.duration("wait")?.unwrap_or(Duration::from_hours(1));
        let hosts = |text: &str| text.split(',').map(|host| on_host(&http.base, host.trim())).collect();
        let standbys = parameters.value("standby", "HOST:PORT, or several with commas", hosts)?.unwrap_or_default();
        let reads_propagation = !parameters.switch("skip_propagation")?;
        let keytab = parameters.path("keytab_file");
        let uses_kerberos = keytab.is_some();
        if let Some(keytab) = keytab {
            if http.user().is_some() || http.token_file().is_some() {
                let error = parameters.error("keytab_file can't be combined with a user or a token");
                return Err(error.advise("Remove them from the URL: the login is the keytab's first principal."));
            }
            http.use_authenticator(Arc::new(Kerberos::new(keytab, &parameters.url)));
            http.advise_on_login("Check that no proxy in front of Atlas drops its session cookie.");
        }
        parameters.finish()?;
        Ok(Self { http, standbys, wait, reads_propagation, uses_kerberos, scratch_dir: PathBuf::new() })
    }

    /// The addresses of all servers, sorted and separated by commas.
    pub(crate) fn servers(&self) -> String {
        let mut all: Vec<&str> =
            self.standbys.iter().chain([&self.http.base]).map(|it| it.as_str().trim_end_matches('/')).collect();
        all.sort_unstable();
        all.join(",")
    }
}

/// `base` on another host. The port stays unless `host` has one.
fn on_host(base: &Url, host: &str) -> Option<Url> {
    if host.is_empty() || host.contains(['/', '@', '?', '#']) {
        return None;
    }
    let mut url = Url::parse(&format!("{}://{host}{}", base.scheme(), base.path())).ok()?;
    if !host.contains(':') || host.ends_with(']') {
        url.set_port(base.port()).ok()?;
    }
    Some(url)
}

/// Turns `//one,other/` into `//one/?standby=other`, because a valid URL has one host.
pub(crate) fn with_standby_parameter(url: &str) -> String {
    let rewritten = || {
        let (scheme, rest) = url.split_once("://")?;
        let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let (first, others) = hosts.split_once(',').filter(|_| !tail.contains("standby="))?;
        let separator = if tail.contains('?') { '&' } else { '?' };
        Some(format!("{scheme}://{login}{}{tail}{separator}standby={}", first.trim(), others.replace(' ', "")))
    };
    rewritten().unwrap_or_else(|| url.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_hosts_share_the_scheme_the_path_and_by_default_the_port() {
        for url in ["u:a,b@one:21443, two,[::1]:443/x?wait=1", "one:21443/x/api/atlas?standby=two,[::1]:443"] {
            let endpoint = Endpoint::parse(&format!("atlas+https://{url}")).unwrap();
            assert_eq!(endpoint.http.place(), "https://one:21443/x");
            let standbys: Vec<&str> = endpoint.standbys.iter().map(Url::as_str).collect();
            assert_eq!(standbys, ["https://two:21443/x", "https://[::1]/x"]);
        }
        for url in ["one,", "one?standby=http://two", "one?standby=two:x", "u@one?keytab_file=k"] {
            assert!(Endpoint::parse(&format!("atlas+https://{url}")).is_err(), "{url}");
        }
    }
}
