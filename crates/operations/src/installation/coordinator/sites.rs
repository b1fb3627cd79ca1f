//! Lists, adds and removes sites.
//!
//! A site is added together with its region and jurisdiction if those are new. An existing one is never redefined.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use strongroom_core::contract::{
    BackupPolicy, GROUPS_AS_OF, Jurisdiction, NotAJurisdiction, ResidencyDefault, built_in_group,
};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::names::{CountryCode, Name};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Listing, PutJurisdiction, PutRegion, PutSite, RemoveSite};

use super::Coordinator;

/// The cluster's jurisdictions, regions and sites.
#[derive(Clone, Debug, Default)]
pub struct Places {
    /// The countries that each jurisdiction covers.
    pub jurisdictions: BTreeMap<String, Vec<String>>,
    /// The jurisdiction of each region.
    pub regions: BTreeMap<String, String>,
    /// The sites by name.
    pub sites: BTreeMap<String, KnownSite>,
    /// The residency defaults. Only a topology has them.
    pub defaults: Vec<ResidencyDefault>,
}

/// A site that is known.
#[derive(Clone, Debug)]
pub struct KnownSite {
    /// The site's region.
    pub region: String,
    /// Agents and depots there.
    pub hosts: u32,
}

impl Places {
    /// Adds a row of a listing. Ignores rows of other kinds.
    fn take(&mut self, row: Row) {
        match row {
            Row::Jurisdiction(it) => drop(self.jurisdictions.insert(it.name, it.codes)),
            Row::Region(it) => drop(self.regions.insert(it.name, it.jurisdiction)),
            Row::Site(it) => drop(self.sites.insert(it.name, KnownSite { region: it.region, hosts: it.references })),
            _ => {}
        }
    }

    /// Updates the places as if a step had been taken.
    pub fn record(&mut self, step: &Step) {
        match step.clone() {
            Step::Jurisdiction { name, codes } => drop(self.jurisdictions.insert(name, codes)),
            Step::Region { name, jurisdiction } => drop(self.regions.insert(name, jurisdiction)),
            Step::Site { name, region } => drop(self.sites.insert(name, KnownSite { region, hosts: 0 })),
        }
    }

    /// The region of a site.
    pub fn region_of(&self, site: &str) -> Result<&str, Failure> {
        self.sites.get(site).map(|it| it.region.as_str()).ok_or_else(|| {
            let known: Vec<&str> = self.sites.keys().map(String::as_str).collect();
            let what = format!("the site {site} does not exist; the sites are {}", known.join(", "));
            Failure::new(Code::NotFound, what)
                .advise(format!("Create it: strongroom site add {site} --region REGION --jurisdiction CC"))
        })
    }

    /// The stored form of a typed jurisdiction: a country in upper case, a group in lower case. An existing group takes
    /// precedence over a country with the same letters.
    pub(crate) fn jurisdiction(&self, text: &str) -> Result<Jurisdiction, NotAJurisdiction> {
        let text = text.trim();
        if self.jurisdictions.contains_key(text) {
            return text.parse();
        }
        let lower = text.to_ascii_lowercase();
        let is_group = self.jurisdictions.contains_key(&lower) || built_in_group(&lower).is_some();
        text.to_ascii_uppercase().parse().or_else(|_| if is_group { lower.parse() } else { text.parse() })
    }

    /// The step that creates a jurisdiction, unless it exists. `covers` defines a group that is not built in.
    pub fn jurisdiction_step(&self, name: &str, covers: &[String]) -> Result<Option<Step>, Failure> {
        let covers = covers.iter().flat_map(|text| text.split(',')).map(country).collect::<Result<BTreeSet<_>, _>>()?;
        let is_country = name.parse::<Jurisdiction>().is_ok_and(|it| !it.is_group());
        if let Some(codes) = self.jurisdictions.get(name) {
            if covers.is_empty() || covers == codes.iter().cloned().collect() {
                return Ok(None);
            }
            let what = format!("the jurisdiction {name} covers {}", codes.join(", "));
            return Err(usage(what, "Leave its countries out, or choose another name for the jurisdiction."));
        }
        let codes = match built_in_group(name) {
            _ if is_country && covers.iter().all(|code| code == name) => vec![name.to_owned()],
            _ if is_country => {
                return Err(usage(format!("the country {name} can cover only itself"), "Choose another name."));
            }
            _ if !covers.is_empty() => covers.into_iter().collect(),
            Some(countries) => countries.into_iter().map(str::to_owned).collect(),
            None => {
                let what = format!("{name} is neither a country code nor a known group of countries");
                let next = "Give an ISO 3166 code such as DE or GB, EU or EEA. Define other groups under \
                            [jurisdictions] for `apply`, or with `site add --covers DE,FR`.";
                return Err(usage(what, next));
            }
        };
        Ok(Some(Step::Jurisdiction { name: name.to_owned(), codes }))
    }

    /// The steps that create the jurisdictions of a policy.
    pub(crate) fn steps_for(&self, policy: &BackupPolicy) -> Result<Vec<Step>, Failure> {
        self.steps_for_all(&policy.named_jurisdictions())
    }

    /// The steps that create these jurisdictions.
    pub(crate) fn steps_for_all(&self, names: &BTreeSet<&Jurisdiction>) -> Result<Vec<Step>, Failure> {
        names.iter().filter_map(|name| self.jurisdiction_step(name.as_str(), &[]).transpose()).collect()
    }
}

/// A country code in either case. Codes that ISO 3166 leaves to its users are accepted.
fn country(text: &str) -> Result<String, Failure> {
    let code = text.trim().to_ascii_uppercase();
    let next = "Give two-letter ISO 3166 codes, such as DE,FR.";
    CountryCode::new(&code).map(|_| code).map_err(|_| usage(format!("{text:?} is not a country code"), next))
}

/// Refuses a name that the coordinator would refuse. `kind` says what it names.
pub fn require_name(kind: &str, name: &str) -> Result<(), Failure> {
    Name::new(name).map(drop).map_err(|_| {
        let plain = name.trim().to_ascii_lowercase().replace([' ', '_', '.'], "-");
        let example = if Name::new(&plain).is_ok() { plain.as_str() } else { "berlin-1" };
        let next = format!("Use at most 63 lower-case letters, digits and hyphens, as in {example}.");
        usage(format!("{name:?} is not a valid {kind} name"), &next)
    })
}

/// A place that has to be created.
#[expect(missing_docs, reason = "each variant has the fields of the command of the same name")]
#[derive(Clone, Debug, PartialEq, Eq)]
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
            Self::Jurisdiction { name, codes } if built_in_group(name).is_some_and(|built_in| built_in == *codes) => {
                write!(out, "jurisdiction {name} ({} countries, as of {GROUPS_AS_OF})", codes.len())
            }
            Self::Jurisdiction { name, codes } => write!(out, "jurisdiction {name} ({})", codes.join(", ")),
            Self::Region { name, jurisdiction } => write!(out, "region {name} under {jurisdiction}"),
            Self::Site { name, region } => write!(out, "site {name} in {region}"),
        }
    }
}

/// The locations to create, the outermost first; empty if the site already exists as requested.
///
/// # Errors
///
/// `SR0002`, usage: the request contradicts an existing location, or a new location lacks its parent.
pub fn plan(asked: &NewSite, known: &Places) -> Result<Vec<Step>, Failure> {
    require_name("site", &asked.name).and_then(|()| require_name("region", &asked.region))?;
    let jurisdiction = asked.jurisdiction.as_deref().map(|text| {
        // With a list of countries, a name in lower case is that of a new group.
        let name = if asked.covers.is_empty() {
            known.jurisdiction(text)
        } else {
            text.parse().or_else(|_| known.jurisdiction(text))
        };
        name.map(String::from)
            .map_err(|error| usage(format!("{text:?}: {error}"), "Give a code such as DE, or EU or EEA."))
    });
    let mut steps = Vec::new();
    match (known.regions.get(&asked.region), &jurisdiction.transpose()?) {
        (Some(is), Some(said)) if is != said => {
            let what = format!("the region {} is in jurisdiction {is}, not {said}", asked.region);
            return Err(usage(what, "Name another region, or leave the jurisdiction out."));
        }
        (Some(_), _) => {}
        (None, None) => {
            let what = format!("the region {} does not exist", asked.region);
            return Err(usage(
                what,
                "Give its jurisdiction to create it, such as DE (--jurisdiction, or `jurisdiction` in a file).",
            ));
        }
        (None, Some(jurisdiction)) => {
            steps.extend(known.jurisdiction_step(jurisdiction, &asked.covers)?);
            steps.push(Step::Region { name: asked.region.clone(), jurisdiction: jurisdiction.clone() });
        }
    }
    match known.sites.get(&asked.name) {
        Some(site) if site.region != asked.region => {
            let what = format!("the site {} is in region {}, not in {}", asked.name, site.region, asked.region);
            return Err(usage(
                what,
                "Keep its region, or choose another name. `init --site --region` sets those of a new room.",
            ));
        }
        Some(_) => {}
        None => steps.push(Step::Site { name: asked.name.clone(), region: asked.region.clone() }),
    }
    Ok(steps)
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

pub(crate) fn command(step: Step) -> Command {
    match step {
        Step::Jurisdiction { name, codes } => Command::PutJurisdiction(PutJurisdiction { name, codes }),
        Step::Region { name, jurisdiction } => Command::PutRegion(PutRegion { name, jurisdiction }),
        Step::Site { name, region } => Command::PutSite(PutSite { name, region }),
    }
}

/// The cluster's jurisdictions, regions and sites.
pub(crate) fn places(coordinator: &mut Coordinator) -> Result<Places, Failure> {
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

    /// Fails where the removal of a site would.
    pub fn plan_site_removal(&mut self, name: &str) -> Result<(), Failure> {
        match places(self)?.sites.get(name) {
            Some(site) if site.hosts == 0 => Ok(()),
            Some(_) => Err(Failure::new(Code::GroupRefused, format!("the site {name} still has agents or depots"))
                .advise("List them with `strongroom agent ls` and `strongroom depot ls`.")),
            None => Err(Failure::new(Code::GroupRefused, format!("the site {name} does not exist"))
                .advise("List the sites: strongroom site ls")),
        }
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
            ["jurisdiction nordics (NO, SE)", "region north under nordics", "site n1 in north"]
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
