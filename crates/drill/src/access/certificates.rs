//! Finds X.509 certificates in configuration text. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use strongroom_core::time::WallTime;

/// The Base64 form of a DER sequence of 256 bytes to 16 KiB starts with this.
const DER_START: &str = "MII";

/// The ways in which JSON, XML and string literals escape the characters of Base64 and of URLs.
const ESCAPES: [(&str, &str); 14] = [
    ("\\\\", "\\"),
    ("\\n", "\n"),
    ("\\r", "\n"),
    ("\\t", " "),
    ("\\/", "/"),
    ("\\:", ":"),
    ("\\\"", "\""),
    ("\\u002B", "+"),
    ("&#10;", "\n"),
    ("&#13;", "\n"),
    ("&#xA;", "\n"),
    ("&#xD;", "\n"),
    ("&#xd;", "\n"),
    ("&amp;", "&"),
];

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    der: Vec<u8>,
    /// Its subject and serial number.
    pub(super) label: String,
    pub(super) not_before: WallTime,
    pub(super) not_after: WallTime,
}

impl Certificate {
    fn from_der(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let [not_before, not_after] = [parsed.validity().not_before, parsed.validity().not_after]
            .map(|time| WallTime(time.timestamp().saturating_mul(1_000_000)));
        let label = format!("{} (serial {:X})", parsed.subject(), parsed.serial);
        Some(Self { der: der.to_vec(), label, not_before, not_after })
    }

    /// Decodes the certificate at the start of a text, which may be wrapped or split into several string literals.
    pub(super) fn from_base64(text: &str) -> Option<Self> {
        let literals = text.split(['"', '\'']).step_by(2);
        let digits = literals.flat_map(str::chars).filter(|c| !c.is_whitespace() && *c != '\\');
        let decode = |count: usize| STANDARD_NO_PAD.decode(digits.clone().take(count).collect::<String>()).ok();
        let [_, _, high, low, _, _] = <[u8; 6]>::try_from(decode(8)?).ok()?;
        let bytes = 4 + usize::from(u16::from_be_bytes([high, low]));
        Self::from_der(&decode((bytes * 4).div_ceil(3))?)
    }

    pub(super) fn is_valid_at(&self, time: WallTime) -> bool {
        (self.not_before..=self.not_after).contains(&time)
    }
}

/// The Base64 form of a file that is a certificate in DER.
pub(super) fn der_as_text(bytes: &[u8]) -> Option<String> {
    Certificate::from_der(bytes).map(|_| STANDARD_NO_PAD.encode(bytes))
}

pub(super) fn unescaped(text: &str) -> String {
    ESCAPES.iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain))
}

/// The distinct certificates in a text, with or without PEM markers.
pub(super) fn find(text: &str) -> Vec<Certificate> {
    let mut found = Vec::new();
    for certificate in text.match_indices(DER_START).filter_map(|(at, _)| Certificate::from_base64(text.get(at..)?)) {
        if !found.contains(&certificate) {
            found.push(certificate);
        }
    }
    found
}

/// Whether a PEM certificate in the text can't be decoded.
pub(super) fn has_corrupt_pem(text: &str) -> bool {
    let mut blocks = text.split("BEGIN CERTIFICATE-----").skip(1).filter_map(|rest| rest.split("-----").next());
    blocks.any(|block| block.contains(DER_START) && find(block).is_empty())
}
