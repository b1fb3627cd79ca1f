//! Copies the coordinator's whole state to a file or a depot.
//!
//! The copy is received into an unnamed file, validated, stored under its name, and read back once more.

use std::fs::File;
use std::io::{BufReader, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strongroom_coordinator::recovery::backup::{Header, look};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::connection::{Connection, unanswered};
use strongroom_operations::installation::coordinator_access;
use strongroom_platform::disk::{Disk, DurableFile, RealDisk};
use strongroom_proto::client::Said;
use strongroom_proto::common::v1;
use strongroom_proto::operators::v1::backup_part::Part;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{BackupPart, BackupRequest};
use strongroom_repository::backend::{BackendError, StateName, StateStore as _};
use tonic::Streaming;
use tonic::transport::Channel;

use super::depot::Depot;

/// The timeout for each chunk. The leader copies its database before it sends the first.
const PIECE_TIME_MAX: Duration = Duration::from_mins(5);
/// The size of the copy buffer.
const PIECE_BYTES: usize = 256 * 1024;

/// A state backup that was stored and read back.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct BackupDocument {
    /// The file that was written; absent where a depot keeps the copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<PathBuf>,
    /// The name in the depot: cluster, epoch and log index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub cluster: String,
    pub epoch: u64,
    /// The last log entry that it includes.
    pub index: u64,
    pub term: u64,
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub digest: String,
    #[schemars(extend("format" = "date-time"))]
    pub taken: String,
    pub bytes: u64,
}

/// Stores a copy of the state in a depot's directory, or else in a new file.
pub fn run(client: &Client, out: Option<&Path>, depot: Option<&Path>) -> Result<BackupDocument, Failure> {
    let place = Place::of(out, depot)?;
    let mut endpoint = Connection::open(coordinator_access::Purpose::Change, client)?;
    let mut spool = place.spool().attempt(|| "can't create a temporary file for the state backup")?;
    receive(&mut endpoint, &mut spool)?;
    let bytes = spool.metadata().attempt(|| "the copy can't be read")?.len();
    let header = read(&mut spool, "the cluster sent an invalid state backup")?;
    let state = state_of(&header)?;
    place.keep(&mut spool, state)?;
    let again = place.open(state)?;
    let kept = look(BufReader::new(again)).attempt(|| "the stored backup differs from the data that was received")?.0;
    if kept != header {
        return Err(Failure::new(
            Code::StateBackupDamaged,
            "the stored backup differs from the data that was received",
        ));
    }
    let (file, name) = match &place {
        Place::File(file) => (Some(file.clone()), None),
        Place::Depot(_) => (None, Some(state.to_string())),
    };
    let (index, term, epoch) = (header.position.index.0, header.position.term.0, header.epoch.0);
    let (cluster, digest, taken) = (header.cluster, header.digest, header.taken.to_rfc3339());
    Ok(BackupDocument { file, state: name, cluster, epoch, index, term, digest, taken, bytes })
}

/// A copy of the state, in memory.
pub(crate) fn in_memory(client: &Client) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    receive(&mut Connection::open(coordinator_access::Purpose::Change, client)?, &mut bytes).map(|()| bytes)
}

/// Where a copy is kept.
enum Place {
    File(PathBuf),
    Depot(Depot),
}

impl Place {
    fn of(out: Option<&Path>, depot: Option<&Path>) -> Result<Self, Failure> {
        match (out, depot) {
            (_, Some(folder)) => Depot::open(folder).map(Self::Depot),
            (Some(file), None) if file.exists() => {
                Err(Failure::new(Code::Usage, format!("{} already exists", file.display())))
            }
            (Some(file), None) => Ok(Self::File(file.to_owned())),
            (None, None) => Err(Failure::new(Code::Usage, "no destination was given for the state backup")),
        }
    }

    /// A file without a name, on the volume that the copy goes to.
    fn spool(&self) -> std::io::Result<File> {
        match self {
            Self::File(file) => tempfile::tempfile_in(folder_of(file)),
            Self::Depot(depot) => tempfile::tempfile_in(depot.folder()),
        }
    }

    /// Stores the copy under its name, unless that already exists.
    fn keep(&self, spool: &mut File, state: StateName) -> Result<(), Failure> {
        spool.rewind().attempt(|| "the copy can't be read")?;
        match self {
            Self::File(file) => {
                let what = || format!("{} can't be written", file.display());
                let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(folder_of(file)).attempt(what)?);
                let name = file.file_name().map_or_default(|name| name.to_string_lossy().into_owned());
                let mut out = DurableFile::create(&disk, &name).attempt(what)?;
                carry(spool, |piece| out.write_all(piece).attempt(what))?;
                out.commit().attempt(what)
            }
            Self::Depot(depot) => {
                let what = || format!("can't store state {state} in the depot");
                let mut sink = match depot.backend().put_state(state) {
                    // The state at a log index is deterministic, so the existing copy is equivalent.
                    Err(BackendError::StateExists { .. }) => return Ok(()),
                    sink => sink.attempt(what)?,
                };
                carry(spool, |piece| sink.write(piece).attempt(what))?;
                sink.commit().attempt(what)
            }
        }
    }

    fn open(&self, state: StateName) -> Result<Box<dyn Read>, Failure> {
        match self {
            Self::File(file) => {
                let opened = File::open(file).attempt(|| format!("{} can't be read", file.display()))?;
                Ok(Box::new(opened))
            }
            Self::Depot(depot) => Ok(Box::new(depot.state(state)?.reader())),
        }
    }
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn carry(from: &mut File, mut to: impl FnMut(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let len = from.read(&mut piece).attempt(|| "the copy can't be read")?;
        match piece.get(..len) {
            None | Some([]) => return Ok(()),
            Some(bytes) => to(bytes)?,
        }
    }
}

fn read(spool: &mut File, what: &str) -> Result<Header, Failure> {
    spool.rewind().attempt(|| what)?;
    let (header, _) = look(BufReader::new(spool)).attempt(|| what)?;
    Ok(header)
}

/// The name of a state in depots.
fn state_of(header: &Header) -> Result<StateName, Failure> {
    let cluster = u128::from_str_radix(&header.cluster, 16);
    let cluster = cluster.map_err(|_| Failure::new(Code::StateBackupDamaged, "the backup has no cluster id"))?;
    Ok(StateName { cluster: cluster.to_be_bytes(), epoch: header.epoch.0, index: header.position.index.0 })
}

/// Requests a copy of the leader's state, and receives it.
fn receive(endpoint: &mut Connection, spool: &mut impl Write) -> Result<(), Failure> {
    let what = "can't back up the cluster state";
    let asked = endpoint.ask(async |rpc, timeout| rpc.read(timeout, begin).await);
    let mut parts = asked.map_err(|error| unanswered(error, what))?;
    loop {
        let next = endpoint.ask(async |_, _| tokio::time::timeout(PIECE_TIME_MAX, parts.message()).await);
        let part = match next {
            Ok(Ok(part)) => part.map(|part| part.part),
            Ok(Err(status)) => return Err(Failure::because(Code::NoLeader, what, status)),
            Err(_) => return Err(Failure::new(Code::NoLeader, format!("{what}: the leader stopped responding"))),
        };
        match part {
            Some(Some(Part::Piece(piece))) => spool.write_all(&piece).attempt(|| "the copy can't be written")?,
            Some(Some(Part::Failure(failure))) => {
                return Err(Failure::new(Code::NoLeader, format!("{what}: {}", failure.message)));
            }
            Some(None) => {
                return Err(Failure::new(Code::NoLeader, format!("{what}: the reply contains an unknown part")));
            }
            None => return Ok(()),
        }
    }
}

/// The stream of the copy, once the leader has accepted the request.
async fn begin(mut client: OperatorsClient<Channel>) -> Said<Streaming<BackupPart>> {
    let mut parts = client.backup(BackupRequest {}).await?.into_inner();
    Ok(match parts.message().await?.and_then(|part| part.part) {
        Some(Part::Piece(_)) => Ok(parts),
        Some(Part::Failure(failure)) => Err(failure),
        // An unclassified error, so that another member is tried.
        None => Err(v1::Failure::default()),
    })
}
