//! Creates the recovery keys and the keyring of a cluster's key domain.
//!
//! ```text
//!   DIR/CC.key           decrypts everything in the domain; one for each jurisdiction in which it can be recovered
//!   DIR/domain.keyring   the public keys that agents encrypt to
//! ```
//!
//! The keyring is written last, so nothing is encrypted to a key that does not exist. No daemon ever sees a recovery key.

use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_core::digest::Profile;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_core::seal::{Keyring, PassphraseCost, Recovery, is_fips_module};
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::keys::KeyFile;

use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::init::{FIPS_REMEDY, NO_FIPS_MODULE, jurisdiction};

const KEYRING: &str = "domain.keyring";

/// The files of a new key domain.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct KeyringDocument {
    pub domain: DomainId,
    /// The file with the public keys that agents encrypt to. It is not secret.
    pub keyring: String,
    pub keys: Vec<KeyLine>,
    pub passphrase: bool,
}

/// One recovery key.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct KeyLine {
    pub recovery: String,
    pub key_file: String,
}

/// Creates one key for each jurisdiction in `recovery`, in a new directory.
pub fn create(
    client: &Client,
    folder: &Path,
    recovery: &[String],
    profile: Profile,
) -> Result<KeyringDocument, Failure> {
    let mut countries = recovery.iter().map(|country| jurisdiction(country)).collect::<Result<Vec<String>, _>>()?;
    countries.sort_unstable();
    countries.dedup();
    let what = || format!("can't create keys in {}", folder.display());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(folder).attempt(what)?);
    if !disk.list("").attempt(what)?.is_empty() {
        let failure = Failure::new(Code::RoomExists, format!("the directory {} is not empty", folder.display()));
        return Err(failure.advise("Choose a new directory: keys are never overwritten."));
    }
    let passphrase = client.passphrase.chosen()?;
    let cost = PassphraseCost::standard(profile);
    let mut keys = Vec::with_capacity(countries.len());
    for country in &countries {
        let passphrase = passphrase.as_ref().map(|text| (text.as_bytes(), cost));
        let key = KeyFile::create(&disk, &file_of(country), profile, passphrase, Arc::clone(&client.entropy));
        keys.push((country, key.attempt(what)?));
    }
    let recoveries: Vec<_> =
        keys.iter().map(|(country, service)| Recovery { jurisdiction: country, service }).collect();
    let domain = DomainId(random_array(client.entropy.as_ref()).attempt(what)?);
    let keyring = Keyring::create(profile, domain, &recoveries, client.entropy.as_ref()).attempt(what)?;
    durable_write(&disk, KEYRING, &keyring.to_json().attempt(what)?).attempt(what)?;
    if profile == Profile::Fips && !is_fips_module() {
        client.warn(format!("{NO_FIPS_MODULE}. {FIPS_REMEDY}"));
    }
    let path = |name: &str| folder.join(name).display().to_string();
    let keys = countries
        .iter()
        .map(|country| KeyLine { recovery: country.clone(), key_file: path(&file_of(country)) })
        .collect();
    Ok(KeyringDocument { domain, keyring: path(KEYRING), keys, passphrase: passphrase.is_some() })
}

fn file_of(country: &str) -> String {
    format!("{country}.key")
}
