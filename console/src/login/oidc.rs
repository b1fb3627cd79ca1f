//! Authenticates a person with OIDC: the authorization code flow with PKCE.
//!
//! The ID token comes straight from the provider's token endpoint over TLS, which authenticates it in place of its
//! signature (OIDC Core 1.0, section 3.1.3.7).

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use strongroom_api::connection::{ConnectionSettings, root_cause};
use strongroom_api::retry;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::secret::first_line_of_file;
use url::{Url, form_urlencoded};

use super::Authenticated;
use super::assertion::{ASSERTION_TYPE, Assertion};
use crate::http::{Request, Response};
use crate::login_state::Started;
use crate::settings::{Oidc, is_private};
use crate::{Console, locked, new_secret, sessions};

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a person may take at the provider.
const LOGIN_TIME_MAX: Duration = Duration::from_mins(10);
const PENDING_MAX: usize = 1_000;
const EXPLANATION_CHARS_MAX: usize = 1_000;

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    scopes_supported: Option<Vec<String>>,
}

impl Discovery {
    /// `groups` is no standard scope. Some providers need it, and Entra ID refuses it.
    fn default_scopes(&self) -> &'static str {
        let has_groups = self.scopes_supported.as_ref().is_none_or(|all| all.iter().any(|it| it == "groups"));
        if has_groups { "openid profile email groups" } else { "openid profile email" }
    }
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: String,
}

fn refused(why: impl Into<String>) -> Failure {
    Failure::because(Code::LoginFailed, "single sign-on failed", why.into())
        .advise("Log in again. If that fails too, an administrator can check [oidc] in the console's settings.")
}

/// Starts a request to one of the provider's endpoints, which may be on different servers.
fn request_to(provider: &Oidc, method: Method, url: &str) -> Result<RequestBuilder, Failure> {
    let url = Url::parse(url).map_err(|error| refused(format!("{url} is not a valid URL: {error}")))?;
    let client = ConnectionSettings::new(provider.ca_file.clone(), None).client(&url);
    Ok(client.map_err(|error| refused(error.to_string()))?.request(method, url))
}

/// Sends a request from a blocking thread of the server's runtime.
fn fetch<T: DeserializeOwned>(what: &str, request: RequestBuilder) -> Result<T, Failure> {
    let answer = tokio::runtime::Handle::current().block_on(async {
        let response = retry::send(request, TIMEOUT).await?;
        Ok::<_, reqwest::Error>((response.status(), response.bytes().await?))
    });
    let (status, body) = answer.map_err(|error| refused(format!("{what}: {}", root_cause(&error.without_url()))))?;
    if !status.is_success() {
        let error: Value = serde_json::from_slice(&body).unwrap_or_default();
        let why = explanation(|name| error.get(name)?.as_str()).unwrap_or_else(|| status.to_string());
        return Err(refused(format!("{what}: the provider answered {why}")));
    }
    serde_json::from_slice(&body).map_err(|error| refused(format!("{what}: {error}")))
}

/// The code and the description in the fields of an OAuth error.
fn explanation<'a>(field: impl Fn(&'static str) -> Option<&'a str>) -> Option<String> {
    let parts: Vec<&str> = ["error", "error_description"].into_iter().filter_map(field).collect();
    (!parts.is_empty()).then(|| parts.join(": ").chars().take(EXPLANATION_CHARS_MAX).collect())
}

fn discover(provider: &Oidc) -> Result<Discovery, Failure> {
    let issuer = provider.issuer.trim_end_matches('/');
    let request = request_to(provider, Method::GET, &format!("{issuer}/.well-known/openid-configuration"))?;
    let found: Discovery = fetch("the provider's configuration", request)?;
    if found.issuer.trim_end_matches('/') != issuer {
        return Err(refused(format!("the provider calls itself {}, not {issuer}", found.issuer)));
    }
    let is_protected = [&found.authorization_endpoint, &found.token_endpoint]
        .into_iter()
        .chain(&found.userinfo_endpoint)
        .all(|url| is_private(url));
    if is_protected { Ok(found) } else { Err(refused("an endpoint of the provider does not use TLS")) }
}

fn callback(console: &Console) -> String {
    format!("{}/login/callback", console.origin)
}

/// Sends the browser to the provider.
pub(super) fn begin(console: &Console, provider: &Oidc) -> Result<Response, Failure> {
    let discovery = discover(provider)?;
    let secret = || new_secret(&console.client);
    let started =
        Started { state: secret()?, nonce: secret()?, verifier: secret()?, time: console.client.clock.monotonic() };
    let challenge =
        URL_SAFE_NO_PAD.encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, started.verifier.as_bytes()));
    let mut url = Url::parse(&discovery.authorization_endpoint).map_err(|error| refused(error.to_string()))?;
    url.query_pairs_mut().extend_pairs([
        ("response_type", "code"),
        ("client_id", &provider.client_id),
        ("redirect_uri", &callback(console)),
        ("scope", provider.scopes.as_deref().unwrap_or(discovery.default_scopes())),
        ("state", &started.state),
        ("nonce", &started.nonce),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
    ]);
    // The cookie ties the answer to the browser that asked.
    let response = sessions::with_cookie(Response::redirect(url.as_str()), console, "login", &started.state);
    let mut pending = locked(&console.logins.pending.0);
    if pending.len() >= PENDING_MAX {
        pending.pop_front();
    }
    pending.push_back(started);
    Ok(response)
}

/// Redeems the code with which the browser has returned.
pub(super) fn finish(console: &Console, provider: &Oidc, request: &Request) -> Result<Authenticated, Failure> {
    let state =
        request.field("state").filter(|state| request.cookie(&sessions::cookie_name(console, "login")) == Some(state));
    let started = {
        let mut pending = locked(&console.logins.pending.0);
        pending.iter().position(|it| Some(it.state.as_str()) == state).and_then(|at| pending.remove(at))
    };
    let started = started.filter(|it| console.client.clock.monotonic().since(it.time) < LOGIN_TIME_MAX);
    let started = started.ok_or_else(|| refused("the login was not started in this browser, or took too long"))?;
    let code = request.field("code").ok_or_else(|| {
        let why = explanation(|name| request.field(name));
        refused(format!("the provider answered {}", why.as_deref().unwrap_or("without a code")))
    })?;
    let discovery = discover(provider)?;
    let now_s = console.client.clock.wall().0 / 1_000_000;
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs([
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", &callback(console)),
        ("code_verifier", &started.verifier),
    ]);
    let mut redemption = request_to(provider, Method::POST, &discovery.token_endpoint)?;
    let client = provider.client_id.as_str();
    if let Some(file) = &provider.client_certificate_file {
        let id = &new_secret(&console.client)?;
        let assertion = Assertion { client, token_endpoint: &discovery.token_endpoint, id, now_s }.sign(file);
        form.extend_pairs([
            ("client_id", client),
            ("client_assertion_type", ASSERTION_TYPE),
            ("client_assertion", &assertion.map_err(refused)?),
        ]);
    } else if let Some(file) = &provider.client_secret_file {
        let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        redemption = redemption.basic_auth(encoded(client), Some(encoded(&first_line_of_file(file)?)));
    }
    let redemption =
        redemption.header(reqwest::header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.finish());
    let tokens: Tokens = fetch("the token request", redemption)?;
    let expected = Expected { issuer: &discovery.issuer, client, nonce: &started.nonce, now_s };
    let mut claims = vec![validate(&tokens.id_token, &expected).map_err(refused)?];
    let username = provider.username_claim.as_deref().unwrap_or("preferred_username");
    // Entra ID's user info has no groups.
    let lacks = texts(&claims, username).is_empty() || (groups(provider, &claims).is_empty() && !is_entra(&claims));
    if let Some(url) = discovery.userinfo_endpoint.filter(|_| lacks) {
        let more: Value = fetch(
            "the request for the user's claims",
            request_to(provider, Method::GET, &url)?.bearer_auth(&tokens.access_token),
        )?;
        claims.extend(Some(more).filter(|more| texts(std::slice::from_ref(more), "sub") == texts(&claims, "sub")));
    }
    let one =
        |name: &str| texts(&claims, name).pop().ok_or_else(|| refused(format!("the provider sent no claim {name}")));
    let is_verified = is_true(&claims, "email_verified") || is_true(&claims, "xms_edov");
    Ok(Authenticated {
        login: one(username)?,
        subject: format!("{} {}", discovery.issuer, one("sub")?),
        addresses: if is_verified { texts(&claims, "email") } else { Vec::new() },
        former_subject: None,
        groups: groups(provider, &claims),
        groups_advice: groups_advice(provider, &claims),
    })
}

fn is_true(claims: &[Value], name: &str) -> bool {
    // Entra ID sends some as text.
    claims.iter().filter_map(|it| it.get(name)).any(|it| *it == true || *it == "1" || *it == "true")
}

/// Entra ID names the tenant and the person's object in every ID token with the scope `profile`.
fn is_entra(claims: &[Value]) -> bool {
    ["tid", "oid"].iter().all(|name| !texts(claims, name).is_empty())
}

fn groups(provider: &Oidc, claims: &[Value]) -> Vec<String> {
    match &provider.groups_claim {
        Some(name) => texts(claims, name),
        None if is_entra(claims) => [texts(claims, "roles"), texts(claims, "groups")].concat(),
        None => texts(claims, "groups"),
    }
}

fn groups_advice(provider: &Oidc, claims: &[Value]) -> Option<&'static str> {
    if is_true(claims, "hasgroups") || claims.iter().any(|it| it.pointer("/_claim_names/groups").is_some()) {
        return Some(
            "You are in more groups than fit into a token. An administrator can assign you an app role, or limit the \
             groups claim to the groups that are assigned to the application.",
        );
    }
    groups(provider, claims).is_empty().then(|| {
        if is_entra(claims) {
            "An administrator can assign you an app role, or add the groups claim to the application's ID token."
        } else {
            "An administrator can add you to a group, or check `scopes` and `groups_claim` in the console's settings. \
             Keycloak sends groups only if the client has a Group Membership mapper."
        }
    })
}

/// A claim that is a text or a list of texts, from the first set of claims that has it.
fn texts(claims: &[Value], name: &str) -> Vec<String> {
    let values = claims
        .iter()
        .find_map(|it| it.get(name))
        .map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice));
    values.unwrap_or_default().iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

struct Expected<'a> {
    issuer: &'a str,
    client: &'a str,
    nonce: &'a str,
    now_s: i64,
}

/// The claims of an ID token, if it was issued for this login.
fn validate(token: &str, expected: &Expected<'_>) -> Result<Value, &'static str> {
    let payload = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims: Value =
        payload.and_then(|json| serde_json::from_slice(&json).ok()).ok_or("the ID token can't be read")?;
    let claim = |name| texts(std::slice::from_ref(&claims), name);
    let problems = [
        (claim("iss") != [expected.issuer], "the ID token has another issuer"),
        (!claim("aud").iter().any(|it| it == expected.client), "the ID token is for another client"),
        (claim("azp").iter().any(|it| it != expected.client), "the ID token was issued to another client"),
        (claim("nonce") != [expected.nonce], "the ID token belongs to another login"),
        (claims.get("exp").and_then(Value::as_i64).is_none_or(|end| end <= expected.now_s), "the ID token has expired"),
    ];
    problems.into_iter().find(|(is_so, _)| *is_so).map_or(Ok(claims), |(_, problem)| Err(problem))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_flag_is_true_also_as_text() {
        let flags = [json!(true), json!("1"), json!("true"), json!("0"), json!(false)];
        assert_eq!(flags.map(|it| is_true(&[json!({ "xms_edov": it })], "xms_edov")), [true, true, true, false, false]);
    }

    #[test]
    fn a_token_of_another_issuer_client_or_login_is_refused() {
        let expected = Expected { issuer: "https://id.example", client: "console", nonce: "n", now_s: 100 };
        let is_valid = |name: &str, value: Value| {
            let mut claims = json!({ "iss": "https://id.example", "aud": ["console"], "nonce": "n", "exp": 101 });
            claims[name] = value;
            validate(&format!("e30.{}.", URL_SAFE_NO_PAD.encode(claims.to_string())), &expected).is_ok()
        };
        assert!(is_valid("aud", json!("console")));
        let changes = [
            ("iss", json!("https://other.example")),
            ("aud", json!("other")),
            ("azp", json!("other")),
            ("nonce", Value::Null),
            ("exp", json!(100)),
        ];
        for (name, value) in changes {
            assert!(!is_valid(name, value), "{name}");
        }
    }
}
