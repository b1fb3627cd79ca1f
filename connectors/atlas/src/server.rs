//! A connection to the active server, which waits while that is busy and follows a change of roles.

mod failover;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_api::{Download, HttpClient, Json, JsonText, Request, Response, Side, pause};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use url::Url;

use crate::archive::ArchiveWriter;
use crate::endpoint::Endpoint;
use crate::entities::GUID;
use crate::types::Types;

/// The error code of "Another import or export is in progress".
const BUSY: &str = "ATLAS-500-00-006";
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// GUIDs in one URL.
pub(crate) const GUIDS_AT_ONCE: usize = 50;

/// The result of a write. The error is the server's reason for refusing it.
pub(crate) type Accepted = Result<(), String>;

/// A request for a path below `/api/atlas`.
pub(crate) fn request(method: &'static str, path: &[&str]) -> Request {
    Request::new(method, &[&["api", "atlas"], path].concat())
}

/// The same with a JSON body.
pub(crate) fn request_with(method: &'static str, path: &[&str], json: String) -> Request {
    request(method, path).body("application/json", json.into_bytes())
}

/// A connection.
pub(crate) struct Server {
    http: RefCell<HttpClient>,
    side: Side,
    pub(crate) endpoint: Endpoint,
}

impl Server {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        let http = if endpoint.standbys.is_empty() {
            HttpClient::new(&endpoint.http, side)?
        } else {
            failover::find_active(endpoint, side, None)?
        };
        Ok(Self { http: RefCell::new(http), side, endpoint: endpoint.clone() })
    }

    /// Makes a request, and repeats it on another server if the roles have changed.
    fn on_active(
        &self,
        mut send: impl FnMut(&HttpClient) -> Result<Response, SourceError>,
    ) -> Result<Response, SourceError> {
        let result = send(&self.http.borrow());
        let has_standby = !self.endpoint.standbys.is_empty();
        let redirect = match &result {
            Ok(response) if matches!(response.status, 302 | 307) && self.role()? == "PASSIVE" => {
                response.header("location").and_then(|url| Url::parse(url).ok())
            }
            Ok(response) if has_standby && response.status == 503 => None,
            Err(error) if has_standby && error.code() == Code::SourceUnreachable => None,
            Err(error)
                if has_standby && error.code() == Code::SourceLost && !self.role().is_ok_and(|it| it == "ACTIVE") =>
            {
                None
            }
            _ => return result.map_err(|error| self.with_kerberos_advice(error)),
        };
        self.http.replace(failover::find_active(&self.endpoint, self.side, redirect.as_ref())?);
        send(&self.http.borrow())
    }

    fn with_kerberos_advice(&self, error: SourceError) -> SourceError {
        let offers_kerberos = || {
            let response = self.http.borrow().send_anonymous(&request("GET", &["admin", "version"]));
            response.is_ok_and(|it| it.headers("www-authenticate").any(|scheme| scheme.starts_with("Negotiate")))
        };
        if error.code() != Code::SourceLogin || self.endpoint.uses_kerberos || !offers_kerberos() {
            return error;
        }
        error.advise(
            "The server asks for Kerberos: set keytab_file=FILE in the URL, without a user. If it also accepts passwords, \
             check the user in the URL and --password-file.",
        )
    }

    pub(crate) fn send(&self, request: &Request) -> Result<Response, SourceError> {
        self.on_active(|http| http.send(request))
    }

    pub(crate) fn write(&self, request: &Request) -> Result<Accepted, SourceError> {
        accepted(self.send(request)?)
    }

    fn json(&self, request: &Request) -> Result<Json, SourceError> {
        self.send(request)?.json()
    }

    pub(crate) fn error(&self, message: impl Into<String>) -> SourceError {
        self.http.borrow().error(message)
    }

    pub(crate) fn record_clock(&self, position: &mut BTreeMap<String, String>) {
        self.http.borrow().record_clock(position);
    }

    /// `ACTIVE`, `PASSIVE` or a state between them.
    pub(crate) fn role(&self) -> Result<String, SourceError> {
        failover::role(&self.http.borrow())
    }

    pub(crate) fn version(&self) -> Result<String, SourceError> {
        Ok(self.json(&request("GET", &["admin", "version"]))?.get("Version").text().to_owned())
    }

    pub(crate) fn types(&self) -> Result<Types, SourceError> {
        Ok(Types::new(self.json(&request("GET", &["v2", "types", "typedefs"]))?))
    }

    /// The entities of each type that has any, deleted ones included, as the search index counts them.
    pub(crate) fn counts(&self) -> Result<BTreeMap<String, u64>, SourceError> {
        let metrics = self.json(&request("GET", &["admin", "metrics"]))?;
        let (entity, mut counts) = (metrics.get("data").get("entity"), BTreeMap::new());
        for (name, count) in entity.get("entityActive").members().chain(entity.get("entityDeleted").members()) {
            *counts.entry(name.to_owned()).or_default() += count.count().unwrap_or(0);
        }
        counts.retain(|name, count| *count > 0 && Types::is_captured(name));
        Ok(counts)
    }

    /// The canonical JSON of the entities in a member of the response; none if the server does not find one of them.
    fn entities(&self, request: Request, member: &str) -> Result<Vec<String>, SourceError> {
        let response = self.send(&request.query("minExtInfo", "true"))?;
        if response.status == 404 {
            return Ok(Vec::new());
        }
        let response = response.success()?;
        match JsonText::parse(&response.body) {
            Ok(body) => Ok(body.get(member).items().map(JsonText::canonical).collect()),
            Err(_) => response.json().map(|_| Vec::new()),
        }
    }

    pub(crate) fn by_guid(&self, guid: &str) -> Result<Option<String>, SourceError> {
        Ok(self.entities(request("GET", &["v2", "entity", "guid", guid]), "entity")?.pop())
    }

    pub(crate) fn by_name(&self, type_name: &str, qualified_name: &str) -> Result<Option<String>, SourceError> {
        let request = request("GET", &["v2", "entity", "uniqueAttribute", "type", type_name]);
        Ok(self.entities(request.query("attr:qualifiedName", qualified_name), "entity")?.pop())
    }

    pub(crate) fn by_guids(&self, guids: &[&str]) -> Result<Vec<String>, SourceError> {
        let bulk = guids.iter().fold(request("GET", &["v2", "entity", "bulk"]), |bulk, guid| bulk.query(GUID, *guid));
        match self.entities(bulk, "entities") {
            Ok(found) if !found.is_empty() => Ok(found),
            Err(error) if error.code() != Code::SourceUnsupported => Err(error),
            // One unknown GUID fails the whole request, and so does a response that is too large.
            _ => guids.iter().filter_map(|guid| self.by_guid(guid).transpose()).collect(),
        }
    }

    /// Sends an export request.
    pub(crate) fn download(&self, request: &Request, sink: &mut dyn Download) -> Result<Response, SourceError> {
        let mut waited = Duration::ZERO;
        loop {
            let response = self.on_active(|http| http.download_to(request, sink))?;
            if error_code(&response) != BUSY {
                return Ok(response);
            }
            self.wait_for_lock(&mut waited, &response)?;
        }
    }

    /// Imports entities, when no other export or import is running.
    ///
    /// Since Atlas 2.2, an import that meets the lock fails with a 500 without an error code (`AdminResource.importData`).
    /// An empty import tells that from a failure that the entities cause, and is cheap to repeat.
    pub(crate) fn import(&self, entities: &[&str]) -> Result<Accepted, SourceError> {
        let may_be_busy = |response: &Response| match error_code(response).as_str() {
            "" => response.status == 500,
            code => code == BUSY,
        };
        let (request, mut waited, mut was_free) = (self.import_request(entities)?, Duration::ZERO, false);
        loop {
            let response = self.send(&request)?;
            if !may_be_busy(&response) {
                return accepted(response);
            }
            let before = waited;
            if error_code(&response) == BUSY {
                self.wait_for_lock(&mut waited, &response)?;
            }
            while may_be_busy(&self.send(&self.import_request(&[])?)?) {
                self.wait_for_lock(&mut waited, &response)?;
            }
            // The first time, the lock may have been released between the two requests.
            if was_free && waited == before {
                return accepted(response);
            }
            was_free = waited == before;
        }
    }

    fn import_request(&self, entities: &[&str]) -> Result<Request, SourceError> {
        const PART: &str = "--strongroom-7f3c1b9e5d2a4c68\r\nContent-Disposition: form-data; name=";
        let head = format!(
            "{PART}\"request\"\r\nContent-Type: application/json\r\n\r\n{{\"options\":{{}}}}\r\n\
             {PART}\"data\"; filename=\"restore.zip\"\r\nContent-Type: application/octet-stream\r\n\r\n"
        );
        let mut archive = ArchiveWriter::new(Vec::new());
        let archive =
            entities.iter().try_for_each(|it| archive.add(it)).and_then(|()| archive.finish(&Types::default()));
        let archive = archive.map_err(|error| self.error(format!("can't write an archive: {error}")))?;
        let body = [head.as_bytes(), &archive, b"\r\n--strongroom-7f3c1b9e5d2a4c68--\r\n"].concat();
        let request = request("POST", &["admin", "import"]).long_running();
        Ok(request.body("multipart/form-data; boundary=strongroom-7f3c1b9e5d2a4c68", body))
    }

    fn wait_for_lock(&self, waited: &mut Duration, refusal: &Response) -> Result<(), SourceError> {
        if *waited >= self.endpoint.wait {
            let (seconds, reason) = (waited.as_secs(), refusal.reason());
            let message = format!("another export or import was still running after {seconds} s ({reason})");
            let error = SourceError::engine(Code::SourceLocked, self.endpoint.http.place(), message);
            return Err(error.advise("Try again when it has ended, or raise wait in the URL."));
        }
        let step = (*waited).clamp(Duration::from_millis(500), BUSY_PAUSE_MAX);
        pause(step);
        *waited += step;
        Ok(())
    }
}

pub(crate) fn error_code(response: &Response) -> String {
    JsonText::parse(&response.body).unwrap_or_default().get("errorCode").text().into_owned()
}

/// Whether a write was accepted. A lack of permission or an outage is an error, because every write would meet it.
pub(crate) fn accepted(response: Response) -> Result<Accepted, SourceError> {
    if matches!(response.status, 400 | 404 | 409 | 500) {
        Ok(Err(response.reason()))
    } else {
        response.success().map(|_| Ok(()))
    }
}
