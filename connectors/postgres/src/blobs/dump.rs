//! Finds a `pg_dump` that suits the server, and runs it on the view's exported snapshot to get the DDL.
//!
//! `pg_dump` refuses servers newer than itself, and a newer `pg_dump` writes SQL that older servers reject. The oldest
//! version that is not older than the server is therefore used. The password is passed only through the environment.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::Duration;

use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;

use crate::failure::MORE_CONNECTIONS;
use crate::programs;
use crate::session::{SLOT_ATTEMPTS, SLOT_PAUSE, pause};

/// The sections, and the blobs that hold them.
const SECTIONS: [(&str, &str); 2] = [("pre-data", "ddl-before"), ("post-data", "ddl-after")];

/// A `pg_dump`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DumpTool {
    /// The program.
    pub(crate) path: PathBuf,
    /// Its major version.
    pub(crate) version: i32,
}

/// What to dump.
pub(crate) struct DumpRequest<'a> {
    pub(crate) tool: DumpTool,
    pub(crate) environment: &'a [(&'static str, String)],
    /// One further option: the exported snapshot, or the role to act as.
    pub(crate) option: Option<String>,
    pub(crate) lock_wait: Duration,
    /// Whether text stays in the database's own encoding.
    pub(crate) is_raw: bool,
}

/// The `pg_dump` for a server of this version.
pub(crate) fn find_pg_dump(given: Option<&Path>, server: i32) -> Result<DumpTool, SourceError> {
    let (mut newest, mut suited) = (None, None::<DumpTool>);
    for path in given.map_or_else(installed_pg_dumps, |path| vec![path.to_owned()]) {
        let Some(version) = version_of(&path) else { continue };
        newest = newest.max(Some(version));
        if version >= server && suited.as_ref().is_none_or(|tool| version < tool.version) {
            suited = Some(DumpTool { path, version });
        }
        if version == server {
            break;
        }
    }
    suited.ok_or_else(|| {
        let seen = match (given, newest) {
            (Some(path), None) => format!("{} is not a working pg_dump", path.display()),
            (_, None) => "none was found".to_owned(),
            (_, Some(version)) => format!("the newest one found is version {version}"),
        };
        let message = format!(
            "reading the table definitions requires pg_dump {server} or newer, and {seen}: install the package \
             postgresql-client-{server}, or set its path with --pg-dump"
        );
        SourceError::engine(Code::SourceVersion, "pg_dump", message)
    })
}

/// Every `pg_dump` on this host, in the order of preference.
pub(crate) fn installed_pg_dumps() -> Vec<PathBuf> {
    programs::directories_with("pg_dump").into_iter().map(|directory| directory.join("pg_dump")).collect()
}

fn version_of(path: &Path) -> Option<i32> {
    let output =
        Command::new(path).arg("--version").env_remove("STRONGROOM_PASSPHRASE").stdin(Stdio::null()).output().ok()?;
    parse_version(&String::from_utf8_lossy(&output.stdout))
}

/// The major version in `pg_dump (PostgreSQL) 15.18 (Debian …)`.
fn parse_version(text: &str) -> Option<i32> {
    let version = text.split(") ").nth(1)?;
    let digits: String = version.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

/// Runs `pg_dump` for both sections in parallel, and `meanwhile` on this thread, with a channel that is closed once both
/// have ended. A section that finds no free connection is repeated when the other has ended.
pub(crate) fn run<T>(
    request: &DumpRequest<'_>,
    meanwhile: impl FnOnce(&Receiver<()>) -> T,
) -> (T, Result<Vec<NativeBlob>, SourceError>) {
    let (result, outputs) = thread::scope(|scope| {
        let (sender, ended) = sync_channel(0);
        let running = SECTIONS.map(|(section, _)| {
            let sender = sender.clone();
            scope.spawn(move || {
                let _running = sender;
                dump_section(request, section)
            })
        });
        drop(sender);
        let died = |_| Err(SourceError::engine(Code::Internal, "pg_dump", "its thread panicked"));
        (meanwhile(&ended), running.map(|thread| thread.join().unwrap_or_else(died)))
    });
    let blobs = SECTIONS.into_iter().zip(outputs).map(|((section, role), mut output)| {
        for _ in 0..SLOT_ATTEMPTS {
            if output.as_ref().is_err_and(|error| error.code() == Code::SourceUnreachable) {
                pause(SLOT_PAUSE);
                output = dump_section(request, section);
            }
        }
        Ok(NativeBlob { role: role.into(), content: without_restriction(output?) })
    });
    (result, blobs.collect())
}

fn dump_section(request: &DumpRequest<'_>, section: &str) -> Result<Vec<u8>, SourceError> {
    let mut command = Command::new(&request.tool.path);
    without_settings(&mut command);
    command
        .args(["--schema-only", "--no-password"])
        .arg(format!("--section={section}"))
        .args(&request.option)
        .arg(format!("--lock-wait-timeout={}", request.lock_wait.as_millis()))
        .args((!request.is_raw).then_some("--encoding=UTF8"))
        .envs(request.environment.iter().map(|(name, value)| (name, value)))
        .env_remove("STRONGROOM_PASSPHRASE")
        .env("LC_ALL", "C")
        .stdin(Stdio::null());
    let output = command.output().map_err(|error| SourceError::Engine {
        code: Code::SourceVersion,
        subject: request.tool.path.display().to_string(),
        message: "pg_dump could not be started".into(),
        source: Some(Box::new(error)),
    })?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    let error = SourceError::engine(code_of(&message), format!("pg_dump --section={section}"), message);
    Err(if error.code() == Code::SourceUnreachable { error.advise(MORE_CONNECTIONS) } else { error })
}

/// Takes from a tool what the environment says of connections and sessions: it would lead elsewhere than the URL.
fn without_settings(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PG") {
            command.env_remove(name);
        }
    }
}

/// What `pg_dump` failed of, by its own words.
fn code_of(told: &str) -> Code {
    let says = |words: &str| told.contains(words);
    if says("lock timeout") {
        Code::SourceLocked
    } else if says("certificate verify failed") || says("does not match host name") {
        Code::SourceTls
    } else if says("too many c") || says("remaining connection slots") {
        Code::SourceUnreachable
    } else {
        Code::SourceFailed
    }
}

/// Takes out the `\restrict` and `\unrestrict` lines, which hold a new random word each time and mean nothing to us, so
/// that equal definitions are equal bytes.
fn without_restriction(dump: Vec<u8>) -> Vec<u8> {
    let head = dump.get(..dump.len().min(1024)).unwrap_or_default();
    let token = head.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"\\restrict "));
    let Some(token) = token.map(<[u8]>::to_vec) else { return dump };
    let lines = dump.split_inclusive(|byte| *byte == b'\n');
    let kept = lines.filter(|line| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let word = line.strip_prefix(b"\\restrict ").or_else(|| line.strip_prefix(b"\\unrestrict "));
        word != Some(token.as_slice())
    });
    kept.flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_from_what_the_program_says() {
        assert_eq!(parse_version("pg_dump (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)\n"), Some(15));
        assert_eq!(parse_version("pg_dump (PostgreSQL) 18beta1\n"), Some(18));
        assert_eq!(parse_version("restic 0.14"), None);
    }

    #[test]
    fn a_missing_program_is_refused_with_what_to_install() {
        let error = find_pg_dump(Some(Path::new("no/such/pg_dump")), 17).unwrap_err();
        assert_eq!(error.code(), Code::SourceVersion);
        assert!(error.to_string().contains("postgresql-client-17"), "{error}");
    }

    #[test]
    fn a_failure_gets_the_code_of_its_cause() {
        for (told, code) in [
            ("pg_dump: error: query failed: ERROR:  canceling statement due to lock timeout", Code::SourceLocked),
            ("pg_dump: error: connection failed: SSL error: certificate verify failed", Code::SourceTls),
            ("server certificate for \"db\" does not match host name \"10.0.0.1\"", Code::SourceTls),
            ("pg_dump: error: query failed: ERROR:  out of memory", Code::SourceFailed),
        ] {
            assert_eq!(code_of(told), code, "{told}");
        }
    }

    #[test]
    fn random_words_are_taken_out_and_nothing_else() {
        let dump = b"--\n\\restrict Ab1\n\nSELECT '\n\\restrict other\n';\n\\unrestrict Ab1\n".to_vec();
        assert_eq!(without_restriction(dump), b"--\n\nSELECT '\n\\restrict other\n';\n");
        assert_eq!(without_restriction(b"SELECT 1;\n".to_vec()), b"SELECT 1;\n");
    }
}
