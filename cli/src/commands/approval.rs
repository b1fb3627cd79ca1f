//! `access …` and `approve`.

use strongroom_model::failure::Failure;
use strongroom_operations::govern::access::approvals::{self, RequestLine};
use strongroom_operations::govern::access::{self, AccessUpdate};

use super::confirm::confirm;
use crate::app::App;
use crate::args::approval::{AccessSet, AccessVerb, Approve};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

pub(super) fn access(verb: &AccessVerb, app: &App) -> Result<Exit, Failure> {
    let settings = match verb {
        AccessVerb::Show(cluster) => access::set(&app.at(cluster), AccessUpdate::default(), false),
        AccessVerb::Set(AccessSet { approvals, approval_expiry, totp_roles, asked }) => {
            let update = AccessUpdate {
                approvals: *approvals,
                approval_expiry_s: *approval_expiry,
                totp_roles: totp_roles.as_deref(),
            };
            access::set(&app.at(&asked.cluster), update, !asked.plan)
        }
    }?;
    let roles = settings.totp_roles.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let mut table = Table::new(&["setting", "value"]);
    table.row(["approvals", if settings.approvals { "on" } else { "off" }]);
    table.row(["approval expiry", &text::rough(settings.approval_expiry_ms)]);
    table.row(["TOTP roles", if roles.is_empty() { "none" } else { &roles }]);
    app.output.table(&table);
    if matches!(verb, AccessVerb::Set(_)) {
        app.output.say(if settings.done { "Changed the settings." } else { "Nothing was changed." });
    }
    app.output.document(Schema::Access, &settings);
    Ok(Exit::Done)
}

pub(super) fn approve(options: &Approve, app: &App) -> Result<Exit, Failure> {
    let (app, output) = (&app.at(&options.asked.cluster).with_key(options.key.as_ref()), &app.output);
    let Some(id) = &options.request else { return list(app) };
    let mut request = RequestLine::find(app, id, !options.reject)?;
    output.result(format!("Request {} by {}: {}", request.request, request.requester, text::shown(&request.summary)));
    request.details.iter().for_each(|line| output.result(format!("  {}", text::shown(line))));
    if !request.plan.is_empty() {
        output.result("Plan:");
        request.plan.iter().for_each(|line| output.result(format!("  {}", text::shown(line))));
    }
    output.result(format!("Reason: {}", text::shown(request.reason.as_deref().unwrap_or("none given"))));
    if !options.asked.plan {
        if !options.yes && !options.reject {
            confirm("Approve it?", "the request would be approved", "nothing was approved")?;
        }
        request.decide(app, !options.reject)?;
        let (requester, left) = (&request.requester, text::rough(request.expires_in_ms));
        output.result(if options.reject {
            "Rejected.".to_owned()
        } else {
            format!("Approved: {requester} can run the same command again, once, within {left}.")
        });
    }
    output.document(Schema::Request, &request);
    Ok(Exit::Done)
}

fn list(app: &App) -> Result<Exit, Failure> {
    let requests = approvals::list(app)?;
    let mut table = Table::new(&["request", "by", "approved by", "expires in", "what", "reason"]);
    for it in &requests {
        table.row([
            &it.request,
            &it.requester,
            it.approver.as_deref().unwrap_or("-"),
            &text::rough(it.expires_in_ms),
            &it.summary,
            it.reason.as_deref().unwrap_or("-"),
        ]);
    }
    if requests.is_empty() {
        app.output.say("There are no open requests.");
    } else {
        app.output.table(&table);
    }
    app.output.documents(Schema::Request, &requests);
    Ok(Exit::Done)
}
