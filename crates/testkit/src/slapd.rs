//! A temporary OpenLDAP server for `dc=example,dc=org`, and its own tools.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use tempfile::TempDir;

use crate::certificates::Authority;
use crate::not_run::not_run;
use crate::port;
use crate::wait;

const PROGRAM: &str = "/usr/sbin/slapd";

/// The suffix.
pub const BASE: &str = "dc=example,dc=org";

/// The administrator, whose password is `secret`.
pub const ADMIN: &str = "cn=admin,dc=example,dc=org";

/// A running server. Other logins than the administrator get at most five entries from a search.
pub struct Slapd {
    process: Child,
    directory: TempDir,
    /// The port for `ldap://`, with `StartTLS`.
    pub port: u16,
    /// The port for `ldaps://`.
    pub tls_port: u16,
    /// The issuer of its certificate.
    pub authority: Authority,
}

impl Slapd {
    /// Starts an empty one. Without an installation, the test is noted as not run.
    pub fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &["memberof"], "overlay memberof", "")
    }

    /// Starts one with modules and further directives for its database, after `slapadd` has loaded `ldif`.
    pub fn start_with(test: &str, modules: &[&str], directives: &str, ldif: &str) -> Option<Self> {
        if !Path::new(PROGRAM).exists() {
            not_run(test, "OpenLDAP: install the packages slapd and ldap-utils");
            return None;
        }
        let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new("directory"));
        let (certificate, key) = authority.sign("slapd", &["localhost"], |_| {}).write(directory.path(), "server");
        let schemas = ["core", "cosine", "inetorgperson", "dyngroup"]
            .map(|name| format!("include /etc/ldap/schema/{name}.schema\n"));
        let modules: Vec<String> = modules.iter().map(|name| format!("moduleload {name}\n")).collect();
        let configuration = format!(
            "{}modulepath /usr/lib/ldap\nmoduleload back_mdb\n{}\
             TLSCertificateFile {}\nTLSCertificateKeyFile {}\nsizelimit 5\n\
             database mdb\ndbnosync\nsuffix {BASE}\nrootdn {ADMIN}\nrootpw secret\ndirectory {}\n{directives}\n",
            schemas.concat(),
            modules.concat(),
            certificate.display(),
            key.display(),
            directory.path().display(),
        );
        let file = directory.path().join("slapd.conf");
        std::fs::write(&file, configuration).unwrap();
        if !ldif.is_empty() {
            let input = directory.path().join("input.ldif");
            std::fs::write(&input, ldif).unwrap();
            assert!(
                Command::new(PROGRAM)
                    .args(["-T", "add", "-f"])
                    .arg(&file)
                    .arg("-l")
                    .arg(input)
                    .status()
                    .unwrap()
                    .success()
            );
        }
        let [port, tls_port] =
            [port::hold().unwrap(), port::hold().unwrap()].map(|held| held.local_addr().unwrap().port());
        let mut command = Command::new(PROGRAM);
        command
            .args(["-d", "0", "-h", &format!("ldap://127.0.0.1:{port} ldaps://127.0.0.1:{tls_port}"), "-f"])
            .arg(file);
        let process = command.stdin(Stdio::null()).spawn().unwrap();
        let mut server = Self { process, directory, port, tls_port, authority };
        wait::until("slapd", || {
            assert!(server.process.try_wait().unwrap().is_none(), "slapd ended before it listened");
            [port, tls_port].iter().all(|port| TcpStream::connect(("127.0.0.1", *port)).is_ok())
        });
        Some(server)
    }

    /// The URL of the whole directory for the administrator.
    pub fn url(&self) -> String {
        format!("ldap://127.0.0.1:{}/{BASE}?bind_dn={ADMIN}", self.port)
    }

    fn tool(&self, name: &str, (dn, password): (&str, &str), arguments: &[&str], input: &str) -> Output {
        let mut command = Command::new(name);
        command
            .args(["-x", "-H", &format!("ldap://127.0.0.1:{}", self.port), "-D", dn, "-w", password])
            .args(arguments);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        process.wait_with_output().unwrap()
    }

    /// Applies LDIF; a record without a change type is added.
    #[track_caller]
    pub fn modify(&self, ldif: &str) {
        let ran = self.tool("ldapmodify", (ADMIN, "secret"), &["-a", "-M"], ldif);
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    }

    /// The database as `slapcat` prints it.
    pub fn slapcat(&self) -> String {
        let file = self.directory.path().join("slapd.conf");
        let ran = Command::new(PROGRAM).args(["-T", "cat", "-o", "ldif-wrap=no", "-f"]).arg(file).output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        String::from_utf8(ran.stdout).unwrap()
    }

    /// Whether a login works.
    pub fn accepts(&self, dn: &str, password: &str) -> bool {
        self.tool("ldapwhoami", (dn, password), &[], "").status.success()
    }

    /// All entries with their ids and groups as `ldapsearch` prints them, each with its lines sorted.
    pub fn entries(&self) -> Vec<String> {
        let ran = self.tool(
            "ldapsearch",
            (ADMIN, "secret"),
            &["-LLL", "-o", "ldif-wrap=no", "-b", BASE, "*", "entryUUID", "memberOf"],
            "",
        );
        sorted_entries(&String::from_utf8(ran.stdout).unwrap())
    }
}

/// The sorted entries of an LDIF text without wrapped lines, each with its lines sorted.
pub fn sorted_entries(ldif: &str) -> Vec<String> {
    let sorted = |mut lines: Vec<String>| {
        lines.sort();
        lines
    };
    let entry = |entry: &str| sorted(entry.lines().map(str::to_owned).collect()).join("\n");
    sorted(ldif.split_terminator("\n\n").map(entry).collect())
}

impl Drop for Slapd {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
