//! Reads and writes PEM files (RFC 7468).
//!
//! Reading uses the library's parser, which does not zero its decoding buffer. Writing is implemented here and zeroes
//! every buffer, because the output may be a private key. A file may contain other kinds of section; the first section
//! of the requested kind is used.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivatePkcs8KeyDer};
use thiserror::Error;
use zeroize::Zeroizing;

/// The maximum size of a PEM file. A chain of three certificates has 4 KiB.
pub(super) const PEM_BYTES_MAX: usize = 64 * 1024;

/// Bytes that one line of 64 characters encodes.
const LINE_BYTES: usize = 48;

/// The file is not PEM, or lacks the expected section.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a PEM file with {what}")]
pub struct NotPem {
    /// The expected content.
    pub what: &'static str,
}

/// The first certificate in a file.
pub(super) fn read_certificate(pem: &str) -> Result<CertificateDer<'static>, NotPem> {
    read(pem, "a certificate")
}

/// All certificates in a file, in order.
pub(super) fn read_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, NotPem> {
    let bad = NotPem { what: "certificates" };
    if pem.len() > PEM_BYTES_MAX {
        return Err(bad);
    }
    CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(|_| bad)
}

/// The certificate request of a file.
pub(super) fn read_request(pem: &str) -> Result<CertificateSigningRequestDer<'static>, NotPem> {
    read(pem, "a certificate request")
}

/// The private key of a file, in PKCS#8.
pub(super) fn read_key(pem: &str) -> Result<Zeroizing<PrivatePkcs8KeyDer<'static>>, NotPem> {
    read(pem, "a private key in PKCS#8").map(Zeroizing::new)
}

fn read<T: PemObject>(pem: &str, what: &'static str) -> Result<T, NotPem> {
    if pem.len() > PEM_BYTES_MAX {
        return Err(NotPem { what });
    }
    T::from_pem_slice(pem.as_bytes()).map_err(|_| NotPem { what })
}

/// Encodes one PEM section.
pub(super) fn write(label: &str, der: &[u8]) -> Zeroizing<String> {
    // Reserve the full size, so that no reallocation leaves an unwiped copy of a private key in memory.
    let mut out = Zeroizing::new(String::with_capacity(der.len().div_ceil(LINE_BYTES) * 65 + 2 * label.len() + 64));
    for part in ["-----BEGIN ", label, "-----\n"] {
        out.push_str(part);
    }
    // `encode_string` would copy through a buffer that is not wiped.
    let mut encoded = Zeroizing::new([0; 64]);
    for line in der.chunks(LINE_BYTES) {
        let len = STANDARD.encode_slice(line, encoded.as_mut_slice()).unwrap_or_default();
        out.extend(encoded.iter().take(len).copied().map(char::from));
        out.push('\n');
    }
    for part in ["-----END ", label, "-----\n"] {
        out.push_str(part);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_matches_rfc_4648() {
        let samples = [("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="), ("fooba", "Zm9vYmE=")];
        for (plain, coded) in samples {
            let pem = write("X", plain.as_bytes());
            assert_eq!(*pem, format!("-----BEGIN X-----\n{coded}\n-----END X-----\n"));
        }
    }

    #[test]
    fn data_of_any_length_round_trips() {
        for len in [1, 47, 48, 49, 96, 500] {
            let der: Vec<u8> = (0..251).cycle().take(len).collect();
            let pem = write("CERTIFICATE", &der);
            assert_eq!(read_certificate(&pem).unwrap().as_ref(), der, "{len}");
            assert!(pem.capacity() >= pem.len() && pem.lines().all(|line| line.len() <= 64));
        }
    }

    #[test]
    fn other_sections_and_long_files_are_refused() {
        assert!(read_certificate(&write("PRIVATE KEY", b"x")).is_err());
        assert!(read_key("").is_err());
        assert!(read_certificates(&" ".repeat(PEM_BYTES_MAX + 1)).is_err());
        assert_eq!(read_certificates("").unwrap().len(), 0);
    }
}
