//! Finds the active server of a highly available installation.

use std::time::Duration;

use strongroom_api::{HttpClient, Json, Request, Side, pause};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use url::{Position, Url};

use crate::endpoint::Endpoint;

/// How long a change of roles may take, unless `wait` is shorter.
const ELECTION_MAX: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// What a server reports about its role, which needs no login.
pub(crate) fn role(client: &HttpClient) -> Result<String, SourceError> {
    let response = client.send_anonymous(&Request::path("GET", "api/atlas/admin/status"))?;
    // A gateway in front of Atlas may ask for one.
    let response =
        if response.status == 401 { client.send(&Request::path("GET", "api/atlas/admin/status"))? } else { response };
    Ok(Json::parse(&response.body).unwrap_or_default().get("Status").text().to_owned())
}

/// Connects to the active server. `redirect` is where a passive one has pointed.
///
/// The login and the records go only to hosts that the URL names, and only with its scheme.
pub(super) fn find_active(endpoint: &Endpoint, side: Side, redirect: Option<&Url>) -> Result<HttpClient, SourceError> {
    let mut candidates: Vec<Url> = std::iter::once(&endpoint.http.base).chain(&endpoint.standbys).cloned().collect();
    let known = redirect.and_then(|to| {
        let mut base = candidates.iter().find(|it| (it.scheme(), it.host()) == (to.scheme(), to.host()))?.clone();
        base.set_port(to.port()).ok().map(|()| base)
    });
    let unknown = redirect.filter(|_| known.is_none());
    candidates.retain(|it| Some(it) != known.as_ref());
    let mut waited = Duration::ZERO;
    loop {
        let (mut states, mut is_electing) = (Vec::new(), false);
        for base in known.iter().chain(&candidates) {
            let mut http = endpoint.http.clone();
            http.base = base.clone();
            states.push(match HttpClient::new(&http, side).and_then(|client| Ok((role(&client)?, client))) {
                Ok((role, client)) if role == "ACTIVE" => return Ok(client),
                Ok((role, _)) if role.is_empty() => format!("{} reports no status", http.place()),
                Ok((role, _)) => {
                    is_electing = true;
                    format!("{} is {role}", http.place())
                }
                Err(error) => error.to_string(),
            });
        }
        if !is_electing || unknown.is_some() || waited >= endpoint.wait.min(ELECTION_MAX) {
            let message = format!("no server in the URL is active: {}", states.join("; "));
            return Err(
                SourceError::engine(Code::SourceUnreachable, endpoint.http.place(), message).advise(advice(unknown))
            );
        }
        pause(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    }
}

fn advice(unknown: Option<&Url>) -> String {
    let Some(url) = unknown else {
        return "Check the URL's hosts and ports, and that the servers run and can reach ZooKeeper.".to_owned();
    };
    let (origin, host) = (url.origin().ascii_serialization(), &url[Position::BeforeHost..Position::AfterPort]);
    format!("The passive server redirects to {origin}. If that is its partner, add standby={host} to the URL.")
}
