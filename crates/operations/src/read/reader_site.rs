//! Determines where a reader is, and checks that against a source's `restore_in`. Depots check the declaration again.

use strongroom_core::error::Code;
use strongroom_core::fetch::ReaderPlace;
use strongroom_core::id::SourceId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_residency::messages::SourceResidency;
use strongroom_residency::{Countries, Location};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::residency::evaluated;
use crate::installation::coordinator::topology::Topology;

/// The site or country that an option names.
pub(crate) fn named_location(coordinator: &mut Coordinator, option: &str, text: &str) -> Result<Location, Failure> {
    let topology = Topology::read(coordinator)?;
    let country = || topology.places.jurisdiction(text).ok().filter(|it| !it.is_group());
    topology.location(text).or_else(|| Some(Location::country(country()?.as_str()))).ok_or_else(|| {
        Failure::new(Code::Usage, format!("{option} {} is neither a site nor a country code", text::shown(text)))
            .advise("Give a site from `strongroom site ls`, or a code such as DE.")
    })
}

/// The site that the operator names, or that of this host.
pub(crate) fn host_location(client: &Client, coordinator: &mut Coordinator) -> Result<Option<Location>, Failure> {
    if let Some(text) = &client.location.reader_site {
        return named_location(coordinator, "--reader-site", text).map(Some);
    }
    let topology = Topology::read(coordinator)?;
    let own = coordinator
        .embedded_site()
        .cloned()
        .or_else(|| client.installation().defaults.site.clone().filter(|it| !it.is_empty()));
    let agent = if own.is_some() { None } else { client.agent_folder()? };
    let site = own.or_else(|| Some(topology.agent(&agent?.agent().to_string())?.site.clone()));
    Ok(site.and_then(|site| topology.location(&site)))
}

/// Refuses a reader that may not decrypt a source. Returns the place to declare to depots, if one is needed or given.
pub fn declare(
    client: &Client,
    coordinator: &mut Coordinator,
    source: SourceId,
    name: &str,
) -> Result<Option<ReaderPlace>, Failure> {
    let state: Option<SourceResidency> = coordinator.residency_document(&source.to_string())?;
    let residency = state.as_ref().map(evaluated).transpose()?.unwrap_or_default();
    if residency.reader(&Countries::new()).is_allowed() && client.location.reader_site.is_none() {
        return Ok(None);
    }
    let Some(location) = host_location(client, coordinator)? else {
        let what = format!("this host's site is unknown, so reading {name} is {}", residency.reader(&Countries::new()));
        return Err(Failure::new(Code::ResidencyRefused, what)
            .advise("Say where this command runs with --reader-site: a site's name, or a country code such as DE."));
    };
    let ruling = residency.reader(&location.countries);
    if !ruling.is_allowed() {
        return Err(Failure::new(
            Code::ResidencyRefused,
            format!("reading {name} in {} is {ruling}", location.jurisdiction),
        )
        .advise(format!(
            "Run the command in an allowed country, or change the rule: strongroom source set {name} --restore-in …"
        )));
    }
    Ok(ReaderPlace::of(location.countries.iter().map(String::as_bytes)))
}
