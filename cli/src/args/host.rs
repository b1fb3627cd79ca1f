//! `init`, `up`, `token` and `join`.

use std::path::PathBuf;

use clap::Args;
use strongroom_core::input::{minutes_or_duration, parse_bytes};
use strongroom_node::addresses::Listen;
use strongroom_node::layout::HostRole;

use super::operator::Asked;

/// `init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Jurisdiction in which the data is stored: an ISO 3166 country code, EU, EEA or `local`
    #[arg(long, value_name = "CC", default_value = "local", env = "STRONGROOM_JURISDICTION")]
    pub(crate) jurisdiction: String,
    /// Name of this host's site, which its agent, depot and coordinator member share [default: local]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_ROOM_SITE")]
    pub(crate) site: Option<String>,
    /// Region (failure domain) of the site [default: the site's name]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_ROOM_REGION")]
    pub(crate) region: Option<String>,
    /// Store backups in this directory, or at this s3:, gs: or az: URL with bucket and prefix [default: in the room]
    #[arg(long, value_name = "PATH|URL", env = "STRONGROOM_DEPOT", hide_env_values = true)]
    pub(crate) depot: Option<String>,
    /// Take over the backups of a lost host from --depot, with this copy of its key
    #[arg(long, value_name = "FILE|URL", requires = "depot", conflicts_with_all = ["key_provider", "fips"])]
    pub(crate) key: Option<PathBuf>,
    /// Use this key of Vault, AWS KMS, Azure Key Vault or a PKCS#11 token instead of creating a key file
    #[arg(long, value_name = "URL", env = "STRONGROOM_KEY_PROVIDER")]
    pub(crate) key_provider: Option<PathBuf>,
    /// Use only FIPS 140-3 approved algorithms, through the FIPS module if this build includes it; cannot be changed
    /// later
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub(crate) fips: bool,
    /// Do not ask before a takeover
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
}

/// The addresses of a host. `join` and the first `up` save them.
#[derive(Debug, Args)]
pub(crate) struct Addresses {
    /// Name or IP address at which other hosts reach this one, which then listens on all interfaces. It is saved
    /// [default: 127.0.0.1 for a room; for `join`, the interface that reaches the cluster]
    #[arg(long, value_name = "HOST", env = "STRONGROOM_ADDRESS")]
    pub(crate) address: Option<String>,
    /// Local address on which the coordinator listens [default: port 7411]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_LISTEN")]
    pub(crate) listen: Option<String>,
    /// Address at which other hosts reach the coordinator [default: --address, or the listen address]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// Local address on which the depot listens for agents [default: port 7500]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_DEPOT_LISTEN")]
    pub(crate) depot_listen: Option<String>,
    /// Address at which agents reach the depot [default: --address, or the depot's listen address]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_DEPOT_ADVERTISE")]
    pub(crate) depot_advertise: Option<String>,
}

/// `up`.
#[derive(Debug, Args)]
pub(crate) struct Up {
    /// The host's addresses.
    #[command(flatten)]
    pub(crate) addresses: Addresses,
    /// Serve /healthz, /readyz and /metrics for all of the host's roles on this address, in plain HTTP
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_HEALTH")]
    pub(crate) health: Option<String>,
    /// Also serve the web console; on a host without an installation, it guides you through the set-up
    #[arg(long, env = "STRONGROOM_UP_CONSOLE")]
    pub(crate) console: bool,
    /// Address of the console; implies --console [default: 127.0.0.1:7480]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_UP_CONSOLE_LISTEN")]
    pub(crate) console_listen: Option<String>,
    /// TOML file with the console's TLS, login and roles; implies --console
    #[arg(long, value_name = "FILE", env = "STRONGROOM_UP_CONSOLE_SETTINGS")]
    pub(crate) console_settings: Option<PathBuf>,
}

impl From<&Addresses> for Listen {
    fn from(given: &Addresses) -> Self {
        Self {
            address: given.address.clone(),
            listen: given.listen.clone(),
            advertise: given.advertise.clone(),
            depot_listen: given.depot_listen.clone(),
            depot_advertise: given.depot_advertise.clone(),
        }
    }
}

/// Parses the lifetime of a token into minutes.
pub(super) fn parse_life(text: &str) -> Result<u64, String> {
    let minutes = minutes_or_duration(text).map_err(|error| error.to_string())?;
    if (1..=60).contains(&minutes) { Ok(minutes) } else { Err("a token is valid for 1 to 60 minutes".to_owned()) }
}

/// `token`.
#[derive(Debug, Args)]
pub(crate) struct Token {
    /// Site of the new host
    #[arg(long, value_name = "NAME", required_unless_present = "renew", env = "STRONGROOM_SITE")]
    pub(crate) site: Option<String>,
    /// Roles of the new host, separated by commas: coordinator, depot, agent
    #[arg(
        long,
        value_name = "ROLES",
        required_unless_present = "renew",
        value_delimiter = ',',
        env = "STRONGROOM_ROLES"
    )]
    pub(crate) roles: Vec<HostRole>,
    /// Name of the new host, or of one that takes further roles [default: the site's name, numbered if that is taken]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_NAME")]
    pub(crate) name: Option<String>,
    /// Give new certificates to a host that has joined before, whose old ones can't be renewed
    #[arg(long, value_name = "NAME", conflicts_with = "name", env = "STRONGROOM_RENEW")]
    pub(crate) renew: Option<String>,
    /// With the coordinator role: the root CA's key, which signs an issuer so that this member can renew certificates
    #[arg(long, value_name = "FILE", env = "STRONGROOM_ROOT_KEY")]
    pub(crate) root_key: Option<PathBuf>,
    /// With the agent role: the keyring for the host's sources [default: the room's]
    #[arg(long, value_name = "FILE", env = "STRONGROOM_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// Token lifetime, from 1m to 1h
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_life, env = "STRONGROOM_LIFE")]
    pub(crate) life: u64,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `join`.
#[derive(Debug, Args)]
pub(crate) struct Join {
    /// The token from `strongroom token`, a file that holds it, or `-` for standard input. Other users of this host can
    /// see command-line arguments, so prefer a file
    #[arg(value_name = "TOKEN|FILE")]
    pub(crate) token: String,
    /// The host's addresses.
    #[command(flatten)]
    pub(crate) addresses: Addresses,
    /// Addresses of coordinator members, separated by commas [default: those in the token]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', env = "STRONGROOM_JOIN_ENDPOINT")]
    pub(crate) endpoint: Vec<String>,
    /// Name of this host, for a token from `agent token` that has none
    #[arg(long, value_name = "NAME", env = "STRONGROOM_JOIN_NAME")]
    pub(crate) name: Option<String>,
    /// Capacity of the depot, such as 4TB [default: the free space of its volume]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "STRONGROOM_CAPACITY")]
    pub(crate) capacity: Option<u64>,
    /// Keep the depot's data in an object store: an s3:, gs: or az: URL with bucket and prefix
    #[arg(long, value_name = "URL", env = "STRONGROOM_STORE", hide_env_values = true)]
    pub(crate) store: Option<String>,
    /// Keep every file for this long after any order to delete or replace it, such as 7d; nothing on the network can
    /// shorten that
    #[arg(long, value_name = "DURATION", value_parser = super::parse::deletion_delay, env = "STRONGROOM_DELETE_AFTER")]
    pub(crate) delete_after: Option<u32>,
}
