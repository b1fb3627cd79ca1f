//! Tests against a compromised agent that ignores the protocol. It has a valid TLS identity, its source's keys and an
//! authorised upload.

use strongroom_core::fetch::{FetchRequest, Part};
use strongroom_core::upload::{FrameHead, ToAgent, ToDepot};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use super::*;

/// One attack by the compromised agent: its description, and the bytes that the agent sends after its opening frame.
type Attempt = (&'static str, Vec<u8>);

/// Returns the stored packs, manifests and keyrings with their contents.
fn stored_files(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    let mut folders: Vec<String> = ["packs", "manifests", "keys"].map(str::to_owned).to_vec();
    while let Some(folder) = folders.pop() {
        for entry in disk.list(&folder).unwrap_or_default() {
            let path = format!("{folder}/{}", entry.name);
            if entry.is_dir {
                folders.push(path);
            } else {
                files.insert(path.clone(), disk.read(&path, u64::MAX).unwrap());
            }
        }
    }
    files
}

/// Sends bytes on a new connection, and returns the depot's replies until the depot closes the connection. If the
/// test's end closed first, the depot might not process the bytes.
async fn exchange(server: &Arc<Server>, sent: &[u8]) -> Vec<ToAgent> {
    let Connection { mut incoming, mut outgoing, .. } = dial(server, 1);
    let speaking = async {
        // The depot may close the connection before everything is sent.
        drop(outgoing.write_all(sent).await);
    };
    let hearing = async {
        let mut heard = Vec::new();
        while let Ok(Some((head, content))) = read_frame(&mut incoming).await {
            heard.push(ToAgent::decode(head, &content).unwrap());
        }
        heard
    };
    tokio::time::timeout(TIMEOUT, async { tokio::join!(speaking, hearing).1 }).await.unwrap()
}

/// Opens an upload, sends bytes, and closes the connection.
async fn send_and_close(server: &Arc<Server>, sent: &[u8]) {
    let mut lane = dial(server, 1);
    lane.outgoing.write_all(&frames(&[ToDepot::Open(opening(9))])).await.unwrap();
    read_frame(&mut lane.incoming).await.unwrap().unwrap();
    lane.outgoing.write_all(sent).await.unwrap();
    strongroom_platform::transport::close_in_order(lane.incoming, lane.outgoing).await;
}

fn opening(epoch: u8) -> Opening {
    Opening { source: SOURCE, upload: UploadId([epoch; 16]), epoch: epoch.into(), base: 1 }
}

fn frames(frames: &[ToDepot]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for frame in frames {
        frame.encode(&mut bytes);
    }
    bytes
}

/// Encodes the frames that upload an object with a declared length of `bytes`.
fn encode_object(object: Object, content: &[u8], bytes: u64) -> Vec<u8> {
    let mut sent = frames(&[ToDepot::Begin { object, bytes, offset: 0 }]);
    sent.extend(content.chunks(200_000).flat_map(|piece| frames(&[ToDepot::Data(piece.to_vec())])));
    sent
}

fn whole(object: Object, content: &[u8]) -> Vec<u8> {
    encode_object(object, content, content.len() as u64)
}

fn encode_request(question: FetchRequest) -> Vec<u8> {
    let mut bytes = Vec::new();
    question.encode(&mut bytes);
    bytes
}

fn changed(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[at] ^= 1;
    changed
}

/// Returns attempts with malformed packs and frames.
fn broken_frames(world: &World) -> Vec<Attempt> {
    let pack = world.packs[0].pack;
    let (new, root) = (PackId([0xee; 16]), world.packs[0].root);
    let begin = |object, bytes, offset| ToDepot::Begin { object, bytes, offset };
    let raw = |kind, len: usize, content: &[u8]| [&FrameHead { kind, len }.to_bytes()[..], content].concat();
    vec![
        ("a pack without an end", frames(&[begin(Object::Pack(new), u64::MAX, 0)])),
        ("an empty pack", frames(&[begin(Object::Pack(new), 0, 0)])),
        ("an offset beyond the pack's end", frames(&[begin(Object::Pack(new), 100, 101)])),
        ("resuming a pack that was never begun", frames(&[begin(Object::Pack(new), 10_000, 5_000)])),
        ("data without an object", frames(&[ToDepot::Data(vec![1; 100])])),
        ("more bytes than declared", encode_object(Object::Pack(new), &[1; 5_000], 4_000)),
        ("two packs at once", frames(&[begin(Object::Pack(new), 9_000, 0), begin(Object::Pack(pack), 9_000, 0)])),
        ("a receipt for a pack with another root", frames(&[ToDepot::Settle(vec![(pack, MerkleRoot([0; 32]))])])),
        ("a receipt for what is not here", frames(&[ToDepot::Settle(vec![(new, root)])])),
        ("a receipt for packs in two orders", frames(&[ToDepot::Settle(vec![(new, root), (PackId([1; 16]), root)])])),
        ("an empty lookup", frames(&[ToDepot::Ask(Vec::new())])),
        ("an oversized lookup", raw(2, 48 * 4_097, &vec![0; 48 * 4_097])),
        ("an oversized frame", raw(4, 300_000, &[0; 1_000])),
        ("a frame of an unknown kind", raw(200, 4, &[0; 4])),
        ("a frame that only depots send", {
            let mut sent = Vec::new();
            ToAgent::Kept(Object::Pack(new)).encode(&mut sent);
            sent
        }),
        (
            "to read in the middle of an upload",
            encode_request(FetchRequest::Read { part: Part::Pack(pack), offset: 0, bytes: 100 }),
        ),
    ]
}

/// Returns attempts to displace valid data or to add invalid data.
fn forgeries(world: &World) -> Vec<Attempt> {
    let (packs, manifest) = (&world.packs, &world.manifest.bytes);
    let content = |at: usize| world.spool.objects[&Object::Pack(packs[at].pack)].as_slice();
    let mut thief = Domain::new(CipherSuite::Blake3, 1);
    thief.signing = SigningKey::from_seed(CipherSuite::Blake3, &[0x66; 32]).unwrap();
    let of = |domain: &Domain, sequence, previous: bool, packs: &[&SealedPack]| {
        domain.manifest(sequence, previous.then_some(world.manifest.head_hash), packs)
    };
    let commit = |manifest: SealedManifest| {
        world.cluster.committed.lock().unwrap().insert(manifest.head_hash);
        manifest.bytes
    };
    let absent = SealedPack { pack: PackId([0xee; 16]), ..packs[0].clone() };
    let longer = SealedPack { bytes: 1 << 40, ..packs[0].clone() };
    let keyring = keyring(&world.cluster.signer).to_json().unwrap();
    let other_source = String::from_utf8(keyring.clone()).unwrap().replace(&SOURCE.to_string(), &"07".repeat(16));
    vec![
        ("other content for a pack that is here", whole(Object::Pack(packs[0].pack), &changed(content(0), 700))),
        (
            "a sound pack in the place of an old one",
            whole(Object::Pack(packs[0].pack), &world.forged(SOURCE, packs[0].pack)),
        ),
        ("a pack of another source", whole(Object::Pack(absent.pack), &world.forged(SourceId([7; 16]), absent.pack))),
        ("a pack under another's id", whole(Object::Pack(packs[0].pack), content(1))),
        ("a pack under an id of its own choice", whole(Object::Pack(PackId([0xee; 16])), content(1))),
        ("a pack that lacks its end", whole(Object::Pack(PackId([0xee; 16])), &content(1)[..2_000])),
        (
            "another snapshot in the place of the first",
            whole(Object::Manifest(1), &of(&world.domain, 1, false, &[]).bytes),
        ),
        ("the first snapshot, changed", whole(Object::Manifest(1), &changed(manifest, 60))),
        ("the first snapshot in the second's place", whole(Object::Manifest(2), manifest)),
        ("a snapshot that nobody committed", whole(Object::Manifest(2), &of(&world.domain, 2, true, &[]).bytes)),
        ("a snapshot that another key signed", whole(Object::Manifest(2), &commit(of(&thief, 2, true, &[])))),
        ("a snapshot without its packs", whole(Object::Manifest(2), &commit(of(&world.domain, 2, true, &[&absent])))),
        ("a snapshot without the one before", whole(Object::Manifest(3), &commit(of(&world.domain, 3, true, &[])))),
        (
            "a snapshot that mistakes a length",
            whole(Object::Manifest(2), &commit(of(&world.domain, 2, true, &[&longer]))),
        ),
        ("no manifest at all", whole(Object::Manifest(2), b"{}")),
        ("no keyring at all", whole(Object::Keyring, b"{}")),
        ("the keyring of another source", whole(Object::Keyring, other_source.as_bytes())),
        ("an oversized keyring", encode_object(Object::Keyring, &keyring, 1 << 40)),
        ("a keyring that outgrows its bound when it is written", whole(Object::Keyring, &bloated(&keyring))),
        ("a keyring that lacks the recovery keys", whole(Object::Keyring, &fresh_keyring(&world.cluster.signer))),
    ]
}

/// Returns the keyring padded with wraps to just below the upload size limit.
fn bloated(keyring: &[u8]) -> Vec<u8> {
    let mut keyring: serde_json::Value = serde_json::from_slice(keyring).unwrap();
    let wraps = &mut keyring["epochs"][0]["private_key"];
    *wraps = vec![wraps[0].clone(); 4_000_000 / wraps[0].to_string().len()].into();
    keyring.to_string().into_bytes()
}

/// Returns a keyring for the same source that none of the real recovery keys can decrypt.
fn fresh_keyring(signer: &VerifyingKey) -> Vec<u8> {
    let (disk, entropy): (Arc<dyn Disk>, _) = (Arc::new(SimDisk::from_seed(50)), SimEntropy::from_seed(51));
    let key = KeyFile::create(&disk, "key", CipherSuite::Blake3, None, Arc::new(SimEntropy::from_seed(52))).unwrap();
    let recovery = [Recovery { jurisdiction: "XX", service: &key }];
    let whole = Keyring::create(CipherSuite::Blake3, Domain::id(), &recovery, &entropy).unwrap();
    whole.for_source(SOURCE, &IdKey::from_bytes([1; 32]), signer, &entropy).unwrap().to_json().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_cannot_replace_files_or_get_receipts_for_absent_packs() {
    let (world, server) = uploaded_world().await;
    let before = stored_files(&world.disk);
    assert_eq!(before.len(), 6, "three packs, a manifest, a keyring and its spare");
    world.cluster.receipts.lock().unwrap().clear();
    let attempts = broken_frames(&world).into_iter().chain(forgeries(&world));
    // Half a frame is not evidence of an attack, because any broken connection can end that way.
    send_and_close(&server, &frames(&[ToDepot::Data(vec![0; 1_000])])[..15]).await;
    let mut tried = 0;
    for (epoch, (what, sent)) in (10..).zip(attempts) {
        let heard = exchange(&server, &[frames(&[ToDepot::Open(opening(epoch))]), sent].concat()).await;
        let got = heard.iter().find(|it| matches!(it, ToAgent::Receipt(_) | ToAgent::Kept(_)));
        assert_eq!(got, None, "{what}");
        assert_eq!(world.cluster.agent_reported(what).await, IncidentKind::RefusedUpload, "{what}");
        assert_eq!(stored_files(&world.disk), before, "{what}");
        tried += 1;
    }
    assert_eq!(world.cluster.receipts.lock().unwrap().len(), 0);
    assert_eq!(tried, 36);
    // An agent that has the source's keys and follows the protocol is still served.
    let shipping = world.shipping(100, true);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_cannot_access_other_sources_or_read() {
    let (world, server) = uploaded_world().await;
    let other = Opening { source: SourceId([7; 16]), upload: UploadId([1; 16]), epoch: 50, base: 0 };
    let openings = [
        frames(&[ToDepot::Open(other)]),
        // A replay of one of the agent's earlier uploads.
        frames(&[ToDepot::Open(opening(1))]),
        encode_request(FetchRequest::Open(SOURCE)),
        encode_request(FetchRequest::Open(SourceId([7; 16]))),
        encode_request(FetchRequest::Packs { after: None }),
        frames(&[ToDepot::Ask(vec![(world.packs[0].pack, world.packs[0].root)])]),
    ];
    for sent in openings {
        let heard = exchange(&server, &sent).await;
        assert!(matches!(heard[..], [ToAgent::Refused { may_retry: false, .. }]), "{heard:?}");
        world.cluster.agent_reported("an opening").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forged_pack_cannot_replace_a_corrupt_pack_of_a_snapshot() {
    let (world, server) = uploaded_world().await;
    let pack = world.packs[0].pack;
    world.disk.flip_bit(&pack_path(pack), 80_000).unwrap();
    let before = stored_files(&world.disk);
    exchange(
        &server,
        &[frames(&[ToDepot::Open(opening(9))]), whole(Object::Pack(pack), &world.forged(SOURCE, pack))].concat(),
    )
    .await;
    world.cluster.agent_reported("a pack that replaces a corrupt one").await;
    assert_eq!(stored_files(&world.disk), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_cannot_hold_many_files_open() {
    let world = World::new(1, 1_000);
    let server = world.serve();
    for number in 0..65 {
        let begin = ToDepot::Begin { object: Object::Pack(PackId([number; 16])), bytes: 1 << 20, offset: 0 };
        send_and_close(&server, &frames(&[begin])).await;
    }
    world.cluster.agent_reported("packs that are begun and never ended").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_depot_applies_backpressure_after_a_few_frames() {
    let (world, server) = uploaded_world().await;
    let gate = world.cluster.gate.lock().await;
    let SealedPack { pack, root, .. } = world.packs[0];
    let flood = whole(Object::Pack(pack), &world.spool.objects[&Object::Pack(pack)]).repeat(8);
    let sent = [frames(&[ToDepot::Open(opening(9)), ToDepot::Settle(vec![(pack, root)])]), flood].concat();
    let (mut lane, mut left) = (dial(&server, 1), sent.as_slice());
    drop(tokio::time::timeout(Duration::from_secs(1), lane.outgoing.write_all_buf(&mut left)).await);
    assert!(sent.len() - left.len() < 5 << 20, "{} of {} bytes are left", left.len(), sent.len());
    drop(gate);
    tokio::time::timeout(TIMEOUT, lane.outgoing.write_all(left)).await.unwrap().unwrap();
}

/// Uploads one pack and half of the next, applies `change`, and returns the depot's next frame, or `None` if the depot
/// closes the connection. Either must happen within a minute.
async fn final_frame_after(world: &World, change: impl FnOnce()) -> Option<ToAgent> {
    let Connection { mut incoming, mut outgoing, .. } = dial(&world.serve(), 1);
    let mut hear =
        async || read_frame(&mut incoming).await.unwrap().map(|(head, it)| ToAgent::decode(head, &it).unwrap());
    let [first, second] = [0, 1].map(|at| Object::Pack(world.packs[at].pack));
    let half = encode_object(second, &world.spool.objects[&second][..500], world.packs[1].bytes);
    let sent = [frames(&[ToDepot::Open(opening(9))]), whole(first, &world.spool.objects[&first]), half];
    outgoing.write_all(&sent.concat()).await.unwrap();
    while hear().await.unwrap() != ToAgent::Kept(first) {}
    change();
    tokio::time::pause();
    let last = tokio::time::timeout(Duration::from_mins(1), hear()).await.unwrap();
    assert_eq!(stored_files(&world.disk).into_keys().collect::<Vec<_>>(), [pack_path(world.packs[0].pack)]);
    last
}

#[tokio::test]
async fn an_agent_revoked_during_an_upload_gets_a_refusal_within_a_minute() {
    let world = World::new(2, 1_000);
    let last = final_frame_after(&world, || world.cluster.is_agent_denied.store(true, Ordering::Relaxed)).await;
    assert!(matches!(last, Some(ToAgent::Refused { may_retry: false, .. })), "{last:?}");
    world.cluster.agent_reported("revoked").await;
}

#[tokio::test]
async fn certificate_expiry_closes_a_connection_without_an_incident() {
    let world = World::new(2, 1_000);
    assert_eq!(final_frame_after(&world, || world.clock.set_wall(WallTime(i64::MAX))).await, None);
    assert_eq!(world.cluster.reported(), [].into());
}
