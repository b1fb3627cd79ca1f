//! The URL of an Alation server, and the connection to it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_api::{HttpClient, HttpEndpoint, Parameters, Request, Response, Side, pause, retry};
use strongroom_connector::ConnectOptions;
use strongroom_connector::assigned_ids::IdLogSlot;
use strongroom_connector::source::SourceError;
use strongroom_platform::clock::{Clock, SystemClock};

use crate::kinds::Kind;
use crate::login::Login;

pub(crate) const FORM: &str = "alation+https://HOST";

/// The most objects in one request or response.
pub(crate) const BATCH_MAX: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    pub(crate) login: Arc<Login>,
    pub(crate) page_size: usize,
    pub(crate) job_timeout: Duration,
    pub(crate) excluded: Vec<Kind>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) id_log: IdLogSlot,
}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, FORM)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        http.base.set_path(parameters.url.path());
        let login = Login::parse(&mut parameters, &http)?;
        let size = |text: &str| text.parse().ok().filter(|size| (2..=BATCH_MAX).contains(size));
        let page_size = parameters.value("page_size", "a number from 2 to 1000", size)?.unwrap_or(BATCH_MAX);
        let job_timeout = parameters.duration("job_timeout")?.unwrap_or(Duration::from_mins(30));
        let classes = format!("some of these, separated by commas: {}", Kind::ALL.map(Kind::class).join(", "));
        let kinds = |text: &str| text.split(',').map(|class| Kind::of_class(class.trim())).collect::<Option<Vec<_>>>();
        let excluded = parameters.value("exclude", &classes, kinds)?.unwrap_or_default();
        parameters.finish()?;
        let login = Arc::new(login.ok_or_else(|| Login::missing(http.place()))?);
        http.use_authenticator(Arc::<Login>::clone(&login));
        http.advise_on_login(login.renewal(&http.place()));
        Ok(Self {
            http,
            login,
            page_size,
            job_timeout,
            excluded,
            clock: Arc::new(SystemClock),
            id_log: IdLogSlot::new(),
        })
    }

    pub(crate) fn with(self, options: &ConnectOptions) -> Self {
        Self { http: self.http.with(options), clock: Arc::clone(&options.clock), ..self }
    }
}

pub(crate) struct Server {
    pub(crate) endpoint: Endpoint,
    pub(crate) http: HttpClient,
    /// The vendor advises against parallel calls.
    in_flight: Mutex<()>,
}

impl Server {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        Ok(Self {
            endpoint: endpoint.clone(),
            http: HttpClient::new(&endpoint.http, side)?,
            in_flight: Mutex::default(),
        })
    }

    /// Sends a request that changes nothing. Like the SDK, it also retries the status 500.
    pub(crate) fn read(&self, request: &Request) -> Result<Response, SourceError> {
        let _guard = self.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        for attempt in 0..3 {
            let response = self.http.send(request)?;
            if response.status != 500 {
                return Ok(response);
            }
            pause(retry::delay(attempt, None));
        }
        self.http.send(request)
    }
}
