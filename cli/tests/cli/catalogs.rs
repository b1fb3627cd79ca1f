//! Entities of catalogs and CMDBs in `search`, `diff`, `restore` and `verify`. The tables have only the columns that
//! the profiles use.

mod deletions;
mod rules;
mod versions;

use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::Ran;
use crate::mysql::{Protected, assert_prints};
use crate::partial::postgres::Live;

pub(crate) const DATAHUB_TABLE: &str = "CREATE TABLE metadata_aspect_v2 (urn varchar(500), aspect varchar(200), version bigint,
    metadata longtext NOT NULL, createdon datetime(6) NOT NULL DEFAULT '2024-01-01', createdby varchar(255) NOT NULL DEFAULT 'ingest',
    PRIMARY KEY (urn, aspect, version)) COLLATE utf8mb4_bin;";

const DATAHUB: &str = r#"
    SET @orders = 'urn:li:dataset:(urn:li:dataPlatform:hive,shop.orders,PROD)', @term = 'urn:li:glossaryTerm:Revenue',
        @report = 'urn:li:dataset:(urn:li:dataPlatform:hive,shop.report,PROD)';
    INSERT INTO metadata_aspect_v2 (urn, aspect, version, metadata) VALUES
        (@orders, 'datasetKey', 0, '{}'), (@orders, 'datasetProperties', 0, '{"description": "All orders"}'),
        (@orders, 'datasetProperties', 1, '{}'), (@term, 'glossaryTermInfo', 0, '{}'), (@report, 'datasetKey', 0, '{}'),
        (@report, 'upstreamLineage', 0, CONCAT('{"upstreams": [{"dataset": "', @orders, '"}]}')),
        (@report, 'upstreamLineage', 1, '{"upstreams": [{"dataset": "urn:li:dataset:retired"}]}'),
        (@report, 'glossaryTerms', 0, CONCAT('{"terms": [{"urn": "', @term, '"}]}'));"#;

const ORDERS: &str = "urn:li:dataset:(urn:li:dataPlatform:hive,shop.orders,PROD)";

const OPENMETADATA: &str = r#"
    CREATE TABLE table_entity (json json NOT NULL, fqnHash varchar(200) NOT NULL UNIQUE,
        id varchar(36) /*M! DEFAULT */ /*!80000 AS */ (json_unquote(json_extract(json, '$.id'))) /*!80000 STORED */ PRIMARY KEY);
    CREATE TABLE glossary_term_entity LIKE table_entity;
    CREATE TABLE entity_relationship (fromId varchar(36), toId varchar(36), fromEntity varchar(50), toEntity varchar(50),
        relation tinyint, PRIMARY KEY (fromId, toId, relation));
    CREATE TABLE tag_usage (source tinyint NOT NULL, tagFQN varchar(200) NOT NULL, tagFQNHash varchar(200),
        targetFQNHash varchar(200), UNIQUE (source, tagFQNHash, targetFQNHash));
    CREATE TABLE field_relationship (fromFQNHash varchar(200), toFQNHash varchar(200), PRIMARY KEY (fromFQNHash, toFQNHash));
    CREATE TABLE openmetadata_settings (id int PRIMARY KEY, configType varchar(36), json json);
    INSERT INTO table_entity (json, fqnHash) VALUES ('{"id": "t1", "fullyQualifiedName": "shop.orders"}', 's.o'),
        ('{"id": "t2", "fullyQualifiedName": "shop.report"}', 's.r');
    INSERT INTO glossary_term_entity (json, fqnHash) VALUES ('{"id": "g1", "fullyQualifiedName": "Finance.Revenue"}', 'f.r');
    INSERT INTO entity_relationship VALUES ('t1', 't2', 'table', 'table', 13);
    INSERT INTO tag_usage VALUES (1, 'Finance.Revenue', 'f.r', 's.o.total'), (1, 'Finance.Revenue', 'f.r', 's.r');"#;

const ITOP: &str = "
    CREATE TABLE priv_module_install (id int PRIMARY KEY, name varchar(50), version varchar(20));
    CREATE TABLE priv_changeop (id int PRIMARY KEY); CREATE TABLE priv_urp_profiles (id int PRIMARY KEY);
    CREATE TABLE organization (id int PRIMARY KEY, name varchar(50), code varchar(10));
    CREATE TABLE functionalci (id int PRIMARY KEY, name varchar(50), org_id int, finalclass varchar(50));
    CREATE TABLE physicaldevice (id int PRIMARY KEY, serialnumber varchar(50), asset_number varchar(50));
    CREATE TABLE connectableci (id int PRIMARY KEY); CREATE TABLE datacenterdevice (id int PRIMARY KEY, managementip varchar(50));
    CREATE TABLE server (id int PRIMARY KEY, cpu varchar(50));
    INSERT INTO organization VALUES (1, 'Demo', 'D');
    INSERT INTO functionalci VALUES (7, 'web-01', 1, 'Server'), (8, 'web-02', 1, 'Server');
    INSERT INTO physicaldevice VALUES (7, 'SN7', 'A7'), (8, 'SN8', 'A8'); INSERT INTO connectableci VALUES (7), (8);
    INSERT INTO datacenterdevice VALUES (7, '192.0.2.7'), (8, '192.0.2.8'); INSERT INTO server VALUES (7, '4'), (8, '8');";

fn run(protected: &Protected<'_>, line: &str) -> Ran {
    protected.place.run(&line.split(' ').collect::<Vec<_>>())
}

/// Runs `damage` and takes a snapshot; returns what `diff` and `verify` then print.
fn after(protected: &Protected<'_>, damage: &str) -> (Ran, Ran) {
    protected.query(damage);
    run(protected, "backup cmdb");
    (run(protected, "diff cmdb@latest~1 cmdb@latest"), run(protected, "verify cmdb@latest"))
}

#[test]
fn slow_a_datahub_urn_is_one_entity_with_all_its_aspects() {
    for server in servers("a_datahub_urn_is_one_entity_with_all_its_aspects") {
        let protected = Protected::new(&server, &format!("{DATAHUB_TABLE}{DATAHUB}"));
        assert_prints(&protected.backup, &["profile datahub"]);
        assert_prints(&run(&protected, "verify cmdb@latest").done(), &["No problems found"]);
        assert_prints(&run(&protected, "search cmdb@latest shop.orders").done(), &[ORDERS]);
        let damage = "DELETE FROM metadata_aspect_v2 WHERE urn LIKE '%orders%'";
        protected.assert_repairs(damage, &["--record", ORDERS, "--with-owned"]);
        let (diff, verify) = after(&protected, &format!("{damage} OR urn LIKE '%Revenue'"));
        assert_prints(&diff, &[ORDERS, "urn:li:glossaryTerm:Revenue"]);
        assert_prints(&verify, &["upstream lineage", "glossary term", "shop.report", ORDERS]);
        assert!(!verify.out.contains("retired"), "{verify:#?}");
    }
}

#[test]
fn slow_an_openmetadata_table_includes_its_relationships_and_tags() {
    for server in servers("an_openmetadata_table_includes_its_relationships_and_tags") {
        let protected = Protected::new(&server, OPENMETADATA);
        assert_prints(&protected.backup, &["profile openmetadata"]);
        assert_prints(&run(&protected, "verify cmdb@latest").done(), &["No problems found"]);
        assert_prints(
            &run(&protected, "search cmdb@latest Finance.Revenue").done(),
            &["glossary_term_entity:g1", "table shop.orders"],
        );
        protected.assert_repairs(
            "DELETE FROM table_entity WHERE id = 't1'; DELETE FROM entity_relationship;
             DELETE FROM tag_usage WHERE targetFQNHash LIKE 's.o.%'",
            &["--record", "shop.orders", "--with-owned"],
        );
        let damage = "DELETE FROM glossary_term_entity; DELETE FROM tag_usage";
        protected.assert_repairs(damage, &["--record", "Finance.Revenue", "--with-owned"]);
        let (diff, verify) =
            after(&protected, "DELETE FROM glossary_term_entity; DELETE FROM table_entity WHERE id = 't1'");
        assert_prints(&diff, &["shop.orders", "Finance.Revenue"]);
        assert_prints(&verify, &["upstream lineage", "glossary term", "shop.report"]);
    }
}

#[test]
fn slow_an_itop_ci_spans_its_inheritance_tables() {
    for server in servers("an_itop_ci_spans_its_inheritance_tables") {
        let protected = Protected::new(&server, ITOP);
        assert_prints(&protected.backup, &["profile itop"]);
        assert_prints(&run(&protected, "search cmdb@latest SN7").done(), &["web-01"]);
        let tables = ["functionalci", "physicaldevice", "connectableci", "datacenterdevice", "server"];
        let damage = tables.map(|table| format!("DELETE FROM {table} WHERE id = 7;")).concat();
        for record in ["web-01", "server:7"] {
            protected.assert_repairs(&damage, &["--record", record, "--with-owned"]);
        }
        let (diff, verify) =
            after(&protected, "UPDATE server SET cpu = '16' WHERE id = 8; DELETE FROM server WHERE id = 7");
        assert_prints(&diff, &["web-01", "web-02"]);
        assert_prints(&verify, &["final class", "web-01"]);
    }
}

#[test]
fn slow_a_generated_primary_key_identifies_records_in_postgres() {
    let script = "CREATE TABLE item (id text GENERATED ALWAYS AS (json ->> 'id') STORED PRIMARY KEY, json jsonb NOT NULL,
        hash text NOT NULL UNIQUE); INSERT INTO item (json, hash) VALUES ('{\"id\": \"a\"}', 'x'), ('{\"id\": \"b\"}', 'y');";
    for cluster in clusters("a_generated_primary_key_identifies_records_in_postgres") {
        let live = Live::new(&cluster, "generated", script);
        live.there_and_back("DELETE FROM item WHERE id = 'a'", &["--record", "item:a"]);
        live.there_and_back("UPDATE item SET hash = 'z' WHERE id = 'b'", &["--class", "item"]);
        live.place.run(&["restore", "live@latest", "--to", &cluster.url("restored")]).done();
        cluster.assert_same_dump(&live.database, "restored");
        let export = live.place.run(&["export", "live@latest", "--format", "sql"]).done().out;
        cluster.assert_same_dump(&live.database, &cluster.database("exported", &export));
    }
}
