//! Removes secrets from URLs before they are shown.

use url::Url;

/// Whether the value of a parameter with this name may be a secret. `sslkey` and `*_file` are paths of files.
pub fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name != "sslkey"
        && !name.ends_with("_file")
        && ["pass", "pwd", "secret", "token", "key", "credential", "sig"].iter().any(|word| name.contains(word))
}

/// A URL without its secrets.
pub fn redact_url(url: &str) -> String {
    // An @ outside the login means that the password was not parsed as one.
    let is_login = |part: &str| part.starts_with("bind_dn=") || part.starts_with("user=");
    let is_clear = |parsed: &Url| {
        parsed[url::Position::BeforeHost..].split(['?', '&', '#']).all(|part| is_login(part) || !part.contains('@'))
    };
    let Some(mut parsed) = Url::parse(url).ok().filter(is_clear) else {
        if !url.contains([':', '@', '=']) {
            return url.to_owned();
        }
        let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
        return format!("{scheme}:…");
    };
    if parsed.password().is_some() && parsed.set_password(Some("***")).is_err() {
        return format!("{}:…", parsed.scheme());
    }
    let pairs: Vec<(String, String)> = parsed.query_pairs().into_owned().collect();
    if pairs.iter().any(|(name, _)| is_secret_name(name)) {
        let mut query = parsed.query_pairs_mut();
        query.clear();
        for (name, value) in &pairs {
            query.append_pair(name, if is_secret_name(name) { "***" } else { value });
        }
        drop(query);
    }
    parsed.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_with_a_domain_is_shown_and_a_misplaced_password_is_not() {
        let url = "ldaps://dc1/DC=corp?bind_dn=backup@corp.test";
        assert_eq!(redact_url(url), url);
        assert_eq!(redact_url("ldaps://ann:12?34@dc1/DC=corp?bind_dn=backup@corp.test"), "ldaps:…");
    }
}
