//! `init`: creates a room, or takes over the backups of a lost host.

use strongroom_core::digest::CipherSuite;
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::Failure;
use strongroom_node::init::{RoomSite, create_room_at};
use strongroom_node::takeover::{Takeover, TakeoverRequest};

use super::confirm::confirm;
use crate::app::App;
use crate::args::host::Init;
use crate::exit::Exit;
use crate::passphrase::can_ask;
use crate::render::json::Schema;
use crate::render::text;

/// Makes a room.
pub(super) fn run(options: &Init, app: &App) -> Result<Exit, Failure> {
    let profile = if options.fips { CipherSuite::Fips } else { CipherSuite::Blake3 };
    let site = RoomSite { name: options.site.as_deref(), region: options.region.as_deref() };
    if let Some((store, key)) = options.depot.as_deref().zip(options.key.as_deref()) {
        let jurisdiction = Some(options.jurisdiction.as_str()).filter(|it| *it != LOCAL);
        return take_over(&TakeoverRequest { store, key, site, jurisdiction }, options.yes, app);
    }
    let room = create_room_at(
        &app.clone().with_key(options.key_provider.as_ref()),
        site,
        &options.jurisdiction,
        options.depot.as_deref(),
        profile,
    )?;
    let output = &app.output;
    output.say(format!("Created the room {}.", room.room));
    output.say(format!("  Backups are stored in {}, in jurisdiction {}.", room.depot, room.jurisdiction));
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

fn take_over(request: &TakeoverRequest<'_>, is_confirmed: bool, app: &App) -> Result<Exit, Failure> {
    let (takeover, output) = (Takeover::plan(app, request)?, &app.output);
    if let Some(host) = takeover.former_host.as_ref().filter(|_| !is_confirmed && can_ask()) {
        let question = format!("Take this store over? If the host {host} still runs, it stops backing up into it.");
        confirm(&question, "the store would be taken over", "nothing was changed")?;
    }
    let taken = takeover.run(app)?;
    output.result(format!("Created the room {}, which has taken over {}.", taken.room.room, taken.room.depot));
    for it in &taken.sources {
        let state = if it.continues { "" } else { ", as those of a removed source" };
        output.result(format!(
            "  {}: {}{state}",
            text::shown(&it.source),
            text::plural(it.snapshots, "snapshot", "snapshots")
        ));
        if let Some(command) = &it.resume_command {
            output.say(format!("    To resume its backups: {command}"));
        }
    }
    output.say("Passwords, logins for writing and the destinations of alerts are not in the store: set them again.");
    output.say("Then start the schedule: strongroom up");
    output.document(Schema::Takeover, &taken);
    Ok(Exit::Done)
}
