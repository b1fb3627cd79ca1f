//! Tests that a tree reader's memory is bounded, regardless of what is stored under an id prefix.

use std::sync::Weak;

use super::*;
use crate::limits::LEAVES_KEPT_BYTES_MAX;

/// A `PartSource` with a thousand unrelated forms under one id prefix. It records how many forms were in memory at
/// once.
struct FloodedSource {
    full: Vec<u8>,
    delta: Vec<u8>,
    flooded_hint: Hint,
    opened: Mutex<(Vec<Weak<Frame>>, usize)>,
}

impl PartSource for FloodedSource {
    type Error = std::convert::Infallible;
    type Place = bool;

    fn places(&self, hint: Hint, _: bool) -> Result<Vec<bool>, Self::Error> {
        Ok(if hint == self.flooded_hint { vec![false; 1000] } else { vec![true] })
    }

    fn form(&self, delta: &bool, _: bool) -> Result<Option<Form>, Self::Error> {
        let (kind, body) =
            if *delta { (ObjectKind::DeltaLeaf, &self.delta) } else { (ObjectKind::FullLeaf, &self.full) };
        let mut plain = vec![kind.byte()];
        crate::codec::put_bytes(&mut plain, body);
        let frame = Arc::new(Frame::parse(plain).unwrap());
        let mut opened = self.opened.lock().unwrap();
        opened.0.push(Arc::downgrade(&frame));
        opened.0.retain(|frame| frame.strong_count() > 0);
        opened.1 = opened.1.max(opened.0.len());
        Ok(Some(Form { delta: *delta, body: Body::new(frame, 0) }))
    }
}

#[test]
fn colliding_forms_are_loaded_one_at_a_time() {
    let context = LeafContext::new(ids(), &schema(true));
    let of = |id, name: &str| leaf(&context, true, &Rows::from([(id, (Some(name.to_owned()), None))]));
    let (base, next) = (of(1, "base"), of(1, "next"));
    let (base_id, next_id) = (base.id(&context.ids), next.id(&context.ids));
    for (flooded_hint, wanted) in [(base_id, base_id), (base_id, next_id)] {
        let source = FloodedSource {
            full: full_bytes(&context, &of(2, "another")),
            delta: delta_bytes(&context, &base, &next, 1, base_id),
            flooded_hint: PartId::from(flooded_hint).hint(),
            opened: Mutex::default(),
        };
        let read = TreeReader::new(&source, context.clone()).leaf(wanted);
        assert!(matches!(read, Err(ReadError::Missing { .. })));
        assert!(source.opened.lock().unwrap().1 <= 2, "a delta and one form of its base");
    }
}

#[test]
fn the_leaf_cache_stays_within_its_byte_limit() {
    let context = LeafContext::new(ids(), &schema(true));
    let mut stored = Stored::default();
    let large: Vec<LeafId> = (0..6)
        .map(|id| {
            let leaf = leaf(&context, true, &Rows::from([(id, (Some("x".repeat(12 << 20)), None))]));
            stored.put(PartId::from(leaf.id(&context.ids)).hint(), ObjectKind::FullLeaf, &full_bytes(&context, &leaf));
            leaf.id(&context.ids)
        })
        .collect();
    let mut reader = TreeReader::new(&stored, context);
    let leaves: Vec<_> = large.iter().map(|id| Arc::downgrade(&reader.leaf(*id).unwrap())).collect();
    let kept: usize = leaves.iter().filter_map(Weak::upgrade).map(|leaf| leaf.record_bytes()).sum();
    assert!(kept > 0 && kept <= LEAVES_KEPT_BYTES_MAX, "{kept}");
}
