//! One run of the program: the client that the options and the configuration describe, and the output.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, Once};
use std::time::Duration;

use strongroom_host::Machine;
use strongroom_model::failure::Failure;
use strongroom_node::layout::HostLayout;
use strongroom_node::selection;
use strongroom_operations::{Client, Location};
use strongroom_platform::clock::{Clock, SystemClock};
use strongroom_platform::rng::SystemEntropy;

use crate::args::access::Access;
use crate::args::coordinator::Cluster;
use crate::args::parse::Implied;
use crate::args::residency::{PolicyKey, Reader};
use crate::args::source::Keeper;
use crate::args::{Global, Stored, Tools};
use crate::config::Config;
use crate::passphrase::PassphraseFrom;
use crate::render::Output;

/// The name of the one external program that can be configured.
const PG_DUMP: &str = "pg_dump";

/// One run of the program.
#[derive(Clone)]
pub(crate) struct App {
    /// Where everything is printed.
    pub(crate) output: Output,
    client: Client,
    /// The operator's identity according to the configuration. A room that is `up` uses its own instead.
    identity: Option<PathBuf>,
    implied: Implied,
    /// Completed once the installation has been named.
    announcement: Arc<Once>,
}

impl Deref for App {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl App {
    /// In a stopped room, says that something happens only while `up` is running.
    pub(crate) fn note_if_stopped(&self, what_happens: &str) {
        if !self.has_scheduler() {
            self.output.say(format!("{what_happens} only while `strongroom up` is running."));
        }
    }

    /// Reads the configuration and the global options.
    pub(crate) fn new(global: &Global, output: Output) -> Result<Self, Failure> {
        let config = Config::load(global.config.as_deref())?;
        let location = Location {
            room: global.room.clone().or(config.room).or_else(default_room),
            is_room_explicit: global.room.is_some(),
            endpoints: if global.room.is_some() { Vec::new() } else { config.endpoint },
            ..Location::default()
        };
        let passphrase = PassphraseFrom {
            file: global.passphrase_file.clone().or(config.passphrase_file),
            command: global.passphrase_command.clone().or(config.passphrase_command),
            never: false,
        };
        let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
        let mut client = Client::new(
            location,
            machine,
            Arc::new(output.clone()),
            Arc::new(passphrase),
            strongroom_node::installation::resolve,
        );
        client.readers = config.readers.unwrap_or(client.readers).max(1);
        // Commands without --pg-dump look for the program too, to predict whether a backup would work.
        let pg_dump = std::env::var_os("STRONGROOM_PG_DUMP").filter(|path| !path.is_empty()).map(PathBuf::from);
        client.tools.extend(pg_dump.or(config.pg_dump).map(|path| (PG_DUMP.to_owned(), path)));
        Ok(Self {
            output,
            client: client.with_reason(global.reason.as_deref()),
            identity: config.identity,
            implied: global.implied,
            announcement: Arc::new(Once::new()),
        })
    }

    /// The same run, which resolves its installation once.
    pub(crate) fn for_one_command(&self) -> Self {
        Self { client: self.client.for_one_command(), ..self.clone() }
    }

    /// The selector for a snapshot in a command that only reads, where a source's name means its newest one.
    pub(crate) fn snapshot(&self, argument: &str) -> String {
        strongroom_operations::read::reader::newest_of_source(self, argument).unwrap_or_else(|| argument.to_owned())
    }

    /// The same run, against the cluster that a command's options name.
    pub(crate) fn at(&self, cluster: &Cluster) -> Self {
        self.with_cluster(cluster).announced()
    }

    /// Names the installation of a destructive command, before its plan.
    fn announced(self) -> Self {
        if self.implied.is_destructive
            && let Some(installation) = selection::describe(&self)
        {
            self.announcement.call_once(|| self.output.context(format!("Installation: {installation}")));
        }
        self
    }

    fn with_cluster(&self, cluster: &Cluster) -> Self {
        let mut app = self.clone();
        if !cluster.endpoint.is_empty() {
            app.client.location.endpoints.clone_from(&cluster.endpoint);
        }
        let configured = self.identity.clone().filter(|_| app.installation().defaults.operator_identity.is_none());
        app.client.location.identity = cluster.identity.clone().or(configured);
        app.client.location.timeout = Duration::from_secs(cluster.patience);
        app.client.location.totp = cluster.totp;
        app
    }

    /// The same run, reading snapshots where a command's options say.
    pub(crate) fn reading(&self, stored: &Stored) -> Self {
        let mut app = self.at(&stored.cluster);
        app.client.location.key.clone_from(&stored.key);
        app.client.location.from_agent.clone_from(&stored.own.from_agent);
        app.with_reader(&stored.reader)
    }

    /// The same run, on a host at the site that a command's options name.
    pub(crate) fn with_reader(mut self, reader: &Reader) -> Self {
        self.client.location.reader_site.clone_from(&reader.reader_site);
        self
    }

    /// The same run, with a key file or a provider's key.
    pub(crate) fn with_key(mut self, key: Option<&PathBuf>) -> Self {
        self.client.location.key = key.cloned();
        self
    }

    /// The same, accepting only keyrings that are signed under an authority.
    pub(crate) fn with_authority(mut self, fingerprint: Option<String>) -> Self {
        self.client.authority = fingerprint;
        self
    }

    /// The same run, with the key that signs policy locks.
    pub(crate) fn with_policy_key(mut self, key: &PolicyKey) -> Self {
        self.client.location.policy_key.clone_from(&key.policy_key);
        self
    }

    /// The same run, with the cluster, the key and the agent that a command's options name.
    pub(crate) fn through(&self, access: &Access) -> Self {
        let mut app = self.with_cluster(&access.cluster).with_agent(&access.keeper);
        let layout = HostLayout::of(&app.location);
        // These commands used a room before they could use a cluster, so only the flag itself overrides an existing room.
        if !app.location.endpoints.is_empty()
            && !layout.is_joined()
            && (app.location.is_room_explicit || layout.is_room())
            && !app.implied.has_endpoint_flag
        {
            app.output
                .warn("using the local room although an endpoint is configured; give --room or --endpoint to choose");
            app.client.location = Location { endpoints: Vec::new(), identity: None, ..app.client.location };
        }
        app.client.location.key.clone_from(&access.key);
        app.announced()
    }

    /// The same run for `status` and `runs`, which prefer a configured cluster to a room.
    pub(crate) fn monitoring(&self, access: &Access) -> Self {
        let mut app = self.at(&access.cluster).with_agent(&access.keeper);
        app.client.location.key.clone_from(&access.key);
        app
    }

    /// The same run, with the directory of the agent on this host.
    pub(crate) fn with_agent(mut self, keeper: &Keeper) -> Self {
        self.client.location.agent.clone_from(&keeper.agent);
        self
    }

    /// The same run, with the external programs that a command's options name.
    pub(crate) fn with_tools(mut self, tools: &Tools) -> Self {
        self.client.tools.extend(tools.pg_dump.clone().map(|path| (PG_DUMP.to_owned(), path)));
        self
    }

    /// The same, with backups that read in this mode.
    pub(crate) const fn with_scan(mut self, scan: strongroom_backup::capture::scan::ScanMode) -> Self {
        self.client.scan = scan;
        self
    }

    /// The same run on another clock, for the history of the demonstration.
    pub(crate) fn with_clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.client.clock = clock;
        self
    }

    /// A nested run in another room, for the demonstration.
    pub(crate) fn within(&self, room: PathBuf) -> Self {
        let mut app = Self { output: self.output.within(), ..self.clone() };
        app.client.location = Location { room: Some(room), is_room_explicit: true, ..Location::default() };
        app.client.observer = Arc::new(app.output.clone());
        app.client.passphrase = Arc::new(PassphraseFrom { never: true, ..PassphraseFrom::default() });
        app
    }
}

/// The room of this user.
fn default_room() -> Option<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    // The user of the Debian package's service.
    if let Some(home) = variable("HOME").filter(|home| home == "/var/lib/strongroom") {
        return Some(home);
    }
    let data = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")))?;
    Some(data.join("strongroom"))
}
