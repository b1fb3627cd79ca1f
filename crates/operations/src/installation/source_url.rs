//! Checks and redacts source URLs, and derives names from them.

pub mod host_group;

use strongroom_connector::Registry;

/// Problems of a URL that can be seen without connecting.
pub(crate) fn url_warnings(connectors: &Registry, url: &str) -> Vec<String> {
    connectors.find(url).map_or_default(|connector| connector.warnings(url))
}

/// A command-line argument without its secrets.
pub fn redact_word(connectors: &Registry, word: &str) -> String {
    match word.split_once('=') {
        Some((option, value)) if option.starts_with("--") => format!("{option}={}", redact_word(connectors, value)),
        _ if connectors.find(word).is_some() || word.contains("://") => connectors.redact(word),
        _ => word.to_owned(),
    }
}

/// The default name of a source: that of its database.
pub fn derived_name(connectors: &Registry, url: &str) -> String {
    let stem = connectors.find(url).map_or("", |connector| connector.default_name(url));
    let kept: String =
        stem.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' }).collect();
    let trimmed = kept.trim_matches(['-', '.']);
    if trimmed.is_empty() { "source".to_owned() } else { trimmed.to_owned() }
}

#[cfg(test)]
mod tests {
    use strongroom_connectors::builtin;

    use super::*;

    #[test]
    fn what_a_url_lets_foresee_is_told() {
        assert!(url_warnings(&builtin(), "postgres://db.example/a?sslmode=disable")[0].contains("disables TLS"));
        assert!(
            url_warnings(&builtin(), "postgres://db.example/a?sslmode=require&sslrootcert=/no/ca.pem")[0]
                .contains("/no/ca.pem")
        );
        assert!(url_warnings(&builtin(), "sqlite:/no/such.db")[0].contains("/no/such.db"));
        for url in ["postgres://db.example/a", "postgres://localhost/a?sslmode=disable", "file:/no/such"] {
            assert_eq!(url_warnings(&builtin(), url), Vec::<String>::new(), "{url}");
        }
    }

    #[test]
    fn a_source_is_called_after_its_database() {
        for (url, name) in [
            ("postgres://ann@db/cmdb?x=/y", "cmdb"),
            ("sqlite:/var/lib/it top.db", "it-top"),
            ("postgres://db", "db"),
            ("sqlite:/", "source"),
            ("file:/srv/netbox/media/", "media"),
            ("file:/etc/net.d", "net.d"),
        ] {
            assert_eq!(derived_name(&builtin(), url), name, "{url}");
        }
    }
}
