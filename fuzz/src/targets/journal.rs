//! The journal's parts and segments.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::KeyId;
use strongroom_core::seal::{SIGNATURE_LEN, SigningKey};
use strongroom_journal::segment::{HEAD_LEN, Segment, SegmentHead};
use strongroom_journal::{Entries, TransactionId, Visibility};

pub(super) fn part(data: &[u8]) {
    for entry in Entries::new(data).flatten() {
        let mut again = Vec::new();
        if entry.encode(&mut again).is_ok() {
            assert_eq!(Entries::new(&again).collect::<Vec<_>>(), [Ok(entry)]);
        }
    }
    let text = String::from_utf8_lossy(data);
    let _ = Visibility::of_xids(&text);
    if let Ok(id) = text.parse::<TransactionId>() {
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}

/// Signs the input's head first, so that the checks after the signature are reached.
pub(super) fn segment(data: &[u8]) {
    let Ok(claimed) = SegmentHead::claimed(data) else { return };
    let Some(pack) = data.get(HEAD_LEN + SIGNATURE_LEN..) else { return };
    let key = SigningKey::from_seed(CipherSuite::Blake3, &[1; 32]).expect("any seed is a key");
    let head = [&data[..HEAD_LEN - KeyId::LEN], &key.verifying_key().id().0[..]].concat();
    let file = [&head[..], &key.sign(&head).expect("signing succeeds")[..], pack].concat();
    if let Ok(segment) = Segment::verify(&file, std::slice::from_ref(key.verifying_key())) {
        assert_eq!(segment.head(), &claimed);
    }
}
