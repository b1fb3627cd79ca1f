//! Enrols an operator's authenticator, and presents its codes.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use strongroom_access::messages::Change;
use strongroom_access::totp::{self, Secret};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::operators::operators;
use crate::installation::secret::first_line_of_file;

/// Presents a code, whether or not the caller's roles require one.
pub fn verify(client: &Client, code: u32) -> Result<(), Failure> {
    Coordinator::open_in_person(client)?
        .change_access(&Change::VerifyTotp(code), "the one-time password was not accepted")
}

/// Whether an operator has an authenticator.
pub fn is_enrolled(client: &Client, name: &str) -> Result<bool, Failure> {
    Ok(Coordinator::look(client)?.access()?.enrolled.iter().any(|enrolled| enrolled == name))
}

impl Coordinator {
    /// Presents the client's code if one is needed. A command may connect several times, and a code works only once.
    pub(crate) fn verified(mut self, client: &Client) -> Result<Self, Failure> {
        if let Some(code) = client.location.totp
            && self.access()?.needs_totp
        {
            self.change_access(&Change::VerifyTotp(code), "the one-time password was not accepted")?;
        }
        Ok(self)
    }

    /// Refuses early what a depot would refuse for lack of a one-time password.
    pub(crate) fn require_verified(&mut self) -> Result<(), Failure> {
        if self.has_scheduler() && self.access()?.needs_totp {
            return Err(Failure::new(Code::TotpNeeded, "your role requires a one-time password to read snapshots"));
        }
        Ok(())
    }
}

/// Reads a code of six digits, which may contain spaces.
pub fn parse_code(text: &str) -> Result<u32, String> {
    let digits: String = text.split_whitespace().collect();
    let is_valid = digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_valid).ok_or_else(|| "a one-time password has six digits".to_owned())
}

/// A new authenticator that the coordinator does not know yet.
pub struct Enrolment {
    /// The operator's name.
    pub name: String,
    secret: Secret,
}

impl Enrolment {
    /// Draws a secret. With a file, the secret in it is used, and a new one is saved there.
    pub fn begin(client: &Client, file: Option<&Path>) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::open_in_person(client)?;
        let own = coordinator.own().to_string();
        let name = operators(&mut coordinator)?.into_iter().find(|it| it.identity == own).map_or(own, |it| it.name);
        if coordinator.access()?.enrolled.contains(&name) {
            return Err(Failure::new(Code::Usage, format!("{name} has an authenticator already"))
                .advise(format!("Have it removed first: strongroom operator totp --reset {name}")));
        }
        if let Some(file) = file.filter(|file| file.exists()) {
            let invalid = || {
                Failure::new(Code::Usage, format!("{} holds no secret of 32 Base32 characters", file.display()))
                    .advise("Give a new file.")
            };
            return Ok(Self { name, secret: totp::decode(&first_line_of_file(file)?).ok_or_else(invalid)? });
        }
        let secret = random_array(client.entropy.as_ref()).attempt(|| "can't generate a secret")?;
        if let Some(file) = file {
            let created = std::fs::File::options().write(true).create_new(true).mode(0o600).open(file);
            created
                .and_then(|mut it| writeln!(it, "{}", totp::encode(&secret)))
                .attempt(|| format!("can't write {}", file.display()))?;
        }
        Ok(Self { name, secret })
    }

    /// The URL that authenticator apps import. It contains the secret.
    pub fn url(&self) -> String {
        format!("otpauth://totp/Strongroom:{}?secret={}&issuer=Strongroom", self.name, totp::encode(&self.secret))
    }

    /// Stores the authenticator, given one of its current codes.
    pub fn finish(&self, client: &Client, code: u32) -> Result<(), Failure> {
        Coordinator::open_in_person(client)?
            .change_access(&Change::EnrolTotp { secret: self.secret, code }, "the authenticator was not enrolled")
    }
}

/// Removes an operator's authenticator, so that they can enrol another. Without `applies`, only checks that there is one.
pub fn reset(client: &Client, name: &str, applies: bool) -> Result<(), Failure> {
    let mut coordinator = Coordinator::open_in_person(client)?;
    if !coordinator.access()?.enrolled.iter().any(|enrolled| enrolled == name) {
        return Err(Failure::new(Code::NotFound, format!("{name} has no authenticator"))
            .advise("See who has one with `strongroom operator ls`."));
    }
    if applies {
        coordinator.change_access(&Change::ResetTotp(name.to_owned()), "the authenticator was not removed")
    } else {
        Ok(())
    }
}
