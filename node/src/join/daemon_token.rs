//! Lets a host join with a single daemon's token (`srjoin1.`), which holds neither addresses nor a name.

use strongroom_core::error::Code;
use strongroom_host::enrolment_client::EnrolmentService;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_notify::settings::Targets;
use strongroom_operations::Client;
use strongroom_platform::tls::JoinToken;

use crate::invitation::Invitation;
use crate::layout::HostRole;
use crate::layout::joined::JoinedHost;

/// What the user supplies beside a token.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenContext<'a> {
    /// Addresses of coordinator members. They replace those in a host's token.
    pub endpoints: &'a [String],
    /// The host's name, if the token does not fix one.
    pub name: Option<&'a str>,
}

/// The invitation in a token of either format.
pub(super) fn invitation(client: &Client, text: &str, context: TokenContext<'_>) -> Result<Invitation, Failure> {
    let line = text.trim_start().lines().next().unwrap_or_default().trim_end();
    let mut invitation =
        if line.starts_with("srjoin") { describe(client, line, context)? } else { Invitation::from_text(line)? };
    if let Some(name) = context.name.filter(|name| *name != invitation.name) {
        let what = format!("the token is for the host {}, not {name}", invitation.name);
        return Err(Failure::new(Code::Usage, what).advise("Leave --name out, or create a token with that name."));
    }
    if !context.endpoints.is_empty() {
        invitation.endpoints = context.endpoints.to_vec();
    }
    Ok(invitation)
}

/// Asks the cluster for the token's role and name. That does not spend the token.
fn describe(client: &Client, text: &str, context: TokenContext<'_>) -> Result<Invitation, Failure> {
    let what = || "the token can't be used";
    let token = JoinToken::from_text(text).map_err(|error| {
        Failure::because(Code::Usage, what(), error).advise("Copy the whole line again, or copy it as a file.")
    })?;
    let host = JoinedHost::of(&client.room_path()?)?.map(|host| host.settings);
    let endpoints = Some(context.endpoints.to_vec()).filter(|it| !it.is_empty());
    let endpoints = endpoints.or_else(|| Some(host.as_ref()?.endpoints.clone())).ok_or_else(|| {
        Failure::new(Code::Usage, "this token does not hold the cluster's address")
            .advise("Give a coordinator member with --endpoint HOST:PORT.")
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let described = runtime
        .attempt(|| "failed to start the async runtime")?
        .block_on(async { EnrolmentService::new(&token, endpoints.clone(), &client.machine())?.describe().await });
    let description = described.attempt(what)?;
    let role = description.role.parse::<HostRole>().map_err(|_| {
        Failure::new(Code::Usage, format!("the token is for an {}, not a host", description.role))
            .advise("Use it with `strongroom operator enrol`.")
    })?;
    let name = Some(description.name).filter(|it| !it.is_empty()).or(context.name.map(str::to_owned));
    let name = name.or_else(|| Some(host.as_ref()?.name.clone())).ok_or_else(|| {
        Failure::new(Code::Usage, "this token does not hold the host's name").advise("Give one with --name NAME.")
    })?;
    Ok(Invitation {
        name,
        is_renewal: !description.identity.is_empty() && host.is_some(),
        site: host.map_or_default(|it| it.site),
        endpoints,
        tokens: [(role, text.to_owned())].into(),
        issuer: None,
        keyring: None,
        notifications: Targets::default(),
    })
}
