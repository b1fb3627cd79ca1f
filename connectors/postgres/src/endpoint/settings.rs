//! Connection parameters other than the server and the TLS files. Each one is either applied or rejected.

use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};

use crate::conninfo::Parameters;

/// Parameters that other code reads.
const READ_ELSEWHERE: [&str; 12] = [
    "host",
    "hostaddr",
    "port",
    "dbname",
    "password",
    "passfile",
    "service",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "fallback_application_name",
];

/// Parameters that can't change a result. Strongroom chooses the encoding of each transfer itself, servers no longer
/// compress TLS, and the rest configure GSSAPI, which `gssencmode=require` would demand.
const WITHOUT_CONSEQUENCE: [&str; 6] =
    ["client_encoding", "sslcompression", "krbsrvname", "gsslib", "gssdelegation", "max_protocol_version"];

/// Parameters with the values that describe what Strongroom does anyway, and what to write instead of any other value.
const FIXED: [(&str, &[&str], &str); 15] = [
    ("gssencmode", &["disable", "prefer"], "use sslmode=verify-full to encrypt the connection"),
    ("sslnegotiation", &["postgres"], "remove it; the default negotiation works with the same servers"),
    ("sslsni", &["1"], "remove it; the host name is always sent"),
    ("sslcertmode", &["allow"], "remove it; a certificate is sent if sslcert is set"),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"], "set the server's ssl_min_protocol_version instead"),
    ("ssl_max_protocol_version", &["TLSv1.3"], "remove it; TLS 1.2 is used if the server does not support 1.3"),
    ("min_protocol_version", &["3.0"], "remove it"),
    ("load_balance_hosts", &["disable", "random"], "use disable or random"),
    ("replication", &["0", "false", "off", "no"], "remove it; backups use ordinary connections"),
    ("sslpassword", &[], "remove the passphrase from a copy of the key (openssl pkey), and use that copy"),
    ("sslcrl", &[], "remove it; revocation lists are not read"),
    ("sslcrldir", &[], "remove it; revocation lists are not read"),
    ("sslkeylogfile", &[], "remove it"),
    ("requirepeer", &[], "remove it, and restrict write access to the socket's directory"),
    ("require_auth", &[], "use channel_binding=require, which requires SCRAM"),
];

/// TCP keepalives and timeouts. What is not set keeps the operating system's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TcpSettings {
    pub(crate) has_no_keepalives: bool,
    pub(crate) idle: Option<Duration>,
    pub(crate) interval: Option<Duration>,
    pub(crate) count: Option<u32>,
    pub(crate) user_timeout_ms: Option<u32>,
}

/// `target_session_attrs`: which of several servers is wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WantedServer {
    #[default]
    Any,
    /// One for which this condition is true.
    Only(&'static str),
    /// One for which this condition is true, or else any.
    Preferred(&'static str),
}

const IS_WRITABLE: &str = "NOT pg_catalog.current_setting('transaction_read_only')::bool";
const IS_PRIMARY: &str = "NOT pg_catalog.pg_is_in_recovery()";

impl WantedServer {
    /// Keeps a choice that already selects the primary.
    pub(super) fn for_writing(self) -> Self {
        if matches!(self, Self::Only(IS_WRITABLE | IS_PRIMARY)) { self } else { Self::Preferred(IS_PRIMARY) }
    }
}

/// What the parameters ask for.
#[derive(Clone, Default)]
pub(super) struct Settings {
    pub(super) config: Config,
    pub(super) tcp: TcpSettings,
    pub(super) wanted: WantedServer,
    pub(super) allows_unlimited_wal: bool,
}

impl Settings {
    pub(super) fn new(parameters: &Parameters) -> Result<Self, String> {
        let mut settings = Self::default();
        // The library gets streams that are as they should be, and is to ask the server for nothing more.
        settings.config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        settings
            .config
            .application_name(parameters.get("fallback_application_name").map_or("strongroom", String::as_str));
        for (name, value) in parameters {
            settings.set(name, value)?;
        }
        Ok(settings)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        // Zero and negative numbers select the default.
        let number = || {
            let number: i32 = value.trim().parse().map_err(|_| format!("{name} is not a whole number"))?;
            Ok::<_, String>(u32::try_from(number).ok().filter(|number| *number > 0))
        };
        let seconds = || number().map(|number| number.map(|number| Duration::from_secs(number.into())));
        match name {
            "user" => _ = self.config.user(value),
            "options" => _ = self.config.options(value),
            "application_name" => _ = self.config.application_name(value),
            "connect_timeout" => _ = seconds()?.map(|wait| self.config.connect_timeout(wait)),
            "channel_binding" => _ = self.config.channel_binding(channel_binding(value)?),
            "keepalives" => self.tcp.has_no_keepalives = number()?.is_none(),
            "keepalives_idle" => self.tcp.idle = seconds()?,
            "keepalives_interval" => self.tcp.interval = seconds()?,
            "keepalives_count" | "keepalives_retries" => self.tcp.count = number()?,
            "tcp_user_timeout" => self.tcp.user_timeout_ms = number()?,
            "target_session_attrs" => self.wanted = wanted_server(value)?,
            "unlimited_wal" if value == "allow" => self.allows_unlimited_wal = true,
            "unlimited_wal" => return Err("unlimited_wal must be allow, or be left out".into()),
            _ if READ_ELSEWHERE.contains(&name) || WITHOUT_CONSEQUENCE.contains(&name) => {}
            _ => return check_fixed(name, value),
        }
        Ok(())
    }
}

fn check_fixed(name: &str, value: &str) -> Result<(), String> {
    match FIXED.iter().find(|(known, ..)| *known == name) {
        Some((_, accepted, _)) if accepted.contains(&value) => Ok(()),
        Some((_, _, instead)) => Err(format!("this value of {name} is not supported: {instead}")),
        // Anything else may be a piece of a password that was not percent-encoded.
        None if name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_') => {
            Err(format!("{name} is not a supported connection parameter: remove it"))
        }
        None => Err("it has a parameter with an invalid name".into()),
    }
}

fn channel_binding(value: &str) -> Result<ChannelBinding, String> {
    match value {
        "disable" => Ok(ChannelBinding::Disable),
        "prefer" => Ok(ChannelBinding::Prefer),
        "require" => Ok(ChannelBinding::Require),
        _ => Err("channel_binding must be one of disable, prefer and require".into()),
    }
}

fn wanted_server(value: &str) -> Result<WantedServer, String> {
    Ok(match value {
        "any" => WantedServer::Any,
        "read-write" => WantedServer::Only(IS_WRITABLE),
        "read-only" => WantedServer::Only("pg_catalog.current_setting('transaction_read_only')::bool"),
        "primary" => WantedServer::Only(IS_PRIMARY),
        "standby" => WantedServer::Only("pg_catalog.pg_is_in_recovery()"),
        "prefer-standby" => WantedServer::Preferred("pg_catalog.pg_is_in_recovery()"),
        _ => {
            return Err(
                "target_session_attrs must be one of any, read-write, read-only, primary, standby, prefer-standby"
                    .into(),
            );
        }
    })
}
