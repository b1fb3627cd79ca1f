//! The index entry of a leaf: one short token per record, and enough to reuse the leaf without reading it.
//!
//! ```text
//! leaf   = 0x7f  lineage  varint(length) first key  varint(records)  varint(record bytes)  varint(n) border{n}  token*
//! border = varint(position)  hash (8)
//! token  = 0x00  digest (12)  |  varint(1 + Δ location)  varint(Δ high half)  varint(Δ low half)  digest (8)
//! ```
//!
//! Δ is the zigzag difference from the preceding row version. No [`LeafEntry`] of an earlier release starts with 0x7f.

use strongroom_connector::changes::RowVersion;
use strongroom_core::codec::{Malformed, Reader, put_bytes, put_varint, unzigzag, zigzag};
use strongroom_core::id::RecordDigest;
use strongroom_core::limits::LEAF_RECORDS_MAX;
use strongroom_core::tree::leaf::Leaf;
use strongroom_core::tree::lineage::Lineage;
use strongroom_core::tree::params::PartId;

use super::entry::{LeafEntry, put_lineage, read_lineage};

const MARKER: u8 = 0x7f;

/// Identifies a record by a prefix of its digest and, where the source has one, its row version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    digest: u64,
    /// 32 more bits of the digest, or the version's location.
    suffix: u32,
    revision: Option<u64>,
}

impl Token {
    #[inline]
    pub(crate) fn new(digest: RecordDigest, version: Option<RowVersion>) -> Self {
        let suffix = digest.0.last_chunk().copied().map_or(0, u32::from_be_bytes);
        Self {
            digest: digest.0.first_chunk().copied().map_or(0, u64::from_be_bytes),
            suffix: version.map_or(suffix, |it| it.location),
            revision: version.map(|it| it.revision),
        }
    }

    #[inline]
    pub(crate) fn version(self) -> Option<RowVersion> {
        self.revision.map(|revision| RowVersion { location: self.suffix, revision })
    }

    /// The token as a key of a hash table. The first word is uniformly distributed, also among equal records.
    #[inline]
    pub(crate) fn words(self) -> [u32; 3] {
        let [high, low] = halves(self.digest ^ self.revision.unwrap_or(0).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        [high ^ self.suffix.wrapping_mul(0x85eb_ca6b), low, self.suffix]
    }
}

#[expect(clippy::cast_possible_truncation, reason = "splits the number")]
const fn halves(number: u64) -> [u32; 2] {
    [(number >> 32) as u32, number as u32]
}

/// What the index stores of a leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexedLeaf {
    pub lineage: Lineage,
    pub first_key: Vec<u8>,
    pub records: usize,
    pub record_bytes: u64,
    /// The entry of an earlier release from which this one was converted. It has neither borders nor a size.
    pub legacy: Option<LeafEntry>,
    borders: Vec<(usize, u64)>,
    tokens: Vec<u8>,
}

impl IndexedLeaf {
    /// The entry for a leaf whose records have these tokens and border hashes.
    pub(crate) fn new(lineage: Lineage, leaf: &Leaf, tokens: &[Token], hashes: &[u64]) -> Self {
        Self {
            lineage,
            first_key: leaf.key(0).to_vec(),
            records: leaf.len(),
            record_bytes: leaf.record_bytes() as u64,
            legacy: None,
            borders: possible_borders(hashes),
            tokens: encode_tokens(tokens),
        }
    }

    fn of_legacy(entry: LeafEntry) -> Self {
        let tokens: Vec<Token> = entry.digests.iter().map(|digest| Token::new(*digest, None)).collect();
        Self {
            lineage: entry.lineage.clone(),
            first_key: entry.keys.get(0).to_vec(),
            records: tokens.len(),
            record_bytes: 0,
            legacy: Some(entry),
            borders: Vec::new(),
            tokens: encode_tokens(&tokens),
        }
    }

    pub(crate) fn id(&self) -> Result<PartId, Malformed> {
        self.lineage.id().ok_or(Malformed::new("index leaf"))
    }

    /// One hash per record that leads to the same borders as its true hash, whatever precedes and follows the leaf.
    pub(crate) fn border_hashes(&self) -> impl Iterator<Item = u64> {
        let mut borders = self.borders.iter().peekable();
        (0..self.records).map(move |at| borders.next_if(|it| it.0 == at).map_or(u64::MAX, |it| it.1))
    }

    pub(crate) fn tokens(&self) -> Result<Vec<Token>, Malformed> {
        let mut reader = Reader::new(&self.tokens, "index tokens");
        let mut tokens = Vec::with_capacity(self.records);
        let add = |base: u32, delta| base.wrapping_add(halves(unzigzag(delta).cast_unsigned())[1]);
        let [mut location, mut high, mut low] = [0; 3];
        for _ in 0..self.records {
            let Some(delta) = reader.varint()?.checked_sub(1) else {
                tokens.push(Token { digest: reader.u64()?, suffix: reader.u32()?, revision: None });
                continue;
            };
            [location, high, low] = [add(location, delta), add(high, reader.varint()?), add(low, reader.varint()?)];
            let revision = Some(u64::from(high) << 32 | u64::from(low));
            tokens.push(Token { digest: reader.u64()?, suffix: location, revision });
        }
        reader.finish()?;
        Ok(tokens)
    }

    /// The location of the first record, if it has a version.
    pub(crate) fn first_location(&self) -> Option<u32> {
        u32::try_from(unzigzag(Reader::new(&self.tokens, "index tokens").varint().ok()?.checked_sub(1)?)).ok()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(512 + self.tokens.len());
        out.push(MARKER);
        put_lineage(&mut out, &self.lineage);
        put_bytes(&mut out, &self.first_key);
        for number in [self.records as u64, self.record_bytes, self.borders.len() as u64] {
            put_varint(&mut out, number);
        }
        for (at, hash) in &self.borders {
            put_varint(&mut out, *at as u64);
            out.extend_from_slice(&hash.to_be_bytes());
        }
        out.extend_from_slice(&self.tokens);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let Some(bytes) = bytes.strip_prefix(&[MARKER]) else { return LeafEntry::decode(bytes).map(Self::of_legacy) };
        let mut reader = Reader::new(bytes, "index leaf");
        let (lineage, first_key) = (read_lineage(&mut reader)?, reader.bytes()?.to_vec());
        let (records, record_bytes) = (reader.bounded(LEAF_RECORDS_MAX as u64)?, reader.varint()?);
        let borders = (0..reader.bounded(records as u64)?)
            .map(|_| Ok((reader.bounded(records as u64)?, reader.u64()?)))
            .collect::<Result<_, Malformed>>()?;
        Ok(Self { lineage, first_key, records, record_bytes, legacy: None, borders, tokens: reader.rest().to_vec() })
    }
}

fn encode_tokens(tokens: &[Token]) -> Vec<u8> {
    let mut out = Vec::with_capacity(tokens.len() * 16);
    let delta = |new: u32, old: u32| zigzag(i64::from(new) - i64::from(old));
    let mut last = [0; 3];
    for token in tokens {
        if let Some([high, low]) = token.revision.map(halves) {
            for number in [1 + delta(token.suffix, last[0]), delta(high, last[1]), delta(low, last[2])] {
                put_varint(&mut out, number);
            }
            out.extend_from_slice(&token.digest.to_be_bytes());
            last = [token.suffix, high, low];
        } else {
            out.push(0);
            out.extend_from_slice(&token.digest.to_be_bytes());
            out.extend_from_slice(&token.suffix.to_be_bytes());
        }
    }
    out
}

/// The records at which a border can fall, about a dozen, with their hashes.
///
/// A border is the minimum of a window that is longer than half of any leaf. Where the window overlaps a leaf, it thus
/// includes the leaf's start, middle or end, and its minimum is a running minimum from that point.
fn possible_borders(hashes: &[u64]) -> Vec<(usize, u64)> {
    fn running_minima(items: impl Iterator<Item = (usize, u64)>) -> impl Iterator<Item = (usize, u64)> {
        let mut least = u64::MAX;
        items.filter(move |(_, hash)| {
            least = least.min(*hash);
            least == *hash
        })
    }
    let (all, middle) = (|| hashes.iter().copied().enumerate(), hashes.len() / 2);
    let mut found: Vec<_> = running_minima(all()).collect();
    found.extend(running_minima(all().rev()));
    found.extend(running_minima(all().skip(middle)));
    found.extend(running_minima(all().take(middle).rev()));
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use strongroom_core::tree::cutter::Cutter;

    use super::*;

    fn entry(tokens: &[Token], hashes: &[u64]) -> IndexedLeaf {
        let mut leaf = Leaf::default();
        for _ in hashes {
            leaf.push(b"key", RecordDigest([0; 16]), b"record");
        }
        IndexedLeaf::new(Lineage::full(PartId([1; 32])), &leaf, tokens, hashes)
    }

    proptest! {
        #[test]
        fn tokens_round_trip(rows in prop::collection::vec(any::<([u8; 16], Option<(u32, u64)>)>(), 1..20)) {
            let version = |(location, revision)| RowVersion { location, revision };
            let tokens: Vec<_> = rows.iter().map(|it| Token::new(RecordDigest(it.0), it.1.map(version))).collect();
            let leaf = IndexedLeaf::decode(&entry(&tokens, &vec![7; rows.len()]).encode()).unwrap();
            prop_assert_eq!(leaf.first_location(), rows[0].1.map(|it| it.0));
            prop_assert_eq!(leaf.tokens().unwrap(), tokens);
        }

        #[test]
        fn stored_hashes_give_the_true_borders(hashes in prop::collection::vec(0..500_u64, 300), len in 1..=31_usize) {
            let cut = |hashes: &[u64]| {
                let mut cutter = Cutter::new(21);
                hashes.iter().filter_map(|hash| Some(cutter.push(*hash, ())?.len())).collect::<Vec<_>>()
            };
            let leaves: Vec<_> = hashes.chunks(len).map(|leaf| entry(&[], leaf)).collect();
            let stored: Vec<_> = leaves.iter().flat_map(IndexedLeaf::border_hashes).collect();
            prop_assert_eq!(cut(&stored), cut(&hashes));
        }
    }
}
