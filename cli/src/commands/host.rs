//! `up`, `token` and `join`: runs a host, invites one, and enrols one.

use strongroom_console::{Options, Server};
use strongroom_model::failure::Failure;
use strongroom_node::invitation::renewal::{RenewalRequest, invite_again};
use strongroom_node::invitation::{InviteRequest, invite};
use strongroom_node::join::{self, JoinRequest};
use strongroom_node::layout::HostRole;
use strongroom_node::up;

use super::console;
use crate::app::App;
use crate::args::host::{Join, Token, Up};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// Runs the host.
pub(super) fn up(options: &Up, app: &App) -> Result<Exit, Failure> {
    up::prepare_process()?;
    let (settings, listen) = (options.console_settings.as_deref(), options.console_listen.as_deref());
    let has_console = options.console || settings.is_some() || listen.is_some();
    let server = has_console.then(|| Server::bind(&console::of_host(app), Options { settings, listen })).transpose()?;
    let busy_check = server.as_ref().map(Server::busy_check);
    // The guided set-up creates the installation, and its console goes on serving.
    let server = match server {
        Some(server) if server.needs_set_up() => {
            app.output.say("This host has no installation yet. Set it up in the browser.");
            if !server.guide(console::announcer(app.output.clone()))? {
                return Ok(Exit::Done);
            }
            None
        }
        server => server,
    };
    let is_busy = move || busy_check.as_ref().is_some_and(|check| check());
    let start_console = || server.map_or(Ok(()), |server| server.spawn(console::announcer(app.output.clone())));
    up::run_with(app, &(&options.addresses).into(), options.health.as_deref(), start_console, is_busy)
        .map(|()| Exit::Done)
}

fn words<'a>(roles: impl IntoIterator<Item = &'a HostRole>) -> String {
    roles.into_iter().map(|role| role.word()).collect::<Vec<_>>().join(", ")
}

/// Creates a token. Only the token goes to standard output, so that it can be redirected to a file.
pub(super) fn token(options: &Token, app: &App) -> Result<Exit, Failure> {
    let (client, output) = (app.at(&options.asked.cluster), &app.output);
    let (site, roles) = (options.site.as_deref(), options.roles.iter().copied().collect());
    let (life, root_key, is_plan) = (options.life, options.root_key.as_deref(), options.asked.plan);
    let document = if let Some(name) = &options.renew {
        invite_again(&client, &RenewalRequest { name, site, roles, life, root_key, is_plan })?
    } else {
        let (site, name, keyring) = (site.unwrap_or_default(), options.name.as_deref(), options.keyring.as_deref());
        invite(&client, &InviteRequest { site, roles, name, life, root_key, keyring, is_plan })?
    };
    let host = format!("the host {} can join at site {} as {}", document.name, document.site, words(&document.roles));
    if let Some(token) = &document.token {
        output.result(token);
        output.note(format!("With this token {host}, once, within {} minutes.", options.life));
        output.note("Keep it secret. On that host: strongroom join FILE, then strongroom up");
        if document.issuer.is_some() {
            output.note(
                "It holds an issuer's private key, which is valid for five years: delete every copy after the join.",
            );
        }
    } else {
        output.say(format!("Would create a single-use token with which {host}."));
    }
    output.document(Schema::HostToken, &document);
    Ok(Exit::Done)
}

/// Enrols this host.
pub(super) fn join(options: &Join, app: &App) -> Result<Exit, Failure> {
    let Join { token, addresses, endpoint, name, capacity, store, delete_after } = options;
    let context = join::TokenContext { endpoints: endpoint, name: name.as_deref() };
    let is_new = app.installation().defaults.directory.is_none();
    let request = JoinRequest { token, listen: addresses.into(), capacity: *capacity, store: store.as_deref() };
    let options = join::JoinOptions { request: &request, context, delete_after_s: *delete_after };
    let (output, host) = (&app.output, join::join_cluster(app, options)?);
    let site = if host.site.is_empty() { String::new() } else { format!(", at site {}", host.site) };
    output.result(format!("Joined as {}{site}: {}.", host.name, words(&host.roles)));
    for (role, address) in [("coordinator", &host.coordinator_address), ("depot", &host.depot_address)] {
        if let Some(address) = address {
            output.say(format!("  Other hosts must reach its {role} at {address}."));
        }
    }
    if let Some(seconds) = delete_after {
        output.say(format!("  Its depot waits {} before it deletes anything.", text::interval((*seconds).into())));
    }
    let room = if app.location.is_room_explicit {
        format!(" --room {}", text::quoted(&host.directory))
    } else {
        String::new()
    };
    output.say(format!("Next: strongroom up{room}{}", if is_new { "" } else { " (restart it if it is running)" }));
    output.document(Schema::Host, &host);
    Ok(Exit::Done)
}
