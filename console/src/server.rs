//! Starts the console: the listener, with or without TLS, and the hand-over of requests to blocking threads.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::StatusCode;
use axum::serve::{Listener, ListenerExt as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use strongroom_core::error::Code;
use strongroom_host::notify::told_to_stop;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::{Client, access, browse};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::http::{Request, Response};
use crate::settings::Settings;
use crate::{Console, jobs, login, router, sessions};

const LISTEN_DEFAULT: &str = "127.0.0.1:7480";
const BODY_BYTES_MAX: usize = 256 << 10;
/// The time for a TLS handshake, and for the body of a request.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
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
    let settings = options.settings.map(Settings::read).transpose()?.unwrap_or_default();
    let tls = settings
        .tls_certificate
        .as_deref()
        .zip(settings.tls_key.as_deref())
        .map(|(chain, key)| acceptor(chain, key))
        .transpose()?;
    let listener = listen(options.listen.or(settings.listen.as_deref()).unwrap_or(LISTEN_DEFAULT), &settings)?;
    require_identity(client, &settings)?;
    let key = browse::open_key(client);
    if let Err(failure) = &key {
        client.observer.warning(&format!("{}, so the console shows no record contents", failure.chain().join(": ")));
    }
    let (what, scheme) = (|| "can't start the console", if tls.is_some() { "https" } else { "http" });
    let own = format!("{scheme}://{}", listener.local_addr().attempt(what)?);
    let console = Arc::new(Console {
        client: client.clone(),
        origin: settings.url.as_deref().map_or(own, |url| url.trim_end_matches('/').to_owned()),
        has_key: key.is_ok(),
        sessions: sessions::Sessions::default(),
        logins: login::Logins::new(Box::new(announce), client.clock.monotonic()),
        jobs: jobs::Jobs::default(),
        settings,
    });
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).max_blocking_threads(THREADS_MAX).enable_all().build().attempt(what)?;
    let app = Router::new()
        .fallback(respond)
        .with_state(Arc::clone(&console))
        .into_make_service_with_connect_info::<SocketAddr>();
    login::announce(&console)?;
    let served = runtime.block_on(async {
        listener.set_nonblocking(true)?;
        let tcp = TcpListener::from_std(listener)?;
        let serving = async {
            match tls {
                Some(acceptor) => {
                    axum::serve(TlsListener { tcp, acceptor, handshakes: JoinSet::new() }.tap_io(|_| {}), app).await
                }
                None => axum::serve(tcp, app).await,
            }
        };
        tokio::select! {
            ended = serving => ended,
            () = told_to_stop() => Ok(()),
        }
    });
    runtime.shutdown_background();
    served.attempt(|| "the console stopped")
}

fn listen(address: &str, settings: &Settings) -> Result<std::net::TcpListener, Failure> {
    let unusable = |error| {
        Failure::because(Code::Usage, format!("can't listen on {address}"), error)
            .advise("Give another address with --listen HOST:PORT; port 0 chooses a free one.")
    };
    let addresses: Vec<SocketAddr> = std::net::ToSocketAddrs::to_socket_addrs(address).map_err(unusable)?.collect();
    if !settings.has_login() && addresses.iter().any(|it| !it.ip().is_loopback()) {
        return Err(Failure::new(
            Code::Usage,
            format!("{address} is not a loopback address, so it needs TLS and a login"),
        )
        .advise("Give --settings FILE with [oidc] or [ldap], or use an SSH tunnel; see docs/guides/console.md."));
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

fn acceptor(chain: &Path, key: &Path) -> Result<TlsAcceptor, Failure> {
    let unusable = |path: &Path, error: String| {
        Failure::because(Code::Usage, format!("{} can't be used for TLS", path.display()), error)
            .advise("Set `tls_certificate` and `tls_key` to the PEM files of one certificate.")
    };
    let certificates = CertificateDer::pem_file_iter(chain).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let certificates = certificates.map_err(|error| unusable(chain, error.to_string()))?;
    let private = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, error.to_string()))?;
    let config = rustls::ServerConfig::builder().with_no_client_auth().with_single_cert(certificates, private);
    Ok(TlsAcceptor::from(Arc::new(config.map_err(|error| unusable(chain, error.to_string()))?)))
}

/// Accepts connections while the handshakes of others are in progress.
struct TlsListener {
    tcp: TcpListener,
    acceptor: TlsAcceptor,
    handshakes: JoinSet<Option<(TlsStream<TcpStream>, SocketAddr)>>,
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            tokio::select! {
                (stream, peer) = Listener::accept(&mut self.tcp) => {
                    let handshake = timeout(RECEIVE_TIMEOUT, self.acceptor.accept(stream));
                    self.handshakes.spawn(async move { Some((handshake.await.ok()?.ok()?, peer)) });
                }
                Some(ended) = self.handshakes.join_next() => {
                    if let Ok(Some(connection)) = ended {
                        return connection;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.tcp.local_addr()
    }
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
    match tokio::task::spawn_blocking(move || router::route(&console, &request)).await {
        Ok(response) => response.finish(),
        Err(_) => plain(StatusCode::INTERNAL_SERVER_ERROR, "The page failed. The console's log has the cause."),
    }
}
