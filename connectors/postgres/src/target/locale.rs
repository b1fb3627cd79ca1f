//! The encoding and locale of a new database: the snapshot's, or the nearest that the server has.

use strongroom_connector::source::SourceError;

use crate::blobs::model::Database;
use crate::names::{literal, quoted};
use crate::session::Session;

/// Encoding and locale of a database. The columns of ICU were added in version 15 and renamed in 17.
const LOCALE: &str = "SELECT pg_encoding_to_char(encoding), datcollate, datctype,
        coalesce(to_jsonb(d) ->> 'datlocprovider', 'c'), coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale')
    FROM pg_database d WHERE datname = ";

/// The snapshot's database with the encoding and locale of the database `name`.
pub(super) fn like_existing(session: &mut Session, name: &str, wanted: &Database) -> Result<Database, SourceError> {
    let row = session.one(&format!("{LOCALE}{}", literal(name)), &[])?;
    Ok(Database {
        encoding: session.cell(&row, 0)?,
        collate: session.cell(&row, 1)?,
        ctype: session.cell(&row, 2)?,
        provider: session.cell(&row, 3)?,
        locale: session.cell(&row, 4)?,
        icu_rules: None,
        ..wanted.clone()
    })
}

/// The snapshot's database if the server has its locale. Otherwise it gets the server's default locale, or `C` if that
/// is for another encoding.
pub(super) fn available(session: &mut Session, wanted: &Database) -> Result<Database, SourceError> {
    // Setting `lc_time` asks the server's C library for a locale, and any login may do that.
    let probe = |name: &String| format!("SELECT set_config('lc_time', {}, true);", literal(name));
    let has_libc = session.try_batch(&[&wanted.collate, &wanted.ctype].map(probe).concat()).is_ok();
    let has_icu = !session.texts("SELECT collname FROM pg_collation WHERE collprovider = 'i' LIMIT 1")?.is_empty();
    if has_libc && (wanted.provider != "i" || has_icu) {
        return Ok(wanted.clone());
    }
    let default = like_existing(session, "template0", wanted)?;
    let name = |of: &String| if default.encoding == wanted.encoding { of.clone() } else { "C".to_owned() };
    let provider = if wanted.provider == "i" && !has_icu { "c".to_owned() } else { wanted.provider.clone() };
    Ok(Database { collate: name(&default.collate), ctype: name(&default.ctype), provider, ..wanted.clone() })
}

/// Encoding and locale in words; equal for two databases that store and sort text alike.
pub(super) fn describe(database: &Database) -> String {
    let Database { encoding, collate, ctype, .. } = database;
    let libc = if collate == ctype { collate.clone() } else { format!("{collate}/{ctype}") };
    match database.locale.as_ref().filter(|_| database.provider != "c") {
        Some(locale) => format!("{encoding} with the locale {locale} over {libc}"),
        None => format!("{encoding} with the locale {libc}"),
    }
}

/// The statement that creates a database like another one.
pub(super) fn create_statement(name: &str, like: &Database, version: i32) -> String {
    let provider = match (like.provider.as_str(), &like.locale) {
        _ if version < 15 => String::new(),
        ("i", Some(locale)) => {
            let rules = like.icu_rules.as_ref().filter(|_| version >= 16);
            let rules = rules.map_or_default(|rules| format!(" ICU_RULES {}", literal(rules)));
            format!(" LOCALE_PROVIDER icu ICU_LOCALE {}{rules}", literal(locale))
        }
        ("b", Some(locale)) => format!(" LOCALE_PROVIDER builtin BUILTIN_LOCALE {}", literal(locale)),
        _ => " LOCALE_PROVIDER libc".to_owned(),
    };
    format!(
        "CREATE DATABASE {} TEMPLATE template0 ENCODING {} LC_COLLATE {} LC_CTYPE {} OWNER {}{provider}",
        quoted(name),
        literal(&like.encoding),
        literal(&like.collate),
        literal(&like.ctype),
        quoted(&like.owner)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_made_with_the_locale_of_the_snapshot() {
        let mut like: Database = serde_json::from_value(serde_json::json!({
            "name": "a", "owner": "o'x", "encoding": "UTF8", "collate": "C", "ctype": "C", "provider": "c",
            "connection_limit": -1
        }))
        .unwrap();
        assert!(create_statement("b", &like, 13).ends_with("OWNER \"o'x\""));
        assert!(create_statement("b", &like, 15).ends_with("LOCALE_PROVIDER libc"));
        (like.provider, like.locale) = ("i".into(), Some("de-AT".into()));
        assert!(create_statement("b", &like, 15).ends_with("LOCALE_PROVIDER icu ICU_LOCALE 'de-AT'"));
    }
}
