//! Logging in: by a one-time link, or with an account and then a one-time password.

mod assertion;
mod ldap;
mod oidc;

use std::sync::Arc;
use std::time::Duration;
use strongroom_model::constants::LOCAL;
use strongroom_operations::Client;

use axum::http::StatusCode;
use maud::{Markup, PreEscaped, html};
use qrcode::QrCode;
use qrcode::render::svg;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::access::people::{self, Account};
use strongroom_operations::govern::access::totp::{self, Enrolment};

use crate::http::{Request, Response};
use crate::pages::unlock::Unattended;
use crate::pages::{Context, layout};
use crate::sessions::{self, Person, Stage};
use crate::{Console, is_same_secret, locked, new_secret};

const USER_BYTES_MAX: usize = 256;
const GROUPS_SHOWN: usize = 10;
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);

/// A person whom a provider has authenticated.
struct Authenticated {
    login: String,
    subject: String,
    /// The subject under which release 0.2.0 knew the person, if that is another.
    former_subject: Option<String>,
    addresses: Vec<String>,
    groups: Vec<String>,
    /// Why the provider may have left out groups, and what to do about it.
    groups_advice: Option<&'static str>,
}

/// Announces the console's address, or a one-time link unless the last one is unused.
pub(crate) fn announce(console: &Console) -> Result<(), Failure> {
    let mut link = locked(&console.logins.link);
    if console.settings.has_login() {
        (console.logins.announce)(&console.origin);
    } else if link.is_none() {
        let secret = link.insert(new_secret(&console.client)?);
        (console.logins.announce)(&format!("{}/login?token={secret}", console.origin));
    }
    Ok(())
}

/// Answers the requests that need no session.
pub(crate) fn route(console: &Console, request: &Request) -> Option<Result<Response, Failure>> {
    let settings = &console.settings;
    Some(match (request.path.as_str(), request.is_post, &settings.ldap, &settings.oidc) {
        ("/login", false, None, None) if request.field("token").is_some() => by_link(console, request),
        ("/login", false, None, None) => announce(console).map(|()| form(console, None)),
        ("/login", false, ..) => Ok(form(console, None)),
        ("/login", true, Some(directory), _) => {
            let (user, password) =
                (request.field("user").unwrap_or_default(), request.field("password").unwrap_or_default());
            limited(console, request, user, || ldap::authenticate(directory, user, password))
                .and_then(|it| admit(console, request, it))
        }
        ("/login/oidc", false, _, Some(provider)) => oidc::begin(console, provider),
        ("/login/callback", false, _, Some(provider)) => {
            limited(console, request, "", || oidc::finish(console, provider, request))
                .and_then(|it| admit(console, request, it))
        }
        _ => return None,
    })
}

/// Counts a failed attempt against the peer and the user, and refuses further ones after too many.
pub(crate) fn limited<T>(
    console: &Console,
    request: &Request,
    user: &str,
    attempt: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    if user.len() > USER_BYTES_MAX {
        return Err(Failure::new(Code::LoginFailed, "the user name is longer than 256 bytes"));
    }
    if !locked(&console.logins.attempts).admit(
        console.client.clock.monotonic().since(console.logins.began),
        request.peer,
        user,
    ) {
        return Err(Failure::new(Code::Busy, "too many logins have failed").advise("Try again in five minutes."));
    }
    let result = attempt().inspect_err(
        |failure| tracing::warn!(peer = %request.peer, error = failure.chain().join(": "), "a login failed"),
    )?;
    locked(&console.logins.attempts).succeed(request.peer, user);
    Ok(result)
}

fn by_link(console: &Console, request: &Request) -> Result<Response, Failure> {
    let given = request.field("token").unwrap_or_default();
    let used = limited(console, request, "", || {
        locked(&console.logins.link).take_if(|secret| is_same_secret(given, secret)).ok_or_else(|| {
            Failure::new(Code::LoginFailed, "this link has been used already, or is not valid")
                .advise("Open the newest link in the terminal in which the console runs.")
        })
    });
    used.or_else(|failure| announce(console).and(Err(failure)))?;
    let (name, roles) = if console.client.installation().exists {
        people::whoami(&console.client)?
    } else {
        // The owner of the room that the set-up creates.
        (LOCAL.to_owned(), vec!["operator".to_owned(), "auditor".to_owned()])
    };
    sessions::begin(
        console,
        request,
        Person { client: for_session(console, console.client.clone()), name, roles, contacts: Vec::new() },
        Stage::Complete,
    )
}

/// A client that shares no typed login or passphrase with other sessions, and never asks on the console's terminal.
fn for_session(console: &Console, client: Client) -> Client {
    let mut client = if console.has_key { client } else { client.without_open_keys() }.without_typed_logins();
    client.passphrase = Arc::new(Unattended(Arc::clone(&client.passphrase)));
    client
}

/// Gives an authenticated person their identity, and begins their session.
fn admit(console: &Console, request: &Request, person: Authenticated) -> Result<Response, Failure> {
    let Authenticated { login, subject, former_subject, mut addresses, groups, groups_advice } = person;
    let account = Account { roles: console.settings.roles_of(&groups), login, subject };
    let directory = console.settings.directory.clone().unwrap_or_default();
    if account.roles.is_empty() {
        sessions::end_all(console, &people::dismiss(&console.client, &directory, &account.subject));
        let what = format!("none of the groups of {} has a role", account.login);
        let next = "Ask an administrator to add you to a group under [roles] in the console's settings.";
        return Err(
            Failure::because(Code::LoginFailed, what, describe_groups(&groups)).advise(groups_advice.unwrap_or(next))
        );
    }
    let admission = locked(&console.logins.admission);
    former_subject.map(|former| people::rebind(&directory, &account, &former)).transpose()?;
    let client = people::admit(&console.client, &directory, &account).map_err(|failure| match failure.request() {
        Some(id) => Failure::new(Code::ApprovalNeeded, "your access needs the approval of a second person")
            .advise(format!("Ask a security officer to approve the request {id}, then log in again.")),
        None => failure,
    })?;
    drop(admission);
    let (name, roles) = people::whoami(&client)?;
    let stage = if console.settings.totp == Some(false) {
        Stage::Complete
    } else if totp::is_enrolled(&client, &name)? {
        Stage::Verifying
    } else {
        Stage::Enrolling(Enrolment::begin(&client, None)?)
    };
    tracing::info!(operator = name, peer = %request.peer, "a person was authenticated");
    addresses.extend([account.login, name.clone()]);
    sessions::begin(
        console,
        request,
        Person { client: for_session(console, client), name, roles, contacts: addresses },
        stage,
    )
}

fn describe_groups(groups: &[String]) -> String {
    let shown = groups.get(..GROUPS_SHOWN).unwrap_or(groups).join("; ");
    match groups.len() {
        0 => "the provider sent no group".to_owned(),
        1..=GROUPS_SHOWN => format!("the provider sent: {shown}"),
        all => format!("the provider sent: {shown}; and {} more", all - GROUPS_SHOWN),
    }
}

/// Fails if the person's operator was removed since the login. If the cluster does not answer, the page reports that.
pub(crate) fn require_registered(console: &Console, person: &Person) -> Result<(), Failure> {
    let registrar = console.client.with_timeout(REGISTRY_TIMEOUT);
    if !console.settings.has_login() || people::is_registered(&registrar, &person.client).unwrap_or(true) {
        return Ok(());
    }
    Err(Failure::new(Code::LoginFailed, format!("your session has ended: the operator {} was removed", person.name))
        .advise("Log in again, or ask an administrator."))
}

/// The login page, with the reason for a refusal.
pub(crate) fn refused(console: &Console, failure: &Failure) -> Response {
    let status = if failure.code() == Code::Busy { StatusCode::TOO_MANY_REQUESTS } else { StatusCode::FORBIDDEN };
    form(console, Some(failure)).status(status)
}

fn form(console: &Console, failure: Option<&Failure>) -> Response {
    let page = html! {
        @if let Some(failure) = failure { (layout::failure(failure)) }
        @if console.settings.ldap.is_some() {
            form.stacked method="post" action="/login" {
                label { "User name" input name="user" autocomplete="username" required autofocus; }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                button.primary { "Log in" }
            }
        } @else if console.settings.oidc.is_some() {
            p { a.button.primary href="/login/oidc" { "Log in with single sign-on" } }
        } @else if failure.is_none() {
            p { "Open the newest link in the terminal or log of the console. Each link works once." }
        }
    };
    layout::plain("Log in", &page)
}

/// Asks for a one-time password: to end a login, or again when the cluster requires a recent one.
pub(crate) fn code(context: &Context<'_>) -> Response {
    let Context { console, session, request } = *context;
    if !request.is_post {
        return code_page(context, None);
    }
    let code = totp::parse_code(request.field("code").unwrap_or_default());
    let code =
        code.map_err(|why| Failure::new(Code::Usage, why).advise("Type the code that your authenticator shows."));
    let accepted = code.and_then(|code| match &session.stage {
        Stage::Enrolling(enrolment) => enrolment.finish(context.client(), code),
        Stage::Verifying | Stage::Complete => totp::verify(context.client(), code),
    });
    // Only a path of this console is a place to return to.
    let back = request.field("back").filter(|path| sessions::is_page(path));
    let ended = accepted.and_then(|()| match session.stage {
        Stage::Complete => Ok(Response::redirect(back.unwrap_or("/"))),
        _ => sessions::begin(console, request, session.person.clone(), Stage::Complete),
    });
    ended.unwrap_or_else(|failure| {
        let failure = if failure.code() == Code::TotpNeeded {
            failure.advise("Wait for the next code, and type it.")
        } else {
            failure
        };
        code_page(context, Some(&failure)).status(StatusCode::FORBIDDEN)
    })
}

/// An inline image, black on white in every colour scheme.
fn qr_code(text: &str) -> Option<Markup> {
    let document = QrCode::new(text).ok()?.render::<svg::Color<'_>>().min_dimensions(200, 200).build();
    Some(PreEscaped(document.get(document.find("<svg")?..)?.to_owned()))
}

fn code_page(context: &Context<'_>, failure: Option<&Failure>) -> Response {
    let page = html! {
        @if let Some(failure) = failure { (layout::failure(failure)) }
        @if let Stage::Enrolling(enrolment) = &context.session.stage {
            @let url = enrolment.url();
            p { "Scan this code with your authenticator app." }
            div role="img" aria-label="QR code of the key below" { (qr_code(&url).unwrap_or_default()) }
            p { "You can also type this key, or " a href=(url) { "open it on this device" } "." }
            p { code #secret { (url.split(['=', '&']).nth(1).unwrap_or_default()) } }
        }
        (code_form(context, context.request.field("back").unwrap_or("/")))
    };
    layout::plain("One-time password", &page)
}

/// The form for a one-time password. `back` is the page that follows it.
pub(crate) fn code_form(context: &Context<'_>, back: &str) -> Markup {
    html! {
        form.stacked method="post" action="/code" {
            (context.csrf())
            input type="hidden" name="back" value=(back);
            label { "Code from your authenticator" input name="code" inputmode="numeric" autocomplete="one-time-code" required autofocus; }
            button.primary { "Continue" }
        }
    }
}
