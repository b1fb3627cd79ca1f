//! The form in which an agent reports drift.
//!
//! Clients of earlier releases know only classes. Each definition therefore also counts as a class with a changed
//! schema, so that they don't report the source as equal.

use serde::{Deserialize, Serialize};

use super::{ClassDrift, DriftTotals, SourceDrift};
use crate::snapshot::definitions::DefinitionChange;

/// The part of a report that is not encrypted.
#[derive(Debug, Serialize, Deserialize)]
pub struct WireTotals {
    #[serde(flatten)]
    totals: DriftTotals,
    definitions: Option<u64>,
}

/// A class or definition in the encrypted part.
#[derive(Debug, Serialize, Deserialize)]
pub struct WireItem {
    #[serde(flatten)]
    class: ClassDrift,
    definition: Option<DefinitionChange>,
}

impl SourceDrift {
    /// Encodes the report.
    pub fn into_wire(self) -> (WireTotals, Vec<WireItem>) {
        let totals = DriftTotals { classes: self.totals.classes + self.definitions.len() as u64, ..self.totals };
        let classes = self.classes.into_iter().map(|class| WireItem { class, definition: None });
        let definitions = self.definitions.into_iter().map(|it| {
            let (class, none) = (it.object.clone(), Some(0));
            let class = ClassDrift { class, added: none, removed: none, changed: none, schema_changed: true };
            WireItem { class, definition: Some(it) }
        });
        (WireTotals { totals, definitions: self.definitions_changed }, classes.chain(definitions).collect())
    }

    /// Decodes a report. Without a key there are no items.
    pub fn from_wire(WireTotals { mut totals, definitions }: WireTotals, items: Vec<WireItem>) -> Self {
        totals.classes = totals.classes.saturating_sub(definitions.unwrap_or(0));
        let mut drift = Self { totals, classes: Vec::new(), definitions_changed: definitions, definitions: Vec::new() };
        for item in items {
            match item.definition {
                Some(definition) => drift.definitions.push(definition),
                None => drift.classes.push(item.class),
            }
        }
        drift
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_clients_see_a_difference_and_earlier_agents_leave_definitions_unknown() {
        let drift = SourceDrift::new(Vec::new(), vec![DefinitionChange::opaque("index i".to_owned())]);
        let sent = serde_json::to_string(&drift.into_wire()).unwrap();
        let earlier: (DriftTotals, Vec<ClassDrift>) = serde_json::from_str(&sent).unwrap();
        assert_eq!((earlier.0.classes, earlier.1[0].class.as_str()), (1, "index i"));
        for (sent, expected) in [(sent, (0, Some(1))), (serde_json::to_string(&earlier).unwrap(), (1, None))] {
            let (totals, items) = serde_json::from_str(&sent).unwrap();
            let read = SourceDrift::from_wire(totals, items);
            assert_eq!((read.totals.classes, read.definitions_changed), expected);
        }
    }
}
