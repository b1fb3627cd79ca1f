//! Finds the installed server that is closest to a snapshot's.

use std::path::PathBuf;

use strongroom_connector::sandbox::{SandboxRequest, failed, version_of};
use strongroom_connector::source::SourceError;

use crate::server::Server;

/// MariaDB is closer than a supported MySQL to the versions before this one, which added JSON.
const OWN_SERVER_SINCE: (u32, u32) = (5, 7);

pub(super) struct Installation {
    pub(super) server: PathBuf,
    /// MariaDB's program that creates a data directory. MySQL's server does that itself.
    pub(super) installer: Option<PathBuf>,
}

impl Installation {
    /// Searches the given directory and its sibling `sbin`; otherwise the search path, and where packages put programs.
    pub(super) fn find(request: &SandboxRequest<'_>) -> Result<Self, SourceError> {
        let searched = || {
            let path = std::env::var_os("PATH").unwrap_or_default();
            std::env::split_paths(&path).chain(["/usr/bin", "/usr/sbin", "/usr/libexec"].map(PathBuf::from)).collect()
        };
        let directories: Vec<PathBuf> =
            request.programs.map_or_else(searched, |it| vec![it.to_owned(), it.join("../sbin")]);
        let programs = |name: &'static str| directories.iter().map(move |it| it.join(name)).filter(|it| it.is_file());
        let wanted = Server::new(&request.metadata.engine_version);
        let mariadb = || {
            let installer = Some(programs("mariadb-install-db").next()?);
            Some(Self { server: programs("mariadbd").next()?, installer })
        };
        // The same series, else the next newer one, else the newest.
        let mysql = || {
            let mut found: Vec<_> =
                programs("mysqld").filter_map(|it| Some((mysql_series(&version_of(&it)?)?, it))).collect();
            found.sort_by_key(|(series, _)| *series);
            let (_, server) = found.iter().find(|(series, _)| *series >= wanted.series).or(found.last())?;
            Some(Self { server: server.clone(), installer: None })
        };
        let is_mysql = !wanted.is_mariadb && wanted.series >= OWN_SERVER_SINCE;
        (if is_mysql { mysql().or_else(mariadb) } else { mariadb().or_else(mysql) }).ok_or_else(|| {
            let place = request.programs.map_or_else(|| "this host".to_owned(), |it| it.display().to_string());
            failed(place, "has neither mariadb-install-db and mariadbd, nor the mysqld of MySQL 8.0 or later").advise(
                "Install the package mariadb-server or mysql-server, name its bin directory with `programs` in a \
                 playbook, or give a database on another server with --to URL.",
            )
        })
    }
}

/// The series in the output of `mysqld --version`, if that is a supported MySQL.
fn mysql_series(output: &str) -> Option<(u32, u32)> {
    let server = Server::new(output.split_once(" Ver ")?.1.split_whitespace().next()?);
    (!server.is_mariadb && server.is_supported()).then_some(server.series)
}
