//! The registry of jurisdictions, regions and sites.
//!
//! A jurisdiction, region or site that is still referenced can't be removed or moved, so relabelling never makes the
//! data stored there non-compliant. The countries of a jurisdiction can change; the compliance of stored packs is then
//! checked again.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::{CountryCode, JurisdictionName, Name};

/// Maximum number of countries in a jurisdiction. Fewer than 256 country codes exist.
pub const CODES_MAX: usize = 256;

tables! {
    /// Jurisdictions by name.
    Jurisdictions = JURISDICTIONS: JurisdictionName => JurisdictionRow;
    /// Regions by name.
    Regions = REGIONS: Name => RegionRow;
    /// Sites by name.
    Sites = SITES: Name => SiteRow;
}

/// A legal territory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JurisdictionRow {
    /// The countries that the jurisdiction covers: a single country, or a group.
    pub codes: BTreeSet<CountryCode>,
    /// Number of regions and sources that refer to the jurisdiction.
    pub references: u32,
}

/// A region: a group of sites that may fail together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionRow {
    /// The region's jurisdiction.
    pub jurisdiction: JurisdictionName,
    /// Number of sites and members that refer to the region.
    pub references: u32,
}

/// A site: a location where agents and depots run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRow {
    /// The site's region.
    pub region: Name,
    /// Number of depots and agents that refer to the site.
    pub references: u32,
}

/// Defines a jurisdiction, or changes what it covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutJurisdiction {
    /// The jurisdiction's name: a country code, or the name of a group of countries.
    pub name: JurisdictionName,
    /// ISO 3166-1 codes of the countries that the jurisdiction covers. A single country lists only its own code.
    pub codes: BTreeSet<CountryCode>,
}

/// Removes a jurisdiction that nothing refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveJurisdiction {
    /// Its name.
    pub name: JurisdictionName,
}

/// Defines a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRegion {
    /// Its name.
    pub name: Name,
    /// The region's jurisdiction.
    pub jurisdiction: JurisdictionName,
}

/// Removes a region that nothing refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveRegion {
    /// Its name.
    pub name: Name,
}

/// Defines a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSite {
    /// Its name.
    pub name: Name,
    /// The site's region.
    pub region: Name,
}

/// Removes a site that nothing refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSite {
    /// Its name.
    pub name: Name,
}

impl Effect for PutJurisdiction {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("jurisdiction.put", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require((1..=CODES_MAX).contains(&self.codes.len()), Refusal::TooMany(ResourceKind::Jurisdiction))?;
        let is_itself = self.name.country().is_none_or(|country| self.codes.iter().eq([&country]));
        require(is_itself, Refusal::CountryMismatch)?;
        let old = cx.change.get::<Jurisdictions>(&self.name)?;
        if old.as_ref().is_some_and(|old| old.references > 0 && old.codes != self.codes) {
            cx.count_up(Counter::PlacementVersion)?;
        }
        let references = old.map_or(0, |old| old.references);
        cx.put::<Jurisdictions>(&self.name, &JurisdictionRow { codes: self.codes.clone(), references })?;
        Ok(Answer::Applied)
    }
}

impl Effect for RemoveJurisdiction {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("jurisdiction.remove", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Jurisdictions>(&self.name, ResourceKind::Jurisdiction)?;
        require(row.references == 0, Refusal::Referenced(ResourceKind::Jurisdiction))?;
        cx.change.remove::<Jurisdictions>(&self.name);
        Ok(Answer::Applied)
    }
}

impl Effect for PutRegion {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("region.put", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let old = cx.change.get::<Regions>(&self.name)?;
        if let Some(old) = &old {
            if old.jurisdiction == self.jurisdiction {
                return Ok(Answer::Applied);
            }
            require(old.references == 0, Refusal::Referenced(ResourceKind::Region))?;
            cx.release_jurisdiction(&old.jurisdiction)?;
        }
        cx.refer_to_jurisdiction(&self.jurisdiction)?;
        cx.put::<Regions>(&self.name, &RegionRow { jurisdiction: self.jurisdiction.clone(), references: 0 })?;
        Ok(Answer::Applied)
    }
}

impl Effect for RemoveRegion {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("region.remove", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Regions>(&self.name, ResourceKind::Region)?;
        require(row.references == 0, Refusal::Referenced(ResourceKind::Region))?;
        cx.release_jurisdiction(&row.jurisdiction)?;
        cx.change.remove::<Regions>(&self.name);
        Ok(Answer::Applied)
    }
}

impl Effect for PutSite {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("site.put", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let old = cx.change.get::<Sites>(&self.name)?;
        if let Some(old) = &old {
            if old.region == self.region {
                return Ok(Answer::Applied);
            }
            require(old.references == 0, Refusal::Referenced(ResourceKind::Site))?;
            cx.release_region(&old.region)?;
        }
        cx.refer_to_region(&self.region)?;
        cx.put::<Sites>(&self.name, &SiteRow { region: self.region.clone(), references: 0 })?;
        Ok(Answer::Applied)
    }
}

impl Effect for RemoveSite {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("site.remove", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Sites>(&self.name, ResourceKind::Site)?;
        require(row.references == 0, Refusal::Referenced(ResourceKind::Site))?;
        cx.release_region(&row.region)?;
        cx.change.remove::<Sites>(&self.name);
        Ok(Answer::Applied)
    }
}

macro_rules! references {
    ($($refer:ident, $release:ident, $name:ident, $table:ident, $thing:ident;)*) => {
        impl Context<'_> {
            $(
                /// Increments the reference count of a jurisdiction, region or site, which must exist.
                pub(in crate::state) fn $refer(&mut self, name: &$name) -> Result<(), Fault> {
                    let mut row = self.need::<$table>(name, ResourceKind::$thing)?;
                    row.references = row.references.saturating_add(1);
                    self.put::<$table>(name, &row)
                }

                /// Decrements the reference count of a jurisdiction, region or site.
                pub(in crate::state) fn $release(&mut self, name: &$name) -> Result<(), Fault> {
                    let mut row = self.need::<$table>(name, ResourceKind::$thing)?;
                    row.references = row.references.saturating_sub(1);
                    self.put::<$table>(name, &row)
                }
            )*
        }
    };
}

references! {
    refer_to_jurisdiction, release_jurisdiction, JurisdictionName, Jurisdictions, Jurisdiction;
    refer_to_region, release_region, Name, Regions, Region;
    refer_to_site, release_site, Name, Sites, Site;
}
