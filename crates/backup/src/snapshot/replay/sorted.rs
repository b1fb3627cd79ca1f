//! A sorted collection that spills to an encrypted file. Unlike the sorter of a capture, it can be searched as it grows.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;

use strongroom_core::codec::{Reader, put_bytes};

use crate::snapshot::spill::{Extent, ScratchFile, SpillArea, SpillError};

/// A search reads one block of each run.
const BLOCK_BYTES: usize = 32 << 10;

/// The memory that an entry takes besides its bytes.
const ENTRY_OVERHEAD: usize = 128;

/// A key and its value.
pub(super) type Pair = (Vec<u8>, Vec<u8>);

type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair, SpillError>> + 'a>;

/// Pairs in key order. A key that is inserted twice may be returned twice.
#[derive(Default)]
pub(super) struct Sorted {
    /// `None` if all pairs stay in memory.
    area: Option<Arc<SpillArea>>,
    memory: BTreeMap<Vec<u8>, Vec<u8>>,
    memory_bytes: usize,
    file: Option<Rc<ScratchFile>>,
    runs: Vec<Run>,
}

struct Run {
    file: Rc<ScratchFile>,
    /// Each block with its last key.
    blocks: Vec<(Vec<u8>, Extent)>,
    /// The block that was read last, with its position.
    cached: RefCell<Option<(usize, Rc<Block>)>>,
}

struct Block {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl Sorted {
    pub(super) fn new(area: &Arc<SpillArea>) -> Self {
        Self { area: Some(Arc::clone(area)), ..Self::default() }
    }

    /// An empty collection that spills to the same place.
    pub(super) fn sibling(&self) -> Self {
        Self { area: self.area.clone(), ..Self::default() }
    }

    pub(super) fn insert(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), SpillError> {
        self.memory_bytes += key.capacity() + value.capacity() + ENTRY_OVERHEAD;
        self.memory.insert(key, value);
        // A replay uses two collections at a time.
        let full = self.area.as_ref().filter(|area| self.memory_bytes > area.buffer_bytes() / 2).cloned();
        full.map_or(Ok(()), |area| self.spill(&area))
    }

    fn spill(&mut self, area: &Arc<SpillArea>) -> Result<(), SpillError> {
        let file = Rc::clone(match &mut self.file {
            Some(file) => file,
            none => none.insert(Rc::new(ScratchFile::new(area)?)),
        });
        let (mut blocks, mut block) = (Vec::new(), Vec::new());
        while let Some((key, value)) = self.memory.pop_first() {
            put_bytes(&mut block, &key);
            put_bytes(&mut block, &value);
            if block.len() >= BLOCK_BYTES.min(area.buffer_bytes() / 32) || self.memory.is_empty() {
                blocks.push((key, file.append(&block)?));
                block.clear();
            }
        }
        self.memory_bytes = 0;
        self.runs.push(Run { file, blocks, cached: RefCell::new(None) });
        Ok(())
    }

    /// The pairs whose keys begin with `prefix`, from the suffix `from` on. The keys are returned without the prefix.
    pub(super) fn scan(&self, prefix: &[u8], from: &[u8]) -> Result<Scan<'_>, SpillError> {
        let start = [prefix, from].concat();
        let memory = self.memory.range::<[u8], _>((Bound::Included(start.as_slice()), Bound::Unbounded));
        let mut sources: Vec<Pairs<'_>> = vec![Box::new(memory.map(|(key, value)| Ok((key.clone(), value.clone()))))];
        for run in &self.runs {
            sources.extend(run.seek(prefix, &start)?);
        }
        let mut scan = Scan { prefix: prefix.to_vec(), sources, heads: BinaryHeap::new() };
        (0..scan.sources.len()).try_for_each(|source| scan.advance(source))?;
        Ok(scan)
    }
}

impl Run {
    fn block(&self, at: usize) -> Result<Option<Rc<Block>>, SpillError> {
        let Some((_, extent)) = self.blocks.get(at) else { return Ok(None) };
        let mut cached = self.cached.borrow_mut();
        if cached.as_ref().is_none_or(|(position, _)| *position != at) {
            let (bytes, mut starts) = (self.file.read(*extent)?, Vec::new());
            let mut reader = Reader::new(&bytes, "spill");
            while !reader.is_empty() {
                starts.push(bytes.len() - reader.remaining());
                reader.bytes()?;
                reader.bytes()?;
            }
            *cached = Some((at, Rc::new(Block { bytes, starts })));
        }
        Ok(cached.as_ref().map(|(_, block)| Rc::clone(block)))
    }

    /// The pairs from a key on, unless the first of them lacks the prefix.
    fn seek(&self, prefix: &[u8], start: &[u8]) -> Result<Option<Pairs<'_>>, SpillError> {
        let mut position = self.blocks.partition_point(|(last, _)| last.as_slice() < start);
        let Some(mut block) = self.block(position)? else { return Ok(None) };
        let mut at = block.starts.partition_point(|offset| block.pair(*offset).0 < start);
        if !block.starts.get(at).is_some_and(|offset| block.pair(*offset).0.starts_with(prefix)) {
            return Ok(None);
        }
        Ok(Some(Box::new(std::iter::from_fn(move || {
            if at == block.starts.len() {
                match self.block(position + 1).transpose()? {
                    Ok(next) => (block, position, at) = (next, position + 1, 0),
                    Err(error) => return Some(Err(error)),
                }
            }
            let (key, value) = block.pair(*block.starts.get(at)?);
            at += 1;
            Some(Ok((key.to_vec(), value.to_vec())))
        }))))
    }
}

impl Block {
    /// The pair at one of the offsets in `starts`.
    fn pair(&self, offset: usize) -> (&[u8], &[u8]) {
        let mut reader = Reader::new(self.bytes.get(offset..).unwrap_or_default(), "spill");
        (reader.bytes().unwrap_or_default(), reader.bytes().unwrap_or_default())
    }
}

/// Merges the pairs with one prefix.
pub(super) struct Scan<'a> {
    prefix: Vec<u8>,
    sources: Vec<Pairs<'a>>,
    heads: BinaryHeap<Reverse<(Pair, usize)>>,
}

impl Scan<'_> {
    pub(super) fn peek_key(&self) -> Option<&[u8]> {
        self.heads.peek().map(|Reverse(((key, _), _))| key.as_slice())
    }

    pub(super) fn pop(&mut self) -> Result<Option<Pair>, SpillError> {
        let Some(Reverse((pair, source))) = self.heads.pop() else { return Ok(None) };
        self.advance(source)?;
        Ok(Some(pair))
    }

    fn advance(&mut self, source: usize) -> Result<(), SpillError> {
        let pair = self.sources.get_mut(source).and_then(Iterator::next).transpose()?;
        if let Some((mut key, value)) = pair.filter(|(key, _)| key.starts_with(&self.prefix)) {
            key.drain(..self.prefix.len());
            self.heads.push(Reverse(((key, value), source)));
        }
        Ok(())
    }
}
