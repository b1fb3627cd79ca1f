//! The frame around every page, and the page for a failure.

use axum::http::StatusCode;
use maud::{DOCTYPE, Markup, html};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use super::Context;
use crate::http::Response;

/// The main navigation: path and label.
const SECTIONS: [(&str, &str); 8] = [
    ("/", "Overview"),
    ("/restores", "Restores"),
    ("/approvals", "Approvals"),
    ("/drills", "Drills"),
    ("/reports", "Reports"),
    ("/audit", "Audit log"),
    ("/simulations", "Simulations"),
    ("/setup", "Set-up"),
];

const SOURCE_TABS: [(&str, &str); 7] = [
    ("", "Summary"),
    ("/browse", "Browse"),
    ("/records", "Find records"),
    ("/deleted", "Recently deleted"),
    ("/diff", "Compare snapshots"),
    ("/live", "Compare with live"),
    ("/timeline", "Timeline"),
];

fn document(title: &str, body: &Markup) -> Response {
    Response::html(html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Strongroom" }
                link rel="stylesheet" href="/style.css";
                link rel="icon" href="/icon.svg";
                script type="module" src="/console.js" {}
            }
            body { (body) }
        }
    })
}

fn brand() -> Markup {
    html! { a.brand href="/" { img src="/icon.svg" alt="" width="26" height="26"; "Strongroom" } }
}

/// A page for someone who has not logged in.
pub(crate) fn plain(title: &str, markup: &Markup) -> Response {
    document(title, &html! { main.narrow { (brand()) div.card { h1 { (title) } (markup) } } })
}

/// A page whose content has its own heading.
pub(super) fn frame(context: &Context<'_>, title: &str, markup: &Markup) -> Response {
    let (path, person) = (context.request.path.as_str(), context.person());
    let is_current = |section: &str| {
        if section == "/" { path == "/" || path.starts_with("/sources") } else { path.starts_with(section) }
    };
    let is_shown = |section: &str| match section {
        "/reports" | "/audit" => person.may_audit(),
        "/approvals" | "/simulations" => !context.is_single_host() || is_current(section),
        "/setup" => super::setup::is_allowed(context),
        _ => true,
    };
    let body = html! {
        a.skip href="#content" { "Skip to content" }
        header.top {
            (brand())
            nav aria-label="Main" {
                @for (section, label) in SECTIONS { @if is_shown(section) {
                    a href=(section) aria-current=[is_current(section).then_some("page")] { (label) }
                } }
            }
            form.account method="post" action="/logout" {
                (context.csrf())
                span title=(person.roles.join(", ")) { (person.name) }
                button.quiet { "Log out" }
            }
        }
        main #content { (markup) }
        div.card #busy role="status" hidden { p { "Working…" } }
        footer { "Times are in " span #zone { "UTC" } ", unless they name a zone." }
    };
    document(title, &body)
}

/// A page with a heading, and a sentence that says what it is for.
pub(super) fn page(context: &Context<'_>, title: &str, lead: &str, markup: &Markup) -> Response {
    frame(context, title, &html! { h1 { (title) } p.lead { (lead) } (markup) })
}

/// A page about one source, with the tabs of its others.
pub(super) fn source_page(context: &Context<'_>, source: &str, markup: &Markup) -> Response {
    let markup = html! {
        p.crumbs { a href="/" { "Overview" } " / Source" }
        h1 { (source) }
        nav.tabs aria-label="Source" {
            @for (tail, label) in SOURCE_TABS {
                @let path = format!("/sources/{source}{tail}");
                a href=(path) aria-current=[(context.request.path == path).then_some("page")] { (label) }
            }
        }
        (markup)
    };
    frame(context, source, &markup)
}

/// Whether a message may get a capital letter: it does not begin with a path, a URL or a quoted name.
fn starts_with_word(message: &str) -> bool {
    message
        .split(' ')
        .next()
        .is_some_and(|word| word.starts_with(char::is_alphabetic) && !word.contains(['/', '_', '.']))
}

/// What failed, why, and what to do.
pub(crate) fn failure(failure: &Failure) -> Markup {
    let chain = failure.chain();
    html! {
        div.notice.bad role="alert" {
            p.sentence[starts_with_word(&failure.to_string())] { strong { (failure) } }
            @for cause in chain.iter().skip(1) { p.sentence[starts_with_word(cause)] { (cause) } }
            p { (super::widgets::with_commands(&super::advice::reworded(failure.next()))) " " span.muted { "(" (failure.code()) ")" } }
        }
    }
}

pub(crate) fn failure_page(context: &Context<'_>, error: &Failure) -> Response {
    let status = match (error.code(), error.code().exit()) {
        (Code::NotFound | Code::Forgotten, _) => StatusCode::NOT_FOUND,
        (_, 2) => StatusCode::BAD_REQUEST,
        (_, 12 | 20 | 21 | 23) => StatusCode::FORBIDDEN,
        (_, 11 | 27) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let back = if context.request.is_post { "/".to_owned() } else { context.request.address() };
    let markup = if error.code() == Code::TotpNeeded {
        html! { div.card { h2 { "Confirm that it is you" } (crate::login::code_form(context, &back)) } }
    } else if super::unlock::asks(error) {
        super::unlock::passphrase_form(context)
    } else {
        failure(error)
    };
    let response = match context.request.path.strip_prefix("/sources/").and_then(|rest| rest.split_once('/')) {
        Some((source, _)) => source_page(context, source, &markup),
        None => frame(context, "Not possible", &html! { h1 { "That did not work" } (markup) }),
    };
    response.status(status)
}
