//! Dropped tables and columns come back with what belongs to them, and an undo drops them again.

mod surroundings;

use rusqlite::Connection;
use serde_json::Value;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::{Place, Ran};

const ROWS: &str = "INSERT INTO site VALUES (1, 'Albany'), (2, 'Bonn');
    INSERT INTO rack (site_id, name) VALUES (1, 'a'), (2, 'b'), (2, 'gone'); DELETE FROM rack WHERE name = 'gone';
    INSERT INTO device VALUES (1, 1, 'core', 'S1', 'planned'), (2, 2, 'edge', NULL, 'active');
    INSERT INTO note VALUES ('x'), ('x');";

/// A database in use, with a room that has a snapshot of it.
struct Live<'a> {
    place: Place,
    url: String,
    query: &'a dyn Fn(&str) -> String,
    /// The definitions and the rows, by the engine's own account.
    dump: &'a dyn Fn() -> Vec<String>,
}

impl Live<'_> {
    fn run(&self, line: &str) -> Ran {
        self.place.run(&line.split(' ').chain(["--to", &self.url]).collect::<Vec<_>>())
    }

    #[track_caller]
    fn summary(&self, line: &str) -> Value {
        self.run(&format!("{line} --yes --json")).done().documents().pop().unwrap()
    }

    fn undo(summary: &Value) -> String {
        format!("restore --undo {}", summary["restore"].as_str().unwrap())
    }

    fn back_up_first(&self) {
        self.place.run(&["source", "add", "cmdb", &self.url]).done();
        self.place.run(&["backup", "cmdb"]).done();
    }

    /// Takes a snapshot, and returns the command of its finding without the target.
    fn printed_command(&self) -> String {
        self.place.run(&["backup", "cmdb"]);
        let shown = self.place.json(&["show", "cmdb@latest"]);
        let command = shown["revert_commands"][0].as_str().unwrap_or_else(|| panic!("{shown}"));
        command.strip_prefix("strongroom ").unwrap().split(" --to ").next().unwrap().to_owned()
    }

    /// Drops something, and brings it back with the command of the finding. Returns the summary of the last restore.
    fn drop_and_restore(&self, accident: &str, options: &[&str]) -> Value {
        let whole = (self.dump)();
        (self.query)(accident);
        let damaged = (self.dump)();
        let command = &self.printed_command();
        assert!(options.iter().all(|it| command.contains(it)), "{command}");

        let plan = self.run(&format!("{command} --plan"));
        assert!(plan.out.contains("is re-created"), "{plan:?}");
        assert_eq!((self.dump)(), damaged, "a plan changes nothing");
        let restored = self.summary(command);
        assert_eq!((self.dump)(), whole, "{restored}");
        let undone = self.summary(&Self::undo(&restored));
        assert_eq!((self.dump)(), damaged, "{undone}");
        let again = self.summary(&Self::undo(&undone));
        assert_eq!((self.dump)(), whole, "{again}");
        self.place.run(&["backup", "cmdb"]).done();
        let status = self.place.run(&["status"]);
        assert!(!status.out.contains("dropped"), "{status:?}");
        again
    }

    fn check(&self, drop_table: &str, drop_columns: &str) {
        self.back_up_first();
        self.drop_and_restore(drop_columns, &["device.serial", "device.status"]);
        let restored = self.drop_and_restore(&format!("{drop_table}; DROP TABLE note"), &["rack", "note"]);
        self.check_later_rows(&restored);

        (self.query)("CREATE VIEW racks AS SELECT name FROM rack; CREATE TABLE empty_one (id int PRIMARY KEY)");
        self.place.run(&["backup", "cmdb"]);
        (self.query)(&format!("DROP VIEW racks; DROP TABLE empty_one; {drop_table}"));
        let ran = self.run("restore cmdb@latest --class rack");
        assert!(ran.out.contains("view") && ran.out.contains("Its SQL: CREATE"), "{ran:?}");
        assert!(self.run("restore cmdb@latest --class empty_one").done().out.contains("--undo"));
        assert_eq!((self.query)("SELECT count(*) FROM empty_one").trim(), "0");
    }

    /// An undo loses no row that was added after the restore.
    fn check_later_rows(&self, restored: &Value) {
        (self.query)("INSERT INTO rack (site_id, name) VALUES (1, 'later')");
        assert_eq!((self.query)("SELECT id FROM rack WHERE name = 'later'").trim(), "4");
        let (undo, whole) = (Self::undo(restored), (self.dump)());
        self.run(&format!("{undo} --yes")).ended_with(1);
        self.run(&format!("{undo} --on-conflict skip")).ended_with(2);
        assert_eq!((self.dump)(), whole);
        let undone = self.summary(&format!("{undo} --on-conflict overwrite"));
        self.summary(&Self::undo(&undone));
        assert_eq!((self.query)("SELECT count(*) FROM rack").trim(), "3");
        (self.query)("INSERT INTO rack (site_id, name) VALUES (1, 'last')");
    }
}

fn room() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place
}

#[test]
fn a_postgres_table_and_columns_are_undropped() {
    for cluster in clusters("a_postgres_table_and_columns_are_undropped") {
        let (owner, reader) = (cluster.name("owner"), cluster.name("reader"));
        let script = format!(
            "CREATE ROLE {owner}; CREATE ROLE {reader}; CREATE TYPE shape AS ENUM ('tall');
            CREATE TABLE site (id int PRIMARY KEY, name text); CREATE TABLE note (body text);
            CREATE TABLE rack (id serial PRIMARY KEY, site_id int NOT NULL REFERENCES site, name text UNIQUE CHECK (name > ''),
                shape shape DEFAULT 'tall', number int GENERATED ALWAYS AS IDENTITY, twice int GENERATED ALWAYS AS (id * 2) STORED);
            CREATE INDEX by_site ON rack (site_id); COMMENT ON INDEX by_site IS 'sites'; COMMENT ON TABLE rack IS 'racks';
            CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
            CREATE TRIGGER watch BEFORE INSERT ON rack FOR EACH ROW EXECUTE FUNCTION keep();
            ALTER TABLE rack OWNER TO {owner}; GRANT SELECT ON rack TO {reader};
            CREATE TABLE device (id int PRIMARY KEY, rack_id int REFERENCES rack, name text, serial text COLLATE \"C\" UNIQUE,
                status varchar(9) DEFAULT 'active' NOT NULL CHECK (status <> name));
            CREATE INDEX by_status ON device (name, status); COMMENT ON COLUMN device.serial IS 'serial';
            GRANT UPDATE (status) ON device TO {reader}; {ROWS}"
        );
        let database = cluster.database("undrop", &script);
        let query = |sql: &str| cluster.query(&database, sql);
        let live =
            Live { place: room(), url: cluster.url(&database), query: &query, dump: &|| cluster.dump_lines(&database) };
        live.check("DROP TABLE rack CASCADE; DROP TYPE shape", "ALTER TABLE device DROP serial, DROP status");
    }
}

#[test]
fn a_mysql_table_and_columns_are_undropped() {
    for server in servers("a_mysql_table_and_columns_are_undropped") {
        let script = format!(
            "CREATE TABLE site (id int PRIMARY KEY, name text); CREATE TABLE note (body text);
            CREATE TABLE rack (id int AUTO_INCREMENT PRIMARY KEY, site_id int NOT NULL, name varchar(9) UNIQUE CHECK (name > ''),
                twice int AS (site_id * 2), CONSTRAINT at_site FOREIGN KEY (site_id) REFERENCES site (id)) COMMENT 'racks';
            CREATE TRIGGER watch BEFORE INSERT ON rack FOR EACH ROW SET NEW.name = LOWER(NEW.name);
            CREATE TABLE device (id int PRIMARY KEY, rack_id int, name varchar(9), serial varchar(9) COLLATE utf8mb4_bin UNIQUE,
                status varchar(9) NOT NULL DEFAULT 'active' COMMENT 'state', KEY by_status (name, status),
                CONSTRAINT in_rack FOREIGN KEY (rack_id) REFERENCES rack (id)); {ROWS}"
        );
        server.create("cmdb", script);
        let dump = || {
            // The order of indexes is that of their creation.
            let mut lines =
                server.dump_lines("cmdb").iter().map(|it| it.trim_end_matches(',').to_owned()).collect::<Vec<_>>();
            lines.sort();
            lines
        };
        let live =
            Live { place: room(), url: server.url("cmdb"), query: &|sql| server.query("cmdb", sql), dump: &dump };
        live.check(
            "ALTER TABLE device DROP FOREIGN KEY in_rack; DROP TABLE rack",
            "ALTER TABLE device DROP serial, DROP status",
        );
    }
}

fn query_sqlite(connection: &Connection, sql: &str) -> String {
    if !sql.starts_with("SELECT") {
        connection.execute_batch(sql).unwrap();
        return String::new();
    }
    let mut statement = connection.prepare(sql).unwrap();
    let count = statement.column_count();
    let text = |value| match value {
        rusqlite::types::Value::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let rows =
        statement.query_map([], |row| Ok((0..count).map(|at| text(row.get_unwrap(at))).collect::<Vec<_>>().join("|")));
    rows.unwrap().map(Result::unwrap).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_sqlite_table_and_columns_are_undropped() {
    let place = room();
    let connection = Connection::open(place.path("cmdb.db")).unwrap();
    let query = |sql: &str| query_sqlite(&connection, sql);
    query(&format!(
        "PRAGMA foreign_keys = OFF; CREATE TABLE site (id INTEGER PRIMARY KEY, name TEXT); CREATE TABLE note (body TEXT);
        CREATE TABLE rack (id INTEGER PRIMARY KEY AUTOINCREMENT, site_id INT NOT NULL REFERENCES site, name TEXT UNIQUE);
        CREATE INDEX by_site ON rack (site_id); CREATE TRIGGER watch AFTER INSERT ON rack BEGIN SELECT 1; END;
        CREATE TABLE device (id INTEGER PRIMARY KEY, rack_id INT REFERENCES rack, name TEXT,
            \"serial\" TEXT COLLATE NOCASE DEFAULT 'none', \"status\" TEXT NOT NULL CHECK (status <> name));
        CREATE INDEX by_status ON device (name, status); {ROWS}"
    ));
    let dump = || {
        let names = query("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY 1");
        let tables = names.lines().map(|name| query(&format!("SELECT * FROM {}", name.split('"').nth(1).unwrap())));
        tables
            .chain([query("SELECT replace(replace(sql, char(10), ''), ' ', '') FROM sqlite_schema ORDER BY name")])
            .collect()
    };
    let live = Live { url: place.url("cmdb.db"), place, query: &query, dump: &dump };
    live.check(
        "DROP TABLE rack",
        "DROP INDEX by_status; ALTER TABLE device DROP serial; ALTER TABLE device DROP status",
    );
}

#[test]
fn a_required_column_that_newer_rows_lack_is_listed_with_its_sql() {
    let place = super::with("CREATE TABLE t (id INTEGER PRIMARY KEY, a TEXT NOT NULL); INSERT INTO t VALUES (1, 'x')");
    place.change(
        "live.db",
        "ALTER TABLE t DROP a; ALTER TABLE t ADD b TEXT DEFAULT 'other'; INSERT INTO t (id) VALUES (2)",
    );
    let ran = super::restore(&place, &["--field", "t.a", "--yes"]);
    assert!(ran.out.contains("NOT NULL on column t.a: left out") && ran.out.contains("Its SQL"), "{ran:?}");
    let connection = Connection::open(place.path("live.db")).unwrap();
    let values = "SELECT group_concat(coalesce(a, '-') || b) || (SELECT * FROM pragma_integrity_check) FROM t";
    assert_eq!(connection.query_row(values, [], |row| row.get::<_, String>(0)).unwrap(), "xother,-otherok");
}
