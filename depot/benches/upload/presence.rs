//! Measures how fast a depot with very many packs reports which packs it has.
//!
//! The packs are hard links to a few real ones, because as many separate files would fill the disk of most machines.
//! Half of the requested packs exist, except in an extra last round, in which all do.

use std::path::Path;
use std::sync::LazyLock;

use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::id::{MerkleRoot, PackId, SourceId, UploadId};
use strongroom_core::upload::{FrameHead, Holding, Opening, PACKS_NAMED_MAX, ToAgent, ToDepot};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use crate::setup::{Host, Spool, Tls};
use crate::with_depot;

const SOURCE: SourceId = SourceId([5; 16]);
/// Hard links per file, a little below the file system's limit.
const LINKS_PER_FILE: u64 = 60_000;
/// Number of pipelined requests.
const PIPELINE_DEPTH: usize = 8;
/// Requests per round.
const REQUESTS_PER_ROUND: usize = 250;

/// Returns the packs looked up per second in each round, and this process's peak memory in bytes.
pub(crate) fn measure(tls: &Tls, folder: &Path, packs: u64, rounds: usize) -> serde_json::Value {
    let files = usize::try_from(packs.div_ceil(LINKS_PER_FILE)).expect("few files");
    let spool = Spool::fill(&folder.join("presence-spool"), SOURCE, (files, 0));
    let known: Vec<(PackId, MerkleRoot)> = spool.files.iter().map(|(pack, (.., root))| (*pack, *root)).collect();
    let root_of =
        |number: u64| known.get(usize::try_from(number / LINKS_PER_FILE).unwrap_or_default()).expect("a pack").1;
    let (host, place) = (Host::here(), folder.join("presence"));
    for first in 0..=u8::MAX {
        std::fs::create_dir_all(place.join(format!("packs/{first:02x}"))).expect("a folder");
    }
    for number in 0..packs {
        let (file, _) = known.get(usize::try_from(number / LINKS_PER_FILE).expect("few files")).expect("a pack");
        let (from, to) = (path(&folder.join("presence-spool"), *file), path(&place, pack_id(number)));
        std::fs::hard_link(from, to).expect("another name");
    }
    let started = tls.clock.monotonic();
    with_depot(tls, &host, &place, async |to: &str| {
        let start_s = tls.clock.monotonic().since(started).as_secs_f64();
        println!("{packs} packs are there, and were looked through in {start_s:.1} s");
        let mut samples = Vec::new();
        for (round, one_in) in std::iter::repeat_n(2, rounds).chain([1]).enumerate() {
            let mut lane = host.dialer(tls).dial(to).await.expect("a connection");
            let epoch = round as u64 + 1;
            let opening =
                Opening { source: SOURCE, upload: UploadId([u8::try_from(epoch).expect("few"); 16]), epoch, base: 0 };
            let mut encoded = Vec::new();
            ToDepot::Open(opening).encode(&mut encoded);
            lane.outgoing.write_all(&encoded).await.expect("a way");
            read_frame(&mut lane.incoming).await.expect("an answer");
            let questions: Vec<Vec<u8>> = (0..REQUESTS_PER_ROUND)
                .map(|at| question(round * REQUESTS_PER_ROUND + at, (packs, one_in), root_of))
                .collect();
            let begun = tls.clock.monotonic();
            let (mut sent, mut there) = (0, 0);
            for heard in 0..REQUESTS_PER_ROUND {
                while sent < (heard + PIPELINE_DEPTH).min(REQUESTS_PER_ROUND) {
                    lane.outgoing.write_all(questions.get(sent).expect("a question")).await.expect("a way");
                    lane.outgoing.flush().await.expect("a way");
                    sent += 1;
                }
                let (head, content) = read_frame(&mut lane.incoming).await.expect("an answer").expect("an answer");
                if let ToAgent::Holds(holdings) = ToAgent::decode(head, &content).expect("a frame") {
                    there += holdings.iter().filter(|it| **it == Holding::Whole).count();
                }
            }
            let took = tls.clock.monotonic().since(begun);
            assert_eq!(there, REQUESTS_PER_ROUND * PACKS_NAMED_MAX / one_in, "those that are there are found");
            let rate = (REQUESTS_PER_ROUND * PACKS_NAMED_MAX) as u128 * 1_000_000_000 / took.as_nanos();
            println!("{rate} packs a second, where one in {one_in} is there");
            samples.push(rate);
        }
        let status = std::fs::read_to_string("/proc/self/status").expect("a status");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
        let peak: u64 = peak.trim().trim_end_matches(" kB").parse().expect("a number");
        println!("{} MiB of memory at most", peak / 1024);
        let all_there = samples.pop();
        serde_json::json!({
            "packs_per_second": samples, "all_there": all_there, "start_s": start_s, "peak_bytes": peak * 1024
        })
    })
}

/// Returns the path of a pack in a depot.
fn path(depot: &Path, pack: PackId) -> std::path::PathBuf {
    let [first, ..] = pack.0;
    depot.join(format!("packs/{first:02x}/{pack}.pack"))
}

/// Returns the id of pack `number`. The pack exists if `number` is below the pack count.
fn pack_id(number: u64) -> PackId {
    static IDS: LazyLock<IdFunctions> =
        LazyLock::new(|| IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32])));
    PackId(*IDS.blob(&number.to_le_bytes()).0.first_chunk().expect("a hash is longer"))
}

/// Builds a request frame that asks whether the depot has a scattered selection of packs. One in every `one_in` of the
/// packs exists.
fn question(number: usize, (packs, one_in): (u64, usize), root_of: impl Fn(u64) -> MerkleRoot) -> Vec<u8> {
    let ask = |at: usize| {
        // A prime stride visits every pack once before it repeats any.
        let place = (number * PACKS_NAMED_MAX + at) as u64 * 7_368_787 % packs;
        if at.is_multiple_of(one_in) {
            (pack_id(place), root_of(place))
        } else {
            (pack_id(place + packs), MerkleRoot([0; 32]))
        }
    };
    let mut asked: Vec<(PackId, MerkleRoot)> = (0..PACKS_NAMED_MAX).map(ask).collect();
    asked.sort_unstable();
    let mut frame = Vec::with_capacity(FrameHead::LEN + asked.len() * 48);
    ToDepot::Ask(asked).encode(&mut frame);
    frame
}
