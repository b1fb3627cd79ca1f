//! `key …`: the keys that decrypt snapshots.

use std::path::Path;

use strongroom_core::digest::CipherSuite;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::keys;
use strongroom_operations::govern::keys::change::{ChangeOptions, KeyChange, KeyOutcome, NewKey, Request};
use strongroom_operations::govern::keys::epochs::EpochStatus;
use strongroom_operations::govern::keys::listing::{self, DomainKeys, ListedDomain};
use strongroom_operations::installation::secret::provider_url;

use super::confirm::confirm;
use crate::app::App;
use crate::args::key::{KeyCreate, KeyHolder, KeyLs, KeyPlace, KeyRevoke, KeyVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

pub(super) fn run(verb: &KeyVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        KeyVerb::Create(options) => create(options, app),
        KeyVerb::Ls(options) => ls(options, app),
        KeyVerb::Add(it) => change(app, &it.holder, Request::Add(new_key(Some(&it.new), &it.place)), verb),
        KeyVerb::Rotate(it) => change(app, &it.holder, Request::Rotate(new_key(it.new.as_deref(), &it.place)), verb),
        KeyVerb::Revoke(KeyRevoke { revoked: key, proofs, unproven, holder, .. }) => {
            change(app, holder, Request::Revoke { key, proofs, unproven }, verb)
        }
    }
}

fn new_key<'a>(key: Option<&'a Path>, place: &'a KeyPlace) -> NewKey<'a> {
    NewKey { key, jurisdiction: place.jurisdiction.as_deref(), region: place.region.as_deref(), creates: place.create }
}

fn show(output: &Output, domain: &DomainKeys, epoch: &EpochStatus) {
    let state = if domain.revision == 0 { "unsigned".to_owned() } else { format!("revision {}", domain.revision) };
    output.say(format!(
        "Key domain {}, {state}, {}:",
        text::short(domain.domain),
        text::plural(domain.sources, "source", "sources")
    ));
    let mut table = Table::new(&["key", "provider", "jurisdiction", "region", "state"]);
    for it in &domain.keys {
        let state = if it.superseded { "superseded" } else { "active" };
        table.row([&it.key, &it.provider, &it.jurisdiction, it.region.as_deref().unwrap_or("-"), state]);
    }
    output.table(&table);
    if let Some(authority) = &epoch.authority {
        output.say(format!("Epoch {}, authority {authority}", epoch.epoch));
    }
    domain.warnings.iter().for_each(|warning| output.warn(text::shown(warning)));
}

fn ls(options: &KeyLs, app: &App) -> Result<Exit, Failure> {
    let domains = listing::list(&app.at(&options.cluster), options.domain.keyring.as_deref())?;
    for ListedDomain { keys: domain, epoch, .. } in &domains {
        show(&app.output, domain, epoch);
        warn_if_pending(&app.output, epoch);
        if !domain.pending_depots.is_empty() {
            app.output
                .warn(format!("these depots do not have this revision yet: {}", domain.pending_depots.join(", ")));
        }
    }
    if domains.is_empty() {
        app.output.say("The cluster has no signed keyring. To list the keys of an unsigned one, give --keyring FILE.");
    }
    app.output.documents(Schema::Keys, &domains);
    Ok(Exit::Done)
}

fn warn_if_pending(output: &Output, epoch: &EpochStatus) {
    if let Some(pending) = epoch.pending() {
        output.warn(format!("{pending}. {}", pending.next()));
    }
}

fn show_epoch(output: &Output, outcome: &KeyOutcome) {
    let epoch = outcome.epoch.epoch;
    if outcome.starts_epoch && outcome.report.done {
        output.result(format!("Started epoch {epoch}, which no revoked key decrypts."));
        output.say("Keep its authority with your recovery keys, for `strongroom rescue --authority`.");
    } else if outcome.starts_epoch {
        output.result(format!("Would start epoch {epoch}, which no revoked key decrypts."));
    }
    if outcome.still_readable.is_empty() {
        return;
    }
    output.result("With an old keyring, these snapshots and their journals stay readable to a revoked key until retention deletes them:");
    let mut table = Table::new(&["source", "#snapshots", "readable until"]);
    for it in &outcome.still_readable {
        let day = it.until.as_deref().and_then(|time| time.split('T').next());
        table.row([
            it.source.as_str(),
            &it.snapshots.to_string(),
            day.unwrap_or("no date: see `strongroom gc --plan`"),
        ]);
    }
    output.table(&table);
    output.say("Existing bundles and copies of depots stay readable for as long as they exist.");
}

fn change(app: &App, holder: &KeyHolder, request: Request<'_>, verb: &KeyVerb) -> Result<Exit, Failure> {
    let (app, is_plan) = (&app.at(&holder.asked.cluster).with_key(holder.key.as_ref()), holder.asked.plan);
    let is_confirmed = !matches!(verb, KeyVerb::Revoke(it) if !it.yes);
    let options =
        ChangeOptions { will_apply: !is_plan, starts_epoch: matches!(verb, KeyVerb::Rotate(it) if it.new_epoch) };
    let (change, output) =
        (KeyChange::plan_with(app, holder.domain.keyring.as_deref(), request, options)?, &app.output);
    let key = change.key().map_or_else(|| "a new key file".to_owned(), |id| format!("the key {}", text::shown(id)));
    let (verb, past) = match request {
        Request::Add(_) => ("add", "Added"),
        Request::Rotate(NewKey { key: Some(_), .. }) => ("rotate to", "Rotated to"),
        Request::Rotate(_) => ("wrap the keyring again with", "Wrapped the keyring again with"),
        Request::Revoke { .. } => ("revoke", "Revoked"),
    };
    if !is_plan && !is_confirmed {
        confirm(&format!("Really {verb} {key}?"), &format!("this would {verb} {key}"), "nothing was changed")?;
    }
    let outcome = if is_plan { change.preview() } else { change.execute() }?;
    let KeyOutcome { report, epoch, .. } = &outcome;
    output.result(if is_plan { format!("Would {verb} {key}.") } else { format!("{past} {key}.") });
    show(output, &report.after, epoch);
    show_epoch(output, &outcome);
    for old in report.after.keys.iter().filter(|it| it.superseded && !is_plan) {
        output.say(format!(
            "A superseded key works until you revoke it: strongroom key revoke {}",
            text::quoted(&old.key)
        ));
    }
    output.document(Schema::KeyChange, &outcome);
    let of_agents = epoch.pending().filter(|_| !epoch.pending_agents.is_empty() && report.pending().is_none());
    if of_agents.is_none() {
        warn_if_pending(output, epoch);
    }
    Ok(report
        .pending()
        .or(of_agents)
        .inspect(|failure| output.found(failure))
        .map_or(Exit::Done, |failure| Exit::Found(failure.code())))
}

/// Makes the keys.
fn create(options: &KeyCreate, app: &App) -> Result<Exit, Failure> {
    let profile = if options.fips { CipherSuite::Fips } else { CipherSuite::Blake3 };
    let document = keys::create(app, &options.folder, &options.recovery, profile)?;
    let output = &app.output;
    output.say(format!("Created the keys of a home domain in {}.", options.folder.display()));
    for key in &document.keys {
        output.say(format!(
            "  {} decrypts its snapshots in {}. Keep it apart from the depots.",
            key.key_file, key.recovery
        ));
    }
    if !document.passphrase && document.keys.iter().any(|key| provider_url(key.key_file.as_ref()).is_none()) {
        output.warn("the keys have no passphrase: anyone who can read one of them and a depot can read all data");
    }
    output.say(format!("  {} is not secret: agents use it to encrypt.", document.keyring));
    if document.keys.len() > 1 {
        output.say("  Keep domain.recipients beside it, so that a revocation does not need every key.");
    }
    output.say(format!("Next: strongroom source add NAME URL --agent DIR --keyring {}", document.keyring));
    output.document(Schema::Keyring, &document);
    Ok(Exit::Done)
}
