//! Verifies a third-party server's certificate during the handshake, as strictly as the operator chose.
//!
//! Even at the least strict level, the server must prove that it holds the private key of its certificate. The reason
//! is that password authentication is tied to that certificate by channel binding
//! ([`server_end_point`](super::server_end_point)). Without the proof, an attacker could present the real server's
//! certificate and relay the authentication to that server.

use std::net::IpAddr;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::ServerProof;
use super::authorities::parse;
use super::refused::ServerRefused;

/// Checks the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    proof: ServerProof,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub(super) const fn new(proof: ServerProof, algorithms: WebPkiSupportedAlgorithms) -> Self {
        Self { proof, algorithms }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.proof {
            ServerProof::Nothing => {}
            ServerProof::Authority(authorities) => {
                authorities.verify_chain(end_entity, intermediates, now, &self.algorithms)?;
            }
            ServerProof::Name(authorities) => {
                authorities.verify_chain(end_entity, intermediates, now, &self.algorithms)?;
                check_name(end_entity, server_name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    /// Verifies a TLS 1.2 handshake signature. The equivalent rustls function parses only X.509 version 3 certificates,
    /// so this method extracts the public key itself.
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(cert)?;
        let key = &certificate.public_key().subject_public_key.data;
        let mut fitting = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
        // A TLS 1.2 signature scheme does not name the curve, so try the algorithm of each curve. The key matches at
        // most one curve.
        let is_valid = fitting.any(|(_, algorithms)| {
            algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, dss.signature()).is_ok())
        });
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(cert)?;
        let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
        verify_tls13_signature_with_raw_key(message, &key, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Checks that a certificate matches the name that the client connects to. The common name is used if there is no
/// alternative name of the same kind (host name or IP address). Browsers have dropped this fallback, but PostgreSQL's
/// clients have not.
fn check_name(leaf: &CertificateDer<'_>, called: &ServerName<'_>) -> Result<(), ServerRefused> {
    let certificate = parse(leaf)?;
    let alternative = alternative_names(&certificate)?;
    let (text, by_address) = (called.to_str(), matches!(called, ServerName::IpAddress(_)));
    let mut named: Vec<&str> = alternative.iter().map(|(name, _)| name.as_str()).collect();
    let is_named = if alternative.iter().any(|(_, is_address)| *is_address == by_address) {
        ParsedCertificate::try_from(leaf).and_then(|leaf| verify_server_name(&leaf, called)).is_ok()
    } else {
        let common = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        named.extend(common);
        common.is_some_and(|common| matches_common_name(common, &text))
    };
    if is_named { Ok(()) } else { Err(other_name(&text, &named.join(", "))) }
}

fn other_name(called: &str, named: &str) -> ServerRefused {
    let named = if named.is_empty() { "nobody" } else { named };
    ServerRefused::OtherName { called: called.to_owned(), named: named.to_owned() }
}

/// The host names and IP addresses in a certificate, each with a flag that is true for an address.
fn alternative_names(certificate: &X509Certificate<'_>) -> Result<Vec<(String, bool)>, ServerRefused> {
    let names = certificate.subject_alternative_name().map_err(|_| ServerRefused::Unreadable)?;
    let Some(names) = names else { return Ok(Vec::new()) };
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(((*name).to_owned(), false)),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| (address.to_string(), true))
        }
        _ => None,
    };
    Ok(names.value.general_names.iter().filter_map(text).collect())
}

/// Whether a common name matches a host. `*` matches the host's first label.
fn matches_common_name(common: &str, called: &str) -> bool {
    let same = |one: &str, other: &str| !one.is_empty() && one.eq_ignore_ascii_case(other);
    match common.strip_prefix("*.") {
        Some(domain) => {
            let is_host = called.parse::<IpAddr>().is_err();
            is_host && called.split_once('.').is_some_and(|(_, rest)| rest.contains('.') && same(domain, rest))
        }
        None => same(common, called),
    }
}

#[cfg(test)]
mod tests {
    use super::matches_common_name;

    #[test]
    fn a_common_name_matches_exactly_or_by_wildcard() {
        for (common, called) in
            [("db.example", "DB.example"), ("*.acme.example", "db.acme.example"), ("10.0.0.1", "10.0.0.1")]
        {
            assert!(matches_common_name(common, called), "{common} {called}");
        }
        for (common, called) in [
            ("db.example", "db.example.org"),
            ("*.acme.example", "acme.example"),
            ("*.acme.example", "a.db.acme.example"),
            ("*.example", "db.example"),
            ("*", "db"),
            ("", ""),
            ("*.0.0.1", "10.0.0.1"),
        ] {
            assert!(!matches_common_name(common, called), "{common} {called}");
        }
    }
}
