//! Lists, adds and removes sites.
//!
//! A site is added together with its region and jurisdiction if those are new. An existing one is never redefined.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Listing, PutJurisdiction, PutRegion, PutSite, RemoveSite};

use super::Coordinator;
use crate::failure::Failure;

/// The places that a group knows.
#[derive(Debug, Default)]
struct Places {
    /// The countries that each jurisdiction covers.
    jurisdictions: BTreeMap<String, Vec<String>>,
    /// The jurisdiction of each region.
    regions: BTreeMap<String, String>,
    sites: BTreeMap<String, KnownSite>,
}

/// A site that is known.
#[derive(Debug)]
struct KnownSite {
    region: String,
    /// Agents and depots there.
    hosts: u32,
}

impl Places {
    /// Takes a row of a listing in; other rows are none of its business.
    fn take(&mut self, row: Row) {
        match row {
            Row::Jurisdiction(it) => drop(self.jurisdictions.insert(it.name, it.codes)),
            Row::Region(it) => drop(self.regions.insert(it.name, it.jurisdiction)),
            Row::Site(it) => drop(self.sites.insert(it.name, KnownSite { region: it.region, hosts: it.references })),
            _ => {}
        }
    }
}

/// A place that has to be created.
#[expect(missing_docs, reason = "each variant has the fields of the command of the same name")]
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Jurisdiction { name: String, codes: Vec<String> },
    Region { name: String, jurisdiction: String },
    Site { name: String, region: String },
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Jurisdiction { name, codes } if codes.len() == 1 && codes.first() == Some(name) => {
                write!(out, "jurisdiction {name}")
            }
            Self::Jurisdiction { name, codes } => write!(out, "jurisdiction {name} ({})", codes.join(", ")),
            Self::Region { name, jurisdiction } => write!(out, "region {name} under {jurisdiction}"),
            Self::Site { name, region } => write!(out, "site {name} in {region}"),
        }
    }
}

/// What is missing, the outermost first; nothing if the site is known as it was asked for.
///
/// # Errors
///
/// `SR0002`, usage: a known place is said to be elsewhere, or a new one lacks what is above it.
fn plan(asked: &NewSite, known: &Places) -> Result<Vec<Step>, Failure> {
    let mut steps = Vec::new();
    match (known.regions.get(&asked.region), &asked.jurisdiction) {
        (Some(is), Some(said)) if is != said => {
            let what = format!("the region {} is in jurisdiction {is}, not {said}", asked.region);
            return Err(usage(what, "Name another region, or leave --jurisdiction out."));
        }
        (Some(_), _) => {}
        (None, None) => {
            let what = format!("the region {} does not exist", asked.region);
            return Err(usage(what, "Give its jurisdiction to create it: --jurisdiction CC."));
        }
        (None, Some(jurisdiction)) => {
            steps.extend(jurisdiction_step(jurisdiction, &asked.covers, known)?);
            steps.push(Step::Region { name: asked.region.clone(), jurisdiction: jurisdiction.clone() });
        }
    }
    match known.sites.get(&asked.name) {
        Some(site) if site.region != asked.region => {
            let what = format!("the site {} is in region {}, not in {}", asked.name, site.region, asked.region);
            return Err(usage(what, "Choose another name."));
        }
        Some(_) => {}
        None => steps.push(Step::Site { name: asked.name.clone(), region: asked.region.clone() }),
    }
    Ok(steps)
}

/// Founds a jurisdiction that is not known: a country covers itself, a group what is said.
fn jurisdiction_step(name: &str, covers: &[String], known: &Places) -> Result<Option<Step>, Failure> {
    if let Some(codes) = known.jurisdictions.get(name) {
        let is_same = covers.is_empty() || (covers.len() == codes.len() && covers.iter().all(|it| codes.contains(it)));
        let what = || format!("the jurisdiction {name} covers {}", codes.join(", "));
        return if is_same {
            Ok(None)
        } else {
            Err(usage(what(), "Leave --covers out, or choose another name for the jurisdiction."))
        };
    }
    let is_country = name.len() == 2 && name.bytes().all(|byte| byte.is_ascii_uppercase());
    let codes = match (is_country, covers) {
        (true, []) => vec![name.to_owned()],
        (false, []) => {
            let what = format!("{name} is neither a country code nor a known group of countries");
            return Err(usage(what, "List the countries that it covers: --covers DE,FR."));
        }
        _ => covers.to_vec(),
    };
    Ok(Some(Step::Jurisdiction { name: name.to_owned(), codes }))
}

fn usage(what: String, next: &str) -> Failure {
    Failure::new(Code::Usage, what).advise(next)
}

/// A site in a listing.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct SiteLine {
    pub name: String,
    pub region: String,
    pub jurisdiction: String,
    /// ISO 3166-1 codes of the countries that the jurisdiction covers.
    pub covers: Vec<String>,
    /// Agents and depots there.
    pub hosts: u32,
}

fn command(step: Step) -> Command {
    match step {
        Step::Jurisdiction { name, codes } => Command::PutJurisdiction(PutJurisdiction { name, codes }),
        Step::Region { name, jurisdiction } => Command::PutRegion(PutRegion { name, jurisdiction }),
        Step::Site { name, region } => Command::PutSite(PutSite { name, region }),
    }
}

/// All places of a group.
fn places(coordinator: &mut Coordinator) -> Result<Places, Failure> {
    let mut places = Places::default();
    for listing in [Listing::Jurisdictions, Listing::Regions, Listing::Sites] {
        for row in coordinator.list(listing, "can't list the sites and regions")? {
            places.take(row);
        }
    }
    Ok(places)
}

/// A site to add.
pub struct NewSite {
    /// Its name.
    pub name: String,
    /// Its region.
    pub region: String,
    /// The region's jurisdiction; required for a new region.
    pub jurisdiction: Option<String>,
    /// The countries of a new jurisdiction that is not a country itself.
    pub covers: Vec<String>,
}

impl Coordinator {
    /// The sites, by name.
    pub fn sites(&mut self) -> Result<Vec<SiteLine>, Failure> {
        let places = places(self)?;
        let sites: Vec<SiteLine> = places
            .sites
            .into_iter()
            .map(|(name, site)| {
                let jurisdiction = places.regions.get(&site.region).cloned().unwrap_or_default();
                let covers = places.jurisdictions.get(&jurisdiction).cloned().unwrap_or_default();
                SiteLine { name, region: site.region, jurisdiction, covers, hosts: site.hosts }
            })
            .collect();
        Ok(sites)
    }

    /// The places that have to be created for a site, the outermost first.
    pub fn plan_site(&mut self, site: &NewSite) -> Result<Vec<Step>, Failure> {
        plan(site, &places(self)?)
    }

    /// Creates the places of a plan.
    pub fn add_site(&mut self, steps: Vec<Step>) -> Result<(), Failure> {
        steps.into_iter().try_for_each(|step| {
            let what = format!("can't create {step}");
            self.execute(command(step), &what)
        })
    }

    /// Removes a site that has no hosts.
    pub fn remove_site(&mut self, name: &str) -> Result<(), Failure> {
        let remove = Command::RemoveSite(RemoveSite { name: name.to_owned() });
        self.execute(remove, &format!("the site {name} was not removed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(name: &str, region: &str, jurisdiction: Option<&str>, covers: &[&str]) -> NewSite {
        NewSite {
            name: name.to_owned(),
            region: region.to_owned(),
            jurisdiction: jurisdiction.map(ToOwned::to_owned),
            covers: covers.iter().map(ToString::to_string).collect(),
        }
    }

    fn berlin() -> Places {
        let mut known = Places::default();
        known.jurisdictions.insert("DE".to_owned(), vec!["DE".to_owned()]);
        known.regions.insert("berlin".to_owned(), "DE".to_owned());
        known.sites.insert("b1".to_owned(), KnownSite { region: "berlin".to_owned(), hosts: 1 });
        known
    }

    fn words(asked: &NewSite) -> Result<Vec<String>, String> {
        let steps = plan(asked, &berlin()).map_err(|failure| failure.to_string())?;
        Ok(steps.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn only_what_is_missing_is_founded_the_outermost_first() {
        assert_eq!(words(&asked("b1", "berlin", None, &[])).unwrap(), Vec::<String>::new());
        assert_eq!(words(&asked("b2", "berlin", Some("DE"), &[])).unwrap(), ["site b2 in berlin"]);
        assert_eq!(
            words(&asked("p1", "paris", Some("FR"), &[])).unwrap(),
            ["jurisdiction FR", "region paris under FR", "site p1 in paris"]
        );
        assert_eq!(
            words(&asked("n1", "north", Some("nordics"), &["SE", "NO"])).unwrap(),
            ["jurisdiction nordics (SE, NO)", "region north under nordics", "site n1 in north"]
        );
    }

    #[test]
    fn what_is_known_is_not_moved_and_what_lacks_its_law_is_not_founded() {
        let moved = words(&asked("b1", "paris", Some("FR"), &[])).unwrap_err();
        assert!(moved.contains("is in region berlin"), "{moved}");
        let other_law = words(&asked("b2", "berlin", Some("FR"), &[])).unwrap_err();
        assert!(other_law.contains("is in jurisdiction DE"), "{other_law}");
        assert!(words(&asked("p1", "paris", None, &[])).unwrap_err().contains("does not exist"));
        assert!(words(&asked("n1", "north", Some("nordics"), &[])).unwrap_err().contains("neither a country code"));
        assert!(words(&asked("d1", "dresden", Some("DE"), &["FR"])).unwrap_err().contains("covers DE"));
    }
}
