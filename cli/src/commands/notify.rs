//! `notify …`: the webhook and the heartbeat.

use std::path::Path;

use strongroom_client::failure::Failure;
use strongroom_client::notify::{self, NotifyDocument, Setting};

use crate::app::App;
use crate::args::notify::{NotifySet, NotifyVerb};
use crate::exit::Exit;
use crate::render::json::Schema;

/// Runs a command.
pub(super) fn run(verb: &NotifyVerb, app: &App) -> Result<Exit, Failure> {
    let document = match verb {
        NotifyVerb::Set(options) => set(options, app)?,
        NotifyVerb::Test => {
            let document = notify::test(app)?;
            let servers: Vec<&str> = document.webhook.iter().chain(&document.heartbeat).map(String::as_str).collect();
            app.output.result(format!("Delivered to {}", servers.join(" and ")));
            document
        }
        NotifyVerb::Run(cluster) => return notify::run(&app.at(cluster)).map(|()| Exit::Done),
    };
    app.output.document(Schema::Notify, &document);
    Ok(Exit::Done)
}

fn setting<'a>(url: Option<&'a str>, file: Option<&'a Path>) -> Setting<'a> {
    url.map(Setting::Url).or(file.map(Setting::File)).unwrap_or(Setting::Unchanged)
}

fn set(NotifySet { urls, plan }: &NotifySet, app: &App) -> Result<NotifyDocument, Failure> {
    let webhook = setting(urls.webhook.as_deref(), urls.webhook_file.as_deref());
    let document =
        notify::set(app, webhook, setting(urls.heartbeat.as_deref(), urls.heartbeat_file.as_deref()), *plan)?;
    let verb = if *plan { "would be" } else { "is" };
    for (name, server) in [("webhook", &document.webhook), ("heartbeat", &document.heartbeat)] {
        app.output.result(format!("The {name} {verb} {}", server.as_deref().unwrap_or("not set")));
    }
    app.output.say(if app.has_room() || app.is_joined_host() {
        "`strongroom up` sends the notifications; a stopped room sends them after each backup and restore."
    } else {
        "There is no room here. For a cluster, send the notifications with `strongroom notify run`."
    });
    Ok(document)
}
