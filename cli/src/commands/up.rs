//! `up`: runs a room's daemons in one process.

use strongroom_client::failure::Failure;
use strongroom_client::up::{self, Listen};

use crate::app::App;
use crate::args::Up;
use crate::exit::Exit;

/// Runs the room.
pub(super) fn run(options: &Up, app: &App) -> Result<Exit, Failure> {
    let listen = Listen {
        listen: options.listen.clone(),
        advertise: options.advertise.clone(),
        depot_listen: options.depot_listen.clone(),
        depot_advertise: options.depot_advertise.clone(),
    };
    up::run(app, &listen).map(|()| Exit::Done)
}
