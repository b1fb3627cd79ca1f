//! Test fixtures: a small trust domain on a simulated clock, a forger with its keys, and in-memory handshakes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, DistinguishedName, DnType, Issuer as Signer, KeyPair, PKCS_ECDSA_P256_SHA256, SanType};
use rustls::client::ClientConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConnection, ServerConnection};
use strongroom_core::time::WallTime;

use crate::clock::{Clock, SimClock};
use crate::rng::SimEntropy;
use crate::tls::config::{SERVER_NAME, client_config, server_config};
use crate::tls::verify::{Expect, PeerVerifier, TrustBundle, TrustBundles};
use crate::tls::{
    DenyList, DenyVersion, DenyWatch, HotIdentity, Identity, Issuer, PendingIdentity, Role, RootAuthority, Serial,
    SpiffeId,
};

/// 2026-11-22T12:00:00Z.
pub(in crate::tls) const NOW: WallTime = WallTime(1_795_348_800_000_000);

/// The ALPN protocol of both ends.
pub(in crate::tls) const ALPN: &[&[u8]] = &[b"strongroom/1"];

pub(in crate::tls) fn name(trust_domain: &str, role: Role, subject: u8) -> SpiffeId {
    format!("spiffe://{trust_domain}/eu-central/{role}/{subject:032x}").parse().unwrap()
}

/// A trust domain with one root and one issuer.
pub(crate) struct World {
    pub(crate) clock: SimClock,
    pub(in crate::tls) entropy: SimEntropy,
    pub(in crate::tls) root: RootAuthority,
    pub(in crate::tls) issuer: Issuer,
    pub(in crate::tls) denied: Arc<DenyWatch>,
    trust_domain: String,
}

impl World {
    pub(crate) fn new() -> Self {
        Self::of("acme.example", 1)
    }

    pub(in crate::tls) fn of(trust_domain: &str, seed: u64) -> Self {
        let entropy = SimEntropy::from_seed(seed);
        let root = RootAuthority::found(&trust_domain.parse().unwrap(), NOW, &entropy).unwrap();
        let issuer = new_issuer(&root, trust_domain, 1, NOW, &entropy);
        let (clock, denied) = (SimClock::starting_at(NOW), Arc::new(DenyWatch::default()));
        Self { clock, entropy, root, issuer, denied, trust_domain: trust_domain.to_owned() }
    }

    pub(crate) fn name(&self, role: Role, subject: u8) -> SpiffeId {
        name(&self.trust_domain, role, subject)
    }

    /// Issues an identity through a certificate request, as for a real host.
    pub(crate) fn identity(&self, role: Role, subject: u8) -> Identity {
        let pending = PendingIdentity::new(self.name(role, subject)).unwrap();
        self.certify(pending)
    }

    pub(in crate::tls) fn certify(&self, pending: PendingIdentity) -> Identity {
        let request = pending.request().check(pending.id()).unwrap();
        let ttl = pending.id().role.certificate_ttl();
        let chain = self.issuer.issue(&request, ttl, self.clock.wall(), &self.entropy).unwrap();
        pending.into_identity(chain).unwrap()
    }

    pub(in crate::tls) fn now(&self) -> WallTime {
        self.clock.wall()
    }

    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(self.clock.clone())
    }

    pub(in crate::tls) fn bundles(&self) -> TrustBundles {
        let roots = TrustBundle::from_pem(&self.root.certificate_pem()).unwrap();
        TrustBundles::default().with(roots)
    }

    /// Expects any peer with this role in this trust domain.
    pub(crate) fn expect(&self, role: Role) -> Expect {
        Expect::roles(self.trust_domain.parse().unwrap(), [role])
    }

    pub(in crate::tls) fn verifier(&self, expect: Expect) -> Arc<PeerVerifier> {
        Arc::new(PeerVerifier::new(expect, &self.bundles(), Arc::clone(&self.denied)).unwrap())
    }

    pub(in crate::tls) fn deny(&self, ids: &[&SpiffeId], serials: &[&Serial]) {
        let version = DenyVersion(self.denied.version().0 + 1);
        let ids: BTreeSet<SpiffeId> = ids.iter().copied().cloned().collect();
        let serials = serials.iter().copied().cloned().collect();
        self.denied.replace(DenyList::new(version, ids, serials).unwrap()).unwrap();
    }

    pub(crate) fn server(&self, own: Identity, expect: Expect) -> ServerConfig {
        server_config(Arc::new(HotIdentity::new(own)), self.verifier(expect), self.clock(), ALPN).unwrap()
    }

    pub(crate) fn client(&self, own: Identity, expect: Expect) -> ClientConfig {
        client_config(Arc::new(HotIdentity::new(own)), self.verifier(expect), self.clock(), ALPN).unwrap()
    }

    /// Presents a chain to an honest server and then to an honest client, and returns both results.
    pub(in crate::tls) fn verify_both_ways(
        &self,
        presented: &CertifiedKey,
        expect: &Expect,
    ) -> [Result<(), rustls::Error>; 2] {
        let presented = Arc::new(SingleCertAndKey::from(presented.clone()));
        let mut client = self.client(self.identity(Role::Agent, 200), self.expect(Role::Depot));
        client.client_auth_cert_resolver = presented.clone();
        let server = self.server(self.identity(Role::Depot, 201), expect.clone());
        let as_client = run_handshake(client, server).map(|_| ()).map_err(Failure::by_server);

        let client = self.client(self.identity(Role::Agent, 200), expect.clone());
        let mut server = self.server(self.identity(Role::Depot, 201), self.expect(Role::Agent));
        server.cert_resolver = presented;
        let as_server = run_handshake(client, server).map(|_| ()).map_err(Failure::by_client);
        [as_client, as_server]
    }

    /// A `Forger` that signs arbitrary certificates with the real issuer's key.
    pub(in crate::tls) fn forger(&self) -> Forger {
        Forger::new(&self.issuer.certificate_pem(), &self.issuer.key_pem())
    }

    /// A `Forger` that signs arbitrary certificates with the real root authority's key.
    pub(in crate::tls) fn root_forger(&self) -> Forger {
        Forger::new(&self.root.certificate_pem(), &self.root.key_pem())
    }
}

pub(in crate::tls) fn new_issuer(
    root: &RootAuthority,
    trust_domain: &str,
    subject: u8,
    now: WallTime,
    entropy: &SimEntropy,
) -> Issuer {
    let pending = PendingIdentity::new(name(trust_domain, Role::Issuer, subject)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let certificate = root.sign_issuer(&request, now, entropy).unwrap();
    pending.into_issuer(&certificate).unwrap()
}

/// Signs arbitrary certificates under a parent certificate, which need not be an authority's.
pub(in crate::tls) struct Forger {
    pub(in crate::tls) certificate: CertificateDer<'static>,
    certificate_pem: String,
    key_pem: String,
}

impl Forger {
    pub(in crate::tls) fn new(certificate_pem: &str, key_pem: &str) -> Self {
        let certificate = crate::tls::pem::read_certificate(certificate_pem).unwrap();
        Self { certificate, certificate_pem: certificate_pem.to_owned(), key_pem: key_pem.to_owned() }
    }

    /// Signs a certificate with these names, after `change` has modified its parameters. Returns it with its key.
    pub(in crate::tls) fn sign(
        &self,
        names: &[SanType],
        change: impl FnOnce(&mut CertificateParams),
    ) -> (CertificateDer<'static>, KeyPair) {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let params = forged_params(names, change);
        let signer =
            Signer::from_ca_cert_pem(&self.certificate_pem, KeyPair::from_pem(&self.key_pem).unwrap()).unwrap();
        (params.signed_by(&key, &signer).unwrap().into(), key)
    }

    /// Like `sign`, but returns a chain that ends with the forger's own certificate.
    pub(in crate::tls) fn forge_chain(
        &self,
        names: &[SanType],
        change: impl FnOnce(&mut CertificateParams),
    ) -> CertifiedKey {
        let (leaf, key) = self.sign(names, change);
        presented(vec![leaf, self.certificate.clone()], &key)
    }
}

/// Parameters for a certificate that is valid for about a day around [`NOW`].
pub(in crate::tls) fn forged_params(
    names: &[SanType],
    change: impl FnOnce(&mut CertificateParams),
) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "forged");
    params.subject_alt_names = names.to_vec();
    let now = rcgen::date_time_ymd(2026, 11, 22) + Duration::from_hours(12);
    params.not_before = now - Duration::from_hours(1);
    params.not_after = now + Duration::from_hours(24);
    change(&mut params);
    params
}

pub(in crate::tls) fn uri(text: &str) -> SanType {
    SanType::URI(text.try_into().unwrap())
}

pub(in crate::tls) fn presented(chain: Vec<CertificateDer<'static>>, key: &KeyPair) -> CertifiedKey {
    let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialized_der()));
    CertifiedKey::new(chain, rustls::crypto::aws_lc_rs::sign::any_supported_type(&der).unwrap())
}

/// The side that aborted a handshake, and its error.
#[derive(Debug)]
pub(in crate::tls) enum Failure {
    Client(rustls::Error),
    Server(rustls::Error),
}

impl Failure {
    pub(in crate::tls) fn by_client(self) -> rustls::Error {
        match self {
            Self::Client(error) => error,
            Self::Server(error) => panic!("the server ended it: {error}"),
        }
    }

    pub(in crate::tls) fn by_server(self) -> rustls::Error {
        match self {
            Self::Server(error) => error,
            Self::Client(error) => panic!("the client ended it: {error}"),
        }
    }
}

/// Exchanges bytes between a client and a server until the handshake completes or one of them rejects it.
pub(in crate::tls) fn run_handshake(
    client: ClientConfig,
    server: ServerConfig,
) -> Result<(ClientConnection, ServerConnection), Failure> {
    run_handshake_with(SERVER_NAME, client, server)
}

/// Like `run_handshake`, with the server name `host`.
pub(in crate::tls) fn run_handshake_with(
    host: &'static str,
    client: ClientConfig,
    server: ServerConfig,
) -> Result<(ClientConnection, ServerConnection), Failure> {
    let host = ServerName::try_from(host).unwrap();
    let mut client = ClientConnection::new(Arc::new(client), host).map_err(Failure::Client)?;
    let mut server = ServerConnection::new(Arc::new(server)).map_err(Failure::Server)?;
    for _ in 0..16 {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        let mut sent = wire.as_slice();
        while !sent.is_empty() {
            server.read_tls(&mut sent).unwrap();
            server.process_new_packets().map_err(Failure::Server)?;
        }
        let mut wire = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut wire).unwrap();
        }
        let mut sent = wire.as_slice();
        while !sent.is_empty() {
            client.read_tls(&mut sent).unwrap();
            client.process_new_packets().map_err(Failure::Client)?;
        }
        if !client.wants_write() && !client.is_handshaking() && !server.is_handshaking() {
            return Ok((client, server));
        }
    }
    panic!("the handshake does not end");
}
