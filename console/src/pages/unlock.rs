//! Asks for the secrets that only a session keeps: the key's passphrase, and a login that may write into a source.

use std::sync::Arc;

use axum::http::StatusCode;
use maud::{Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::secret::{Passphrase, Secret};
use strongroom_operations::installation::write_login;
use strongroom_operations::protect::dashboard;
use strongroom_operations::read::browse;

use super::{Context, layout};
use crate::http::Response;
use crate::{login, sessions};

const LOCKED: &str = "the key needs its passphrase";

/// Supplies only a passphrase that needs no person.
pub(crate) struct Unattended(pub(crate) Arc<dyn Passphrase>);

impl Passphrase for Unattended {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        self.0.given()
    }

    fn required(&self) -> Result<Secret, Failure> {
        self.given()?.ok_or_else(locked)
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        Ok(self.given()?.filter(|it| !it.is_empty()))
    }
}

pub(super) fn locked() -> Failure {
    Failure::new(Code::WrongKey, LOCKED).advise("Open a page with records, which asks for it.")
}

/// Whether a failure asks for the passphrase.
pub(super) fn asks(failure: &Failure) -> bool {
    failure.chain().iter().any(|it| it == LOCKED)
}

/// Whether the key is a file with a passphrase, and this client has not opened it.
pub(crate) fn is_locked(client: &Client) -> bool {
    client.key_path().is_some_and(|path| client.open_key_with(&path, "", || Err(locked())).is_err_and(|it| asks(&it)))
}

/// Opens the key for a client and its clones.
pub(super) fn open(client: &Client, passphrase: &str) -> Result<(), Failure> {
    let Some(path) = client.key_path() else { return browse::open_key(client) };
    let opened = client.open_key_with(&path, "can't open the key", || Ok(passphrase.to_owned().into()));
    opened.map(drop).map_err(|failure| failure.advise("Type the passphrase that was chosen for this key."))
}

/// The page to return to after a form.
fn back(context: &Context<'_>) -> String {
    if context.request.is_post {
        context.field("back").filter(|it| sessions::is_page(it)).unwrap_or("/").to_owned()
    } else {
        context.request.address()
    }
}

pub(super) fn passphrase_form(context: &Context<'_>) -> Markup {
    html! { section.card {
        h2 { "Unlock the key" }
        p { "Records are encrypted, and their key has a passphrase. It is kept for this session only." }
        form.stacked method="post" action="/unlock" {
            (context.csrf())
            input type="hidden" name="back" value=(back(context));
            label { "Passphrase" input name="passphrase" type="password" autocomplete="current-password" required autofocus; }
            button.primary { "Unlock" }
        }
    } }
}

pub(crate) fn passphrase(context: &Context<'_>) -> Result<Response, Failure> {
    context.require_restore_role()?;
    let attempt = || open(context.client(), context.field("passphrase").unwrap_or_default());
    let opened = login::limited(context.console, context.request, &context.person().name, attempt);
    Ok(conclude(context, opened, &passphrase_form(context)))
}

/// The form for a login, if the source's own may only read and no other is known.
pub(super) fn missing_login(context: &Context<'_>, source: &str) -> Option<Markup> {
    let is_configured = context.console.settings.targets.contains_key(source);
    (!is_configured && write_login::is_missing(context.client(), source)).then(|| login_form(context, source))
}

fn login_form(context: &Context<'_>, source: &str) -> Markup {
    html! { section.card {
        h2 { "A login that may write" }
        p { "The backup login of " (source) " may only read. Give one that may change its records. It is kept for this session only." }
        form.stacked method="post" action={ "/sources/" (source) "/login" } {
            (context.csrf())
            input type="hidden" name="back" value=(back(context));
            label { "Database user" input name="user" value=[context.field("user").filter(|_| context.request.is_post)] autocomplete="off" required autofocus; }
            label { "Password" input name="password" type="password" autocomplete="off"; }
            button.primary { "Continue to the plan" }
        }
        p.hint { "To store one instead, run on the host: " code { (write_login::set_command(source)) } }
    } }
}

pub(crate) fn write_login(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_restore_role()?;
    dashboard::source(context.client(), source)?;
    let (user, password) = (context.typed("user").unwrap_or_default(), context.field("password").unwrap_or_default());
    let attempt = || write_login::use_typed(context.client(), source, &user, password.to_owned().into());
    let accepted = login::limited(context.console, context.request, &context.person().name, attempt);
    Ok(conclude(context, accepted, &login_form(context, source)))
}

fn conclude(context: &Context<'_>, result: Result<(), Failure>, form: &Markup) -> Response {
    let Err(failure) = result else { return Response::redirect(&back(context)) };
    let markup = html! { h1 { "Try again" } (layout::failure(&failure)) (form) };
    layout::frame(context, "Try again", &markup).status(StatusCode::FORBIDDEN)
}
