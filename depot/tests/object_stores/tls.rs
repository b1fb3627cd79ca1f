//! `ca_file` and `tls_min` apply to every request to a store.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, ServerConnection, StreamOwned, SupportedProtocolVersion};
use strongroom_depot::backend::{PackRetention as _, RepositoryReader as _, StoredFile};
use strongroom_testkit::certificates::Authority;
use strongroom_testkit::emulator::{LockingBucket, s3_credentials};

use crate::services::open;
use crate::suite::pack;

/// Starts an empty store that supports one TLS version, and returns its port.
fn empty_store(authority: &Authority, version: &'static SupportedProtocolVersion) -> u16 {
    let pair = authority.sign("store", &["127.0.0.1"], |_| {});
    let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let builder = builder.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
    let config = Arc::new(builder.with_single_cert(chain, key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), socket);
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").unwrap();
                stream.flush().unwrap();
            }
        }
    });
    port
}

#[test]
fn a_store_must_have_the_required_ca_and_tls_version() {
    let (authority, other) = (Authority::new("store CA"), Authority::new("other CA"));
    let [old, new] = [&TLS12, &TLS13].map(|version| empty_store(&authority, version));
    let [trusted, wrong] = [&authority, &other].map(|it| format!("&ca_file={}", it.file().display()));
    let strict = format!("{trusted}&tls_min=1.3");
    let ([azure, google], (_directory, credentials)) = (LockingBucket::both(), s3_credentials());
    for url in [&azure.url, &google.url, &format!("s3://depot/p?credentials_file={credentials}")] {
        for (port, settings, advice) in [
            (old, trusted.as_str(), None),
            (new, strict.as_str(), None),
            (old, strict.as_str(), Some("tls_min")),
            (old, "&tls_min=1.3", Some("tls_min")),
            (new, wrong.as_str(), Some("ca_file")),
            (new, "", Some("ca_file")),
        ] {
            // The last `endpoint` in a URL takes precedence.
            let url = format!("{url}&endpoint=https://127.0.0.1:{port}&lock=governance&lock_days=1{settings}");
            let backend = open(&url);
            for result in [backend.read_format().map(drop), backend.delete(StoredFile::Pack(pack(1))).map(drop)] {
                let shown = format!("{result:?}");
                assert!(advice.map_or(result.is_ok(), |it| shown.contains(it)), "{url}: {shown}");
            }
        }
    }
}
