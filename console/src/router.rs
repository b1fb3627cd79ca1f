//! Finds the session of a request, protects forms against other sites, and calls the page.

use std::sync::Arc;

use axum::http::{StatusCode, header};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use crate::http::{Request, Response};
use crate::pages::{self, Context, layout};
use crate::sessions::{self, Stage};
use crate::{Console, is_same_secret, login};

pub(crate) fn route(console: &Arc<Console>, request: &Request) -> Response {
    let asset = |kind, text| Response::new(kind, text).with(header::CACHE_CONTROL, "max-age=300");
    match request.path.as_str() {
        "/style.css" => return asset("text/css", include_str!("pages/style.css")),
        "/console.js" => return asset("text/javascript", include_str!("pages/console.js")),
        "/icon.svg" => return asset("image/svg+xml", include_str!("pages/icon.svg")),
        "/healthz" => return Response::new("text/plain", "ok\n"),
        _ => {}
    }
    if request.is_post && !request.is_same_origin(&console.origin) {
        return forged();
    }
    if let Some(ended) = login::route(console, request) {
        return ended.unwrap_or_else(|failure| login::refused(console, &failure));
    }
    let Some(session) = sessions::find(console, request) else { return sessions::require_login(console, request) };
    if request.is_post && !is_same_secret(request.field("csrf").unwrap_or_default(), &session.csrf) {
        return forged();
    }
    if let Err(failure) = login::require_registered(console, &session.person) {
        sessions::end(console, request);
        return login::refused(console, &failure);
    }
    let context = Context { console, session: &session, request };
    match (request.path.as_str(), &session.stage) {
        ("/logout", _) if request.is_post => {
            sessions::end(console, request);
            sessions::with_cookie(Response::redirect("/login"), console, "session", "")
        }
        ("/code", _) => login::code(&context),
        (_, Stage::Complete) => page(&context)
            .unwrap_or_else(|failure| layout::failure_page(&context, &pages::source::or_unknown(&context, failure))),
        _ => Response::redirect("/code"),
    }
}

fn forged() -> Response {
    let page = maud::html! {
        p { "It did not come from a current page of this console, so nothing was changed." }
        p { a href="/" { "Open the console" } ", and try again." }
    };
    layout::plain("The form was refused", &page).status(StatusCode::FORBIDDEN)
}

/// Repeats the form of a waiting job, so the person's roles and the confirmed plan are checked again.
fn continue_job(context: &Context<'_>, id: &str) -> Result<Response, Failure> {
    let job = pages::job::own(context, id)?;
    if !job.is_waiting() {
        return Ok(Response::redirect(&format!("/jobs/{id}")));
    }
    page(&Context { request: &context.request.repeating(&job.form), ..*context })
}

fn page(context: &Context<'_>) -> Result<Response, Failure> {
    let segments: Vec<&str> = context.request.path.split('/').filter(|segment| !segment.is_empty()).collect();
    match (context.request.is_post, segments.as_slice()) {
        (_, ["setup", step @ ..]) => pages::setup::route(context, step),
        _ if !context.client().installation().exists => Ok(Response::redirect("/setup")),
        (false, []) => pages::overview::show(context),
        (true, ["unlock"]) => pages::unlock::passphrase(context),
        (true, ["sources", source, "login"]) => pages::unlock::write_login(context, source),
        (false, ["sources", source]) => pages::source::show(context, source),
        (false, ["sources", source, "records"]) => pages::search::show(context, source),
        (false, ["sources", source, "deleted"]) => pages::search::deleted(context, source),
        (_, ["sources", source, "record"]) => pages::record::show(context, source),
        (false, ["sources", source, "diff"]) => pages::diff::show(context, source),
        (false, ["sources", source, "browse"]) => pages::browse::show(context, source),
        (_, ["sources", source, "live"]) => pages::live::show(context, source),
        (false, ["sources", source, "timeline"]) => pages::journal::show(context, source),
        (false, ["sources", source, "incident"]) => pages::incident::show(context, source),
        (false, ["sources", source, "usual"]) => pages::usual::show(context, source),
        (_, ["sources", source, "accept"]) => pages::incident::accept(context, source),
        (_, ["sources", source, "revert"]) => pages::plan::revert(context, source),
        (_, ["sources", source, "restore"]) => pages::plan::restore(context, source),
        (false, ["progress"]) => Ok(pages::job::page_progress(context)),
        (false, ["jobs", job]) => pages::job::show(context, job),
        (true, ["restores", job, "continue"]) => continue_job(context, job),
        (false, ["restores"]) => Ok(pages::restores::list(context)),
        (false, ["restores", job]) => pages::restores::show(context, job),
        (_, ["restores", job, "undo"]) => pages::plan::undo(context, job),
        (true, ["restores", job, "review"]) => pages::restores::review(context, job),
        (false, ["approvals"]) => pages::approvals::list(context),
        (false, ["approvals", id]) => pages::approvals::show(context, id),
        (true, ["approvals", id]) => pages::approvals::decide(context, id),
        (false, ["failover"]) => pages::failover::show(context),
        (_, ["sources", source, "manage", operation]) => pages::operations::route(context, source, operation),
        (false, ["drills"]) => pages::drills::list(context),
        (false, ["reports"]) => Ok(pages::reports::show(context)),
        (false, ["audit"]) => pages::audit::list(context),
        (false, ["audit", number]) => pages::audit::show(context, number),
        (false, ["simulations"]) => pages::simulations::list(context),
        (false, ["simulations", "result"]) => pages::simulations::result(context),
        _ => {
            Err(Failure::new(Code::NotFound, "there is no such page")
                .advise("Check the address, or go to the overview."))
        }
    }
}
