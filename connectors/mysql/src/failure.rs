//! Maps server and connection errors to error codes and next steps.

use mysql_async::{DriverError, Error, IoError};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

/// Server error numbers.
pub(crate) mod number {
    pub(crate) const UNKNOWN_DATABASE: u16 = 1049;
    pub(crate) const DUPLICATE_KEY: u16 = 1062;
    pub(crate) const PACKET_TOO_LARGE: u16 = 1153;
    pub(crate) const BINLOG_UNREADABLE: u16 = 1236;
    pub(crate) const RESULT_TOO_LARGE: u16 = 1301;
    pub(crate) const LOGIN: [u16; 7] = [1045, 1130, 1698, 1820, 1862, 3118, 4151];
    pub(crate) const TLS_REQUIRED: u16 = 3159;
    pub(crate) const NO_SUCH_TABLE: u16 = 1146;
    pub(crate) const SYNTAX: u16 = 1064;
    pub(crate) const TABLE_DENIED: u16 = 1142;
    pub(crate) const DENIED: [u16; 6] = [1044, 1142, 1143, 1227, 1370, 1419];
    /// The definer of a view does not exist, or may not read its tables.
    pub(crate) const DEFINER_DENIED: [u16; 4] = [1045, 1143, 1356, 1449];
    /// The definer of a view may not call a function, directly or through another view.
    pub(crate) const FUNCTION_DENIED: [u16; 2] = [1356, 1370];
    pub(crate) const TOO_MANY_CONNECTIONS: [u16; 3] = [1040, 1203, 1226];
    pub(crate) const LOCK: [u16; 2] = [1205, 1213];
    /// An object was dropped, renamed or rebuilt.
    pub(crate) const CHANGED: [u16; 7] = [1051, 1054, 1146, 1305, 1360, 1412, 1539];
    pub(crate) const DISCONNECTED: [u16; 4] = [1053, 1317, 1927, 4031];
    pub(crate) const READ_ONLY: [u16; 2] = [1290, 1836];
    /// A value was clamped or truncated. Outside strict mode these are warnings.
    pub(crate) const VALUE_ALTERED: [u16; 2] = [1264, 1265];
    /// A constraint, a data type, the partitioning or a trigger's `SIGNAL` rejected a row.
    pub(crate) const ROW_REJECTED: [u16; 29] = [
        1022, 1048, 1062, 1118, 1169, 1216, 1217, 1263, 1264, 1265, 1292, 1300, 1364, 1365, 1366, 1367, 1406, 1416,
        1451, 1452, 1526, 1586, 1643, 1644, 1690, 3140, 3643, 3819, 4025,
    ];
    pub(crate) const DISK_FULL: [u16; 2] = [1021, 1114];
}

/// The next step for a row that exceeds the server's packet size.
pub(crate) const LARGER_PACKETS: &str =
    "Raise the limit with SET GLOBAL max_allowed_packet = 1073741824, then try again.";

/// What a connection is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Connect,
    Source,
    Target,
}

/// A failed request.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The server's error number and message; `None` if the connection failed.
    pub(crate) server: Option<(u16, String)>,
    pub(crate) error: SourceError,
}

impl Failure {
    pub(crate) fn new(side: Side, subject: &str, error: Error) -> Self {
        let Error::Server(server) = error else { return connection_failure(side, subject, &error).into() };
        let message = format!("{} (error {})", server.message, server.code);
        let (code, next) = classify(side, server.code);
        let error = SourceError::engine(code, subject, &message);
        let error = match next {
            Some(next) => error.advise(next),
            None => error,
        };
        Self { server: Some((server.code, message)), error }
    }

    /// Whether the server reported one of these error numbers.
    pub(crate) fn is(&self, numbers: &[u16]) -> bool {
        self.server.as_ref().is_some_and(|(number, _)| numbers.contains(number))
    }

    /// The server's message. A failure of the connection remains an error.
    pub(crate) fn reason(self) -> Result<String, SourceError> {
        match self.server {
            Some((number, message)) if !number::DISCONNECTED.contains(&number) => Ok(message),
            _ => Err(self.error),
        }
    }

    /// The server's message if only the statement's own object is at fault. Concurrent DDL, a lock, a full disk or a lost
    /// connection remain failures.
    pub(crate) fn object_fault(self) -> Result<String, Self> {
        let general: [&[u16]; 4] = [&number::DISCONNECTED, &number::LOCK, &number::READ_ONLY, &number::DISK_FULL];
        let is_general = general.iter().any(|numbers| self.is(numbers)) || self.error.code() == Code::SourceChanged;
        match self.server {
            Some((_, message)) if !is_general => Ok(message),
            _ => Err(self),
        }
    }

    /// Names the object that the failure concerns.
    pub(crate) fn about(self, object: &str) -> Self {
        Self { error: self.error.about(object), ..self }
    }
}

impl From<SourceError> for Failure {
    fn from(error: SourceError) -> Self {
        Self { server: None, error }
    }
}

impl From<Failure> for SourceError {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

fn classify(side: Side, number: u16) -> (Code, Option<&'static str>) {
    let failed = if side == Side::Target { Code::TargetFailed } else { Code::SourceFailed };
    let (code, next) = match number {
        _ if number::LOGIN.contains(&number) => (
            Code::SourceLogin,
            "Check the user name, the hosts from which it may connect, and the password. The password comes from the \
             URL, --password-file, ~/.my.cnf or MYSQL_PWD. A source stores a copy of the file's password; after a \
             change, run: strongroom source set NAME --password-file FILE",
        ),
        _ if number::TOO_MANY_CONNECTIONS.contains(&number) => (
            Code::SourceUnreachable,
            "Allow the login more connections (ALTER USER … WITH MAX_USER_CONNECTIONS 4), or close some of its others.",
        ),
        _ if number::DENIED.contains(&number) && side == Side::Target => {
            (failed, "Restore with a login that has all privileges on the database; give its URL with --to.")
        }
        number::SYNTAX if side == Side::Target => {
            (failed, "Restore into the product and version that the snapshot is of; `strongroom show` prints them.")
        }
        _ if number::DENIED.contains(&number) => (
            Code::SourcePrivilege,
            "Check the database's name, and GRANT SELECT, SHOW VIEW, TRIGGER, EVENT ON database.* TO the login.",
        ),
        _ if number::READ_ONLY.contains(&number) => (failed, "Restore into the primary server, not into a replica."),
        _ if number::DISK_FULL.contains(&number) => (failed, "Free space on the server's volume, then try again."),
        _ if number::LOCK.contains(&number) => return (Code::SourceLocked, None),
        _ if number::DISCONNECTED.contains(&number) => return (Code::SourceLost, None),
        _ if number::CHANGED.contains(&number) && side == Side::Source => return (Code::SourceChanged, None),
        number::TLS_REQUIRED => (Code::SourceTls, "Remove ssl-mode=disabled from the URL."),
        number::PACKET_TOO_LARGE => (failed, LARGER_PACKETS),
        number::UNKNOWN_DATABASE => {
            (Code::SourceUnreachable, "Check the database's name in the URL; SHOW DATABASES lists the databases.")
        }
        _ => return (failed, None),
    };
    (code, Some(next))
}

fn connection_failure(side: Side, subject: &str, error: &Error) -> SourceError {
    const TLS: &str = "failed to establish the TLS connection";
    const TLS_NEXT: &str =
        "Compare the server's TLS settings and certificate with ssl-mode, ssl-ca, ssl-cert and ssl-key in the URL.";
    let (code, message, next) = match error {
        _ if side != Side::Connect => (Code::SourceLost, "the connection to the server was lost", None),
        Error::Io(IoError::Tls(_))
        | Error::Driver(DriverError::NoClientSslFlagFromServer | DriverError::NoKeyFound) => {
            (Code::SourceTls, TLS, Some(TLS_NEXT))
        }
        // This is how tokio-rustls reports a failed handshake.
        Error::Io(IoError::Io(io)) if io.kind() == std::io::ErrorKind::InvalidData => {
            (Code::SourceTls, TLS, Some(TLS_NEXT))
        }
        Error::Io(_) => (Code::SourceUnreachable, "the server can't be reached", None),
        _ => (
            Code::SourceLogin,
            "the login could not be completed",
            Some(
                "Check that a MySQL or MariaDB server listens there, and that the account uses caching_sha2_password, \
                 mysql_native_password or socket authentication.",
            ),
        ),
    };
    // The library's error repeats its cause at every level.
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    let failure = SourceError::engine(code, subject, format!("{message}: {cause}"));
    match next {
        Some(next) => failure.advise(next),
        None => failure,
    }
}
