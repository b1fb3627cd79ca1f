//! Logs in with a keytab. `curl` negotiates (SPNEGO) through the host's Kerberos library; all further requests carry
//! the cookie of the session that Atlas opens for each login (`AtlasSecurityConfig`).

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;

use strongroom_api::{Authenticator, Credentials, HttpClient, is_loopback};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use url::Url;

/// The exit codes of `curl` for a host that it can't resolve, connect to, or reach in time.
const UNREACHABLE: [i32; 3] = [6, 7, 28];

const INSTALL: &str = "Install a curl whose `curl --version` lists SPNEGO, and check ca_file and proxy in the URL.";

pub(crate) struct Kerberos {
    keytab: PathBuf,
    ca_file: Option<String>,
    proxy: Option<String>,
}

impl Kerberos {
    pub(crate) fn new(keytab: PathBuf, url: &Url) -> Self {
        let parameter = |name| url.query_pairs().filter(|(own, _)| own == name).last().map(|(_, it)| it.into_owned());
        Self { keytab, ca_file: parameter("ca_file"), proxy: parameter("proxy") }
    }

    fn command(&self, client: &HttpClient) -> Command {
        let mut command = Command::new("curl");
        command.args(["--disable", "--silent", "--show-error", "--globoff", "--negotiate", "--user", ":"]);
        command.args(["--max-time", "60", "--output", "/dev/null", "--dump-header", "-"]);
        command.env("KRB5_CLIENT_KTNAME", &self.keytab).env("KRB5CCNAME", "MEMORY:strongroom");
        if let Some(file) = &self.ca_file {
            // Without the second option, curl would trust the system's directory too.
            command.args(["--cacert", file, "--capath", "/dev/null"]);
        }
        if let Some(proxy) = &self.proxy {
            // It may hold a password, which an argument would show in the process list.
            command.env("http_proxy", proxy).env("https_proxy", proxy).env_remove("no_proxy").env_remove("NO_PROXY");
        } else if is_loopback(&client.endpoint().base) {
            command.args(["--noproxy", "*"]);
        }
        command.arg(format!("{}/api/atlas/admin/version", client.place()));
        command
    }
}

impl Authenticator for Kerberos {
    fn log_in(&self, client: &HttpClient) -> Result<Credentials, SourceError> {
        let failed =
            |code, why: &str| SourceError::engine(code, client.place(), format!("the Kerberos login failed: {why}"));
        File::open(&self.keytab).map_err(|error| {
            failed(Code::SourceLogin, &format!("{} can't be read: {error}", self.keytab.display()))
                .advise("Correct keytab_file in the URL, or let the agent's user read the file.")
        })?;
        let ran = self.command(client).output();
        let ran =
            ran.map_err(|error| failed(Code::SourceLogin, &format!("can't run curl: {error}")).advise(INSTALL))?;
        if !ran.status.success() {
            let (code, next) = if ran.status.code().is_some_and(|code| UNREACHABLE.contains(&code)) {
                (Code::SourceUnreachable, "Check the URL's host and port, any proxy, and that the KDC can be reached.")
            } else {
                (Code::SourceLogin, INSTALL)
            };
            return Err(
                failed(code, String::from_utf8_lossy(&ran.stderr).lines().next().unwrap_or_default()).advise(next)
            );
        }
        let cookies = session(&String::from_utf8_lossy(&ran.stdout)).map_err(|why| {
            let host = client.endpoint().base.host_str().unwrap_or_default();
            failed(Code::SourceLogin, &why).advise(format!(
                "Try the keytab with `kinit -kt FILE PRINCIPAL`, and the server's principal with `kvno HTTP/{host}`."
            ))
        })?;
        Ok(Credentials::default().header("Cookie", &cookies))
    }

    fn files(&self) -> Vec<PathBuf> {
        vec![self.keytab.clone()]
    }
}

/// The cookies that the last response sets.
fn session(headers: &str) -> Result<String, String> {
    let mut lines = headers.trim_end().rsplit("\r\n\r\n").next().unwrap_or_default().lines();
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    let cookies =
        lines.filter_map(|line| line.split_once(':')).filter(|(name, _)| name.eq_ignore_ascii_case("set-cookie"));
    let cookies: Vec<&str> = cookies.filter_map(|(_, value)| value.trim().split(';').next()).collect();
    match status {
        "200" if cookies.is_empty() => Err("the server set no session cookie".to_owned()),
        "200" => Ok(cookies.join("; ")),
        _ => Err(format!("HTTP {status}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cookies_of_an_accepted_login_count() {
        let refused = "HTTP/1.1 401 Unauthorized\r\nSet-Cookie: ATLASSESSIONID=0\r\n\r\n";
        assert_eq!(session(refused).unwrap_err(), "HTTP 401");
        let accepted =
            format!("{refused}HTTP/2 200\r\nset-cookie: ATLASSESSIONID=1; Path=/\r\nSet-Cookie: lb=a\r\n\r\n");
        assert_eq!(session(&accepted).unwrap(), "ATLASSESSIONID=1; lb=a");
    }
}
