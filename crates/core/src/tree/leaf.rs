//! The leaves of a class's Merkle tree. Each holds the sorted records of one key range.
//!
//! A [`Leaf`] is always complete and validated: its keys and digests were computed from its records, and its keys
//! ascend. These are the layout of a leaf that is stored in full (not as a delta), and the definition of its id:
//!
//! ```text
//! full leaf = varint(generation = 0)  varint(first ordinal)  the records, as a columnar block
//! leaf id   = keyed hash of, for each record in order: varint(key length)  key  record digest
//! ```
//!
//! The *generation* counts a leaf's versions since it was last stored in full. In a class without a key, identical
//! records are numbered with *ordinals*. The leaf stores its first record's ordinal, or 0 if the class has a key.

use std::ops::Range;

use crate::codec::{Malformed, Reader, put_bytes, put_varint};
use crate::digest::IdFunctions;
use crate::id::{LeafId, RecordDigest};
use crate::limits::{LEAF_RECORD_BYTES_MAX, LEAF_RECORDS_MAX};
use crate::record::{ClassSchema, KeyError, KeyPlan, keyless_key};

use super::block::{BlockWriter, block_records, read_block, value_ranges};

/// The typical size of a key that is one number or UUID.
const KEY_BYTES_USUAL: usize = 20;

/// The information about a class that is needed to compute keys and digests from records.
#[derive(Clone)]
pub struct LeafContext {
    /// The source's keyed hash functions, which compute ids and digests.
    pub ids: IdFunctions,
    /// How keys are computed; `None` for a keyless class.
    pub key_plan: Option<KeyPlan>,
}

impl LeafContext {
    /// The context of a class.
    pub fn new(ids: IdFunctions, schema: &ClassSchema) -> Self {
        Self { ids, key_plan: KeyPlan::new(schema) }
    }
}

/// An arena that stores byte strings contiguously.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Packed {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Packed {
    /// Creates an arena with capacity for `items` items of `bytes` bytes in total.
    pub fn with_capacity(items: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(items) }
    }

    /// Appends an item.
    #[inline]
    pub fn push(&mut self, item: &[u8]) {
        self.bytes.extend_from_slice(item);
        self.ends.push(self.bytes.len());
    }

    /// Appends consecutive items of another arena with one copy.
    fn extend_from(&mut self, other: &Self, items: Range<usize>) {
        let start = items.start.checked_sub(1).and_then(|before| other.ends.get(before)).copied().unwrap_or(0);
        let (ends, offset) = (other.ends.get(items).unwrap_or_default(), self.bytes.len());
        let end = ends.last().copied().unwrap_or(start);
        self.bytes.extend_from_slice(other.bytes.get(start..end).unwrap_or_default());
        self.ends.extend(ends.iter().map(|end| end - start + offset));
    }

    /// The item at a position; empty beyond the end.
    #[inline]
    pub fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends.get(at - 1).copied().unwrap_or(0) };
        let end = self.ends.get(at).copied().unwrap_or(start);
        self.bytes.get(start..end).unwrap_or_default()
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no items.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The total size of all items in bytes.
    pub fn total_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Removes all items and keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// All items in order.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.get(at))
    }
}

/// A complete, validated leaf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaf {
    keys: Packed,
    digests: Vec<RecordDigest>,
    records: Packed,
}

impl Leaf {
    /// Creates an empty leaf with capacity for this many records, key bytes and record bytes.
    pub fn with_capacity(records: usize, key_bytes: usize, record_bytes: usize) -> Self {
        Self {
            keys: Packed::with_capacity(records, key_bytes),
            digests: Vec::with_capacity(records),
            records: Packed::with_capacity(records, record_bytes),
        }
    }

    /// Appends a record whose key and digest the caller has computed. Keys must ascend.
    #[inline]
    pub fn push(&mut self, key: &[u8], digest: RecordDigest, record: &[u8]) {
        self.keys.push(key);
        self.digests.push(digest);
        self.records.push(record);
    }

    /// Appends consecutive records of another leaf. Keys must ascend.
    pub(super) fn extend_from(&mut self, other: &Self, records: Range<usize>) {
        self.keys.extend_from(&other.keys, records.clone());
        self.records.extend_from(&other.records, records.clone());
        self.digests.extend_from_slice(other.digests.get(records).unwrap_or_default());
    }

    /// Removes all records and keeps the memory.
    pub fn clear(&mut self) {
        self.keys.clear();
        self.digests.clear();
        self.records.clear();
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.digests.len()
    }

    /// Whether the leaf has no records.
    pub fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }

    /// The key of a record.
    #[inline]
    pub fn key(&self, at: usize) -> &[u8] {
        self.keys.get(at)
    }

    /// The digest of a record.
    #[inline]
    pub fn digest(&self, at: usize) -> Option<RecordDigest> {
        self.digests.get(at).copied()
    }

    /// The bytes of a record.
    #[inline]
    pub fn record(&self, at: usize) -> &[u8] {
        self.records.get(at)
    }

    /// Creates an empty leaf with slightly more capacity than this leaf uses.
    pub(super) fn empty_with_similar_capacity(&self) -> Self {
        let more = |bytes: usize| bytes + bytes / 16 + 64;
        Self::with_capacity(more(self.len()), more(self.keys.total_bytes()), more(self.record_bytes()))
    }

    /// The total size of all records in bytes.
    pub fn record_bytes(&self) -> usize {
        self.records.total_bytes()
    }

    /// Rejects a leaf with more records or bytes than a writer can produce.
    pub(super) fn check_bounds(&self) -> Result<(), Malformed> {
        let fits = self.len() <= LEAF_RECORDS_MAX && self.record_bytes() <= LEAF_RECORD_BYTES_MAX;
        if fits { Ok(()) } else { Err(Malformed::new("leaf: more than a leaf can hold")) }
    }

    /// The position of a key.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            match self.key(middle).cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Computes the leaf's id from its keys and record digests.
    pub fn id(&self, ids: &IdFunctions) -> LeafId {
        leaf_id(ids, self.keys.iter().zip(self.digests.iter().copied()))
    }

    /// Appends the full form.
    pub fn put_full(
        &self,
        context: &LeafContext,
        writer: &mut BlockWriter,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        put_varint(out, 0);
        put_varint(out, self.first_ordinal(context));
        for record in self.records.iter() {
            writer.push(record)?;
        }
        writer.finish(out);
        Ok(())
    }

    /// Reads a full form and recomputes its keys and digests.
    pub fn read_full(context: &LeafContext, body: &[u8]) -> Result<Self, KeyError> {
        let mut reader = Reader::new(body, "full leaf");
        if reader.varint()? != 0 {
            return Err(reader.malformed().into());
        }
        let first_ordinal = reader.varint()?;
        let records = block_records(&reader)?;
        // Reserve extra space: decoded records are larger than their columnar block, because each decoded cell has its
        // own header.
        let room = Leaf::with_capacity(records, records * KEY_BYTES_USUAL, body.len() + body.len() / 4);
        let mut builder = LeafBuilder::new(context, first_ordinal, room);
        let mut failed = None;
        read_block(&mut reader, |record| {
            builder.push_new(record).map_err(|error| {
                failed = Some(error);
                Malformed::new("full leaf: record")
            })
        })
        .map_err(|malformed| failed.unwrap_or(KeyError::Malformed(malformed)))?;
        reader.finish()?;
        Ok(builder.finish()?)
    }

    /// The ordinal of the leaf's first record. A keyless class numbers identical records with ordinals, to give each a
    /// distinct key. Returns 0 if the class has a key.
    pub(super) fn first_ordinal(&self, context: &LeafContext) -> u64 {
        if context.key_plan.is_some() {
            return 0;
        }
        self.key(0).last_chunk::<4>().map_or(0, |bytes| u64::from(u32::from_be_bytes(*bytes)))
    }
}

/// Calls `take` with the byte range of each column's values in `body`, a leaf's full form. The ranges are offsets into
/// an enclosing buffer, in which `body` begins at `start`.
pub(crate) fn column_values(body: &[u8], start: usize, take: impl FnMut(Range<usize>)) -> Result<(), Malformed> {
    let mut reader = Reader::new(body, "full leaf");
    let (_generation, _first_ordinal) = (reader.varint()?, reader.varint()?);
    value_ranges(&mut reader, start + body.len(), take)
}

/// The id of a leaf from its ordered (key, digest) pairs.
pub fn leaf_id<'a>(ids: &IdFunctions, pairs: impl Iterator<Item = (&'a [u8], RecordDigest)>) -> LeafId {
    let mut message = Vec::with_capacity(pairs.size_hint().0 * (1 + KEY_BYTES_USUAL + RecordDigest::LEN));
    for (key, digest) in pairs {
        put_bytes(&mut message, key);
        message.extend_from_slice(digest.as_bytes());
    }
    LeafId(ids.leaf.digest(&message))
}

/// Builds a leaf from records in key order, and validates it.
pub(super) struct LeafBuilder<'a> {
    context: &'a LeafContext,
    leaf: Leaf,
    key: Vec<u8>,
    next_ordinal: u64,
}

impl<'a> LeafBuilder<'a> {
    /// Creates a builder that adds records to `room`, which must be an empty, preallocated leaf.
    pub(super) fn new(context: &'a LeafContext, first_ordinal: u64, room: Leaf) -> Self {
        Self { context, leaf: room, key: Vec::new(), next_ordinal: first_ordinal }
    }

    /// Appends a record and computes its digest.
    pub(super) fn push_new(&mut self, record: &[u8]) -> Result<(), KeyError> {
        let digest = self.context.ids.record(record);
        self.push_digested(record, digest)
    }

    /// Appends a record whose digest is already computed.
    pub(super) fn push_digested(&mut self, record: &[u8], digest: RecordDigest) -> Result<(), KeyError> {
        self.key.clear();
        if let Some(plan) = &self.context.key_plan {
            plan.key_of(record, &mut self.key)?;
        } else {
            if !self.leaf.is_empty() && self.leaf.digests.last() != Some(&digest) {
                self.next_ordinal = 0;
            }
            let ordinal = u32::try_from(self.next_ordinal).map_err(|_| Malformed::new("leaf: ordinal"))?;
            self.key.extend_from_slice(&keyless_key(digest, ordinal));
            self.next_ordinal += 1;
        }
        self.leaf.push(&self.key, digest, record);
        Ok(self.leaf.check_bounds()?)
    }

    pub(super) fn finish(self) -> Result<Leaf, Malformed> {
        let ascending = (1..self.leaf.len()).all(|at| self.leaf.key(at - 1) < self.leaf.key(at));
        if ascending { Ok(self.leaf) } else { Err(Malformed::new("leaf: keys do not ascend")) }
    }
}
