//! Creates a room.

use crate::room::Room;
use serde::Serialize;
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_core::seal::is_fips_module;
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::govern::keys::{self, FIPS_REMEDY, NO_FIPS_MODULE, jurisdiction};
use strongroom_operations::installation::coordinator::sites::require_name;

use crate::layout::{self, paths};
use crate::room::create::NewRoom;

/// A room that was created.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct RoomDocument {
    pub room: String,
    pub depot: String,
    pub site: String,
    pub jurisdiction: String,
    pub profile: CipherSuite,
    /// Whether AWS-LC's FIPS module does the cryptography.
    pub fips_module: bool,
    pub domain: DomainId,
    /// The path of the key file, or the URL of the key provider.
    pub key_file: String,
    pub passphrase: bool,
}

/// The site of a new room. Both names are `local` by default.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoomSite<'a> {
    /// The site, whose name the room's agent, depot and coordinator member also have.
    pub name: Option<&'a str>,
    /// Its region; the site's name by default.
    pub region: Option<&'a str>,
}

/// Creates the room of a client at the site `local`. `depot` is a directory or a bucket; without it the depot is in
/// the room.
pub fn create_room(
    client: &Client,
    country: &str,
    depot: Option<&str>,
    profile: CipherSuite,
) -> Result<RoomDocument, Failure> {
    create_room_at(client, RoomSite::default(), country, depot, profile)
}

/// Creates the room of a client at a named site. If the client has a key, that must be a provider's, and replaces the key file.
pub fn create_room_at(
    client: &Client,
    site: RoomSite<'_>,
    country: &str,
    depot: Option<&str>,
    profile: CipherSuite,
) -> Result<RoomDocument, Failure> {
    let jurisdiction = jurisdiction(country)?;
    let name = site.name.unwrap_or(LOCAL);
    let region = site.region.unwrap_or(name);
    require_name("site", name).and_then(|()| require_name("region", region))?;
    let path = new_room_path(client)?;
    let provider = client.location.key.as_deref().map(keys::stored_provider).transpose()?;
    let passphrase = if provider.is_some() { None } else { client.passphrase.chosen()? };
    let is_protected = passphrase.is_some();
    let new = NewRoom {
        site: name.to_owned(),
        region: region.to_owned(),
        jurisdiction,
        profile,
        depot: depot.map(str::to_owned),
        passphrase,
        provider,
    };
    let room = new.create(&path, client)?;
    if profile == CipherSuite::Fips && !is_fips_module() {
        client.warn(format!("{NO_FIPS_MODULE}. {FIPS_REMEDY}"));
    }
    Ok(document(&room, is_protected))
}

/// The absolute path of the client's room, which must not exist yet.
pub(crate) fn new_room_path(client: &Client) -> Result<std::path::PathBuf, Failure> {
    let path = client.room_path()?;
    let path = std::path::absolute(&path).unwrap_or(path);
    if path.join(paths::SETTINGS).exists() {
        return Err(Failure::new(Code::RoomExists, format!("a room already exists in {}", path.display())));
    }
    Ok(path)
}

pub(crate) fn document(room: &Room, has_passphrase: bool) -> RoomDocument {
    RoomDocument {
        room: room.root().display().to_string(),
        depot: room.depot_name().to_owned(),
        site: room.settings().site.clone(),
        jurisdiction: room.settings().jurisdiction.clone(),
        profile: room.settings().profile,
        fips_module: is_fips_module(),
        domain: room.settings().domain,
        key_file: layout::default_key(room.root()).display().to_string(),
        passphrase: has_passphrase,
    }
}
