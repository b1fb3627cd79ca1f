//! Read-only SQL on a sandbox, under a login that may only select.

use strongroom_connector::dump::FILE_KEY;
use strongroom_connector::sandbox::query::{QuerySession, ResultSet, UNKNOWN_ZONE, rejected, zone_warning};
use strongroom_connector::source::{SourceError, SourceMetadata};
use tokio_postgres::{Error, SimpleQueryMessage};

use crate::Endpoint;
use crate::failure::Side;
use crate::names::literal;
use crate::sandbox::create_named_login;
use crate::session::Session;

const LOGIN: &str = "strongroom_query";

/// Lets the login read every row. Event triggers must not fire, and foreign tables would read live systems.
fn grants() -> String {
    format!(
        "SET default_transaction_read_only TO off; COMMIT; SET session_replication_role TO replica;
        ALTER ROLE {LOGIN} BYPASSRLS;
        DO $$ DECLARE object text; BEGIN
            EXECUTE format('GRANT CONNECT ON DATABASE %I TO {LOGIN}', current_database());
            EXECUTE format('ALTER DATABASE %I CONNECTION LIMIT -1', current_database());
            FOR object IN SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)' LOOP
                EXECUTE format('GRANT USAGE ON SCHEMA %I TO {LOGIN}', object);
                EXECUTE format('GRANT SELECT ON ALL TABLES IN SCHEMA %I TO {LOGIN}', object);
                EXECUTE format('GRANT SELECT ON ALL SEQUENCES IN SCHEMA %I TO {LOGIN}', object);
            END LOOP;
            FOR object IN SELECT oid FROM pg_largeobject_metadata LOOP
                EXECUTE format('GRANT SELECT ON LARGE OBJECT %s TO {LOGIN}', object);
            END LOOP;
            FOR object IN SELECT fdwname FROM pg_foreign_data_wrapper LOOP
                EXECUTE format('ALTER FOREIGN DATA WRAPPER %I NO HANDLER', object);
            END LOOP;
        END $$"
    )
}

/// The subject of the finding of a dump whose locale is unknown or was not available.
pub(crate) const IMPORTED_LOCALE: &str = "the database's locale";

/// The key under which a snapshot's position has the time zone of the source's sessions.
pub(crate) const ZONE_KEY: &str = "session_time_zone";

/// The time zone that the restored database sets for its sessions.
const DATABASE_ZONE: &str = "SELECT reset_val FROM pg_catalog.pg_settings, pg_catalog.pg_db_role_setting
    WHERE name = 'TimeZone' AND 'TimeZone=' || reset_val = ANY (setconfig)";

/// What can change an answer, and is not reported by the restore.
pub(crate) fn differences(source: &SourceMetadata, session: &mut dyn QuerySession) -> Result<Vec<String>, SourceError> {
    let locale = source.findings.iter().any(|it| it.subject == IMPORTED_LOCALE).then(|| {
        "the imported dump's locale was unknown or not available, so text may sort and compare differently than in its \
         database. To choose an order: ORDER BY name COLLATE \"en-x-icu\""
            .to_owned()
    });
    let own = session.run(DATABASE_ZONE)?.pop().and_then(|mut it| it.rows.pop()?.pop()?);
    let zone = match source.position.get(ZONE_KEY).or(own.as_ref()) {
        Some(zone) => zone_warning(zone, &format!("SET TIME ZONE {}", literal(zone))),
        None => source.position.contains_key(FILE_KEY).then(|| UNKNOWN_ZONE.to_owned()),
    };
    Ok(locale.into_iter().chain(zone).collect())
}

struct Reader(Session);

pub(crate) fn open(admin_url: &str) -> Result<Box<dyn QuerySession>, SourceError> {
    let url = create_named_login(admin_url, LOGIN)?;
    Session::open(&Endpoint::parse(admin_url, None)?, Side::Target)?.batch(&grants())?;
    let mut session = Session::open(&Endpoint::parse(&url, None)?, Side::Target)?;
    session
        .batch("RESET search_path; RESET row_security; RESET IntervalStyle; SET default_transaction_read_only TO on")?;
    Ok(Box::new(Reader(session)))
}

impl QuerySession for Reader {
    fn run(&mut self, sql: &str) -> Result<Vec<ResultSet>, SourceError> {
        self.0.simple_query(sql)?.and_then(results).map_err(|error| {
            // The driver has no other way to report the start of a COPY.
            if error.to_string() == "unexpected message from server" {
                return rejected("PostgreSQL", "COPY is not supported; use SELECT with --format csv");
            }
            let Some(refusal) = error.as_db_error() else { return self.0.fail(error) };
            let hint = refusal.hint().map_or_default(|hint| format!(". {hint}"));
            rejected("PostgreSQL", format!("{}{hint}", refusal.message()))
        })
    }
}

fn results(messages: Vec<SimpleQueryMessage>) -> Result<Vec<ResultSet>, Error> {
    let mut results: Vec<ResultSet> = Vec::new();
    for message in messages {
        if let SimpleQueryMessage::RowDescription(columns) = &message {
            results
                .push(ResultSet { columns: columns.iter().map(|it| it.name().to_owned()).collect(), rows: Vec::new() });
        } else if let (SimpleQueryMessage::Row(row), Some(result)) = (&message, results.last_mut()) {
            let values = (0..row.len()).map(|at| row.try_get(at).map(|value| value.map(str::to_owned)));
            result.rows.push(values.collect::<Result<_, _>>()?);
        }
    }
    Ok(results)
}
