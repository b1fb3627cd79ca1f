//! Opens, updates and resolves ServiceNow incidents through the Table API.
//!
//! Each subject, such as a source or a depot, has at most one open incident, which is found by its `correlation_id`. No
//! incident's id is stored, so a repeated request or another host continues the same incident.

use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Method, Response, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strongroom_core::digest::Profile;
use strongroom_core::merkle::labelled_hash;
use strongroom_host::system;
use strongroom_model::text;

use crate::address::{Address, Syntax};
use crate::alerts::{Event, RECOVERED};
use crate::http_server::HttpServer;
use crate::settings::Target;
use crate::transport::{Http, SLOW_TIMEOUT, Undelivered};

pub(super) const USAGE: &str = "Give https://USER@NAME.service-now.com, and the password with \
                                --servicenow-password-file (servicenow_password_file in a file for `apply`).";
const CLOSE_CODE: &str = "close_code";
/// The options before the close code are fields of a new incident.
const SYNTAX: Syntax = Syntax {
    schemes: &[("https", Some(443)), ("http", Some(80))],
    options: &["assignment_group", "caller_id", "category", "cmdb_ci", CLOSE_CODE, "ca_file", "proxy"],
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
        let hash: Vec<u8> = labelled_hash(Profile::Fips, "incident", subject.as_bytes()).into_iter().take(16).collect();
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
    user: String,
    password: String,
}

fn field<'a>(row: &'a Value, name: &str) -> &'a str {
    row.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// An instance ignores a field that the user may not access, and still reports success.
fn ignored(name: &str) -> Undelivered {
    Undelivered { why: format!("the user may not read or write the field {name} of incidents"), is_final: true }
}

impl Instance {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let mut address = SYNTAX.parse(&target.url)?;
        let (user, password) = address.login(target)?.ok_or("its URL names no user")?;
        Ok(Self { server: HttpServer::take_from(&mut address)?, address, user, password })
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
        let request = |client: &reqwest::Client| {
            let request = client.request(method, url).basic_auth(&self.user, Some(&self.password));
            let request = request.header(ACCEPT, "application/json").header(CONTENT_TYPE, "application/json");
            request.timeout(SLOW_TIMEOUT).body(body.map(Value::to_string).unwrap_or_default())
        };
        http.exchange(&self.server, request, async |response| result_of(response, is_update).await)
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
    let error = body.get("error").unwrap_or(&Value::Null);
    for part in [field(error, "message"), field(error, "detail")].into_iter().filter(|part| !part.is_empty()) {
        let words = part.split_whitespace().take(40).collect::<Vec<_>>().join(" ");
        failure.why = format!("{}: {}", failure.why, text::shown(&words));
    }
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
