//! Reads libpq's settings from outside the connection string: service file, `PG*` variables, password file, defaults.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::Parameters;

/// Variables that fill in parameters. Those that only shape a session (`PGTZ`, `PGCLIENTENCODING`) would be overridden.
const VARIABLES: [(&str, &str); 23] = [
    ("PGHOST", "host"),
    ("PGHOSTADDR", "hostaddr"),
    ("PGPORT", "port"),
    ("PGDATABASE", "dbname"),
    ("PGUSER", "user"),
    ("PGOPTIONS", "options"),
    ("PGAPPNAME", "application_name"),
    ("PGCONNECT_TIMEOUT", "connect_timeout"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGREQUIREPEER", "requirepeer"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLNEGOTIATION", "sslnegotiation"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLKEY", "sslkey"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGSSLMAXPROTOCOLVERSION", "ssl_max_protocol_version"),
    ("PGTARGETSESSIONATTRS", "target_session_attrs"),
    ("PGLOADBALANCEHOSTS", "load_balance_hosts"),
];

/// Where Debian and Red Hat keep the system's service file.
const SYSTEM_DIRECTORIES: [&str; 2] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql"];

/// The variables of a process, and the name of its user.
pub(crate) struct Environment {
    pub(super) variables: BTreeMap<String, String>,
    pub(super) user: Option<String>,
}

impl Environment {
    /// This process's.
    pub(crate) fn of_process() -> Self {
        let variables =
            std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let variables =
            variables.filter(|(name, value)| !value.is_empty() && (name.starts_with("PG") || name == "HOME"));
        Self { variables: variables.collect(), user: whoami::username().ok() }
    }

    fn home(&self, name: &str) -> Option<PathBuf> {
        self.variables.get("HOME").map(|home| Path::new(home).join(name))
    }

    /// Fills in what the string leaves open, in libpq's order: service, variables, defaults. Passwords are left out.
    pub(super) fn complete(&self, parameters: &mut Parameters) -> Result<(), String> {
        if let Some(service) = parameters.get("service").or(self.variables.get("PGSERVICE")).cloned() {
            let defined =
                self.service(&service).ok_or(format!("the service {service} is not defined in any service file"))?;
            for (name, value) in defined.into_iter().filter(|(name, _)| name != "password") {
                parameters.entry(name).or_insert(value);
            }
            parameters.insert("service".into(), service);
        }
        // A variable neither redirects a named host nor contradicts `sslrootcert=system`, which implies `verify-full`.
        let has_host = parameters.contains_key("host");
        let has_system_roots = parameters.get("sslrootcert").is_some_and(|roots| roots == "system");
        let is_settled = |name: &str| (name == "hostaddr" && has_host) || (name == "sslmode" && has_system_roots);
        for (variable, name) in VARIABLES {
            if let Some(value) = self.variables.get(variable).filter(|_| !is_settled(name)) {
                parameters.entry(name.into()).or_insert(value.clone());
            }
        }
        if let Some(user) = &self.user {
            parameters.entry("user".into()).or_insert(user.clone());
        }
        if let Some(user) = parameters.get("user").cloned() {
            parameters.entry("dbname".into()).or_insert(user);
        }
        self.complete_tls_files(parameters);
        Ok(())
    }

    /// Adds the files of `~/.postgresql` where TLS is demanded, and makes all paths absolute.
    fn complete_tls_files(&self, parameters: &mut Parameters) {
        let is_demanded = parameters.get("sslmode").is_some_and(|mode| mode == "require" || mode.starts_with("verify"));
        let has_own = parameters.contains_key("sslcert") || parameters.contains_key("sslkey");
        for (name, file) in [("sslrootcert", "root.crt"), ("sslcert", "postgresql.crt"), ("sslkey", "postgresql.key")] {
            let is_wanted = is_demanded || (has_own && name != "sslrootcert");
            if let Some(path) = self.home(&format!(".postgresql/{file}")).filter(|path| is_wanted && path.exists()) {
                parameters.entry(name.into()).or_insert(path.display().to_string());
            }
        }
        for name in ["sslrootcert", "sslcert", "sslkey", "passfile"] {
            if let Some(path) = parameters.get_mut(name).filter(|path| *path != "system" && !path.starts_with('/'))
                && let Ok(absolute) = std::path::absolute(&path)
            {
                *path = absolute.display().to_string();
            }
        }
    }

    /// The parameters of a service, from the user's service file or else the system's.
    fn service(&self, name: &str) -> Option<Parameters> {
        let own = self.variables.get("PGSERVICEFILE").map(PathBuf::from).or_else(|| self.home(".pg_service.conf"));
        let system = self.variables.get("PGSYSCONFDIR").map_or(SYSTEM_DIRECTORIES.to_vec(), |given| vec![given]);
        let system = system.into_iter().map(|directory| Path::new(directory).join("pg_service.conf"));
        own.into_iter().chain(system).find_map(|path| {
            let text = std::fs::read_to_string(path).ok()?;
            let mut lines = text.lines().map(str::trim).skip_while(|line| *line != format!("[{name}]"));
            lines.next()?;
            let section = lines.take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with('#'));
            let pairs = section.filter_map(|line| line.split_once('='));
            Some(pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect())
        })
    }

    /// The password for a server: the string's, the service's, `PGPASSWORD`, or the first match in the password file.
    /// `key` holds host, port, database and user.
    pub(crate) fn password(&self, parameters: &Parameters, key: [&str; 4]) -> Option<String> {
        let of_service = || self.service(parameters.get("service")?)?.remove("password");
        let stated = parameters.get("password").cloned().or_else(of_service);
        stated.or_else(|| self.variables.get("PGPASSWORD").cloned()).or_else(|| {
            let named = parameters.get("passfile").or(self.variables.get("PGPASSFILE")).map(PathBuf::from);
            let path = named.or_else(|| self.home(".pgpass"))?;
            // libpq ignores a password file that others may read.
            path.metadata().ok().filter(|metadata| metadata.permissions().mode().trailing_zeros() >= 6)?;
            std::fs::read_to_string(path).ok()?.lines().find_map(|line| matching_password(line, key))
        })
    }
}

/// The password in a line `host:port:database:user:password`, if the line matches.
fn matching_password(line: &str, key: [&str; 4]) -> Option<String> {
    let mut fields = vec![String::new()];
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(String::new()),
            '\\' => fields.last_mut()?.extend(characters.next()),
            _ => fields.last_mut()?.push(character),
        }
    }
    let is_match = fields.iter().zip(key).all(|(field, wanted)| field == "*" || field == wanted);
    fields.into_iter().nth(4).filter(|_| is_match)
}
