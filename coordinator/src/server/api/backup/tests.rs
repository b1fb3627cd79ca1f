//! Tests that state copies are removed when their client stalls or disconnects.

use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::Disk;
use tokio_stream::StreamExt;

use super::*;
use crate::server::api::tests::installation::Installation;
use crate::store;

const DEADLINE: Duration = Duration::from_secs(30);
/// A short timeout keeps the test fast; the client never reads.
const STALL: Duration = Duration::from_millis(50);

/// The number of temporary copies of the state file in the state directory.
fn copies(disk: &dyn Disk) -> usize {
    disk.list(store::DIR).unwrap().iter().filter(|entry| entry.name.ends_with(".staged")).count()
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock)
}

/// A sender whose channel is already full.
fn stuck() -> (PartSender, mpsc::Receiver<Result<BackupPart, Status>>) {
    let (to, stream) = mpsc::channel(1);
    to.try_send(Ok(BackupPart { part: None })).unwrap();
    (PartSender { to, stall_max: STALL }, stream)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_client_is_disconnected_and_leaves_no_copy() {
    let it = Installation::start().await;
    let state = it.engine.copy().await.unwrap().unwrap_or_else(|answer| panic!("{answer:?}"));
    assert_eq!(copies(it.disk.as_ref()), 1);
    let identity = it.engine.inspect(|member| *member.identity()).await.unwrap();
    let exclusive = Arc::new(Semaphore::new(1));
    let permit = Arc::clone(&exclusive).try_acquire_owned().unwrap();
    let copy = Copy { state, identity, clock: clock(), _permit: permit };
    let (parts, _stream) = stuck();
    let runtime = Handle::current();
    let writing = tokio::task::spawn_blocking(move || copy.write(parts, runtime));
    let written = tokio::time::timeout(DEADLINE, writing).await.expect("the client is disconnected").unwrap();
    assert_eq!(written.unwrap_err().code, "stalled");
    assert_eq!((copies(it.disk.as_ref()), exclusive.available_permits()), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_copy_is_removed() {
    let it = Installation::start().await;
    // Request a copy of the state and abandon the request. The zero timeout almost always expires before the copy is
    // ready.
    drop(tokio::time::timeout(Duration::ZERO, it.engine.copy()).await);
    // The state is copied for one request at a time. So when this second copy is ready, the abandoned copy has been
    // removed.
    let copy = tokio::time::timeout(DEADLINE, it.engine.copy()).await.expect("in time").unwrap();
    let copy = copy.unwrap_or_else(|answer| panic!("{answer:?}"));
    assert_eq!(copies(it.disk.as_ref()), 1);
    drop(copy);
    assert_eq!(copies(it.disk.as_ref()), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_client_leaves_no_copy_and_does_not_block_others() {
    let (it, operator, _) = Installation::founded().await;
    let backups = Backups::new(clock());
    drop(backups.clone().follow(it.engine.clone(), operator.clone()));
    let kept = async {
        loop {
            let mut stream = backups.clone().follow(it.engine.clone(), operator.clone());
            let mut bytes = 0;
            let mut is_busy = false;
            while let Some(part) = stream.next().await {
                match part.unwrap().part.unwrap() {
                    Part::Piece(piece) => bytes += piece.len(),
                    // The server has not yet noticed that the previous client disconnected.
                    Part::Failure(failure) if failure.code == "busy" => is_busy = true,
                    Part::Failure(failure) => panic!("{failure:?}"),
                }
            }
            if !is_busy {
                return bytes;
            }
        }
    };
    assert!(tokio::time::timeout(DEADLINE, kept).await.expect("in time") > 0);
    let is_free = async { drop(Arc::clone(&backups.exclusive).acquire_owned().await) };
    tokio::time::timeout(DEADLINE, is_free).await.expect("in time");
    assert_eq!(copies(it.disk.as_ref()), 0);
}
