//! The audit events from which the placement of a source is derived. `docs/spec/audit-log.md` lists their forms.

use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::time::WallTime;

use crate::inventory::{Inventory, SignedInventory};
use crate::rules::{Difference, Policy, listed};

/// The longest object of an audit event.
const OBJECT_BYTES_MAX: usize = 256;

/// An event about one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The source was registered, or its rules changed.
    Policy {
        /// Its name.
        name: String,
        /// Its rules, in short.
        rules: String,
    },
    /// A depot began to store it.
    Begin {
        /// The depot.
        depot: DepotId,
        /// Its name.
        name: String,
        /// The jurisdiction of its site.
        jurisdiction: String,
    },
    /// A depot signed an inventory.
    Confirm(DepotId, Inventory),
    /// A depot signed an empty inventory.
    End(DepotId, SignedInventory),
}

/// Shortens an ASCII text to the limit of an event's object.
pub fn bounded(mut object: String) -> String {
    if object.len() > OBJECT_BYTES_MAX {
        object = object.chars().take(OBJECT_BYTES_MAX - 3).chain("...".chars()).collect();
    }
    object
}

/// The object of a `policy.widen` event.
pub fn widening(source: SourceId, difference: &Difference) -> String {
    let (storage, reading) = (listed(&difference.opened), listed(&difference.opened_for_restore));
    bounded(format!("{source} adds storage={storage} restore_in={reading}"))
}

impl Event {
    /// A source's rules in short: the countries in which it may be stored, and decrypted.
    pub fn rules(policy: &Policy) -> String {
        let reading = policy.reading_countries().map_or_else(|| "*".to_owned(), |it| listed(&it));
        format!("storage={} restore_in={reading}", listed(&policy.storage_countries()))
    }

    /// The event for a source's rules.
    pub fn policy(name: &str, policy: &Policy) -> Self {
        Self::Policy { name: name.to_owned(), rules: Self::rules(policy) }
    }

    /// Its action and its object.
    pub fn encode(&self, source: SourceId) -> (&'static str, String) {
        let (action, details) = match self {
            Self::Policy { name, rules } => ("policy.set", format!("{name} {rules}")),
            Self::Begin { depot, name, jurisdiction } => {
                ("placement.begin", format!("at {depot} {name} in {jurisdiction}"))
            }
            Self::Confirm(depot, Inventory { snapshots, newest, packs, bytes, locked_until }) => {
                let lock = locked_until.map_or_default(|time| format!(" locked_until={}", time.to_rfc3339()));
                let counts = format!("snapshots={snapshots} newest={newest} packs={packs} bytes={bytes}");
                ("placement.confirm", format!("at {depot} {counts}{lock}"))
            }
            Self::End(depot, SignedInventory { revision, signature, .. }) => {
                ("placement.end", format!("at {depot} revision={revision} signature={signature}"))
            }
        };
        (action, bounded(format!("{source} {details}")))
    }

    /// Reads an event, if it is one of these and is about the source.
    pub fn decode(source: SourceId, action: &str, object: &str) -> Option<Self> {
        let (id, details) = object.split_once(' ')?;
        id.parse::<SourceId>().ok().filter(|id| *id == source)?;
        let words: Vec<&str> = details.split(' ').collect();
        let field = |key: &str| words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
        let number = |key: &str| field(key)?.parse::<u64>().ok();
        Some(match (action, words.as_slice()) {
            ("policy.set", [name, rules @ ..]) => Self::Policy { name: (*name).to_owned(), rules: rules.join(" ") },
            ("placement.begin", ["at", depot, name, "in", jurisdiction]) => Self::Begin {
                depot: depot.parse().ok()?,
                name: (*name).to_owned(),
                jurisdiction: (*jurisdiction).to_owned(),
            },
            ("placement.confirm", ["at", depot, ..]) => {
                let (snapshots, newest) = (number("snapshots")?, number("newest")?);
                let (packs, bytes) = (number("packs")?, number("bytes")?);
                let locked_until = field("locked_until").and_then(WallTime::parse);
                Self::Confirm(depot.parse().ok()?, Inventory { snapshots, newest, packs, bytes, locked_until })
            }
            ("placement.end", ["at", depot, ..]) => {
                let (revision, signature) = (number("revision")?, field("signature")?.to_owned());
                Self::End(depot.parse().ok()?, SignedInventory { inventory: Inventory::default(), revision, signature })
            }
            _ => return None,
        })
    }
}
