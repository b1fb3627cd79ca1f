//! Splits a byte stream into checksummed volumes of a fixed size, and reads it back.
//!
//! ```text
//!   volume = header (64) ‖ a part of the stream ‖ checksum (32)
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::MerkleRoot;
use strongroom_core::merkle::{MerkleHasher, labelled_hash};
use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_platform::disk::{Disk, DiskError, DiskFile};

/// The ending of a volume's file name.
pub(super) const SUFFIX: &str = ".srvol";
/// The smallest volume size.
pub const VOLUME_BYTES_MIN: u64 = 16 << 10;
/// File names have five digits for the number.
pub const VOLUMES_MAX: u64 = 99_999;
pub(super) const HEADER_BYTES: usize = 64;
const CHECKSUM_BYTES: u64 = 32;
const OVERHEAD_BYTES: u64 = HEADER_BYTES as u64 + CHECKSUM_BYTES;
const MAGIC: &[u8; 8] = b"SRBUNDLE";
const VERSION: u32 = 1;
/// Checksums use SHA-256, which every build may use.
const HASH: CipherSuite = CipherSuite::Fips;
const READ_BYTES: u64 = 1 << 20;

/// Identifies a bundle. Later bundles sort after earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BundleId {
    /// The creation time, in microseconds since the Unix epoch.
    pub created_us: i64,
    /// Distinguishes bundles with the same creation time.
    pub random: u32,
}

impl BundleId {
    /// When the bundle was created.
    pub const fn created(self) -> WallTime {
        WallTime(self.created_us)
    }
}

impl fmt::Display for BundleId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = jiff::Timestamp::from_microsecond(self.created_us).unwrap_or_default();
        write!(out, "{}-{:08x}", time.strftime("%Y%m%dT%H%M%SZ"), self.random)
    }
}

/// What every volume states about its bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The bundle's id.
    pub bundle: BundleId,
    /// The size of each volume but the last.
    pub volume_bytes: u64,
    /// The length of the stream across all volumes.
    pub stream_bytes: u64,
    /// The length of the index, with which the stream begins.
    pub index_bytes: u64,
}

/// Why a file's header can't be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BadHeader {
    /// The header is corrupt, or the file is not a volume.
    Damaged,
    /// The format version is not supported.
    Version(u32),
}

impl Layout {
    const fn capacity(&self) -> u64 {
        self.volume_bytes - OVERHEAD_BYTES
    }

    /// The number of volumes.
    pub const fn count(&self) -> u64 {
        self.stream_bytes.div_ceil(self.capacity())
    }

    /// The volume numbers, which start at 1.
    pub const fn numbers(&self) -> RangeInclusive<u64> {
        1..=self.count()
    }

    /// The volumes that hold a range of the stream.
    pub(crate) const fn spanned(&self, offset: u64, bytes: u64) -> RangeInclusive<u64> {
        offset / self.capacity() + 1..=offset.saturating_add(bytes).div_ceil(self.capacity())
    }

    fn payload_bytes(&self, number: u64) -> u64 {
        (self.stream_bytes - (number - 1) * self.capacity()).min(self.capacity())
    }

    /// The size of a volume's file, including its header and checksum.
    pub fn file_bytes(&self, number: u64) -> u64 {
        self.payload_bytes(number).saturating_add(OVERHEAD_BYTES)
    }

    /// The file name of a volume.
    pub fn file_name(&self, number: u64) -> String {
        format!("{}-{number:05}{SUFFIX}", self.bundle)
    }

    fn header(&self, number: u64) -> Vec<u8> {
        let mut header = MAGIC.to_vec();
        header.extend(VERSION.to_be_bytes());
        header.extend(self.bundle.created_us.to_be_bytes());
        header.extend(self.bundle.random.to_be_bytes());
        for field in [number, self.volume_bytes, self.stream_bytes, self.index_bytes] {
            header.extend(field.to_be_bytes());
        }
        header.extend(labelled_hash(HASH, "bundle volume", &header).iter().take(8));
        header
    }

    /// The layout and the volume's number.
    pub(crate) fn parse(header: &[u8; HEADER_BYTES]) -> Result<(Self, u64), BadHeader> {
        fn at<const N: usize>(header: &[u8], offset: usize) -> [u8; N] {
            header.get(offset..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
        }
        let (fields, checksum) = header.split_at(HEADER_BYTES - 8);
        if !header.starts_with(MAGIC) || !labelled_hash(HASH, "bundle volume", fields).starts_with(checksum) {
            return Err(BadHeader::Damaged);
        }
        let version = u32::from_be_bytes(at(header, 8));
        if version != VERSION {
            return Err(BadHeader::Version(version));
        }
        let bundle =
            BundleId { created_us: i64::from_be_bytes(at(header, 12)), random: u32::from_be_bytes(at(header, 20)) };
        let [number, volume_bytes, stream_bytes, index_bytes] =
            [24, 32, 40, 48].map(|offset| u64::from_be_bytes(at(header, offset)));
        let layout = Self { bundle, volume_bytes, stream_bytes, index_bytes };
        let is_valid = volume_bytes >= VOLUME_BYTES_MIN
            && index_bytes <= stream_bytes
            && layout.count() <= VOLUMES_MAX
            && layout.numbers().contains(&number);
        if is_valid { Ok((layout, number)) } else { Err(BadHeader::Damaged) }
    }
}

/// Writes volumes under temporary names. Dropped before [`Self::finish`], it removes them.
pub struct VolumeWriter {
    disk: Arc<dyn Disk>,
    layout: Layout,
    /// The volumes that were begun and are not published.
    begun: u64,
    /// The open volume, with the number of bytes that it still takes.
    open: Option<(Box<dyn DiskFile>, MerkleHasher, u64)>,
}

impl VolumeWriter {
    /// A writer that creates volumes at the root of `disk`.
    pub const fn new(disk: Arc<dyn Disk>, layout: Layout) -> Self {
        Self { disk, layout, begun: 0, open: None }
    }

    fn temporary(&self, number: u64) -> String {
        format!(".{}.tmp", self.layout.file_name(number))
    }

    /// Appends to the stream, whose length the layout has fixed.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), DiskError> {
        while !bytes.is_empty() {
            let (mut file, mut hasher, left) = self.open.take().map_or_else(|| self.begin(), Ok)?;
            let (part, rest) = bytes.split_at(bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
            file.write_all(part)?;
            hasher.update(part);
            bytes = rest;
            if left > part.len() as u64 {
                self.open = Some((file, hasher, left - part.len() as u64));
            } else {
                file.write_all(hasher.finish().as_bytes())?;
                file.sync()?;
            }
        }
        Ok(())
    }

    fn begin(&mut self) -> Result<(Box<dyn DiskFile>, MerkleHasher, u64), DiskError> {
        self.begun += 1;
        let (mut file, header) = (self.disk.create_new(&self.temporary(self.begun))?, self.layout.header(self.begun));
        let mut hasher = MerkleHasher::new(HASH);
        file.write_all(&header)?;
        hasher.update(&header);
        Ok((file, hasher, self.layout.payload_bytes(self.begun)))
    }

    /// Publishes the volumes. The first comes last, so that an unfinished bundle has no index and can't become a base.
    pub fn finish(mut self) -> Result<(), DiskError> {
        while self.begun > 0 {
            self.disk.rename_no_replace(&self.temporary(self.begun), &self.layout.file_name(self.begun))?;
            self.begun -= 1;
            if self.begun <= 1 {
                self.disk.sync_dir("")?;
            }
        }
        Ok(())
    }
}

impl Drop for VolumeWriter {
    fn drop(&mut self) {
        for number in 1..=self.begun {
            drop(self.disk.remove(&self.temporary(number)));
        }
    }
}

/// The volumes of one bundle that were found.
pub struct Volumes {
    /// The directory that holds the volumes.
    pub disk: Arc<dyn Disk>,
    /// The layout that their headers state.
    pub layout: Layout,
    /// File names by number.
    pub files: BTreeMap<u64, String>,
}

impl Volumes {
    /// Whether all volumes of a range of the stream are there.
    pub(crate) fn has(&self, offset: u64, bytes: u64) -> bool {
        self.layout.spanned(offset, bytes).all(|number| self.files.contains_key(&number))
    }

    /// Fills `bytes` from an offset in the stream, across volume boundaries.
    pub(crate) fn read_at(&self, mut offset: u64, mut bytes: &mut [u8]) -> Result<(), DiskError> {
        let capacity = self.layout.capacity();
        while !bytes.is_empty() {
            let (number, within) = (offset / capacity + 1, offset % capacity);
            let (part, rest) =
                bytes.split_at_mut(bytes.len().min(usize::try_from(capacity - within).unwrap_or(usize::MAX)));
            let name = self.files.get(&number).cloned().unwrap_or_else(|| self.layout.file_name(number));
            self.disk.open_read(&name)?.read_at(HEADER_BYTES as u64 + within, part)?;
            (offset, bytes) = (offset + part.len() as u64, rest);
        }
        Ok(())
    }

    /// Reads a volume to its end. Returns a sentence that names it if it is missing or damaged.
    pub fn check(&self, number: u64) -> Option<String> {
        let (name, problem) = match self.files.get(&number) {
            None => (self.layout.file_name(number), "is missing".to_owned()),
            Some(name) => {
                let problem = self.damage(name, number).unwrap_or_else(|error| Some(error.to_string()))?;
                (name.clone(), format!("is damaged: {problem}"))
            }
        };
        Some(format!("volume {number} of {}, {}, {problem}", self.layout.count(), text::shown(&name)))
    }

    fn damage(&self, name: &str, number: u64) -> Result<Option<String>, DiskError> {
        let (file, expected) = (self.disk.open_read(name)?, self.layout.file_bytes(number));
        let found = file.len()?;
        if found != expected {
            return Ok(Some(format!("it has {found} bytes instead of {expected}")));
        }
        let (mut hasher, mut buffer, mut offset) = (MerkleHasher::new(HASH), Vec::new(), 0);
        let end = expected - CHECKSUM_BYTES;
        while offset < end {
            buffer.resize(usize::try_from((end - offset).min(READ_BYTES)).unwrap_or_default(), 0);
            file.read_at(offset, &mut buffer)?;
            hasher.update(&buffer);
            offset += buffer.len() as u64;
        }
        let mut stored = MerkleRoot([0; 32]);
        file.read_at(end, &mut stored.0)?;
        Ok((hasher.finish() != stored).then(|| "its checksum does not match".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_platform::disk::SimDisk;

    use super::*;

    fn layout(stream_bytes: u64) -> Layout {
        let bundle = BundleId { created_us: 1_790_000_000_000_000, random: 0xabc };
        Layout { bundle, volume_bytes: VOLUME_BYTES_MIN, stream_bytes, index_bytes: 1 }
    }

    #[test]
    fn a_stream_is_read_back_across_the_ends_of_volumes() {
        let capacity = layout(1).capacity();
        for (length, count) in [(1, 1), (capacity, 1), (capacity + 1, 2), (3 * capacity, 3)] {
            let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
            let (layout, stream) = (layout(length), (0..=250).cycle().take(length.try_into().unwrap()));
            let (stream, mut writer): (Vec<u8>, _) = (stream.collect(), VolumeWriter::new(Arc::clone(&disk), layout));
            stream.chunks(7_000).for_each(|part| writer.write(part).unwrap());
            writer.finish().unwrap();
            assert_eq!(disk.file_names("").unwrap().len(), count);
            let volumes =
                Volumes { disk, layout, files: layout.numbers().map(|it| (it, layout.file_name(it))).collect() };
            let mut read = vec![0; stream.len()];
            volumes.read_at(0, &mut read).unwrap();
            assert_eq!(read, stream);
            assert_eq!(layout.numbers().find_map(|number| volumes.check(number)), None);
        }
    }

    #[test]
    fn an_unfinished_bundle_leaves_no_file() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        VolumeWriter::new(Arc::clone(&disk), layout(50_000)).write(&vec![0; 40_000]).unwrap();
        assert_eq!(disk.file_names("").unwrap(), [""; 0]);
    }

    #[test]
    fn every_changed_byte_of_a_header_and_every_impossible_layout_is_refused() {
        let parse = |header: Vec<u8>| Layout::parse(&header.try_into().unwrap());
        assert_eq!(parse(layout(50_000).header(2)), Ok((layout(50_000), 2)));
        for at in 0..HEADER_BYTES {
            let mut header = layout(50_000).header(2);
            header[at] ^= 1;
            assert_eq!(parse(header), Err(BadHeader::Damaged), "byte {at}");
        }
        let tiny = Layout { volume_bytes: OVERHEAD_BYTES, ..layout(1) };
        for header in [layout(1).header(0), layout(1).header(2), layout(u64::MAX).header(1), tiny.header(1)] {
            assert_eq!(parse(header), Err(BadHeader::Damaged));
        }
    }
}
