//! Copies, and what becomes of them when nobody wants them any more.

use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::Disk;
use tokio_stream::StreamExt;

use super::*;
use crate::server::api::tests::installation::Installation;
use crate::store;

const DEADLINE: Duration = Duration::from_secs(30);
/// Short, so that a test need not wait; nobody reads at all.
const STALL: Duration = Duration::from_millis(50);

/// Files in the folder of the state beside the state itself.
fn copies(disk: &dyn Disk) -> usize {
    disk.list(store::DIR).unwrap().iter().filter(|entry| entry.name.ends_with(".staged")).count()
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock)
}

/// Somewhere that takes nothing: one message waits there already.
fn stuck() -> (Parts, mpsc::Receiver<Result<BackupPart, Status>>) {
    let (to, stream) = mpsc::channel(1);
    to.try_send(Ok(BackupPart { part: None })).unwrap();
    (Parts { to, stall_max: STALL }, stream)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_is_cut_off_and_leaves_no_copy() {
    let it = Installation::start().await;
    let state = it.engine.copy().await.unwrap().unwrap_or_else(|answer| panic!("{answer:?}"));
    assert_eq!(copies(it.disk.as_ref()), 1);
    let identity = it.engine.inspect(|member| *member.identity()).await.unwrap();
    let alone = Arc::new(Semaphore::new(1));
    let permit = Arc::clone(&alone).try_acquire_owned().unwrap();
    let copy = Copy { state, identity, clock: clock(), _alone: permit };
    let (parts, _stream) = stuck();
    let runtime = Handle::current();
    let writing = tokio::task::spawn_blocking(move || copy.write(parts, runtime));
    let written = tokio::time::timeout(DEADLINE, writing).await.expect("it is cut off").unwrap();
    assert_eq!(written.unwrap_err().code, "stalled");
    assert_eq!((copies(it.disk.as_ref()), alone.available_permits()), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_nobody_waits_for_any_more_is_removed() {
    let it = Installation::start().await;
    // Hardly ever is it there at once.
    drop(tokio::time::timeout(Duration::ZERO, it.engine.copy()).await);
    // Copies are made one after the other: when this one is there, the one before is gone.
    let copy = tokio::time::timeout(DEADLINE, it.engine.copy()).await.expect("in time").unwrap();
    let copy = copy.unwrap_or_else(|answer| panic!("{answer:?}"));
    assert_eq!(copies(it.disk.as_ref()), 1);
    drop(copy);
    assert_eq!(copies(it.disk.as_ref()), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_goes_away_leaves_no_copy_and_keeps_nobody_out() {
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
                    // The one before is not noticed to be gone yet.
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
    let is_free = async { drop(Arc::clone(&backups.alone).acquire_owned().await) };
    tokio::time::timeout(DEADLINE, is_free).await.expect("in time");
    assert_eq!(copies(it.disk.as_ref()), 0);
}
