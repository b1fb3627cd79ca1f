//! The guided set-up of a single host, and the advice that leads to it. Only the owner of the host's room can use it.

mod actions;

use axum::http::StatusCode;
use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_node::readiness::{self, Advice};
use strongroom_notify::routes::{CLUSTER, Routes};
use strongroom_operations::protect::status;
use strongroom_operations::protect::status::model::Overview;

use super::widgets::{Tone, badge, warnings};
use super::{Context, layout, operations};
use crate::http::Response;

/// Whether the person has logged in with a link from this host's terminal or log, and works on its own room.
pub(super) fn is_allowed(context: &Context<'_>) -> bool {
    let installation = context.client().installation();
    !context.console.settings.has_login() && (installation.defaults.has_owner || !installation.exists)
}

pub(crate) fn route(context: &Context<'_>, step: &[&str]) -> Result<Response, Failure> {
    if !is_allowed(context) {
        return Err(Failure::new(Code::GroupRefused, "only the owner of this host's installation can set it up here")
            .advise("On the host, run `strongroom console --listen 127.0.0.1:0`, and open its one-time link."));
    }
    let (client, monitor) = context.watched();
    let (step, result) = match (context.request.is_post, step) {
        (false, _) => return page(context, "", &Markup::default()),
        (true, ["key-file"]) => return actions::download_key(&client),
        (true, ["dismiss"]) => {
            return readiness::dismiss(&client, context.required("kind")?).map(|()| Response::redirect("/"));
        }
        (true, ["key"]) => ("key", actions::create_room(context, &client)),
        (true, ["source"]) => ("source", actions::add_source(context, &client)),
        (true, ["store"]) => ("store", actions::add_store(context, &client)),
        (true, ["alerts"]) => ("alerts", actions::set_alerts(context, &client)),
        _ => return Ok(Response::redirect("/setup")),
    };
    let notes = warnings(&monitor.warnings());
    match result {
        Ok(done) => page(context, "", &html! { div.notice.good role="status" { (done) } (notes) }),
        Err(failure) => {
            Ok(page(context, step, &html! { (layout::failure(&failure)) (notes) })?.status(StatusCode::BAD_REQUEST))
        }
    }
}

/// The forms. The one of the step that has `failed` keeps what was typed, except passwords.
struct Forms<'a> {
    context: &'a Context<'a>,
    failed: &'a str,
}

fn page(context: &Context<'_>, failed: &str, result: &Markup) -> Result<Response, Failure> {
    let (forms, client) = (Forms { context, failed }, context.client());
    if !client.installation().exists {
        return Ok(layout::plain("Set up Strongroom", &html! { (result) (forms.key()?) }));
    }
    let (overview, _) = status::check(client)?;
    let markup = html! {
        (result)
        (forms.key_copy())
        (forms.source(&overview))
        (forms.store(&overview))
        (forms.alerts()?)
        (first_backup(context, &overview))
    };
    Ok(layout::page(context, "Set-up", "Five steps to backups that survive the loss of this host.", &markup))
}

fn step(title: &str, is_done: bool, body: &Markup) -> Markup {
    html! { section.card {
        h2 { (title) " " (if is_done { badge(Tone::Good, "done") } else { badge(Tone::Warn, "to do") }) }
        (body)
    } }
}

fn password(label: &str, name: &str) -> Markup {
    html! { label { (label) input name=(name) type="password" autocomplete="new-password"; } }
}

impl Forms<'_> {
    /// A text field, whose name is unique on the page.
    fn input(&self, label: &str, name: &str, example: &str, is_required: bool) -> Markup {
        let typed = self.context.request.field(name).filter(|_| !self.failed.is_empty());
        html! { label { (label) input name=(name) value=[typed] placeholder={ "e.g. " (example) } required[is_required] autocomplete="off"; } }
    }

    /// The form of a step. Once that is done, it is folded away under the summary `again`.
    fn form(&self, step: &str, again: Option<&str>, fields: &Markup, button: &str) -> Markup {
        let form = html! { form method="post" action={ "/setup/" (step) } {
            (self.context.csrf())
            div.settings.roomy { (fields) }
            p { button.primary { (button) } }
        } };
        html! { @if let Some(summary) = again { details open[self.failed == step] { summary { (summary) } (form) } } @else { (form) } }
    }

    fn key(&self) -> Result<Markup, Failure> {
        let is_given = self.context.client().passphrase.chosen()?.is_some();
        Ok(html! {
            p { "First, create the key that encrypts the backups." }
            form.stacked method="post" action="/setup/key" {
                (self.context.csrf())
                @if is_given { p { "It gets the passphrase with which this host was started." } } @else {
                    (password("Passphrase (optional)", "passphrase"))
                    (password("Repeat the passphrase", "repeated"))
                    p.hint { "It can't be reset. Scheduled drills need it too: " code { "up --passphrase-file FILE" } "." }
                }
                (self.input("Country of this host (optional)", "country", "DE", false))
                button.primary { "Create the key" }
            }
            p.hint { "To take over from a lost host instead: " code { "strongroom init --depot STORE --key FILE" } }
        })
    }

    fn key_copy(&self) -> Markup {
        let client = self.context.client();
        step(
            "1. Keep a copy of the key",
            readiness::has_key_copy(client),
            &html! {
                p { "Without the key, nothing can be restored. Keep a copy apart from this host and the backups, such as in a password manager." }
                @if readiness::key_file(client).is_some() { form method="post" action="/setup/key-file" {
                    (self.context.csrf())
                    input type="hidden" name="format" value="key";
                    button.primary { "Download the key" }
                } }
            },
        )
    }

    fn source(&self, overview: &Overview) -> Markup {
        let (is_done, can_drill) = (!overview.sources.is_empty(), actions::can_drill(self.context));
        let fields = html! {
            (self.input("Name", "source", "netbox", true))
            (self.input("URL with the backup user", "url", "postgres://backup@db/netbox", true))
            (password("Its password", "password"))
            (self.input("User for repairs (optional)", "writer", "restore", false))
            (password("That user's password", "write_password"))
            @if can_drill { label.check { input type="checkbox" name="drill" checked; "Test a restore every week" } }
        };
        step(
            "2. Add a database",
            is_done,
            &html! {
                p { "The backup user only needs to read. A repair needs a user that may write; if you store none, it asks for one." }
                (self.form("source", is_done.then_some("Add another database"), &fields, "Test and add the database"))
            },
        )
    }

    fn store(&self, overview: &Overview) -> Markup {
        let has_store = overview.depots.len() > 1;
        let is_done = has_store
            && readiness::advice(self.context.client(), overview).iter().all(|it| it.kind != readiness::SECOND_COPY);
        let fields = html! {
            (self.input("Name of the store", "store", "nas", true))
            (self.input("Directory or bucket", "location", "/mnt/nas/strongroom", true))
            (self.input("Its country, if it is another", "store_country", "FR", false))
            label.check { input type="checkbox" name="copies" checked; "Keep a copy of every database there" }
        };
        step(
            "3. Add a second store",
            is_done,
            &html! {
                p { "A directory on a NAS, or a bucket such as " code { "s3://backups/cmdb?credentials_file=/etc/strongroom/s3" } ". It holds only encrypted data." }
                @if has_store { p { "Stores: " (overview.depots.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ")) } }
                (self.form("store", is_done.then_some("Add another store"), &fields, "Test and add the store"))
            },
        )
    }

    fn alerts(&self) -> Result<Markup, Failure> {
        let routes = Routes::of_host(self.context.client())?;
        let (is_done, targets) = (routes.is_configured(), routes.targets(CLUSTER));
        let labels = strongroom_notify::Destination::ALL
            .into_iter()
            .filter(|it| targets.get(*it).is_some())
            .map(strongroom_notify::Destination::label);
        let fields = self.input("Webhook or mail server", "destination", "https://hooks.acme.example/1", true);
        Ok(step(
            "4. Get notified",
            is_done,
            &html! {
                p { "A webhook, such as one of Slack or Teams, or " code { "smtp://HOST?from=ADDRESS&to=ADDRESS" } ". It gets a test message." }
                @if is_done { p { "Alerts go to: " (labels.collect::<Vec<_>>().join(", ")) } }
                (self.form("alerts", is_done.then_some("Set another destination"), &fields, "Save and send a test"))
            },
        ))
    }
}

fn first_backup(context: &Context<'_>, overview: &Overview) -> Markup {
    let is_done = !overview.sources.is_empty() && overview.sources.iter().all(|it| it.protected);
    step(
        "5. See the first backup",
        is_done,
        &html! {
            @if overview.sources.is_empty() { p { "It starts when you have added a database." } }
            @for it in &overview.sources { div.confirm {
                p { a href={ "/sources/" (it.name) } { (it.name) } ": " @match (it.age_ms, &it.last_failure) {
                    (_, Some(_)) => "its last backup failed; its page says why.",
                    (Some(age_ms), _) => { "backed up " (text::rough(age_ms)) " ago, with " (it.copies_reachable) " of " (it.copies_required) " copies." },
                    (None, _) => "not protected yet.",
                } }
                @if !it.protected && it.running.is_none() { (operations::backup_button(context, &it.name)) }
            } }
            div.actions { @if is_done { a.button.primary href="/" { "Go to the overview" } } @else { a.button href="/setup" { "Check again" } } }
        },
    )
}

/// The overview's card with what would hinder a recovery.
pub(super) fn advice(context: &Context<'_>, advice: &[Advice]) -> Markup {
    html! { @if !advice.is_empty() && is_allowed(context) { section.card {
        div.title { h2 { "Could you recover now?" } a.button href="/setup" { "Open the set-up" } }
        @for it in advice { form.confirm method="post" action="/setup/dismiss" {
            (context.csrf())
            div.grow { p.sentence[it.sources.is_empty()] { (it.message) "." } p.hint { (super::failover::instruction(&it.next)) } }
            button.quiet name="kind" value=(it.kind) { "Dismiss" }
        } }
    } } }
}
