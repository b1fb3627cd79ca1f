//! Splits a blob into chunks, at boundaries that depend on its content and on a secret key.
//!
//! The algorithm is `FastCDC` (Xia et al., USENIX ATC 2016 and IEEE TPDS 2020). A rolling hash maps each byte through a
//! table of 256 words, the *gear table*. A chunk ends where that hash passes a test. The probability that a chunk ends
//! at a given byte depends on its length so far:
//!
//! ```text
//!   length        0 ─────── minimum ─────── target ─────── maximum (always ends)
//!   probability      never           2^-18          2^-14
//! ```
//!
//! Chunk lengths can identify a known file, so this version differs from the published one in using a key. The gear
//! table is derived from a 256-bit secret of the source. So is a mixing step that is applied to the hash before the
//! test. Chunk lengths are also stored encrypted, because attacks have recovered secret gear tables from visible
//! lengths. `docs/design/decisions/encryption.md#keyed-chunking` explains why this is a custom implementation.

use zeroize::Zeroize;

use crate::digest::{IdFunctions, KeyedHash};
use crate::limits::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CHUNK_BYTES_TARGET};

/// The number of leading zero bits that the rolling hash needs to end a chunk before the target length. It is two more
/// than log2 of the target, which makes short chunks rarer.
const BITS_BEFORE: u32 = CHUNK_BYTES_TARGET.ilog2() + 2;
/// The number of leading zero bits that the rolling hash needs to end a chunk after the target length. It is two fewer
/// than log2 of the target, which makes long chunks rarer.
const BITS_AFTER: u32 = CHUNK_BYTES_TARGET.ilog2() - 2;

/// Finds content-defined chunk boundaries, which also depend on a secret key of the source.
#[derive(Clone)]
pub struct Splitter {
    gear: Box<[u64; 256]>,
    whiten: u64,
    multiply: u64,
}

impl Splitter {
    /// Derives the splitter of a source.
    ///
    /// Word i of the rolling hash's `gear` table is the first eight bytes, big-endian, of the keyed hash of "gear" and
    /// the byte i. The two mixing words, `whiten` and `multiply`, are the first sixteen bytes of the keyed hash of
    /// "mix", with the second word made odd.
    pub fn new(ids: &IdFunctions) -> Self {
        let hash = KeyedHash::new(ids.profile(), ids.splitter_key());
        let mut gear = Box::new([0; 256]);
        for (byte, word) in (0..=u8::MAX).zip(gear.iter_mut()) {
            *word = first_word(&hash.digest(&[b'g', b'e', b'a', b'r', byte]));
        }
        let mix = hash.digest(b"mix");
        let (first, second) = mix.split_at(8);
        Self { gear, whiten: first_word(first), multiply: first_word(second) | 1 }
    }

    /// The length of the first chunk of `bytes`. The slice must have at least [`CHUNK_BYTES_MAX`] bytes or be the end
    /// of the content.
    pub fn first_chunk(&self, bytes: &[u8]) -> usize {
        let (min, target, max) = (CHUNK_BYTES_MIN as usize, CHUNK_BYTES_TARGET as usize, CHUNK_BYTES_MAX as usize);
        let end = bytes.len().min(max);
        let mut hash = 0;
        self.find(bytes, min..target.min(end), BITS_BEFORE, &mut hash)
            .or_else(|| self.find(bytes, target..end, BITS_AFTER, &mut hash))
            .unwrap_or(end)
    }

    /// Splits in-memory content into chunks.
    pub fn chunks<'c>(&self, mut content: &'c [u8]) -> impl Iterator<Item = &'c [u8]> {
        std::iter::from_fn(move || {
            let (chunk, rest) = content.split_at_checked(self.first_chunk(content))?;
            content = rest;
            (!chunk.is_empty()).then_some(chunk)
        })
    }

    #[inline]
    fn find(&self, bytes: &[u8], range: std::ops::Range<usize>, bits: u32, hash: &mut u64) -> Option<usize> {
        let start = range.start;
        for (at, byte) in bytes.get(range)?.iter().enumerate() {
            let word = self.gear.get(usize::from(*byte)).copied().unwrap_or_default();
            *hash = (*hash << 1).wrapping_add(word);
            if (*hash ^ self.whiten).wrapping_mul(self.multiply).leading_zeros() >= bits {
                return Some(start + at + 1);
            }
        }
        None
    }
}

impl Drop for Splitter {
    fn drop(&mut self) {
        self.gear.zeroize();
        self.whiten.zeroize();
        self.multiply.zeroize();
    }
}

fn first_word(bytes: &[u8]) -> u64 {
    bytes.iter().take(8).fold(0, |word, byte| word << 8 | u64::from(*byte))
}
