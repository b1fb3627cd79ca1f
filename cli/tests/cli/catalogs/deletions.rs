//! Deletions as the products perform them, for the profiles whose applications the tests don't start.

use strongroom_testkit::postgres::clusters;

use crate::partial::postgres::Live;

/// A product's tables, and the deletion of the object `doomed`.
struct Case {
    profile: &'static str,
    /// Further tables by which the product is recognised.
    markers: &'static str,
    tables: &'static str,
    deletion: &'static str,
}

const CASES: [Case; 7] = [
    Case {
        profile: "itop",
        markers: "priv_module_install priv_urp_profiles organization functionalci",
        tables: "CREATE TABLE contact (id int PRIMARY KEY, name text, finalclass text);
            CREATE TABLE person (id int PRIMARY KEY, manager_id int);
            CREATE TABLE priv_changeop (id int PRIMARY KEY, objclass text, objkey int);
            CREATE TABLE priv_changeop_create (id int PRIMARY KEY);
            INSERT INTO contact VALUES (1, 'doomed', 'Person'), (2, 'staff', 'Person');
            INSERT INTO person VALUES (1, 0), (2, 1);
            INSERT INTO priv_changeop VALUES (5, 'Person', 1); INSERT INTO priv_changeop_create VALUES (5);",
        deletion: "DELETE FROM contact WHERE id = 1; DELETE FROM person WHERE id = 1; UPDATE person SET manager_id = 0;
            TRUNCATE priv_changeop, priv_changeop_create",
    },
    Case {
        profile: "glpi",
        markers: "glpi_configs glpi_entities glpi_profilerights",
        tables: "CREATE TABLE glpi_computers (id int PRIMARY KEY, name text, is_deleted smallint);
            CREATE TABLE glpi_logs (id int PRIMARY KEY, itemtype text, items_id int);
            CREATE TABLE glpi_cables (id int PRIMARY KEY, itemtype_endpoint_a text, items_id_endpoint_a int);
            INSERT INTO glpi_computers VALUES (1, 'doomed', 0); INSERT INTO glpi_logs VALUES (5, 'Computer', 1);
            INSERT INTO glpi_cables VALUES (3, 'Computer', 1);",
        deletion: "TRUNCATE glpi_computers, glpi_logs;
            UPDATE glpi_cables SET itemtype_endpoint_a = NULL, items_id_endpoint_a = 0",
    },
    Case {
        profile: "marquez",
        markers: "lineage_events job_versions_io_mapping dataset_versions",
        tables: "CREATE TABLE namespaces (uuid text PRIMARY KEY, name text, is_hidden bool);
            CREATE TABLE jobs (uuid text PRIMARY KEY, name text, namespace_uuid text REFERENCES namespaces, is_hidden bool);
            INSERT INTO namespaces VALUES ('n', 'doomed', false);
            INSERT INTO jobs VALUES ('a', 'load', 'n', false), ('b', 'retired', 'n', true);",
        deletion: "UPDATE namespaces SET is_hidden = true; UPDATE jobs SET is_hidden = true",
    },
    Case {
        profile: "cmdbuild",
        markers: "Class Map Map_UserRole User Role LookUp",
        tables: r#"CREATE TABLE "PC" ("Id" int PRIMARY KEY, "Code" text, "Status" char);
            CREATE TABLE "Map_Uses" ("Id" int PRIMARY KEY, "IdObj1" int, "Status" char);
            INSERT INTO "PC" VALUES (1, 'doomed', 'A'); INSERT INTO "Map_Uses" VALUES (2, 1, 'A');"#,
        deletion: r#"UPDATE "PC" SET "Status" = 'N'; UPDATE "Map_Uses" SET "Status" = 'N'"#,
    },
    Case {
        profile: "openmetadata",
        markers: "entity_relationship field_relationship tag_usage openmetadata_settings",
        tables: r#"CREATE TABLE table_entity (id text PRIMARY KEY, json jsonb);
            INSERT INTO table_entity VALUES ('t', '{"fullyQualifiedName": "doomed", "deleted": false}');"#,
        deletion: r#"UPDATE table_entity SET json = json || '{"deleted": true}'"#,
    },
    Case {
        profile: "datahub",
        markers: "",
        tables: "CREATE TABLE metadata_aspect_v2 (urn text, aspect text, version int, metadata text,
                PRIMARY KEY (urn, aspect, version));
            INSERT INTO metadata_aspect_v2 VALUES ('urn:li:tag:doomed', 'tagKey', 0, '{}');",
        deletion: r#"INSERT INTO metadata_aspect_v2 VALUES ('urn:li:tag:doomed', 'status', 0, '{"removed": true}')"#,
    },
    Case {
        profile: "nautobot",
        markers: "extras_relationshipassociation extras_status",
        tables: r#"CREATE TABLE django_content_type (id int PRIMARY KEY, app_label text, model text);
            CREATE TABLE extras_customfield (id text PRIMARY KEY, name text, type text);
            CREATE TABLE dcim_device (id text PRIMARY KEY, name text, _custom_field_data jsonb);
            INSERT INTO extras_customfield VALUES ('f', 'doomed', 'integer');
            INSERT INTO dcim_device VALUES ('d', 'switch', '{"doomed": 7}');"#,
        deletion: "TRUNCATE extras_customfield; UPDATE dcim_device SET _custom_field_data = '{}'",
    },
];

#[test]
fn the_printed_command_reverses_each_products_deletion() {
    for cluster in clusters("the_printed_command_reverses_each_products_deletion") {
        for case in CASES {
            let markers = case.markers.split_whitespace();
            let markers: Vec<_> = markers.map(|it| format!("CREATE TABLE \"{it}\" (id int PRIMARY KEY);")).collect();
            let live = Live::new(&cluster, case.profile, &(markers.concat() + case.tables));
            live.change(case.deletion);
            live.place.run(&["backup", "live"]).done();
            let found = live.place.run(&["search", "live@latest", "doomed", "--deleted"]).done().out;
            let command = found.lines().find_map(|line| line.split_once("strongroom restore "));
            let (_, command) = command.unwrap_or_else(|| panic!("{}: {found}", case.profile));
            let arguments = command.split(' ').map(|it| it.trim_matches('\''));
            live.place.run(&["restore", "--yes"].into_iter().chain(arguments).collect::<Vec<_>>()).done();
            live.place.run(&["backup", "live"]).done();
            assert_eq!(live.place.json(&["diff", "live@latest~2", "live@latest"])["equal"], true, "{}", case.profile);
        }
    }
}
