//! A PostgreSQL, MySQL or MariaDB server whose log can be followed, with the database `cmdb`.

use strongroom_testkit::mysql::{Server, installations};
use strongroom_testkit::postgres::{Cluster, logical_clusters};

pub(crate) enum Database {
    Postgres(Cluster),
    Mysql(Box<Server>),
}

impl Database {
    /// Starts each PostgreSQL version under test, one at a time, and runs a script in `cmdb`.
    pub(crate) fn postgres(test: &str, script: &str) -> impl Iterator<Item = Self> {
        logical_clusters(test).map(move |cluster| {
            cluster.psql("postgres", "CREATE DATABASE cmdb");
            cluster.psql("cmdb", script);
            Self::Postgres(cluster)
        })
    }

    /// The same for MySQL and MariaDB. Commits survive [`Self::crash`].
    pub(crate) fn mysql(test: &str, script: &str) -> impl Iterator<Item = Self> {
        installations(test).into_iter().map(move |installation| {
            let server = installation.start(&["--binlog-format=ROW", "--innodb-flush-log-at-trx-commit=2"]);
            server.create("cmdb", script);
            Self::Mysql(Box::new(server))
        })
    }

    pub(crate) fn url(&self, database: &str) -> String {
        match self {
            Self::Postgres(cluster) => cluster.url(database),
            Self::Mysql(server) => server.url(database),
        }
    }

    /// Runs a script, and returns its rows with `|` between columns.
    pub(crate) fn query(&self, database: &str, script: &str) -> String {
        match self {
            Self::Postgres(cluster) => cluster.query(database, script),
            Self::Mysql(server) => server.query(database, script).replace('\t', "|"),
        }
    }

    /// Runs statements as one transaction in `cmdb`, and returns its id. On MySQL there must be no other writer.
    pub(crate) fn commit(&self, statements: &str) -> String {
        if let Self::Postgres(cluster) = self {
            let rows = cluster.query("cmdb", &format!("BEGIN; {statements}; SELECT pg_current_xact_id(); COMMIT"));
            return rows.lines().last().unwrap().to_owned();
        }
        let logs = self.query("cmdb", "SHOW BINARY LOGS");
        self.query("cmdb", &format!("BEGIN; {statements}; COMMIT"));
        let newest: Vec<&str> = logs.lines().last().unwrap().split(['.', '|']).collect();
        format!("{}:{}", newest[1].trim_start_matches('0'), newest[2])
    }

    /// Ends the server without a shutdown, and starts it again.
    pub(crate) fn crash(&mut self) {
        match self {
            Self::Postgres(cluster) => cluster.restart("immediate"),
            Self::Mysql(server) => server.crash(),
        }
    }
}
