//! The sessions of people who have logged in. They are kept in memory, so a restart ends them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::header;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::access::totp::Enrolment;
use strongroom_platform::clock::MonotonicTime;

use crate::http::{Request, Response};
use crate::{Console, locked, new_secret};

const IDLE_MAX: Duration = Duration::from_mins(30);
const AGE_MAX: Duration = Duration::from_hours(8);

/// A person who has logged in.
#[derive(Clone)]
pub(crate) struct Person {
    /// Acts with their identity.
    pub(crate) client: Client,
    /// Their name as an operator.
    pub(crate) name: String,
    /// Their roles at the time of the login. The coordinator decides by the current ones.
    pub(crate) roles: Vec<String>,
    /// The user name and e-mail addresses by which a policy may name them as an owner.
    pub(crate) contacts: Vec<String>,
}

impl Person {
    pub(crate) fn has_role(&self, any: &[&str]) -> bool {
        self.roles.iter().any(|role| any.contains(&role.as_str()))
    }

    pub(crate) fn may_restore(&self) -> bool {
        self.has_role(&["operator", "restore-operator"])
    }

    pub(crate) fn may_audit(&self) -> bool {
        self.has_role(&["operator", "auditor", "security-officer"])
    }
}

/// How far a login has come.
pub(crate) enum Stage {
    /// An authenticator must be enrolled.
    Enrolling(Enrolment),
    /// A one-time password must be presented.
    Verifying,
    /// The person may use the console.
    Complete,
}

pub(crate) struct Session {
    pub(crate) person: Person,
    pub(crate) stage: Stage,
    /// Every form of the session carries it.
    pub(crate) csrf: String,
    began: MonotonicTime,
}

/// The sessions by their secrets, with the time of their last request.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<String, (Arc<Session>, MonotonicTime)>>);

/// The name of a cookie. Browsers share cookies among the ports of a host, so it has the port.
pub(crate) fn cookie_name(console: &Console, purpose: &str) -> String {
    let port = console.origin.rsplit(':').next().filter(|port| port.parse::<u16>().is_ok()).unwrap_or("443");
    format!("{}strongroom-{purpose}-{port}", if console.origin.starts_with("https:") { "__Host-" } else { "" })
}

/// Sets a cookie, or removes it if the value is empty.
pub(crate) fn with_cookie(response: Response, console: &Console, purpose: &str, value: &str) -> Response {
    let secure = if console.origin.starts_with("https:") { "; Secure" } else { "" };
    let end = if value.is_empty() { "; Max-Age=0" } else { "" };
    let name = cookie_name(console, purpose);
    response.with(header::SET_COOKIE, format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{end}"))
}

/// Whether an address is that of a page of this console: not of another host, the login, or a file such as an icon.
pub(crate) fn is_page(address: &str) -> bool {
    let section = address.strip_prefix('/').and_then(|rest| rest.split(['/', '?']).next());
    let is_section =
        |it: &str| it.bytes().all(|c| c.is_ascii_lowercase()) && !["login", "logout", "code"].contains(&it);
    !address.starts_with("//") && section.is_some_and(is_section)
}

/// Redirects to the login, after which the requested page is shown.
pub(crate) fn require_login(console: &Console, request: &Request) -> Response {
    let (response, address) = (Response::redirect("/login"), request.address());
    if request.is_post || !is_page(&address) {
        return response;
    }
    with_cookie(response, console, "page", &hex::encode(address))
}

fn requested_page(console: &Console, request: &Request) -> Option<String> {
    let bytes = hex::decode(request.cookie(&cookie_name(console, "page"))?).ok()?;
    String::from_utf8(bytes).ok().filter(|address| is_page(address))
}

/// Begins a session under a new secret, in place of the request's own.
pub(crate) fn begin(console: &Console, request: &Request, person: Person, stage: Stage) -> Result<Response, Failure> {
    end(console, request);
    let (secret, now) = (new_secret(&console.client)?, console.client.clock.monotonic());
    let response = match (&stage, requested_page(console, request)) {
        (Stage::Complete, Some(page)) => with_cookie(Response::redirect(&page), console, "page", ""),
        (Stage::Complete, None) => Response::redirect("/"),
        _ => Response::redirect("/code"),
    };
    let session = Session { person, stage, csrf: new_secret(&console.client)?, began: now };
    locked(&console.sessions.0).insert(secret.clone(), (Arc::new(session), now));
    Ok(with_cookie(response, console, "session", &secret))
}

/// The session of a request, unless it has expired.
pub(crate) fn find(console: &Console, request: &Request) -> Option<Arc<Session>> {
    let (mut all, now) = (locked(&console.sessions.0), console.client.clock.monotonic());
    all.retain(|_, (session, used)| now.since(*used) < IDLE_MAX && now.since(session.began) < AGE_MAX);
    let (session, used) = all.get_mut(request.cookie(&cookie_name(console, "session"))?)?;
    *used = now;
    Some(Arc::clone(session))
}

/// Ends every session of these operators.
pub(crate) fn end_all(console: &Console, operators: &[String]) {
    locked(&console.sessions.0).retain(|_, (session, _)| !operators.contains(&session.person.name));
}

pub(crate) fn end(console: &Console, request: &Request) {
    if let Some(secret) = request.cookie(&cookie_name(console, "session")) {
        locked(&console.sessions.0).remove(secret);
    }
}

#[cfg(test)]
mod tests {
    use super::is_page;

    #[test]
    fn a_login_returns_only_to_a_page_of_the_console() {
        assert!(["/", "/?page=2", "/sources/cmdb/incident?snapshot=ab"].into_iter().all(is_page));
        for other in ["", "//host", "/\\host", "/\t/host", "https://host", "/favicon.ico", "/logout", "/login/oidc"] {
            assert!(!is_page(other), "{other}");
        }
    }
}
