//! Asks a Galera node to catch up with its cluster, and names the tables whose rows it does not replicate.

use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;

use crate::catalog::Table;
use crate::definitions::Definitions;
use crate::failure::Failure;
use crate::lexer::{find, tokens};
use crate::quote;
use crate::session::Session;

/// A running node answers within milliseconds. The server's own limit is 30 s by default, and no session can lower it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

const CONVERT: &str = "Convert it with ALTER TABLE … ENGINE = InnoDB";

/// What a Galera node replicates.
pub(crate) struct Galera {
    /// The storage engines whose rows reach the other nodes.
    engines: Vec<&'static str>,
}

impl Galera {
    pub(super) fn read(session: &mut Session) -> Result<Option<Self>, Failure> {
        let values = session.variables(&["wsrep_on", "wsrep_provider", "wsrep_mode", "wsrep_replicate_myisam"])?;
        let value = |name: &str| values.get(name).map_or("", String::as_str);
        if value("wsrep_on") != "ON" || value("wsrep_provider") == "none" {
            return Ok(None);
        }
        let has_myisam = value("wsrep_replicate_myisam") == "ON" || value("wsrep_mode").contains("REPLICATE_MYISAM");
        let optional =
            [has_myisam.then_some("MyISAM"), value("wsrep_mode").contains("REPLICATE_ARIA").then_some("Aria")];
        Ok(Some(Self { engines: optional.into_iter().flatten().chain(["InnoDB"]).collect() }))
    }

    /// Waits until the node has applied everything that the cluster has committed. If it returns false, the session may
    /// be closed, because only that ends the wait.
    pub(super) fn synchronise(session: &mut Session) -> bool {
        let timeout = session.timeout.replace(SYNC_TIMEOUT);
        let waited = session.execute("SET SESSION wsrep_sync_wait = 1; SELECT 1");
        let reset = session.execute("SET SESSION wsrep_sync_wait = 0");
        session.timeout = timeout;
        waited.is_ok() && reset.is_ok()
    }

    fn replicates(&self, engine: &str) -> bool {
        self.engines.iter().any(|it| it.eq_ignore_ascii_case(engine))
    }

    /// Names the tables of which a snapshot has only this node's rows.
    pub(crate) fn source_findings(&self, tables: &[Table]) -> Vec<Finding> {
        let finding = |table: &Table| {
            let message = format!(
                "rows that were written on other nodes, because Galera does not replicate {} tables. {CONVERT}",
                table.engine
            );
            Caveat::NotCaptured.finding(quote::class_of(&table.name), message)
        };
        tables.iter().filter(|table| table.has_rows() && !self.replicates(&table.engine)).map(finding).collect()
    }

    /// Names the tables that a restore fills on this node only.
    pub(crate) fn target_findings(&self, definitions: &Definitions) -> Vec<Finding> {
        let finding = |(table, sql): (&str, &[u8])| {
            let tokens = tokens(sql);
            let engine = tokens.get(find(&tokens, &["ENGINE", "="])? + 2)?.text();
            let message =
                format!("its rows reach one node only, because Galera does not replicate {engine} tables. {CONVERT}");
            (!self.replicates(&engine)).then(|| Caveat::Adapted.finding(format!("table {table}"), message))
        };
        definitions.tables().into_iter().filter_map(finding).collect()
    }
}
