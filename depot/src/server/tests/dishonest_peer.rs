//! Tests of replication from, and challenges to, a dishonest peer depot.

use strongroom_core::fetch::{FetchRequest, FetchResponse, LISTED_MAX};
use strongroom_core::incident::IncidentKind::{FalseCopy, MissingCopy};
use strongroom_platform::rng::SystemEntropy;
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use super::*;
use crate::backend::RepositoryReader as _;

/// A function that produces the peer's responses to a request.
type Responder = fn(&FetchRequest) -> Vec<FetchResponse>;

/// A peer depot that returns arbitrary responses.
struct DishonestDepot(Responder);

#[async_trait]
impl Way for DishonestDepot {
    async fn dial(&self) -> io::Result<Connection> {
        let (here, there) = Connection::pair((peer("depot", 3), peer("depot", 2)), PIPE_BYTES);
        let lie = self.0;
        tokio::spawn(async move {
            let Connection { mut incoming, mut outgoing, .. } = there;
            while let Ok(Some((head, content))) = read_frame(&mut incoming).await {
                let question = FetchRequest::decode(head, &content).unwrap();
                let answers =
                    if matches!(question, FetchRequest::Open(_)) { vec![FetchResponse::Ready] } else { lie(&question) };
                let mut encoded = Vec::new();
                for answer in answers {
                    answer.encode(&mut encoded);
                }
                drop(outgoing.write_all(&encoded).await);
            }
        });
        Ok(here)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_responses_are_errors_and_use_bounded_memory() {
    let lies: [(&str, Responder); 9] = [
        ("a list that never ends", |_| vec![FetchResponse::Packs(vec![(PackId([1; 16]), 1); LISTED_MAX])]),
        ("a list that goes backwards", |_| {
            vec![FetchResponse::Packs(vec![(PackId([2; 16]), 1), (PackId([1; 16]), 1)])]
        }),
        ("a list of something else", |_| vec![FetchResponse::Manifests(vec![1])]),
        ("byte after byte", |_| vec![FetchResponse::Found(Some(1 << 20)), FetchResponse::Piece(vec![1])]),
        ("no list", |_| vec![FetchResponse::Ready]),
        ("bytes before their length", |_| vec![FetchResponse::Piece(vec![1; 10])]),
        ("more bytes than were asked for", |_| {
            vec![FetchResponse::Found(Some(100)), FetchResponse::Piece(vec![1; 101])]
        }),
        ("a pack without an end", |_| {
            vec![FetchResponse::Found(Some(u64::MAX - 1)), FetchResponse::Piece(vec![1; 200_000]), FetchResponse::Ready]
        }),
        ("a refusal", |_| vec![FetchResponse::Refused { code: 9_999, may_retry: false, message: "no".into() }]),
    ];
    let (world, server) = uploaded_world().await;
    for (what, lie) in lies {
        let backend = Arc::new(RemoteBackend::new(SOURCE, Arc::new(DishonestDepot(lie)), Handle::current()));
        let liar = Depot::open_as(
            Arc::clone(&backend) as _,
            DepotFormat { profile: CipherSuite::Blake3, domain: Domain::id() },
        );
        let asked = tokio::task::spawn_blocking(move || {
            (backend.list_packs().is_err(), backend.read_pack(PackId([1; 16]), 0, 100).is_err())
        });
        let is_error = tokio::time::timeout(TIMEOUT, asked).await.unwrap().unwrap();
        assert_eq!(is_error, (true, true), "{what}");
        server.challenge(&world.charge(), vec![(OTHER, liar)], Arc::new(SystemEntropy)).await.unwrap();
        assert_eq!(world.cluster.reported(), [(MissingCopy, Suspect::Depot(OTHER))].into(), "{what}");
    }
}

/// A function that corrupts the files of a peer depot.
type Tamper = fn(&World, &SimDisk);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_from_a_dishonest_depot_is_never_stored_or_signed_for() {
    let spoils: [(&str, Tamper); 9] = [
        ("a changed pack", |world, disk| {
            let path = pack_path(world.packs[0].pack);
            let mut bytes = disk.read(&path, u64::MAX).unwrap();
            bytes[2_000] ^= 1;
            replace(disk, &path, &bytes);
        }),
        ("another pack of the source", |world, disk| {
            let other = disk.read(&pack_path(world.packs[1].pack), u64::MAX).unwrap();
            replace(disk, &pack_path(world.packs[0].pack), &other);
        }),
        ("a pack of another source", |world, disk| {
            replace(disk, &pack_path(world.packs[0].pack), &world.forged(SourceId([7; 16]), world.packs[0].pack));
        }),
        ("a pack that lacks its end", |world, disk| {
            let path = pack_path(world.packs[0].pack);
            let bytes = disk.read(&path, u64::MAX).unwrap();
            replace(disk, &path, &bytes[..bytes.len() - 40]);
        }),
        ("a pack that is gone", |world, disk| disk.remove(&pack_path(world.packs[0].pack)).unwrap()),
        ("another snapshot at this place", |world, disk| {
            replace(disk, &manifest_path(1), &world.domain.manifest(1, None, &[]).bytes);
        }),
        ("a changed snapshot", |_, disk| {
            let mut bytes = disk.read(&manifest_path(1), u64::MAX).unwrap();
            bytes[60] ^= 1;
            replace(disk, &manifest_path(1), &bytes);
        }),
        ("a keyring of somebody else", |_, disk| {
            let [path, spare] = keyring_paths();
            let text = String::from_utf8(disk.read(&path, u64::MAX).unwrap()).unwrap();
            replace(disk, &path, text.replace(&SOURCE.to_string(), &"07".repeat(16)).as_bytes());
            disk.remove(&spare).unwrap();
        }),
        ("no keyring", |_, disk| keyring_paths().iter().for_each(|path| disk.remove(path).unwrap())),
    ];
    for (what, spoil) in spoils {
        let (world, liar) = uploaded_world().await;
        spoil(&world, &world.disk);
        let empty = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
        let other = world.serve_at(empty.clone());
        world.cluster.receipts.lock().unwrap().clear();
        let filled = other.fill(world.charge(), vec![(OTHER, remote(&liar, "depot", 3))]).await;
        // Replication does not report a peer for a file that is merely missing. Challenges detect missing files.
        let is_lie = !["a pack that is gone", "no keyring"].contains(&what);
        assert_eq!(world.cluster.reported().contains(&(FalseCopy, Suspect::Depot(OTHER))), is_lie, "{what}");
        assert!(!matches!(filled, Ok(Replicated { snapshots: 1.., .. })), "{what}: {filled:?}");
        assert!(empty.sequences(SOURCE).unwrap().is_empty(), "{what}");
        assert!(world.cluster.receipts.lock().unwrap().is_empty(), "{what}");
        assert_eq!(scrub(&empty, &[], &mut |_, _| ()).unwrap().findings, [], "{what}");
    }
}

/// Creates a depot with two snapshots of one pack each.
fn with_history(world: &World, disk: &SimDisk, manifests: &[SealedManifest; 2]) -> Depot {
    let depot = world.domain.depot(Arc::new(disk.clone())).unwrap();
    for (pack, manifest) in world.packs.iter().zip(manifests) {
        let mut sink = depot.backend().put_pack(pack.pack).unwrap();
        sink.write(&world.spool.objects[&Object::Pack(pack.pack)]).unwrap();
        sink.commit().unwrap();
        depot.put_manifest(&manifest.bytes).unwrap();
    }
    depot
}

fn newest(world: &World) -> String {
    pack_path(world.packs[1].pack)
}

/// Ways in which a depot changes its data after signing a receipt, each with the expected incident.
const TAMPERING_CASES: [(&str, Tamper, Option<IncidentKind>); 10] = [
    ("nothing", |_, _| {}, None),
    ("its manifest is still on the way", |_, disk| disk.remove(&manifest_path(2)).unwrap(), None),
    ("acknowledged without storing", |world, disk| disk.remove(&newest(world)).unwrap(), Some(MissingCopy)),
    ("kept an empty file", |world, disk| replace(disk, &newest(world), &[]), Some(MissingCopy)),
    (
        "rolled back",
        |world, disk| [newest(world), manifest_path(2)].iter().for_each(|path| disk.remove(path).unwrap()),
        Some(MissingCopy),
    ),
    (
        "kept every second sector",
        |world, disk| {
            (0..world.packs[1].bytes / 512)
                .step_by(2)
                .for_each(|sector| disk.lose_write(&newest(world), sector).unwrap());
        },
        Some(FalseCopy),
    ),
    (
        "substituted a sound pack",
        |world, disk| replace(disk, &newest(world), &world.forged(SOURCE, world.packs[1].pack)),
        Some(FalseCopy),
    ),
    (
        "serves another source's pack",
        |world, disk| {
            replace(disk, &newest(world), &world.forged(SourceId([7; 16]), world.packs[1].pack));
        },
        Some(FalseCopy),
    ),
    (
        "equivocates, with a history that the source's key has signed",
        |world, disk| {
            replace(
                disk,
                &manifest_path(2),
                &world.domain.manifest(2, Some(world.manifest.head_hash), &[&world.packs[1]]).bytes,
            );
        },
        Some(FalseCopy),
    ),
    (
        "gives an older snapshot for the newest",
        |_, disk| {
            replace(disk, &manifest_path(2), &disk.read(&manifest_path(1), u64::MAX).unwrap());
        },
        Some(FalseCopy),
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_challenge_detects_and_reports_a_depot_that_violates_its_receipt() {
    let world = World::new(2, 300_000);
    let first = world.domain.manifest(1, None, &[&world.packs[0]]);
    let second = world.domain.manifest(2, Some(first.head_hash), &[&world.packs[1]]);
    let (manifests, own) = ([first, second], SimDisk::from_seed(8));
    let server = world.serve_at(with_history(&world, &own, &manifests));
    let challenge = async |id, depot: &Depot| {
        let others = vec![(id, remote(&world.serve_at(depot.clone()), "depot", 3))];
        drop(server.challenge(&world.charge(), others, Arc::new(SystemEntropy)).await);
        world.cluster.reported()
    };
    for (what, spoil, kind) in TAMPERING_CASES {
        let disk = SimDisk::from_seed(9);
        let depot = with_history(&world, &disk, &manifests);
        spoil(&world, &disk);
        assert_eq!(
            challenge(OTHER, &depot).await,
            kind.map(|kind| (kind, Suspect::Depot(OTHER))).into_iter().collect(),
            "{what}"
        );
        assert_eq!(challenge(DepotId([4; 16]), &depot).await, [].into(), "{what}, of one that has signed nothing");
    }
    let counted: Vec<_> = server.done().challenges.into_keys().collect();
    assert_eq!(counted, [(OTHER, ChallengeResult::Kept), (OTHER, ChallengeResult::Lost)]);
    replace(&own, &newest(&world), &world.forged(SOURCE, world.packs[1].pack));
    let honest = with_history(&world, &SimDisk::from_seed(9), &manifests);
    assert_eq!(challenge(OTHER, &honest).await, [].into(), "a depot with a bad copy reports no peer");
}
