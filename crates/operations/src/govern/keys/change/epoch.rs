//! The part of a key change that prepares keys for a new epoch, and starts it.

use std::io::ErrorKind;
use std::path::Path;

use strongroom_access::messages::KeyChange as Message;
use strongroom_core::error::Code;
use strongroom_core::features::FeatureLevel;
use strongroom_core::seal::Authenticity;
use strongroom_model::failure::{Attempt as _, Failure};

use super::{KeyChange, NOT_CHANGED, command};
use crate::Client;
use crate::govern::keys::RECIPIENTS;
use crate::govern::keys::epochs::{START_EPOCH, has_revision_without_new_key, may_hide_revocation};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::levels::outdated_hosts;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::keyring::open_keyring;

const NEEDS_UPGRADE: &str = "a new epoch needs feature level 13, which not all hosts have reported";

/// Whether all hosts can read a certified keyring. Only `may_enable` allows the feature level to be raised.
fn is_supported(client: &Client, may_enable: bool) -> Result<bool, Failure> {
    let is_enabled = || {
        let status = Coordinator::look(client)?.read("can't read the cluster's status", ask_leader)?;
        Ok::<_, Failure>(status.feature_level >= FeatureLevel::GOVERNANCE.0)
    };
    if is_enabled()? {
        return Ok(
            !client.has_scheduler() || Forecast::read(&mut Coordinator::look(client)?)?.outdated_hosts.is_empty()
        );
    }
    if !may_enable {
        return Ok(outdated_hosts(client, FeatureLevel::GOVERNANCE)?.is_empty());
    }
    // Any request about keys makes the leader enable the level if it can.
    Coordinator::open(client)?.execute(command(&Message::Endorse(Vec::new()), Vec::new())?, NOT_CHANGED)?;
    is_enabled()
}

impl KeyChange<'_> {
    /// Converts the keyring to a certified one, unless a host could not read that.
    pub(super) fn certify(&mut self, may_enable: bool) -> Result<(), Failure> {
        if self.next.is_certified() || !is_supported(self.client, may_enable)? {
            return Ok(());
        }
        let entropy = self.client.entropy.as_ref();
        self.next.certify(&self.opened, entropy).attempt(|| "can't certify the keyring")?;
        // After a key change, the file may have wraps of key versions that no longer exist.
        let Some(file) = self.local.file.as_ref().filter(|_| self.before.revision() == 0) else { return Ok(()) };
        let file = file.with_file_name(RECIPIENTS);
        let what = || format!("{} is ignored", file.display());
        let imported = match std::fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            read => read
                .attempt(what)
                .and_then(|json| self.next.import_recipients(&self.opened, &json, entropy).attempt(what)),
        };
        if let Err(failure) = imported {
            self.client.warn(failure.chain().join(": "));
        }
        Ok(())
    }

    /// Gives a key a recipient if it has none, so that it need not be present for a new epoch.
    pub(super) fn prepare(&mut self, key: &Path) -> Result<(), Failure> {
        let lacking = self.next.keys_without_recipient();
        if !self.next.is_certified() || lacking.is_empty() {
            return Ok(());
        }
        let (service, opened) = (self.client.open_key(key, "")?, open_keyring(self.client, key, &self.next)?);
        if !lacking.iter().any(|it| it.is_same(opened.key())) {
            return Ok(());
        }
        let added = self.next.add_recipient(&opened, service.as_ref(), self.client.entropy.as_ref());
        added.attempt(|| format!("can't prepare the key {} for new epochs", service.id()))
    }

    /// Starts an epoch if that is requested, or a revocation needs it and it is possible. Then signs the keyring.
    pub(super) fn finish(&mut self, is_requested: bool) -> Result<(), Failure> {
        for key in self.tried.clone() {
            // The operator may be allowed only to decrypt with it.
            if let Err(failure) = self.prepare(&key) {
                self.client.warn(failure.chain().join(": "));
            }
        }
        let lacking: Vec<String> = self.next.keys_without_recipient().into_iter().map(|key| key.id).collect();
        if !self.next.is_certified() && is_requested {
            return Err(Failure::new(Code::GroupRefused, NEEDS_UPGRADE).advise(START_EPOCH));
        } else if lacking.is_empty()
            && (is_requested || self.next.needs_new_epoch() || may_hide_revocation(&self.before))
        {
            self.next
                .start_epoch(&mut self.opened, self.client.entropy.as_ref())
                .attempt(|| "can't start a new epoch")?;
        } else if is_requested {
            let what = format!("these keys must be presented once before a new epoch: {}", lacking.join(", "));
            return Err(Failure::new(Code::KeyNeeded, what)
                .advise("Run this with each of them: strongroom key rotate --key KEY"));
        }
        self.next.sign(&self.opened).attempt(|| "can't sign the keyring")?;
        // Skipped revisions are the only record of a revocation that earlier releases accept.
        while !self.next.is_certified() && self.is_revocation() && !has_revision_without_new_key(&self.next) {
            self.next.sign(&self.opened).attempt(|| "can't sign the keyring")?;
        }
        for key in self.tried.iter().filter(|_| self.starts_epoch()) {
            let opened = open_keyring(self.client, key, &self.next)?;
            if self.next.authenticity(&opened) != Authenticity::Valid {
                let what = format!("{NOT_CHANGED}: {} does not decrypt the new epoch", opened.key().id);
                return Err(Failure::new(Code::KeyNeeded, what)
                    .advise("Add it again with `strongroom key add`, using another key."));
            }
        }
        Ok(())
    }

    /// Whether it starts a new epoch.
    pub fn starts_epoch(&self) -> bool {
        self.next.epoch_number() > self.before.epoch_number()
    }

    pub(super) fn is_revocation(&self) -> bool {
        self.key.as_ref().is_some_and(|key| !self.next.keys().iter().any(|it| it.is_same(key)))
    }
}
