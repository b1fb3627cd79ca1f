//! An undrop in a database that has gone on changing, and of objects that others are built around.

use rusqlite::Connection;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use super::{Live, query_sqlite, room};

const DEVICES: &str = "CREATE TABLE site (id int PRIMARY KEY); INSERT INTO site VALUES (7);
    CREATE TABLE device (id int PRIMARY KEY, rack varchar(9), floor int NOT NULL, weight int NOT NULL DEFAULT 5, ports int);
    INSERT INTO device VALUES (1, 'r1', 7, 1, 24);
    CREATE TABLE audit_log (id int PRIMARY KEY); INSERT INTO audit_log VALUES (1); CREATE TABLE spare (id int PRIMARY KEY);";

/// The SQL of the last object that a restore has listed.
fn listed_sql(output: &str) -> &str {
    let sql = output.rsplit_once("Its SQL:").unwrap_or_else(|| panic!("{output}")).1;
    ["\n  note", "\n  warning", "\nRestored", "\nUndo"].iter().fold(sql, |sql, end| sql.split(end).next().unwrap())
}

impl Live<'_> {
    fn check_later_changes(&self) {
        self.back_up_first();
        let drops = ["rack", "floor", "weight"].map(|column| format!("ALTER TABLE device DROP {column};")).concat();
        (self.query)(&format!("{drops} INSERT INTO device VALUES (2, 48)"));
        let restored = self.summary(&self.printed_command());
        let sum = "SELECT sum(coalesce(floor, 100) + weight + ports) FROM device";
        assert_eq!((self.query)(sum).trim(), (32 + 153).to_string(), "{restored}");
        assert!(restored.to_string().contains("NOT NULL on column"), "{restored}");
        self.summary(&Self::undo(&restored));

        self.place.run(&["backup", "cmdb"]);
        (self.query)("DROP TABLE audit_log; DROP TABLE spare");
        let restored = self.summary(&self.printed_command());
        (self.query)("INSERT INTO spare VALUES (1)");
        self.run(&format!("{} --yes", Self::undo(&restored))).ended_with(1);
        (self.query)("ALTER TABLE audit_log ADD extra int; UPDATE audit_log SET extra = 9");
        let refused = self.run(&format!("{} --yes --on-conflict overwrite", Self::undo(&restored)));
        assert!(format!("{refused:?}").contains("its column extra was added"), "{refused:?}");
        assert_eq!((self.query)("SELECT extra FROM audit_log").trim(), "9");
    }

    fn check_rename(&self) {
        (self.query)("CREATE INDEX by_ports ON device (ports)");
        self.place.run(&["backup", "cmdb"]);
        (self.query)("ALTER TABLE device RENAME TO host");
        let refused = self.run("restore cmdb@latest --class device");
        assert!(refused.err.contains("may have been renamed"), "{refused:?}");
    }
}

#[test]
fn a_postgres_undrop_respects_later_changes() {
    for cluster in clusters("a_postgres_undrop_respects_later_changes") {
        let database = cluster.database("later", DEVICES);
        let query = |sql: &str| cluster.query(&database, sql);
        let live = Live { place: room(), url: cluster.url(&database), query: &query, dump: &Vec::new };
        live.check_later_changes();
        live.check_rename();
    }
}

#[test]
fn a_mysql_undrop_respects_later_changes_and_lists_a_trigger_for_the_client() {
    for server in servers("a_mysql_undrop_respects_later_changes_and_lists_a_trigger_for_the_client") {
        server.create("cmdb", DEVICES);
        let query = |sql: &str| server.query("cmdb", sql);
        let live = Live { place: room(), url: server.url("cmdb"), query: &query, dump: &Vec::new };
        live.check_later_changes();

        query(
            "CREATE USER writer; GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP ON cmdb.* TO writer;
            DELIMITER //\nCREATE TRIGGER twice BEFORE INSERT ON site FOR EACH ROW BEGIN
            SET NEW.id = NEW.id * 2; SET NEW.id = NEW.id + 1; END//",
        );
        live.place.run(&["backup", "cmdb"]);
        query("DROP TABLE site");
        let ran =
            live.place.run(&["restore", "cmdb@latest", "--class", "site", "--to", &server.url_as("writer", "cmdb")]);
        query(listed_sql(&ran.out));
        assert_eq!(query("INSERT INTO site VALUES (10); SELECT max(id) FROM site"), "21");
    }
}

#[test]
fn a_sqlite_undrop_respects_later_changes_and_restores_a_virtual_table() {
    let place = room();
    let path = place.path("cmdb.db");
    let query = |sql: &str| query_sqlite(&Connection::open(&path).unwrap(), sql);
    query(&format!("{DEVICES} CREATE VIRTUAL TABLE notes USING fts5(body); INSERT INTO notes VALUES ('hello')"));
    let live = Live { url: place.url("cmdb.db"), place, query: &query, dump: &Vec::new };
    live.check_later_changes();
    live.check_rename();

    live.place.run(&["backup", "cmdb"]);
    query("DROP TABLE notes");
    let restored = live.summary(&live.printed_command());
    assert_eq!(query("SELECT count(*) FROM notes('hello')"), "1");
    live.summary(&Live::undo(&restored));
    assert_eq!(query("SELECT count(*) FROM sqlite_schema WHERE name LIKE 'notes%'"), "0");
}

#[test]
fn a_postgres_owner_undrops_schemas_partitions_and_columns_with_triggers() {
    for cluster in clusters("a_postgres_owner_undrops_schemas_partitions_and_columns_with_triggers") {
        let (owner, reader) = (cluster.name("owner"), cluster.name("reader"));
        let database = cluster.database("around", &format!("CREATE ROLE {owner} LOGIN; CREATE ROLE {reader}"));
        let query = |sql: &str| cluster.query(&database, &format!("SET ROLE {owner}; {sql}"));
        cluster.psql(
            &database,
            &format!("GRANT CREATE ON DATABASE {database} TO {owner}; GRANT ALL ON SCHEMA public TO {owner}"),
        );
        query(&format!(
            "CREATE SCHEMA inner_one; GRANT USAGE ON SCHEMA inner_one TO {reader}; COMMENT ON SCHEMA inner_one IS 'inner';
            CREATE TABLE inner_one.secret (id serial PRIMARY KEY); INSERT INTO inner_one.secret DEFAULT VALUES;
            CREATE TABLE event (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE rest PARTITION OF event DEFAULT;
            CREATE TABLE low PARTITION OF event FOR VALUES FROM (0) TO (10); INSERT INTO event VALUES (1), (11);
            CREATE TABLE host (id int PRIMARY KEY, event int REFERENCES event, edits int, rack text);
            INSERT INTO host VALUES (1, 1, 0, 'r1');
            CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.edits = NEW.edits + 1; RETURN NEW; END';
            CREATE TRIGGER touch BEFORE UPDATE ON host FOR EACH ROW EXECUTE FUNCTION touch();
            CREATE FUNCTION secrets() RETURNS SETOF inner_one.secret LANGUAGE sql AS $$SELECT * -- all columns
                FROM inner_one.secret$$;
            ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {reader}"
        ));
        let dump = || cluster.dump_lines(&database);
        let live = Live { place: room(), url: cluster.url_as(&owner, &database), query: &query, dump: &dump };
        live.back_up_first();
        live.drop_and_restore("ALTER TABLE host DROP rack", &["host.rack"]);
        let whole = dump();
        for accident in ["DROP TABLE rest CASCADE", "DROP TABLE event CASCADE", "DROP SCHEMA inner_one CASCADE"] {
            query(accident);
            let ran = live.run(&live.printed_command());
            if accident.contains("SCHEMA") {
                query(listed_sql(&ran.out));
            }
            assert_eq!(dump(), whole, "{ran:?}");
            live.place.run(&["backup", "cmdb"]);
        }
        query("DROP TABLE event CASCADE");
        let ran = live.run("restore cmdb@latest --class low");
        assert!(ran.out.contains("Its SQL: CREATE TABLE public.rest"), "{ran:?}");
    }
}
