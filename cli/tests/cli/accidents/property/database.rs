//! A test database on any of the SQL engines.

use rusqlite::Connection;
use strongroom_testkit::mysql::Server;
use strongroom_testkit::postgres::Cluster;

use crate::harness::Place;

#[derive(Clone, Copy)]
pub(super) enum Engine<'a> {
    Sqlite(&'a Place),
    Postgres(&'a Cluster),
    Mysql(&'a Server),
}

pub(super) struct Database<'a> {
    engine: Engine<'a>,
    name: String,
}

impl<'a> Engine<'a> {
    pub(super) fn create(self, name: &str, script: &str) -> Database<'a> {
        let mut name = name.to_owned();
        match self {
            Self::Sqlite(place) => place.change(&name, &format!("BEGIN; {script} COMMIT;")),
            Self::Postgres(cluster) => name = cluster.database(&name, script),
            Self::Mysql(server) => server.create(&name, script),
        }
        Database { engine: self, name }
    }
}

impl Database<'_> {
    /// A new room that has this database as a source.
    pub(super) fn room(&self, source: &str) -> Place {
        let url = match self.engine {
            Engine::Sqlite(place) => place.url(&self.name),
            Engine::Postgres(cluster) => cluster.url(&self.name),
            Engine::Mysql(server) => server.url(&self.name),
        };
        let place = Place::empty();
        place.run(&["init"]).done();
        place.run(&["source", "add", source, &url]).done();
        place
    }

    pub(super) fn execute(&self, script: &str) {
        let script = format!("BEGIN; {script} COMMIT;");
        match self.engine {
            Engine::Sqlite(place) => place.change(&self.name, &format!("PRAGMA foreign_keys = ON; {script}")),
            Engine::Postgres(cluster) => cluster.psql(&self.name, &script),
            Engine::Mysql(server) => drop(server.query(&self.name, script)),
        }
    }

    /// The rows of a table, as `table|value|value`. Spaces separate the names of the columns.
    pub(super) fn rows(&self, table: &str, columns: &str) -> Vec<String> {
        let text = if matches!(self.engine, Engine::Mysql(_)) { "char" } else { "text" };
        let fields: Vec<_> = columns.split(' ').map(|it| format!("coalesce(CAST({it} AS {text}), 'NULL')")).collect();
        let sql = format!("SELECT concat_ws('|', '{table}', {}) FROM {table}", fields.join(", "));
        let lines: String = match self.engine {
            Engine::Sqlite(place) => {
                let sql = format!("WITH r(line) AS ({sql}) SELECT group_concat(line, char(10)) FROM r");
                Connection::open(place.path(&self.name)).unwrap().query_row(&sql, [], |row| row.get(0)).unwrap()
            }
            Engine::Postgres(cluster) => cluster.query(&self.name, &sql),
            Engine::Mysql(server) => server.query(&self.name, sql),
        };
        lines.lines().map(str::to_owned).collect()
    }
}
