//! All limits of the formats and of the engine, each with its reason.
//!
//! A limit that a reader enforces is part of the format: raising it requires a new format version.

/// Longer values are stored as blobs and referenced by id, so that a leaf stays near its target size.
pub const VALUE_INLINE_BYTES_MAX: usize = 1024;

/// A record holds at most this many columns. PostgreSQL allows 1,600 and SQLite 32,767.
pub const RECORD_COLUMNS_MAX: usize = 32_768;

/// Maximum size of an encoded record without its blobs: the most columns of any engine, each at the inline limit.
pub const RECORD_BYTES_MAX: usize = RECORD_COLUMNS_MAX * (VALUE_INLINE_BYTES_MAX + 16);

/// Maximum size of an encoded key. Key columns are never moved into blobs, so this also limits them.
pub const KEY_BYTES_MAX: usize = 1 << 20;

/// Target size of a full leaf, before compression.
pub const LEAF_BYTES_TARGET: u64 = 32 * 1024;

/// Minimum for a class's target records per leaf. Below it, the window in which a border is chosen is too narrow.
pub const LEAF_RECORDS_TARGET_MIN: u32 = 8;

/// Maximum for a class's target records per leaf. Limits how much a reader must decode for one changed record.
pub const LEAF_RECORDS_TARGET_MAX: u32 = 1024;

/// Maximum number of records in a leaf: the upper end of the widest window.
pub const LEAF_RECORDS_MAX: usize = (LEAF_RECORDS_TARGET_MAX + LEAF_RECORDS_TARGET_MAX / 2) as usize;

/// Maximum uncompressed size of a leaf's records: the limit of its full form, doubled to allow for cell headers. A
/// delta can apply one operation to all records of its base, so the size of the stored form does not limit this.
pub const LEAF_RECORD_BYTES_MAX: usize = 2 * OBJECT_BYTES_MAX;

/// Target number of children of an inner node.
pub const NODE_CHILDREN_TARGET: u32 = 128;

/// Maximum number of children of a node: the upper end of the widest window that the parameters allow.
pub const NODE_CHILDREN_MAX: usize = 4096 + 4096 / 2;

/// Maximum number of inner node levels that a reader follows. With at least 64 children per node, eight levels hold
/// more records than any disk.
pub const TREE_LEVELS_MAX: u8 = 8;

/// Maximum number of stored forms (one full form and its deltas) in one delta chain. A chain needs at most three deltas
/// per base-4 digit of the generation number (see `tree/lineage.rs`), so this covers 4^21 generations.
pub const CHAIN_FORMS_MAX: usize = 64;

/// Maximum number of forms that a reader examines for one leaf or node. Hints, the id prefixes by which forms are
/// looked up, rarely collide by chance, but an attacker can create any number of collisions.
pub const PART_FORMS_MAX: usize = 1024;

/// Maximum plaintext that a search for one leaf or node decrypts. This allows for a leaf or node that returned to the
/// same content every hour for seven years, with each form in a frame of the usual size.
pub const PART_OPENED_BYTES_MAX: u64 = 8 << 30;

/// Maximum number of locations that a reader examines for one hint, for the same reason. This limits the memory for the
/// list of locations.
pub const PART_PLACES_MAX: usize = 1 << 16;

/// Size of a reader's cache of leaf records, enough for several hundred typical leaves. A leaf is often the base of the
/// next.
pub const LEAVES_KEPT_BYTES_MAX: usize = 32 << 20;

/// Maximum size of a delta, in percent of the full form. A larger delta does not justify a longer chain.
pub const DELTA_PERCENT_MAX: usize = 60;

/// Objects share a frame up to this size, before compression. The frame is the unit of encryption. A reader rejects a
/// longer frame that has more than one object. An object takes at least two bytes, so this also limits their number.
pub const FRAME_BYTES_TARGET: usize = 128 * 1024;

/// Maximum size of one object before compression, which also limits a frame that holds a single object.
pub const OBJECT_BYTES_MAX: usize = 64 << 20;

/// A pack is closed just below this size, above which its padding would double.
pub const PACK_BYTES_TARGET: u64 = 64 << 20;

/// Blobs up to this size are one object; longer blobs are split into chunks.
pub const BLOB_WHOLE_BYTES_MAX: usize = 64 * 1024;

/// Minimum size of a blob's chunks.
pub const CHUNK_BYTES_MIN: u32 = 16 * 1024;
/// Target size of a blob's chunks.
pub const CHUNK_BYTES_TARGET: u32 = 64 * 1024;
/// Maximum size of a blob's chunks.
pub const CHUNK_BYTES_MAX: u32 = 256 * 1024;

/// Maximum size of a blob that is returned in one piece: SQLite's longest value. PostgreSQL's limit is half of that,
/// and file trees are stored in pieces.
pub const BLOB_VALUE_BYTES_MAX: u64 = (2 << 30) - 1;

/// Maximum size of the JSON schemas of all classes of a snapshot: about a thousand bytes for each of 65,536 classes.
pub const SCHEMAS_BYTES_MAX: u64 = 64 << 20;

/// Maximum size of a manifest's body, before compression.
pub const MANIFEST_BODY_BYTES_MAX: usize = 64 << 20;

const _: () = assert!(CHUNK_BYTES_MIN < CHUNK_BYTES_TARGET && CHUNK_BYTES_TARGET < CHUNK_BYTES_MAX);
const _: () = assert!(RECORD_BYTES_MAX <= OBJECT_BYTES_MAX);
const _: () = assert!(LEAF_RECORDS_TARGET_MIN >= 4 && LEAF_RECORDS_TARGET_MIN < LEAF_RECORDS_TARGET_MAX);

/// Maximum size of a frame's plaintext: one object of maximum size, plus its kind and length.
pub const FRAME_PLAIN_BYTES_MAX: usize = OBJECT_BYTES_MAX + 16;

/// Maximum number of frames in a pack. A pack of the target size has a few thousand.
pub const PACK_FRAMES_MAX: usize = 1 << 20;

/// Maximum number of objects in a pack, which limits the memory of its directory. Writers start a new pack before
/// reaching it.
pub const PACK_OBJECTS_MAX: usize = 1 << 20;

/// Maximum size of a pack's directory before compression: one kind byte and six hint bytes per object, and three
/// varints per frame.
pub const PACK_FOOTER_BYTES_MAX: usize = 10 + PACK_FRAMES_MAX * 3 * 5 + PACK_OBJECTS_MAX * 7;

const _: () = assert!(FRAME_BYTES_TARGET <= OBJECT_BYTES_MAX);
