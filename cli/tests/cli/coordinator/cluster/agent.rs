//! An agent of a group: enrolled by a token, and following its leader over the link that agents ship.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use strongroom_agent::orders::{Dial, Follower, Host, RUNS_MAX, RunHandle, RunOrder, RunStore, Runner};
use strongroom_coordinator::daemon::{Home, Machine};
use strongroom_host::Transport;
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol};
use strongroom_host::joining::read_token;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::rng::SystemEntropy;
use strongroom_platform::tls::HotIdentity;
use strongroom_proto::agents::v1::GetSourcesRequest;
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::get_sources_reply::Result as Listed;
use strongroom_proto::client::{Dial as _, DialFailed};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::harness::Place;
use crate::support::daemons::Daemons;

/// How long an order may take to come.
const PATIENCE: Duration = Duration::from_mins(1);

/// An agent's folder, and the members that it asks.
pub(super) struct Agent {
    pub(super) folder: PathBuf,
    members: Vec<String>,
}

struct Way(Transport);

impl Dial for Way {
    type Error = DialFailed;

    async fn dial(&self, address: &str) -> Result<Channel, DialFailed> {
        self.0.dial(address).await
    }
}

/// Hands each run to the test.
struct Handed(SyncSender<(RunOrder, RunHandle)>);

impl Runner for Handed {
    fn begin(&self, order: RunOrder, handle: RunHandle) {
        drop(self.0.send((order, handle)));
    }
}

/// An agent at work, until it is dropped.
pub(super) struct AtWork {
    begun: Receiver<(RunOrder, RunHandle)>,
    stop: watch::Sender<bool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

impl Agent {
    /// Has an agent join by a token.
    pub(super) fn join(place: &Place, daemons: &Daemons, name: &str) -> Self {
        let token = ["agent", "token", "--region", "here", "--site", "here", "--name", name, "--quiet"];
        let file = place.path("agent-token");
        std::fs::write(&file, daemons.ask(&token).done().out.trim()).unwrap();
        let members = daemons.json(&["coordinator", "members"]);
        let address = |it: &serde_json::Value| it["address"].as_str().unwrap().to_owned();
        let members: Vec<String> = members["members"].as_array().unwrap().iter().map(address).collect();
        let folder = place.path(name);
        let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
        let newcomer = EnrollingParty::Agent { name: name.to_owned() };
        let enrolling = Enrolling { token: read_token(&file).unwrap(), endpoints: members.clone(), newcomer };
        runtime().block_on(enrol(&folder, enrolling, &machine)).unwrap();
        Self { folder, members }
    }

    /// The folder, as an option.
    pub(super) fn option(&self) -> String {
        format!("--agent={}", self.folder.display())
    }

    fn transport(folder: &Path) -> Transport {
        let home = Home::open(folder).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
        Transport::new(own, home.roots("").unwrap(), Arc::new(SystemClock))
    }

    /// The names of the sources that a member tells this agent of; nothing if it is not let in.
    pub(super) fn sources(&self) -> Option<Vec<String>> {
        Some(self.listed()?.into_iter().map(|it| it.name).collect())
    }

    /// Their policies, as an agent of feature level 0 gets them.
    pub(super) fn policies(&self) -> Option<Vec<serde_json::Value>> {
        Some(self.listed()?.iter().map(|it| serde_json::from_slice(&it.contract).unwrap()).collect())
    }

    fn listed(&self) -> Option<Vec<strongroom_proto::agents::v1::Source>> {
        runtime().block_on(async {
            let channel = Self::transport(&self.folder).dial(&self.members[0]).await.ok()?;
            let asked = AgentsClient::new(channel).get_sources(GetSourcesRequest::default()).await;
            match asked.ok()?.into_inner().result? {
                Listed::Sources(page) => Some(page.sources),
                Listed::Failure(_) => None,
            }
        })
    }

    /// Follows the leader.
    pub(super) fn follow(&self) -> AtWork {
        let (handed, begun) = sync_channel(RUNS_MAX);
        let (stop, stopped) = watch::channel(false);
        let disk = Arc::new(RealDisk::open(&self.folder).unwrap());
        let (memory, book) = RunStore::open(disk, "orders").unwrap();
        let host = Host {
            dial: Way(Self::transport(&self.folder)),
            runner: Handed(handed),
            entropy: Arc::new(SystemEntropy),
            version: "0.1.0".into(),
            members: self.members.clone(),
        };
        let follow = move || runtime().block_on(Follower::new(host, memory, book).keep(stopped)).unwrap();
        AtWork { begun, stop, thread: Some(std::thread::spawn(follow)) }
    }
}

impl AtWork {
    /// The next run that is ordered.
    pub(super) fn begins(&self) -> (RunOrder, RunHandle) {
        self.begun.recv_timeout(PATIENCE).unwrap()
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}
