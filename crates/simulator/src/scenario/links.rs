//! Validates the links between sites.

use std::collections::BTreeSet;

use super::Topology;
use super::error::{Invalid, KeyPath};
use crate::document::{Document, Network};
use crate::limits;
use crate::table::{LinkKey, SiteKey, Table};

const BETWEEN_SITES: LinkQuality = LinkQuality { bytes_per_s: 12_500_000, rtt_ms: 30, loss_ppm: 0 };
const WITHIN_SITE: LinkQuality = LinkQuality { bytes_per_s: 125_000_000, rtt_ms: 1, loss_ppm: 0 };

#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkQuality {
    pub(crate) bytes_per_s: u64,
    pub(crate) rtt_ms: u64,
    /// Lost packets per million.
    pub(crate) loss_ppm: u64,
}

/// One link for each direction between two sites, and one within each site.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) qualities: Table<LinkKey, LinkQuality>,
    routes: Table<SiteKey, Table<SiteKey, LinkKey>>,
}

impl Links {
    pub(super) fn validate(document: &Document, topology: &Topology) -> Result<Self, Invalid> {
        let default = quality(&KeyPath::of("network"), &document.network, BETWEEN_SITES)?;
        let (mut qualities, sites) = (Table::default(), &topology.sites);
        let routes =
            sites.map(|from| sites.map(|to| qualities.push(if from.name == to.name { WITHIN_SITE } else { default })));
        let (mut links, mut seen) = (Self { qualities, routes }, BTreeSet::new());
        for (position, link) in document.links.iter().enumerate() {
            let path = KeyPath::of("links").item(position);
            let directions = links.find(&path.key("between"), &link.between, topology)?;
            if !seen.insert(directions.iter().min().copied()) {
                return Err(path.key("between").invalid("an earlier entry describes this link; keep one of them"));
            }
            let given = Network { bandwidth: link.bandwidth, rtt_ms: link.rtt_ms, loss: link.loss.clone() };
            for key in directions {
                links.qualities[key] = quality(&path, &given, links.qualities[key])?;
            }
        }
        Ok(links)
    }

    pub(crate) fn route(&self, from: SiteKey, to: SiteKey) -> LinkKey {
        self.routes[from][to]
    }

    /// Both directions of the link between two named sites.
    pub(super) fn find(&self, path: &KeyPath, sites: &[String], topology: &Topology) -> Result<[LinkKey; 2], Invalid> {
        let [one, other] = sites else { return Err(path.invalid("give two sites, such as [\"berlin\", \"paris\"]")) };
        let (one, other) =
            (path.find("site", one, &topology.site_names)?, path.find("site", other, &topology.site_names)?);
        Ok([self.route(one, other), self.route(other, one)])
    }
}

fn quality(path: &KeyPath, given: &Network, default: LinkQuality) -> Result<LinkQuality, Invalid> {
    Ok(LinkQuality {
        bytes_per_s: path.key("bandwidth").rate(given.bandwidth.map(|it| it.0), default.bytes_per_s)?,
        rtt_ms: path.key("rtt_ms").number(given.rtt_ms, default.rtt_ms, limits::RTT_MS)?,
        loss_ppm: given.loss.as_ref().map_or(Ok(default.loss_ppm), |text| loss_ppm(&path.key("loss"), text))?,
    })
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked first")]
pub(super) fn loss_ppm(path: &KeyPath, text: &str) -> Result<u64, Invalid> {
    let max = limits::LOSS_PERCENT_MAX;
    let percent = text.trim().strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    let ppm = percent.filter(|it| (0.0..=max).contains(it)).map(|it| (it * 10_000.0).round() as u64);
    ppm.ok_or_else(|| path.invalid(format!("{text:?} is not a packet loss; give \"0%\" to \"{max}%\"")))
}
