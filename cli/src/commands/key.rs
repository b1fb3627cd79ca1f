//! `key create`: the recovery keys of a cluster.

use strongroom_client::failure::Failure;
use strongroom_core::digest::Profile;

use crate::app::App;
use crate::args::key::KeyCreate;
use crate::exit::Exit;
use crate::render::json::Schema;

/// Makes the keys.
pub(super) fn create(options: &KeyCreate, app: &App) -> Result<Exit, Failure> {
    let profile = if options.fips { Profile::Fips } else { Profile::Blake3 };
    let document = strongroom_client::keys::create(app, &options.folder, &options.recovery, profile)?;
    let output = &app.output;
    output.say(format!("Created the keys of a home domain in {}.", options.folder.display()));
    for key in &document.keys {
        output.say(format!(
            "  {} decrypts its snapshots in {}. Keep it apart from the depots.",
            key.key_file, key.recovery
        ));
    }
    if !document.passphrase {
        output.warn("the keys have no passphrase: anyone who can read one of them and a depot can read all data");
    }
    output.say(format!("  {} is not secret: agents use it to encrypt.", document.keyring));
    output.say(format!("Next: strongroom source add NAME URL --agent DIR --keyring {}", document.keyring));
    output.document(Schema::Keyring, &document);
    Ok(Exit::Done)
}
