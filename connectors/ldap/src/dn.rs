//! Distinguished names.

/// Whether a DN is `base` or below it. Both are [`normalised`].
pub(crate) fn is_within(path: &str, base: &str) -> bool {
    path.strip_suffix(base).is_some_and(|rest| rest.is_empty() || rest.ends_with(','))
}

/// The first component of a DN, and its parent.
pub(crate) fn split(dn: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let comma = dn.find(|character| {
        let is_end = character == ',' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    });
    comma.map_or((dn, ""), |at| (dn.split_at(at).0, dn.split_at(at + 1).1))
}

/// A DN in lower case, without spaces around its separators.
pub(crate) fn normalised(mut dn: &str) -> String {
    let mut components = Vec::new();
    while !dn.is_empty() {
        let (first, rest) = split(dn);
        let (name, value) = first.split_once('=').unwrap_or((first, ""));
        components.push(format!("{}={}", name.trim(), value.trim()));
        dn = rest;
    }
    components.join(",").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_comma_does_not_end_a_component() {
        assert_eq!(split(r"cn=Doe\, Jo\\,dc=x"), (r"cn=Doe\, Jo\\", "dc=x"));
        assert_eq!(normalised(r"CN = Doe\, Jo, DC=X"), r"cn=doe\, jo,dc=x");
    }
}
