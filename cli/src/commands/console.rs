//! `console`: serves the web console.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strongroom_console::Options;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::observer::LogObserver;

use crate::app::App;
use crate::args::console::Console;
use crate::exit::Exit;
use crate::render::Output;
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
    let mut client = client.clone();
    client.observer = Arc::new(LogObserver);
    strongroom_console::run(&client, options, announcer(app.output.clone())).map(|()| Exit::Done)
}

/// The client for the console of a host, whatever cluster the configuration names.
pub(super) fn of_host(app: &App) -> Client {
    let mut client = app.with_timeout(Duration::from_secs(30));
    client.location.endpoints.clear();
    client.observer = Arc::new(LogObserver);
    client
}

/// Prints the console's address or login link.
pub(super) fn announcer(output: Output) -> impl Fn(&str) + Send + Sync + 'static {
    move |url: &str| {
        output.say(if url.contains('?') {
            "Open this link to log in. It works once. Stop the console with Ctrl-C."
        } else {
            "The console is listening on:"
        });
        output.result(url);
        output.message(Schema::Console, MessageType::Status, &Address { url });
    }
}
