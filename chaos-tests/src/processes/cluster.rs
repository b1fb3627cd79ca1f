//! A cluster of processes: the members' directories, the TCP proxies (links) between the members, and the operator's
//! actions.
//!
//! A slot is the address reserved for one member, with links to and from all other slots. The slots of all possible
//! members are allocated at the start. A member that joins later is therefore reached in the same way as the first.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strongroom_coordinator::daemon::{DaemonError, Home, home};
use strongroom_coordinator::id::MemberId;
use strongroom_host::{HostError, Transport};
use strongroom_platform::clock::{Clock as _, SystemClock, WallTime};
use strongroom_platform::rng::{SystemEntropy, random_array};
use strongroom_platform::tls::{HotIdentity, JoinToken, Role, TokenBinding};
use strongroom_proto::client::{AskError, Client, Dial as _};
use strongroom_proto::operators::v1::change_members_request::Change;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{MintToken, RemoveMember, StatusReply, StatusRequest};
use strongroom_testkit::port;
use tonic::transport::Channel;

use super::dialer::LinkDialer;
use super::link::Link;
use super::program::{self, Process, ProgramError};
use super::wait::{WaitTimeout, until};
use super::wall_clock::WallClock;

/// The number of member addresses (slots) that are reserved at the start. It limits how many members can ever join in
/// one test run.
pub const PLACES: usize = 8;
/// The cluster's only region.
pub const REGION: &str = "here";
/// Timeout for any cluster operation. It allows for a machine that is busy with other tests.
pub const PATIENCE: Duration = Duration::from_mins(1);
/// Timeout for a member's status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one attempt to transfer leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Lifetime of join tokens. A test run takes only a few minutes.
const TOKEN_LIFE_MS: u64 = 50 * 60 * 1_000;

/// A failure in managing the cluster, as opposed to a failure of the property under test.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A process could not be run or signalled, or a command failed.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// A wait timed out.
    #[error(transparent)]
    TooLate(#[from] WaitTimeout),
    /// A member's directory can't be used.
    #[error(transparent)]
    Daemon(#[from] DaemonError),
    /// An identity can't be used.
    #[error(transparent)]
    Host(#[from] HostError),
    /// A file or socket operation failed.
    #[error("the machine refuses")]
    Io(#[source] io::Error),
    /// An operator request failed.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// A join token could not be created.
    #[error("no join token is to be had: {0}")]
    Token(String),
    /// A member exited unexpectedly.
    #[error("member {place} ended by itself with {status}")]
    Ended {
        /// The member's index in the test cluster.
        place: usize,
        /// The exit status.
        status: std::process::ExitStatus,
    },
    /// A member restarted after losing its disk, although it should have refused to start.
    #[error("member {place} runs again, and its disk was lost")]
    Revived {
        /// The member's index in the test cluster.
        place: usize,
    },
    /// All addresses reserved for members have been used, so no further member can join.
    #[error("there is no place left")]
    Full,
}

impl From<io::Error> for ClusterError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The directory, address and process of a current, former or future member.
struct Slot {
    folder: PathBuf,
    log: PathBuf,
    address: String,
    process: Option<Process>,
    is_paused: bool,
    member: Option<MemberId>,
    /// The proxy through which clients reach the member. If `None`, they connect directly.
    client_link: Option<Link>,
    wall_clock: Option<WallClock>,
}

/// A cluster of local processes.
pub struct Cluster {
    root: PathBuf,
    slots: Vec<Slot>,
    links: BTreeMap<(usize, usize), Link>,
}

impl Cluster {
    /// Bootstraps a one-member cluster under `root`. Its members communicate through TCP proxies that can be cut.
    pub async fn found(root: PathBuf) -> Result<Self, ClusterError> {
        Self::begin(root, true).await
    }

    /// Bootstraps a cluster without the TCP proxies that simulate network faults. Its members connect directly, as on
    /// real hosts, which suits benchmarks.
    pub async fn found_directly(root: PathBuf) -> Result<Self, ClusterError> {
        Self::begin(root, false).await
    }

    async fn begin(root: PathBuf, has_links: bool) -> Result<Self, ClusterError> {
        let place = |number: usize| {
            let listener = port::hold()?;
            let address = listener.local_addr()?.to_string();
            let (folder, log) = (root.join(format!("m{number}")), root.join(format!("m{number}.log")));
            let place = Slot {
                folder,
                log,
                address,
                process: None,
                is_paused: false,
                member: None,
                client_link: None,
                wall_clock: None,
            };
            Ok::<_, io::Error>((listener, place))
        };
        // Keep every port bound until all are chosen, so that no address is assigned twice.
        let held = (0..PLACES).map(place).collect::<Result<Vec<_>, _>>()?;
        let mut slots: Vec<Slot> = held.into_iter().map(|(_, place)| place).collect();
        let mut links = BTreeMap::new();
        for place in slots.iter_mut().filter(|_| has_links) {
            place.client_link = Some(Link::new(&place.address).await?);
        }
        for from in (0..PLACES).filter(|_| has_links) {
            for (to, place) in slots.iter().enumerate().filter(|(to, _)| *to != from) {
                links.insert((from, to), Link::new(&place.address).await?);
            }
        }
        let mut cluster = Self { root, slots, links };
        let first = cluster.place(0)?;
        let (folder, address) = (first.folder.to_string_lossy().into_owned(), first.address.clone());
        let words = ["init", &folder, "--name", "m0", "--listen", &address, "--region", REGION];
        let more = ["--jurisdiction", "DE", "--trust-domain", "chaos.example"];
        tokio::task::block_in_place(|| program::run(&[&words[..], &more].concat()))?;
        // Move the operator's credentials and the root key off the member, which may lose its disk.
        for part in [home::OPERATOR, "root"] {
            std::fs::rename(cluster.place(0)?.folder.join(part), cluster.root.join(part))?;
        }
        cluster.route(0)?;
        cluster.start(0)?;
        cluster.note_member(0).await?;
        Ok(cluster)
    }

    /// Adds a member in the next free slot, starts it, and waits until it is a voter. Returns the slot number.
    pub async fn join(&mut self) -> Result<usize, ClusterError> {
        let free = self.slots.iter().position(|place| place.member.is_none() && !place.folder.exists());
        let number = free.ok_or(ClusterError::Full)?;
        let token = self.mint("member", "").await?;
        let place = self.place(number)?;
        let (folder, address) = (place.folder.to_string_lossy().into_owned(), place.address.clone());
        let file = self.root.join(format!("token-{number}"));
        std::fs::write(&file, token)?;
        let (name, file) = (format!("m{number}"), file.to_string_lossy().into_owned());
        let endpoints = self.addresses().join(",");
        let words = ["join", &folder, "--name", &name, "--listen", &address, "--token-file", &file];
        tokio::task::block_in_place(|| program::run(&[&words[..], &["--endpoint", &endpoints]].concat()))?;
        self.route(number)?;
        tokio::task::block_in_place(|| self.install_issuer(&folder))?;
        self.start(number)?;
        self.note_member(number).await?;
        let member = self.member(number);
        until(PATIENCE, async || {
            let status = self.leader_status().await.ok_or("nobody leads")?;
            let part = status.members.iter().find(|it| Some(&it.member) == member.as_ref()).map(|it| it.part.clone());
            if part.as_deref() == Some("voter") { Ok(()) } else { Err(format!("m{number} is {part:?}")) }
        })
        .await?;
        Ok(number)
    }

    /// Removes a member from the cluster and kills its process.
    pub async fn remove(&mut self, number: usize) -> Result<(), ClusterError> {
        let Some(member) = self.member(number) else { return Ok(()) };
        let change = Change::Remove(RemoveMember { member: member.clone() });
        let mut client = Client::new(self.operator()?, self.addresses(), new_session()?);
        match client.change(change, PATIENCE).await {
            // An unknown outcome is acceptable, because the member list is polled below until the member is gone.
            Ok(_) | Err(AskError::Unknown { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        until(PATIENCE, async || {
            let status = self.leader_status().await.ok_or("nobody leads")?;
            let is_gone = status.members.iter().all(|it| it.member != member);
            if is_gone { Ok(()) } else { Err(format!("m{number} is not removed")) }
        })
        .await?;
        if let Some(mut process) = self.place_mut(number)?.process.take() {
            process.kill()?;
        }
        self.place_mut(number)?.member = None;
        Ok(())
    }

    /// Transfers leadership to the member that joined last.
    pub async fn hand_over_to_newest(&self) -> Result<(), ClusterError> {
        let newest = self.members().last().copied().ok_or(ClusterError::Full)?;
        let member = self.member(newest).ok_or(ClusterError::Full)?;
        until(PATIENCE, async || {
            if self.leader().await == Some(newest) {
                return Ok(());
            }
            let client = self.operator().map(|dial| (dial, new_session()));
            let Ok((dial, Ok(session))) = client else { return Err("there is no operator".to_owned()) };
            let asked = Client::new(dial, self.addresses(), session).transfer(&member, TRANSFER_TIMEOUT).await;
            Err(format!("m{newest} does not lead yet: {asked:?}"))
        })
        .await?;
        Ok(())
    }

    /// Simulates the loss of a member's disk: kills its process and deletes its data directory.
    pub fn wipe(&mut self, number: usize) -> Result<(), ClusterError> {
        self.kill(number)?;
        let data = self.place(number)?.folder.join("data");
        std::fs::remove_dir_all(data)?;
        Ok(())
    }

    /// Restarts a member under its old identity after the loss of its disk, and requires it to exit with an error.
    pub async fn require_refused(&self, number: usize) -> Result<(), ClusterError> {
        let place = self.place(number)?;
        let mut process = Process::start(&place.folder, &place.log, None)?;
        let ended = until(PATIENCE, async || match process.ended() {
            Ok(Some(status)) => Ok(status),
            _ => Err(format!("m{number} runs without its disk")),
        });
        let status = ended.await?;
        if status.success() { Err(ClusterError::Revived { place: number }) } else { Ok(()) }
    }

    /// Gives each member started after this call its own adjustable wall clock.
    pub fn give_wall_clocks(&mut self) -> Result<(), ClusterError> {
        for place in &mut self.slots {
            place.wall_clock = Some(WallClock::new(&place.folder.with_extension("clock"))?);
        }
        Ok(())
    }

    /// Offsets a member's wall clock by `years`.
    pub fn set_wall_clock(&self, number: usize, years: i64) -> Result<(), ClusterError> {
        match &self.place(number)?.wall_clock {
            Some(clock) => Ok(clock.set(years)?),
            None => Ok(()),
        }
    }

    /// Counts the occurrences of `sentence` in a member's log file.
    pub fn has_said(&self, number: usize, sentence: &str) -> Result<usize, ClusterError> {
        Ok(std::fs::read_to_string(&self.place(number)?.log)?.matches(sentence).count())
    }

    /// Starts the process of the member with index `number`.
    pub fn start(&mut self, number: usize) -> Result<(), ClusterError> {
        let place = self.place_mut(number)?;
        place.process = Some(Process::start(&place.folder, &place.log, place.wall_clock.clone())?);
        place.is_paused = false;
        Ok(())
    }

    /// Kills a member with `SIGKILL`.
    pub fn kill(&mut self, number: usize) -> Result<(), ClusterError> {
        match self.place_mut(number)?.process.take() {
            Some(mut process) => Ok(process.kill()?),
            None => Ok(()),
        }
    }

    /// Pauses or resumes a member's process.
    pub fn set_paused(&mut self, number: usize, is_paused: bool) -> Result<(), ClusterError> {
        let place = self.place_mut(number)?;
        place.is_paused = is_paused;
        match &place.process {
            Some(process) if is_paused => Ok(process.pause()?),
            Some(process) => Ok(process.resume()?),
            None => Ok(()),
        }
    }

    /// Cuts or restores the link from one member to another.
    pub fn set_link(&self, from: usize, to: usize, is_open: bool) {
        if let Some(link) = self.links.get(&(from, to)) {
            link.set(is_open);
        }
    }

    /// Cuts or restores the link from the clients to a member.
    pub fn set_door(&self, number: usize, is_open: bool) {
        if let Some(client_link) = self.slots.get(number).and_then(|place| place.client_link.as_ref()) {
            client_link.set(is_open);
        }
    }

    /// Restores all network links that were cut, both between members and from clients.
    pub fn mend(&self) {
        let client_links = self.slots.iter().filter_map(|place| place.client_link.as_ref());
        self.links.values().chain(client_links).for_each(|link| link.set(true));
    }

    /// Returns the slot numbers of the current members.
    pub fn members(&self) -> Vec<usize> {
        (0..PLACES).filter(|number| self.member(*number).is_some()).collect()
    }

    /// Returns the slot numbers of the members that are not paused.
    pub fn moving(&self) -> Vec<usize> {
        let is_paused = |number: &usize| self.slots.get(*number).is_some_and(|place| place.is_paused);
        self.members().into_iter().filter(|number| !is_paused(number)).collect()
    }

    /// Returns the slot number of the leader, if a member reports itself as leader.
    pub async fn leader(&self) -> Option<usize> {
        let leader = self.leader_status().await?.member;
        (0..PLACES).find(|number| self.member(*number).as_ref() == Some(&leader))
    }

    /// Connects to the leader as the operator.
    pub async fn leader_channel(&self) -> Option<Channel> {
        let place = self.slots.get(self.leader().await?)?;
        self.operator().ok()?.dial(&place.address).await.ok()
    }

    /// Fails if a process that should be running has exited.
    pub fn require_alive(&mut self) -> Result<(), ClusterError> {
        for (place, it) in self.slots.iter_mut().enumerate() {
            if let Some(process) = &mut it.process
                && let Some(status) = process.ended()?
            {
                return Err(ClusterError::Ended { place, status });
            }
        }
        Ok(())
    }

    /// Waits until all members have the same applied index and state digest.
    pub async fn require_equal(&self) -> Result<(), ClusterError> {
        until(PATIENCE, async || {
            let mut seen = Vec::new();
            for number in self.members() {
                let status = self.status(number).await.ok_or_else(|| format!("m{number} does not answer"))?;
                seen.push((status.applied, status.state_digest));
            }
            let is_equal = seen.windows(2).all(|pair| pair.first() == pair.last());
            if is_equal { Ok(()) } else { Err(format!("the states differ: {seen:?}")) }
        })
        .await?;
        Ok(())
    }

    /// Creates an operator client whose connections to members can be cut.
    pub fn client(&self) -> Result<Client<LinkDialer>, ClusterError> {
        let client_links =
            self.slots.iter().filter_map(|it| Some((it.address.clone(), it.client_link.as_ref()?.address.clone())));
        Ok(Client::new(LinkDialer::new(self.operator()?, client_links.collect()), self.addresses(), new_session()?))
    }

    /// Returns the members' addresses. Paused members are omitted, because requests to them would hang.
    pub fn addresses(&self) -> Vec<String> {
        self.slots.iter().filter(|it| it.member.is_some() && !it.is_paused).map(|it| it.address.clone()).collect()
    }

    fn operator(&self) -> Result<Transport, ClusterError> {
        transport(&Home::open(&self.root.join(home::OPERATOR))?, "")
    }

    async fn status(&self, number: usize) -> Option<StatusReply> {
        let place = self.slots.get(number).filter(|place| place.process.is_some() && !place.is_paused)?;
        let asked = async {
            let channel = self.operator().ok()?.dial(&place.address).await.ok()?;
            OperatorsClient::new(channel).status(StatusRequest {}).await.ok()
        };
        tokio::time::timeout(STATUS_TIMEOUT, asked).await.ok()?.map(tonic::Response::into_inner)
    }

    /// Returns the leader's status. If several members claim to lead, the one with the highest term is used.
    async fn leader_status(&self) -> Option<StatusReply> {
        let mut found: Option<StatusReply> = None;
        let term = |status: &StatusReply| status.standing.as_ref().map_or(0, |standing| standing.term);
        for number in self.members() {
            if let Some(status) = self.status(number).await
                && status.standing.as_ref().is_some_and(|standing| standing.leader == status.member)
                && found.as_ref().is_none_or(|other| term(other) < term(&status))
            {
                found = Some(status);
            }
        }
        found
    }

    async fn note_member(&mut self, number: usize) -> Result<(), ClusterError> {
        let home = self.place(number)?.folder.join("data").join("member.json");
        let text = std::fs::read_to_string(home)?;
        // The file has a fixed format, so the id is the string after the `member` key.
        let id = text.split("\"member\"").nth(1).and_then(|rest| rest.split('"').nth(1)).and_then(|id| id.parse().ok());
        self.place_mut(number)?.member = id;
        until(PATIENCE, async || self.status(number).await.ok_or_else(|| format!("m{number} does not answer"))).await?;
        Ok(())
    }

    /// Creates a join token for `role`, bound to `site` if the role has one.
    pub async fn mint(&self, role: &str, site: &str) -> Result<String, ClusterError> {
        let refused = |what: &dyn ToString| ClusterError::Token(what.to_string());
        let region = REGION.parse().map_err(|error| refused(&error))?;
        let now = SystemClock.wall();
        let expires = WallTime(now.0 + 50 * 60 * 1_000_000);
        let binding = TokenBinding { role: Role::Coordinator, region, host: None, expires };
        let bundle = Home::open(&self.root.join(home::OPERATOR))?.roots("")?;
        let root = bundle.certificates().first().ok_or_else(|| refused(&"no root certificate was found"))?;
        let (token, record) = JoinToken::mint(binding, root, now, &SystemEntropy).map_err(|error| refused(&error))?;
        let mint = MintToken {
            token: record.id.0.to_vec(),
            secret_sha256: record.secret_hash.to_vec(),
            role: role.to_owned(),
            region: REGION.to_owned(),
            site: site.to_owned(),
            life_ms: TOKEN_LIFE_MS,
            ..MintToken::default()
        };
        let mut operator = Client::new(self.operator()?, self.addresses(), new_session()?);
        let minted = operator.execute(Command::MintToken(mint), PATIENCE).await;
        minted.map_err(|error| refused(&error))?;
        Ok(token.to_text().to_string())
    }

    /// Installs an issuer certificate on a member, so that new members can still join after all other members with an
    /// issuer are gone.
    fn install_issuer(&self, folder: &str) -> Result<(), ClusterError> {
        let path = |name: &str| self.root.join(name).to_string_lossy().into_owned();
        let (request, certificate, key) = (path("request.pem"), path("issuer.pem"), path(home::ROOT_KEY));
        let output = program::run(&["issuer", "request", folder, "--output", &request])?;
        let issuer = output.split_whitespace().next_back().unwrap_or_default();
        program::run(&["issuer", "sign", issuer, &request, "--root-key", &key, "--output", &certificate])?;
        program::run(&["issuer", "install", folder, &certificate])?;
        Ok(())
    }

    /// Configures a member to reach its peers through the test's TCP proxies, so that its connections can be cut.
    fn route(&self, number: usize) -> Result<(), ClusterError> {
        let home = Home::open(&self.place(number)?.folder)?;
        let mut settings = home::settings(&home)?;
        for (to, place) in self.slots.iter().enumerate() {
            if let Some(link) = self.links.get(&(number, to)) {
                settings.routes.insert(place.address.clone(), link.address.clone());
            }
        }
        Ok(home::write_settings(&home, &settings)?)
    }

    fn member(&self, number: usize) -> Option<String> {
        self.slots.get(number).and_then(|place| place.member).map(|id| id.to_string())
    }

    fn place(&self, number: usize) -> Result<&Slot, ClusterError> {
        self.slots.get(number).ok_or(ClusterError::Full)
    }

    fn place_mut(&mut self, number: usize) -> Result<&mut Slot, ClusterError> {
        self.slots.get_mut(number).ok_or(ClusterError::Full)
    }
}

fn new_session() -> Result<[u8; 16], ClusterError> {
    random_array(&SystemEntropy).map_err(|error| ClusterError::Token(error.to_string()))
}

fn transport(home: &Home, folder: &str) -> Result<Transport, ClusterError> {
    let own = Arc::new(HotIdentity::new(home.identity(folder)?));
    Ok(Transport::new(own, home.roots(folder)?, Arc::new(SystemClock)))
}
