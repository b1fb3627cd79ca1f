//! The signed assertion with which a client that has a certificate authenticates at an OIDC provider (RFC 7523).

use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PSS_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;

pub(super) const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
const LIFETIME_S: i64 = 300;

/// What an assertion states.
pub(super) struct Assertion<'a> {
    pub(super) client: &'a str,
    pub(super) token_endpoint: &'a str,
    /// A value that is used only once.
    pub(super) id: &'a str,
    pub(super) now_s: i64,
}

impl Assertion<'_> {
    /// Signs with the RSA key in a PEM file, which also has its certificate.
    pub(super) fn sign(&self, file: &Path) -> Result<String, String> {
        let lacks = |what: &str| format!("{} has no {what}", file.display());
        let pem = std::fs::read(file).map_err(|error| format!("can't read {}: {error}", file.display()))?;
        let certificate = CertificateDer::from_pem_slice(&pem).map_err(|_| lacks("certificate in PEM"))?;
        let key = match PrivateKeyDer::from_pem_slice(&pem) {
            Ok(PrivateKeyDer::Pkcs8(key)) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok(),
            Ok(PrivateKeyDer::Pkcs1(key)) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
            _ => None,
        };
        let key = key.ok_or_else(|| lacks("unencrypted RSA key of at least 2048 bits"))?;
        let thumbprint = URL_SAFE_NO_PAD.encode(digest(&SHA256, &certificate));
        let header = json!({ "alg": "PS256", "typ": "JWT", "x5t#S256": thumbprint });
        let claims = json!({
            "iss": self.client, "sub": self.client, "aud": self.token_endpoint, "jti": self.id,
            "iat": self.now_s, "nbf": self.now_s, "exp": self.now_s + LIFETIME_S,
        });
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let mut signature = vec![0; key.public_modulus_len()];
        key.sign(&RSA_PSS_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature)
            .map_err(|_| lacks("key that can sign"))?;
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}
