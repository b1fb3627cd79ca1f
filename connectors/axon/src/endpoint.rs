//! The URL of an Axon server, and its login.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;
use strongroom_api::{Authenticator, Credentials, HttpClient, HttpEndpoint, Parameters, Request};
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::facets::{BY, EMBEDDED, MAIN};

pub(crate) const FORM: &str = "axon+https://USER@HOST:9443";

/// A server, and what to capture of it.
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    /// The default facets and the added ones.
    pub(crate) facets: BTreeSet<String>,
    /// Further fields, each with its facet.
    pub(crate) fields: Vec<(String, String)>,
    /// Facets, relationship classes, and fields as `FACET.field`.
    pub(crate) excluded: BTreeSet<String>,
    pub(crate) page_size: u64,
}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, FORM)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        http.base.set_path(parameters.url.path());
        if http.token_file().is_none() {
            if http.user().is_none() {
                let next = format!("Write it as {FORM}, with %40 for an @ in the user's name.");
                return Err(parameters.error("the URL has no user").advise(next));
            }
            http.use_authenticator(Arc::new(LoginCheck));
            http.advise_on_login("Check the user in the URL, and the password in --password-file.");
        }
        let added = |text: &str| list(text, |it| name(it).filter(|it| !it.contains(BY) && !EMBEDDED.contains(&&**it)));
        let added =
            parameters.value("facets", "ids of facets other than ROLE and FIELD, as in POLICY,PROCESS", added)?;
        let facets: BTreeSet<String> = MAIN.map(str::to_owned).into_iter().chain(added.unwrap_or_default()).collect();
        let is_facet = |name: &str| facets.contains(name) || EMBEDDED.contains(&name);
        let field = |text: &str| {
            let (facet, field) = text.split_once('.').filter(|(_, field)| !field.is_empty())?;
            Some((name(facet).filter(|it| is_facet(it))?, field.to_owned()))
        };
        let expected = "fields of captured facets, as in GLOSSARY.Steward,SYSTEM.CostCentre";
        let fields = parameters.value("fields", expected, |text| list(text, field))?.unwrap_or_default();
        let class = |text: &str| {
            let class = name(text).filter(|it| it.splitn(2, BY).all(is_facet));
            class.or_else(|| field(text).map(|(facet, field)| format!("{facet}.{field}")))
        };
        let expected = "captured facets, relationships or fields, as in PEOPLE,ATTRIBUTE_X_FIELD,GLOSSARY.Steward";
        let excluded = parameters.value("exclude", expected, |text| list(text, class))?.into_iter().flatten().collect();
        let size = |text: &str| text.parse().ok().filter(|size| (2..=10_000).contains(size));
        let page_size = parameters.value("page_size", "a number from 2 to 10000", size)?.unwrap_or(500);
        parameters.finish()?;
        Ok(Self { http, facets, fields, excluded, page_size })
    }

    pub(crate) fn with(self, options: &ConnectOptions) -> Self {
        Self { http: self.http.with(options), ..self }
    }
}

fn list<T>(text: &str, parse: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    text.split(',').map(|item| parse(item.trim())).collect()
}

fn name(text: &str) -> Option<String> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_valid.then(|| text.to_ascii_uppercase())
}

/// Exchanges the password for a token. The login's cookies are sent back with it.
struct LoginCheck;

impl Authenticator for LoginCheck {
    fn log_in(&self, client: &HttpClient) -> Result<Credentials, SourceError> {
        let endpoint = client.endpoint();
        let login = json!({ "username": endpoint.user(), "password": endpoint.password().unwrap_or_default() });
        let response = client.send_anonymous(&Request::path("POST", "api/login_check").json(login))?;
        if matches!(response.status, 400 | 401 | 403) {
            return Err(client.login_refused(&response));
        }
        let cookies: Vec<&str> = response.headers("set-cookie").filter_map(|it| it.split(';').next()).collect();
        let cookies = cookies.join("; ");
        let body = response.json()?;
        let token = body.get("token").text();
        if token.is_empty() {
            let error = SourceError::engine(Code::SourceLogin, client.place(), "the login returned no token");
            return Err(error.advise("Check that the URL leads to Axon, and that the user can log in with a password."));
        }
        let credentials = Credentials::bearer(token);
        Ok(if cookies.is_empty() { credentials } else { credentials.header("Cookie", &cookies) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_that_would_have_no_effect_is_refused() {
        let parse = |query: &str| Endpoint::parse(&format!("axon+https://ann%40example.com@host?{query}"));
        let endpoint = parse("facets=policy&fields=Policy.Owner, ROLE.x&exclude=people,policy_x_role").unwrap();
        assert_eq!(endpoint.http.user(), Some("ann@example.com"));
        assert!(endpoint.facets.contains("POLICY") && endpoint.excluded.contains("POLICY_X_ROLE"));
        for query in ["fields=POLICY.Owner", "fields=Owner", "exclude=PEOPEL", "facets=", "facets=ROLE", "page_size=0"]
        {
            assert_eq!(parse(query).err().map(|error| error.code()), Some(Code::Usage), "{query}");
        }
    }
}
