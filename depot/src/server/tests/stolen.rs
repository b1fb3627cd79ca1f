//! What a stolen agent tries. It has its identity, its source's keys and a live upload, and keeps to no rule.

use strongroom_core::fetch::{Part, Question};
use strongroom_core::upload::{FrameHead, ToAgent, ToDepot};
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use super::*;

/// One thing that it tries: what it says after its opening, or in its place.
type Attempt = (&'static str, Vec<u8>);

/// Files that count, with what is in them.
fn kept(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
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

/// Says something on a lane, and gives what the depot says until it has nothing more to say.
async fn say(server: &Arc<Server>, said: &[u8]) -> Vec<ToAgent> {
    let Connection { mut incoming, mut outgoing, .. } = dial(server, 1);
    let speaking = async {
        // The depot may hang up before everything is said.
        drop(outgoing.write_all(said).await);
        drop(outgoing.shutdown().await);
    };
    let hearing = async {
        let mut heard = Vec::new();
        while let Ok(Some((head, content))) = read_frame(&mut incoming).await {
            heard.push(ToAgent::decode(head, &content).unwrap());
        }
        heard
    };
    tokio::time::timeout(PATIENCE, async { tokio::join!(speaking, hearing).1 }).await.unwrap()
}

fn frames(frames: &[ToDepot]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for frame in frames {
        frame.encode(&mut bytes);
    }
    bytes
}

/// An object as it is brought when it is said to be so long.
fn brought(object: Object, content: &[u8], bytes: u64) -> Vec<u8> {
    let mut said = frames(&[ToDepot::Begin { object, bytes, offset: 0 }]);
    said.extend(content.chunks(200_000).flat_map(|piece| frames(&[ToDepot::Data(piece.to_vec())])));
    said
}

fn whole(object: Object, content: &[u8]) -> Vec<u8> {
    brought(object, content, content.len() as u64)
}

fn asked(question: Question) -> Vec<u8> {
    let mut bytes = Vec::new();
    question.encode(&mut bytes);
    bytes
}

fn changed(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[at] ^= 1;
    changed
}

/// Packs and frames that are none.
fn broken_frames(world: &World) -> Vec<Attempt> {
    let pack = world.packs[0].pack;
    let (new, root) = (PackId([0xee; 16]), world.packs[0].root);
    let begin = |object, bytes, offset| ToDepot::Begin { object, bytes, offset };
    let raw = |kind, len: usize, content: &[u8]| [&FrameHead { kind, len }.to_bytes()[..], content].concat();
    vec![
        ("a pack without an end", frames(&[begin(Object::Pack(new), u64::MAX, 0)])),
        ("an empty pack", frames(&[begin(Object::Pack(new), 0, 0)])),
        ("a pack that begins behind its end", frames(&[begin(Object::Pack(new), 100, 101)])),
        ("a pack that goes on where nothing is", frames(&[begin(Object::Pack(new), 10_000, 5_000)])),
        ("bytes of nothing", frames(&[ToDepot::Data(vec![1; 100])])),
        ("more bytes than were said", brought(Object::Pack(new), &[1; 5_000], 4_000)),
        ("two packs at once", frames(&[begin(Object::Pack(new), 9_000, 0), begin(Object::Pack(pack), 9_000, 0)])),
        ("a receipt for a pack that ends otherwise", frames(&[ToDepot::Settle(vec![(pack, MerkleRoot([0; 32]))])])),
        ("a receipt for what is not here", frames(&[ToDepot::Settle(vec![(new, root)])])),
        ("a receipt for packs in two orders", frames(&[ToDepot::Settle(vec![(new, root), (PackId([1; 16]), root)])])),
        ("a question about nothing", frames(&[ToDepot::Ask(Vec::new())])),
        ("a question about too much", raw(2, 48 * 4_097, &vec![0; 48 * 4_097])),
        ("a frame without an end", raw(4, 300_000, &[0; 1_000])),
        ("half a frame", raw(4, 1_000, &[0; 10])),
        ("a frame of an unknown kind", raw(200, 4, &[0; 4])),
        ("what only a depot says", {
            let mut said = Vec::new();
            ToAgent::Kept(Object::Pack(new)).encode(&mut said);
            said
        }),
        ("to read in the middle of an upload", asked(Question::Read { part: Part::Pack(pack), offset: 0, bytes: 100 })),
    ]
}

/// Good snapshots in the way of worse ones.
fn forgeries(world: &World) -> Vec<Attempt> {
    let (packs, manifest) = (&world.packs, &world.manifest.bytes);
    let content = |at: usize| world.spool.objects[&Object::Pack(packs[at].pack)].as_slice();
    let mut thief = Domain::new(Profile::Blake3, 1);
    thief.signing = SigningKey::from_seed(Profile::Blake3, &[0x66; 32]).unwrap();
    let of = |domain: &Domain, sequence, previous: bool, packs: &[&SealedPack]| {
        domain.manifest(sequence, previous.then_some(world.manifest.head_hash), packs)
    };
    let commit = |manifest: SealedManifest| {
        world.book.committed.lock().unwrap().insert(manifest.head_hash);
        manifest.bytes
    };
    let absent = SealedPack { pack: PackId([0xee; 16]), ..packs[0].clone() };
    let keyring = keyring(&world.book.signer).to_json().unwrap();
    let other_source = String::from_utf8(keyring.clone()).unwrap().replace(&SOURCE.to_string(), &"07".repeat(16));
    vec![
        ("other content for a pack that is here", whole(Object::Pack(packs[0].pack), &changed(content(0), 700))),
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
        ("no manifest at all", whole(Object::Manifest(2), b"{}")),
        ("no keyring at all", whole(Object::Keyring, b"{}")),
        ("the keyring of another source", whole(Object::Keyring, other_source.as_bytes())),
        ("a keyring without an end", brought(Object::Keyring, &keyring, 1 << 40)),
        ("a keyring that lacks the recovery keys", whole(Object::Keyring, &fresh_keyring(&world.book.signer))),
    ]
}

/// A keyring of the same source that nobody who recovers can open.
fn fresh_keyring(signer: &VerifyingKey) -> Vec<u8> {
    let (disk, entropy): (Arc<dyn Disk>, _) = (Arc::new(SimDisk::from_seed(50)), SimEntropy::from_seed(51));
    let key = KeyFile::create(&disk, "key", Profile::Blake3, None, Arc::new(SimEntropy::from_seed(52))).unwrap();
    let recovery = [Recovery { jurisdiction: "XX", service: &key }];
    let whole = Keyring::create(Profile::Blake3, Domain::id(), &recovery, &entropy).unwrap();
    whole.for_source(SOURCE, &IdKey::from_bytes([1; 32]), signer, &entropy).unwrap().to_json().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stolen_agent_displaces_nothing_and_gets_no_receipt_for_what_is_not() {
    let (world, server) = arrived().await;
    let before = kept(&world.disk);
    assert_eq!(before.len(), 5, "three packs, a manifest and a keyring");
    world.book.receipts.lock().unwrap().clear();
    let attempts = broken_frames(&world).into_iter().chain(forgeries(&world));
    let mut tried = 0;
    for (epoch, (what, said)) in (10..).zip(attempts) {
        let opening = Opening { source: SOURCE, upload: UploadId([epoch; 16]), epoch: epoch.into(), base: 1 };
        let heard = say(&server, &[frames(&[ToDepot::Open(opening)]), said].concat()).await;
        let got = heard.iter().find(|it| matches!(it, ToAgent::Receipt(_) | ToAgent::Kept(_)));
        assert_eq!(got, None, "{what}");
        assert_eq!(kept(&world.disk), before, "{what}");
        tried += 1;
    }
    assert_eq!(world.book.receipts.lock().unwrap().len(), 0);
    assert_eq!(tried, 33);
    // Whoever has the source's keys and does as it should is still served.
    let shipping = world.shipping(100, true);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stolen_agent_reaches_no_other_source_and_reads_nothing() {
    let (world, server) = arrived().await;
    let other = Opening { source: SourceId([7; 16]), upload: UploadId([1; 16]), epoch: 50, base: 0 };
    let openings = [
        frames(&[ToDepot::Open(other)]),
        asked(Question::Open(SOURCE)),
        asked(Question::Open(SourceId([7; 16]))),
        asked(Question::Packs { after: None }),
        frames(&[ToDepot::Ask(vec![(world.packs[0].pack, world.packs[0].root)])]),
    ];
    for said in openings {
        let heard = say(&server, &said).await;
        assert!(matches!(heard[..], [ToAgent::Refused { may_retry: false, .. }]), "{heard:?}");
    }
}
