//! The text forms of GUIDs, SIDs and extended DNs. Pure.

/// The position in the binary form of each byte of a GUID's text, and the reverse. The first three groups are
/// little-endian.
const GUID_BYTES: [usize; 16] = [3, 2, 1, 0, 5, 4, 7, 6, 8, 9, 10, 11, 12, 13, 14, 15];

pub(crate) fn guid_text(binary: &[u8]) -> Option<String> {
    let digits = |(at, from): (usize, usize)| {
        Some(format!("{}{:02x}", if [4, 6, 8, 10].contains(&at) { "-" } else { "" }, binary.get(from)?))
    };
    GUID_BYTES.into_iter().enumerate().map(digits).collect()
}

/// The filter for the entry with a GUID.
pub(crate) fn guid_filter(text: &str) -> Option<String> {
    let bytes = u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes();
    let escaped: Option<String> = GUID_BYTES.into_iter().map(|at| Some(format!("\\{:02x}", bytes.get(at)?))).collect();
    Some(format!("(objectGUID={})", escaped?))
}

/// A DN that refers to an entry wherever it is.
pub(crate) fn by_guid(guid: &str) -> String {
    format!("<GUID={guid}>")
}

pub(crate) fn sid_text(binary: &[u8]) -> Option<String> {
    let ([revision, _, authority @ ..], rest) = binary.split_first_chunk::<8>()?;
    let authority = authority.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
    let parts: Vec<String> = rest.as_chunks().0.iter().map(|part| format!("-{}", u32::from_le_bytes(*part))).collect();
    Some(format!("S-{revision}-{authority}{}", parts.concat()))
}

/// Splits `<GUID=…>;<SID=…>;DN` into the GUID and the DN.
pub(crate) fn split_extended(value: &str) -> Option<(&str, &str)> {
    let (guid, rest) = value.strip_prefix("<GUID=")?.split_once(">;")?;
    Some((guid, rest.strip_prefix("<SID=").and_then(|it| it.split_once(">;")).map_or(rest, |(_, dn)| dn)))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn ids_are_spelled_as_samba_spells_them() {
        let guid = guid_text(&STANDARD.decode("+CS/kud5IEeS3fLS/MC4mw==").unwrap()).unwrap();
        assert_eq!(guid, "92bf24f8-79e7-4720-92dd-f2d2fcc0b89b");
        assert_eq!(guid_filter(&guid).unwrap(), r"(objectGUID=\f8\24\bf\92\e7\79\20\47\92\dd\f2\d2\fc\c0\b8\9b)");
        let sid = sid_text(&STANDARD.decode("AQUAAAAAAAUVAAAAq17ggCEvGj71WRfWTgQAAA==").unwrap());
        assert_eq!(sid.unwrap(), "S-1-5-21-2162187947-1041903393-3591854581-1102");
        assert_eq!(split_extended("<GUID=1>;<SID=S-1>;CN=a"), Some(("1", "CN=a")));
        assert_eq!((guid_text(b"short"), sid_text(b"short"), guid_filter("*")), (None, None, None));
    }
}
