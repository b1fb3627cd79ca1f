//! Validates jurisdictions, regions, sites and hosts.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::contract::{Jurisdiction, built_in_group};

use super::error::{Invalid, KeyPath};
use crate::document::{self, Document, Role};
use crate::limits;
use crate::table::{HostKey, RegionKey, SiteKey, Table};

/// ISO 3166-1 codes.
pub(crate) type Countries = BTreeSet<[u8; 2]>;

#[derive(Clone, Debug)]
pub(crate) struct Region {
    pub(crate) name: String,
    pub(crate) jurisdiction: String,
    pub(crate) countries: Countries,
}

#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) name: String,
    pub(crate) region: RegionKey,
}

#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) site: SiteKey,
    pub(crate) region: RegionKey,
    pub(crate) capacity: Option<u64>,
    pub(crate) used: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    pub(crate) regions: Table<RegionKey, Region>,
    pub(crate) sites: Table<SiteKey, Site>,
    pub(crate) hosts: Table<HostKey, Host>,
    pub(super) region_names: BTreeMap<String, RegionKey>,
    pub(super) site_names: BTreeMap<String, SiteKey>,
    host_names: BTreeMap<Role, BTreeMap<String, HostKey>>,
    groups: BTreeMap<String, Countries>,
}

impl Topology {
    pub(super) fn validate(document: &Document) -> Result<Self, Invalid> {
        let mut topology = Self::default();
        for (name, codes) in &document.jurisdictions {
            topology.add_group(name, codes)?;
        }
        KeyPath::of("sites").at_most(document.sites.len(), limits::SITES_MAX, "sites")?;
        // The sites that give a jurisdiction come first, because they define the regions.
        let (defining, others): (Vec<_>, Vec<_>) = document.sites.iter().partition(|(_, it)| it.jurisdiction.is_some());
        for (name, site) in defining.into_iter().chain(others) {
            topology.add_site(name, site)?;
        }
        for (table, role, hosts) in
            [("coordinators", Role::Coordinator, &document.coordinators), ("agents", Role::Agent, &document.agents)]
        {
            for (name, host) in hosts {
                topology.add_host(&KeyPath::of(table).key(name), role, name, &host.site)?;
            }
        }
        for (name, depot) in &document.depots {
            let key = topology.add_host(&KeyPath::of("depots").key(name), Role::Depot, name, &depot.site)?;
            let host = &mut topology.hosts[key];
            (host.capacity, host.used) = (depot.capacity.map(|it| it.0), depot.used.map(|it| it.0));
        }
        if topology.with_role(Role::Coordinator).next().is_none() {
            return Err(
                KeyPath::of("sites").invalid("no site has a coordinator; add \"coordinator\" to a site's roles")
            );
        }
        Ok(topology)
    }

    /// The hosts with a role, by name.
    pub(crate) fn with_role(&self, role: Role) -> impl Iterator<Item = HostKey> {
        self.host_names.get(&role).into_iter().flat_map(|hosts| hosts.values().copied())
    }

    pub(crate) fn region_of(&self, host: HostKey) -> &Region {
        &self.regions[self.hosts[host].region]
    }

    pub(super) fn find_host(&self, path: &KeyPath, role: Role, name: &str) -> Result<HostKey, Invalid> {
        path.find(role.word(), name, self.host_names.get(&role).unwrap_or(&BTreeMap::new()))
    }

    /// The usual spelling and the countries of a jurisdiction. As in a cluster, a group comes before a country with the
    /// same letters only if it is typed in lower case.
    pub(super) fn jurisdiction(&self, path: &KeyPath, text: &str) -> Result<(String, Countries), Invalid> {
        let (text, upper, lower) = (text.trim(), text.trim().to_ascii_uppercase(), text.trim().to_ascii_lowercase());
        let group = |name: &str| self.groups.get(name).map(|countries| (name.to_owned(), countries.clone()));
        let country = || upper.parse::<Jurisdiction>().ok().and(code(text)).map(|it| (upper.clone(), [it].into()));
        let built_in = || built_in_group(&lower).map(|it| (upper.clone(), it.into_iter().filter_map(code).collect()));
        group(text).or_else(country).or_else(|| group(&lower)).or_else(built_in).ok_or_else(|| {
            let allowed = "give an ISO 3166-1 code such as DE, EU, EEA, or a group under [jurisdictions]";
            path.invalid(format!("{text:?} is not a jurisdiction; {allowed}"))
        })
    }

    fn add_group(&mut self, name: &str, codes: &[String]) -> Result<(), Invalid> {
        let path = KeyPath::of("jurisdictions").key(name);
        let countries = codes.iter().map(|text| code(text)).collect::<Option<Countries>>().filter(|it| !it.is_empty());
        let countries =
            countries.ok_or_else(|| path.invalid("give two-letter country codes, such as [\"DE\", \"AT\"]"))?;
        self.groups.insert(path.name(name)?, countries);
        Ok(())
    }

    fn add_site(&mut self, name: &str, site: &document::Site) -> Result<(), Invalid> {
        let path = KeyPath::of("sites").key(name);
        let at = path.key("jurisdiction");
        let given = site.jurisdiction.as_ref().map(|text| self.jurisdiction(&at, text)).transpose()?;
        let region = match (self.region_names.get(&site.region).copied(), given) {
            (Some(known), Some((_, countries))) if self.regions[known].countries != countries => {
                let Region { name, jurisdiction, .. } = &self.regions[known];
                let other = self.sites.rows().find(|it| it.region == known).map_or("", |it| &it.name);
                let problem = format!("the site {other} puts the region {name} in {jurisdiction}; give the same");
                return Err(at.invalid(problem));
            }
            (Some(known), _) => known,
            (None, Some((jurisdiction, countries))) => {
                let name = path.key("region").name(&site.region)?;
                let region = self.regions.push(Region { name: name.clone(), jurisdiction, countries });
                self.region_names.insert(name, region);
                region
            }
            (None, None) => {
                return Err(at.invalid("one site of each region must give its jurisdiction, such as \"DE\""));
            }
        };
        let key = self.sites.push(Site { name: path.name(name)?, region });
        self.site_names.insert(name.to_owned(), key);
        site.roles.iter().try_for_each(|role| self.add_host(&path.key("roles"), *role, name, name).map(drop))
    }

    fn add_host(&mut self, path: &KeyPath, role: Role, name: &str, site: &str) -> Result<HostKey, Invalid> {
        let site = path.key("site").find("site", site, &self.site_names)?;
        let (names, word) = (self.host_names.entry(role).or_default(), role.word());
        if names.contains_key(name) {
            return Err(
                path.invalid(format!("the roles of the site {name} already define this {word}; keep one of them"))
            );
        }
        let max = match role {
            Role::Coordinator => limits::COORDINATORS_MAX,
            Role::Agent => limits::AGENTS_MAX,
            Role::Depot => limits::DEPOTS_MAX,
        };
        path.at_most(names.len() + 1, max, &format!("{word}s"))?;
        let region = self.sites[site].region;
        let key = self.hosts.push(Host { name: path.name(name)?, role, site, region, capacity: None, used: None });
        names.insert(name.to_owned(), key);
        Ok(key)
    }
}

/// Two letters in either case. A group may have the codes that ISO 3166 leaves to its users.
fn code(text: &str) -> Option<[u8; 2]> {
    let letters: [u8; 2] = text.trim().as_bytes().try_into().ok()?;
    letters.iter().all(u8::is_ascii_alphabetic).then(|| letters.map(|it| it.to_ascii_uppercase()))
}
