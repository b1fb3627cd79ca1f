//! Writes a pack from start to end.
//!
//! Call `begin` once, `append` any number of times, and then `finish`. Each call outputs bytes for the caller to store.
//!
//! The same key and nonce must never encrypt two plaintexts. Callers therefore can't supply the pack's encryption key:
//! `begin` generates it and `finish` drops it. If the output is lost, the writer and its key are dropped too.

use zeroize::Zeroizing;

use crate::digest::CipherSuite;
use crate::entropy::Entropy;
use crate::frame::{CompressedFrame, Compressor};
use crate::id::{MerkleRoot, PackId};
use crate::limits::{CHUNK_BYTES_MAX, PACK_BYTES_TARGET, PACK_OBJECTS_MAX};
use crate::merkle::MerkleHasher;
use crate::seal::{Aead, OpeningKey, Recipient, WrappedKey, aead_overhead, new_data_key};

use super::directory::Directory;
use super::header::{PackHeader, PackIdentity};
use super::{PackError, Part, ROOT_LEN, padded_len};

/// The zstd level for pack footers. A footer consists mostly of random id prefixes, so a higher level gains little.
const FOOTER_LEVEL: i32 = 3;

/// The plaintext of a trailer: offset and length of the footer, length of the padding.
pub(super) const TRAILER_PLAIN_LEN: usize = 24;

/// The space that a pack keeps free for one frame with the largest chunk, the trailer and the encryption overhead.
const RESERVE_BYTES: u64 = CHUNK_BYTES_MAX as u64 + 1024;

/// The number of a frame in its pack, counted from zero.
pub type FrameNumber = u32;

/// Writes one pack.
pub struct PackWriter {
    header: PackHeader,
    aead: Aead,
    key: Zeroizing<[u8; 32]>,
    hasher: MerkleHasher,
    directory: Directory,
}

/// The metadata of a finished pack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedPack {
    /// The pack's id.
    pub pack: PackId,
    /// The size of the pack file.
    pub bytes: u64,
    /// The Merkle root of the pack's ciphertext.
    pub root: MerkleRoot,
    /// The pack's header. An index stores a copy, so that the data key can be unwrapped without reading the pack file.
    pub header: PackHeader,
    /// The list of the pack's frames and objects.
    pub directory: Directory,
}

impl PackWriter {
    /// Starts a pack: generates and wraps its data key, and appends the header to `out`.
    pub fn begin(
        identity: PackIdentity,
        recipient: Recipient<'_>,
        entropy: &dyn Entropy,
        out: &mut Vec<u8>,
    ) -> Result<Self, PackError> {
        let profile = identity.scope.profile;
        if recipient.profile() != profile {
            return Err(PackError::WrongProfile);
        }
        let key = new_data_key(entropy)?;
        let (kind, epoch, key_id) = recipient.address();
        let unwrapped = PackHeader::new(identity, WrappedKey { kind, epoch, key_id, bytes: Vec::new() });
        let wrapped = recipient.wrap(&unwrapped.clear_bytes(), &key, entropy)?;
        let header = PackHeader::new(identity, wrapped);
        let bytes = header.to_bytes();
        let mut hasher = MerkleHasher::new(profile);
        hasher.update(&bytes);
        out.extend_from_slice(&bytes);
        let directory = Directory::starting_at(bytes.len() as u64);
        Ok(Self { header, aead: Aead::new(profile, &key)?, key, hasher, directory })
    }

    /// The pack's id.
    pub const fn pack(&self) -> PackId {
        self.header.identity.pack
    }

    /// The pack's cipher suite.
    pub const fn profile(&self) -> CipherSuite {
        self.header.identity.scope.profile
    }

    /// The number of bytes written so far.
    pub const fn bytes(&self) -> u64 {
        self.directory.end()
    }

    /// Whether a new pack should be started, because one more frame could take the file past its target size.
    pub fn is_full(&self) -> bool {
        self.bytes() + self.directory.encoded_len_max() as u64 + RESERVE_BYTES > PACK_BYTES_TARGET
            || self.directory.objects().len() * 10 >= PACK_OBJECTS_MAX * 9
    }

    /// The key that decrypts this pack, so that this host can read the pack in its spool. The key never leaves the host
    /// unwrapped.
    pub fn opening_key(&self) -> OpeningKey {
        OpeningKey::from_bytes(*self.key)
    }

    /// Encrypts a frame, appends it to `out`, and returns its number.
    ///
    /// After an error the writer must be discarded, since the frame's number may already have been used as a nonce.
    pub fn append(&mut self, frame: &CompressedFrame, out: &mut Vec<u8>) -> Result<FrameNumber, PackError> {
        let sealed_len = frame.envelope.len() + aead_overhead(self.profile());
        let number = self.directory.push(frame, sealed_len)?;
        self.seal(Part::Frame(number), &frame.envelope, out)?;
        Ok(number)
    }

    /// Appends footer, padding, trailer and root to `out`, and ends the pack.
    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<SealedPack, PackError> {
        let overhead = aead_overhead(self.profile());
        let footer = Compressor::new()
            .and_then(|mut compressor| compressor.envelope(&self.directory.encode(), FOOTER_LEVEL))
            .map_err(PackError::Compression)?;
        let footer_offset = self.directory.end();
        let footer_len = (footer.len() + overhead) as u64;
        let after_padding = (overhead + TRAILER_PLAIN_LEN + ROOT_LEN) as u64;
        let least = footer_offset + footer_len + overhead as u64 + after_padding;
        let bytes = padded_len(least);
        let padding = bytes - least;
        self.seal(Part::Footer, &footer, out)?;
        let zeros = vec![0; usize::try_from(padding).map_err(|_| PackError::Full { what: "padding" })?];
        self.seal(Part::Padding, &zeros, out)?;
        let padding_len = padding + overhead as u64;
        let mut trailer = Vec::with_capacity(TRAILER_PLAIN_LEN);
        for number in [footer_offset, footer_len, padding_len] {
            trailer.extend_from_slice(&number.to_be_bytes());
        }
        self.seal(Part::Trailer, &trailer, out)?;
        let root = self.hasher.finish();
        out.extend_from_slice(&root.0);
        Ok(SealedPack { pack: self.header.identity.pack, bytes, root, header: self.header, directory: self.directory })
    }

    fn seal(&mut self, part: Part, plaintext: &[u8], out: &mut Vec<u8>) -> Result<(), PackError> {
        let start = out.len();
        self.aead.seal_append(part.number(), &self.header.identity.aad(part), plaintext, out)?;
        self.hasher.update(out.get(start..).unwrap_or_default());
        Ok(())
    }
}
