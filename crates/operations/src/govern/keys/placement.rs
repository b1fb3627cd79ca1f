//! Checks where keys are: against the policies of their sources, and against the loss of a region.

use strongroom_core::contract::built_in_group;
use strongroom_core::error::Code;
use strongroom_core::seal::{KeyInfo, ServiceKind};
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SourceRow;
use strongroom_residency::{Location, Residency};

use crate::installation::coordinator::topology::Topology;
use crate::installation::coordinator::{Coordinator, rows};

/// A key file can be carried anywhere, so only a provider has a place that a policy can refuse.
fn is_provider(key: &KeyInfo) -> bool {
    key.kind != ServiceKind::key_file()
}

fn location(jurisdiction: &str, topology: &Topology) -> Location {
    let defined = topology.places.jurisdictions.get(jurisdiction).map(|codes| codes.iter().cloned().collect());
    let countries =
        defined.or_else(|| Some(built_in_group(jurisdiction)?.iter().map(|code| (*code).to_owned()).collect()));
    countries.map_or_else(
        || Location::country(jurisdiction),
        |countries| Location { jurisdiction: jurisdiction.to_owned(), countries },
    )
}

/// Refuses a provider's key outside a source's `restore_in` or, if it has none, outside the places of its copies.
pub(crate) fn require_allowed(
    key: &KeyInfo,
    source: &str,
    rules: &Residency,
    topology: &Topology,
) -> Result<(), Failure> {
    let location = location(&key.jurisdiction, topology);
    let ruling = if rules.policy.reading_countries().is_some() {
        rules.reader(&location.countries)
    } else {
        rules.site(&location)
    };
    if ruling.is_allowed() || !is_provider(key) {
        return Ok(());
    }
    let what = format!("the key {} is in {}, which for {source} is {ruling}", key.id, key.jurisdiction);
    Err(Failure::new(Code::ResidencyRefused, what).advise(format!(
        "Use a provider in an allowed jurisdiction, or add {} to the source's --restore-in.",
        key.jurisdiction
    )))
}

/// The refusals of these keys by the policies of registered sources.
pub(super) fn refusals(
    coordinator: &mut Coordinator,
    keys: &[KeyInfo],
    sources: &[SourceRow],
) -> Result<Vec<Failure>, Failure> {
    let mut refusals = Vec::new();
    if keys.iter().any(is_provider) {
        let topology = Topology::read(coordinator)?;
        for source in sources.iter().filter(|source| source.removed_ms == 0) {
            let (name, rules) = (rows::name(source), coordinator.rules_of(&source.source)?);
            refusals.extend(keys.iter().filter_map(|key| require_allowed(key, name, &rules, &topology).err()));
        }
    }
    Ok(refusals)
}

/// A warning if losing one region could lose every key.
pub(super) fn single_region(keys: &[KeyInfo]) -> Option<String> {
    let (first, others) = keys.split_first()?;
    let what = match &first.region {
        Some(region) if others.iter().all(|key| key.region == first.region) => {
            format!("all keys are in region {region}")
        }
        None if others.is_empty() => format!("{} is the only key", first.id),
        _ => return None,
    };
    Some(format!(
        "{what}: losing one region can make every snapshot unreadable. Add a key elsewhere with `strongroom key add`"
    ))
}
