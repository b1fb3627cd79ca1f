//! `console`: serves the web console.

use std::sync::Arc;

use serde::Serialize;
use strongroom_console::Options;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::observer::LogObserver;

use crate::app::App;
use crate::args::console::Console;
use crate::exit::Exit;
use crate::render::json::{MessageType, Schema};

/// Where the console can be opened.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Address<'a> {
    /// Its address, or a one-time login link, which is a secret.
    url: &'a str,
}

pub(super) fn run(options: &Console, app: &App) -> Result<Exit, Failure> {
    let app = app.monitoring(&options.access).with_reader(&options.reader);
    serve(&app, Options { settings: options.settings.as_deref(), listen: options.listen.as_deref() }, &app)
}

/// Serves the console of `client`, and prints its links to the output of `app`.
pub(super) fn serve(client: &Client, options: Options<'_>, app: &App) -> Result<Exit, Failure> {
    let (mut client, output) = (client.clone(), app.output.clone());
    client.observer = Arc::new(LogObserver);
    let announce = move |url: &str| {
        output.say(if url.contains('?') {
            "Open this link to log in. It works once. Stop the console with Ctrl-C."
        } else {
            "The console is listening on:"
        });
        output.result(url);
        output.message(Schema::Console, MessageType::Status, &Address { url });
    };
    strongroom_console::run(&client, options, announce).map(|()| Exit::Done)
}
