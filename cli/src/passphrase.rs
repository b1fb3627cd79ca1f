//! Where the passphrase of the key file comes from: the environment, a file, a command, or the person at the terminal.
//!
//! A passphrase is never an argument, never printed, and wiped once it was used.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::secret::{Passphrase, Secret, first_line, passphrase_in_file};
use zeroize::Zeroizing;

/// The variable that may hold the passphrase itself.
const VARIABLE: &str = "STRONGROOM_PASSPHRASE";

/// The places that the operator named.
#[derive(Clone, Debug, Default)]
pub(crate) struct PassphraseFrom {
    /// A file whose first line it is.
    pub(crate) file: Option<PathBuf>,
    /// A command whose first line of output it is.
    pub(crate) command: Option<String>,
    /// There is none, whatever the environment says, and nobody is asked.
    pub(crate) never: bool,
}

impl Passphrase for PassphraseFrom {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        if self.never {
            return Ok(None);
        }
        if let Ok(text) = std::env::var(VARIABLE) {
            return Ok(Some(Zeroizing::new(text)));
        }
        if let Some(file) = &self.file {
            return passphrase_in_file(file).map(Some);
        }
        self.command.as_deref().map(first_line_of_command).transpose()
    }

    fn required(&self) -> Result<Secret, Failure> {
        if let Some(given) = self.given()? {
            return Ok(given);
        }
        if !can_ask() {
            let what = "the room's key file needs a passphrase, but none was given";
            return Err(Failure::new(Code::WrongKey, what)
                .advise("Set STRONGROOM_PASSPHRASE, or give --passphrase-file or --passphrase-command."));
        }
        ask("Passphrase of the room's key: ")
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        if let Some(given) = self.given()? {
            return Ok(Some(given).filter(|text| !text.is_empty()));
        }
        if self.never || !can_ask() {
            return Ok(None);
        }
        let first = ask("Passphrase for the room's new key (empty: the key file is not protected): ")?;
        if first.is_empty() {
            return Ok(None);
        }
        let second = ask("Repeat the passphrase: ")?;
        if first == second {
            Ok(Some(first))
        } else {
            Err(Failure::new(Code::Usage, "the two passphrases differ").advise("Run the command again."))
        }
    }
}

fn first_line_of_command(command: &str) -> Result<Secret, Failure> {
    let run = Command::new("sh").args(["-c", command]).stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let run = run.attempt(|| "can't start the passphrase command")?;
    let text = Zeroizing::new(String::from_utf8_lossy(&run.stdout).into_owned());
    if run.status.success() {
        Ok(first_line(&text))
    } else {
        Err(Failure::new(Code::WrongKey, format!("the passphrase command failed: {}", run.status)))
    }
}

/// Whether a person can see a question and answer it.
pub(crate) fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Reads a secret from the terminal, without showing it.
pub(crate) fn ask(prompt: &str) -> Result<Secret, Failure> {
    crate::stopwatch::paused(|| rpassword::prompt_password(prompt))
        .map(Zeroizing::new)
        .attempt(|| "can't ask for the passphrase")
}
