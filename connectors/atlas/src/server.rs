//! The URL of an Atlas server, and its Export, Import and metrics APIs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use strongroom_api::{HttpClient, HttpEndpoint, Json, Parameters, Request, Response, Side, pause};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::archive::{self, Contents};
use crate::spool::{Spool, temporary_file};
use crate::types::Types;

pub(crate) const FORM: &str = "atlas+https://USER@HOST:21443";

/// The error code of "Another import or export is in progress".
const BUSY: &str = "ATLAS-500-00-006";
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// An Atlas server.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    /// How long another export or import is waited for.
    pub(crate) wait: Duration,
    pub(crate) scratch_dir: PathBuf,
}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, FORM)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        http.base.set_path(parameters.url.path().trim_end_matches('/').trim_end_matches("/api/atlas"));
        let wait = parameters.duration("wait")?.unwrap_or(Duration::from_hours(1));
        parameters.finish()?;
        Ok(Self { http, wait, scratch_dir: PathBuf::new() })
    }
}

/// A request for a path below `/api/atlas`.
pub(crate) fn request(method: &'static str, path: &[&str]) -> Request {
    Request::new(method, &[&["api", "atlas"], path].concat())
}

/// A connection.
pub(crate) struct Server {
    pub(crate) http: HttpClient,
    pub(crate) endpoint: Endpoint,
}

impl Server {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        Ok(Self { http: HttpClient::new(&endpoint.http, side)?, endpoint: endpoint.clone() })
    }

    pub(crate) fn version(&self) -> Result<String, SourceError> {
        Ok(self.http.json(&request("GET", &["admin", "version"]))?.get("Version").text().to_owned())
    }

    pub(crate) fn types(&self) -> Result<Types, SourceError> {
        Ok(Types::new(&self.http.json(&request("GET", &["v2", "types", "typedefs"]))?))
    }

    /// The entities of each type that has any, deleted ones included, as the search index counts them.
    pub(crate) fn counts(&self) -> Result<BTreeMap<String, u64>, SourceError> {
        let metrics = self.http.json(&request("GET", &["admin", "metrics"]))?;
        let (entity, mut counts) = (metrics.get("data").get("entity"), BTreeMap::new());
        for (name, count) in entity.get("entityActive").members().chain(entity.get("entityDeleted").members()) {
            *counts.entry(name.to_owned()).or_default() += count.count().unwrap_or(0);
        }
        counts.retain(|name, count| *count > 0 && Types::is_captured(name));
        Ok(counts)
    }

    /// Exports the entities of some types, and all that they are connected to, into a spool.
    pub(crate) fn export(&self, types: &[&str], spool: &mut Spool) -> Result<Contents, SourceError> {
        let items: Vec<_> = types.iter().map(|name| json!({ "typeName": name })).collect();
        let body = json!({ "itemsToExport": items, "options": { "fetchType": "full", "matchType": "forType" } });
        let request = request("POST", &["admin", "export"]).json(body).long_running();
        let file = temporary_file(&self.endpoint.scratch_dir)?;
        self.when_free(|| self.http.download(&request, &file))?.success()?;
        archive::read(file, &format!("the export of {}", self.http.place()), spool)
    }

    /// Imports an archive. The inner error is the server's reason for refusing it.
    pub(crate) fn import(&self, archive: &[u8]) -> Result<Result<(), String>, SourceError> {
        const PART: &str = "--strongroom-7f3c1b9e5d2a4c68\r\nContent-Disposition: form-data; name=";
        let head = format!(
            "{PART}\"request\"\r\nContent-Type: application/json\r\n\r\n{{\"options\":{{}}}}\r\n\
             {PART}\"data\"; filename=\"restore.zip\"\r\nContent-Type: application/octet-stream\r\n\r\n"
        );
        let body = [head.as_bytes(), archive, b"\r\n--strongroom-7f3c1b9e5d2a4c68--\r\n"].concat();
        let request = request("POST", &["admin", "import"]).long_running();
        let request = request.body("multipart/form-data; boundary=strongroom-7f3c1b9e5d2a4c68", body);
        accepted(self.when_free(|| self.http.send(&request))?)
    }

    /// Repeats a request while another export or import is running.
    fn when_free(&self, send: impl Fn() -> Result<Response, SourceError>) -> Result<Response, SourceError> {
        let mut waited = Duration::ZERO;
        loop {
            let response = send()?;
            if response.is_success() || Json::parse(&response.body).unwrap_or_default().get("errorCode").text() != BUSY
            {
                return Ok(response);
            }
            if waited >= self.endpoint.wait {
                let message = format!("another export or import was still running after {} s", waited.as_secs());
                let error = SourceError::engine(Code::SourceLocked, self.http.place(), message);
                return Err(error.advise("Try again when it has ended, or raise wait in the URL."));
            }
            let step = waited.clamp(Duration::from_millis(500), BUSY_PAUSE_MAX);
            pause(step);
            waited += step;
        }
    }
}

/// Whether a write was accepted. A lack of permission or an outage is an error, because every write would meet it.
pub(crate) fn accepted(response: Response) -> Result<Result<(), String>, SourceError> {
    if matches!(response.status, 400 | 404 | 409 | 500) {
        Ok(Err(response.reason()))
    } else {
        response.success().map(|_| Ok(()))
    }
}
