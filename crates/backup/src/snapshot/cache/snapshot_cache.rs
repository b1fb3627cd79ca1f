//! The local snapshot cache: the stored forms of the newest trees, encrypted under the host key.
//!
//! It is a set of packs with the same frames as those in the depot, encrypted separately for this host. It keeps every
//! form of each live delta chain, so it can supply the newest generation of a part and every base that a later
//! generation may use. Compaction drops the other forms.
//!
//! It also holds the values that records refer to, so a host can restore from it while no depot is reachable. Chunks of
//! long values are added only while the cache is small, because a host may lack the space for all of a source's
//! documents.
//!
//! A table in the index records the location of each form. If a form can't be read, the caller continues without it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_core::codec::Malformed;
use strongroom_core::entropy::Entropy;
use strongroom_core::frame::{CompressedFrame, Decompressor, Frame, ObjectKind};
use strongroom_core::id::{Hint, ObjectId, PackId};
use strongroom_core::pack::{FrameInfo, PackError, PackHeader, PackIdentity, PackReader, PackWriter};
use strongroom_core::seal::{HostKey, Recipient};
use strongroom_core::tree::reader::{Body, Form, PartSource};
use strongroom_platform::disk::{Disk, DiskError, DiskFile, DiskRead};

/// Bytes of an image up to which it takes chunks of long values.
pub(super) const CHUNKS_BELOW_BYTES: u64 = 2 << 30;

/// Decompressed frames kept at hand. A chain draws on few packs, and neighbouring parts on the same frames.
const FRAMES_CACHED: usize = 48;

const TABLE: &[u8] = b"image";
const PACKS: &[u8] = b"image packs";
const FACTS: &[u8] = b"image facts";
const SETTLED: &[u8] = b"settled bytes";

/// An image that can't be read or written. The remedy is always to do without.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotCacheError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A pack can't be written or read.
    #[error(transparent)]
    Pack(#[from] PackError),
    /// The table of places failed.
    #[error("the local snapshot cache's table can't be read or written")]
    Table(#[source] sled::Error),
    /// Compression failed for want of memory.
    #[error("compression failed")]
    Compression(#[source] std::io::Error),
    /// A place leads nowhere.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl From<sled::Error> for SnapshotCacheError {
    fn from(error: sled::Error) -> Self {
        Self::Table(error)
    }
}

/// One pack of the image, open.
struct OpenPack {
    file: Box<dyn DiskRead>,
    reader: PackReader,
    frames: Vec<FrameInfo>,
}

type FrameKey = (PackId, u32);

struct Cached {
    packs: BTreeMap<PackId, Arc<OpenPack>>,
    frames: VecDeque<(FrameKey, Arc<Frame>)>,
    decompressor: Decompressor,
}

/// The image of one source.
pub struct SnapshotCache {
    disk: Arc<dyn Disk>,
    dir: String,
    host: HostKey,
    table: sled::Tree,
    packs: sled::Tree,
    facts: sled::Tree,
    /// Packs that are readable although their snapshot is not committed.
    pending: Vec<PackId>,
    cached: Mutex<Cached>,
}

impl SnapshotCache {
    /// Opens the image that lies in a folder, with its table in the index.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        host: HostKey,
        index: &super::Index,
    ) -> Result<Self, SnapshotCacheError> {
        disk.create_dir_all(dir)?;
        let decompressor = Decompressor::new().map_err(SnapshotCacheError::Compression)?;
        let cached = Cached { packs: BTreeMap::new(), frames: VecDeque::new(), decompressor };
        Ok(Self {
            disk,
            dir: dir.to_owned(),
            host,
            table: index.tree(TABLE)?,
            packs: index.tree(PACKS)?,
            facts: index.tree(FACTS)?,
            pending: Vec::new(),
            cached: Mutex::new(cached),
        })
    }

    /// A second reader of the cache, which also sees the packs of an update that is not applied yet.
    pub(crate) fn including(
        &self,
        update: &SnapshotCacheUpdate,
        index: &super::Index,
    ) -> Result<Self, SnapshotCacheError> {
        let reader = Self::open(Arc::clone(&self.disk), &self.dir, self.host.clone(), index)?;
        Ok(Self { pending: update.packs.iter().map(|(pack, _)| *pack).collect(), ..reader })
    }

    /// Bytes of all packs of the image.
    pub fn bytes(&self) -> Result<u64, SnapshotCacheError> {
        let mut total = 0;
        for item in &self.packs {
            let (_, value) = item?;
            total += value.as_ref().try_into().map_or(0, u64::from_be_bytes);
        }
        Ok(total)
    }

    /// Bytes that the image had when it was last known to hold little that is dead.
    pub(super) fn settled_bytes(&self) -> Result<u64, SnapshotCacheError> {
        let stored = self.facts.get(SETTLED)?;
        Ok(stored.and_then(|bytes| bytes.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    fn settle(&self) -> Result<(), SnapshotCacheError> {
        self.facts.insert(SETTLED, &self.bytes()?.to_be_bytes())?;
        Ok(())
    }

    /// The packs that the image consists of.
    pub(super) fn packs(&self) -> Result<Vec<PackId>, SnapshotCacheError> {
        let ids = self.packs.iter().keys().map(|key| Ok(key?.as_ref().try_into().ok().map(PackId)));
        ids.filter_map(Result::transpose).collect()
    }

    /// Forms under a short name; the same as a reader sees.
    pub(super) fn committed_forms(&self, hint: Hint, inner: bool) -> Result<Vec<Form>, SnapshotCacheError> {
        let places = self.places(hint, inner)?;
        places.iter().filter_map(|place| self.form(place, inner).transpose()).collect()
    }

    /// Whether anything lies here under the short name of an object.
    pub fn may_hold(&self, id: &ObjectId) -> Result<bool, SnapshotCacheError> {
        Ok(!self.places(id.hint(), false)?.is_empty())
    }

    /// What lies here under the short name of a blob or a chunk, each with its kind, and once however often it was stored.
    pub(super) fn committed_values(&self, id: &ObjectId) -> Result<Vec<(ObjectKind, Body)>, SnapshotCacheError> {
        let mut found: Vec<(ObjectKind, Body)> = Vec::new();
        for place in self.places(id.hint(), false)? {
            let frame = self.frame((place.pack, place.frame))?;
            let kind = frame.object(place.slot).map(|object| object.kind);
            if let Some(kind) = kind.filter(|kind| kind.fits(id)) {
                let body = Body::new(frame, place.slot);
                if !found.iter().any(|(other, known)| *other == kind && **known == *body) {
                    found.push((kind, body));
                }
            }
        }
        Ok(found)
    }

    /// Puts the packs of an update in the place of others, and forgets where those held what.
    pub(super) fn replace(&self, old: &[PackId], update: &SnapshotCacheUpdate) -> Result<(), SnapshotCacheError> {
        let mut batch = sled::Batch::default();
        for pack in old {
            batch.remove(pack.as_bytes());
        }
        for (pack, bytes) in &update.packs {
            batch.insert(pack.as_bytes(), &bytes.to_be_bytes());
        }
        self.packs.apply_batch(batch)?;
        // What follows removes the old packs: the new ones must be on record first.
        self.packs.flush()?;
        for key in self.table.iter().keys() {
            let key = key?;
            if old.contains(&Place::decode(&key)?.pack) {
                self.table.remove(key)?;
            }
        }
        {
            let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
            cached.packs.clear();
            cached.frames.clear();
        }
        self.settle()?;
        self.remove_strays()
    }

    /// Removes packs that no committed snapshot added: what is left of runs that died.
    pub fn remove_strays(&self) -> Result<(), SnapshotCacheError> {
        for entry in self.disk.list(&self.dir)? {
            let id: Option<PackId> = entry.name.strip_suffix(".pack").and_then(|name| name.parse().ok());
            let known = match id {
                Some(id) => self.packs.contains_key(id.as_bytes())?,
                None => false,
            };
            if !known && !entry.is_dir {
                self.disk.remove(&format!("{}/{}", self.dir, entry.name))?;
            }
        }
        Ok(())
    }

    /// Forgets everything: the next snapshot fills the image anew.
    pub fn clear(&self) -> Result<(), SnapshotCacheError> {
        self.table.clear()?;
        self.packs.clear()?;
        self.facts.clear()?;
        self.remove_strays()
    }

    /// A writer for the frames of one run.
    pub fn writer(&self) -> SnapshotCacheWriter<'_> {
        SnapshotCacheWriter { image: self, open: None, done: Vec::new(), bytes: None }
    }

    /// A writer for a run whose frames will replace all others.
    pub(crate) fn replacing_writer(&self) -> SnapshotCacheWriter<'_> {
        SnapshotCacheWriter { bytes: Some(0), ..self.writer() }
    }

    /// Makes the packs of an update the only ones.
    pub(crate) fn replace_all(&self, update: &SnapshotCacheUpdate) -> Result<(), SnapshotCacheError> {
        self.replace(&self.packs()?, update)
    }

    fn path(&self, pack: PackId) -> String {
        format!("{}/{pack}.pack", self.dir)
    }

    fn open_pack(&self, cached: &mut Cached, id: PackId) -> Result<Arc<OpenPack>, SnapshotCacheError> {
        if let Some(pack) = cached.packs.get(&id) {
            return Ok(Arc::clone(pack));
        }
        let file = self.disk.open_read(&self.path(id))?;
        let len = file.len()?;
        let read = |offset: u64, bytes: u64| -> Result<Vec<u8>, SnapshotCacheError> {
            let mut buffer = vec![0; usize::try_from(bytes.min(len)).map_err(|_| Malformed::new("image pack"))?];
            file.read_at(offset, &mut buffer)?;
            Ok(buffer)
        };
        let header = PackHeader::parse(&read(0, PackHeader::LEN_MAX as u64)?)?;
        let reader = header.open(&self.host)?;
        let tail = PackReader::tail_len(reader.identity().scope.profile) as u64;
        let trailer = reader.trailer(len, &read(len.saturating_sub(tail), tail)?)?;
        let footer = read(trailer.footer_offset, trailer.footer_len)?;
        let directory = reader.directory(&trailer, &footer, &mut cached.decompressor)?;
        let pack = Arc::new(OpenPack { file, reader, frames: directory.frames().to_vec() });
        cached.packs.insert(id, Arc::clone(&pack));
        Ok(pack)
    }

    fn frame(&self, key: FrameKey) -> Result<Arc<Frame>, SnapshotCacheError> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, frame)) = cached.frames.iter().find(|(known, _)| *known == key) {
            return Ok(Arc::clone(frame));
        }
        let pack = self.open_pack(&mut cached, key.0)?;
        let info = pack.frames.get(key.1 as usize).ok_or(Malformed::new("image: frame number"))?;
        let mut sealed = vec![0; info.sealed_len as usize];
        pack.file.read_at(info.offset, &mut sealed)?;
        let frame = Arc::new(pack.reader.open_frame(key.1, sealed, &mut cached.decompressor)?);
        if cached.frames.len() == FRAMES_CACHED {
            cached.frames.pop_front();
        }
        cached.frames.push_back((key, Arc::clone(&frame)));
        Ok(frame)
    }
}

impl PartSource for SnapshotCache {
    type Error = SnapshotCacheError;
    type Place = Place;

    /// The table does not tell leaves from nodes.
    fn places(&self, hint: Hint, _: bool) -> Result<Vec<Place>, SnapshotCacheError> {
        let mut places = Vec::new();
        for item in self.table.scan_prefix(hint.as_bytes()).keys() {
            let place = Place::decode(&item?)?;
            if self.pending.contains(&place.pack) || self.packs.contains_key(place.pack.as_bytes())? {
                places.push(place);
            }
        }
        Ok(places)
    }

    fn form(&self, place: &Place, inner: bool) -> Result<Option<Form>, SnapshotCacheError> {
        let frame = self.frame((place.pack, place.frame))?;
        let Some(object) = frame.object(place.slot) else { return Ok(None) };
        let (is_inner, delta) = match object.kind {
            ObjectKind::FullLeaf => (false, false),
            ObjectKind::DeltaLeaf => (false, true),
            ObjectKind::FullNode => (true, false),
            ObjectKind::DeltaNode => (true, true),
            _ => return Ok(None),
        };
        Ok((is_inner == inner).then(|| Form { delta, body: Body::new(frame, place.slot) }))
    }
}

/// Where one form lies: the key of a table entry without a value.
pub struct Place {
    hint: Hint,
    pack: PackId,
    frame: u32,
    slot: u32,
}

impl Place {
    fn encode(&self) -> [u8; 30] {
        let mut bytes = [0; 30];
        bytes[..6].copy_from_slice(self.hint.as_bytes());
        bytes[6..22].copy_from_slice(self.pack.as_bytes());
        bytes[22..26].copy_from_slice(&self.frame.to_be_bytes());
        bytes[26..].copy_from_slice(&self.slot.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = strongroom_core::codec::Reader::new(bytes, "image place");
        let place = Self {
            hint: Hint(reader.array()?),
            pack: PackId(reader.array()?),
            frame: reader.u32()?,
            slot: reader.u32()?,
        };
        reader.finish()?;
        Ok(place)
    }
}

struct Open {
    writer: PackWriter,
    file: Box<dyn DiskFile>,
}

/// Writes the frames of one run into the image. What it wrote counts once [`SnapshotCacheUpdate`] is applied.
pub struct SnapshotCacheWriter<'a> {
    image: &'a SnapshotCache,
    open: Option<Open>,
    done: Vec<(PackId, u64)>,
    /// Bytes of the image with what was written; nothing until somebody asks.
    bytes: Option<u64>,
}

/// The packs that a run added, to be applied after its commit. Places in packs that were never applied lead nowhere
/// and are passed over.
pub struct SnapshotCacheUpdate {
    packs: Vec<(PackId, u64)>,
}

impl SnapshotCacheWriter<'_> {
    /// Adds a frame of chunks, unless the image is large already.
    pub fn append_chunks(
        &mut self,
        frame: &CompressedFrame,
        identity: impl Fn() -> Result<PackIdentity, PackError>,
        entropy: &dyn Entropy,
    ) -> Result<(), SnapshotCacheError> {
        let bytes = match self.bytes {
            Some(bytes) => bytes,
            None => *self.bytes.insert(self.image.bytes()?),
        };
        if bytes >= CHUNKS_BELOW_BYTES { Ok(()) } else { self.append(frame, identity, entropy) }
    }

    /// Whether an object with this short name was written.
    pub(super) fn has(&self, hint: Hint) -> Result<bool, SnapshotCacheError> {
        let open = self.open.as_ref().map(|open| open.writer.pack());
        for item in self.image.table.scan_prefix(hint.as_bytes()).keys() {
            let pack = Place::decode(&item?)?.pack;
            if Some(pack) == open || self.done.iter().any(|(done, _)| *done == pack) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds a frame; `identity` is for a pack that may have to be begun.
    pub fn append(
        &mut self,
        frame: &CompressedFrame,
        identity: impl Fn() -> Result<PackIdentity, PackError>,
        entropy: &dyn Entropy,
    ) -> Result<(), SnapshotCacheError> {
        let mut bytes = Vec::new();
        if self.open.is_none() {
            let identity = identity()?;
            let writer = PackWriter::begin(identity, Recipient::Host(&self.image.host), entropy, &mut bytes)?;
            let file = self.image.disk.create_new(&self.image.path(identity.pack))?;
            self.open = Some(Open { writer, file });
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        let pack = open.writer.pack();
        let number = open.writer.append(frame, &mut bytes)?;
        open.file.write_all(&bytes)?;
        if let Some(all) = &mut self.bytes {
            *all += bytes.len() as u64;
        }
        let mut batch = sled::Batch::default();
        for (slot, entry) in frame.entries().iter().enumerate() {
            let slot = u32::try_from(slot).map_err(|_| Malformed::new("image: slot"))?;
            batch.insert(Place { hint: entry.id.hint(), pack, frame: number, slot }.encode().as_slice(), &[]);
        }
        self.image.table.apply_batch(batch)?;
        if open.writer.is_full() {
            self.close()?;
        }
        Ok(())
    }

    /// Ends the last pack.
    pub fn finish(mut self) -> Result<SnapshotCacheUpdate, SnapshotCacheError> {
        self.close()?;
        Ok(SnapshotCacheUpdate { packs: self.done })
    }

    fn close(&mut self) -> Result<(), SnapshotCacheError> {
        let Some(Open { writer, mut file }) = self.open.take() else { return Ok(()) };
        let mut bytes = Vec::new();
        let sealed = writer.finish(&mut bytes)?;
        file.write_all(&bytes)?;
        file.sync()?;
        self.done.push((sealed.pack, sealed.bytes));
        Ok(())
    }
}

impl SnapshotCacheUpdate {
    /// Makes the run's packs part of the image.
    pub fn apply(&self, image: &SnapshotCache) -> Result<(), SnapshotCacheError> {
        let first = image.packs.is_empty();
        for (pack, bytes) in &self.packs {
            image.packs.insert(pack.as_bytes(), &bytes.to_be_bytes())?;
        }
        if first {
            image.settle()?;
        }
        Ok(())
    }
}
