//! A database's address and login, parsed from a URL and displayed without the password.

mod settings;

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use settings::Settings;
pub(crate) use settings::{TcpSettings, WantedServer};
use strongroom_connector::source::SourceError;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use super::conninfo::{self, Environment, Parameters, invalid};
use super::failure::insecure;
use super::route::{Address, Route};
use super::tls::TlsRules;

/// How long one attempt to connect may take, unless the URL says otherwise.
const CONNECT_WAIT: Duration = Duration::from_secs(10);

/// Folders in which packages put the server's socket.
const SOCKET_FOLDERS: [&str; 2] = ["/var/run/postgresql", "/tmp"];

/// A database of a server, with the login.
#[derive(Clone)]
pub struct Endpoint {
    config: Config,
    tls: TlsRules,
    addresses: Vec<Address>,
    /// The password of each address that has one.
    passwords: Vec<(Address, String)>,
    database: String,
    role: Option<String>,
    tcp: TcpSettings,
    wanted: WantedServer,
    allows_unlimited_wal: bool,
    is_session_pooled: Arc<OnceLock<()>>,
}

impl Endpoint {
    /// Reads a connection string. Without a host, the server's usual socket is meant. Nothing but the password comes from
    /// the environment, and only if neither `password` nor the string gives one; see [`super::resolve`] for the rest.
    pub fn parse(url: &str, password: Option<&str>) -> Result<Self, SourceError> {
        let parameters = conninfo::parse(url)?;
        let addresses = addresses(&parameters).map_err(invalid)?;
        let Settings { mut config, tcp, wanted, allows_unlimited_wal } = Settings::new(&parameters).map_err(invalid)?;
        let tls = TlsRules::new(&parameters).map_err(invalid)?;
        let user = config.get_user().unwrap_or("postgres").to_owned();
        let database = parameters.get("dbname").unwrap_or(&user).clone();
        config.dbname(&database);
        let environment = Environment::of_process();
        let password_of = |address: &Address| {
            let (host, port) = match address {
                Address::Tcp { host, port, .. } => (host.clone(), port),
                Address::Unix(folder, port) if SOCKET_FOLDERS.iter().any(|usual| folder == Path::new(usual)) => {
                    ("localhost".to_owned(), port)
                }
                Address::Unix(folder, port) => (folder.display().to_string(), port),
            };
            let found = || environment.password(&parameters, [&host, &port.to_string(), &database, &user]);
            Some((address.clone(), password.map(str::to_owned).or_else(found)?))
        };
        let passwords = addresses.iter().filter_map(password_of).collect();
        Ok(Self {
            config,
            tls,
            addresses,
            passwords,
            database,
            role: None,
            tcp,
            wanted,
            allows_unlimited_wal,
            is_session_pooled: Arc::default(),
        })
    }

    /// The same login, acting as a role.
    #[must_use]
    pub(crate) fn with_role(self, role: Option<String>) -> Self {
        Self { role, ..self }
    }

    /// The role that sessions act as, if it is not the login's own.
    pub(crate) fn role(&self) -> Option<&str> {
        self.role.as_deref()
    }

    /// Set once a pooler in front of the server has been seen to keep sessions apart.
    pub(crate) fn is_session_pooled(&self) -> &OnceLock<()> {
        &self.is_session_pooled
    }

    /// The options of its TCP sockets.
    pub(crate) const fn tcp(&self) -> TcpSettings {
        self.tcp
    }

    /// Which of its servers is wanted.
    pub(crate) const fn wanted(&self) -> WantedServer {
        self.wanted
    }

    /// The same login for writing, which goes to the primary even if backups read from a standby.
    #[must_use]
    pub(crate) fn for_writing(self) -> Self {
        if self.addresses.len() > 1 { Self { wanted: self.wanted.for_writing(), ..self } } else { self }
    }

    /// The same login at each of its servers.
    pub(crate) fn each_server(&self) -> impl Iterator<Item = Self> {
        self.addresses.iter().map(|it| Self { addresses: vec![it.clone()], wanted: WantedServer::Any, ..self.clone() })
    }

    /// Whether a replication slot may retain any amount of WAL.
    pub(crate) const fn allows_unlimited_wal(&self) -> bool {
        self.allows_unlimited_wal
    }

    /// The login's name.
    pub(crate) fn user(&self) -> &str {
        self.config.get_user().unwrap_or("postgres")
    }

    fn password(&self, address: &Address) -> Option<&str> {
        self.passwords.iter().find(|(known, _)| known.is_same_server(address)).map(|(_, password)| password.as_str())
    }

    /// The same login at another database of the server.
    #[must_use]
    pub fn with_database(&self, database: &str) -> Self {
        let mut other = self.clone();
        other.config.dbname(database);
        database.clone_into(&mut other.database);
        other
    }

    /// The same login in the way that a session took: to just the server that knows its snapshot, and no less safe.
    #[must_use]
    pub(crate) fn along(&self, route: &Route) -> Self {
        let (addresses, tls) = (vec![route.address.clone()], self.tls.settled(route.is_encrypted));
        Self { addresses, tls, wanted: WantedServer::Any, ..self.clone() }
    }

    /// The name of the database.
    pub fn database(&self) -> &str {
        &self.database
    }

    /// The servers in one spelling, `HOST:PORT` in alphabetical order: equal for two databases of one server. This
    /// machine has one name, whether it is reached by a socket or by its own address.
    pub fn servers(&self) -> String {
        let spelled = |address: &Address| match address {
            Address::Tcp { ip: Some(ip), port, .. } if !ip.is_loopback() => format!("{ip}:{port}"),
            Address::Tcp { host, ip: None, port } if !is_this_machine(host) => {
                format!("{}:{port}", host.trim_end_matches('.').to_ascii_lowercase())
            }
            Address::Tcp { port, .. } | Address::Unix(_, port) => format!("localhost:{port}"),
        };
        let servers: BTreeSet<String> = self.addresses.iter().map(spelled).collect();
        servers.into_iter().collect::<Vec<_>>().join(",")
    }

    /// A file that the URL names for TLS and that is not there.
    pub fn missing_file(&self) -> Option<&Path> {
        self.tls.missing_file()
    }

    /// Whether the URL does without TLS on a way that others may listen on.
    pub fn shuns_tls(&self) -> bool {
        let is_far = |address: &Address| match address {
            Address::Tcp { host, ip: None, .. } => !is_this_machine(host),
            Address::Tcp { ip: Some(ip), .. } => !ip.is_loopback(),
            Address::Unix(..) => false,
        };
        self.tls.may_shun_tls() && self.addresses.iter().any(is_far)
    }

    /// How safe a connection is from others, in words.
    pub(crate) fn connection(&self, route: &Route) -> String {
        match (&route.address, &route.exposed) {
            (Address::Unix(..), _) => "a Unix socket".to_owned(),
            _ if route.is_encrypted => self.tls.to_string(),
            (_, None) => "unencrypted, within this machine".to_owned(),
            (_, Some(_)) => "unencrypted".to_owned(),
        }
    }

    /// What the URL asks of the connection's security.
    pub(crate) const fn tls(&self) -> &TlsRules {
        &self.tls
    }

    /// Where to connect, in the order of trying.
    pub(crate) fn addresses(&self) -> &[Address] {
        &self.addresses
    }

    /// The client library's form, for one of the addresses.
    pub(crate) fn config(&self, address: &Address) -> Config {
        let mut config = self.config.clone();
        if let Some(password) = self.password(address) {
            config.password(password);
        }
        config
    }

    /// The longest wait for one connection.
    pub(crate) fn connect_wait(&self) -> Duration {
        self.config.get_connect_timeout().copied().unwrap_or(CONNECT_WAIT)
    }

    /// The environment that makes PostgreSQL's own tools log in as a session did, over the same kind of connection. The
    /// password stands here and never among the arguments, which everybody on the host may read.
    pub(crate) fn tool_environment(&self, route: &Route) -> Result<Vec<(&'static str, String)>, SourceError> {
        let mut all =
            self.tls.tool_environment(route.is_encrypted).map_err(|error| insecure(&self.to_string(), error))?;
        let (host, port) = match &route.address {
            Address::Tcp { host, ip, port } => {
                all.extend(ip.map(|ip| ("PGHOSTADDR", ip.to_string())));
                // A certificate's name has no dot at its end.
                (host.trim_end_matches('.').to_owned(), *port)
            }
            Address::Unix(folder, port) => (folder.display().to_string(), *port),
        };
        all.extend([
            ("PGHOST", host),
            ("PGPORT", port.to_string()),
            ("PGDATABASE", self.database.clone()),
            ("PGAPPNAME", "strongroom".to_owned()),
            ("PGGSSENCMODE", "disable".to_owned()),
            ("PGCHANNELBINDING", channel_binding(&self.config).to_owned()),
        ]);
        if let Some(user) = self.config.get_user() {
            all.push(("PGUSER", user.to_owned()));
        }
        if let Some(options) = self.config.get_options() {
            all.push(("PGOPTIONS", options.to_owned()));
        }
        all.extend(self.password(&route.address).map(|password| ("PGPASSWORD", password.to_owned())));
        Ok(all)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("postgres://")?;
        if let Some(user) = self.config.get_user() {
            write!(f, "{user}@")?;
        }
        match self.addresses.first() {
            Some(Address::Tcp { host, port, .. }) => write!(f, "{host}:{port}/{}", self.database),
            Some(Address::Unix(folder, port)) => write!(f, "{}:{port}/{}", folder.display(), self.database),
            None => write!(f, "/{}", self.database),
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({self})")
    }
}

/// `channel_binding`, as a URL has it.
fn channel_binding(config: &Config) -> &'static str {
    match config.get_channel_binding() {
        ChannelBinding::Disable => "disable",
        ChannelBinding::Require => "require",
        // The library may come to know more words; this is the one for whoever gives none.
        _ => "prefer",
    }
}

fn is_this_machine(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']').trim_end_matches('.');
    bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn addresses(parameters: &Parameters) -> Result<Vec<Address>, &'static str> {
    let list = |name: &str| parameters.get(name).map_or_default(|list| list.split(',').collect::<Vec<_>>());
    let (hosts, ips, ports) = (list("host"), list("hostaddr"), list("port"));
    if !hosts.is_empty() && !ips.is_empty() && hosts.len() != ips.len() {
        return Err("the number of hosts differs from the number of addresses in hostaddr");
    }
    let servers = hosts.len().max(ips.len()).max(1);
    if ports.len() > servers {
        return Err("it has more ports than hosts: write the port after its host, as in db.example:5433");
    }
    let address = |at: usize| {
        let port =
            ports.get(at).or(ports.first()).filter(|port| !port.is_empty()).map_or(Ok(5432), |port| port.parse());
        let port = port.map_err(|_| "a port is not a number up to 65535")?;
        let ip = ips.get(at).filter(|ip| !ip.is_empty()).map(|ip| ip.parse::<IpAddr>()).transpose();
        let ip = ip.map_err(|_| "hostaddr is not a numeric address")?;
        Ok(match (hosts.get(at).copied().unwrap_or_default(), ip) {
            (host, Some(address)) if host.is_empty() || host.starts_with('/') => {
                Address::Tcp { host: address.to_string(), ip, port }
            }
            ("", _) => default_address(port),
            (host, _) if host.starts_with('/') => Address::Unix(host.into(), port),
            (host, _) => Address::Tcp { host: host.to_owned(), ip, port },
        })
    };
    (0..servers).map(address).collect()
}

/// The server's socket in one of the usual directories, or else `localhost`.
fn default_address(port: u16) -> Address {
    let folder =
        SOCKET_FOLDERS.iter().map(PathBuf::from).find(|folder| folder.join(format!(".s.PGSQL.{port}")).exists());
    folder.map_or(Address::Tcp { host: "localhost".into(), ip: None, port }, |folder| Address::Unix(folder, port))
}

#[cfg(test)]
mod tests {
    use strongroom_core::error::Code;

    use super::super::tls::Way;
    use super::*;

    #[test]
    fn databases_of_one_server_have_it_in_one_spelling() {
        let servers = |url: &str| Endpoint::parse(url, None).unwrap().servers();
        for url in ["postgres://DB.example/a", "postgres://ann:x@db.example.:5432/b", "postgres:///c?host=db.example"] {
            assert_eq!(servers(url), "db.example:5432", "{url}");
        }
        for url in ["postgres://127.0.0.1/a", "postgres:///b?host=%2Frun%2Fpg", "postgres://[::1]", "postgres:///c"] {
            assert_eq!(servers(url), "localhost:5432", "{url}");
        }
        assert_eq!(servers("postgres://two,one:1/a"), servers("postgres://one:1,two/b"));
        assert_ne!(servers("postgres://db.example:5433/a"), servers("postgres://db.example/a"));
    }

    #[test]
    fn a_password_never_shows() {
        let endpoint = Endpoint::parse("postgres://ann:s3cret@db.example:5433/cmdb", Some("0ther")).unwrap();
        let shown = format!("{endpoint} {endpoint:?}");
        assert!(!shown.contains("s3cret") && !shown.contains("0ther"), "{shown}");
        assert_eq!(endpoint.to_string(), "postgres://ann@db.example:5433/cmdb");
    }

    #[test]
    fn a_socket_may_stand_in_the_query() {
        let endpoint = Endpoint::parse("postgres:///cmdb?host=%2Frun%2Fpg&port=5444&user=ann", None).unwrap();
        assert_eq!(endpoint.addresses(), [Address::Unix("/run/pg".into(), 5444)]);
        assert_eq!(endpoint.with_database("other").database(), "other");
    }

    #[test]
    fn a_name_and_an_address_are_one_server() {
        let endpoint = Endpoint::parse("postgres://db.example/cmdb?hostaddr=192.0.2.7", None).unwrap();
        let ip = Some("192.0.2.7".parse().unwrap());
        assert_eq!(endpoint.addresses(), [Address::Tcp { host: "db.example".into(), ip, port: 5432 }]);
        assert_eq!(endpoint.servers(), "192.0.2.7:5432");
    }

    #[test]
    fn others_follow_a_session_to_its_server_and_no_less_safely() {
        let endpoint = Endpoint::parse("postgres://one,db.example.:5433/cmdb?channel_binding=disable", None).unwrap();
        let address = endpoint.addresses()[1].found_at("192.0.2.7:5433".parse().unwrap());
        let route = Route { address: address.clone(), is_encrypted: true, exposed: None };
        let told = endpoint.tool_environment(&route).unwrap();
        for pair in [
            ("PGHOST", "db.example"),
            ("PGHOSTADDR", "192.0.2.7"),
            ("PGPORT", "5433"),
            ("PGSSLMODE", "require"),
            ("PGCHANNELBINDING", "disable"),
        ] {
            assert!(told.contains(&(pair.0, pair.1.to_owned())), "{told:?}");
        }
        let lane = endpoint.along(&route);
        assert_eq!((lane.addresses(), lane.tls().ways(&address)), (&[address.clone()][..], &[Way::Tls][..]));
        let in_the_clear = Route { is_encrypted: false, ..route };
        assert_eq!(endpoint.along(&in_the_clear).tls().ways(&address), [Way::Clear]);
    }

    #[test]
    fn a_url_that_does_without_tls_is_noticed_where_others_can_listen() {
        let shuns = |url: &str| Endpoint::parse(url, None).unwrap().shuns_tls();
        assert!(shuns("postgres://db.example/a?sslmode=disable") && shuns("postgres://db.example/a?sslmode=allow"));
        assert!(!shuns("postgres://db.example/a") && !shuns("postgres://localhost/a?sslmode=disable"));
        assert!(!shuns("postgres:///a?host=/run&sslmode=disable"));
    }

    #[test]
    fn parameters_override_the_rest_of_a_url() {
        let url = "postgres://one/cmdb?%68ost=two&port=5433&user=backup@acme&keepalives_count=6&tcp_user_timeout=900";
        let endpoint = Endpoint::parse(url, None).unwrap();
        assert_eq!(endpoint.to_string(), "postgres://backup@acme@two:5433/cmdb");
        assert_eq!((endpoint.tcp().count, endpoint.tcp().user_timeout_ms), (Some(6), Some(900)));
    }

    #[test]
    fn a_stored_url_without_user_and_database_still_means_postgres() {
        assert_eq!(Endpoint::parse("postgres://db.example", None).unwrap().database(), "postgres");
    }

    #[test]
    fn what_is_no_url_is_refused() {
        for url in [
            "postgres://db/a?sslnegotiation=direct",
            "postgres://db/a?sslcrl=/x",
            "postgres://db/a?sslmode=full",
            "postgres://db/a?gssencmode=require",
            "postgres://db/a?keepalives_idle=soon",
            "postgres://db/a?colour=red",
            "postgres://ann:a/b@db/cmdb",
            "postgres://db:99999/cmdb",
            "postgres://one,two/cmdb?hostaddr=192.0.2.7",
        ] {
            assert_eq!(Endpoint::parse(url, None).unwrap_err().code(), Code::Usage, "{url}");
        }
    }
}
