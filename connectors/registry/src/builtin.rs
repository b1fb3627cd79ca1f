//! The list of built-in connectors.

use strongroom_connector::Registry;

/// All built-in connectors. A new one needs a line here, and no other change outside its own crate.
pub fn builtin() -> Registry {
    Registry::default()
        .with(strongroom_connector_postgres::PostgresConnector)
        .with(strongroom_connector_mysql::MysqlConnector)
        .with(strongroom_connector_sqlite::SqliteConnector)
        .with(strongroom_connector_files::FilesConnector)
        .with(strongroom_connector_atlas::AtlasConnector)
        .with(strongroom_connector_opensearch::SearchConnector::OPENSEARCH)
        .with(strongroom_connector_opensearch::SearchConnector::ELASTICSEARCH)
        .with(strongroom_connector_servicenow::ServiceNowConnector)
        .with(strongroom_connector_alation::AlationConnector)
        .with(strongroom_connector_axon::AxonConnector)
        .with(strongroom_connector_ldap::LdapConnector)
}

#[cfg(test)]
mod tests {
    use strongroom_core::error::Code;

    use super::*;

    #[test]
    fn a_password_is_never_shown() {
        for url in [
            "postgres://ann:s3cret@db/cmdb",
            "postgres:///cmdb?host=db&password=s3cret",
            "postgres://ann:s3cret@[broken",
            "postgresql://ann:s3cret@one,two/cmdb",
            "mysql://ann:s3cret@db/cmdb",
            "mariadb:///cmdb?user=ann&password=s3cret",
        ] {
            let shown = builtin().redact(url);
            assert!(!shown.contains("s3cret"), "{url} became {shown}");
        }
        assert_eq!(builtin().redact("postgres://ann@db:5433/cmdb"), "postgres://ann@db:5433/cmdb");
    }

    #[test]
    fn an_unsupported_url_is_refused_without_its_secrets() {
        let refused = builtin().for_url("oracle://ann:s3cret@db/x").err().unwrap();
        assert_eq!(refused.code(), Code::Usage);
        assert!(refused.to_string().contains("oracle://ann:***@db/x"), "{refused}");
    }
}
