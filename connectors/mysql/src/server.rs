//! The product and version of a server.

/// A server, as `SELECT VERSION()` describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Server {
    /// The full version text.
    pub(crate) version: String,
    pub(crate) is_mariadb: bool,
    /// The major and minor version.
    pub(crate) series: (u32, u32),
}

impl Server {
    pub(crate) fn new(version: &str) -> Self {
        let mut numbers = version.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
        let series = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        Self { version: version.to_owned(), is_mariadb: version.contains("MariaDB"), series }
    }

    pub(crate) fn is_supported(&self) -> bool {
        self.series >= if self.is_mariadb { (10, 6) } else { (8, 0) }
    }

    /// The privilege that shows the state of a replica.
    pub(crate) const fn replica_privilege(&self) -> &'static str {
        if self.is_mariadb { "SLAVE MONITOR" } else { "REPLICATION CLIENT" }
    }

    /// The statement that shows the binlog's position and filters.
    pub(crate) fn binlog_status(&self) -> &'static str {
        if !self.is_mariadb && self.series >= (8, 2) { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
    }

    /// For example `MariaDB 10.11`. Servers with equal names write definitions the same way.
    pub(crate) fn name(&self) -> String {
        format!("{} {}.{}", if self.is_mariadb { "MariaDB" } else { "MySQL" }, self.series.0, self.series.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_recognised() {
        for (version, name, is_supported) in [
            ("10.11.19-MariaDB-0+deb12u1-log", "MariaDB 10.11", true),
            ("10.5.9-MariaDB", "MariaDB 10.5", false),
            ("8.4.2", "MySQL 8.4", true),
            ("5.7.44-log", "MySQL 5.7", false),
        ] {
            let server = Server::new(version);
            assert_eq!((server.name().as_str(), server.is_supported()), (name, is_supported));
        }
    }
}
