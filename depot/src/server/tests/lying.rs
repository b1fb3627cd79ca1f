//! What a lying depot tries, when another one copies from it.

use strongroom_core::fetch::{Answer, LISTED_MAX, Question};
use strongroom_platform::rng::SystemEntropy;
use strongroom_proto::uploads::read_frame;
use tokio::io::AsyncWriteExt as _;

use super::*;
use crate::backend::Backend as _;

/// What it answers to a question.
type Lie = fn(&Question) -> Vec<Answer>;

/// A depot that answers as it likes.
struct Liar(Lie);

#[async_trait]
impl Way for Liar {
    async fn dial(&self) -> io::Result<Connection> {
        let (here, there) = Connection::pair((peer("depot", 3), peer("depot", 2)), ROOM);
        let lie = self.0;
        tokio::spawn(async move {
            let Connection { mut incoming, mut outgoing, .. } = there;
            while let Ok(Some((head, content))) = read_frame(&mut incoming).await {
                let question = Question::decode(head, &content).unwrap();
                let answers = if matches!(question, Question::Open(_)) { vec![Answer::Ready] } else { lie(&question) };
                let mut said = Vec::new();
                for answer in answers {
                    answer.encode(&mut said);
                }
                drop(outgoing.write_all(&said).await);
            }
        });
        Ok(here)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_make_no_sense_are_errors_and_take_no_memory() {
    let lies: [(&str, Lie); 8] = [
        ("a list that never ends", |_| vec![Answer::Packs(vec![(PackId([1; 16]), 1); LISTED_MAX])]),
        ("a list that goes backwards", |_| vec![Answer::Packs(vec![(PackId([2; 16]), 1), (PackId([1; 16]), 1)])]),
        ("a list of something else", |_| vec![Answer::Manifests(vec![1])]),
        ("no list", |_| vec![Answer::Ready]),
        ("bytes before their length", |_| vec![Answer::Piece(vec![1; 10])]),
        ("more bytes than were asked for", |_| vec![Answer::Found(Some(100)), Answer::Piece(vec![1; 101])]),
        ("a pack without an end", |_| vec![Answer::Found(Some(u64::MAX - 1)), Answer::Piece(vec![1; 200_000])]),
        ("a refusal", |_| vec![Answer::Refused { code: 9_999, may_retry: false, message: "no".into() }]),
    ];
    for (what, lie) in lies {
        let backend = Arc::new(RemoteBackend::new(SOURCE, Arc::new(Liar(lie)), Handle::current()));
        let asked = tokio::task::spawn_blocking(move || {
            (backend.list_packs().is_err(), backend.read_pack(PackId([1; 16]), 0, 100).is_err())
        });
        let is_error = tokio::time::timeout(PATIENCE, asked).await.unwrap().unwrap();
        assert_eq!(is_error, (true, true), "{what}");
    }
}

/// Spoils something in a depot that others copy from.
type Spoil = fn(&World, &Depot, &SimDisk);

fn replace(disk: &SimDisk, path: &str, bytes: &[u8]) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    durable_replace(&disk, path, bytes).unwrap();
}

fn pack_path(pack: PackId) -> String {
    format!("packs/{:02x}/{pack}.pack", pack.0[0])
}

fn manifest_path() -> String {
    format!("manifests/{SOURCE}/{:020}.manifest", 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_lying_depot_gives_is_never_kept_nor_signed_for() {
    let spoils: [(&str, Spoil); 8] = [
        ("a changed pack", |world, _, disk| {
            let path = pack_path(world.packs[0].pack);
            let mut bytes = disk.read(&path, u64::MAX).unwrap();
            bytes[2_000] ^= 1;
            replace(disk, &path, &bytes);
        }),
        ("another pack of the source", |world, _, disk| {
            let other = disk.read(&pack_path(world.packs[1].pack), u64::MAX).unwrap();
            replace(disk, &pack_path(world.packs[0].pack), &other);
        }),
        ("a pack that lacks its end", |world, _, disk| {
            let path = pack_path(world.packs[0].pack);
            let bytes = disk.read(&path, u64::MAX).unwrap();
            replace(disk, &path, &bytes[..bytes.len() - 40]);
        }),
        ("a pack that is gone", |world, _, disk| disk.remove(&pack_path(world.packs[0].pack)).unwrap()),
        ("another snapshot at this place", |world, _, disk| {
            replace(disk, &manifest_path(), &world.domain.manifest(1, None, &[]).bytes);
        }),
        ("a changed snapshot", |_, _, disk| {
            let mut bytes = disk.read(&manifest_path(), u64::MAX).unwrap();
            bytes[60] ^= 1;
            replace(disk, &manifest_path(), &bytes);
        }),
        ("a keyring of somebody else", |world, depot, disk| {
            let path = format!("keys/{}.keyring", depot.domain());
            let text = String::from_utf8(disk.read(&path, u64::MAX).unwrap()).unwrap();
            replace(disk, &path, text.replace(&SOURCE.to_string(), &"07".repeat(16)).as_bytes());
            assert!(world.packs.len() == 3);
        }),
        ("no keyring", |_, depot, disk| disk.remove(&format!("keys/{}.keyring", depot.domain())).unwrap()),
    ];
    for (what, spoil) in spoils {
        let (world, liar) = arrived().await;
        spoil(&world, &world.depot(), &world.disk);
        let empty = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
        let other = world.serve_at(empty.clone());
        world.book.receipts.lock().unwrap().clear();
        let filled = other.fill(world.charge(), vec![remote(&liar, "depot", 3)]).await;
        assert!(!matches!(filled, Ok(Filled { snapshots: 1.., .. })), "{what}: {filled:?}");
        assert!(empty.sequences(SOURCE).unwrap().is_empty(), "{what}");
        assert!(world.book.receipts.lock().unwrap().is_empty(), "{what}");
        assert_eq!(scrub(&empty, &[], &mut |_, _| ()).unwrap().findings, [], "{what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_let_go_of_bytes_can_prove_no_possession() {
    let world = World::new(2, 300_000);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.add(Load::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
    let copy = || {
        let disk = SimDisk::from_seed(9);
        let depot = world.domain.depot(Arc::new(disk.clone())).unwrap();
        for pack in &world.packs {
            let mut sink = depot.backend().put_pack(pack.pack).unwrap();
            sink.write(&world.spool.objects[&Object::Pack(pack.pack)]).unwrap();
            sink.commit().unwrap();
        }
        depot.put_manifest(&world.manifest.bytes).unwrap();
        (depot, disk)
    };
    let spoil: [(Spoil, &[Possession]); 5] = [
        (|_, _, _| {}, &[Possession::Kept]),
        (
            |world, depot, _| world.packs.iter().for_each(|it| depot.backend().set_aside(it.pack).unwrap()),
            &[Possession::Lost],
        ),
        (|world, _, disk| world.packs.iter().for_each(|it| cut_off(disk, it)), &[Possession::Lost]),
        // Every second sector of it: whatever is asked for, some of it is gone.
        (|world, _, disk| world.packs.iter().for_each(|it| forget_half(disk, it)), &[Possession::Lost]),
        // A depot that is still being filled has promised nothing.
        (|_, _, disk| disk.remove(&format!("manifests/{SOURCE}/{:020}.manifest", 1)).unwrap(), &[]),
    ];
    for (number, (spoil, expected)) in spoil.into_iter().enumerate() {
        let (depot, disk) = copy();
        spoil(&world, &depot, &disk);
        let server = world.serve();
        for _ in 0..10 {
            let others = vec![(DepotId([3; 16]), depot.clone())];
            server.challenge(&world.charge(), others, Arc::new(SystemEntropy)).await.unwrap();
        }
        let seen: Vec<Possession> = server.done().challenges.into_keys().map(|(_, possession)| possession).collect();
        assert_eq!(seen, expected, "{number}");
    }
}

fn path_of(pack: &SealedPack) -> String {
    format!("packs/{}/{}.pack", &pack.pack.to_string()[..2], pack.pack)
}

fn cut_off(disk: &SimDisk, pack: &SealedPack) {
    disk.open_update(&path_of(pack)).unwrap().set_len(0).unwrap();
}

fn forget_half(disk: &SimDisk, pack: &SealedPack) {
    let path = path_of(pack);
    (0..pack.bytes / 512).step_by(2).for_each(|sector| disk.lose_write(&path, sector).unwrap());
}
