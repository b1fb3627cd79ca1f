//! Opens, updates and resolves ServiceNow incidents through the Table API.
//!
//! Each subject, such as a source or a depot, has at most one open incident, which is found by its `correlation_id`. No
//! incident's id is stored, so a repeated request or another host continues the same incident.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Method, Response, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use strongroom_host::system;

use crate::address::{Address, Syntax};
use crate::alerts::{Event, RECOVERED};
use crate::http_server::HttpServer;
use crate::oauth;
use crate::settings::Target;
use crate::transport::{Http, SLOW_TIMEOUT, Undelivered, explained, field};

pub(super) const USAGE: &str = "Give https://USER@NAME.service-now.com, and the password with \
                                --servicenow-password-file (servicenow_password_file in a file for `apply`). For OAuth, \
                                give https://NAME.service-now.com?client_id=ID, and the client secret in that file.";
const BASIC_REFUSED: &str =
    "if the password is correct, give the user the role snc_basic_auth_api_access, or use OAuth";
const CLOSE_CODE: &str = "close_code";
/// The options before the close code are fields of a new incident.
const SYNTAX: Syntax = Syntax {
    schemes: &[("https", Some(443)), ("http", Some(80))],
    options: &[
        "assignment_group",
        "caller_id",
        "category",
        "cmdb_ci",
        CLOSE_CODE,
        "client_id",
        "client_secret_file",
        "ca_file",
        "proxy",
    ],
    has_user: true,
    has_path: false,
};
const DEFAULT_CLOSE_CODE: &str = "Solution provided";
const STATE_RESOLVED: &str = "6";
const URGENCY_MEDIUM: &str = "2";
const URGENCY_LOW: &str = "3";
/// The length of the field `short_description`.
const TITLE_CHARS_MAX: usize = 160;
const FIELDS: &str = "sysparm_fields=sys_id,correlation_id,state,urgency";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Action {
    /// Opens an incident, or adds a work note if one is open.
    Open {
        title: String,
        is_urgent: bool,
    },
    /// Adds a work note if an incident is open.
    Note,
    Resolve,
}

/// One change to the incident of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Change {
    correlation: String,
    action: Action,
    text: String,
}

impl Change {
    fn new(cluster: Option<&str>, about: &str, action: Action, text: &str) -> Self {
        // A hash keeps names out of the encoded query, which has no way to quote them.
        let subject = format!("{} {about}", cluster.map_or_else(system::host_name, str::to_owned));
        let hash: Vec<u8> =
            labelled_hash(CipherSuite::Fips, "incident", subject.as_bytes()).into_iter().take(16).collect();
        Self { correlation: format!("strongroom-{}", hex::encode(hash)), action, text: without_markup(text) }
    }

    pub(super) fn note(cluster: Option<&str>, about: &str, text: &str) -> Self {
        Self::new(cluster, about, Action::Note, text)
    }

    /// The change for a problem that has appeared or is over. `is_last` says that the subject has no other.
    pub(super) fn of_alert(cluster: Option<&str>, event: &Event, is_last: bool) -> Self {
        let action = match event.event.as_str() {
            RECOVERED if is_last => Action::Resolve,
            RECOVERED => Action::Note,
            _ => Action::Open {
                title: event.title().chars().take(TITLE_CHARS_MAX).collect(),
                is_urgent: event.is_failure(),
            },
        };
        Self::new(cluster, &event.about, action, &event.text())
    }

    /// Opens an incident and resolves it, which needs every permission that a real one does.
    pub(super) fn test(event: &Event) -> [Self; 2] {
        let open = Self::of_alert(None, event, true);
        [open.clone(), Self { action: Action::Resolve, ..open }]
    }
}

/// A work note shows what follows `[code]` as HTML.
fn without_markup(text: &str) -> String {
    let mut plain = text.to_owned();
    for (at, _) in text.to_ascii_lowercase().rmatch_indices("[code]") {
        plain.insert(at + 1, ' ');
    }
    plain
}

/// An instance and its login.
pub(super) struct Instance {
    server: HttpServer,
    address: Address,
    login: Login,
    /// The OAuth access token. An instance is used for one change only, so it does not expire.
    token: OnceCell<String>,
}

enum Login {
    Basic {
        user: String,
        password: String,
    },
    /// The form of a request for a token, and the file with the client secret if the form lacks it.
    OAuth {
        form: Vec<(&'static str, String)>,
        secret_file: Option<PathBuf>,
    },
}

impl Login {
    /// With a user, OAuth uses the password grant, and otherwise the client credentials grant.
    fn take_from(address: &mut Address, target: &Target) -> Result<Self, String> {
        let secret_file = address.options.remove("client_secret_file").map(PathBuf::from);
        let client = address.options.remove("client_id");
        if secret_file.as_ref().is_some_and(|path| path.is_relative() || client.is_none()) {
            return Err("its parameter `client_secret_file` needs an absolute path and a `client_id`".to_owned());
        }
        let Some(client) = client else {
            let (user, password) = address.login(target)?.ok_or("its URL names no user")?;
            return Ok(Self::Basic { user, password });
        };
        let mut form = vec![("client_id", client)];
        if address.url.username().is_empty() {
            form.push(("grant_type", "client_credentials".to_owned()));
            if secret_file.is_none() {
                form.push((
                    "client_secret",
                    target.secret.clone().ok_or("it has a `client_id`, but no client secret")?,
                ));
            }
        } else {
            let login = address.login(target)?.filter(|_| secret_file.is_some());
            let (user, password) = login.ok_or("with a user and a `client_id`, its URL needs `client_secret_file`")?;
            form.extend([("grant_type", "password".to_owned()), ("username", user), ("password", password)]);
        }
        Ok(Self::OAuth { form, secret_file })
    }
}

/// An instance ignores a field that the user may not access, and still reports success.
fn ignored(name: &str) -> Undelivered {
    Undelivered { why: format!("the user may not read or write the field {name} of incidents"), is_final: true }
}

impl Instance {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let mut address = SYNTAX.parse(&target.url)?;
        let login = Login::take_from(&mut address, target)?;
        Ok(Self { server: HttpServer::take_from(&mut address)?, address, login, token: OnceCell::new() })
    }

    fn access_token(
        &self,
        http: &Http,
        form: &[(&str, String)],
        secret_file: Option<&Path>,
    ) -> Result<&str, Undelivered> {
        if let Some(token) = self.token.get() {
            return Ok(token);
        }
        let secret = secret_file.map(strongroom_api::read_secret).transpose().map_err(|error| error.to_string())?;
        let pairs = form.iter().map(|(name, it)| (*name, it.as_str()));
        let pairs = pairs.chain(secret.as_ref().map(|it| ("client_secret", it.as_str())));
        let url = format!("{}/oauth_token.do", self.address.url.origin().ascii_serialization());
        let token = oauth::request_token(http, &self.server, &url, pairs)?;
        Ok(self.token.get_or_init(|| token))
    }

    pub(super) fn apply(&self, http: &Http, change: &Change) -> Result<(), Undelivered> {
        let open = self.open_incidents(http, &change.correlation)?;
        if let (Action::Open { title, is_urgent }, true) = (&change.action, open.is_empty()) {
            return self.create(http, change, title, *is_urgent);
        }
        // Hosts that have no leader may each have opened one.
        open.iter().try_for_each(|incident| self.update(http, incident, change))
    }

    fn open_incidents(&self, http: &Http, correlation: &str) -> Result<Vec<Value>, Undelivered> {
        // A resolved incident stays active until it is closed.
        let query = format!("correlation_id%3D{correlation}%5Eactive%3Dtrue%5Estate!%3D{STATE_RESOLVED}");
        let found =
            self.request(http, Method::GET, &format!("?{FIELDS}&sysparm_limit=10&sysparm_query={query}"), None)?;
        let rows = found.as_array().ok_or_else(|| "its answer is not a list of incidents".to_owned())?;
        // If the condition was ignored, these are other people's incidents.
        if rows.iter().any(|row| field(row, "correlation_id") != correlation) {
            return Err(ignored("correlation_id"));
        }
        Ok(rows.clone())
    }

    fn create(&self, http: &Http, change: &Change, title: &str, is_urgent: bool) -> Result<(), Undelivered> {
        let own = [
            ("short_description", title),
            ("description", &change.text),
            ("correlation_id", &change.correlation),
            ("correlation_display", "Strongroom"),
            ("urgency", if is_urgent { URGENCY_MEDIUM } else { URGENCY_LOW }),
        ];
        let options = self.address.options.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let fields = options.filter(|(name, _)| *name != CLOSE_CODE).chain(own);
        let body: Map<String, Value> = fields.map(|(name, value)| (name.to_owned(), value.into())).collect();
        let created = self.request(http, Method::POST, &format!("?{FIELDS}"), Some(&body.into()))?;
        if field(&created, "correlation_id") == change.correlation { Ok(()) } else { Err(ignored("correlation_id")) }
    }

    fn update(&self, http: &Http, incident: &Value, change: &Change) -> Result<(), Undelivered> {
        let id = Some(field(incident, "sys_id")).filter(|id| hex::decode(id).is_ok_and(|bytes| !bytes.is_empty()));
        let body = match change.action {
            Action::Resolve => {
                let code = self.address.options.get(CLOSE_CODE).map_or(DEFAULT_CLOSE_CODE, String::as_str);
                json!({ "state": STATE_RESOLVED, CLOSE_CODE: code, "close_notes": change.text })
            }
            Action::Open { is_urgent: true, .. } if field(incident, "urgency") == URGENCY_LOW => {
                json!({ "work_notes": change.text, "urgency": URGENCY_MEDIUM })
            }
            Action::Open { .. } | Action::Note => json!({ "work_notes": change.text }),
        };
        let path = format!("/{}?{FIELDS}", id.ok_or_else(|| ignored("sys_id"))?);
        let updated = self.request(http, Method::PATCH, &path, Some(&body))?;
        if change.action == Action::Resolve && field(&updated, "state") == field(incident, "state") {
            return Err(ignored("state"));
        }
        Ok(())
    }

    /// Sends a request to the table of incidents, and returns its `result`.
    fn request(&self, http: &Http, method: Method, rest: &str, body: Option<&Value>) -> Result<Value, Undelivered> {
        let url = format!("{}/api/now/table/incident{rest}", self.address.url.origin().ascii_serialization());
        let is_update = method == Method::PATCH;
        let (user, secret) = match &self.login {
            Login::Basic { user, password } => (Some(user), password.as_str()),
            Login::OAuth { form, secret_file } => (None, self.access_token(http, form, secret_file.as_deref())?),
        };
        let request = |client: &reqwest::Client| {
            let request = match user {
                Some(user) => client.request(method, url).basic_auth(user, Some(secret)),
                None => client.request(method, url).bearer_auth(secret),
            };
            let request = request.header(ACCEPT, "application/json").header(CONTENT_TYPE, "application/json");
            request.timeout(SLOW_TIMEOUT).body(body.map_or_default(Value::to_string))
        };
        http.exchange(&self.server, request, async |response| {
            let is_basic_refused = user.is_some() && response.status() == StatusCode::UNAUTHORIZED;
            match result_of(response, is_update).await {
                Err(failure) if is_basic_refused => Err(format!("{}; {BASIC_REFUSED}", failure.why).into()),
                result => result,
            }
        })
    }
}

async fn result_of(response: Response, is_update: bool) -> Result<Value, Undelivered> {
    let status = response.status();
    let body: Value = serde_json::from_slice(&response.bytes().await?).unwrap_or_default();
    if status.is_success() {
        // An instance that is hibernating answers with a web page.
        return body.get("result").cloned().ok_or_else(|| "its answer is not from the Table API".to_owned().into());
    }
    let mut failure = Undelivered::from(status);
    failure.why = explained(failure.why, body.get("error").unwrap_or(&Value::Null), ["message", "detail"]);
    // A rule that protects one incident must not hold up the others.
    failure.is_final |= is_update && [StatusCode::FORBIDDEN, StatusCode::NOT_FOUND].contains(&status);
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_reach_neither_the_query_nor_the_html_of_a_note() {
        let change = Change::note(Some("c1"), "host a^ORactive=true", "ü [code]<b> [CODE]<i>");
        assert!(change.correlation.chars().all(|it| it.is_ascii_alphanumeric() || it == '-'), "{change:?}");
        assert_eq!(change.text, "ü [ code]<b> [ CODE]<i>");
        assert_ne!(change.correlation, Change::note(Some("c2"), "host a^ORactive=true", "").correlation);
    }
}
