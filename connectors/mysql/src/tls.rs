//! The TLS settings of a connection, with the modes of the `mysql` client.

use std::path::{Path, PathBuf};

use mysql_async::{ClientIdentity, SslOpts};

use crate::option_file::Settings;

/// `mysql_async` recognises a name mismatch by this word in the error's text. Current rustls no longer prints the word,
/// but does print the expected name, so expecting this name makes `verify-ca` ignore the mismatch and nothing else.
const ANY_NAME: &str = "NotValidForName.invalid";

/// What is required of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Disabled,
    /// Encrypted if the server supports it.
    Preferred,
    Required,
    /// The server's certificate must chain to a trusted authority.
    VerifyCa,
    /// It must also name the host.
    VerifyIdentity,
}

const MODES: [(&str, Mode); 5] = [
    ("disabled", Mode::Disabled),
    ("preferred", Mode::Preferred),
    ("required", Mode::Required),
    ("verify-ca", Mode::VerifyCa),
    ("verify-identity", Mode::VerifyIdentity),
];

/// The TLS settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) mode: Mode,
    authority: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Tls {
    /// Reads `ssl-mode` and the related settings. The error is a sentence.
    pub(crate) fn new(settings: &Settings) -> Result<Self, String> {
        let path = |name: &str| {
            let path = settings.get(name).filter(|path| !path.is_empty())?;
            Some(std::path::absolute(path).unwrap_or_else(|_| path.into()))
        };
        let switch = |name: &str| settings.get(name).map(|it| !["0", "off", "false"].contains(&&*it.to_lowercase()));
        let (authority, certificate, key) = (path("ssl-ca"), path("ssl-cert"), path("ssl-key"));
        if certificate.is_some() != key.is_some() {
            return Err("ssl-cert and ssl-key must be given together".to_owned());
        }
        let mode = match settings.get("ssl-mode") {
            Some(given) => {
                let name = given.to_ascii_lowercase().replace('_', "-");
                let known = MODES.iter().find(|(known, _)| *known == name).map(|(_, mode)| *mode);
                known.ok_or_else(|| format!("ssl-mode={given} is not one of {}", MODES.map(|it| it.0).join(", ")))?
            }
            None if switch("skip-ssl") == Some(true) || switch("ssl") == Some(false) => Mode::Disabled,
            None if switch("ssl-verify-server-cert") == Some(true) => Mode::VerifyIdentity,
            None if authority.is_some() => Mode::VerifyCa,
            None if switch("ssl") == Some(true) || certificate.is_some() => Mode::Required,
            None => Mode::Preferred,
        };
        if mode == Mode::VerifyCa && authority.is_none() {
            return Err("ssl-mode=verify-ca needs ssl-ca, the file of the certificate authority".to_owned());
        }
        Ok(Self { mode, authority, certificate, key })
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.mode == Mode::Disabled
    }

    pub(crate) fn mode_name(&self) -> &'static str {
        MODES.iter().find(|(_, mode)| *mode == self.mode).map_or("", |(name, _)| name)
    }

    /// The files that are named, each with its setting.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let all = [("ssl-ca", &self.authority), ("ssl-cert", &self.certificate), ("ssl-key", &self.key)];
        all.into_iter().filter_map(|(name, path)| Some((name, path.as_deref()?)))
    }

    /// The client library's options; `None` without TLS.
    pub(crate) fn client_options(&self) -> Option<SslOpts> {
        let identity = self.certificate.clone().zip(self.key.clone());
        let options = SslOpts::default().with_client_identity(
            identity.map(|(certificate, key)| ClientIdentity::new(certificate.into(), key.into())),
        );
        let trusted = self.authority.clone().or_else(|| openssl_probe::probe().cert_file);
        let verifying = options
            .clone()
            .with_disable_built_in_roots(trusted.is_some())
            .with_root_certs(trusted.into_iter().map(Into::into).collect());
        match self.mode {
            Mode::Disabled => None,
            Mode::Preferred | Mode::Required => Some(options.with_danger_accept_invalid_certs(true)),
            Mode::VerifyCa => Some(
                verifying.with_danger_skip_domain_validation(true).with_danger_tls_hostname_override(Some(ANY_NAME)),
            ),
            Mode::VerifyIdentity => Some(verifying),
        }
    }
}
