//! What strangers and peers show of themselves: requests for certificates, certificates, names, tokens.

use rustls::pki_types::CertificateDer;
use strongroom_platform::tls::{
    CertificateChain, CertificateRequest, JoinToken, NamedCertificate, PeerIdentity, Serial, SpiffeId, TrustBundle,
};

/// Files of a ceremony, without a key: whoever made them threw it away.
const REQUEST: &[u8] = include_bytes!("../../seeds/request.der");
const CERTIFICATE: &[u8] = include_bytes!("../../seeds/certificate.der");
const ISSUER: &[u8] = include_bytes!("../../seeds/issuer.der");
const ROOT: &[u8] = include_bytes!("../../seeds/root.der");
const FILES: [&[u8]; 4] = [REQUEST, CERTIFICATE, ISSUER, ROOT];

/// DER; or, behind a byte from 0xF0 on, edits of a file of ours: a place in two bytes, how much goes, how much comes, and
/// what comes.
pub(super) fn certificate(data: &[u8]) {
    let bytes = match data.split_first() {
        Some((first @ 0xF0.., edits)) => edited(FILES[usize::from(first & 3)], edits),
        _ => data.to_vec(),
    };
    let request = CertificateRequest::from_der(&bytes);
    if let Ok(id) = request.requested_id() {
        let text = id.to_string();
        assert_eq!(text.parse().ok().as_ref(), Some(&id), "a name is read as it was written");
        if let Ok(checked) = request.check(&id) {
            assert_eq!(*checked.id(), id);
        }
        let other: SpiffeId = format!("spiffe://other.example/here/agent/{}", "5e".repeat(16)).parse().expect("a name");
        assert!(id == other || request.check(&other).is_err(), "nobody gets another name than the authorised one");
    }
    if let Ok(read) = NamedCertificate::read(&bytes) {
        assert_eq!(Serial::from_bytes(read.serial.as_bytes()), Some(read.serial.clone()));
        assert!(read.validity.not_before() <= read.validity.not_after(), "a certificate begins before it ends");
    }
    let der = |bytes: &[u8]| CertificateDer::from(bytes.to_vec());
    for chain in [[der(&bytes), der(ISSUER)], [der(CERTIFICATE), der(&bytes)]] {
        if let Ok(peer) = PeerIdentity::of_connection(&chain) {
            assert_eq!(peer.id.to_string().parse().ok(), Some(peer.id));
        }
    }
    if let Ok(bundle) = TrustBundle::new(&[der(&bytes)]) {
        assert!(TrustBundle::from_pem(&bundle.to_pem()).is_ok(), "roots are read as they were written");
    }
}

fn edited(file: &[u8], mut edits: &[u8]) -> Vec<u8> {
    let mut bytes = file.to_vec();
    while let Some(([low, high, gone, come], rest)) = edits.split_first_chunk::<4>() {
        let (new, rest) = rest.split_at(usize::from(*come).min(rest.len()));
        edits = rest;
        let place = usize::from(u16::from_le_bytes([*low, *high])).min(bytes.len());
        let end = (place + usize::from(*gone)).min(bytes.len());
        bytes.splice(place..end, new.iter().copied());
    }
    bytes
}

/// Text: a name, a token, files in PEM.
pub(super) fn enrolment_text(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(id) = text.parse::<SpiffeId>() {
        assert_eq!(id.to_string(), text, "a name has one text");
    }
    if let Ok(token) = JoinToken::from_text(text) {
        assert_eq!(token.to_text().as_str(), text.trim().to_ascii_lowercase(), "a token has one text");
    }
    if let Ok(request) = CertificateRequest::from_pem(text) {
        assert_eq!(CertificateRequest::from_pem(&request.to_pem()).ok(), Some(request));
    }
    if let Ok(chain) = CertificateChain::from_pem(text) {
        let again = CertificateChain::from_pem(&chain.to_pem()).expect("what was written is read");
        assert_eq!(again.leaf(), chain.leaf());
    }
    let _ = TrustBundle::from_pem(text);
}
