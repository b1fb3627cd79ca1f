//! Creates, lists and changes the keys of a key domain.
//!
//! `create` writes a new domain's files:
//!
//! ```text
//!   DIR/CC.key           decrypts everything in the domain; one for each jurisdiction in which it can be recovered
//!   DIR/domain.keyring   the public keys that agents encrypt to
//!   DIR/domain.recipients   with several keys: what a revocation needs of those that are absent
//! ```
//!
//! The keyring is written last, so nothing is encrypted to a key that does not exist. No daemon ever sees a recovery key.

pub mod change;
pub mod domain;
pub mod epochs;
pub mod listing;
pub(crate) mod placement;

use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_core::contract::{Jurisdiction, built_in_group};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_core::seal::{KeyService, Keyring, PassphraseCost, Recovery, is_fips_module};
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::keys::KeyFile;

use crate::Client;
use crate::installation::secret::provider_url;

const KEYRING: &str = "domain.keyring";
const RECIPIENTS: &str = "domain.recipients";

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
    /// The path of the key file, or the URL of the key provider.
    pub key_file: String,
}

/// Creates a key domain in a new directory. Each of `recovery` is a jurisdiction, which gets a key file, or `CC=URL`.
pub fn create(
    client: &Client,
    folder: &Path,
    recovery: &[String],
    profile: CipherSuite,
) -> Result<KeyringDocument, Failure> {
    let parse = |text: &String| {
        let (country, url) = text.split_once('=').map_or((text.as_str(), None), |(country, url)| (country, Some(url)));
        Ok((jurisdiction(country)?, url.map(|url| stored_provider(url.as_ref())).transpose()?))
    };
    let mut wanted = recovery.iter().map(parse).collect::<Result<Vec<_>, Failure>>()?;
    wanted.sort_unstable();
    wanted.dedup();
    let what = || format!("can't create keys in {}", folder.display());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(folder).attempt(what)?);
    if !disk.list("").attempt(what)?.is_empty() {
        let failure = Failure::new(Code::RoomExists, format!("the directory {} is not empty", folder.display()));
        return Err(failure.advise("Choose a new directory: keys are never overwritten."));
    }
    let has_files = wanted.iter().any(|(_, url)| url.is_none());
    let passphrase = if has_files { client.passphrase.chosen()? } else { None };
    let cost = PassphraseCost::standard(profile);
    let mut keys: Vec<Arc<dyn KeyService>> = Vec::with_capacity(wanted.len());
    for (country, url) in &wanted {
        let passphrase = passphrase.as_ref().map(|text| (text.as_bytes(), cost));
        keys.push(match url {
            Some(url) => client.open_key(url.as_ref(), "")?,
            None => Arc::new(
                KeyFile::create(&disk, &file_of(country), profile, passphrase, Arc::clone(&client.entropy))
                    .attempt(what)?,
            ),
        });
    }
    let recoveries: Vec<_> = wanted
        .iter()
        .zip(&keys)
        .map(|((jurisdiction, _), key)| Recovery { jurisdiction, service: key.as_ref() })
        .collect();
    // No keyring names the key files yet.
    let discard = |_: &Failure| wanted.iter().for_each(|(country, _)| drop(disk.remove(&file_of(country))));
    let keyring = new_domain(client, profile, &recoveries).inspect_err(discard)?;
    let domain = keyring.domain();
    if keys.len() > 1 {
        let services: Vec<_> = recoveries.iter().map(|it| it.service).collect();
        let recipients =
            keyring.export_recipients(&services, client.entropy.as_ref()).attempt(what).inspect_err(discard)?;
        durable_write(&disk, RECIPIENTS, &recipients).attempt(what)?;
    }
    durable_write(&disk, KEYRING, &keyring.to_json().attempt(what)?).attempt(what)?;
    if profile == CipherSuite::Fips && !is_fips_module() {
        client.warn(format!("{NO_FIPS_MODULE}. {FIPS_REMEDY}"));
    }
    let path = |name: &str| folder.join(name).display().to_string();
    let line = |(recovery, url): (String, Option<String>)| KeyLine {
        key_file: url.unwrap_or_else(|| path(&file_of(&recovery))),
        recovery,
    };
    let keys = wanted.into_iter().map(line).collect();
    Ok(KeyringDocument { domain, keyring: path(KEYRING), keys, passphrase: passphrase.is_some() })
}

fn file_of(country: &str) -> String {
    format!("{country}.key")
}

/// A provider's URL, for a command that accepts no key file.
pub fn stored_provider(key: &Path) -> Result<String, Failure> {
    provider_url(key).map(strongroom_keys::with_absolute_paths).ok_or_else(|| {
        Failure::new(Code::Usage, format!("{} is not the URL of a key provider", key.display()))
            .advise("Give a URL that starts with vault://, awskms:, azurekv:// or pkcs11:; see docs/guides/keys.md.")
    })
}

/// The keyring of a new domain. Each key must prove that it decrypts, before anything is encrypted to it.
pub fn new_keyring(
    client: &Client,
    profile: CipherSuite,
    domain: DomainId,
    keys: &[Recovery<'_>],
) -> Result<Keyring, Failure> {
    proven(Keyring::create(profile, domain, keys, client.entropy.as_ref()), keys)
}

/// The same for a domain whose id is yet to be chosen.
#[doc(hidden)]
pub fn new_domain(client: &Client, profile: CipherSuite, keys: &[Recovery<'_>]) -> Result<Keyring, Failure> {
    proven(Keyring::create_domain(profile, keys, client.entropy.as_ref()), keys)
}

fn proven(
    created: Result<Keyring, strongroom_core::seal::KeyringError>,
    keys: &[Recovery<'_>],
) -> Result<Keyring, Failure> {
    let what = || "can't create the keyring";
    let keyring = created.attempt(what)?;
    keys.iter().try_for_each(|key| keyring.open(key.service).map(drop)).attempt(what)?;
    Ok(keyring)
}

/// Validates and normalises the fingerprint of an authority.
pub fn fingerprint(given: &str) -> Result<String, Failure> {
    let digits = given.replace([' ', ':'], "").trim().to_ascii_lowercase();
    (digits.len() == 64 && digits.bytes().all(|it| it.is_ascii_hexdigit())).then_some(digits).ok_or_else(|| {
        Failure::new(
            Code::Usage,
            format!("{} is not the fingerprint of an authority", text::quoted(&text::shown(given))),
        )
        .advise("Give the 64 hexadecimal digits that `strongroom key revoke` and `strongroom key ls` print.")
    })
}

/// What is missing where a room has the FIPS profile, and this build is an ordinary one.
pub const NO_FIPS_MODULE: &str =
    "the algorithms are FIPS 140-3 approved, but this binary was built without the FIPS module";

/// What to do about it.
pub const FIPS_REMEDY: &str =
    "If you need FIPS compliance, use a build with the `fips` feature: docs/operations/fips.md.";

/// A country code, a built-in group, or `local`.
pub fn jurisdiction(text: &str) -> Result<String, Failure> {
    let (text, group) = (text.trim(), text.trim().to_ascii_lowercase());
    let is_country = text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_known = |code: &str| code.parse::<Jurisdiction>().is_ok();
    match text.to_ascii_uppercase() {
        _ if group == LOCAL || built_in_group(&group).is_some() => Ok(group),
        code if is_country && is_known(&code) => Ok(code),
        _ => Err(Failure::new(Code::Usage, format!("{text} is not a valid jurisdiction"))
            .advise("Give a two-letter country code (ISO 3166), EU, EEA, or `local`.")),
    }
}
