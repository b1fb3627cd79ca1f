//! Database servers that sources share, and the host groups that follow from them.
//!
//! The coordinator limits concurrent runs per host group, to protect a shared server. The group's id is a hash keyed
//! with this host's key, so it does not reveal the server, and two hosts derive different ids for one server. To share
//! a group between hosts, give it a name.

use strongroom_core::error::Code;
use strongroom_core::id::HostGroup;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::HostKey;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::Name;

/// A source's host group: the given name or id, or else that of its server. A file has no server, and so no default
/// group. A name gives the same id on all hosts of a cluster, and can be guessed.
pub fn host_group(
    connector: &dyn strongroom_connector::Connector,
    url: &str,
    given: Option<&str>,
    installation: &str,
    host: &HostKey,
) -> Result<Option<HostGroup>, Failure> {
    if let Some(given) = given {
        return given.parse().or_else(|_| worded(given, installation, host)).map(Some);
    }
    let server = connector.server(url).attempt(|| "the source's URL can't be used")?;
    Ok(server.map(|server| host.host_group(&server)))
}

fn worded(word: &str, installation: &str, host: &HostKey) -> Result<HostGroup, Failure> {
    let name = Name::new(word).map_err(|_| {
        Failure::new(Code::Usage, format!("{word:?} is not a valid host group name"))
            .advise("Use lowercase letters, digits and hyphens, or a host group id from `source ls --json`.")
    })?;
    let hash = labelled_hash(host.profile(), "host group", format!("{installation}/{name}").as_bytes());
    let [id @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] = hash;
    Ok(HostGroup(id))
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::CipherSuite;

    use super::*;

    fn of(url: &str, given: Option<&str>, key: u8) -> Option<HostGroup> {
        host_group(
            strongroom_connectors::builtin().for_url(url).unwrap(),
            url,
            given,
            "acme.example",
            &HostKey::new(CipherSuite::Blake3, [key; 32]),
        )
        .unwrap()
    }

    #[test]
    fn sources_on_one_server_share_a_host_group_and_those_on_two_do_not() {
        let one = of("postgres://db.example/cmdb", None, 1);
        assert!(one.is_some());
        assert_eq!(of("postgres://ann@DB.example:5432/catalog", None, 1), one);
        assert_ne!(of("postgres://other.example/cmdb", None, 1), one);
        assert_ne!(of("postgres://db.example:5433/cmdb", None, 1), one);
        assert_eq!(of("sqlite:/var/lib/cmdb.db", None, 1), None);
    }

    #[test]
    fn nobody_else_gets_the_same_id_for_a_server() {
        let url = "postgres://db.example/cmdb";
        assert_ne!(of(url, None, 1), of(url, None, 2));
    }

    #[test]
    fn a_word_means_the_same_on_all_hosts_and_an_id_means_itself() {
        let worded = of("postgres://db.example/cmdb", Some("crm-db"), 1).unwrap();
        assert_eq!(of("sqlite:/cmdb.db", Some("crm-db"), 2), Some(worded));
        assert_ne!(of("sqlite:/cmdb.db", Some("erp-db"), 2), Some(worded));
        assert_eq!(of("sqlite:/cmdb.db", Some(&worded.to_string()), 2), Some(worded));
        let host = HostKey::new(CipherSuite::Fips, [1; 32]);
        let connectors = strongroom_connectors::builtin();
        let refused = host_group(
            connectors.for_engine("sqlite").unwrap(),
            "sqlite:/cmdb.db",
            Some("CRM db"),
            "acme.example",
            &host,
        )
        .unwrap_err();
        assert_eq!(refused.code(), Code::Usage);
    }
}
