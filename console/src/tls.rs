//! The TLS listener, which picks up a renewed certificate with the next connection.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The newest usable certificate in a pair of files.
pub(crate) struct Certificate {
    chain: PathBuf,
    key: PathBuf,
    /// The contents of both files when they were last tried.
    tried: [Option<Vec<u8>>; 2],
    acceptor: TlsAcceptor,
}

impl Certificate {
    pub(crate) fn load(chain: &Path, key: &Path) -> Result<Self, Failure> {
        let tried = [chain, key].map(|path| std::fs::read(path).ok());
        Ok(Self { chain: chain.to_owned(), key: key.to_owned(), tried, acceptor: acceptor(chain, key)? })
    }

    /// A renewal replaces one file after the other, so a pair that does not match leaves the old certificate in use.
    fn current(&mut self) -> &TlsAcceptor {
        let found = [&self.chain, &self.key].map(|path| std::fs::read(path).ok());
        if found != self.tried {
            self.tried = found;
            match acceptor(&self.chain, &self.key) {
                Ok(renewed) => {
                    tracing::info!("the console's TLS certificate was reloaded");
                    self.acceptor = renewed;
                }
                Err(failure) => {
                    tracing::warn!(
                        error = failure.chain().join(": "),
                        "the console keeps its previous TLS certificate"
                    );
                }
            }
        }
        &self.acceptor
    }
}

fn acceptor(chain: &Path, key: &Path) -> Result<TlsAcceptor, Failure> {
    let unusable = |path: &Path, error: String| {
        Failure::because(Code::Usage, format!("{} can't be used for TLS", path.display()), error)
            .advise("Set `tls_certificate` and `tls_key` to the PEM files of one certificate.")
    };
    let certificates = CertificateDer::pem_file_iter(chain).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let certificates = certificates.map_err(|error| unusable(chain, error.to_string()))?;
    let private = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, error.to_string()))?;
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(certificates, private));
    Ok(TlsAcceptor::from(Arc::new(config.map_err(|error| unusable(chain, error.to_string()))?)))
}

/// Accepts connections while the handshakes of others are in progress.
pub(crate) struct TlsListener {
    tcp: TcpListener,
    certificate: Certificate,
    handshakes: JoinSet<Option<(TlsStream<TcpStream>, SocketAddr)>>,
}

impl TlsListener {
    pub(crate) fn new(tcp: TcpListener, certificate: Certificate) -> Self {
        Self { tcp, certificate, handshakes: JoinSet::new() }
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            tokio::select! {
                (stream, peer) = Listener::accept(&mut self.tcp) => {
                    let handshake = timeout(HANDSHAKE_TIMEOUT, self.certificate.current().accept(stream));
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
