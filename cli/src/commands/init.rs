//! `init`: makes a room.

use strongroom_core::digest::Profile;
use strongroom_model::failure::Failure;
use strongroom_node::init::{RoomSite, create_room_at};

use crate::app::App;
use crate::args::Init;
use crate::exit::Exit;
use crate::render::json::Schema;

/// Makes a room.
pub(super) fn run(options: &Init, app: &App) -> Result<Exit, Failure> {
    let profile = if options.fips { Profile::Fips } else { Profile::Blake3 };
    let site = RoomSite { name: options.site.as_deref(), region: options.region.as_deref() };
    let room = create_room_at(
        &app.clone().with_key(options.key_provider.as_ref()),
        site,
        &options.jurisdiction,
        options.depot.as_deref(),
        profile,
    )?;
    let output = &app.output;
    output.say(format!("Created the room {}.", room.room));
    output.say(format!(
        "  Packs are stored in {}, at one site. Allowed jurisdictions: {}.",
        room.depot, room.jurisdiction
    ));
    output.say(format!("  The key that decrypts them is {}.", room.key_file));
    if options.key_provider.is_some() {
        output.say("  Without it nothing can be restored: add a second key with `strongroom key add`.");
    } else if room.passphrase {
        output.say(
            "  It is protected by the passphrase. Without both, nothing can be restored: keep copies \
             apart from the depot.",
        );
    } else {
        output.say("  It has no passphrase: anyone who can read the key file and the depot can read all data.");
        output.say("  Without it nothing can be restored: keep a copy apart from the depot.");
    }
    output.say("Next: strongroom source add NAME URL");
    output.document(Schema::Room, &room);
    Ok(Exit::Done)
}
