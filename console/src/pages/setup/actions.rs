//! What the forms of the set-up do. Each calls the operation of its command, and returns a description of the result.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use maud::{Markup, html};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_node::new_source::{SourceAddition, SourceSettings};
use strongroom_node::stores::add::{NewStore, StoreAddition};
use strongroom_node::{init, readiness};
use strongroom_notify::{Destination, Setting};
use strongroom_operations::Client;
use strongroom_operations::govern::access::people;
use strongroom_operations::govern::policy::format::summary;
use strongroom_operations::installation::secret::{Passphrase, Secret};
use strongroom_operations::installation::server_url::ServerUrl;
use strongroom_operations::sources::NewSource;
use strongroom_operations::sources::write_login_change::WriteLoginUpdate;

use crate::http::Response;
use crate::pages::{Context, unlock};

/// How long the first page waits for `up` to start the new room.
const START_TIMEOUT: Duration = Duration::from_mins(1);
const START_POLL: Duration = Duration::from_millis(200);

/// A passphrase from a form.
struct Typed(Secret);

impl Passphrase for Typed {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        Ok(Some(self.0.clone()))
    }

    fn required(&self) -> Result<Secret, Failure> {
        Ok(self.0.clone())
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        self.given()
    }
}

pub(super) fn create_room(context: &Context<'_>, client: &Client) -> Result<Markup, Failure> {
    let (passphrase, mut creator) = (context.field("passphrase"), client.clone().without_open_keys());
    if passphrase != context.field("repeated") {
        return Err(Failure::new(Code::Usage, "the two passphrases differ").advise("Type them again."));
    }
    if let Some(passphrase) = passphrase {
        creator.passphrase = Arc::new(Typed(passphrase.to_owned().into()));
    }
    let country = context.typed("country");
    let room = init::create_room(&creator, country.as_deref().unwrap_or(LOCAL), None, CipherSuite::Blake3)?;
    let began = client.clock.monotonic();
    while !client.has_scheduler() || people::whoami(client).is_err() {
        if client.clock.monotonic().since(began) > START_TIMEOUT {
            return Err(Failure::new(Code::Busy, "the key was created, but the host has not started")
                .advise("See the output of `strongroom up`."));
        }
        std::thread::park_timeout(START_POLL);
    }
    passphrase.map(|it| unlock::open(client, it)).transpose()?;
    Ok(html! { "The key was created. The installation is in " code { (room.room) } "." })
}

pub(super) fn download_key(client: &Client) -> Result<Response, Failure> {
    let missing = || {
        Failure::new(Code::NotFound, "this host has no key file").advise("Its key is with a key provider, or offline.")
    };
    let bytes = std::fs::read(readiness::key_file(client).ok_or_else(missing)?).attempt(|| "can't read the key")?;
    readiness::note_key_copy(&client.room_path()?)?;
    Ok(Response::download("application/octet-stream", "strongroom.key", String::new()).streaming(Body::from(bytes)))
}

/// Whether this host can open the key without a person.
pub(super) fn can_drill(context: &Context<'_>) -> bool {
    strongroom_drill::schedule::key_problem(&context.console.client).is_none()
}

/// A URL with the user and the password of a form.
fn with_login(url: &str, user: Option<&str>, password: Option<&str>) -> Result<Secret, Failure> {
    if user.is_none() && password.is_none() {
        return Ok(url.to_owned().into());
    }
    let mut parsed = ServerUrl::parse(url).ok_or_else(|| {
        Failure::new(Code::Usage, "the URL names no server, so it takes no user or password")
            .advise("Give a URL such as postgres://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE.")
    })?;
    if let Some(user) = user {
        parsed = parsed.with_user(user);
    }
    if let Some(password) = password {
        parsed = parsed.with_password(password);
    }
    Ok(parsed.to_string().into())
}

pub(super) fn add_source(context: &Context<'_>, client: &Client) -> Result<Markup, Failure> {
    let [name, url] = ["source", "url"].map(|field| context.typed(field).unwrap_or_default());
    let write_url = context.typed("writer").map(|user| with_login(&url, Some(&user), context.field("write_password")));
    let (url, write_url) = (with_login(&url, None, context.field("password"))?, write_url.transpose()?);
    let new = NewSource {
        name: Some(&name),
        url: &url,
        password_file: None,
        profile: "auto",
        host_group: None,
        keyring: None,
    };
    let settings = SourceSettings {
        write: WriteLoginUpdate { url: write_url.as_ref().map(|it| it.as_str()), password_file: None },
        drill: context.field("drill").map(|_| "weekly"),
        ..SourceSettings::default()
    };
    let client = &client.for_one_command();
    let plan = SourceAddition::plan(client, &new, &settings)?;
    if !plan.works() {
        return Err(Failure::new(
            Code::SourceUnreachable,
            format!("the connection test failed, so {name} was not added"),
        )
        .advise("Correct what the note below says, and type the passwords again."));
    }
    let (_, grants) = plan.apply(client)?;
    Ok(html! {
        p { "The connection works. " (name) " is backed up " (summary(&plan.addition.policy)) "." }
        @if let Some(grants) = grants {
            p { "Its user may only read, so a repair will ask for one that may write. These statements create one:" }
            @for statement in grants { p { code { (statement) } } }
        }
    })
}

pub(super) fn add_store(context: &Context<'_>, client: &Client) -> Result<Markup, Failure> {
    let [name, location] = ["store", "location"].map(|field| context.typed(field).unwrap_or_default());
    if !location.starts_with('/') && !location.contains("://") {
        return Err(Failure::new(Code::Usage, "the store is neither an absolute path nor a URL")
            .advise("Give a directory such as /mnt/nas/strongroom, or a bucket such as s3://backups/cmdb."));
    }
    let (country, client) = (context.typed("store_country"), &client.for_one_command());
    let mut addition = StoreAddition::plan(
        client,
        NewStore { name: &name, location: &location, jurisdiction: country.as_deref(), delete_after_s: None },
    )?;
    addition.apply(client)?;
    context.field("copies").map(|_| addition.raise_copies(client)).transpose()?;
    Ok(
        html! { "The store " (name) " passed its test, and was added." @if addition.copies_raised { " It gets a copy of every database." } },
    )
}

pub(super) fn set_alerts(context: &Context<'_>, client: &Client) -> Result<Markup, Failure> {
    let url = context.typed("destination").unwrap_or_default();
    let destination = if url.starts_with("smtp") { Destination::Email } else { Destination::Webhook };
    strongroom_notify::configure::set_with_console(
        client,
        &[Setting { destination, url: Some(&url), file: None }],
        None,
        false,
    )?;
    Ok(html! { "The " (destination.label()) " was saved." })
}
