//! The definitions of a database as a snapshot stores them: one `CREATE` statement per object, and the grants.
//!
//! They are native blobs. `definitions` changes only with the schema, `sequences` holds the counters, and
//! `fingerprint` is derived for comparisons. Two more exist only where needed. `docs/spec/mysql-snapshots.md` describes them.

mod fingerprint;
mod layout;
pub(crate) mod members;
mod read;
pub(crate) mod rewrite;

use std::collections::BTreeMap;

pub(crate) use fingerprint::{TablePart, table_parts};
pub(crate) use layout::Layout;
pub(crate) use read::{list, read};
use serde::{Deserialize, Serialize};
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;

use crate::computed::Computed;
use crate::grants::Grant;
use crate::indirect_grants::IndirectGrant;
use crate::quote;
use crate::session::VALUE_SETTINGS;

const DEFINITIONS: &str = "definitions";
const COUNTERS: &str = "sequences";
const COMPUTED: &str = "computed-columns";
const ROW_ORDERS: &str = "row-order";

/// The kinds of objects, in the order in which they are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Sequence,
    Table,
    Package,
    PackageBody,
    Function,
    Procedure,
    View,
    Trigger,
    Event,
}

impl Kind {
    pub(crate) const fn keyword(self) -> &'static str {
        match self {
            Self::Sequence => "SEQUENCE",
            Self::Table => "TABLE",
            Self::Package => "PACKAGE",
            Self::PackageBody => "PACKAGE BODY",
            Self::Function => "FUNCTION",
            Self::Procedure => "PROCEDURE",
            Self::View => "VIEW",
            Self::Trigger => "TRIGGER",
            Self::Event => "EVENT",
        }
    }

    /// Whether such objects hold data, and so are created before the rows are loaded. The others are "programs".
    pub(crate) const fn holds_data(self) -> bool {
        matches!(self, Self::Sequence | Self::Table)
    }
}

/// The session settings under which a view or stored program was created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Context {
    pub(crate) sql_mode: Option<String>,
    pub(crate) character_set_client: Option<String>,
    pub(crate) collation_connection: Option<String>,
    pub(crate) database_collation: Option<String>,
    pub(crate) time_zone: Option<String>,
}

/// One object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Object {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    /// Its `CREATE` statement, in `character_set_client`.
    #[serde(with = "text_or_hex")]
    pub(crate) sql: Vec<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) context: Option<Context>,
}

impl Object {
    /// For example `view active_devices`.
    pub(crate) fn label(&self) -> String {
        format!("{} {}", self.kind.keyword().to_ascii_lowercase(), self.name)
    }

    /// The statements to run before and after its own, in a database with this default collation.
    pub(crate) fn surroundings(&self, collation: &str) -> (Vec<String>, Vec<String>) {
        let Some(context) = &self.context else { return (Vec::new(), Vec::new()) };
        let (mut before, mut after) = (Vec::new(), vec![VALUE_SETTINGS.to_owned()]);
        if let Some(own) = context.database_collation.as_deref().filter(|own| *own != collation) {
            before.push(set_database_collation(own));
            after.push(set_database_collation(collation));
        }
        let settings = [
            ("character_set_client", &context.character_set_client),
            ("collation_connection", &context.collation_connection),
            ("time_zone", &context.time_zone),
            ("sql_mode", &context.sql_mode),
        ];
        let settings =
            settings.map(|(name, value)| value.as_ref().map(|value| format!("{name} = {}", quote::text(value))));
        before.push(format!("SET {}", settings.into_iter().flatten().collect::<Vec<_>>().join(", ")));
        (before, after)
    }

    /// A script for the `mysql` client that creates it.
    pub(crate) fn script(&self, collation: &str) -> Vec<u8> {
        if self.kind.holds_data() {
            return [self.sql.as_slice(), b";\n"].concat();
        }
        let (before, after) = self.surroundings(collation);
        let mut delimiter = ";;".to_owned();
        while self.sql.windows(delimiter.len()).any(|window| window == delimiter.as_bytes()) {
            delimiter.push(';');
        }
        let start = format!("{};\nDELIMITER {delimiter}\n", before.join(";\n"));
        // The statement may end in a comment.
        let end = format!("\n{delimiter}\nDELIMITER ;\n{};\n", after.join(";\n"));
        [start.as_bytes(), &self.sql, end.as_bytes()].concat()
    }

    pub(crate) fn drop_statement(&self) -> String {
        format!("DROP {} IF EXISTS {}", self.kind.keyword(), quote::name(&self.name))
    }
}

/// The statement that sets the current database's default collation, and with it its character set.
pub(crate) fn set_database_collation(collation: &str) -> String {
    format!("ALTER DATABASE DEFAULT COLLATE {}", quote::text(collation))
}

/// Everything in a database but its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definitions {
    /// The database's name, as its objects spell it.
    pub(crate) database: String,
    pub(crate) collation: String,
    /// In the order of creation.
    pub(crate) objects: Vec<Object>,
    pub(crate) grants: Vec<Grant>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) indirect_grants: Vec<IndirectGrant>,
    /// The next value of each `AUTO_INCREMENT` column and sequence, by table.
    #[serde(skip)]
    pub(crate) counters: BTreeMap<String, String>,
    #[serde(skip)]
    pub(crate) computed: Computed,
    /// The encoded order of the rows in keyless tables.
    #[serde(skip)]
    pub(crate) row_orders: BTreeMap<String, Vec<i64>>,
}

impl Definitions {
    pub(crate) fn to_blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        let blob = |role: &str, content: serde_json::Result<Vec<u8>>| {
            let content = content.map_err(|error| SourceError::engine(Code::Internal, role, error.to_string()))?;
            Ok(NativeBlob { role: role.to_owned(), content })
        };
        [
            blob(DEFINITIONS, serde_json::to_vec(self)),
            blob(COUNTERS, serde_json::to_vec(&self.counters)),
            blob("fingerprint", serde_json::to_vec(&self.fingerprint())),
        ]
        .into_iter()
        .chain((self.computed != Computed::default()).then(|| blob(COMPUTED, serde_json::to_vec(&self.computed))))
        .chain((!self.row_orders.is_empty()).then(|| blob(ROW_ORDERS, serde_json::to_vec(&self.row_orders))))
        .collect()
    }

    /// The statement of each table, by name.
    pub(crate) fn tables(&self) -> BTreeMap<&str, &[u8]> {
        let tables = self.objects.iter().filter(|object| object.kind == Kind::Table);
        tables.map(|table| (table.name.as_str(), table.sql.as_slice())).collect()
    }

    /// A checksum of [`Self::tables`].
    pub(crate) fn table_checksum(&self) -> u32 {
        self.tables().into_values().fold(0, crc32c::crc32c_append)
    }

    pub(crate) fn from_blobs(blobs: &[NativeBlob]) -> Result<Self, SourceError> {
        fn parse<T: serde::de::DeserializeOwned>(blobs: &[NativeBlob], role: &str) -> Result<T, SourceError> {
            let content = blobs.iter().find(|blob| blob.role == role).map(|blob| blob.content.as_slice());
            serde_json::from_slice(content.unwrap_or_default()).map_err(|error| {
                SourceError::engine(Code::Damaged, "the snapshot", format!("its {role} can't be read: {error}"))
            })
        }
        let has = |role: &str| blobs.iter().any(|blob| blob.role == role);
        Ok(Self {
            counters: parse(blobs, COUNTERS)?,
            computed: if has(COMPUTED) { parse(blobs, COMPUTED)? } else { Computed::default() },
            row_orders: if has(ROW_ORDERS) { parse(blobs, ROW_ORDERS)? } else { BTreeMap::new() },
            ..parse(blobs, DEFINITIONS)?
        })
    }

    /// The objects as a restore creates them: with their counters, events disabled, and references to their own database
    /// pointing to `database`, or unqualified.
    pub(crate) fn objects_for(&self, database: Option<&str>) -> Vec<Object> {
        self.objects.iter().map(|object| self.prepared(object, database)).collect()
    }

    /// One object of [`Self::objects_for`].
    pub(crate) fn prepared(&self, object: &Object, database: Option<&str>) -> Object {
        let sql = self.requalified(object, database);
        let sql = match (object.kind, self.counters.get(&object.name)) {
            (Kind::Table, Some(next)) => rewrite::with_auto_increment(&sql, next),
            (Kind::Event, _) => rewrite::disabled(&sql).unwrap_or(sql),
            _ => sql,
        };
        Object { sql, ..object.clone() }
    }

    /// The name and the next value of each sequence.
    pub(crate) fn sequence_positions(&self) -> impl Iterator<Item = (&str, i128)> {
        self.objects.iter().filter(|object| object.kind == Kind::Sequence).filter_map(move |sequence| {
            let next: i128 = self.counters.get(&sequence.name)?.parse().ok()?;
            Some((sequence.name.as_str(), next))
        })
    }

    fn requalified(&self, object: &Object, database: Option<&str>) -> Vec<u8> {
        match object.kind {
            Kind::Table | Kind::View => {
                let is_own = |name: &str| self.objects.iter().any(|object| object.name == name);
                rewrite::requalified(&object.sql, &self.database, database, &is_own)
            }
            _ => object.sql.clone(),
        }
    }
}

/// Stores a statement as a JSON string, or as `{"hex": …}` if it is not UTF-8.
mod text_or_hex {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Stored {
        Text(String),
        Hex { hex: String },
    }

    pub(super) fn serialize<S: Serializer>(sql: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        let stored =
            String::from_utf8(sql.to_vec()).map_or_else(|_| Stored::Hex { hex: hex::encode(sql) }, Stored::Text);
        stored.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        match Stored::deserialize(deserializer)? {
            Stored::Text(text) => Ok(text.into_bytes()),
            Stored::Hex { hex } => hex::decode(hex).map_err(serde::de::Error::custom),
        }
    }
}
