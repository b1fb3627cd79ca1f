//! The files in a member's directory other than its identity.

use std::path::Path;

use strongroom_host::Home;
use strongroom_platform::tls::{Issuer, RootAuthority};
use zeroize::Zeroizing;

use super::DaemonError;
use super::settings::Settings;

/// The subdirectory that holds the member's own certificate and key.
pub const OWN: &str = "identity";
/// The certificate and key of the member's issuer, in its identity directory.
const ISSUER: &str = "identity/issuer.pem";
/// The directory of the first operator's identity.
pub const OPERATOR: &str = "operator";
/// The root key file.
pub const ROOT_KEY: &str = "root/root-key.pem";

/// Reads the member's settings.
pub fn settings(home: &Home) -> Result<Settings, DaemonError> {
    home.settings()?.ok_or_else(|| DaemonError::NoMember { path: home.path().to_owned() })
}

/// Writes the settings. This is the last step of creating a member.
pub fn write_settings(home: &Home, settings: &Settings) -> Result<(), DaemonError> {
    Ok(home.write_settings(settings)?)
}

/// Writes the root CA's certificate and key, which the operator should then move offline.
pub fn write_root(home: &Home, root: &RootAuthority) -> Result<(), DaemonError> {
    Ok(home.write(ROOT_KEY, &root_file(root))?)
}

/// The content of a root key file.
pub(super) fn root_file(root: &RootAuthority) -> Zeroizing<String> {
    Zeroizing::new([&root.certificate_pem(), root.key_pem().as_str()].concat())
}

/// The member's issuer, if it has one.
pub fn issuer(home: &Home) -> Result<Option<Issuer>, DaemonError> {
    let Some(text) = home.read_if_there(ISSUER)?.map(Zeroizing::new) else { return Ok(None) };
    Issuer::from_pem(&text, &text).map(Some).map_err(DaemonError::Authority)
}

/// Writes the member's issuer.
pub fn write_issuer(home: &Home, issuer: &Issuer) -> Result<(), DaemonError> {
    let key = issuer.key_pem();
    Ok(home.write(ISSUER, &Zeroizing::new([&issuer.certificate_pem(), key.as_str()].concat()))?)
}

/// Creates the directory for a new member. Fails if it exists and is not empty.
pub fn create_empty(path: &Path) -> Result<Home, DaemonError> {
    let home = Home::create(path)?;
    if home.is_empty()? { Ok(home) } else { Err(DaemonError::MemberExists { path: path.to_owned() }) }
}
