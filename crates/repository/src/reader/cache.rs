//! LRU cache of decrypted frames, bounded by their memory.

use std::sync::Arc;

use hashlink::LruCache;
use strongroom_core::frame::Frame;
use strongroom_core::id::PackId;

/// Frames by pack and number, bounded by the memory that they hold.
pub(super) struct FrameCache {
    bytes_max: usize,
    bytes: usize,
    frames: LruCache<(PackId, u32), Arc<Frame>>,
}

impl FrameCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes: 0, frames: LruCache::new_unbounded() }
    }

    pub(super) fn contains(&self, pack: PackId, number: u32) -> bool {
        self.frames.contains_key(&(pack, number))
    }

    pub(super) fn get(&mut self, pack: PackId, number: u32) -> Option<Arc<Frame>> {
        self.frames.get(&(pack, number)).cloned()
    }

    /// Caches a frame, unless it exceeds the cache size.
    pub(super) fn insert(&mut self, pack: PackId, number: u32, frame: Arc<Frame>) {
        let bytes = frame.memory_bytes();
        if bytes > self.bytes_max || self.contains(pack, number) {
            return;
        }
        while self.bytes + bytes > self.bytes_max
            && let Some((_, evicted)) = self.frames.remove_lru()
        {
            self.bytes -= evicted.memory_bytes();
        }
        self.bytes += bytes;
        self.frames.insert((pack, number), frame);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Arc<Frame> {
        let mut plain = vec![7, 100];
        plain.extend([0; 100]);
        Arc::new(Frame::parse(plain).unwrap())
    }

    #[test]
    fn gives_up_the_least_recently_used_and_keeps_its_bound() {
        let size = frame().memory_bytes();
        let mut cache = FrameCache::new(3 * size);
        let pack = PackId([1; 16]);
        for number in 0..3 {
            cache.insert(pack, number, frame());
        }
        assert!(cache.get(pack, 0).is_some());
        cache.insert(pack, 3, frame());
        assert!(cache.contains(pack, 0) && !cache.contains(pack, 1) && cache.contains(pack, 2));
        assert!(cache.bytes <= 3 * size);
        FrameCache::new(size - 1).insert(pack, 0, frame());
        let mut small = FrameCache::new(size - 1);
        small.insert(pack, 0, frame());
        assert!(!small.contains(pack, 0));
    }
}
