//! Shared setup of the upload benchmarks: TLS identities that trust each other, packs to send, and the depot's address.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::frame::{Compressor, FrameBuilder, ObjectKind};
use strongroom_core::id::{ChunkId, MerkleRoot, ObjectId, PackId, SourceId};
use strongroom_core::pack::PackIdentity;
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, Recipient, Scope};
use strongroom_core::upload::Object;
use strongroom_depot::backend::DirectoryBackend;
use strongroom_depot::{Depot, DepotFormat};
use strongroom_host::uploads::Contents;
use strongroom_platform::clock::{Clock, SystemClock};
use strongroom_platform::disk::RealDisk;
use strongroom_platform::rng::SystemEntropy;
use strongroom_platform::tls::{
    DenyWatch, Expect, HotIdentity, PeerVerifier, PendingIdentity, Role, RootAuthority, SpiffeId, TrustBundle,
    TrustBundles, client_config, server_config,
};
use strongroom_platform::transport::Dialer;

use crate::{ALPN, BODY_BYTES, DOMAIN, LOOPBACK};

/// The depot's listen address, and the address at which clients reach it if that differs.
pub(crate) struct Host {
    pub(crate) listens: SocketAddr,
    reached: Option<IpAddr>,
    /// Whether agents use BBR congestion control.
    is_bbr: bool,
}

impl Host {
    /// A depot on loopback.
    pub(crate) const fn here() -> Self {
        Self { listens: LOOPBACK, reached: None, is_bbr: false }
    }

    /// A depot behind a link that forwards traffic from `reached` to `listens`.
    pub(crate) fn far([listens, reached]: &[String; 2]) -> Self {
        let address = |text: &String| text.parse().expect("an address");
        Self { listens: SocketAddr::new(address(listens), 0), reached: Some(address(reached)), is_bbr: false }
    }

    /// The same host, with agents that use BBR.
    pub(crate) const fn using_bbr(&self) -> Self {
        Self { is_bbr: true, ..*self }
    }

    /// Returns an agent's dialer.
    pub(crate) fn dialer(&self, tls: &Tls) -> Dialer {
        let dialer = Dialer::new(tls.client.clone(), Arc::clone(&tls.clock)).expect("a dialer");
        if self.is_bbr { dialer.with_bbr() } else { dialer }
    }

    /// Returns the address at which to reach a depot that listens on `address`.
    pub(crate) fn reachable_address(&self, address: SocketAddr) -> SocketAddr {
        self.reached.map_or(address, |reached| SocketAddr::new(reached, address.port()))
    }
}

/// Client and server TLS configurations that trust each other.
pub(crate) struct Tls {
    pub(crate) client: rustls::ClientConfig,
    pub(crate) server: rustls::ServerConfig,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Tls {
    pub(crate) fn new() -> Self {
        let (clock, entropy) = (Arc::new(SystemClock) as Arc<dyn Clock>, SystemEntropy);
        let domain = "bench.example".parse().expect("a name");
        let root = RootAuthority::found(&domain, clock.wall(), &entropy).expect("a root");
        let name = |role: Role, number: u8| -> SpiffeId {
            format!("spiffe://bench.example/here/{role}/{number:032x}").parse().expect("a name")
        };
        let pending = PendingIdentity::new(name(Role::Issuer, 1)).expect("a key");
        let request = pending.request().check(pending.id()).expect("a request");
        let certificate = root.sign_issuer(&request, clock.wall(), &entropy).expect("a certificate");
        let issuer = pending.into_issuer(&certificate).expect("an issuer");
        let own = |role: Role| {
            let pending = PendingIdentity::new(name(role, 2)).expect("a key");
            let request = pending.request().check(pending.id()).expect("a request");
            let chain = issuer.issue(&request, role.certificate_ttl(), clock.wall(), &entropy).expect("a chain");
            Arc::new(HotIdentity::new(pending.into_identity(chain).expect("an identity")))
        };
        let roots = TrustBundle::from_pem(&root.certificate_pem()).expect("a root");
        let verifier = |role: Role| {
            let (expect, bundles) =
                (Expect::roles(domain.clone(), [role]), TrustBundles::default().with(roots.clone()));
            Arc::new(PeerVerifier::new(expect, &bundles, Arc::new(DenyWatch::default())).expect("a verifier"))
        };
        let client = client_config(own(Role::Agent), verifier(Role::Depot), Arc::clone(&clock), ALPN).expect("TLS");
        let server = server_config(own(Role::Depot), verifier(Role::Agent), Arc::clone(&clock), ALPN).expect("TLS");
        Self { client, server, clock }
    }
}

/// The encrypted packs of a source, in a directory.
pub(crate) struct Spool {
    pub(crate) source: SourceId,
    pub(crate) files: BTreeMap<PackId, (File, u64, MerkleRoot)>,
}

impl Spool {
    pub(crate) fn fill(folder: &Path, source: SourceId, (packs, bodies): (usize, usize)) -> Self {
        let depot = depot(folder);
        let entropy = SystemEntropy;
        let key = EpochPrivateKey::generate(CipherSuite::Blake3, EpochNumber(1), &entropy).expect("a key");
        let scope = Scope::new(CipherSuite::Blake3, DOMAIN, "bench", "DE");
        let (mut compressor, mut body) = (Compressor::new().expect("zstd"), vec![0; BODY_BYTES]);
        let mut files = BTreeMap::new();
        for _ in 0..packs {
            let pack = PackId(random_array(&entropy).expect("randomness"));
            let identity = PackIdentity { pack, source, scope };
            let mut upload = depot.begin_pack(identity, Recipient::Epoch(key.public()), &entropy).expect("a pack");
            for _ in 0..bodies {
                entropy.fill(&mut body).expect("randomness");
                let mut builder = FrameBuilder::new();
                let id = ObjectId::Chunk(ChunkId(random_array(&entropy).expect("randomness")));
                let frames = builder.push(id, ObjectKind::Chunk, &body).expect("a frame");
                for frame in frames.into_iter().chain(builder.flush()) {
                    upload.append(&compressor.compress(frame, 1).expect("a frame")).expect("a frame");
                }
            }
            let sealed = upload.finish().expect("a pack");
            let name = format!("packs/{:02x}/{pack}.pack", pack.0[0]);
            files.insert(pack, (File::open(folder.join(name)).expect("a pack"), sealed.bytes, sealed.root));
        }
        Self { source, files }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files.values().map(|(_, bytes, _)| bytes).sum()
    }
}

impl Contents for Spool {
    fn read(&self, object: Object, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<()> {
        let Object::Pack(pack) = object else { return Err(io::ErrorKind::NotFound.into()) };
        let (file, ..) = self.files.get(&pack).ok_or(io::ErrorKind::NotFound)?;
        let before = into.len();
        into.resize(before + len, 0);
        file.read_exact_at(into.get_mut(before..).unwrap_or_default(), offset)
    }
}

/// Creates a depot in a directory and runs its recovery scan, as the daemon does.
pub(crate) fn depot(folder: &Path) -> Depot {
    let disk = Arc::new(RealDisk::create(PathBuf::from(folder)).expect("a folder"));
    let format = DepotFormat { profile: CipherSuite::Blake3, domain: DOMAIN };
    let depot = Depot::create(Arc::new(DirectoryBackend::new(disk)), format).expect("a depot");
    depot.backend().recover().expect("a folder");
    depot
}
