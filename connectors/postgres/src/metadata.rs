//! Reads the metadata of a consistent view: versions, the WAL position, and the settings that a restore must match.

use std::collections::BTreeMap;

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{SourceError, SourceMetadata};

use super::endpoint::Endpoint;
use super::session::Session;

/// Settings of the database itself. ICU's column was renamed in version 17, and collation versions came with 15, so
/// the row is read as JSON.
const DATABASE: &str = "SELECT to_jsonb(d)::text, pg_encoding_to_char(d.encoding), current_setting('server_version'),
        current_setting('server_version_num'), current_setting('wal_level'),
        (SELECT reset_val FROM pg_settings WHERE name = 'TimeZone')
    FROM pg_database d WHERE d.datname = current_database()";

const POSITION: &str =
    "SELECT (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END)::text,
        pg_current_snapshot()::text, pg_is_in_recovery()::text";

const CONTROL: &str = "SELECT (SELECT system_identifier::text FROM pg_control_system()),
        (SELECT timeline_id::text FROM pg_control_checkpoint())
    WHERE has_function_privilege('pg_control_system()', 'EXECUTE')
        AND has_function_privilege('pg_control_checkpoint()', 'EXECUTE')";

/// The facts of the leader's cut.
pub(crate) fn read(leader: &mut Session, endpoint: &Endpoint) -> Result<SourceMetadata, SourceError> {
    let row = leader.one(DATABASE, &[])?;
    let database: String = leader.cell(&row, 0)?;
    let database: BTreeMap<String, serde_json::Value> = serde_json::from_str(&database).unwrap_or_default();
    let mut settings = BTreeMap::new();
    for (setting, names) in [
        ("collate", &["datcollate"][..]),
        ("ctype", &["datctype"]),
        ("locale_provider", &["datlocprovider"]),
        ("locale", &["datlocale", "daticulocale"]),
        ("icu_rules", &["daticurules"]),
        ("collation_version", &["datcollversion"]),
    ] {
        if let Some(value) = names.iter().find_map(|name| database.get(*name)?.as_str()) {
            settings.insert(setting.to_owned(), value.to_owned());
        }
    }
    for (at, name) in [(1, "encoding"), (3, "server_version_num"), (4, "wal_level")] {
        settings.insert(name.to_owned(), leader.cell(&row, at)?);
    }
    let mut position = position(leader)?;
    position.insert(crate::query::ZONE_KEY.to_owned(), leader.cell(&row, 5)?);
    Ok(SourceMetadata {
        engine: "postgresql".into(),
        engine_version: leader.cell(&row, 2)?,
        database: endpoint.database().to_owned(),
        position,
        settings,
        findings: Vec::new(),
        is_spread: false,
    })
}

/// The position of the session's view.
pub(crate) fn position(leader: &mut Session) -> Result<BTreeMap<String, String>, SourceError> {
    let mut position = BTreeMap::new();
    let row = leader.one(POSITION, &[])?;
    for (at, name) in [(0, "lsn"), (1, "snapshot"), (2, "in_recovery")] {
        if let Some(value) = leader.cell::<Option<String>>(&row, at)? {
            position.insert(name.to_owned(), value);
        }
    }
    ServerClock::measure(&mut position, || {
        let row = leader.one("SELECT clock_timestamp()::text", &[])?;
        leader.cell(&row, 0)
    })?;
    if let Some(row) = leader.rows(CONTROL, &[])?.first() {
        position.insert("system_identifier".into(), leader.cell(row, 0)?);
        position.insert("timeline".into(), leader.cell(row, 1)?);
    }
    Ok(position)
}
