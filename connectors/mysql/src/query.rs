//! Read-only SQL on a sandbox, under a login that may only select.

use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Column, Row, Value};
use strongroom_connector::dump::FILE_KEY;
use strongroom_connector::sandbox::query::{QuerySession, ResultSet, UNKNOWN_ZONE, rejected, value_text, zone_warning};
use strongroom_connector::source::{SourceError, SourceMetadata};

use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::quote;
use crate::sandbox::create_named_login;
use crate::server::Server;
use crate::session::Session;

const LOGIN: &str = "strongroom_query";

/// The character set of binary strings, and also of numbers and times.
const BINARY: u16 = 63;

const SETTINGS_KEY: &str = "session_settings";
const CASE_SETTING: &str = "lower_case_table_names";

/// The settings that change what an expression returns, and that a session can set.
const SESSION_SETTINGS: [&str; 5] =
    ["sql_mode", "div_precision_increment", "group_concat_max_len", "default_week_format", "lc_time_names"];

struct Reader(Session);

/// Records the server's settings for queries. They are part of the position, because a change of a snapshot's own
/// settings causes a full scan.
pub(crate) fn record_settings(session: &mut Session, source: &mut SourceMetadata) -> Result<(), SourceError> {
    let found =
        session.variables(&[&SESSION_SETTINGS[..], &[CASE_SETTING, "time_zone", "system_time_zone"]].concat())?;
    let settings: Vec<String> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
    source.position.insert(SETTINGS_KEY.to_owned(), settings.join("; "));
    Ok(())
}

/// A setting that a snapshot has recorded.
fn setting<'a>(source: &'a SourceMetadata, name: &str) -> Option<&'a str> {
    source.position.get(SETTINGS_KEY)?.split("; ").find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
}

/// Whether the source stores table names in lower case. That is fixed when a server's directory is created.
pub(crate) fn folds_names(source: &SourceMetadata) -> bool {
    setting(source, CASE_SETTING) == Some("1")
}

/// Applies the source's settings, and returns the differences that remain.
pub(crate) fn match_source(
    source: &SourceMetadata,
    session: &mut dyn QuerySession,
) -> Result<Vec<String>, SourceError> {
    let version = session.run("SELECT VERSION()")?.pop().and_then(|mut it| it.rows.pop()?.pop()?);
    let (own, other) = (Server::new(&version.unwrap_or_default()), Server::new(&source.engine_version));
    let mut warnings = Vec::from_iter((own.is_mariadb != other.is_mariadb).then(|| {
        format!(
            "the snapshot is of {}, but the sandbox is {}: JSON values and text may sort and compare differently, and \
             some functions differ, such as the order of coordinates. Put the directory of that server on PATH; \
             under root, the user nobody must be able to run it",
            other.name(),
            own.name()
        )
    }));
    for (name, value) in SESSION_SETTINGS.iter().filter_map(|name| Some((name, setting(source, name)?))) {
        let set = |value: &str| {
            let value = value.parse::<u64>().map_or_else(|_| quote::text(value), |number| number.to_string());
            format!("SET SESSION {name} = {value}")
        };
        // This mode changes no answer. It only rejects queries.
        let mut items: Vec<&str> = value.split(',').filter(|it| *it != "ONLY_FULL_GROUP_BY").collect();
        items.retain(|it| session.run(&set(it)).is_ok());
        if session.run(&set(&items.join(","))).is_err() {
            warnings.push(format!("the sandbox does not accept the source's {name} = {value}"));
        }
    }
    if setting(source, CASE_SETTING) == Some("2") {
        warnings.push("the source ignores the case of table names, but the sandbox does not".to_owned());
    }
    let zone = setting(source, "time_zone").filter(|it| *it != "SYSTEM").or(setting(source, "system_time_zone"));
    warnings.extend(zone.and_then(|zone| zone_warning(zone, "SET time_zone = '+01:00', with the source's offset")));
    warnings.extend(source.position.contains_key(FILE_KEY).then(|| UNKNOWN_ZONE.to_owned()));
    Ok(warnings)
}

pub(crate) fn open(admin_url: &str) -> Result<Box<dyn QuerySession>, SourceError> {
    let url = create_named_login(admin_url, LOGIN)?;
    let mut admin = Session::open(&Endpoint::parse(admin_url, None)?, Side::Target)?;
    admin.execute(format!("GRANT SELECT, SHOW VIEW, EXECUTE ON * TO {LOGIN}@localhost"))?;
    let mut session = Session::open(&Endpoint::parse(&url, None)?, Side::Target)?;
    session.execute("SET SESSION TRANSACTION READ ONLY")?;
    Ok(Box::new(Reader(session)))
}

impl QuerySession for Reader {
    fn run(&mut self, sql: &str) -> Result<Vec<ResultSet>, SourceError> {
        let results = self.0.request(async |connection| {
            let (mut reply, mut results) = (connection.query_iter(sql).await?, Vec::new());
            while let Some(columns) = reply.columns() {
                let rows = reply.map(|row| values(&row)).await?;
                if !columns.is_empty() {
                    results.push(ResultSet {
                        columns: columns.iter().map(|it| it.name_str().into_owned()).collect(),
                        rows,
                    });
                }
            }
            // This reports the error of a later statement.
            reply.drop_result().await.map(|()| results)
        });
        results.or_else(|failure| Err(rejected(&self.0.server.name(), failure.reason()?)))
    }
}

fn values(row: &Row) -> Vec<Option<String>> {
    let value = |(at, column): (usize, &Column)| match row.as_ref(at)? {
        Value::Bytes(bytes) => Some(value_text(bytes, is_binary(column))),
        _ => None,
    };
    row.columns_ref().iter().enumerate().map(value).collect()
}

fn is_binary(column: &Column) -> bool {
    column.character_set() == BINARY
        && matches!(
            column.column_type(),
            ColumnType::MYSQL_TYPE_STRING
                | ColumnType::MYSQL_TYPE_VAR_STRING
                | ColumnType::MYSQL_TYPE_TINY_BLOB
                | ColumnType::MYSQL_TYPE_BLOB
                | ColumnType::MYSQL_TYPE_MEDIUM_BLOB
                | ColumnType::MYSQL_TYPE_LONG_BLOB
                | ColumnType::MYSQL_TYPE_BIT
                | ColumnType::MYSQL_TYPE_GEOMETRY
        )
}
