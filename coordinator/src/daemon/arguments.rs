//! The daemon's command line, which the operator CLI also uses.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use super::settings::{Settings, Timing};

/// Strongroom coordinator: one member of the cluster that schedules backups and keeps the catalogue
#[derive(Debug, Parser)]
#[command(name = "strongroom-coordinator", disable_help_subcommand = true)]
#[command(version = strongroom_host::version::description())]
pub struct Arguments {
    /// The command to run.
    #[command(subcommand)]
    pub verb: Verb,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Bootstrap a cluster in an empty directory, with one member, a root CA and the first operator
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator init /var/lib/strongroom-coordinator --name m1 \\\n",
        "    --region eu-central --jurisdiction DE --trust-domain acme.example \\\n",
        "    --listen 0.0.0.0:7411 --advertise m1.acme.example:7411",
    ))]
    Init(Init),
    /// Create a member in an empty directory and add it to a cluster with a join token
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator join /var/lib/strongroom-coordinator --name m2 \\\n",
        "    --listen 0.0.0.0:7411 --advertise m2.acme.example:7411 \\\n",
        "    --token-file member.token --endpoint m1.acme.example:7411",
    ))]
    Join(Join),
    /// Run a coordinator member in the foreground
    #[command(after_help = "Example:\n  strongroom-coordinator run /var/lib/strongroom-coordinator")]
    Run(Run),
    /// Sign a member's issuer (intermediate CA) or an operator's certificate with the offline root key
    #[command(subcommand)]
    Issuer(Issuer),
}

/// A member's directory, name and addresses.
#[derive(Debug, Args)]
pub struct Place {
    /// Member directory
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
    /// Member name: lowercase letters, digits and hyphens
    #[arg(long, env = "STRONGROOM_NAME")]
    pub name: String,
    /// Local address on which to listen for members and clients
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_LISTEN")]
    pub listen: String,
    /// Address at which other hosts reach this member [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_ADVERTISE")]
    pub advertise: Option<String>,
    /// Local address for health checks and metrics, over plain HTTP [default: disabled]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_HEALTH")]
    pub health: Option<String>,
    /// Use timeouts for members that are up to 200 ms apart; a member that joins such a cluster adopts them
    #[arg(long, env = "STRONGROOM_WAN")]
    pub wan: bool,
}

/// `init`.
#[derive(Debug, Args)]
pub struct Init {
    /// Names and addresses.
    #[command(flatten)]
    pub place: Place,
    /// Region (failure domain) of this member
    #[arg(long, env = "STRONGROOM_REGION")]
    pub region: String,
    /// Name of the first site, which is created in that region [default: the region's name]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_FIRST_SITE")]
    pub site: Option<String>,
    /// Jurisdiction of the region: an ISO 3166 code or the name of a country group
    #[arg(long, value_name = "CC", env = "STRONGROOM_JURISDICTION")]
    pub jurisdiction: String,
    /// Countries of that country group: ISO 3166 codes, separated by commas
    #[arg(long, value_name = "CC", value_delimiter = ',', env = "STRONGROOM_COUNTRIES")]
    pub countries: Vec<String>,
    /// SPIFFE trust domain of all identities in the cluster, such as acme.example
    #[arg(long, value_name = "DOMAIN", env = "STRONGROOM_TRUST_DOMAIN")]
    pub trust_domain: String,
    /// Name of the first operator
    #[arg(long, value_name = "NAME", default_value = "admin", env = "STRONGROOM_OPERATOR")]
    pub operator: String,
}

/// `join`.
#[derive(Debug, Args)]
pub struct Join {
    /// Names and addresses.
    #[command(flatten)]
    pub place: Place,
    /// File that contains the join token; `-` for standard input
    #[arg(long, value_name = "FILE", env = "STRONGROOM_TOKEN_FILE")]
    pub token_file: PathBuf,
    /// Address of an existing member; may be repeated
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', env = "STRONGROOM_ENDPOINT")]
    pub endpoint: Vec<String>,
}

/// `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// Member directory
    #[arg(value_name = "DIR", env = "STRONGROOM_MEMBER")]
    pub folder: PathBuf,
}

/// `issuer …`.
#[derive(Debug, Subcommand)]
pub enum Issuer {
    /// Renew the issuers of all members, and the root certificate if it is due; needs no quorum and no restart
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator issuer renew --root-key root-key.pem \\\n",
        "    --endpoint m1.acme.example:7411",
    ))]
    Renew(Renew),
    /// Generate a member's issuer key and write a certificate signing request
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator issuer request /var/lib/strongroom-coordinator \\\n",
        "    --output m2-request.pem",
    ))]
    Request {
        /// Member directory
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Output file
        #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
        output: PathBuf,
    },
    /// Sign an issuer's request on the host that has the root key
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator issuer sign $ISSUER_ID m2-request.pem \\\n",
        "    --root-key root-key.pem --output m2-issuer.pem",
    ))]
    Sign {
        /// SPIFFE ID of the issuer, as printed by `issuer request`
        issuer: String,
        /// Request file written by `issuer request`
        request: PathBuf,
        /// File with the root CA's certificate and private key
        #[arg(long, value_name = "FILE", env = "STRONGROOM_ROOT_KEY")]
        root_key: PathBuf,
        /// Output file
        #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
        output: PathBuf,
    },
    /// Install the signed issuer certificate on the member
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator issuer install /var/lib/strongroom-coordinator \\\n",
        "    m2-issuer.pem",
    ))]
    Install {
        /// Member directory
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Certificate file written by `issuer sign`
        certificate: PathBuf,
    },
    /// Issue an emergency certificate to a registered operator when nobody can log in
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-coordinator issuer operator $OPERATOR_ID \\\n",
        "    --root-key root-key.pem --output ann",
    ))]
    Operator {
        /// Registered SPIFFE ID of the operator
        subject: String,
        /// File with the root CA's certificate and private key
        #[arg(long, value_name = "FILE", env = "STRONGROOM_ROOT_KEY")]
        root_key: PathBuf,
        /// Directory to create for the operator's identity
        #[arg(long, short, value_name = "DIR", env = "STRONGROOM_OUTPUT")]
        output: PathBuf,
    },
}

/// `issuer renew`.
#[derive(Clone, Debug, Args)]
pub struct Renew {
    /// Directory of a member on this host, which is renewed even if it is stopped
    #[arg(value_name = "DIR")]
    pub folder: Option<PathBuf>,
    /// File with the root CA's certificate and private key
    #[arg(long, value_name = "FILE", env = "STRONGROOM_ROOT_KEY")]
    pub root_key: PathBuf,
    /// Address of any member; not needed on a member's host
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', env = "STRONGROOM_ENDPOINT")]
    pub endpoint: Vec<String>,
    /// Lifetime of the new certificates in days, from 1 to 1826
    #[arg(long, default_value_t = 1826, value_parser = clap::value_parser!(u16).range(1..=1826), env = "STRONGROOM_DAYS")]
    pub days: u16,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub plan: bool,
}

impl Place {
    /// Returns the settings to write for this member.
    pub fn settings(&self, region: &str) -> Settings {
        let advertise = self.advertise.as_deref().unwrap_or(&self.listen);
        let mut settings = Settings::new(&self.name, region, &self.listen, advertise);
        settings.health.clone_from(&self.health);
        settings.timing = if self.wan { Timing::Wan } else { Timing::Lan };
        settings
    }
}
