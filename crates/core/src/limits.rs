//! All limits of the formats and of the engine, each with its reason.
//!
//! A limit that a reader enforces is part of the format: raising it requires a new format version.

/// Maximum size of a value that is stored inside its record. Longer values are stored as blobs and referenced by id, so
/// that a leaf stays near its target size.
pub const VALUE_INLINE_BYTES_MAX: usize = 1024;

/// A record holds at most this many columns. PostgreSQL allows 1,600 and SQLite 32,767.
pub const RECORD_COLUMNS_MAX: usize = 32_768;

/// Maximum size of an encoded record without its blobs. It allows for the most columns that any engine supports, each
/// holding the largest inline value.
pub const RECORD_BYTES_MAX: usize = RECORD_COLUMNS_MAX * (VALUE_INLINE_BYTES_MAX + 16);

/// Maximum size of an encoded key. Key columns are never moved into blobs, so this also limits them.
pub const KEY_BYTES_MAX: usize = 1 << 20;

/// Target size of a full leaf, before compression.
pub const LEAF_BYTES_TARGET: u64 = 32 * 1024;

/// The lowest allowed value for a class's target number of records per leaf. A lower target would leave too few
/// candidate records at which a leaf can end.
pub const LEAF_RECORDS_TARGET_MIN: u32 = 8;

/// The highest allowed value for a class's target number of records per leaf. Limits how much a reader must decode for
/// one changed record.
pub const LEAF_RECORDS_TARGET_MAX: u32 = 1024;

/// Maximum number of records in a leaf. A leaf may exceed its target count by half, so this is 1.5 times the largest
/// target.
pub const LEAF_RECORDS_MAX: usize = (LEAF_RECORDS_TARGET_MAX + LEAF_RECORDS_TARGET_MAX / 2) as usize;

/// Maximum total size of a leaf's decoded records: the size limit of a stored full leaf, doubled to allow for cell
/// headers. A separate limit is needed because a small delta can enlarge every record of its base leaf with one
/// operation.
pub const LEAF_RECORD_BYTES_MAX: usize = 2 * OBJECT_BYTES_MAX;

/// Target number of children of an inner node.
pub const NODE_CHILDREN_TARGET: u32 = 128;

/// Maximum number of children of a tree node. A node may exceed its target count by half, so this is 1.5 times the
/// largest allowed target.
pub const NODE_CHILDREN_MAX: usize = 4096 + 4096 / 2;

/// Maximum number of inner node levels that a reader follows. With at least 64 children per node, eight levels hold
/// more records than any disk.
pub const TREE_LEVELS_MAX: u8 = 8;

/// Maximum length of the delta chain of one tree leaf or node, counting the full form and its deltas. A chain needs at
/// most three deltas per base-4 digit of the leaf's or node's generation number (see `tree/lineage.rs`), so this covers
/// 4^21 generations.
pub const CHAIN_FORMS_MAX: usize = 64;

/// Maximum number of stored objects that a reader examines to find one tree leaf or node. Objects are looked up by a
/// short id prefix. Prefixes rarely collide by chance, but an attacker can create any number of collisions.
pub const PART_FORMS_MAX: usize = 1024;

/// Maximum number of plaintext bytes that a reader decrypts to find one tree leaf or node. The same leaf or node can be
/// stored again whenever it returns to earlier content. The limit allows for one such copy per hour for seven years,
/// each in a frame of the usual size.
pub const PART_OPENED_BYTES_MAX: u64 = 8 << 30;

/// Maximum number of pack locations that a reader examines for one object id prefix. An attacker can create any number
/// of objects with the same prefix, so this limits the memory for the list of locations.
pub const PART_PLACES_MAX: usize = 1 << 16;

/// Size of a reader's cache of leaf records, enough for several hundred typical leaves. The cache helps because the
/// next leaf to be read is often a delta against the leaf just read.
pub const LEAVES_KEPT_BYTES_MAX: usize = 32 << 20;

/// Maximum size of a tree leaf's or node's delta, in percent of its full form. A larger delta saves too little to
/// justify a longer delta chain.
pub const DELTA_PERCENT_MAX: usize = 60;

/// Objects share a frame up to this size, before compression. The frame is the unit of encryption. A reader rejects a
/// longer frame that has more than one object. An object takes at least two bytes, so this also limits the number of
/// objects in a frame.
pub const FRAME_BYTES_TARGET: usize = 128 * 1024;

/// Maximum size of one object before compression, which also limits a frame that holds a single object.
pub const OBJECT_BYTES_MAX: usize = 64 << 20;

/// A pack is closed just below this size. Packs are padded to fixed size steps, and the steps double above this size.
pub const PACK_BYTES_TARGET: u64 = 64 << 20;

/// Blobs up to this size are one object; longer blobs are split into chunks.
pub const BLOB_WHOLE_BYTES_MAX: usize = 64 * 1024;

/// Minimum size of a blob's chunks.
pub const CHUNK_BYTES_MIN: u32 = 16 * 1024;
/// Target size of a blob's chunks.
pub const CHUNK_BYTES_TARGET: u32 = 64 * 1024;
/// Maximum size of a blob's chunks.
pub const CHUNK_BYTES_MAX: u32 = 256 * 1024;

/// Maximum size of a blob that is read into memory whole. This is SQLite's limit for one value. PostgreSQL's limit is
/// half as large, and the files of a file tree source are stored in smaller pieces.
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

/// Maximum number of objects in a pack. This bounds the memory for the pack's directory (its index of objects). Writers
/// start a new pack before reaching the limit.
pub const PACK_OBJECTS_MAX: usize = 1 << 20;

/// Maximum size of a pack's directory before compression: one kind byte and a six-byte id prefix per object, and three
/// varints per frame.
pub const PACK_FOOTER_BYTES_MAX: usize = 10 + PACK_FRAMES_MAX * 3 * 5 + PACK_OBJECTS_MAX * 7;

const _: () = assert!(FRAME_BYTES_TARGET <= OBJECT_BYTES_MAX);
