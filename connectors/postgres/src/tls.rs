//! The TLS requirements of a URL, with the same parameters as PostgreSQL's own clients.
//!
//! | `sslmode` | transports, in order | server verification |
//! |---|---|---|
//! | `disable` | plaintext | none |
//! | `allow` | plaintext, TLS | none |
//! | `prefer`, the default | TLS, plaintext | none |
//! | `require` | TLS | none; with `sslrootcert`, as `verify-ca` |
//! | `verify-ca` | TLS | signed by a CA in `sslrootcert` |
//! | `verify-full` | TLS | signed by a CA in `sslrootcert`, and the host name matches |
//!
//! A Unix socket never uses TLS. All settings are in the resolved URL, so a backup behaves the same when run by hand or
//! by a service. `pg_dump` gets the settings of the connection whose snapshot it reads.

mod error;
mod files;
mod parameters;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) use error::TlsError;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::tls::{ServerProof, foreign_client_config};
use tokio_rustls::rustls::ClientConfig;

use super::route::Address;

/// A path that leads nowhere, for what PostgreSQL's tools would else look for in the user's own folder.
const NOWHERE: &str = "/dev/null/none";

/// `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    const ALL: [Self; 6] = [Self::Disable, Self::Allow, Self::Prefer, Self::Require, Self::VerifyCa, Self::VerifyFull];

    const fn word(self) -> &'static str {
        match self {
            Self::Disable => "disable",
            Self::Allow => "allow",
            Self::Prefer => "prefer",
            Self::Require => "require",
            Self::VerifyCa => "verify-ca",
            Self::VerifyFull => "verify-full",
        }
    }
}

/// One way to begin a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Without asking for TLS.
    Clear,
    /// With TLS if the server offers it, and else in the clear.
    TlsIfOffered,
    /// With TLS and not otherwise.
    Tls,
}

/// Where trusted authorities are.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Roots {
    File(PathBuf),
    /// Where the operating system keeps them.
    System,
}

/// The client's own certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OwnFiles {
    certificate: PathBuf,
    key: PathBuf,
}

/// What must be proven of a server, and by whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof<'a> {
    Nothing,
    Authority(&'a Roots),
    Name(&'a Roots),
}

/// What a URL says on TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsRules {
    mode: Mode,
    roots: Option<Roots>,
    own: Option<OwnFiles>,
}

impl TlsRules {
    /// The ways to an address, in the order of trying.
    pub(crate) const fn ways(&self, address: &Address) -> &'static [Way] {
        match (address, self.mode) {
            (Address::Unix(..), _) | (_, Mode::Disable) => &[Way::Clear],
            (_, Mode::Allow) => &[Way::Clear, Way::Tls],
            (_, Mode::Prefer) => &[Way::TlsIfOffered, Way::Clear],
            (_, Mode::Require | Mode::VerifyCa | Mode::VerifyFull) => &[Way::Tls],
        }
    }

    /// Whether a connection may begin in the clear although TLS is offered.
    pub(crate) fn may_shun_tls(&self) -> bool {
        self.mode <= Mode::Allow
    }

    /// What must be proven. A connection that might as well be in the clear proves nothing: an impostor would just offer
    /// no TLS, and to refuse the certificate would leave the rows unprotected against all others, too.
    fn proof(&self) -> Proof<'_> {
        match (self.mode, &self.roots) {
            (Mode::VerifyFull, Some(roots)) => Proof::Name(roots),
            (Mode::VerifyCa | Mode::Require, Some(roots)) => Proof::Authority(roots),
            _ => Proof::Nothing,
        }
    }

    /// Reads the files, anew for each connection since certificates are renewed, and makes what a handshake needs.
    pub(crate) fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let proof = match self.proof() {
            Proof::Nothing => ServerProof::Nothing,
            Proof::Authority(roots) => ServerProof::Authority(files::authorities(&roots.path()?)?),
            Proof::Name(roots) => ServerProof::Name(files::authorities(&roots.path()?)?),
        };
        let own = self.own.as_ref().map(|own| files::own_certificate(&own.certificate, &own.key)).transpose()?;
        // Whoever runs a server that is not simulated has a clock that is not, either.
        Ok(Arc::new(foreign_client_config(proof, own, Arc::new(SystemClock))?))
    }

    /// The first of the files that is not there, if a connection would look for it.
    pub(crate) fn missing_file(&self) -> Option<&Path> {
        let roots = match self.proof() {
            Proof::Authority(Roots::File(path)) | Proof::Name(Roots::File(path)) => Some(path.as_path()),
            _ => None,
        };
        let own = self.own.iter().filter(|_| self.mode != Mode::Disable);
        let own = own.flat_map(|own| [own.certificate.as_path(), own.key.as_path()]);
        roots.into_iter().chain(own).find(|path| !path.exists())
    }

    /// Rules by which another connection gets what one has that stands, and nothing less.
    pub(crate) fn settled(&self, is_encrypted: bool) -> Self {
        let mode = match self.proof() {
            _ if !is_encrypted => Mode::Disable,
            Proof::Nothing => Mode::Require,
            Proof::Authority(_) | Proof::Name(_) => return self.clone(),
        };
        // With authorities, this mode would ask for more.
        Self { mode, roots: None, own: self.own.clone() }
    }

    /// The environment that makes PostgreSQL's own tools do as a connection did that stands.
    pub(crate) fn tool_environment(&self, is_encrypted: bool) -> Result<Vec<(&'static str, String)>, TlsError> {
        if !is_encrypted {
            return Ok(vec![("PGSSLMODE", Mode::Disable.word().to_owned())]);
        }
        let (mode, roots) = match self.proof() {
            Proof::Nothing => (Mode::Require, None),
            Proof::Authority(roots) => (Mode::VerifyCa, Some(roots.path()?)),
            Proof::Name(roots) => (Mode::VerifyFull, Some(roots.path()?)),
        };
        let text = |path: Option<&Path>| path.map_or_else(|| NOWHERE.to_owned(), |path| path.display().to_string());
        Ok(vec![
            ("PGSSLMODE", mode.word().to_owned()),
            ("PGSSLROOTCERT", text(roots.as_deref())),
            ("PGSSLCERT", text(self.own.as_ref().map(|own| own.certificate.as_path()))),
            ("PGSSLKEY", text(self.own.as_ref().map(|own| own.key.as_path()))),
            ("PGSSLCRL", text(None)),
        ])
    }
}

impl Roots {
    fn path(&self) -> Result<PathBuf, TlsError> {
        match self {
            Self::File(path) => Ok(path.clone()),
            // PostgreSQL's tools before version 16 know no word for it, but all take a file.
            Self::System => openssl_probe::probe().cert_file.ok_or(TlsError::NoSystemRoots),
        }
    }
}

/// As a person wants to know it of a connection that has TLS.
impl fmt::Display for TlsRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.proof() {
            Proof::Nothing => "TLS; the server's identity was not verified",
            Proof::Authority(_) => "TLS; the server's certificate was verified, but not its host name",
            Proof::Name(_) => "TLS; the server's certificate and host name were verified",
        })
    }
}
