//! Starts the console: the listener, with or without TLS, and the hand-over of requests to blocking threads.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::StatusCode;
use axum::serve::ListenerExt as _;
use strongroom_core::error::Code;
use strongroom_host::console::{WORKER_NAME, set_failure};
use strongroom_host::notify::told_to_stop;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::govern::access;
use strongroom_operations::read::browse;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::http::{Request, Response};
use crate::pages::{layout, unlock};
use crate::settings::Settings;
use crate::tls::{Certificate, TlsListener};
use crate::{Console, jobs, login, router, sessions, ticks};

const LISTEN_DEFAULT: &str = "127.0.0.1:7480";
const BODY_BYTES_MAX: usize = 256 << 10;
/// The time for the body of a request.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
const IDENTITY_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const SET_UP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const THREADS_MAX: usize = 16;

/// How to start the console.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// The file with its settings.
    pub settings: Option<&'a Path>,
    /// The address to listen on, instead of the one in the settings.
    pub listen: Option<&'a str>,
}

/// Serves the console until the process gets a stop signal. `announce` receives its address once it listens, and every
/// one-time login link.
pub fn run(
    client: &Client,
    options: Options<'_>,
    announce: impl Fn(&str) + Send + Sync + 'static,
) -> Result<(), Failure> {
    let server = Server::bind(client, options)?;
    require_identity(&server.client, &server.settings)?;
    serve(server, announce)
}

/// A console that has its settings and its port, and does not answer yet.
pub struct Server {
    client: Client,
    settings: Settings,
    tls: Option<Certificate>,
    listener: std::net::TcpListener,
    jobs: Arc<jobs::Jobs>,
}

impl Server {
    /// Reads the settings and takes the port. The installation need not be running.
    pub fn bind(client: &Client, options: Options<'_>) -> Result<Self, Failure> {
        let settings = options.settings.map(Settings::read).transpose()?.unwrap_or_default();
        let files = settings.tls_certificate.as_deref().zip(settings.tls_key.as_deref());
        let tls = files.map(|(chain, key)| Certificate::load(chain, key)).transpose()?;
        let listener = listen(options.listen.or(settings.listen.as_deref()).unwrap_or(LISTEN_DEFAULT), &settings)?;
        let mut client = client.clone();
        client.location.identity = client.location.identity.or_else(|| settings.identity.clone());
        client.location.key = client.location.key.or_else(|| settings.key.clone());
        Ok(Self { client, settings, tls, listener, jobs: Arc::default() })
    }

    /// A test for running jobs, which need the host's daemons until they end.
    pub fn busy_check(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let jobs = Arc::clone(&self.jobs);
        move || jobs.all().iter().any(|job| crate::locked(&job.ended).is_none())
    }

    /// Whether this host has no installation, and the console can guide its owner through creating one.
    #[doc(hidden)]
    pub fn needs_set_up(&self) -> bool {
        !self.client.installation().exists && !self.settings.has_login()
    }

    /// Serves on a thread, and returns true once the installation exists; false after a stop signal.
    #[doc(hidden)]
    pub fn guide(self, announce: impl Fn(&str) + Send + Sync + 'static) -> Result<bool, Failure> {
        let (client, thread) = (self.client.clone(), std::thread::Builder::new().name("console".to_owned()));
        let serving = thread.spawn(move || serve(self, announce)).attempt(|| "can't start the console")?;
        while !client.installation().exists {
            if serving.is_finished() {
                return serving.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map(|()| false);
            }
            std::thread::park_timeout(SET_UP_CHECK_INTERVAL);
        }
        Ok(true)
    }

    /// Serves on a thread of a host's process, once the cluster accepts its identity. A later failure is a finding,
    /// and does not stop the host's backups.
    pub fn spawn(self, announce: impl Fn(&str) + Send + Sync + 'static) -> Result<(), Failure> {
        if self.client.is_without_operator() {
            return Err(Failure::new(Code::Usage, "the console needs an operator's identity, and this host has none")
                .advise("Set `identity` in the file that --console-settings names; see docs/guides/console.md."));
        }
        let work = move || {
            while let Err(failure) = require_identity(&self.client, &self.settings) {
                report(Some(&failure));
                std::thread::park_timeout(IDENTITY_CHECK_INTERVAL);
            }
            report(None);
            if let Err(failure) = serve(self, announce) {
                report(Some(&failure));
            }
        };
        std::thread::Builder::new()
            .name("console".to_owned())
            .spawn(work)
            .map(drop)
            .attempt(|| "can't start the console")
    }
}

/// Passes the console's state to the roles in this process, which report it to `status`.
fn report(failure: Option<&Failure>) {
    let error = failure.map(|it| it.chain().join(": "));
    if set_failure(error.as_deref())
        && let Some(failure) = failure
    {
        tracing::error!(error, next = failure.next(), finding = "console_failed", "the console does not work");
    }
}

/// Checks the identity for as long as the console runs. That also renews its certificate while nobody logs in.
fn watch_identity(console: &Weak<Console>) {
    loop {
        std::thread::park_timeout(IDENTITY_CHECK_INTERVAL);
        let Some(console) = console.upgrade() else { return };
        if console.client.has_scheduler() {
            report(require_identity(&console.client, &console.settings).err().as_ref());
        }
    }
}

fn runtime() -> std::io::Result<Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.thread_name(WORKER_NAME).worker_threads(2).max_blocking_threads(THREADS_MAX).enable_all().build()
}

fn serve(server: Server, announce: impl Fn(&str) + Send + Sync + 'static) -> Result<(), Failure> {
    let Server { client, settings, tls, listener, jobs } = server;
    let client = &client;
    let key = browse::open_key(client);
    if let Some(failure) = key.as_ref().err().filter(|_| client.installation().exists && !unlock::is_locked(client)) {
        client.observer.warning(&format!("{}, so the console shows no record contents", failure.chain().join(": ")));
    }
    let (what, scheme) = (|| "can't start the console", if tls.is_some() { "https" } else { "http" });
    let own = format!("{scheme}://{}", listener.local_addr().attempt(what)?);
    let console = Arc::new(Console {
        client: client.clone(),
        origin: settings.url.as_deref().map_or(own, |url| url.trim_end_matches('/').to_owned()),
        has_key: key.is_ok(),
        is_single_host: (!client.installation().exists).into(),
        sessions: sessions::Sessions::default(),
        logins: crate::login_state::Logins::new(Box::new(announce), client.clock.monotonic()),
        ticks: ticks::Ticks::default(),
        jobs,
        settings,
    });
    let (runtime, watched) = (runtime().attempt(what)?, Arc::downgrade(&console));
    std::thread::Builder::new().name(WORKER_NAME.to_owned()).spawn(move || watch_identity(&watched)).attempt(what)?;
    let app = Router::new()
        .fallback(respond)
        .with_state(Arc::clone(&console))
        .into_make_service_with_connect_info::<SocketAddr>();
    login::announce(&console)?;
    let result = runtime.block_on(async {
        listener.set_nonblocking(true)?;
        let tcp = TcpListener::from_std(listener)?;
        let serving = async {
            match tls {
                Some(certificate) => axum::serve(TlsListener::new(tcp, certificate).tap_io(|_| {}), app).await,
                None => axum::serve(tcp, app).await,
            }
        };
        tokio::select! {
            ended = serving => ended?,
            () = told_to_stop() => {}
        }
        tokio::select! {
            () = console.jobs.finish() => Ok::<_, std::io::Error>(()),
            () = told_to_stop() => Ok(()),
        }
    });
    runtime.shutdown_background();
    result.attempt(|| "the console stopped")
}

fn listen(address: &str, settings: &Settings) -> Result<std::net::TcpListener, Failure> {
    let unusable = |error| {
        Failure::because(Code::Usage, format!("can't listen on {address}"), error).advise(
            "Give another address with --listen HOST:PORT (for `up`: --console-listen); port 0 chooses a free one.",
        )
    };
    let addresses: Vec<SocketAddr> = std::net::ToSocketAddrs::to_socket_addrs(address).map_err(unusable)?.collect();
    if !settings.has_login() && addresses.iter().any(|it| !it.ip().is_loopback()) {
        return Err(Failure::new(
            Code::Usage,
            format!("{address} is not a loopback address, so it needs TLS and a login"),
        )
        .advise("Give --settings FILE (for `up`: --console-settings) with [oidc] or [ldap], or use an SSH tunnel; see docs/guides/console.md."));
    }
    if settings.url.is_none() && addresses.iter().any(|it| it.ip().is_unspecified()) {
        return Err(Failure::new(Code::Usage, format!("browsers can't reach the console as {address}"))
            .advise("Set `url` in the console's settings to its public address."));
    }
    std::net::TcpListener::bind(addresses.as_slice()).map_err(unusable)
}

/// Checks that the installation answers and, for a login, that the console can register people.
fn require_identity(client: &Client, settings: &Settings) -> Result<(), Failure> {
    let (name, roles) = access::people::whoami(client)?;
    if settings.has_login() && !client.has_scheduler() {
        return Err(Failure::new(Code::Usage, "a login needs a running cluster, which enforces the roles")
            .advise("Start `strongroom up`, or give --endpoint and --identity."));
    }
    if settings.has_login() && !roles.iter().any(|role| ["operator", "security-officer"].contains(&role.as_str())) {
        return Err(Failure::new(Code::GroupRefused, format!("{name} can't register the people who log in"))
            .advise("Give --identity of an operator with the role security-officer."));
    }
    Ok(())
}

async fn respond(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: axum::extract::Request,
) -> axum::response::Response {
    let plain = |status, text: &str| Response::new("text/plain", text).status(status).finish();
    let (parts, body) = request.into_parts();
    let Ok(Ok(body)) = timeout(RECEIVE_TIMEOUT, axum::body::to_bytes(body, BODY_BYTES_MAX)).await else {
        return plain(StatusCode::PAYLOAD_TOO_LARGE, "The form is larger than 256 KiB, or was not sent in time.");
    };
    let request = Request::new(parts, &body, peer.ip());
    render(move || router::route(&console, &request)).await
}

/// Runs a page on a blocking thread. A panic there fails only its request.
async fn render(page: impl FnOnce() -> Response + Send + 'static) -> axum::response::Response {
    let crashed = |_| {
        let failure = Failure::new(Code::Internal, "an internal error stopped this page")
            .advise("Backups are not affected. Report it with the cause from the console's log.");
        layout::plain("That did not work", &layout::failure(&failure)).status(StatusCode::INTERNAL_SERVER_ERROR)
    };
    tokio::task::spawn_blocking(page).await.unwrap_or_else(crashed).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_gives_an_error_page_and_the_next_page_runs_on_a_worker() {
        let runtime = runtime().unwrap();
        let answer = |page: fn() -> Response| {
            let (parts, body) = runtime.block_on(render(page)).into_parts();
            let body = runtime.block_on(axum::body::to_bytes(body, usize::MAX)).unwrap();
            (parts.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
        };
        let (status, page) = answer(|| panic!("planted"));
        assert!(status == 500 && page.contains("an internal error") && !page.contains("planted"), "{page}");
        let next = answer(|| Response::new("text/plain", strongroom_host::console::is_worker().to_string()));
        assert_eq!(next, (200, "true".to_owned()));
    }
}
