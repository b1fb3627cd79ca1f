//! Connections over TLS, to servers that want it, shun it, or are not who they should be.

use std::error::Error;
use std::io::{Read, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rcgen::{CertificateParams, date_time_ymd};
use strongroom_connector::source::{Inspection, Source, SourceError};
use strongroom_connector_postgres::{PostgresOptions, PostgresSource};
use strongroom_core::error::Code;
use strongroom_testkit::certificates::{Authority, Pair, self_signed};
use strongroom_testkit::port;
use strongroom_testkit::postgres::{Cluster, GUARDED_ROLE, clusters};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ServerConfig, ServerConnection, StreamOwned};

use crate::postgres::harness::{capture, options, restore, source, try_capture};
use crate::postgres::log::follower::Follower;

const DEVICES: &str = "CREATE TABLE device (id int PRIMARY KEY, name text);
    INSERT INTO device SELECT n, 'device ' || n FROM generate_series(1, 1000) n;";

/// Everybody is let in, with TLS alone.
const TLS_ONLY: &str = "hostssl all all all trust";

/// A server that listens on the network.
struct Server {
    cluster: Cluster,
    port: u16,
}

impl Server {
    fn new(like: &Cluster) -> Self {
        let held = port::hold().unwrap();
        let port = held.local_addr().unwrap().port();
        drop(held);
        Self { cluster: like.listening(port), port }
    }

    /// Shows this certificate from now on.
    fn shows(&self, pair: &Pair, settings: &str, rules: &str) {
        let certificate = self.cluster.give("server.pem", &pair.certificate);
        let key = self.cluster.give("server.key", &pair.key);
        let files = format!("ssl = on\nssl_cert_file = '{certificate}'\nssl_key_file = '{key}'\n{settings}");
        self.cluster.configure(&files, rules);
    }

    /// The URL of a database at this server, called by some name.
    fn url(&self, role: &str, host: &str, database: &str, query: &str) -> String {
        format!("postgres://{role}@{host}:{}/{database}?hostaddr=127.0.0.1&{query}", self.port)
    }

    fn look(&self, host: &str, query: &str) -> Result<Inspection, SourceError> {
        source(&self.url("postgres", host, "postgres", query)).inspect()
    }

    /// How it is connected.
    fn connection(&self, query: &str) -> String {
        self.look("localhost", query).unwrap().facts.settings["connection"].clone()
    }

    /// Why it is not.
    fn refusal(&self, host: &str, query: &str) -> (Code, String) {
        let error = self.look(host, query).err().unwrap();
        (error.code(), told(&error))
    }
}

fn told(error: &dyn Error) -> String {
    let below = error.source().map_or_default(told);
    format!("{error}: {below}")
}

fn root(query: &str, file: &Path) -> String {
    format!("sslmode={query}&sslrootcert={}", file.display())
}

fn ended(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2020, 2, 29);
}

#[test]
fn a_server_that_wants_tls_is_captured_and_restored_over_it() {
    for cluster in clusters("a_server_that_wants_tls_is_captured_and_restored_over_it") {
        let (server, authority) = (Server::new(&cluster), Authority::new("acme"));
        server.shows(&authority.sign("db", &["localhost"], |_| ()), "", TLS_ONLY);
        let database = server.cluster.database("wanted", DEVICES);
        let url = |name: &str| server.url("postgres", "localhost", name, &root("verify-full", &authority.file()));
        let first = capture(&url(&database));
        assert_eq!(first.records(), 1000);

        let cut = source(&url(&database)).open(&options()).unwrap();
        let sessions = "SELECT count(*), bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
            WHERE application_name = 'strongroom'";
        assert_eq!(server.cluster.query("postgres", sessions), "3|t");
        cut.close().unwrap();

        restore(&first, &url("copy"), false, "t1").unwrap();
        server.cluster.assert_same_dump(&database, "copy");
        // Without a word about TLS, the server gets what it wants.
        assert_eq!(capture(&server.url("postgres", "localhost", &database, "")).records(), 1000);
    }
}

#[test]
fn a_server_is_believed_as_far_as_the_url_says() {
    for cluster in clusters("a_server_is_believed_as_far_as_the_url_says") {
        let (server, authority, other) = (Server::new(&cluster), Authority::new("acme"), Authority::new("acme"));
        let (file, stranger) = (authority.file(), other.file());
        let (full, any) = (root("verify-full", &file), root("verify-ca", &file));
        let untrusted = |host: &str, query: &str, why: &str| {
            let (code, told) = server.refusal(host, query);
            assert!(code == Code::SourceTls && told.contains(why), "{host} {query}: {told}");
        };
        server.shows(&authority.sign("db", &["localhost", "db.example", "127.0.0.1"], |_| ()), "", TLS_ONLY);
        assert!(server.connection(&full).contains("name were verified"));
        assert!(server.connection(&any).contains("but not its host name"));
        assert!(server.connection("sslmode=require").contains("not verified"));
        server.look("DB.example.", &full).unwrap();
        server.look("127.0.0.1", &full).unwrap();
        server.look("other.example", &any).unwrap();
        untrusted("other.example", &full, "certificate is for localhost, db.example");
        untrusted("localhost", &root("verify-full", &stranger), "not signed by a trusted certificate");
        untrusted("localhost", &root("require", &stranger), "not signed by a trusted certificate");
        untrusted("localhost", &root("verify-ca", Path::new("/no/such.pem")), "/no/such.pem can't be read");

        server.shows(&authority.sign("db", &["localhost"], ended), "", TLS_ONLY);
        untrusted("localhost", &any, "expired on 2020-02-29");
        assert!(server.connection("sslmode=require").contains("not verified"));

        // As PostgreSQL's manual makes them: the name stands in the subject alone, and the certificate vouches for itself.
        let own = self_signed("localhost");
        let (pinned, _) = own.write(authority.folder(), "pinned");
        server.shows(&own, "", TLS_ONLY);
        assert!(server.connection(&root("verify-full", &pinned)).contains("name were verified"));
        untrusted("db.example", &root("verify-full", &pinned), "certificate is for localhost");
        untrusted("localhost", &any, "not signed by a trusted certificate");
    }
}

#[test]
fn a_client_proves_itself_by_its_certificate() {
    for cluster in clusters("a_client_proves_itself_by_its_certificate") {
        let (server, authority, other) = (Server::new(&cluster), Authority::new("acme"), Authority::new("other"));
        let trusted = server.cluster.give("clients.pem", &authority.certificate);
        let settings = format!("ssl_ca_file = '{trusted}'");
        let rules = "hostssl all all all trust clientcert=verify-full";
        server.shows(&authority.sign("db", &["localhost"], |_| ()), &settings, rules);
        let database = server.cluster.database("proven", DEVICES);
        let query = |(certificate, key): &(_, _), mode: &str| {
            let (certificate, key): (&std::path::PathBuf, &std::path::PathBuf) = (certificate, key);
            format!("{mode}&sslcert={}&sslkey={}", certificate.display(), key.display())
        };
        let full = root("verify-full", &authority.file());

        let own = authority.sign("postgres", &[], |_| ()).write(authority.folder(), "own");
        let url = server.url("postgres", "localhost", &database, &query(&own, &full));
        assert_eq!(capture(&url).records(), 1000, "pg_dump has shown it, too");
        assert_eq!(server.refusal("localhost", &full).0, Code::SourceLogin);
        let somebody = authority.sign("somebody", &[], |_| ()).write(authority.folder(), "somebody");
        assert_eq!(server.refusal("localhost", &query(&somebody, &full)).0, Code::SourceLogin);

        let unknown = other.sign("postgres", &[], |_| ()).write(other.folder(), "unknown");
        assert_eq!(server.refusal("localhost", &query(&unknown, "sslmode=require")).0, Code::SourceTls);
        let (code, told) = server.refusal("localhost", &query(&(own.0.clone(), unknown.1), &full));
        assert!(code == Code::SourceTls && told.contains("does not match the certificate"), "{told}");
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o644);
        std::fs::set_permissions(&own.1, open).unwrap();
        let (code, told) = server.refusal("localhost", &query(&own, &full));
        assert!(code == Code::SourceTls && told.contains("chmod 600"), "{told}");
    }
}

#[test]
fn what_may_be_in_the_clear_is_when_the_server_wants_it_so() {
    for cluster in clusters("what_may_be_in_the_clear_is_when_the_server_wants_it_so") {
        let (server, authority) = (Server::new(&cluster), Authority::new("acme"));
        let clear = "unencrypted, within this machine";
        server.cluster.configure("", "host all all all trust");
        assert_eq!(server.connection(""), clear, "the server has no TLS");
        let (code, told) = server.refusal("localhost", "sslmode=require");
        assert!(code == Code::SourceTls && told.contains("does not support TLS"), "{told}");

        let pair = authority.sign("db", &["localhost"], |_| ());
        server.shows(&pair, "", "hostnossl all all all trust");
        assert_eq!(server.connection("sslmode=prefer"), clear, "the server's rules refuse TLS");
        assert_eq!(server.refusal("localhost", "sslmode=require").0, Code::SourceLogin);
        server.shows(&pair, "", TLS_ONLY);
        assert!(server.connection("sslmode=allow").starts_with("TLS"), "the server's rules refuse the rest");
        assert_eq!(server.refusal("localhost", "sslmode=disable").0, Code::SourceLogin);
        server.shows(&pair, "", "host all all all trust");
        assert_eq!(server.connection("sslmode=allow"), clear);
        assert!(server.connection("").starts_with("TLS"));

        // What is wrong here does not lead into the clear.
        let (certificate, key) = authority.sign("postgres", &[], |_| ()).write(authority.folder(), "own");
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o644);
        std::fs::set_permissions(&key, open).unwrap();
        let own = format!("sslmode=prefer&sslcert={}&sslkey={}", certificate.display(), key.display());
        let (code, told) = server.refusal("localhost", &own);
        assert!(code == Code::SourceTls && told.contains("chmod 600"), "{told}");
    }
}

/// Why there is no session with a server that takes one connection and does this with it. No second one may come.
fn refusal_of(serve: impl FnOnce(TcpStream) + Send + 'static) -> Code {
    let listener = port::hold().unwrap();
    let url =
        format!("postgres://ann:word@localhost:{}/cmdb?hostaddr=127.0.0.1", listener.local_addr().unwrap().port());
    let taken = listener.try_clone().unwrap();
    let server = std::thread::spawn(move || serve(taken.accept().unwrap().0));
    let refused = source(&url).inspect().err().unwrap();
    server.join().unwrap();
    assert!(!is_called(&listener), "it tried another way");
    refused.code()
}

/// Whether somebody has connected.
fn is_called(listener: &TcpListener) -> bool {
    listener.set_nonblocking(true).unwrap();
    listener.accept().is_ok()
}

/// Reads what a client says first.
fn take_startup(stream: &mut impl Read) {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize - 4]).unwrap();
}

#[test]
fn a_server_that_refuses_a_login_ends_the_search() {
    for (state, goes_on) in [("28P01", false), ("57P03", true)] {
        let (first, second) = (port::hold().unwrap(), port::hold().unwrap());
        let [one, two] = [&first, &second].map(|listener| listener.local_addr().unwrap().port());
        let url = format!(
            "postgres://ann:word@localhost:{one},localhost:{two}/cmdb?hostaddr=127.0.0.1,127.0.0.1&sslmode=disable&\
             connect_timeout=1"
        );
        let server = std::thread::spawn(move || {
            let mut stream = first.accept().unwrap().0;
            take_startup(&mut stream);
            let fields = format!("SFATAL\0C{state}\0Mno\0\0");
            let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
            stream.write_all(&[b"E", &length[..], fields.as_bytes()].concat()).unwrap();
        });
        source(&url).inspect().err().unwrap();
        server.join().unwrap();
        assert_eq!(is_called(&second), goes_on, "{state}");
    }
}

#[test]
fn a_server_that_goes_away_is_not_taken_for_one_without_tls() {
    assert_eq!(refusal_of(|mut stream| stream.read_exact(&mut [0; 8]).unwrap()), Code::SourceUnreachable);

    let pair = self_signed("localhost");
    let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_no_client_auth().with_single_cert(chain, key).unwrap());
    let takes_the_password = move |mut stream: TcpStream| {
        stream.read_exact(&mut [0; 8]).unwrap();
        stream.write_all(b"S").unwrap();
        let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), stream);
        take_startup(&mut stream);
        stream.write_all(b"R\0\0\0\x08\0\0\0\x03").unwrap();
        stream.read_exact(&mut [0; b"p\0\0\0\x09word\0".len()]).unwrap();
    };
    assert_eq!(refusal_of(takes_the_password), Code::SourceUnreachable);
}

#[test]
fn a_password_counts_on_one_connection_whatever_the_version() {
    for cluster in clusters("a_password_counts_on_one_connection_whatever_the_version") {
        let (server, authority) = (Server::new(&cluster), Authority::new("acme"));
        let (role, password) = GUARDED_ROLE;
        let database = server.cluster.database("bound", DEVICES);
        for version in ["TLSv1.2", "TLSv1.3"] {
            let settings = format!("ssl_min_protocol_version = '{version}'\nssl_max_protocol_version = '{version}'");
            let pair = authority.sign("db", &["localhost"], |_| ());
            server.shows(&pair, &settings, "hostssl all all all scram-sha-256");
            let query = format!("{}&channel_binding=require", root("verify-full", &authority.file()));
            let url = server.url(role, "localhost", &database, &query);
            let options = PostgresOptions { password: Some(password.into()), ..PostgresOptions::default() };
            let bound = PostgresSource::new(&url, options).unwrap();
            assert_eq!(try_capture(&bound, &crate::postgres::harness::options()).unwrap().records(), 1000, "{version}");
        }
    }
}

#[test]
fn slow_the_log_is_followed_over_tls_with_each_password_method() {
    for cluster in clusters("the_log_is_followed_over_tls_with_each_password_method") {
        let (server, authority) = (Server::new(&cluster), Authority::new("acme"));
        let pair = authority.sign("db", &["localhost"], |_| ());
        server.shows(&pair, "wal_level = logical\nmax_slot_wal_keep_size = 1GB", TLS_ONLY);
        server.cluster.restart("fast");
        let database = server.cluster.database("followed", DEVICES);
        for (method, stored, binding) in [
            ("scram-sha-256", "scram-sha-256", "require"),
            ("scram-sha-256", "scram-sha-256", "disable"),
            ("md5", "md5", "prefer"),
            ("password", "md5", "prefer"),
        ] {
            server
                .cluster
                .configure(&format!("password_encryption = '{stored}'"), &format!("hostssl all all all {method}"));
            server.cluster.psql(&database, "ALTER ROLE postgres PASSWORD 'word'");
            let query = format!("{}&channel_binding={binding}", root("verify-full", &authority.file()));
            let mut follower = Follower::start(&server.url("postgres:word", "localhost", &database, &query));
            server.cluster.psql(&database, "UPDATE device SET name = name || '!' WHERE id = 1");
            follower.catch_up().unwrap();
            assert_eq!(follower.transactions(), 1, "{method}");
        }
    }
}
