//! Captures large objects as a class: read privileges, division into parts, and the record schema.
//!
//! An object can hold terabytes, so each piece of [`PIECE_BYTES`] is a record, keyed by object id and position. Objects
//! are read as the server's stored pages, which a login that may read all data can do even if it may not call `lo_get`.
//! Other logins read the objects that they may open through the server's functions, with the same result.
//!
//! Snapshots of earlier releases hold each object in one record. A comparison with such a snapshot reads objects in
//! that layout; a backup always writes pieces.

mod pieces;

pub(super) use pieces::read;
use strongroom_connector::source::{CaptureOptions, SourceClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, KeySpec};
use tokio_postgres::types::Type;

use super::classes::{ClassReader, PARTS_MAX, PlannedClass, with_earlier_ids};
use super::endpoint::Endpoint;
use super::session::Session;

/// The class of the large objects.
pub const LARGE_OBJECT_CLASS: &str = "pg_catalog.pg_largeobject";

/// The column that tells where a piece begins; a class without it has its objects whole.
pub(super) const OFFSET: &str = "offset";

/// Bytes of a piece: few enough to be held in passing, and enough for an object to have few records. Pages, whatever
/// their size, lie in one piece each.
pub(super) const PIECE_BYTES: u64 = 256 * 1024;

/// Objects that a refusal names.
const NAMED_MAX: usize = 10;

const FACTS: &str = "SELECT count(*), has_table_privilege('pg_catalog.pg_largeobject', 'SELECT'),
        pg_table_size('pg_catalog.pg_largeobject'),
        pg_relation_size('pg_catalog.pg_largeobject') / current_setting('block_size')::int8,
        current_setting('block_size')::int8 / 4
    FROM pg_catalog.pg_largeobject_metadata";

/// Objects whose content the server's functions would refuse. An owner may have given up the right to read.
const UNREADABLE: &str = "SELECT m.oid FROM pg_catalog.pg_largeobject_metadata m
    WHERE NOT current_setting('lo_compat_privileges')::bool
        AND NOT (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user)
        AND NOT EXISTS (SELECT FROM aclexplode(coalesce(m.lomacl, acldefault('L', m.lomowner))) g
            WHERE g.privilege_type = 'SELECT' AND (g.grantee = 0 OR pg_has_role(g.grantee, 'USAGE')))
    ORDER BY m.oid";

/// What a login lacks that is refused.
const GRANTS: &str = "grant it pg_read_all_data, or SELECT on pg_catalog.pg_largeobject";

/// The same where objects are read whole, by the server's functions alone.
const EARLIER_SHAPE: &str = "the snapshot stores them in an earlier release's format, which requires a privilege on \
                             each object: take a backup first, then compare with the new snapshot";

/// Objects that have a page at the head of some blocks: borders that divide the pages about evenly.
const BORDERS: &str = "SELECT DISTINCT loid FROM pg_catalog.pg_largeobject
    WHERE ctid = ANY ($1::text[]::tid[]) ORDER BY loid";

/// The pages of an object as the server keeps them. Holes have none.
const PAGES: &str = "SELECT p.pageno::int8 * {page} AS at, p.data FROM pg_catalog.pg_largeobject p
    WHERE p.loid = m.oid ORDER BY p.pageno";

/// The pieces of an object as the server's functions give them.
const CALLS: &str = "SELECT s.at, lo_get(m.oid, s.at, {piece}) AS data
    FROM (SELECT size + lo_close(fd) AS size
        FROM (SELECT fd, lo_lseek64(fd, 0, 2) AS size FROM (SELECT lo_open(m.oid, 262144) AS fd) o) o) o,
        generate_series(0, o.size - 1, {piece}) AS s (at)";

/// What decides how the objects are read.
struct Facts {
    objects: u64,
    may_read_pages: bool,
    bytes: u64,
    blocks: u64,
    page_bytes: u64,
}

/// The class of the large objects, if there are any. With `keeps_shape` it has the shape of the earlier snapshot.
pub(super) fn plan(
    leader: &mut Session,
    endpoint: &Endpoint,
    part_bytes: u64,
    options: &CaptureOptions,
    keeps_shape: bool,
) -> Result<Option<PlannedClass>, SourceError> {
    let facts = Facts::read(leader)?;
    if facts.objects == 0 {
        return Ok(None);
    }
    let earlier = options.earlier.get(LARGE_OBJECT_CLASS);
    let is_whole = keeps_shape && earlier.is_some_and(|earlier| !is_in_pieces(earlier));
    let refusal = match (is_whole, facts.may_read_pages) {
        (true, _) => unreadable(leader, endpoint, EARLIER_SHAPE)?,
        (false, true) => None,
        (false, false) => unreadable(leader, endpoint, GRANTS)?,
    };
    if let Some(refusal) = refusal {
        return Err(refusal);
    }
    let statements = if is_whole {
        vec!["COPY (SELECT oid, lo_get(oid) FROM pg_catalog.pg_largeobject_metadata) TO STDOUT".to_owned()]
    } else if facts.may_read_pages {
        let borders = borders(leader, &facts, part_bytes)?;
        statements(&PAGES.replace("{page}", &facts.page_bytes.to_string()), &borders)
    } else {
        statements(&CALLS.replace("{piece}", &PIECE_BYTES.to_string()), &[])
    };
    let schema = with_earlier_ids(if is_whole { schema_of_whole() } else { schema() }, options);
    let class = facts.class(schema, statements.len());
    let reader = ClassReader::Text { statements, reason: "large objects are always read in full" };
    Ok(Some(PlannedClass { class, reader }))
}

/// The class as an inspection tells of it, and what a capture would be refused for. Reads no object.
pub(super) fn look(
    leader: &mut Session,
    endpoint: &Endpoint,
    part_bytes: u64,
) -> Result<Option<(SourceClass, Option<SourceError>)>, SourceError> {
    let facts = Facts::read(leader)?;
    if facts.objects == 0 {
        return Ok(None);
    }
    let refusal = if facts.may_read_pages { None } else { unreadable(leader, endpoint, GRANTS)? };
    let parts = if facts.may_read_pages { facts.parts(part_bytes) } else { 1 };
    Ok(Some((facts.class(schema(), usize::try_from(parts).unwrap_or(usize::MAX)), refusal)))
}

impl Facts {
    fn read(leader: &mut Session) -> Result<Self, SourceError> {
        let row = leader.one(FACTS, &[])?;
        let number = |at| leader.cell::<i64>(&row, at).map(i64::cast_unsigned);
        Ok(Self {
            objects: number(0)?,
            may_read_pages: leader.cell(&row, 1)?,
            bytes: number(2)?,
            blocks: number(3)?,
            page_bytes: number(4)?,
        })
    }

    /// Into how many parts the pages are divided at most.
    fn parts(&self, part_bytes: u64) -> u64 {
        self.bytes.div_ceil(part_bytes.max(1)).min(self.blocks).clamp(1, PARTS_MAX)
    }

    fn class(&self, schema: ClassSchema, parts: usize) -> SourceClass {
        SourceClass {
            schema,
            parts,
            records_estimate: self.objects.max(self.bytes / PIECE_BYTES),
            bytes_estimate: self.bytes,
            skipped: None,
        }
    }
}

/// Whether a class has the pieces of objects, and not each object in one record.
pub(super) fn is_in_pieces(schema: &ClassSchema) -> bool {
    schema.name == LARGE_OBJECT_CLASS && schema.column_named(OFFSET).is_some()
}

fn schema() -> ClassSchema {
    let columns =
        [("loid", "oid", Codec::Integer), (OFFSET, "bigint", Codec::Integer), ("data", "bytea", Codec::HexBytes)];
    schema_with(&columns, vec![ColumnId(1), ColumnId(2)])
}

fn schema_of_whole() -> ClassSchema {
    schema_with(&[("loid", "oid", Codec::Integer), ("data", "bytea", Codec::HexBytes)], vec![ColumnId(1)])
}

fn schema_with(columns: &[(&str, &str, Codec)], key: Vec<ColumnId>) -> ClassSchema {
    let column = |(id, (name, source_type, codec)): (u32, &(&str, &str, Codec))| Column {
        id: ColumnId(id),
        name: (*name).into(),
        source_type: (*source_type).into(),
        codec: *codec,
        nullable: false,
        source_ordinal: id,
    };
    ClassSchema {
        name: LARGE_OBJECT_CLASS.into(),
        columns: (1..).zip(columns).map(column).collect(),
        key: KeySpec::Columns(key),
        references: Vec::new(),
        dropped_id_max: 0,
    }
}

/// One statement a part. A part ends between two objects, so that the end of each object is seen.
fn statements(pages: &str, borders: &[u32]) -> Vec<String> {
    let from = std::iter::once(None).chain(borders.iter().map(Some));
    let to = borders.iter().map(Some).chain([None]);
    let part = |(from, to): (Option<&u32>, Option<&u32>)| {
        let from = from.map_or_default(|border| format!(" AND m.oid >= '{border}'"));
        let to = to.map_or_default(|border| format!(" AND m.oid < '{border}'"));
        format!(
            "COPY (SELECT m.oid, coalesce(p.at, 0), coalesce(p.data, '') FROM pg_catalog.pg_largeobject_metadata m
                LEFT JOIN LATERAL ({pages}) p ON true WHERE true{from}{to}) TO STDOUT"
        )
    };
    from.zip(to).map(part).collect()
}

fn borders(leader: &mut Session, facts: &Facts, part_bytes: u64) -> Result<Vec<u32>, SourceError> {
    let parts = facts.parts(part_bytes);
    let places: Vec<String> = (1..parts).map(|part| format!("({},1)", facts.blocks * part / parts)).collect();
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let rows = leader.rows(BORDERS, &[(&places, Type::TEXT_ARRAY)])?;
    rows.iter().map(|row| leader.cell(row, 0)).collect()
}

/// The refusal of objects that the login may not read, as tables are refused.
fn unreadable(leader: &mut Session, endpoint: &Endpoint, remedy: &str) -> Result<Option<SourceError>, SourceError> {
    let rows = leader.rows(UNREADABLE, &[])?;
    if rows.is_empty() {
        return Ok(None);
    }
    let named = rows.iter().take(NAMED_MAX).map(|row| leader.cell::<u32>(row, 0).map(|oid| oid.to_string()));
    let named = named.collect::<Result<Vec<_>, _>>()?.join(", ");
    let more = rows.len().saturating_sub(NAMED_MAX);
    let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
    let message = format!("the login may not read all large objects ({remedy}): {named}{rest}");
    Ok(Some(SourceError::engine(Code::SourcePrivilege, endpoint.to_string(), message)))
}
