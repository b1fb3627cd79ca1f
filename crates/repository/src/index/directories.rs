//! Reads the directories of many packs. A batch takes two round trips where the backend can prefetch.

use strongroom_core::frame::Decompressor;
use strongroom_core::pack::{Directory, PackError, PackHeader, PackReader, Trailer};
use strongroom_core::seal::OpensDataKeys;

use crate::backend::{ReadRequest, RepositoryReader, StoredPack};
use crate::reader::{PackFile, PackFileError};

/// The most packs that are read together.
const BATCH_PACKS: usize = 2_048;

/// The most memory that the footers of a batch can take.
const BATCH_BYTES_MAX: u64 = 64 << 20;

/// The bytes that are prefetched from the end of a pack. They hold its trailer under every profile.
const END_BYTES: u64 = 256;

/// A larger footer is read on its own.
const FOOTER_BYTES_MAX: u64 = 256 << 10;

/// What the index stores of a pack.
pub(super) struct PackContents {
    pub(super) header: PackHeader,
    pub(super) bytes: u64,
    pub(super) directory: Directory,
}

/// A pack whose header and trailer have been read.
struct LocatedFooter {
    header: PackHeader,
    reader: PackReader,
    trailer: Trailer,
}

/// Splits packs into batches. Those of small increments form larger batches, since a footer is smaller than its pack.
pub(super) fn batches(mut packs: &[StoredPack]) -> impl Iterator<Item = &[StoredPack]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = packs.iter().take(BATCH_PACKS).take_while(|pack| {
            bytes += pack.bytes.min(FOOTER_BYTES_MAX);
            bytes <= BATCH_BYTES_MAX
        });
        let (batch, rest) = packs.split_at(fitting.count());
        packs = rest;
        (!batch.is_empty()).then_some(batch)
    })
}

/// Yields the contents of each pack of a batch, in order.
pub(super) fn read_batch<'a>(
    backend: &'a dyn RepositoryReader,
    keys: &'a dyn OpensDataKeys,
    packs: &'a [StoredPack],
) -> impl Iterator<Item = Result<PackContents, PackFileError>> + 'a {
    let ends = |it: StoredPack| {
        [range(it, 0, PackHeader::LEN_MAX as u64), range(it, it.bytes.saturating_sub(END_BYTES), END_BYTES)]
    };
    let mut ends = backend.prefetch(&packs.iter().copied().flat_map(ends).collect::<Vec<_>>()).into_iter();
    let locate = |stored: &StoredPack| {
        let (start, end) = (ends.next().flatten(), ends.next().flatten());
        locate_footer(*stored, &start?, &end?, keys)
    };
    let located: Vec<_> = packs.iter().map(locate).collect();
    let requests = packs.iter().zip(&located).filter_map(|(stored, located)| {
        located.as_ref().map(|it| range(*stored, it.trailer.footer_offset, it.trailer.footer_len))
    });
    let mut footers = backend.prefetch(&requests.collect::<Vec<_>>()).into_iter();
    packs.iter().zip(located).map(move |(stored, located)| {
        let prefetched = located.and_then(|located| Some((located, footers.next()??)));
        let mut decompressor = Decompressor::new().map_err(PackError::Compression)?;
        if let Some((LocatedFooter { header, reader, trailer }, footer)) = prefetched {
            let directory = reader.directory(&trailer, &footer, &mut decompressor)?;
            return Ok(PackContents { header, bytes: stored.bytes, directory });
        }
        let file = PackFile::open(backend, stored.pack, keys)?;
        let directory = file.directory(&mut decompressor)?;
        Ok(PackContents { header: file.header().clone(), bytes: file.bytes(), directory })
    })
}

/// A range of a pack, up to its end.
fn range(StoredPack { pack, bytes }: StoredPack, offset: u64, len: u64) -> ReadRequest {
    let len = u32::try_from(bytes.saturating_sub(offset).min(len)).unwrap_or(u32::MAX);
    ReadRequest::PackRange { pack, offset, len }
}

/// `None` for a damaged pack, whose error comes from [`PackFile`].
fn locate_footer(stored: StoredPack, start: &[u8], end: &[u8], keys: &dyn OpensDataKeys) -> Option<LocatedFooter> {
    let header = PackHeader::parse(start).ok().filter(|header| header.identity.pack == stored.pack)?;
    let reader = header.open(keys).ok()?;
    let trailer = reader.trailer(stored.bytes, end).ok().filter(|it| it.footer_len <= FOOTER_BYTES_MAX)?;
    Some(LocatedFooter { header, reader, trailer })
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::PackId;

    use super::*;

    #[test]
    fn a_batch_is_bounded_by_count_and_by_memory() {
        let lengths = |count, bytes| {
            let packs = vec![StoredPack { pack: PackId([1; PackId::LEN]), bytes }; count];
            batches(&packs).map(<[_]>::len).collect::<Vec<_>>()
        };
        assert_eq!(lengths(4_000, 500), [2_048, 1_952]);
        assert_eq!(lengths(300, 1 << 30), [256, 44]);
        assert!(lengths(0, 500).is_empty());
    }
}
