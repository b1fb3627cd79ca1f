//! Pipelined reads of a remote depot.

use std::sync::Arc;

use strongroom_core::id::PackId;
use strongroom_repository::backend::{ReadRequest, StoredManifest};

use super::{remote, uploaded_world};
use crate::testing::SOURCE;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_answered_in_order_although_some_files_are_missing_or_short() {
    let (world, server) = uploaded_world().await;
    let pack = world.packs[0].pack;
    let manifest = |sequence| ReadRequest::Manifest(StoredManifest { source: SOURCE, sequence });
    let range = |pack, offset| ReadRequest::PackRange { pack, offset, len: 4096 };
    let (requests, expected): (Vec<_>, Vec<_>) = [
        (manifest(2), None),
        (manifest(1), Some(world.manifest.bytes.clone())),
        (range(PackId([9; PackId::LEN]), 0), None),
        (range(pack, world.packs[0].bytes - 1), None),
        (range(pack, 7), Some(world.depot().backend().read_pack(pack, 7, 4096).unwrap())),
    ]
    .into_iter()
    .cycle()
    .take(5_000)
    .unzip();
    let backend = Arc::clone(remote(&server, "operator", 5).backend());
    let results = tokio::task::spawn_blocking(move || backend.prefetch(&requests)).await.unwrap();
    assert_eq!(results.len(), expected.len());
    assert_eq!(results.iter().zip(&expected).position(|(found, expected)| found != expected), None);
}
